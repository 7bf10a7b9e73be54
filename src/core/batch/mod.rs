//! Batch computing: datasets, sorts, and programs over them. Keys and locks need none of it.

#[cfg_attr(doc, doc(hidden))]
pub mod compute;
#[cfg_attr(doc, doc(hidden))]
pub mod dataset;
#[cfg_attr(doc, doc(hidden))]
pub mod sort;
pub mod table;
