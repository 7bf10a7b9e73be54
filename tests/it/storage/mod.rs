//! Data directories: restarts, and disks that fail.

mod foreign_files;
mod large_partition;
mod restarts;

mod lab {
    mod copies;
    mod crashes;
    mod damaged_directories;
    mod default_directory;
    mod disk_faults;
    mod full_disks;
    mod many_keys;
    mod planned_restarts;
    mod small_disks;
}
