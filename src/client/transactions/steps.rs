//! A transaction as a list of steps, which `txn` and HTTP take.

use super::{Committed, LockGrant, TransactionError};
use crate::handle::Client;
use roundtable_state_machine::{Change, Condition};

/// One step of a transaction, with its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Requires a condition.
    If(Vec<u8>, Condition),
    /// Reads the key.
    Get(Vec<u8>),
    /// Changes the key.
    Change(Vec<u8>, Change),
}

/// Does all steps at one moment, or none. With a grant, only while that holds its lock.
///
/// # Errors
/// As [`Transaction::commit`](super::Transaction::commit).
pub async fn commit(
    client: &Client,
    grant: Option<LockGrant>,
    steps: &[Step],
) -> Result<Committed, TransactionError> {
    let mut transaction = client.internal().of_all_kinds().transaction();
    transaction.grant = grant.map(Into::into);
    for step in steps.iter().cloned() {
        transaction = match step {
            Step::If(key, condition) => transaction.require(key, condition),
            Step::Get(key) => transaction.get(key),
            Step::Change(key, change) => transaction.change(key, change),
        };
    }
    transaction.commit().await
}

/// The key of the condition that a [`TransactionError::Condition`] names by its number.
pub fn key_of_condition(steps: &[Step], number: usize) -> &[u8] {
    let mut keys = steps.iter().filter_map(|step| if let Step::If(key, _) = step { Some(key) } else { None });
    keys.nth(number).map_or(&[], Vec::as_slice)
}
