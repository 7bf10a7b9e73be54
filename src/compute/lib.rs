//! The algorithms of batch jobs: sorting, and running programs over datasets that are larger than memory. This crate
//! has only the computation. The client and the node move the data and schedule the tasks. Keys and locks need none of
//! it.
//!
//! Start reading at `programs`, which maps and reduces records. `sort` sorts them, and `table` reads lines and tables
//! as users have them.
//!
//! **Don't depend on this crate.** It promises nothing. Use `roundtable`, `roundtable-node` or `roundtable-client`.

#![forbid(unsafe_code)]
// Unlike a plain `doc(hidden)`, this keeps `missing_docs` at work.
#![cfg_attr(doc, doc(hidden))]

pub mod programs;
pub mod sort;
pub mod table;
