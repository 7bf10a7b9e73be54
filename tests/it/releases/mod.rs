//! The data, programs and nodes of earlier releases keep working.

mod data;
mod first_format;
mod rust_programs;

mod lab {
    mod preview_scripts;
    mod upgrade;
}
