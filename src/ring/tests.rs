//! The ring's guarantees, over random members.

#![expect(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    clippy::print_stdout,
    reason = "statistics of small numbers, which the test prints"
)]

use proptest::prelude::*;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::placement::{owner_bounds, replica_bounds};
use super::*;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::level::Level;
use roundtable_core::mutation::{Mutation, finds};

fn node(rng: &mut StdRng) -> NodeId {
    NodeId::from_public_key(rng.random())
}

fn nodes(seed: u64, count: usize) -> Vec<(NodeId, u32)> {
    let mut rng = StdRng::seed_from_u64(seed);
    (0..count).map(|_| (node(&mut rng), MIN_WEIGHT)).collect()
}

fn partitions(count: u32) -> PartitionCount {
    PartitionCount::new(count).expect("in range")
}

/// Every partition has min(replicas, n) distinct members of the ring, and no member exceeds its bounds.
fn check(members: &[(NodeId, u32)], ring: &Ring, replicas: usize) {
    let width = replicas.min(members.len());
    for partition in ring.partitions().iter() {
        let mut set = ring.replicas(partition).to_vec();
        assert_eq!(ring.owner(partition), set.first().copied());
        set.sort_unstable();
        set.dedup();
        assert_eq!(set.len(), width);
        assert!(set.iter().all(|node| ring.members().contains(node)));
    }
    let mut members = members.to_vec();
    members.sort_unstable();
    let owns = owner_bounds(Level::ONE, &members, ring.partitions());
    let holds = replica_bounds(&members, ring.partitions(), width);
    let total_weight: f64 = members.iter().map(|(_, weight)| f64::from(*weight)).sum();
    let share_of = |weight: u32| f64::from(weight) / total_weight * f64::from(ring.partitions().get());
    let cut = members
        .iter()
        .any(|(_, weight)| share_of(*weight) * width as f64 > f64::from(ring.partitions().get()));
    for (index, (node, weight)) in members.iter().enumerate() {
        let (owned, held) = ring.share(*node);
        assert!(owned <= owns[index], "{node:?} owns {owned}, bound {}", owns[index]);
        assert!(held <= holds[index], "{node:?} holds {held}, bound {}", holds[index]);
        // The bounds themselves, computed directly.
        let ceil = |load: f64| (load - 1e-9).ceil() as usize;
        assert!(owned <= ceil(1.25 * share_of(*weight)));
        assert!(cut || held <= ceil(1.25 * share_of(*weight) * width as f64));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    #[ignore = "slow"]
    fn sets_are_full_and_loads_bounded_and_order_is_irrelevant(
        seed: u64,
        weights in prop_oneof![
            prop::collection::vec(Just(1u32), 1..=10),
            prop::collection::vec(1u32..=4, 1..=24),
            prop::collection::vec(prop_oneof![Just(1u32), Just(2u32), 1u32..=MAX_WEIGHT], 1..=8),
        ],
        count in prop_oneof![1u32..=16, Just(64u32), Just(100), 1u32..=300],
        replicas in 1usize..=5,
    ) {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut members: Vec<_> = weights.into_iter().map(|weight| (node(&mut rng), weight)).collect();
        let ring = Ring::new(members.iter().copied(), partitions(count), replicas);
        check(&members, &ring, replicas);
        members.shuffle(&mut rng);
        prop_assert_eq!(&ring, &Ring::new(members.iter().copied(), partitions(count), replicas));
        prop_assert!(plan(&ring, &ring).is_empty());
    }
}

#[test]
#[ignore = "slow"]
fn bounds_hold_for_every_small_swarm() {
    for n in 1..=10 {
        for seed in 0..40 {
            let members = nodes(seed, n);
            for count in [1, 2, 3, 7, 16, 64, 256] {
                let ring = Ring::new(members.iter().copied(), partitions(count), DEFAULT_REPLICAS);
                check(&members, &ring, DEFAULT_REPLICAS);
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn bounds_hold_for_very_unequal_weights() {
    for light in 1..=8 {
        for heavy in 1..=3 {
            for seed in 0..10 {
                let mut members = nodes(seed, light + heavy);
                for (_, weight) in &mut members[..heavy] {
                    *weight = MAX_WEIGHT;
                }
                let ring = Ring::new(members.iter().copied(), partitions(64), DEFAULT_REPLICAS);
                check(&members, &ring, DEFAULT_REPLICAS);
            }
        }
    }
}

/// Mean share of replicas moved and of owners changed, in units of 1/n, when one of n members leaves. (A join as the
/// n-th member is the mirror image.)
fn moved(n: usize, count: u32, seeds: u64) -> (f64, f64) {
    let (mut replicas, mut owners) = (0, 0);
    for seed in 0..seeds {
        let members = nodes(seed * 1000 + n as u64, n);
        let with = Ring::new(members.iter().copied(), partitions(count), DEFAULT_REPLICAS);
        let without = Ring::new(members[1..].iter().copied(), partitions(count), DEFAULT_REPLICAS);
        let leave = plan(&with, &without);
        let join = plan(&without, &with);
        let added = |moves: &[Move]| moves.iter().map(|change| change.add.len()).sum::<usize>();
        assert_eq!(added(&join), leave.iter().map(|change| change.remove.len()).sum::<usize>());
        replicas += added(&leave).max(added(&join));
        owners += leave.iter().filter(|change| change.owner_changed).count();
    }
    let share = |moves: usize, of: f64| moves as f64 / (of * seeds as f64) * n as f64;
    let width = DEFAULT_REPLICAS as f64;
    (share(replicas, f64::from(count) * width), share(owners, f64::from(count)))
}

#[test]
#[ignore = "slow"]
fn a_join_or_leave_moves_at_most_one_and_a_half_shares() {
    for count in [64, 256] {
        for n in 4..=20 {
            let (replicas, owners) = moved(n, count, 20);
            println!("P={count} n={n}: replicas moved {replicas:.2}/n, owners changed {owners:.2}/n");
            assert!(replicas <= 1.5, "P={count} n={n}: {replicas:.2}/n of the replicas moved");
        }
    }
}

#[test]
fn three_members_or_fewer_hold_everything() {
    for n in 1..=3 {
        let members = nodes(7, n);
        let ring = Ring::new(members.iter().copied(), partitions(64), DEFAULT_REPLICAS);
        for (node, _) in &members {
            assert_eq!(ring.share(*node).1, 64);
        }
    }
}

#[test]
fn a_plan_names_what_changes_and_nothing_else() {
    let members = nodes(1, 8);
    let old = Ring::new(members[..7].iter().copied(), partitions(64), DEFAULT_REPLICAS);
    let new = Ring::new(members.iter().copied(), partitions(64), DEFAULT_REPLICAS);
    let moves = plan(&old, &new);
    for partition in old.partitions().iter() {
        let mut set = old.replicas(partition).to_vec();
        if let Some(change) = moves.iter().find(|change| change.partition == partition) {
            set.retain(|node| !change.remove.contains(node));
            set.extend(&change.add);
            assert_eq!(change.owner_changed, old.owner(partition) != new.owner(partition));
        }
        set.sort_unstable();
        let mut expected = new.replicas(partition).to_vec();
        expected.sort_unstable();
        assert_eq!(set, expected);
    }
}

#[test]
fn an_empty_ring_answers_queries() {
    let ring = Ring::new([], partitions(64), DEFAULT_REPLICAS);
    assert!(ring.is_empty());
    assert_eq!(ring.owner(PartitionId(0)), None);
    assert_eq!(ring.partition_of(b"abc"), ring.partitions().partition_of(ring.position_of(b"abc")));
    let one = Ring::new(nodes(1, 1), partitions(64), DEFAULT_REPLICAS);
    assert!(one.replicas(PartitionId(64)).is_empty());
    assert!(one.replicas(PartitionId(u32::MAX)).is_empty());
    assert_eq!(plan(&ring, &one).len(), 64);
}

#[test]
fn the_ring_does_not_change_from_build_to_build() {
    let members = (0..5u8).map(|byte| (NodeId::from_public_key([byte; 32]), u32::from(byte) + 1));
    let ring = Ring::new(members, partitions(16), DEFAULT_REPLICAS);
    let placed: Vec<String> = ring
        .partitions()
        .iter()
        .map(|partition| {
            ring.replicas(partition).iter().map(|node| node.public_key()[0].to_string()).collect()
        })
        .collect();
    assert_eq!(
        placed.join(" "),
        "324 401 412 204 432 143 421 123 403 432 324 213 234 142 314 432",
        "nodes of different builds would place differently: this is a new protocol version"
    );
}

/// Members in domains of these sizes.
fn on_machines(seed: u64, sizes: &[usize]) -> (Vec<(NodeId, u32)>, Hosts) {
    let members = nodes(seed, sizes.iter().sum());
    let machines = sizes.iter().enumerate().flat_map(|(machine, size)| std::iter::repeat_n(machine, *size));
    let host = |machine: usize| Host { machine: machine.to_string().try_into().ok(), ..Host::default() };
    let hosts = members.iter().zip(machines).map(|((node, _), machine)| (*node, host(machine))).collect();
    (members, hosts)
}

/// The most replicas that a partition has in one domain.
fn most_together(ring: &Ring, hosts: &Hosts, kind: Domain) -> usize {
    let together = |partition| {
        let domains: Vec<_> = ring.replicas(partition).iter().map(|node| kind.of(*node, hosts)).collect();
        assert_eq!(domains.len(), DEFAULT_REPLICAS);
        domains.iter().map(|one| domains.iter().filter(|other| *other == one).count()).max()
    };
    ring.partitions().iter().filter_map(together).max().unwrap()
}

#[test]
fn replicas_are_on_different_machines_unless_those_are_very_unequal() {
    let cases: [(&[usize], usize); 9] = [
        (&[2, 2, 2], 1),
        (&[2, 1, 1], 1),
        (&[2, 2, 1], 1),
        (&[6, 1, 1, 1, 1], 1),
        (&[7, 6, 5, 4], 1),
        (&[4, 4, 1], 2),
        (&[3, 3], 2),
        (&[3, 1], 2),
        (&[9, 1], 3),
    ];
    for (sizes, most) in cases {
        for seed in 0..5 {
            let (members, hosts) = on_machines(seed, sizes);
            let ring =
                Ring::spread(Level::TWO, members.iter().copied(), &hosts, partitions(32), DEFAULT_REPLICAS);
            assert_eq!(most_together(&ring, &hosts, Domain::Machine), most, "{sizes:?}");
            let bound = (3 * 32 * 2 * 5usize).div_ceil(4 * members.len());
            assert!(members.iter().all(|(node, _)| ring.share(*node).1 <= bound), "{sizes:?}");
        }
    }
}

#[test]
fn one_machine_or_one_for_each_member_changes_nothing() {
    for sizes in [&[5][..], &[1; 5], &[2, 1]] {
        let (members, hosts) = on_machines(1, sizes);
        let ring =
            Ring::spread(Level::TWO, members.iter().copied(), &hosts, partitions(32), DEFAULT_REPLICAS);
        assert_eq!(ring, Ring::new(members, partitions(32), DEFAULT_REPLICAS), "{sizes:?}");
    }
}

#[test]
fn blocks_are_as_far_apart_as_partitions() {
    for (sizes, most) in [(&[2, 2, 2][..], 1), (&[3, 2, 2, 1], 1), (&[3, 3], 2), (&[4, 4, 1], 2)] {
        for seed in 0..3 {
            let (members, hosts) = on_machines(seed, sizes);
            let ring = Ring::shared(Level::TWO, members, hosts.clone(), partitions(1024), DEFAULT_REPLICAS);
            assert_eq!(most_together(&ring, &hosts, Domain::Machine), most, "{sizes:?}, seed {seed}");
        }
    }
}

/// Members on machines of these sizes. The first machines are in the zone `main`, the others in `annex`.
fn in_two_zones(seed: u64, main: &[usize], annex: &[usize]) -> (Vec<(NodeId, u32)>, Hosts) {
    let (members, mut hosts) = on_machines(seed, &[main, annex].concat());
    for (at, (node, _)) in members.iter().enumerate() {
        let zone = if at < main.iter().sum() { "main" } else { "annex" };
        hosts.get_mut(node).unwrap().zone = zone.to_owned().try_into().ok();
    }
    (members, hosts)
}

#[test]
fn the_heavier_of_two_zones_has_each_majority() {
    // The machines of both zones, the replicas in the annex, and the most on one machine.
    type Case = (&'static [usize], &'static [usize], [usize; 2], usize);
    let cases: [Case; 5] = [
        (&[1, 1, 1], &[1, 1], [1, 1], 1),
        (&[2, 2], &[2, 1], [1, 1], 1),
        (&[3], &[2], [1, 1], 2),
        (&[1; 4], &[1], [1, 1], 1),
        (&[1; 12], &[1, 1], [0, 1], 1),
    ];
    finds(Mutation::LighterZoneNeeded, || {
        for (seed, (main, annex, range, together)) in (0..).zip(cases) {
            let (members, hosts) = in_two_zones(seed, main, annex);
            let ring = Ring::spread(Level::SIX, members, &hosts, partitions(32), DEFAULT_REPLICAS);
            let is_in_annex = |node: &&NodeId| hosts[*node].zone.as_ref().unwrap().to_string() == "annex";
            let counts =
                || ring.partitions().iter().map(|it| ring.replicas(it).iter().filter(is_in_annex).count());
            assert_eq!([counts().min(), counts().max()], range.map(Some), "{main:?} {annex:?}");
            assert_eq!(most_together(&ring, &hosts, Domain::Machine), together, "{main:?} {annex:?}");
        }
    });
}

#[test]
fn equal_zones_and_those_that_would_need_one_machine_keep_their_ring() {
    for (main, annex) in [(&[1, 1, 1][..], &[1, 1, 1][..]), (&[3], &[1, 1])] {
        let (members, hosts) = in_two_zones(1, main, annex);
        let ring = |level| Ring::spread(level, members.clone(), &hosts, partitions(32), DEFAULT_REPLICAS);
        assert_eq!(ring(Level::SIX), ring(Level::FIVE), "{main:?} {annex:?}");
    }
}

#[test]
fn zones_count_if_every_member_names_one() {
    let (members, mut hosts) = on_machines(1, &[2; 6]);
    for (number, (node, _)) in members.iter().enumerate() {
        hosts.get_mut(node).unwrap().zone = (number / 4).to_string().try_into().ok();
    }
    let ring = |hosts: &Hosts| {
        Ring::spread(Level::TWO, members.iter().copied(), hosts, partitions(32), DEFAULT_REPLICAS)
    };
    assert_eq!(most_together(&ring(&hosts), &hosts, Domain::Zone), 1);
    hosts.get_mut(&members[0].0).unwrap().zone = None;
    assert_eq!(most_together(&ring(&hosts), &hosts, Domain::Zone), 2);
    assert_eq!(most_together(&ring(&hosts), &hosts, Domain::Machine), 1);
    for name in ["", "a b", "\u{1b}", &"z".repeat(MAX_ZONE_BYTES + 1)] {
        assert!(DomainName::try_from(name.to_owned()).is_err(), "{name:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn a_spread_ring_has_full_sets_whatever_the_machines_are_called(
        seed: u64,
        sizes in prop::collection::vec(1usize..=5, 1..=6),
        weights in prop::collection::vec(prop_oneof![4 => 1u32..=4, 1 => 1u32..=MAX_WEIGHT], 30),
        count in 1u32..=64,
        replicas in 1usize..=5,
    ) {
        let (members, mut hosts) = on_machines(seed, &sizes);
        let members = members.iter().zip(weights).map(|((node, _), weight)| (*node, weight)).collect::<Vec<_>>();
        let ring = Ring::spread(Level::TWO, members.iter().copied(), &hosts, partitions(count), replicas);
        for partition in ring.partitions().iter() {
            let set: std::collections::BTreeSet<_> = ring.replicas(partition).iter().collect();
            prop_assert_eq!(set.len(), replicas.min(members.len()));
        }
        for host in hosts.values_mut() {
            let boot = host.machine.as_ref().unwrap().to_string();
            host.machine = Some(DomainName::of_machine(roundtable_core::id::SwarmId(7), &boot));
        }
        prop_assert_eq!(ring, Ring::spread(Level::TWO, members, &hosts, partitions(count), replicas));
    }
}

#[test]
fn the_spread_ring_does_not_change_from_build_to_build() {
    let members = (0..6u8).map(|byte| (NodeId::from_public_key([byte; 32]), u32::from(byte % 2) + 1));
    let host = |node: NodeId| Host {
        machine: (node.public_key()[0] / 2).to_string().try_into().ok(),
        ..Host::default()
    };
    let hosts = members.clone().map(|(node, _)| (node, host(node))).collect();
    let placed = |ring: Ring| {
        let digits = |partition| {
            ring.replicas(partition).iter().map(|node| node.public_key()[0].to_string()).collect()
        };
        ring.partitions().iter().map(digits).collect::<Vec<String>>().join(" ")
    };
    assert_eq!(
        placed(Ring::spread(Level::TWO, members, &hosts, partitions(16), DEFAULT_REPLICAS)),
        "351 502 152 025 503 513 512 125 412 134 304 513 351 153 134 341",
        "nodes of different builds would place differently: this is a new level"
    );
}

#[test]
fn level_7_evens_out_the_owners_and_moves_no_replica() {
    let partitions = PartitionCount::new(32).unwrap();
    for (count, most) in [(2, 16), (3, 11), (4, 8), (5, 7), (10, 4)] {
        let mut was_uneven = false;
        for seed in 0..100 {
            let members = nodes(seed, count);
            let [before, after] = [Level::SIX, Level::SEVEN].map(|level| {
                Ring::spread(level, members.clone(), &Hosts::new(), partitions, DEFAULT_REPLICAS)
            });
            for (node, _) in &members {
                assert!(after.share(*node).0 <= most, "{count} nodes, seed {seed}");
                was_uneven |= before.share(*node).0 > most;
            }
            for partition in partitions.iter() {
                let (before, after) = (before.replicas(partition), after.replicas(partition));
                assert!(before.iter().all(|node| after.contains(node)));
            }
        }
        assert_eq!(was_uneven, count < 10, "nodes of level 6 must keep their ring");
    }
}
