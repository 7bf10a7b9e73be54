//! Whether this machine and the nodes of the swarm reach each other, and run the same version.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Finding, Severity, datasets};
use crate::commands::locks::lock_delay;
use crate::connect::cause::{OPEN_PORT, fix_for};
use crate::connect::{Target, advising_login, connection, described, secret};
use crate::systemd::{advice_beside_package, advice_under_sudo};
use roundtable_client::health::problems::{Problem, ProblemKind, needs_link};
use roundtable_client::health::rivals::diagnose;
use roundtable_client::health::{Gathered, HealthReport, HealthScope};
use roundtable_client::report::names::named_view;
use roundtable_client::report::units::first_few;
use roundtable_client::report::view::{name, plain_address};
use roundtable_client::{Client, ConnectError, Connection, Error};
use roundtable_core::id::NodeId;
use roundtable_core::multiaddr::is_loopback;
use roundtable_net::future::join_all;
use roundtable_net::{Interfaces, Ticket};
use roundtable_wire::{MemberView, NodeStatus, SwarmView};

/// Members that are dialled, all at the same time.
const MAX_DIALLED: usize = 32;
/// Pause between two checks of a connection.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

const SECRET_FILE: &str = "give the right --secret-file";
const ANNOUNCE: &str = "its addresses lead to this machine: start it with --lan or, behind a forwarded port, with --announce \
                        and the address at which others reach it";

/// Why a member was not reached, and what to do.
struct NotReached {
    reason: String,
    fix: &'static str,
}

/// What the checks of connections go by.
struct SwarmReading {
    view: SwarmView,
    statuses: Vec<NodeStatus>,
    /// The nodes of this user on this machine.
    here: Vec<NodeId>,
    /// Each member that was dialled from here, and why it was not reached.
    dialled: Vec<(NodeId, Result<(), NotReached>)>,
    /// Members elsewhere whose addresses all lead to this machine or its containers.
    misleading: Vec<NodeId>,
}

/// What the check has learned of the swarm.
#[derive(Default)]
pub(super) struct Reached {
    pub(super) view: Option<SwarmView>,
    pub(super) has_rival: bool,
}

pub(super) async fn check(target: &Target, reached: &mut Reached) -> Vec<Finding> {
    // One half to reach the swarm, the other to reach each member.
    let target = Target { timeout: target.timeout / 2, ..target.clone() };
    let builder = match target.adopt_choice().and_then(|()| connection(&target)) {
        Ok(builder) => builder,
        Err(failure) => {
            let fix =
                if secret(&target).is_err() { SECRET_FILE } else { "`roundtable login` lists the swarms" };
            return vec![Finding::problem("swarm", failure.message, fix)];
        }
    };
    let mut cause = None;
    let connection = match builder.connect_noting(&mut cause).await {
        Ok(connection) => connection,
        Err(error @ ConnectError::NoNode { .. }) => {
            if let Some(service) = target.service() {
                return vec![Finding::problem("swarm", described(&error), service.advice())];
            }
            let fix =
                "`roundtable up` starts one; to check the way to a node elsewhere, give --server ADDRESS";
            let fix = advice_beside_package()
                .map(str::to_owned)
                .or_else(advice_under_sudo)
                .unwrap_or(fix.to_owned());
            return vec![Finding::note("swarm", described(&error), fix)];
        }
        Err(error) => return vec![Finding::problem("swarm", described(&error), fix_for(cause.as_ref()))],
    };
    let client = connection.client().with_deadline(target.timeout);
    let (checkup, reading) = match read(&connection, &client, &target).await {
        Ok(read) => read,
        Err(error) => {
            let rivals = match connection.linked_node() {
                Some(node) => Problem::of_rivals(&diagnose(&client, node).await, None),
                None => Vec::new(),
            };
            reached.has_rival = !rivals.is_empty();
            let fix = "`roundtable status` shows how the node is";
            let silent = Finding::problem("swarm", format!("a node was reached, but: {error}"), fix);
            return rivals.into_iter().map(|problem| finding(problem, &[], &[])).chain([silent]).collect();
        }
    };
    let links = links(&reading);
    let mut standing = checkup.problems();
    // That check has more exact words for the nodes of this machine.
    standing.retain(|it| it.kind != ProblemKind::Unlinked || links.level != Severity::Problem);
    // The check of datasets names each, but needs a quorum.
    let lacks_quorum = standing.iter().any(|it| it.kind == ProblemKind::NoQuorum);
    let running: Vec<_> = checkup.statuses.iter().map(|status| status.node).collect();
    let datasets = if lacks_quorum { Vec::new() } else { datasets::check(&client, &running).await };
    standing.retain(|it| it.kind != ProblemKind::LostDataset || datasets.is_empty());
    let mut findings = vec![reach(&reading), links];
    findings.extend(dialled(&checkup.dials));
    findings.extend(standing.into_iter().map(|problem| finding(problem, &reading.here, &checkup.dials)));
    findings.extend(datasets);
    findings.extend(datasets::near_limits(&client, running).await);
    let delay = lock_delay::left(&client).await;
    findings.extend(delay.map(|left| Finding::note("locks", lock_delay::text(left), lock_delay::CURE)));
    findings.push(version(&reading.statuses));
    *reached = Reached { has_rival: !checkup.diagnosis.rivals.is_empty(), view: Some(checkup.view) };
    findings
}

/// The health report of a swarm, from a machine with the nodes `here`.
pub(crate) async fn checkup(client: &Client, view: SwarmView, here: &[NodeId]) -> HealthReport {
    HealthReport::complete(
        client,
        view,
        HealthScope::Doctor,
        Gathered { here: here.to_vec(), ..Gathered::default() },
    )
    .await
}

/// A standing problem fails the command only if it concerns every machine, or if a node `here` has a part in it. `dials`
/// are of those nodes.
pub(crate) fn finding(problem: Problem, here: &[NodeId], dials: &[(NodeId, bool)]) -> Finding {
    let Problem { kind, text, advice, nodes } = problem;
    let is_here = here.iter().any(|node| nodes.contains(node));
    match kind {
        ProblemKind::Rival => Finding::problem("swarm", text, advice),
        ProblemKind::NoQuorum => Finding::problem("quorum", text, advice),
        ProblemKind::Differing | ProblemKind::Disk | ProblemKind::Blocks if is_here => {
            Finding::problem("members", text, advice)
        }
        ProblemKind::OnlyDialsOut if nodes.iter().any(|node| dials.contains(&(*node, false))) => {
            Finding::problem("inbound", text + ": it only dials out", advice)
        }
        _ => Finding::note("members", text, advice),
    }
}

/// The nodes of this machine that members elsewhere can dial.
fn dialled(dials: &[(NodeId, bool)]) -> impl Iterator<Item = Finding> {
    let nodes = dials.iter().filter(|(_, can_be_dialled)| *can_be_dialled);
    nodes.map(|(node, _)| Finding::ok("inbound", format!("other machines can dial {}", name(*node))))
}

async fn read(
    connection: &Connection,
    client: &Client,
    target: &Target,
) -> Result<(HealthReport, SwarmReading), Error> {
    let view = named_view(client).await?;
    let secret = connection.secret();
    let dials = view.holders().take(MAX_DIALLED).map(|member| async {
        let ticket = Ticket::of_node(&view.name, Some(view.swarm), secret.as_ref(), &member.addresses);
        (member.node, dial(member, ticket, target).await)
    });
    let dialled = join_all(MAX_DIALLED, dials).await;
    let here = connection.local_nodes().to_vec();
    let interfaces = Interfaces::read();
    let checkup = checkup(client, view.clone(), &here).await;
    let statuses = [&checkup.statuses[..], &checkup.without_data].concat();
    let elsewhere = view.members.iter().filter(|member| !here.contains(&member.node));
    let misleading = elsewhere.filter(|member| member.addresses.iter().all(|it| interfaces.is_inward(it)));
    let misleading = misleading.map(|member| member.node).collect();
    Ok((checkup, SwarmReading { view, statuses, here, dialled, misleading }))
}

/// Connects to a member by its own addresses only. At a loopback address, another node may answer.
async fn dial(member: &MemberView, ticket: Ticket, target: &Target) -> Result<(), NotReached> {
    let alone = target.at(ticket.to_string());
    let builder =
        connection(&alone).map_err(|failure| NotReached { reason: failure.message, fix: SECRET_FILE })?;
    let mut cause = None;
    let connection = builder.connect_noting(&mut cause).await.map_err(|error| {
        let reason = match error {
            ConnectError::Unreachable { reasons, .. } if !reasons.is_empty() => {
                advising_login(&reasons.join("; "))
            }
            error => error.to_string(),
        };
        NotReached { reason, fix: fix_for(cause.as_ref()) }
    })?;
    // Another node may answer first: a container bridge has the same address on every machine.
    let linked = async {
        while !connection.is_linked_with(member.node) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    if tokio::time::timeout(target.timeout, linked).await.is_ok() {
        return Ok(());
    }
    Err(match connection.linked_node() {
        Some(other) => {
            NotReached { reason: format!("{} answers at its address", name(other)), fix: ANNOUNCE }
        }
        None => NotReached { reason: "the connection broke".to_owned(), fix: OPEN_PORT },
    })
}

/// Whether this machine reaches the members.
fn reach(SwarmReading { dialled, misleading, statuses, here, .. }: &SwarmReading) -> Finding {
    let failed: Vec<String> = dialled
        .iter()
        .filter_map(|(node, reached)| Some((node, reached.as_ref().err()?)))
        .map(|(node, why)| format!("{} ({})", name(*node), why.reason))
        .collect();
    let Some(first) = dialled.iter().find_map(|(_, reached)| reached.as_ref().err()) else {
        return Finding::ok("reach", format!("this machine reaches {}", counted(dialled.len(), "member")));
    };
    let answers = |node: &NodeId| statuses.iter().any(|status| status.node == *node);
    if here.is_empty() && dialled.iter().all(|(node, reached)| reached.is_ok() || answers(node)) {
        let fix = "that is enough for commands, as behind a tunnel; a node on this machine would need to reach them";
        return Finding::note(
            "reach",
            format!("not reached at their own addresses: {}", named(&failed)),
            fix,
        );
    }
    let is_misled = dialled.iter().any(|(node, reached)| reached.is_err() && misleading.contains(node));
    let fix = if is_misled { ANNOUNCE } else { first.fix };
    Finding::problem("reach", format!("not reached from here: {}", named(&failed)), fix)
}

/// Whether the nodes of this machine have a link with each other member that they need; one of the two has to reach the other.
fn links(SwarmReading { view, statuses, here, misleading, .. }: &SwarmReading) -> Finding {
    let status = |node: NodeId| statuses.iter().find(|status| status.node == node);
    let links = |from: NodeId, to: NodeId| status(from).is_some_and(|status| status.links.contains(&to));
    let ours: Vec<_> =
        view.members.iter().filter(|it| it.state.is_present() && here.contains(&it.node)).collect();
    let others: Vec<_> = view.holders().filter(|member| !here.contains(&member.node)).collect();
    if ours.is_empty() {
        let fix = "to check the way back, run `roundtable doctor` where a node runs";
        return Finding::note("links", "no node of this swarm runs on this machine", fix);
    }
    if others.is_empty() && ours.iter().all(|member| member.addresses.iter().all(|it| is_loopback(it))) {
        return Finding::ok("links", "all members run on this machine, and none elsewhere can join");
    }
    if others.is_empty() {
        let fix =
            "on another machine, `roundtable login` and then `roundtable doctor` check the way to this one";
        return Finding::note("links", "no node on another machine to check with", fix);
    }
    let mut apart = Vec::new();
    let mut is_misled = false;
    for our in ours {
        let is_needed = status(our.node).map(|status| needs_link(view, status));
        let needed =
            others.iter().filter(|other| is_needed.as_ref().is_none_or(|is_needed| is_needed(other.node)));
        let unlinked = needed.filter(|other| !links(our.node, other.node) && !links(other.node, our.node));
        for other in unlinked {
            is_misled |= misleading.contains(&other.node);
            apart.push(format!("{} and {}", name(our.node), located(other)));
        }
    }
    if apart.is_empty() {
        return Finding::ok("links", format!("connected with {} elsewhere", counted(others.len(), "node")));
    }
    let text = format!("no connection between {}", named(&apart));
    let fix = "one of the two must reach the other: see to the route between them, and to the firewall of one of them";
    Finding::problem("links", text, if is_misled { ANNOUNCE } else { fix })
}

/// A member and its address.
fn located(member: &MemberView) -> String {
    let address = member.addresses.iter().find(|address| !is_loopback(address)).or(member.addresses.first());
    let address = address.map_or_else(String::new, |address| format!(" at {}", plain_address(address)));
    name(member.node) + &address
}

/// Whether all members run this version.
fn version(statuses: &[NodeStatus]) -> Finding {
    let ours = env!("CARGO_PKG_VERSION");
    let other = statuses.iter().filter(|status| status.version != ours);
    let other: BTreeSet<String> =
        other.map(|status| format!("{} runs {}", name(status.node), status.version)).collect();
    if other.is_empty() {
        return Finding::ok("version", format!("{ours}, as {}", counted(statuses.len(), "member")));
    }
    let other: Vec<String> = other.into_iter().collect();
    let fix = "finish the upgrade: restart one node after the other with the new version";
    Finding::note("version", format!("this is {ours}, but {}", named(&other)), fix)
}

fn counted(count: usize, what: &str) -> String {
    format!("{count} {what}{}", if count == 1 { "" } else { "s" })
}

fn named(troubles: &[String]) -> String {
    first_few(troubles.iter().cloned()).join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_client::report::testing::{node, status, view};
    use roundtable_net::Cause;

    /// Three members, of which the first runs here, with these links.
    fn reading(links: [&[u8]; 3]) -> SwarmReading {
        let statuses = (1..).zip(links).map(|(number, links)| NodeStatus {
            links: links.iter().map(|number| node(*number)).collect(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            ..status(number, Vec::new())
        });
        SwarmReading {
            view: view(3),
            statuses: statuses.collect(),
            here: vec![node(1)],
            dialled: (1..=3).map(|number| (node(number), Ok(()))).collect(),
            misleading: Vec::new(),
        }
    }

    #[test]
    fn members_that_are_not_reached_are_named_with_the_reason() {
        let mut reading = reading([&[2, 3], &[1, 3], &[1, 2]]);
        assert_eq!(reach(&reading).level, Severity::Ok);
        reading.dialled[2].1 = Err(NotReached { reason: "no answer".to_owned(), fix: OPEN_PORT });
        let finding = reach(&reading);
        assert_eq!(finding.level, Severity::Problem);
        assert!(finding.text.contains(&name(node(3))) && finding.text.contains("no answer"), "{finding:?}");
    }

    #[test]
    fn the_fix_fits_the_cause() {
        let mut reading = reading([&[2], &[1, 3], &[2]]);
        // Windows has no `getent`.
        let look_up = if cfg!(windows) { "ping" } else { "getent" };
        for (cause, part) in
            [(Cause::UnknownHost, look_up), (Cause::Stranger, "login"), (Cause::Slow, "firewall")]
        {
            // The name of a host must not choose the advice.
            reading.dialled[2].1 =
                Err(NotReached { reason: "secret-db:7400".to_owned(), fix: fix_for(Some(&cause)) });
            assert!(reach(&reading).fix.unwrap().contains(part), "{cause}");
        }
        reading.misleading.push(node(3));
        for finding in [reach(&reading), links(&reading)] {
            assert!(finding.fix.unwrap().contains("--announce"));
        }
    }

    #[test]
    fn one_direction_is_enough_for_a_link() {
        assert_eq!(links(&reading([&[2], &[], &[1]])).level, Severity::Ok);
        let finding = links(&reading([&[2], &[1, 3], &[2]]));
        assert_eq!(finding.level, Severity::Problem);
        assert!(finding.text.contains("10.0.0.3:7400"), "{finding:?}");
    }

    #[test]
    fn without_a_node_here_or_elsewhere_there_is_nothing_to_connect() {
        let mut reading = reading([&[], &[], &[]]);
        reading.here.clear();
        assert_eq!(links(&reading).level, Severity::Note);
        reading.here = (1..=3).map(node).collect();
        assert_eq!(links(&reading).level, Severity::Note);
        for member in &mut reading.view.members {
            member.addresses = vec!["/ip4/127.0.0.1/tcp/7400".to_owned()];
        }
        assert_eq!(links(&reading).level, Severity::Ok);
    }

    #[test]
    fn what_is_wrong_on_another_machine_is_a_note() {
        for kind in [ProblemKind::OnlyDialsOut, ProblemKind::Disk, ProblemKind::Differing] {
            let level = |number| {
                let problem =
                    Problem { nodes: [node(number)].into(), ..Problem::new(kind, String::new(), "") };
                finding(problem, &[node(1)], &[(node(1), false)]).level
            };
            assert_eq!([1, 2].map(level), [Severity::Problem, Severity::Note]);
        }
    }

    #[test]
    fn another_version_is_named() {
        let mut statuses = reading([&[], &[], &[]]).statuses;
        assert_eq!(version(&statuses).level, Severity::Ok);
        statuses[1].version = "9.9.9".to_owned();
        let finding = version(&statuses);
        assert!(finding.level == Severity::Note && finding.text.contains("9.9.9"), "{finding:?}");
    }

    #[test]
    fn the_links_of_a_node_without_data_are_checked() {
        for (linked, expected) in [(&[2, 3][..], Severity::Ok), (&[2], Severity::Problem)] {
            let mut reading = reading([linked, &[], &[]]);
            reading.view.members[0].weight = 0;
            assert_eq!(links(&reading).level, expected);
        }
    }
}
