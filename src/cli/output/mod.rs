//! Answers, errors, progress and logs, as text or JSON.

pub(super) mod advice;
pub(super) mod entry;
pub(super) mod event;
pub(super) mod exit;
pub(crate) mod journal;
pub(super) mod listing;
pub(super) mod log;
pub(super) mod progress;
pub(super) mod queue;
pub(super) mod render;
pub(super) mod spool;
