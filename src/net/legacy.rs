//! Names that releases have exported from this crate, and that are defined elsewhere.

pub use roundtable_core::access::{Secret, SecretError};
