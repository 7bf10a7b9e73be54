//! Commands for datasets, sorts and jobs.

pub(crate) mod convert;
pub(crate) mod copies;
pub(crate) mod copy;
pub(crate) mod dataset;
pub(crate) mod job;
pub(crate) mod location;
pub(crate) mod sort;
pub(crate) mod table;
