//! `members`: shows the swarm's members as one node sees them.

mod summary;
mod watch;

use std::collections::BTreeSet;
use std::ffi::OsString;

use clap::{ArgMatches, Args};
use serde::Serialize;
use serde_json::{Value, json};

use crate::commands::Command;
use crate::commands::admin::upgrade::{level_text, version_json};
use crate::connect::outages::{AtOutage, Follower};
use crate::connect::{Target, connect};
use crate::output::advice::aimed;
use crate::output::exit::Failure;
use crate::output::render::{Output, Table, wrapped};
use crate::supervisor::Hook;
use roundtable_client::health::peers::{MemberHealth, PeerHealth};
use roundtable_client::health::problems::{Problem, ProblemKind, unlinked};
use roundtable_client::health::space::DatasetSpace;
use roundtable_client::health::{HealthReport, HealthScope};
use roundtable_client::report::json::ids;
use roundtable_client::report::members::{MemberDetails, labels_json};
use roundtable_client::report::names::{self, named_view};
use roundtable_client::report::units::{self, first_few};
use roundtable_client::report::view::{alive, leads, memory_text, name, plain_address, standing};
use roundtable_client::{Client, UpgradeStatus};
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;
use roundtable_ring::{DEFAULT_REPLICAS, Domain, DomainName, MAX_PARTITIONS};
use roundtable_wire::{BlockSpace, Labels, MemberInfo, MemberView, MemoryStatus, NodeStatus, SwarmView};

/// The columns that a narrow terminal goes without, the least important first.
const SPARE_COLUMNS: [&str; 7] = ["PROGRAM", "LEADS", "PING", "DATASETS", "MEMORY", "LABELS", "ADDRESS"];

/// Show the swarm's members
#[derive(Debug, Args)]
#[command(after_help = "\
The first line says whether reads and writes work, and the last line whether a node may stop. A narrow terminal gets \
fewer columns; `roundtable members | cat` shows all of them.

With --watch, each line has an event, a member, its state, its address and its labels, separated by tabs. The events \
are `listed` at the start, then `joined`, `stopped`, `died`, `returned`, `left`, and `updated` for new addresses or \
labels. A watch needs no quorum, and reconnects to another node if its node is lost.

The command runs once for the list, then for each change, one at a time. If it fails, it runs again for the \
event `listed` after a pause of 1s to 1m, until it succeeds or the members change. The command gets these variables:
  ROUNDTABLE_EVENT           the event
  ROUNDTABLE_HOSTS           the hosts of all live members, separated by spaces
  ROUNDTABLE_MEMBER          the id of the member that has changed
  ROUNDTABLE_MEMBER_NAME     its name
  ROUNDTABLE_MEMBER_HOST     its IP address or host name
  ROUNDTABLE_MEMBER_LABELS   its labels, as in rack=7,role=web")]
pub(crate) struct Members {
    /// Show only members with this label; if repeated, only members with all the labels
    #[arg(long, value_name = "NAME=VALUE", value_parser = Labels::of_user)]
    label: Vec<Labels>,
    /// Print the members, then each change
    #[arg(long)]
    watch: bool,
    /// Don't repeat a run that has failed; for a command that must not run twice
    #[arg(long, requires = "command")]
    no_retry: bool,
    /// With --watch: run this command instead of printing
    #[arg(value_name = "COMMAND", last = true, requires = "watch")]
    command: Vec<OsString>,
}

/// The members to show.
#[derive(Default)]
struct Shown {
    details: MemberDetails,
    /// Whether labels have chosen them. Then `details` has only those.
    is_chosen: bool,
}

impl Shown {
    fn of<'a>(&self, view: &'a SwarmView) -> impl Iterator<Item = &'a MemberView> {
        view.members.iter().filter(|member| !self.is_chosen || !self.details.labels(member.node).is_empty())
    }
}

impl Command for Members {
    fn check(&self, _: &ArgMatches) -> Result<(), String> {
        Labels::new(self.label.iter().flat_map(Labels::iter)).map(drop).map_err(|error| error.to_string())
    }

    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let labels = self.label.iter().flat_map(Labels::iter);
        let members =
            labels.fold(session.client.members(), |members, (name, value)| members.label(name, value));
        if self.watch {
            let events = Follower::new(members.watch(), AtOutage::WaitAndTell, &session);
            let hook = Hook { words: &self.command, most: usize::MAX, retries: !self.no_retry };
            return watch::run(events, hook, output).await;
        }
        let chosen = if self.label.is_empty() { None } else { Some(members.list().await?) };
        let (text, json) = answer(&session.client, chosen, output).await?;
        Ok(output.answer(|| text, || json)?)
    }
}

/// The answer as text and as JSON. `chosen`: the members with the labels that were asked for.
pub(crate) async fn answer(
    client: &Client,
    chosen: Option<Vec<MemberInfo>>,
    output: Output,
) -> Result<(String, Value), Failure> {
    let view = named_view(client).await?;
    let details = MemberDetails::look(client, view.node).await;
    let saved_labels = saved_labels_text(&view, &details);
    let shown = match chosen {
        Some(members) => Shown { details: MemberDetails::of(members), is_chosen: true },
        None => Shown { details, is_chosen: false },
    };
    let checkup = HealthReport::look(client, view, HealthScope::Members).await;
    let HealthReport { view, statuses, peers, .. } = &checkup;
    let (upgrade, space) = tokio::join!(
        client.internal().upgrade_of(view, statuses),
        DatasetSpace::look(client, statuses.iter().map(|status| status.node))
    );
    let notes = cut_off_text(view, &shown.details)
        + &saved_labels
        + &crowded_text(view)
        + replicas_text(&checkup)
        + &problems_text(&checkup.problems());
    let text = fitted(&summary::availability(&checkup), output)
        + "\n\n"
        + &listing(view, &shown, statuses, Some((&upgrade, peers, &space)), output)
        + &fitted(&format!("{notes}\n{}", checkup.health().text()), output);
    Ok((text, checkup.beside(members_json(&checkup, &shown, &upgrade, &space))))
}

/// The members as a table.
pub(crate) fn members_text(
    view: &SwarmView,
    details: MemberDetails,
    statuses: &[NodeStatus],
    output: Output,
) -> String {
    listing(view, &Shown { details, is_chosen: false }, statuses, None, output)
}

/// The table of members, with round trips and versions if they are known, the space of datasets if there are any, and the
/// level during an upgrade.
fn listing(
    view: &SwarmView,
    shown: &Shown,
    statuses: &[NodeStatus],
    details: Option<(&UpgradeStatus, &PeerHealth, &DatasetSpace)>,
    output: Output,
) -> String {
    let leads = leads(view);
    let columns = ["NODE", "STATE", "ADDRESS", "WEIGHT", "LEADS", "MEMORY"];
    let has_labels = shown.of(view).any(|member| !shown.details.labels(member.node).is_empty());
    let space_of = |node| details.and_then(|(_, _, space)| space.of(node));
    let has_datasets = shown.of(view).any(|member| space_of(member.node).is_some_and(|space| space.used > 0));
    let mut table = Table::new(
        &[
            &columns[..],
            has_datasets.then_some("DATASETS").as_slice(),
            details.map_or(&[], |_| &["PING", "PROGRAM"]),
            has_labels.then_some("LABELS").as_slice(),
        ]
        .concat(),
    );
    let mut members: Vec<&MemberView> = shown.of(view).collect();
    members.sort_by_cached_key(|member| name(member.node));
    for member in members {
        let memory = memory_of(member.node, statuses);
        let here = if member.node == view.node { " *" } else { "" };
        let cells = [
            name(member.node) + here,
            shown.details.standing(member).to_owned(),
            member.addresses.first().map_or_else(|| "-".to_owned(), |address| plain_address(address)),
            member.weight.to_string(),
            leads.get(&member.node).copied().unwrap_or(0).to_string(),
            memory.map_or_else(|| if member.holds_data() { "-" } else { "no data" }.to_owned(), memory_text),
        ];
        let used =
            |space: BlockSpace| format!("{} of {}", units::bytes(space.used), units::bytes(space.limit));
        let datasets = has_datasets.then(|| space_of(member.node).map_or_else(|| "-".to_owned(), used));
        let more = details.map(|(upgrade, peers, _)| {
            [peers.of(member.node).round_trip_text(), summary::program(upgrade, member.node)]
        });
        table.row(
            cells
                .into_iter()
                .chain(datasets)
                .chain(more.into_iter().flatten())
                .chain([shown.details.labels(member.node).to_string()]),
        );
    }
    let alive = alive(view);
    let upgrade = details.map(|(upgrade, ..)| upgrade).filter(|upgrade| summary::is_upgrading(upgrade));
    let level = upgrade.map_or_default(|upgrade| format!("\n{}", level_text(upgrade)));
    if let Some(width) = output.columns() {
        table.narrow(width, &SPARE_COLUMNS);
    }
    let summary = format!(
        "swarm `{}` {}: {alive} alive; * marks the node that responded{level}",
        view.name, view.swarm
    );
    format!("{}\n\n{}", table.render(output), fitted(&summary, output))
}

/// Sentences, broken into lines on a terminal.
fn fitted(text: &str, output: Output) -> String {
    output.columns().map_or_else(|| text.to_owned(), |width| wrapped(&aimed(text), width))
}

fn is_cut_off(view: &SwarmView, details: &MemberDetails) -> bool {
    view.is_cut_off(|node| details.has_stopped(node))
}

fn cut_off_text(view: &SwarmView, details: &MemberDetails) -> String {
    let line = "\nthe node that responded is cut off, or the members that it can't reach are down; this list \
                shows only what that node sees";
    if is_cut_off(view, details) { line.to_owned() } else { String::new() }
}

/// A line about the members whose labels are not those of their options.
fn saved_labels_text(view: &SwarmView, details: &MemberDetails) -> String {
    let present = view.members.iter().filter(|member| member.state.is_present());
    let changed: Vec<String> =
        present.filter(|it| details.has_saved_labels(it.node)).map(|it| name(it.node)).collect();
    let Some(first) = changed.first() else { return String::new() };
    format!(
        "\na saved change of the labels applies to {}: `roundtable label {first} --reset` undoes it",
        first_few(changed.iter().cloned()).join(", ")
    )
}

/// A line for each problem, each after a line break. The table shows the dead members.
fn problems_text(problems: &[Problem]) -> String {
    let shown = problems.iter().filter(|problem| problem.kind != ProblemKind::Missing);
    let line = |problem: &Problem| match problem.kind {
        // The verdict below counts the partitions.
        ProblemKind::NoQuorum => format!("\nno quorum: {}", problem.advice),
        _ => format!("\n{problem}"),
    };
    shown.map(line).collect()
}

/// The partitions that the swarm should grow to, if it has more members with data than half its partitions.
fn due_partitions(view: &SwarmView) -> Option<u32> {
    let mut enough = view.partitions;
    let holders = view.holders().count();
    while (enough as usize) < 2 * holders && 2 * enough <= MAX_PARTITIONS {
        enough *= 2;
    }
    (enough > view.partitions && holders > DEFAULT_REPLICAS).then_some(enough)
}

/// A line about that.
fn crowded_text(view: &SwarmView) -> String {
    due_partitions(view).map_or_else(String::new, |enough| {
        format!(
            "\ntoo few partitions to spread evenly over {} members: run `roundtable grow --to {enough}`",
            view.holders().count()
        )
    })
}

/// A line for a swarm that has the machines to survive two failures, but not the replicas.
fn replicas_text(checkup: &HealthReport) -> &'static str {
    let HealthReport { view, layout, .. } = checkup;
    let machines: BTreeSet<_> =
        view.holders().filter_map(|member| Domain::Machine.of(member.node, &layout.hosts)).collect();
    if machines.len() >= 5 && layout.replicas.get() == DEFAULT_REPLICAS {
        "\neach partition has 3 replicas: to survive two failures at once, run `roundtable replicas 5`"
    } else {
        ""
    }
}

/// A member's memory, if it answered.
fn memory_of(node: NodeId, statuses: &[NodeStatus]) -> Option<&MemoryStatus> {
    statuses.iter().find(|status| status.node == node).map(|status| &status.memory)
}

/// The answer of `members`, to which the health report is added.
#[derive(Serialize)]
struct MembersJson<'a> {
    swarm: String,
    name: &'a str,
    partitions: u32,
    replicas: usize,
    grow_to: Option<u32>,
    level: Level,
    answered_by: String,
    cut_off: bool,
    alive: usize,
    members: Vec<MemberJson<'a>>,
    unlinked: Vec<Vec<String>>,
}

#[derive(Serialize)]
struct MemberJson<'a> {
    node: String,
    name: Option<String>,
    state: &'a str,
    stopped: bool,
    labels: Value,
    addresses: &'a [String],
    weight: u32,
    on_ring: bool,
    machine: Option<&'a DomainName>,
    zone: Option<&'a DomainName>,
    leads: usize,
    memory: Option<&'a MemoryStatus>,
    dataset_space: Option<BlockSpace>,
    program: Value,
    #[serde(flatten)]
    health: MemberHealth,
}

fn members_json(
    checkup: &HealthReport,
    shown: &Shown,
    upgrade: &UpgradeStatus,
    space: &DatasetSpace,
) -> Value {
    let HealthReport { view, statuses, layout, peers, .. } = checkup;
    let leads = leads(view);
    let members = shown
        .of(view)
        .map(|member| MemberJson {
            node: member.node.to_string(),
            name: names::of(member.node),
            state: standing(member),
            stopped: shown.details.has_stopped(member.node),
            labels: labels_json(&shown.details.labels(member.node)),
            addresses: &member.addresses,
            weight: member.weight,
            on_ring: member.on_ring,
            machine: Domain::Machine.of(member.node, &layout.hosts),
            zone: Domain::Zone.of(member.node, &layout.hosts),
            leads: leads.get(&member.node).copied().unwrap_or(0),
            memory: memory_of(member.node, statuses),
            dataset_space: space.of(member.node),
            program: version_json(upgrade, member.node),
            health: peers.of(member.node),
        })
        .collect();
    json!(MembersJson {
        swarm: view.swarm.to_string(),
        name: &view.name,
        partitions: view.partitions,
        replicas: layout.replicas.get(),
        grow_to: due_partitions(view),
        level: upgrade.level,
        answered_by: view.node.to_string(),
        cut_off: is_cut_off(view, &shown.details),
        alive: alive(view),
        members,
        unlinked: unlinked(view, statuses).iter().map(|pair| ids(pair)).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_client::report::testing::{member, node, view};
    use roundtable_core::member::MemberState;

    fn swarm(members: u8) -> SwarmView {
        SwarmView { members: (1..=members).map(member).collect(), partitions: 32, ..view(1) }
    }

    #[test]
    fn only_the_verdict_counts_the_partitions_without_a_quorum() {
        let text = "13 partitions without a quorum".to_owned();
        let problem = Problem::new(ProblemKind::NoQuorum, text, "start oak again");
        assert_eq!(problems_text(&[problem]), "\nno quorum: start oak again");
    }

    #[test]
    fn a_node_that_misses_half_of_the_members_may_be_cut_off() {
        let mut view = view(5);
        let said = [4, 3, 2].map(|dead| {
            (view.members[dead].state, view.members[dead].on_ring) = (MemberState::Dead, false);
            cut_off_text(&view, &MemberDetails::default()).contains("is cut off")
        });
        assert_eq!(said, [false, false, true]);
        assert!(!view.is_cut_off(|_| true), "they have stopped");
        let replaced = SwarmView { leaders: vec![Some(node(1)); 64], ..view.clone() };
        assert!(!replaced.is_cut_off(|_| false), "they were replaced");
        for member in &mut view.members[2..] {
            member.weight = 0;
        }
        assert!(!view.is_cut_off(|_| false), "they had no data");
    }

    #[test]
    fn more_members_than_half_the_partitions_are_pointed_out() {
        assert_eq!(crowded_text(&swarm(16)), "");
        assert!(crowded_text(&swarm(17)).ends_with("`roundtable grow --to 64`"));
        assert!(crowded_text(&swarm(100)).ends_with("`roundtable grow --to 256`"));
    }
}
