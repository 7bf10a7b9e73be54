//! `export` and `import`: keys for people, other programs and swarms that have data.
//!
//! `line` is the JSON of one key. An import has a source, `json` or `redis`, on a thread of its own. That cuts each
//! `record` into short writes, and puts them in a `queue`, from which `writer` takes them.

mod collection;
mod export;
mod import;
mod json;
mod line;
mod other_stores;
mod queue;
mod record;
mod redis;
mod saved;
mod writer;

pub(crate) use collection::whole;
pub(crate) use export::{Export, export_to_file};
pub(crate) use import::Import;
