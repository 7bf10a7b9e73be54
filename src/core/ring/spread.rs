//! Spreads the replicas of each partition over zones or machines.
//!
//! **Rule.** The first of these that is possible applies: one replica per zone, one per machine, two per zone, two per
//! machine. Zones count only if every member names one. A rule is not possible if there are too few domains, or if a
//! member would hold more than twice its share: with 4, 4 and 1 nodes, the single node would hold everything, and its
//! memory limit would stop all writes.
//!
//! Of five replicas, a zone may lose two. So two per zone comes before one per machine there.
//!
//! Nodes of different builds must compute the same: this is part of level 2.

use std::collections::BTreeMap;

use super::host::{Domain, Hosts};
use crate::id::NodeId;

/// The share of a member that holds every partition.
pub(super) const WHOLE: u64 = 1 << 20;
/// A member holds at most this many times its share for the sake of a rule.
const MAX_EXCESS: u64 = 2;

/// A rule for the members of a ring, by their indexes.
#[derive(Debug)]
pub(super) struct Spread {
    /// The domain of each member.
    domains: Vec<usize>,
    /// The most replicas of a partition in one domain.
    most: usize,
    /// The part of all partitions that each member holds, in units of 1/[`WHOLE`].
    pub(super) shares: Vec<u64>,
}

impl Spread {
    /// The rule for these members; `None`: no rule is possible, or needed.
    pub(super) fn choose(members: &[(NodeId, u32)], hosts: &Hosts, width: usize) -> Option<Self> {
        let weights: Vec<(u64, u64)> =
            members.iter().map(|(_, weight)| (u64::from(*weight), WHOLE)).collect();
        let fair = divide(width as u64 * WHOLE, &weights);
        let mut rules: Vec<_> = (1..width).flat_map(|most| Domain::ALL.map(|kind| (kind, most))).collect();
        let minority = width.saturating_sub(1) / 2;
        rules.sort_by_key(|(kind, most)| (minority.max(*most), *kind == Domain::Machine));
        rules.into_iter().find_map(|(kind, most)| {
            let spread = Self::new(&groups(members, hosts, kind)?, &weights, most, width)?;
            // One unit is for rounding.
            let is_fair =
                spread.shares.iter().zip(&fair).all(|(share, fair)| *share <= MAX_EXCESS * (fair + 1));
            is_fair.then_some(spread)
        })
    }

    fn new(groups: &[Vec<usize>], weights: &[(u64, u64)], most: usize, width: usize) -> Option<Self> {
        let room = |group: &Vec<usize>| group.len().min(most);
        if groups.iter().map(room).sum::<usize>() < width || groups.iter().all(|group| group.len() <= most) {
            return None;
        }
        let weight = |group: &Vec<usize>| group.iter().map(|member| weights[*member].0).sum();
        let parts: Vec<_> = groups.iter().map(|group| (weight(group), room(group) as u64 * WHOLE)).collect();
        let mut spread = Self { domains: vec![0; weights.len()], most, shares: vec![0; weights.len()] };
        for (domain, (group, total)) in groups.iter().zip(divide(width as u64 * WHOLE, &parts)).enumerate() {
            let parts: Vec<_> = group.iter().map(|member| weights[*member]).collect();
            for (member, share) in group.iter().zip(divide(total, &parts)) {
                (spread.domains[*member], spread.shares[*member]) = (domain, share);
            }
        }
        Some(spread)
    }

    /// Whether a partition on these members may have a replica on that one as well.
    pub(super) fn allows(&self, holders: impl Iterator<Item = usize>, member: usize) -> bool {
        holders.filter(|holder| self.domains[*holder] == self.domains[member]).count() < self.most
    }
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
    // Names decide nothing: those of machines change with each reboot.
    groups.sort_unstable();
    Some(groups)
}

/// Divides a total among parts by their weights. Each part is a weight and the most that it takes.
fn divide(mut total: u64, parts: &[(u64, u64)]) -> Vec<u64> {
    let mut order: Vec<usize> = (0..parts.len()).collect();
    // First those that are full soonest.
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
