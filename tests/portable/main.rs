//! Tests of whole nodes on Windows, where `tests/it` is empty: its fixtures need Unix.
//!
//! Those of `tests/it` that need only the library are compiled here once more.

#![cfg(windows)]
#![allow(clippy::unwrap_used, reason = "in tests a panic is the report")]

mod command_line;
#[path = "../it/releases/first_format.rs"]
mod first_format;
#[allow(dead_code, reason = "`tests/it` uses the rest")]
mod fixtures;
#[path = "../it/releases/data.rs"]
mod releases;
mod scanner;
