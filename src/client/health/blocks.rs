//! Which blocks of datasets have no copy without some node, machine or zone.
//!
//! **Method.** Each node keeps a [`BlockCount`]: its blocks, grouped by the other members that hold them. With each of
//! those members it gives the number of *losses* that the member had before it listed its copies. That number changes
//! when a member restarts, drops a block or finds one damaged. A health report fetches the counts of all members, and
//! so their current numbers. It counts a copy only if its member has responded, and with the same number. So an old
//! count can only understate the copies.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::handle::{Client, Error};
use roundtable_core::id::NodeId;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_net::future::{ALL_AT_ONCE, join_all};
use roundtable_wire::{BlockCount, BlockRefusal, CountBlocks, DatasetTally, PeerBlocks};

/// How long a member has to respond. It may take a second to bring its count up to date.
const RESPONSE_LIMIT: Duration = Duration::from_secs(3);

/// Where the blocks of sealed datasets are.
#[derive(Debug, Clone, Default)]
pub struct BlockHealth {
    /// For each member, its blocks: the other members that hold some of them, and how many those are.
    groups: BTreeMap<NodeId, Vec<(Vec<NodeId>, u64)>>,
    /// The members whose blocks are not known.
    pub uncounted: BTreeSet<NodeId>,
    /// The members that refuse blocks which belong there: at least how many, and why.
    pub refusing: BTreeMap<NodeId, (u64, BlockRefusal)>,
    /// The members that can't use their directory of blocks, and why.
    pub troubles: BTreeMap<NodeId, String>,
    /// The datasets in trouble, as the leaders of their names have last counted them.
    pub datasets: DatasetTally,
}

/// A node's count. `Ok(None)`: it has none yet.
///
/// # Errors
/// If the node doesn't respond.
pub async fn count_of(client: &Client, node: NodeId, afresh: bool) -> Result<Option<BlockCount>, Error> {
    let count = client.with_deadline(RESPONSE_LIMIT).internal().ask(node, CountBlocks { afresh }).await?;
    Ok(count.map(|count| *count))
}

impl BlockHealth {
    /// Asks these members, which run.
    pub(super) async fn look(client: &Client, nodes: &[NodeId]) -> Self {
        let mut counts = BTreeMap::new();
        let mut asked = nodes.to_vec();
        for afresh in [false, true] {
            let responses =
                join_all(ALL_AT_ONCE, asked.iter().map(|node| count_of(client, *node, afresh))).await;
            counts
                .extend(asked.iter().zip(responses).filter_map(|(node, count)| Some((*node, count.ok()??))));
            let is_old = |peer: &PeerBlocks| peer.losses.is_some() && !is_current(peer, &counts);
            let old = counts.iter().filter(|(_, count)| count.peers.iter().any(is_old));
            asked = old.map(|(node, _)| *node).collect();
        }
        Self::of(nodes, &counts)
    }

    /// What follows from the counts that these running members have given.
    pub fn of(nodes: &[NodeId], counts: &BTreeMap<NodeId, BlockCount>) -> Self {
        let mut health = Self::default();
        health.uncounted.extend(nodes.iter().filter(|node| !counts.contains_key(node)));
        for (node, count) in counts {
            let groups = count.groups.iter().map(|group| {
                let peers = group.peers.iter().filter_map(|at| count.peers.get(*at as usize));
                (peers.filter(|peer| is_current(peer, counts)).map(|peer| peer.node).collect(), group.blocks)
            });
            health.groups.insert(*node, groups.collect());
            for (peer, refused) in
                count.peers.iter().filter_map(|peer| Some((peer.node, peer.refused.clone()?)))
            {
                if health.refusing.get(&peer).is_none_or(|(most, _)| *most < refused.0) {
                    health.refusing.insert(peer, refused);
                }
            }
            health.troubles.extend(count.trouble.clone().map(|trouble| (*node, trouble)));
            health.datasets.unreadable += count.datasets.unreadable;
            health.datasets.lacking_copies += count.datasets.lacking_copies;
        }
        health
    }

    /// How many blocks of a node have no copy on another running node.
    pub fn only_on(&self, node: NodeId) -> u64 {
        self.lost_with(node, 1, |node| node)
    }

    /// How many blocks of a node can lose their last copy if `at_once` domains stop, its own among them.
    pub(super) fn lost_with<D: Ord>(
        &self,
        node: NodeId,
        at_once: usize,
        domain: impl Fn(NodeId) -> D,
    ) -> u64 {
        let domains = |others: &[NodeId]| {
            others.iter().copied().chain([node]).map(&domain).collect::<BTreeSet<_>>().len()
        };
        let groups = self.groups.get(&node).into_iter().flatten();
        groups.filter(|(others, _)| domains(others) <= at_once).map(|(_, blocks)| blocks).sum()
    }

    /// The nodes with blocks that can lose their last copy if so many domains stop, each with the number of those.
    pub(super) fn at_risk<D: Ord>(&self, at_once: usize, domain: impl Fn(NodeId) -> D) -> Vec<(NodeId, u64)> {
        let each = self.groups.keys().map(|node| (*node, self.lost_with(*node, at_once, &domain)));
        each.filter(|(_, blocks)| *blocks > 0).collect()
    }
}

/// Whether a member runs, and still has the copies that another has counted on it.
fn is_current(peer: &PeerBlocks, counts: &BTreeMap<NodeId, BlockCount>) -> bool {
    counts
        .get(&peer.node)
        .is_some_and(|own| peer.losses == Some(own.losses) || planted(Mutation::OldCountTrusted))
}

/// How many blocks the members with these counts have yet to send to a node. Each that doesn't know the node yet may
/// have to send all that it holds.
pub fn awaited_by<'a>(node: NodeId, counts: impl IntoIterator<Item = &'a BlockCount>) -> u64 {
    let awaited = |count: &BlockCount| match count.peers.iter().find(|peer| peer.node == node) {
        Some(peer) => peer.awaited,
        None => count.groups.iter().map(|group| group.blocks).sum(),
    };
    counts.into_iter().map(awaited).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::may_stop::{MayStop, Obstacle};
    use crate::report::testing::node;
    use crate::report::view::name;
    use roundtable_wire::CopyGroup;

    /// The counts of five nodes. The first has ten blocks, which it has also found on these others.
    fn counts(others: &[u8]) -> BTreeMap<NodeId, BlockCount> {
        let mut counts: BTreeMap<_, _> =
            (1..=5).map(|number| (node(number), BlockCount::default())).collect();
        let peer =
            |number: &u8| PeerBlocks { node: node(*number), losses: Some(0), awaited: 0, refused: None };
        let first = counts.get_mut(&node(1)).unwrap();
        first.peers = others.iter().map(peer).collect();
        first.groups = vec![CopyGroup { peers: (0..).take(others.len()).collect(), blocks: 10 }];
        counts
    }

    fn health(counts: &BTreeMap<NodeId, BlockCount>) -> BlockHealth {
        BlockHealth::of(&counts.keys().copied().collect::<Vec<_>>(), counts)
    }

    #[test]
    fn a_copy_counts_only_on_a_member_that_runs_and_has_lost_nothing_since() {
        let mut counts = counts(&[2]);
        assert_eq!(health(&counts).only_on(node(1)), 0);
        counts.get_mut(&node(2)).unwrap().losses += 1;
        assert_eq!(health(&counts).only_on(node(1)), 10);
        counts.remove(&node(2));
        assert_eq!(health(&counts).only_on(node(1)), 10);
    }

    #[test]
    fn as_many_nodes_may_stop_as_leave_each_block_a_copy() {
        let verdict = |others| MayStop::Any(2).with_blocks(&health(&counts(others)));
        assert_eq!(verdict(&[]), MayStop::Needed(Obstacle::Blocks(10, name(node(1)))));
        assert_eq!([&[2][..], &[2, 3]].map(|others| verdict(others).at_once()), [1, 2]);
        let uncounted = BlockHealth::of(&[node(6)], &counts(&[2, 3]));
        assert_eq!(
            MayStop::Any(1).with_blocks(&uncounted),
            MayStop::Needed(Obstacle::Uncounted(name(node(6))))
        );
    }

    #[test]
    fn copies_on_one_machine_are_lost_together() {
        let machine = |of: NodeId| [1, 2].map(node).contains(&of);
        assert_eq!(health(&counts(&[2])).at_risk(1, machine), [(node(1), 10)]);
        assert_eq!(health(&counts(&[2, 3])).at_risk(1, machine), []);
    }

    #[test]
    fn a_newcomer_awaits_all_blocks_of_a_member_that_does_not_know_it() {
        let counts = counts(&[2]);
        assert_eq!([2, 3].map(|number| awaited_by(node(number), counts.values())), [0, 10]);
    }
}
