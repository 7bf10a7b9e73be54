//! What must hold.
//!
//! - `invariants` looks into the nodes, with one property per file.
//! - `checker` judges what clients saw: whether operations were linearizable, transactions strictly serializable, locks
//!   exclusive and fair, and a set and a queue lost nothing. The lab uses it too.

pub(crate) mod checker;
pub(crate) mod invariants;
