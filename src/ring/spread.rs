//! Spreads the replicas of each partition over failure domains: zones or machines.
//!
//! **Rule.** Of the following rules, the first that is possible applies: one replica per zone, one per machine, two per
//! zone, two per machine. Zones count only if every member names one. A rule is not possible if there are too few
//! domains, or if a member would hold more than twice its share: with 4, 4 and 1 nodes, the single node would hold
//! everything, and its memory limit would stop all writes.
//!
//! With five replicas, two may be lost with one zone. So with five replicas, two per zone comes before one per machine.
//!
//! **Two zones.** One of them must hold the majority of a partition. From [level](roundtable_core::level) 6 of the
//! swarm's protocol, the zone with less weight gets only a minority of each partition, so that the swarm survives the
//! failure of that zone. And within a zone, machines get as few replicas as possible. Zones of equal weight follow the
//! rules above.
//!
//! Nodes of different releases must compute the same ring. So these rules are fixed: the rule for two zones by level 6,
//! and all others by level 2.

use std::collections::BTreeMap;
use std::ops::Range;

use super::host::{Domain, Hosts};
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;
use roundtable_core::mutation::{Mutation, planted};

/// The share of a member that holds every partition. Shares are fixed-point numbers, in which this stands for 1.
pub(super) const WHOLE: u64 = 1 << 20;
/// The largest factor by which a rule for zones or machines may increase a member's share of the data.
const MAX_EXCESS: u64 = 2;

/// A rule that limits how many replicas of a partition may be in each zone or on each machine. It names members by
/// their indexes in the ring.
#[derive(Debug)]
pub(super) struct Spread {
    /// For each member, the numbers of its two failure domains: first its zone, then its machine. The numbers are
    /// indexes into the list of each domain's replica limit. If only zones or only machines have a limit, both numbers
    /// stand for the same group of members.
    domains: Vec<[usize; 2]>,
    /// For each failure domain (a zone or a machine), the most replicas of one partition that the domain may hold.
    most: Vec<usize>,
    /// For each member, the fraction of all partitions that it should hold, in units of 1/[`WHOLE`].
    pub(super) shares: Vec<u64>,
}

/// A failure domain with its limit: the indexes of the members that may fail together, and the most replicas of one
/// partition that they may hold.
type LimitedDomain = (Vec<usize>, usize);

impl Spread {
    /// Chooses the rule that spreads replicas over these members' zones or machines. `None`: no rule is possible, or
    /// none is needed.
    pub(super) fn choose(
        level: Level,
        members: &[(NodeId, u32)],
        hosts: &Hosts,
        width: usize,
    ) -> Option<Self> {
        let weights: Vec<(u64, u64)> =
            members.iter().map(|(_, weight)| (u64::from(*weight), WHOLE)).collect();
        let fair = divide(width as u64 * WHOLE, &weights);
        // The added unit allows for rounding.
        let is_fair = |spread: &Self| {
            spread.shares.iter().zip(&fair).all(|(share, fair)| *share <= MAX_EXCESS * (fair + 1))
        };
        let minority = width.saturating_sub(1) / 2;
        // The first possible rule for only zones or only machines, with one of these `counts` of replicas in each.
        let one_kind = |counts: Range<usize>| {
            let mut rules: Vec<_> = counts.flat_map(|most| Domain::ALL.map(|kind| (kind, most))).collect();
            rules.sort_by_key(|(kind, most)| (minority.max(*most), *kind == Domain::Machine));
            rules.into_iter().find_map(|(kind, most)| {
                let groups =
                    groups(members, hosts, kind).filter(|groups| groups.iter().any(|it| it.len() > most))?;
                let domains = groups.into_iter().map(|group| (vec![(group, most)], most));
                Self::new(domains.collect(), &weights, width).filter(is_fair)
            })
        };
        let zones = lighter_and_heavier(members, hosts)
            .filter(|_| level.spares_lighter_zone() && minority > 0 && !planted(Mutation::LighterZoneNeeded));
        let Some(zones) = zones else { return one_kind(1..width) };
        let machines = groups(members, hosts, Domain::Machine)?;
        // The first possible rule for two zones, with one of these `counts` of replicas on each machine.
        let two_zones = |counts: Range<usize>| {
            // If it can, the lighter zone has a copy of each partition.
            let mut rules =
                counts.flat_map(|most| [width - 1, width].map(|heavier| (most, [minority, heavier])));
            rules.find_map(|(most, limits)| {
                let zones = zones.iter().zip(limits).map(|(zone, limit)| {
                    let here = |machine: &Vec<usize>| {
                        machine.iter().copied().filter(|it| zone.contains(it)).collect::<Vec<_>>()
                    };
                    (
                        machines.iter().map(here).filter(|it| !it.is_empty()).map(|it| (it, most)).collect(),
                        limit,
                    )
                });
                Self::new(zones.collect(), &weights, width).filter(is_fair)
            })
        };
        // A machine that has a majority would be worse than a zone that has one.
        let is_within_zones =
            |machine: &Vec<usize>| zones.iter().any(|zone| machine.iter().all(|it| zone.contains(it)));
        machines
            .iter()
            .all(is_within_zones)
            .then(|| two_zones(1..minority + 1))
            .flatten()
            .or_else(|| one_kind(1..minority + 1))
            .or_else(|| two_zones(1..width + 1))
            .or_else(|| one_kind(1..width))
    }

    /// The rule for these outer domains, each given as its inner domains and its own limit. `None`: together they can't
    /// take all replicas of a partition.
    fn new(domains: Vec<(Vec<LimitedDomain>, usize)>, weights: &[(u64, u64)], width: usize) -> Option<Self> {
        let part = |(group, most): &LimitedDomain| {
            (
                group.iter().map(|member| weights[*member].0).sum::<u64>(),
                group.len().min(*most) as u64 * WHOLE,
            )
        };
        let whole = |(groups, most): &(Vec<LimitedDomain>, usize)| {
            let (weight, room) = groups.iter().map(part).fold((0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1));
            (weight, room.min(*most as u64 * WHOLE))
        };
        let wholes: Vec<_> = domains.iter().map(whole).collect();
        if wholes.iter().map(|(_, room)| room).sum::<u64>() < width as u64 * WHOLE {
            return None;
        }
        let mut spread =
            Self { domains: vec![[0; 2]; weights.len()], most: Vec::new(), shares: vec![0; weights.len()] };
        for ((groups, most), total) in domains.into_iter().zip(divide(width as u64 * WHOLE, &wholes)) {
            let larger = spread.most.len();
            spread.most.push(most);
            let totals = divide(total, &groups.iter().map(part).collect::<Vec<_>>());
            for ((group, most), total) in groups.into_iter().zip(totals) {
                let parts: Vec<_> = group.iter().map(|member| weights[*member]).collect();
                for (member, share) in group.into_iter().zip(divide(total, &parts)) {
                    spread.domains[member] = [larger, spread.most.len()];
                    spread.shares[member] = share;
                }
                spread.most.push(most);
            }
        }
        Some(spread)
    }

    /// Whether a partition that has replicas on `holders` may have one on `member` as well.
    pub(super) fn allows(&self, holders: &(impl Iterator<Item = usize> + Clone), member: usize) -> bool {
        self.domains[member].iter().all(|domain| {
            holders.clone().filter(|holder| self.domains[*holder].contains(domain)).count()
                < self.most[*domain]
        })
    }
}

/// The members of the lighter zone and of the heavier one, if there are exactly two zones of unequal weight.
fn lighter_and_heavier(members: &[(NodeId, u32)], hosts: &Hosts) -> Option<[Vec<usize>; 2]> {
    let mut zones: [Vec<usize>; 2] = groups(members, hosts, Domain::Zone)?.try_into().ok()?;
    let weight = |zone: &Vec<usize>| zone.iter().map(|member| u64::from(members[*member].1)).sum::<u64>();
    zones.sort_by_key(weight);
    (weight(&zones[0]) < weight(&zones[1])).then_some(zones)
}

/// The members of each domain, in the order of their first members. A member on an unknown machine is alone there.
fn groups(members: &[(NodeId, u32)], hosts: &Hosts, kind: Domain) -> Option<Vec<Vec<usize>>> {
    let mut groups = BTreeMap::<_, Vec<usize>>::new();
    for (member, (node, _)) in members.iter().enumerate() {
        let domain = kind.of(*node, hosts);
        if domain.is_none() && kind == Domain::Zone {
            return None;
        }
        groups.entry(domain.ok_or(member)).or_default().push(member);
    }
    let mut groups: Vec<_> = groups.into_values().collect();
    // The order must not depend on names: those of machines change with each reboot.
    groups.sort_unstable();
    Some(groups)
}

/// Divides a total among parts by their weights. Each part is a weight and the most that it takes.
fn divide(mut total: u64, parts: &[(u64, u64)]) -> Vec<u64> {
    let mut order: Vec<usize> = (0..parts.len()).collect();
    // The parts that reach their limit soonest go first, so that the others share what those can't take.
    order.sort_by(|a, b| (parts[*b].0 * parts[*a].1).cmp(&(parts[*a].0 * parts[*b].1)));
    let mut weights: u64 = parts.iter().map(|(weight, _)| weight).sum();
    let mut shares = vec![0; parts.len()];
    for part in order {
        let (weight, most) = parts[part];
        shares[part] = (total * weight / weights).min(most);
        total -= shares[part];
        weights -= weight;
    }
    shares
}
