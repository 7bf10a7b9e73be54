//! How commands show a dataset that lacks copies of its blocks.

use serde_json::{Value, json};

use crate::output::render::printable;
use roundtable_client::datasets::FlawedDataset;
use roundtable_client::report::json::with_bytes;
use roundtable_client::report::plural::counted;

/// The state of a dataset's copies in one word. `None`: it has all of them.
pub(crate) fn state(flawed: Option<&FlawedDataset>) -> &'static str {
    match flawed {
        None => "complete",
        Some(FlawedDataset { missing: 0, .. }) => "lacking",
        Some(_) => "unreadable",
    }
}

pub(crate) fn describe(dataset: &FlawedDataset) -> String {
    let (name, blocks) = (printable(&dataset.name), counted(dataset.blocks, "block"));
    match dataset.missing {
        0 => format!("the dataset `{name}` lacks copies of {} of its {blocks}", dataset.lacking_copies),
        missing => {
            format!("the dataset `{name}` can't be read: no running node has {missing} of its {blocks}")
        }
    }
}

pub(crate) fn fix_for(dataset: &FlawedDataset) -> &'static str {
    if dataset.missing == 0 {
        "the nodes copy them by themselves; if this lasts, `roundtable members` shows why"
    } else {
        "start the missing nodes, and check the directory `blocks` of each node; if the blocks are lost, delete the \
         dataset and store it again"
    }
}

pub(crate) fn json(dataset: &FlawedDataset) -> Value {
    let FlawedDataset { name, blocks, missing, lacking_copies, .. } = dataset;
    let fields = json!({
        "copies": state(Some(dataset)),
        "blocks": blocks,
        "missing_blocks": missing,
        "blocks_lacking_copies": lacking_copies,
    });
    with_bytes(&fields, "name", name)
}
