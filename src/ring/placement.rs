//! Assigns partitions to members, by consistent hashing with virtual nodes and bounded loads.
//!
//! **Problem.** Replica sets must follow from the members alone, be spread by weight, and change little when a member
//! joins or leaves. Walking clockwise from the partition to the next N members does the first and the last, but with
//! few partitions some members hold twice their share.
//!
//! **Method.** Consistent hashing with bounded loads (V. Mirrokni, M. Thorup, M. Zadimoghaddam, "Consistent Hashing
//! with Bounded Loads", 2016): a member takes no more than 1.25 times its share; the excess moves clockwise to the next
//! member with capacity. In the paper, the outcome depends on the order in which partitions are placed, and one early
//! change can shift all later ones. Here, *distance* sets the order: of all (partition, member) pairs, the one with the
//! shortest clockwise distance from the partition to a virtual node of the member is placed first. A pair's distance
//! does not depend on the other members, so this is a stable matching in which both sides prefer the nearer, and a
//! change displaces only pairs that are farther apart. Measured, a join or leave of one of 4 to 20 members moves 0.97/n
//! to 1.2/n of the replicas (the minimum is 1/n). Ownership moves as little, except where small shares round
//! differently: with 64 partitions the bound is 5 for 19 members and 4 for 20, and the twentieth moves 2.5/n of the
//! owners. That costs leader transfers, but moves no data.
//!
//! **Weights** divide distances: a member of weight 2 is half as far from everything as one of weight 1, and so the
//! nearest of twice as many partitions. Only the ratio of weights matters, and heavy members cost no more.
//!
//! There are two passes. The first chooses the replica sets. The second chooses each partition's owner among its
//! replicas, by the same rule but with a bound on owned partitions. From level 7 on, that bound is the share itself,
//! rounded up: a change of the owner moves no data.
//!
//! **Failure domains.** A [`Spread`] gives the members other shares, and every step skips the pairs that it forbids.
//! Its rule always holds: if no chain of swaps is found, a member exceeds its bound instead.
//!
//! **Corner case.** For the last partitions, the only members with capacity may be those that already hold them. Then
//! members are swapped along a shortest augmenting path, as in maximum bipartite matching; it exists whenever any
//! assignment within the bounds does. For replica sets one always does: no capacity exceeds P and together they are at
//! least N x P. For owners too if no member's share is capped at P: m members whose sets contain all replicas of k
//! partitions have capacity for N x k replicas, so, as ceil(N x s) <= N x ceil(s) for any share s, to own k of them
//! (Hall's condition). That needs the factor 1.25 for owners too. With the tighter bound, or with weights so unequal
//! that a share is capped, there may be none. Then the least loaded replica relative to its bound owns one partition more.
//!
//! **Cost.** A node computes the ring at each change of the members, so not all n x P pairs are listed: only the
//! [`NEAREST`] members of each partition, and twice as many for partitions that these cannot fill. The result is the
//! same: a pair is only used while its partition needs replicas, and the missing pairs of a partition come after those
//! that have filled it. Only an augmenting path needs all pairs.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};

use super::position::{PartitionCount, RingPosition};
use super::spread::{Spread, WHOLE};
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;

/// The number of positions that each member has on the hash circle. Measured with 4 to 20 members, 8 positions cause up
/// to 50 % more moves. More than 32 gain nothing, and each costs a hash whenever a ring is built.
const VIRTUAL_NODES: u32 = 32;

/// The bound on a member's load relative to its share, as a numerator and a denominator.
const BOUND: (u64, u64) = (5, 4);

/// The number of nearest members that are considered for each partition at first. It is rare that so many of them have
/// reached their load bound that a partition needs more.
const NEAREST: usize = 16;

/// How much a partition prefers a member as its replica, where lower is better. The first field is the clockwise
/// distance on the hash circle from the partition to the member's next position (virtual node), divided by the member's
/// weight. The second is the member's index.
type Preference = (u64, usize);

/// Computes the replica sets of all partitions, and returns them concatenated: `width` members each, the owner first.
/// `members` must be ascending and distinct, and `width` at most its length.
pub(super) fn place(
    level: Level,
    members: &[(NodeId, u32)],
    partitions: PartitionCount,
    width: usize,
    spread: Option<&Spread>,
) -> Vec<NodeId> {
    if width == 0 {
        return Vec::new();
    }
    let (preferences, sets) = replica_sets(members, partitions, width, spread);

    let among_replicas: Vec<Vec<Preference>> = preferences
        .iter()
        .zip(&sets)
        .map(|(preferences, set)| {
            preferences.iter().filter(|(_, member)| set.contains(member)).copied().collect()
        })
        .collect();
    let owners =
        Assignment::solve(&among_replicas, 1, &owner_bounds(level, members, partitions), None).chosen;

    let mut replicas = Vec::with_capacity(among_replicas.len() * width);
    for (set, owner) in among_replicas.iter().zip(owners) {
        let others = set.iter().map(|(_, member)| *member).filter(|member| !owner.contains(member));
        replicas.extend(owner.iter().copied().chain(others).map(|member| members[member].0));
    }
    debug_assert_eq!(replicas.len(), among_replicas.len() * width);
    replicas
}

/// The maximum number of partitions that each member may own.
pub(super) fn owner_bounds(
    level: Level,
    members: &[(NodeId, u32)],
    partitions: PartitionCount,
) -> Vec<usize> {
    let total: u64 = members.iter().map(|(_, weight)| u64::from(*weight)).sum();
    let partitions = u64::from(partitions.get());
    let bound_of = |(_, weight): &(NodeId, u32)| {
        let share = u64::from(*weight) * partitions;
        if level.leads_evenly() {
            usize::try_from(share.div_ceil(total)).unwrap_or(usize::MAX)
        } else {
            bound(share, total, partitions)
        }
    };
    members.iter().map(bound_of).collect()
}

/// The maximum number of replicas that each member may hold. A member holds at most one replica of each partition: a
/// larger share is capped, and the rest divided among the others by their weights.
pub(super) fn replica_bounds(
    members: &[(NodeId, u32)],
    partitions: PartitionCount,
    width: usize,
) -> Vec<usize> {
    let partitions = u64::from(partitions.get());
    let mut by_weight: Vec<(u64, usize)> =
        members.iter().enumerate().map(|(member, (_, weight))| (u64::from(*weight), member)).collect();
    by_weight.sort_unstable_by(|a, b| b.cmp(a));

    let mut replicas = partitions * width as u64;
    let mut total: u64 = by_weight.iter().map(|(weight, _)| weight).sum();
    let mut bounds = vec![0; members.len()];
    let mut cutting = true;
    for (weight, member) in by_weight {
        cutting = cutting && weight * replicas >= partitions * total;
        if cutting {
            bounds[member] = bound(partitions, 1, partitions);
            replicas -= partitions;
            total -= weight;
        } else {
            bounds[member] = bound(weight * replicas, total, partitions);
        }
    }
    bounds
}

/// 1.25 times the share `numerator / denominator`, rounded up, at most `partitions`.
fn bound(numerator: u64, denominator: u64, partitions: u64) -> usize {
    let bound = (BOUND.0 * numerator).div_ceil(BOUND.1 * denominator).min(partitions);
    usize::try_from(bound).unwrap_or(usize::MAX)
}

/// The replica set of each partition, and the preferences from which it was chosen.
fn replica_sets(
    members: &[(NodeId, u32)],
    partitions: PartitionCount,
    width: usize,
    spread: Option<&Spread>,
) -> (Vec<Vec<Preference>>, Vec<Vec<usize>>) {
    let circle = Circle::new(members);
    let count = u64::from(partitions.get());
    let bounds = match spread {
        Some(spread) => spread.shares.iter().map(|share| bound(share * count, WHOLE, count)).collect(),
        None => replica_bounds(members, partitions, width),
    };
    let starts: Vec<u64> = partitions.iter().map(|partition| partitions.start_of(partition)).collect();
    let mut preferences: Vec<_> = starts.iter().map(|start| circle.nearest(*start, NEAREST)).collect();
    loop {
        let sets = Assignment::greedy(&preferences, width, &bounds, spread).chosen;
        let unfilled: Vec<usize> =
            (0..sets.len()).filter(|partition| sets[*partition].len() < width).collect();
        if unfilled.is_empty() {
            return (preferences, sets);
        }
        let mut complete = true;
        for partition in unfilled {
            let listed = preferences[partition].len();
            if listed < members.len() {
                complete = false;
                preferences[partition] = circle.nearest(starts[partition], 2 * listed);
            }
        }
        if complete {
            let preferences: Vec<_> =
                starts.iter().map(|start| circle.nearest(*start, members.len())).collect();
            let sets = Assignment::solve(&preferences, width, &bounds, spread).chosen;
            return (preferences, sets);
        }
    }
}

/// The positions of all members on the hash circle. Each member has many positions, its *virtual nodes*.
struct Circle {
    members: usize,
    /// The virtual nodes, grouped by the weight of their members. Each group lists (position, member index) pairs in
    /// ascending order.
    by_weight: Vec<(u64, Vec<(u64, usize)>)>,
}

impl Circle {
    fn new(members: &[(NodeId, u32)]) -> Self {
        let mut by_weight: BTreeMap<u64, Vec<(u64, usize)>> = BTreeMap::new();
        for (member, (node, weight)) in members.iter().enumerate() {
            let positions =
                (0..VIRTUAL_NODES).map(|index| RingPosition::of_virtual_node(*node, index).position());
            let nodes = by_weight.entry(u64::from(*weight)).or_default();
            nodes.extend(positions.map(|position| (position, member)));
        }
        for nodes in by_weight.values_mut() {
            nodes.sort_unstable();
        }
        Self { members: members.len(), by_weight: by_weight.into_iter().collect() }
    }

    /// The `count` members nearest to a partition's start, in order, and all others as near as the last of them.
    ///
    /// Among members of one weight, walking clockwise meets the nearest first. So there is one walk for each weight,
    /// and always the shortest one continues.
    fn nearest(&self, start: u64, count: usize) -> Vec<Preference> {
        let distance = |weight: usize, node: usize| {
            let (weight, nodes) = &self.by_weight[weight];
            nodes[node % nodes.len()].0.wrapping_sub(start) / weight
        };
        // Distance, weight, the next virtual node, and the one at which the walk ends.
        let mut walks: BinaryHeap<Reverse<(u64, usize, usize, usize)>> = self
            .by_weight
            .iter()
            .enumerate()
            .map(|(weight, (_, nodes))| {
                let first = nodes.partition_point(|(position, _)| *position < start);
                Reverse((distance(weight, first), weight, first, first + nodes.len()))
            })
            .collect();
        let mut nearest: Vec<Preference> = Vec::with_capacity(count.min(self.members));
        let mut met = vec![false; self.members];
        while nearest.len() < self.members
            && let Some(Reverse((at, weight, node, end))) = walks.pop()
            && (nearest.len() < count || nearest.last().is_some_and(|(last, _)| *last == at))
        {
            let nodes = &self.by_weight[weight].1;
            let (_, member) = nodes[node % nodes.len()];
            if !std::mem::replace(&mut met[member], true) {
                nearest.push((at, member));
            }
            if node + 1 < end {
                walks.push(Reverse((distance(weight, node + 1), weight, node + 1, end)));
            }
        }
        nearest.sort_unstable();
        nearest
    }
}

/// An assignment of members to partitions, in progress.
struct Assignment<'a> {
    preferences: &'a [Vec<Preference>],
    bounds: &'a [usize],
    spread: Option<&'a Spread>,
    /// For each partition, the indexes of the members that are assigned to it so far. Invariant: a partition's members
    /// are distinct, and each is in that partition's list of preferred members.
    chosen: Vec<Vec<usize>>,
    /// For each member, the number of partitions that are assigned to it so far. Invariant: no member has more than its
    /// limit in `bounds`, unless no assignment can keep within those limits.
    loads: Vec<usize>,
}

impl<'a> Assignment<'a> {
    /// Gives each partition `width` of its preferences, within the bounds of the members if that is possible: see
    /// [`Self::exceed`]. `preferences` must be complete.
    fn solve(
        preferences: &'a [Vec<Preference>],
        width: usize,
        bounds: &'a [usize],
        spread: Option<&'a Spread>,
    ) -> Self {
        let mut this = Self::greedy(preferences, width, bounds, spread);
        for partition in 0..preferences.len() {
            while this.chosen[partition].len() < width {
                if !this.augment(partition) {
                    this.exceed(partition);
                }
            }
        }
        this
    }

    /// Places the pairs in the order of their distance, as far as the bounds allow: some partitions may get too few.
    fn greedy(
        preferences: &'a [Vec<Preference>],
        width: usize,
        bounds: &'a [usize],
        spread: Option<&'a Spread>,
    ) -> Self {
        let mut this = Self {
            preferences,
            bounds,
            spread,
            chosen: vec![Vec::with_capacity(width); preferences.len()],
            loads: vec![0; bounds.len()],
        };
        let mut pairs: Vec<(u64, usize, usize)> = Vec::new();
        for (partition, preferences) in preferences.iter().enumerate() {
            pairs.extend(preferences.iter().map(|(distance, member)| (*distance, partition, *member)));
        }
        pairs.sort_unstable();
        for (_, partition, member) in pairs {
            if this.chosen[partition].len() < width
                && this.has_capacity(member)
                && this.may_take(partition, member, None)
            {
                this.give(partition, member);
            }
        }
        this
    }

    fn has_capacity(&self, member: usize) -> bool {
        self.loads[member] < self.bounds[member]
    }

    /// Whether a partition may take `member` as a replica, if it gives up the member `given_up`.
    fn may_take(&self, partition: usize, member: usize, given_up: Option<usize>) -> bool {
        let chosen = &self.chosen[partition];
        let kept = chosen.iter().copied().filter(|holder| Some(*holder) != given_up);
        !chosen.contains(&member) && self.spread.is_none_or(|spread| spread.allows(&kept, member))
    }

    fn give(&mut self, partition: usize, member: usize) {
        debug_assert!(!self.chosen[partition].contains(&member));
        self.chosen[partition].push(member);
        self.loads[member] += 1;
    }

    fn take(&mut self, partition: usize, member: usize) {
        self.chosen[partition].retain(|chosen| *chosen != member);
        self.loads[member] -= 1;
    }

    /// Gives `needy` one more member by a chain of swaps: it takes a full member from another partition, which takes
    /// one from a third, ..., until a member with capacity is reached. Breadth first, so the chain is as short as
    /// possible. False if there is none.
    fn augment(&mut self, needy: usize) -> bool {
        // The member that the partition would give up.
        let mut gives_up: Vec<Option<usize>> = vec![None; self.chosen.len()];
        // The partition that would take the member.
        let mut taken_by: Vec<Option<usize>> = vec![None; self.loads.len()];
        let mut seen = vec![false; self.chosen.len()];
        let mut queue = VecDeque::from([needy]);
        seen[needy] = true;
        while let Some(partition) = queue.pop_front() {
            for &(_, member) in &self.preferences[partition] {
                if taken_by[member].is_some() || !self.may_take(partition, member, gives_up[partition]) {
                    continue;
                }
                taken_by[member] = Some(partition);
                if self.has_capacity(member) {
                    self.swap_back(member, &gives_up, &taken_by);
                    return true;
                }
                for (other, chosen) in self.chosen.iter().enumerate() {
                    if !seen[other] && chosen.contains(&member) {
                        seen[other] = true;
                        gives_up[other] = Some(member);
                        queue.push_back(other);
                    }
                }
            }
        }
        false
    }

    /// Carries out the chain that ends at `last`, from its end to its start.
    fn swap_back(&mut self, last: usize, gives_up: &[Option<usize>], taken_by: &[Option<usize>]) {
        let mut next = Some(last);
        while let Some(member) = next {
            let Some(partition) = taken_by[member] else { return };
            next = gives_up[partition];
            if let Some(given_up) = next {
                self.take(partition, given_up);
            }
            self.give(partition, member);
        }
    }

    /// Gives `partition` a member beyond that member's bound, as a last resort. It takes the one that is least loaded
    /// relative to its bound.
    fn exceed(&mut self, partition: usize) {
        let least_loaded = self.preferences[partition]
            .iter()
            .map(|(_, member)| *member)
            .filter(|member| self.may_take(partition, *member, None))
            .min_by(|a, b| {
                let load = |m: usize, other: usize| (self.loads[m] + 1) * self.bounds[other].max(1);
                load(*a, *b).cmp(&load(*b, *a)).then(a.cmp(b))
            });
        if let Some(member) = least_loaded {
            self.give(partition, member);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use proptest::prelude::*;
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::MAX_WEIGHT;

    /// The placement as it is defined: all pairs of partitions and members, sorted by distance.
    fn place_all_pairs(
        members: &[(NodeId, u32)],
        partitions: PartitionCount,
        width: usize,
    ) -> (Vec<Vec<Preference>>, Vec<Vec<usize>>) {
        let starts: Vec<u64> = partitions.iter().map(|partition| partitions.start_of(partition)).collect();
        let mut preferences = vec![Vec::with_capacity(members.len()); starts.len()];
        for (member, (node, weight)) in members.iter().enumerate() {
            let mut positions: Vec<u64> = (0..VIRTUAL_NODES)
                .map(|index| RingPosition::of_virtual_node(*node, index).position())
                .collect();
            positions.sort_unstable();
            for (start, preferences) in starts.iter().zip(&mut preferences) {
                let next = positions.partition_point(|position| position < start) % positions.len();
                preferences.push((positions[next].wrapping_sub(*start) / u64::from(*weight), member));
            }
        }
        for preferences in &mut preferences {
            preferences.sort_unstable();
        }
        let bounds = replica_bounds(members, partitions, width);
        let sets = Assignment::solve(&preferences, width, &bounds, None).chosen;
        (preferences, sets)
    }

    fn members(seed: u64, weights: &[u32]) -> Vec<(NodeId, u32)> {
        let mut rng = StdRng::seed_from_u64(seed);
        let node = |weight: &u32| (NodeId::from_public_key(rng.random()), *weight);
        let mut members: Vec<_> = weights.iter().map(node).collect();
        members.sort_unstable();
        members
    }

    fn assert_same(members: &[(NodeId, u32)], partitions: u32, width: usize) {
        let partitions = PartitionCount::new(partitions).expect("in range");
        let width = width.min(members.len());
        let (listed, sets) = replica_sets(members, partitions, width, None);
        let (all, expected) = place_all_pairs(members, partitions, width);
        assert_eq!(sets, expected);
        for (listed, all) in listed.iter().zip(&all) {
            assert_eq!(listed[..], all[..listed.len()], "the nearest members, in order");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(150))]

        #[test]
        #[ignore = "slow"]
        fn the_nearest_members_give_the_same_sets_as_all_pairs(
            seed: u64,
            weights in prop_oneof![
                prop::collection::vec(Just(1u32), 1..=4),
                prop::collection::vec(Just(1u32), 15..=80),
                prop::collection::vec(1u32..=4, 1..=80),
                prop::collection::vec(prop_oneof![9 => 1u32..=3, 1 => Just(MAX_WEIGHT), 1 => 1u32..=MAX_WEIGHT], 1..=60),
            ],
            partitions in prop_oneof![1u32..=40, Just(256), 1u32..=300],
            width in 1usize..=20,
        ) {
            assert_same(&members(seed, &weights), partitions, width);
        }
    }

    #[test]
    #[ignore = "by hand: a benchmark"]
    #[expect(clippy::print_stdout, clippy::disallowed_methods, reason = "prints times")]
    fn time_of_a_placement() {
        let best = |place: &dyn Fn()| {
            let time = || {
                let start = Instant::now();
                place();
                start.elapsed()
            };
            (0..5).map(|_| time()).min().unwrap_or(Duration::MAX)
        };
        for count in [10, 50, 200, 1000] {
            for partitions in [32, 256, 4096] {
                let members = members(1, &vec![1; count]);
                let partitions = PartitionCount::new(partitions).expect("in range");
                let all = best(&|| drop(place_all_pairs(&members, partitions, 3)));
                let nearest = best(&|| drop(replica_sets(&members, partitions, 3, None)));
                println!("{count} members, {partitions} partitions: all pairs {all:?}, nearest {nearest:?}");
            }
        }
    }
}
