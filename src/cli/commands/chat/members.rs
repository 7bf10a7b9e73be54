//! What the chat shows of the swarm: its members, their changes, and its problems.

use std::time::Duration;

use super::screen::Screen;
use crate::commands::inspect::members::members_text;
use crate::connect::Client;
use crate::output::advice::aimed;
use crate::output::render::{Output, harmless};
use roundtable_client::Error;
use roundtable_client::health::{HealthReport, HealthScope};
use roundtable_client::report::members::MemberDetails;
use roundtable_client::report::names::named_view;
use roundtable_client::report::view::{alive, name, standing};
use roundtable_core::id::NodeId;
use roundtable_core::vec_map::VecMap;
use roundtable_wire::SwarmView;

/// Interval between checks of the membership.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The table of the members, and a line for each problem.
pub(super) async fn list(client: &Client, output: Output) -> Result<(String, Vec<String>), Error> {
    let view = named_view(client).await?;
    let details = MemberDetails::look(client, view.node).await;
    let checkup = HealthReport::look(client, view, HealthScope::Members).await;
    Ok((harmless(&members_text(&checkup.view, details, &checkup.statuses, output)), problems(&checkup)))
}

/// Shows the problems that the swarm has now.
pub(super) async fn show_problems(client: Client, screen: Screen) {
    // `follow` reports a swarm that doesn't answer.
    let Ok(view) = named_view(&client).await else { return };
    for line in problems(&HealthReport::look(&client, view, HealthScope::Members).await) {
        // A closed screen ends the chat elsewhere.
        drop(screen.show(&aimed(&line)).await);
    }
}

fn problems(checkup: &HealthReport) -> Vec<String> {
    checkup.problems().iter().map(ToString::to_string).collect()
}

/// Shows nodes that join and leave the swarm.
pub(super) async fn follow(client: Client, mut before: SwarmView, screen: Screen) {
    let mut answered = true;
    let mut ticks = tokio::time::interval(POLL_INTERVAL);
    loop {
        ticks.tick().await;
        let lines = match named_view(&client).await {
            Ok(now) => {
                let mut lines = changes(&before, &now, &MemberDetails::default());
                if !lines.is_empty() {
                    lines = changes(&before, &now, &MemberDetails::look(&client, now.node).await);
                }
                if !answered {
                    lines.insert(0, "the swarm answers again".to_owned());
                }
                answered = true;
                before = now;
                lines
            }
            Err(error) if answered => {
                answered = false;
                vec![format!("the swarm does not answer: {error}")]
            }
            Err(_) => Vec::new(),
        };
        for line in lines {
            if screen.show(&line).await.is_err() {
                return;
            }
        }
    }
}

/// A line for each member whose state changed between two views.
fn changes(before: &SwarmView, now: &SwarmView, details: &MemberDetails) -> Vec<String> {
    let standings = |view: &SwarmView| -> VecMap<NodeId, &'static str> {
        view.members.iter().map(|member| (member.node, standing(member))).collect()
    };
    let old = standings(before);
    let new = standings(now);
    let alive = alive(now);
    let changed = new.iter().filter(|(node, standing)| {
        let was = old.get(node).copied();
        // A member that was absent and still is needs no line.
        was != Some(**standing) && !(was.is_none() && matches!(**standing, "dead" | "left"))
    });
    let mut lines: Vec<String> = changed
        .map(|(node, standing)| {
            let sign = match *standing {
                "alive" => '+',
                "suspect" => '?',
                "leaving" => '~',
                _ => '-',
            };
            let words = match *standing {
                "alive" => String::new(),
                "dead" if details.has_stopped(*node) => " stopped".to_owned(),
                other => format!(" {other}"),
            };
            format!("members: {alive} alive ({sign} {}{words})", name(*node))
        })
        .collect();
    let gone = old
        .iter()
        .filter(|(node, standing)| !new.contains_key(node) && !matches!(**standing, "dead" | "left"));
    lines.extend(gone.map(|(node, _)| format!("members: {alive} alive (- {})", name(*node))));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_core::id::SwarmId;
    use roundtable_core::member::MemberState;
    use roundtable_wire::MemberView;

    fn view(members: &[(u8, MemberState)]) -> SwarmView {
        let member = |&(number, state): &(u8, MemberState)| MemberView {
            node: NodeId::from_public_key([number; 32]),
            addresses: Vec::new(),
            weight: 1,
            state,
            since_ms: Some(1_000),
            draining: false,
            on_ring: true,
        };
        SwarmView {
            swarm: SwarmId(1),
            name: "default".to_owned(),
            partitions: 1,
            node: NodeId::from_public_key([1; 32]),
            members: members.iter().map(member).collect(),
            leaders: Vec::new(),
        }
    }

    #[test]
    fn changes_of_membership_are_reported_once_each() {
        use MemberState::{Alive, Dead, Left, Suspect};
        let changes = |before: &SwarmView, now: &SwarmView| changes(before, now, &MemberDetails::default());
        let one = view(&[(1, Alive)]);
        let two = view(&[(1, Alive), (2, Alive)]);
        let short = name(NodeId::from_public_key([2; 32]));
        assert_eq!(changes(&one, &two), [format!("members: 2 alive (+ {short})")]);
        assert!(changes(&two, &two).is_empty());
        let suspect = view(&[(1, Alive), (2, Suspect)]);
        assert_eq!(changes(&two, &suspect), [format!("members: 2 alive (? {short} suspect)")]);
        let dead = view(&[(1, Alive), (2, Dead)]);
        assert_eq!(changes(&suspect, &dead), [format!("members: 1 alive (- {short} dead)")]);
        assert!(changes(&dead, &one).is_empty());
        assert!(changes(&one, &view(&[(1, Alive), (2, Left)])).is_empty());
        assert_eq!(changes(&two, &one), [format!("members: 1 alive (- {short})")]);
    }
}
