//! `verify`: compares the replicas of all partitions, and checks the blocks of all datasets.

use std::time::Duration;

use clap::Args;
use serde_json::json;

use crate::commands::Command;
use crate::commands::batch::copies;
use crate::connect::{Target, connect};
use crate::output::exit::{Code, Failure};
use crate::output::render::Output;
use roundtable_client::datasets::{Census, Evidence};
use roundtable_client::health::differences::Differences;
use roundtable_client::report::names::named_view;
use roundtable_client::report::plural::{counted, some_of};
use roundtable_client::report::units;

/// How long a member has to read a few blocks.
const BLOCKS_LIMIT: Duration = Duration::from_secs(10);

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

/// Check that the replicas of each partition are equal, and that datasets are intact
#[derive(Debug, Args)]
#[command(after_help = "\
The swarm keeps serving, and nothing is deleted. Nodes also compare their replicas automatically, 5 minutes after they \
start and then every 6 hours. For datasets, each node reads all its blocks, and replaces damaged ones from other \
nodes. The command names each dataset that can't be read or lacks copies.

Exit code 4: replicas differ. Exit code 5: some replicas could not be compared, or a dataset can't be read.")]
pub(crate) struct Verify {}

impl Command for Verify {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let view = named_view(&session.client).await?;
        let (differences, open) = Differences::find(&session.client, &view).await?;
        let nodes: Vec<_> = view.holders().map(|member| member.node).collect();
        let census = Census::of_all(&session.client, &nodes, Evidence::Read, BLOCKS_LIMIT).await;
        let flawed = census.as_ref().map_or(&[][..], |census| &census.flawed);
        let checked = census.as_ref().map_or(0, |census| census.copies.len());
        let differing = differences.count();
        let equal = (view.partitions as usize).saturating_sub(differing + open.len());
        output.answer(
            || {
                let summary = match open.len() {
                    0 => some_of(equal, view.partitions, "partition", ["has", "have"]) + " equal replicas",
                    open => format!("partitions: {open} not compared, {equal} equal, {differing} different"),
                };
                let cure = (differing > 0).then(|| CURE.to_owned());
                let lines = [summary].into_iter().chain(differences.lines()).chain(cure);
                let lines = lines.chain([format!("checked {}", counted(checked, "dataset"))]);
                lines.chain(flawed.iter().map(copies::describe)).collect::<Vec<_>>().join("\n")
            },
            || {
                let datasets: Vec<_> = flawed.iter().map(copies::json).collect();
                differences.beside(json!({"equal": equal, "not_compared": open, "checked_datasets": checked, "flawed_datasets": datasets}))
            },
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
        let census = census
            .map_err(|error| Failure::new(Code::NoQuorum, format!("datasets were not checked: {error}")))?;
        let Some(first) = census.flawed.iter().find(|dataset| dataset.missing > 0) else { return Ok(()) };
        let count = counted(census.tally().unreadable, "dataset");
        Err(Failure::new(Code::NoQuorum, format!("{count} can't be read; {}", copies::fix_for(first))))
    }
}
