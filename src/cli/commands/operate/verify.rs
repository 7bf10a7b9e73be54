//! `verify`: compares the replicas of all partitions.

use clap::Args;
use serde_json::json;

use crate::commands::Command;
use crate::connect::{Target, connect};
use crate::output::exit::{Code, Failure};
use crate::output::render::Output;
use roundtable_client::health::differences::Differences;
use roundtable_client::report::names::named_view;
use roundtable_client::report::plural::some_of;
use roundtable_client::report::units;

const CURE: &str = "\
Choose the copy that is right: the majority may have lost writes.
If the majority is right, the swarm keeps serving:
  1. Stop the node that differs, and run `roundtable remove NODE`.
  2. Start it again. It sets its data aside, and joins as a new node.
If one node is right against the others, most keys are unavailable meanwhile:
  1. Stop the other nodes that are named above. In a swarm of two, kill the other, so that it keeps its vote.
  2. Run `roundtable recover --force --partition N` for each partition in which that node is named.
  3. Start the nodes again. They set their copies aside, and their logs say where.
When all nodes are ready, run `roundtable verify` again.";

/// Check that the replicas of each partition are equal
#[derive(Debug, Args)]
#[command(after_help = "\
The swarm keeps serving, and nothing is written or deleted. Nodes also do this by themselves, 5 minutes after their \
start and then every 6 hours. Exit code 4: replicas differ. Exit code 5: some could not be compared.")]
pub(crate) struct Verify {}

impl Command for Verify {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let view = named_view(&session.client).await?;
        let (differences, open) = Differences::find(&session.client, &view).await?;
        let differing = differences.count();
        let equal = (view.partitions as usize).saturating_sub(differing + open.len());
        output.answer(
            || {
                let summary = match open.len() {
                    0 => some_of(equal, view.partitions, "partition", ["has", "have"]) + " equal replicas",
                    open => format!("partitions: {open} not compared, {equal} equal, {differing} different"),
                };
                let cure = (differing > 0).then(|| CURE.to_owned());
                [summary].into_iter().chain(differences.lines()).chain(cure).collect::<Vec<_>>().join("\n")
            },
            || differences.beside(json!({"equal": equal, "not_compared": open})),
        )?;
        if differing > 0 {
            let message =
                format!("the replicas of {} differ; nothing was changed", units::partitions(differing));
            return Err(Failure::new(Code::Conflict, message));
        }
        if !open.is_empty() {
            let message = format!(
                "a voter gave no answer in these partitions: {}; try again when `roundtable members` shows every node \
                 alive and steady, and `roundtable recover` finds nothing to recover",
                units::ranges(&open)
            );
            return Err(Failure::new(Code::NoQuorum, message));
        }
        Ok(())
    }
}
