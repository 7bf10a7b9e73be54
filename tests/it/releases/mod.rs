//! The data of all releases opens, and the programs and nodes of the last one keep working.

mod data;
mod first_format;

/// It uses all that the last release has documented, so that it compiles is the test.
#[rustfmt::skip]
#[path = "../../released/0.2.0/interface.rs"]
mod interface;

mod lab {
    mod upgrade;
}
