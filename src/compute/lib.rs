//! Batch computing: datasets, sorts, and programs over them. Keys and locks need none of it.
//!
//! **Don't depend on this crate.** It promises nothing. Use `roundtable`, `roundtable-node` or `roundtable-client`.

#![forbid(unsafe_code)]
// Unlike a plain `doc(hidden)`, this keeps `missing_docs` at work.
#![cfg_attr(doc, doc(hidden))]

pub mod programs;
pub mod sort;
pub mod table;
