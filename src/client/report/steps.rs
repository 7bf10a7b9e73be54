//! A transaction as a list of steps, which `txn` and HTTP take, and its results as JSON.

use serde::Serialize;
use serde_json::{Value, json};

use super::json::{NamedBytes, entry_json};
use crate::handle::Client;
use crate::transactions::{Committed, LockGrant, TransactionError};
use roundtable_state_machine::{Change, Condition};

/// One step of a transaction, with its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    If(Vec<u8>, Condition),
    Get(Vec<u8>),
    Change(Vec<u8>, Change),
}

/// Does all steps at one moment, or none. With a grant, only while that holds its lock.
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

#[derive(Serialize)]
struct CommittedJson {
    committed: bool,
    /// One for each read and each change, in the order of the input.
    results: Vec<Value>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum ChangeJson<'a> {
    Written {
        #[serde(flatten)]
        name: NamedBytes<'a>,
    },
    Deleted {
        #[serde(flatten)]
        name: NamedBytes<'a>,
        existed: bool,
    },
    Incremented {
        #[serde(flatten)]
        name: NamedBytes<'a>,
        value: Option<i64>,
    },
}

pub fn committed_json(steps: &[Step], committed: &Committed) -> Value {
    let results = steps.iter().filter_map(|step| match step {
        Step::If(..) => None,
        Step::Get(key) => Some(committed.any_entry(key).map_or(Value::Null, |entry| entry_json(key, &entry))),
        Step::Change(key, change) => {
            let name = NamedBytes("key", key);
            let result = match change {
                Change::Put { .. }
                | Change::PutKind { .. }
                | Change::Replace { .. }
                | Change::Splice { .. }
                | Change::Expire { .. } => ChangeJson::Written { name },
                Change::Delete { .. } => ChangeJson::Deleted { name, existed: committed.existed(key) },
                Change::Increment { .. } => ChangeJson::Incremented { name, value: committed.sum(key) },
            };
            Some(json!(result))
        }
    });
    json!(CommittedJson { committed: true, results: results.collect() })
}
