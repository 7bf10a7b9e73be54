//! `export` and `import`: keys as JSON Lines, for people, other programs and swarms that have data.

mod export;
mod import;
mod record;

pub(super) use export::Export;
pub(super) use import::Import;
