//! Chooses the leader of a partition. The ring proposes the partition's *owner*, but the quality of links and disks
//! decides.
//!
//! A leader waits for a majority, so a voter is judged by its *reach*: the worst link that it would need for a
//! majority. A leader hands over to the owner unless the owner's reach is worse than its own, and to another voter if
//! that voter's reach is much better: much steadier, or twice as fast and 30 ms sooner. A leader also waits for its own
//! disk. It hands over if its syncs took over three times as long as those of a majority, plus 60 ms, in five of its
//! last 60 seconds with writes.
//!
//! **Leadership rarely moves.** Voters are only compared with each other, so trouble that all of them have moves
//! nothing. Giving the lead away takes far more evidence than keeping it, so the successor doesn't give it back.

use super::record::SAMPLES;
use super::{FAR_MS, FEW_SAMPLES, Peers, SLOW_SECONDS, whole_ms};
use roundtable_core::id::NodeId;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_wire::{LeaderPenalty, LinkQuality};

/// A leader gives up its leadership when its syncs were slow in this many seconds. By then, the other voters have
/// reported their sync times.
const YIELD_SECONDS: usize = 5;
/// A leader cancels a transfer of its leadership after this many milliseconds. The successor has to sync its own vote
/// before that.
const TRANSFER_MS: u32 = 500;

impl Peers {
    /// Moves the node that should lead to the front of a partition's `targets`, where the ring has put the owner. This node
    /// leads now, and could hand over to the voters that `may_lead`.
    pub(in crate::swarm) fn put_leader_first(
        &self,
        targets: &mut [NodeId],
        voters: &[NodeId],
        may_lead: impl Fn(NodeId) -> bool,
    ) {
        let is_preferred = |at: usize, node: NodeId| {
            let is_candidate = node != self.me && voters.contains(&node) && may_lead(node);
            let is_due = at == 0 || !targets.contains(&self.me);
            is_candidate
                && if is_due {
                    self.handicap(node, voters).is_none()
                } else {
                    self.is_much_better(node, voters)
                }
        };
        let successor = (0..targets.len()).find(|at| is_preferred(*at, targets[*at]));
        if let Some(at) = successor.or_else(|| targets.iter().position(|node| *node == self.me)) {
            targets[..=at].rotate_right(1);
        }
    }

    /// Why this node should lead rather than the voter `node`. `None`: there is no reason.
    pub(super) fn handicap(&self, node: NodeId, voters: &[NodeId]) -> Option<LeaderPenalty> {
        let ours = self.reach(self.me, voters);
        let theirs = self.reach(node, voters);
        let is_far = self.samples(node) >= FEW_SAMPLES
            && u32::from(theirs.distance_ms) > u32::from(ours.distance_ms) * 3 / 2 + u32::from(FAR_MS);
        match (ours.is_unsteady, theirs.is_unsteady) {
            _ if planted(Mutation::OwnerAlwaysLeads) => None,
            _ if self.has_slow_disk(node, voters) && !self.has_slow_disk(self.me, voters) => {
                Some(LeaderPenalty::Unsteady)
            }
            _ if self.syncs_too_late_for_transfer(node) => Some(LeaderPenalty::Unsteady),
            (false, is_unsteady) if is_unsteady || self.is_unsteady(node) => Some(LeaderPenalty::Unsteady),
            (true, false) => None,
            _ => is_far.then_some(LeaderPenalty::Far),
        }
    }

    fn is_much_better(&self, node: NodeId, voters: &[NodeId]) -> bool {
        let ours = self.reach(self.me, voters);
        let theirs = self.reach(node, voters);
        // Without samples, a link only seems flawless.
        let linked = voters.iter().filter(|voter| self.is_linked(**voter));
        let samples = linked.map(|voter| self.samples(*voter)).min().unwrap_or(0);
        if samples == 0 || planted(Mutation::PoorLeaderStays) {
            return false;
        }
        if self.has_slow_disk(node, voters) {
            return false;
        }
        if self.holds_majority_up(voters) && !planted(Mutation::SlowDiskLeads) {
            return self.handicap(node, voters).is_none();
        }
        if ours.is_unsteady {
            let is_steadier = u32::from(ours.faults) >= u32::from(theirs.faults) * 3 + 3;
            return !theirs.is_unsteady && (is_steadier || planted(Mutation::LoadMovesLeaders));
        }
        // New voters take a moment to tell how far they are from each other.
        samples.min(self.settled_beats) == SAMPLES
            && self.handicap(node, voters).is_none()
            && u32::from(ours.distance_ms) > u32::from(theirs.distance_ms) * 2 + 30
    }

    /// How long a majority of these voters needs for a sync, in milliseconds.
    fn majority_sync_ms(&self, voters: &[NodeId]) -> u32 {
        let mut times: Vec<_> =
            voters.iter().filter_map(|node| Some(self.told(*node, *node)?.distance_ms)).collect();
        times.sort_unstable();
        times.get(voters.len() / 2).copied().unwrap_or(u16::MAX).into()
    }

    fn has_slow_disk(&self, node: NodeId, voters: &[NodeId]) -> bool {
        self.told(node, node).is_some_and(|disk| {
            disk.faults >= SLOW_SECONDS
                && u32::from(disk.distance_ms) > self.majority_sync_ms(voters) * 2 + 40
        })
    }

    /// Whether a voter's disk is much slower than this node's, and too slow to take over. That counts even if the majority
    /// needs this disk: each cancelled transfer would cost an election that waits for it.
    fn syncs_too_late_for_transfer(&self, node: NodeId) -> bool {
        let ours = self.told(self.me, self.me).map_or(0, |disk| u32::from(disk.distance_ms));
        let is_too_slow = |disk: LinkQuality| {
            disk.faults >= SLOW_SECONDS && u32::from(disk.distance_ms) > TRANSFER_MS.max(ours * 2)
        };
        self.told(node, node).is_some_and(is_too_slow) && !planted(Mutation::SlowVoterGetsLeadership)
    }

    /// Whether this node's disk is so slow that it should give the lead away.
    fn holds_majority_up(&self, voters: &[NodeId]) -> bool {
        self.syncs.seconds() >= YIELD_SECONDS
            && u32::from(whole_ms(self.syncs.reached_in(YIELD_SECONDS)))
                > self.majority_sync_ms(voters) * 3 + 60
    }

    /// How long this node's syncs take, if that is much longer than those of most replica peers.
    pub(in crate::swarm) fn slow_sync_ms(&self) -> Option<u16> {
        let nodes: Vec<_> = self.replica_nodes.keys().copied().chain([self.me]).collect();
        self.told(self.me, self.me)
            .filter(|_| self.has_slow_disk(self.me, &nodes))
            .map(|disk| disk.distance_ms)
    }

    fn reach(&self, node: NodeId, voters: &[NodeId]) -> LinkQuality {
        let others = voters.iter().filter(|other| **other != node);
        let mut links: Vec<_> = others.map(|other| self.between(node, *other)).collect();
        let last_needed = |links: &[LinkQuality]| {
            links.iter().take(voters.len() / 2).next_back().copied().unwrap_or_default()
        };
        links.sort_unstable();
        let by_faults = last_needed(&links);
        links.sort_by_key(|link| (link.is_unsteady, link.distance_ms));
        LinkQuality { distance_ms: last_needed(&links).distance_ms, ..by_faults }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_core::mutation::finds;
    use roundtable_core::time::Timestamp;
    use roundtable_wire::Ping;

    /// The choice of node 0, which leads, by the links 0-1, 0-2 and 1-2.
    fn leader(owner: usize, links: [LinkQuality; 3]) -> usize {
        let nodes = [0, 1, 2].map(|number| NodeId::from_public_key([number; 32]));
        let mut peers = Peers { settled_beats: SAMPLES, ..Peers::new(nodes[0]) };
        for peer in [1, 2] {
            peers.link_up(nodes[peer], Timestamp::ZERO);
            let poor_links = vec![(nodes[0], links[peer - 1]), (nodes[3 - peer], links[2])];
            let answer = Ping { sent_us: 0, is_answer: true, is_busy: false, poor_links };
            (0..SAMPLES).for_each(|_| peers.receive(nodes[peer], answer.clone(), Timestamp::ZERO));
        }
        let mut targets = nodes;
        targets.rotate_left(owner);
        peers.put_leader_first(&mut targets, &nodes, |_| true);
        nodes.iter().position(|node| *node == targets[0]).unwrap()
    }

    #[test]
    fn only_a_much_steadier_voter_takes_over() {
        let link = |faults| LinkQuality { is_unsteady: faults >= 4, faults, distance_ms: 0 };
        finds(Mutation::LoadMovesLeaders, || {
            assert_eq!(leader(0, [5, 5, 0].map(link)), 1);
            assert_eq!(leader(0, [5, 5, 2].map(link)), 0, "all are loaded");
            assert_eq!(leader(0, [9, 0, 0].map(link)), 0, "one good link is a majority");
            assert_eq!(leader(1, [5, 0, 0].map(link)), 0, "its own link outranks the others");
            assert_eq!(leader(1, [9, 5, 9].map(link)), 1, "among equals, the owner leads");
        });
    }

    #[test]
    fn a_lead_that_was_given_away_for_distance_does_not_come_back() {
        let link = |distance_ms| LinkQuality { distance_ms, ..LinkQuality::default() };
        assert_eq!(leader(0, [80, 80, 0].map(link)), 1);
        assert_eq!(leader(1, [90, 70, 80].map(link)), 1);
        for (far, near) in (0..30).flat_map(|far| (0..far).map(move |near| (far * 10, near * 10))) {
            let is_given = leader(0, [far, far, near].map(link)) != 0;
            // The successor has measured a little less.
            let is_returned = leader(1, [far - 10, near, far - 10].map(link)) == 1;
            assert!(!(is_given && is_returned), "{far} ms and {near} ms");
        }
    }
}
