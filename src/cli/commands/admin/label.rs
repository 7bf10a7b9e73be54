//! `label`: changes the labels of a running node.

use clap::{ArgGroup, Args};
use serde_json::json;

use crate::commands::Command;
use crate::connect::select::{chosen, failure_of};
use crate::connect::{Target, connect};
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note};
use roundtable_client::report::members::labels_json;
use roundtable_client::report::view::name;
use roundtable_wire::{ChangeLabels, LabelError, Labels};

/// Change the labels of a running node
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true), after_help = "\
Examples:
  roundtable label oak --unset role      drain the node of web requests
  roundtable label oak --set role=web    put it back

A node of `up` or of a service saves the change in its data directory, so it outlasts a restart. It lapses when you \
change the node's own --label for that label. A node in memory or in a Rust program keeps it until it stops.")]
pub(crate) struct Label {
    /// The node's name, or the end of its id; by default the only node on this machine
    node: Option<String>,
    /// Add or replace a label (repeatable)
    #[arg(long, value_name = "NAME=VALUE", value_parser = Labels::of_user, group = "change")]
    set: Vec<Labels>,
    /// Remove the label with this name (repeatable)
    #[arg(long, value_name = "NAME", value_parser = parse_name, group = "change")]
    unset: Vec<String>,
    /// Undo the saved changes, so that the node has the labels of its options again
    #[arg(long, group = "change")]
    reset: bool,
}

fn parse_name(name: &str) -> Result<String, LabelError> {
    Labels::new([(name, "")]).map(|_| name.to_owned())
}

impl Command for Label {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let set = Labels::new(self.set.iter().flat_map(Labels::iter));
        let set = set.map_err(|error| Failure::new(Code::Usage, error.to_string()))?;
        let session = connect(target).await?;
        let node = chosen(&session, self.node.as_deref(), "label").await?;
        let ask = async |change| {
            session
                .client
                .internal()
                .ask(node, change)
                .await
                .map_err(|error| failure_of(&session, node, error))
        };
        let name = name(node);
        let before = ask(ChangeLabels::default()).await?;
        for label in self.unset.iter().filter(|label| before.get(label).is_none()) {
            note(&format!("{name} has no label `{label}` to remove"));
        }
        let unset = self.unset.into_iter().chain(self.reset.then(|| Labels::SAVED_MARK.to_owned())).collect();
        let after = ask(ChangeLabels { set, unset }).await?;
        let labels = after.marked_if(false);
        let text = || {
            if labels.is_empty() {
                format!("{name} has no labels")
            } else {
                format!("{name} has the labels {labels}")
            }
        };
        let is_saved = after.is_marked();
        output.answer(
            text,
            || json!({"node": node.to_string(), "labels": labels_json(&labels), "saved": is_saved}),
        )?;
        match (before.is_marked(), is_saved) {
            (_, true) => {
                note(&format!("this outlasts a restart. To undo it, run `roundtable label {name} --reset`."));
            }
            (false, false) if self.reset => note(&format!(
                "{name} had no saved change to undo. To undo an unsaved one, use --set or --unset, or restart the node."
            )),
            (false, false) if after != before => note("this is not saved, so it lasts until the node stops"),
            _ => {}
        }
        Ok(())
    }
}
