//! Backups, restores and restored copies.

mod under_load;

mod lab {
    mod copies;
    mod interrupted;
    mod same_file;
}
