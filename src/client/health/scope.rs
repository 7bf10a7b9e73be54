//! What each user of a health report leaves out, and why. No other place may leave out a fact.

use roundtable_core::member::SMALL_SWARM;
use roundtable_wire::SwarmView;

/// How many members of a large swarm judge it for `/metrics`. With all, each scrape would link every member with every other.
const JUDGES: usize = 3;

/// What a health report is for, which decides the facts that it leaves out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HealthScope {
    Doctor,
    /// `service status`, and the end of `service install`.
    Service,
    Members,
    /// The live page.
    Page,
    Status,
    Metrics,
    /// The verdict that `up` prints and shows.
    Up,
    /// Whether one node's partitions have a quorum without it, and what brings a lost quorum back.
    Quorum,
    /// `stop --when-safe`.
    SafeStop,
    /// A wait until every partition has its replicas.
    Replication,
}

/// A fact that takes requests of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fact {
    /// The statuses of this machine's members without data.
    WithoutData,
    /// Whether other machines can dial this machine's nodes now. A firewall makes that take seconds.
    Dials,
    /// What all members have seen of each other.
    Peers,
    /// Whether the disks of other members that refuse writes are full, or hang.
    Hangs,
    /// The second swarms and twins that the node has met.
    Rivals,
    /// The stored results of all members' comparisons of replicas.
    Differences,
    /// The voters that are behind their leaders. While one is, that takes a second.
    Lag,
    /// Where the blocks of datasets have their copies.
    Blocks,
}

/// Whose statuses a health report has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Asked {
    /// Those of all members with data.
    All,
    /// Those of the voters of the node's partitions, with only those partitions.
    Voters,
    /// That of the node whose view it is.
    OwnNode,
}

impl HealthScope {
    pub(super) fn needs(self, fact: Fact) -> bool {
        use Fact::{Blocks, Dials, Differences, Hangs, Lag, Peers, Rivals, WithoutData};
        let left_out: &[Fact] = match self {
            // It shows the problems, and not whether a node may stop.
            Self::Doctor => &[Lag],
            // No member needs to dial a node without data.
            Self::Service => &[WithoutData],
            // They may run on any machine. The peers tell of the nodes' own earlier dials.
            Self::Members | Self::Page => &[WithoutData, Dials],
            // Machines repeat these on every node, and `status` is a probe with a time limit.
            Self::Status | Self::Metrics => &[WithoutData, Dials, Peers, Hangs],
            // They use only the verdict. A node reports its rivals as events.
            Self::Up | Self::SafeStop => &[WithoutData, Dials, Peers, Hangs, Rivals],
            // A rival changes the advice. Replicas that differ or are behind still vote, and blocks don't.
            Self::Quorum => &[WithoutData, Dials, Peers, Hangs, Differences, Lag, Blocks],
            // Only an operator mends replicas that differ, and a program must not wait for one.
            Self::Replication => &[WithoutData, Dials, Peers, Hangs, Rivals, Differences],
        };
        !left_out.contains(&fact)
    }

    /// In a large swarm, what all nodes may do at the same time doesn't ask all members.
    pub(super) fn asks(self, view: &SwarmView) -> Asked {
        let is_judge = || view.holders().filter(|member| member.node < view.node).count() < JUDGES;
        match self {
            _ if is_small(view) => Asked::All,
            Self::Up => Asked::OwnNode,
            Self::Metrics if !is_judge() => Asked::OwnNode,
            Self::Quorum => Asked::Voters,
            _ => Asked::All,
        }
    }
}

/// Whether each member may ask all that hold data.
pub fn is_small(view: &SwarmView) -> bool {
    view.holders().count() <= SMALL_SWARM
}

#[cfg(test)]
#[test]
fn in_a_large_swarm_three_members_judge_for_the_metrics_and_none_for_up() {
    use crate::report::testing::{member, node, view};

    let asking_all = |members, purpose: HealthScope| {
        let of = |own| SwarmView { node: node(own), members: (1..=members).map(member).collect(), ..view(1) };
        (1..=members).filter(|own| purpose.asks(&of(*own)) == Asked::All).count()
    };
    let purposes = [HealthScope::Up, HealthScope::Metrics, HealthScope::Members];
    assert_eq!(purposes.map(|purpose| asking_all(16, purpose)), [16, 16, 16]);
    assert_eq!(purposes.map(|purpose| asking_all(17, purpose)), [0, 3, 17]);
}
