//! The results of a transaction's [steps](Step) as JSON.

use serde::Serialize;
use serde_json::{Value, json};

use super::json::{NamedBytes, entry_json};
use crate::transactions::Committed;
use crate::transactions::steps::Step;
use roundtable_state_machine::Change;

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
