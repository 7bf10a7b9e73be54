//! `recover`: lets partitions that lost their majority for good continue with the copies that are left.
//!
//! It asks every member that it can reach, and judges each partition by all answers together: see [`Survey`]. A
//! finding must hold for [`WATCHED`], so that a failover does not count as a loss. Without `--force` it only reports.
//! It never touches a partition while there is a sign that a majority of it may be alive where this process cannot see
//! it.

mod report;
mod survey;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use futures::StreamExt as _;
use serde::Serialize;
use serde_json::json;
use tokio::time::Instant;

use super::command::Command;
use super::connect::{Client, Session, Target, connect};
use super::exit::{Code, Failure};
use super::render::{Output, note};
use super::units;
use super::view::name;
use roundtable_client::client::{Error, Map};
use roundtable_client::report::plural::some_of;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::ring::Span;
use roundtable_core::vec_map::VecMap;
use roundtable_core::wire::SwarmView;
use survey::{ANSWER_LIMIT, Findings, Outage, Survey};

/// How long a partition must have been without quorum: longer than any failover, and longer than a node refuses to
/// recover a replica after it heard from a leader.
const WATCHED: Duration = Duration::from_secs(6);
/// Interval between surveys.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Partitions recovered concurrently.
const RECOVERED_AT_ONCE: usize = 16;

/// Recover partitions that lost their majority for good
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  roundtable recover           show what is left, and what may be lost
  roundtable recover --force   continue with what is left

First save what is left, with `backup --stale`. Then try to bring the missing members back: with a majority of its voters a partition continues by \
itself and nothing is lost. Exit code 0: nothing to recover, or all of it was. Exit code 5: partitions \
are without a quorum.")]
pub(super) struct Recover {
    /// Only these partitions (repeatable)
    #[arg(long = "partition", value_name = "N", value_delimiter = ',')]
    partitions: Vec<u32>,
    /// Continue with the copies that are left; loses what never reached them, and cannot be undone
    #[arg(long)]
    force: bool,
    /// Also restart partitions empty that have no copy left
    #[arg(long)]
    abandon_lost: bool,
}

impl Command for Recover {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let client = session.client.with_deadline(ANSWER_LIMIT);
        roundtable_client::report::names::learn(&session.client).await;
        let first = session.client.map().await?;
        // While the swarm grows, children have the numbers after those of their parents.
        let numbers = if first.is_growing() { 2 * first.partitions } else { first.partitions };
        if let Some(wrong) = self.partitions.iter().find(|number| **number >= numbers) {
            let message = format!("no partition {wrong}: they are numbered 0 to {}", numbers - 1);
            return Err(Failure::new(Code::Usage, message));
        }
        let selected: BTreeSet<PartitionId> = self.partitions.iter().copied().map(PartitionId).collect();
        let (survey, findings) = watch(&client, &first, &selected).await?;
        if survey.view.partitions != first.partitions {
            return Err(Failure::other(survey::HAS_GROWN));
        }
        output.answer(|| survey.text(&findings), || survey.json(&findings))?;
        if findings.is_empty() {
            return Ok(());
        }
        let actions = self.actions(&findings);
        if actions.is_empty() || !self.force {
            return Err(Failure::new(Code::NoQuorum, self.what_next(&findings)));
        }
        let asked: BTreeSet<PartitionId> = actions.iter().map(|action| action.partition).collect();
        let (mut refused, mut done, mut served) = (VecMap::new(), 0, BTreeSet::new());
        for actions in children_first(&first, actions) {
            if done > 0 {
                // The survivors must first learn that the partitions of the earlier rounds serve again.
                watch(&client, &first, &served).await?;
            }
            refused.extend(carry_out(&session, &first, &actions, (done, asked.len()), output).await?);
            done += actions.len();
            served = actions.iter().map(|action| action.partition).collect();
        }
        // A growth may have waited for this. Then the partitions have other numbers now.
        let (_, after) =
            watch(&client, &first, &if first.is_growing() { BTreeSet::new() } else { selected }).await?;
        conclude(&asked, &refused, &after, output)
    }
}

impl Recover {
    /// The actions for these findings.
    fn actions(&self, findings: &Findings) -> Vec<Action> {
        let action = |(partition, condition): (&PartitionId, &Outage)| match condition {
            Outage::NoMajority(rest) => {
                Some(Action { partition: *partition, node: rest.survivors.first()?.node, empty: false })
            }
            Outage::Lost { heir: Some(heir) } if self.abandon_lost => {
                Some(Action { partition: *partition, node: *heir, empty: true })
            }
            _ => None,
        };
        findings.iter().filter_map(action).collect()
    }

    /// What the user can do next if nothing was recovered.
    fn what_next(&self, findings: &Findings) -> String {
        let no_majority = findings.values().any(|condition| matches!(condition, Outage::NoMajority(_)));
        let lost = findings.values().any(|condition| matches!(condition, Outage::Lost { .. }));
        let what = format!("{} cannot serve: nothing was changed", units::partitions(findings.len()));
        match (no_majority, lost) {
            (true, _) if !self.force => format!("{what}; if the missing members are gone for good: --force"),
            (false, true) if !self.abandon_lost || !self.force => {
                format!("{what}; if the missing are gone for good: --force --abandon-lost")
            }
            _ => format!("{what}, because nothing can be recovered from here"),
        }
    }
}

/// A partition to recover, and the node that recovers it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Action {
    partition: PartitionId,
    node: NodeId,
    empty: bool,
}

/// Repeats the survey until every partition serves, or for [`WATCHED`]; partitions that served meanwhile are electing.
/// If none is `selected`, all are.
async fn watch(
    client: &Client,
    first: &SwarmView,
    selected: &BTreeSet<PartitionId>,
) -> Result<(Survey, Findings), Failure> {
    let begun = Instant::now();
    let mut throughout: Option<BTreeSet<PartitionId>> = None;
    let mut waiting = false;
    loop {
        let survey = Survey::take(client, first).await?;
        let mut findings =
            survey.findings(&if selected.is_empty() { survey.partitions() } else { selected.clone() });
        let throughout = throughout.get_or_insert_with(|| findings.keys().copied().collect());
        throughout.retain(|partition| findings.contains_key(partition));
        if findings.is_empty() {
            return Ok((survey, findings));
        }
        if begun.elapsed() >= WATCHED {
            for (partition, condition) in &mut findings {
                if !throughout.contains(partition) {
                    *condition = Outage::Electing;
                }
            }
            return Ok((survey, findings));
        }
        if !std::mem::replace(&mut waiting, true) {
            note(&format!(
                "{} without a quorum: checking for {} whether it is only a failover",
                units::partitions(findings.len()),
                units::duration(WATCHED)
            ));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Groups the actions into rounds, children before their parents. A parent that has missed a split drops the child's
/// keys when it is recovered.
fn children_first(view: &Map, actions: Vec<Action>) -> impl Iterator<Item = Vec<Action>> + use<> {
    let mut by_birth: VecMap<u8, Vec<Action>> = VecMap::new();
    for action in actions {
        let span = view.division().numbered(action.partition);
        let born = span.and_then(|span| view.division().newborn(span.id()));
        by_birth.entry(born.map_or(u8::MAX, Span::depth)).or_default().push(action);
    }
    by_birth.into_values().rev()
}

/// Asks the nodes to recover their partitions; returns the refusals.
async fn carry_out(
    session: &Session,
    view: &Map,
    actions: &[Action],
    (mut done, of): (usize, usize),
    output: Output,
) -> Result<VecMap<PartitionId, Error>, Failure> {
    let mut refused = VecMap::new();
    let client = &session.client;
    let ask = |action: Action| async move {
        (action, client.recover_by(view, action.node, action.partition, action.empty).await)
    };
    let mut answers =
        futures::stream::iter(actions.iter().copied()).map(ask).buffer_unordered(RECOVERED_AT_ONCE);
    while let Some((action, result)) = answers.next().await {
        done += 1;
        let Action { partition, node, empty } = action;
        let (what, event, why) = match &result {
            Ok(()) if empty => ("starts empty", "recovered", None),
            Ok(()) => ("continues with its copy", "recovered", None),
            Err(error @ Error::Unknown) => ("may have recovered it", "unknown", Some(error.to_string())),
            Err(error) => ("refuses", "refused", Some(error.to_string())),
        };
        let text = || {
            let why = why.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
            format!("[{done}/{of}] partition {partition}: {} {what}{why}", name(node))
        };
        let json =
            || json!(AnswerJson { event, partition, node: node.to_string(), empty, reason: why.as_deref() });
        output.answer(text, json)?;
        if let Err(error) = result {
            refused.insert(partition, error);
        }
    }
    Ok(refused)
}

/// A node's answer to the request to recover a partition.
#[derive(Serialize)]
struct AnswerJson<'a> {
    event: &'static str,
    partition: PartitionId,
    node: String,
    empty: bool,
    reason: Option<&'a str>,
}

/// The last event of `recover --force`.
#[derive(Serialize)]
struct DoneJson {
    event: &'static str,
    serving: usize,
    refused: usize,
    remaining: Vec<PartitionId>,
}

/// Reports the result of a new survey, because an answer may have been lost.
fn conclude(
    asked: &BTreeSet<PartitionId>,
    refused: &VecMap<PartitionId, Error>,
    after: &Findings,
    output: Output,
) -> Result<(), Failure> {
    let serving = asked.iter().filter(|partition| !after.contains_key(partition)).count();
    output.answer(
        || {
            format!(
                "{} again; other copies that come back are rebuilt",
                some_of(serving, asked.len(), "partition", ["serves", "serve"])
            )
        },
        || {
            let remaining = after.keys().copied().collect();
            json!(DoneJson { event: "done", serving, refused: refused.len(), remaining })
        },
    )?;
    if after.is_empty() {
        return Ok(());
    }
    let remaining: Vec<PartitionId> = after.keys().copied().collect();
    let advice = "see above, or run `roundtable recover` again without --force";
    Err(Failure::new(
        Code::NoQuorum,
        format!("partitions {} do not serve yet: {advice}", units::ranges(&remaining)),
    ))
}
