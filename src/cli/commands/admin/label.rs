//! `label`: changes the labels of a running node.

use clap::{ArgGroup, Args};
use serde_json::json;

use crate::commands::Command;
use crate::connect::select::{chosen, failure_of};
use crate::connect::{Target, connect};
use crate::output::exit::{Code, Failure};
use crate::output::render::Output;
use roundtable_client::report::members::labels_json;
use roundtable_client::report::view::name;
use roundtable_wire::{ChangeLabels, LabelError, Labels};

/// Change the labels of a running node
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true), after_help = "\
Examples:
  roundtable label oak --unset role      drain the node of web requests
  roundtable label oak --set role=web    put it back

The change lasts until the node stops. At its next start, it has the labels of `up --label` again.")]
pub(crate) struct Label {
    /// The node's name, or the end of its id; by default the only node on this machine
    node: Option<String>,
    /// Add or replace a label (repeatable)
    #[arg(long, value_name = "NAME=VALUE", value_parser = Labels::of_user, group = "change")]
    set: Vec<Labels>,
    /// Remove the label with this name (repeatable)
    #[arg(long, value_name = "NAME", value_parser = parse_name, group = "change")]
    unset: Vec<String>,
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
        let asked = session.client.internal().ask(node, ChangeLabels { set, unset: self.unset }).await;
        let labels = asked.map_err(|error| failure_of(&session, node, error))?;
        let text = || {
            if labels.is_empty() {
                format!("{} has no labels", name(node))
            } else {
                format!("{} has the labels {labels}", name(node))
            }
        };
        Ok(output.answer(text, || json!({"node": node.to_string(), "labels": labels_json(&labels)}))?)
    }
}
