//! Members that are neither well nor dead, in a swarm of their own.
//!
//! **Properties.** Beside such a member, the healthy ones soon serve every request as fast as without it. Leaders change
//! a bounded number of times, also if all members suffer or one runs an older binary. No healthy member declares
//! another one dead. When the trouble ends, the owners lead again.

use std::time::Duration;

use rand::RngExt as _;

use crate::checks::invariants::{Violation, no_removed_voter};
use crate::run::{CONVERGED, Failure, Simulation};
use crate::workloads::calls::{Ask, Done};
use crate::world::disk::GOOD_LATENCY_US;
use crate::world::network::PoorLink;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::time::Timestamp;
use roundtable_protocol::{MemberChange, NodeEvent};
use roundtable_state_machine::Operation;

const PARTITIONS: u32 = 6;
/// The most time until the swarm has adapted, and how long it is watched then.
const ADAPTED: Duration = Duration::from_secs(25);
const WATCHED: Duration = Duration::from_secs(15);
/// The longest request from then on: less than a round trip to the far member.
const FAST: Duration = Duration::from_millis(50);
/// The most changes of a partition's leader, on average.
const MAX_CHANGES: u64 = 3;
/// Longer than any probation.
const FORGIVEN: Duration = Duration::from_secs(300);

/// What is wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Trouble {
    /// One member loses a third of its packets.
    Lossy,
    /// One member has a round trip of 80 ms.
    Far,
    /// One member pauses again and again, too briefly for an election.
    Stutters,
    /// Each member pauses now and then.
    AllLoaded,
    /// One member's syncs take 300 ms.
    SlowDisk,
    /// The same, but only for one second in three.
    FitfulDisk,
    /// The syncs of all members take about as long.
    AllDisksSlow,
    /// One member is cut off until it takes all others for dead, and returns with that news.
    Returns,
}

impl Trouble {
    const ALL: [Self; 8] = [
        Self::Lossy,
        Self::Far,
        Self::Stutters,
        Self::AllLoaded,
        Self::Returns,
        Self::SlowDisk,
        Self::FitfulDisk,
        Self::AllDisksSlow,
    ];

    fn is_of_disks(self) -> bool {
        matches!(self, Self::SlowDisk | Self::FitfulDisk | Self::AllDisksSlow)
    }
}

impl Simulation {
    pub(crate) fn half_there(&mut self) -> Result<(), Failure> {
        let trouble = Trouble::ALL[self.world.rng.random_range(0..Trouble::ALL.len())];
        self.suffer(trouble).map_err(|it| Failure { what: format!("{trouble:?}: {}", it.what), ..it })
    }

    fn suffer(&mut self, trouble: Trouble) -> Result<(), Failure> {
        let poor = self.create_around_poor(trouble)?;
        let link = match trouble {
            Trouble::Lossy => Some(PoorLink { loss: 0.3, delay: Duration::ZERO }),
            Trouble::Far => Some(PoorLink { loss: 0.0, delay: Duration::from_millis(40) }),
            _ => None,
        };
        self.world.network.poor.extend(link.map(|link| (poor, link)));
        let others: Vec<_> = self.world.up().into_iter().filter(|node| *node != poor).collect();
        for &other in others.iter().filter(|_| trouble == Trouble::Returns) {
            self.world.block(poor, other);
            self.world.block(other, poor);
        }
        self.world.events.clear();
        let before = self.elections();
        self.write_for(ADAPTED, trouble, poor)?;
        let adapted = self.elections();
        let slowest = self.write_for(WATCHED, trouble, poor)?;
        let (changes, late_changes) = (self.elections() - before, self.elections() - adapted);

        if slowest > FAST && !matches!(trouble, Trouble::AllLoaded | Trouble::AllDisksSlow) {
            let what = format!("a write beside {poor:?} took {slowest:?}\n{}", self.world.groups());
            return Err(Violation::new("a healthy majority serves", what).into());
        }
        // A lead that has moved at first may still return.
        let most = if trouble == Trouble::AllDisksSlow { 0 } else { MAX_CHANGES * u64::from(PARTITIONS) };
        if changes > most || late_changes > adapted - before {
            let what = format!("{changes} changes, {late_changes} of them after {ADAPTED:?}");
            return Err(Violation::new("leaders don't wander", what).into());
        }
        self.world.network.poor.clear();
        self.slow_disks(|_| false);
        self.world.heal();
        self.await_owners(FORGIVEN)?;
        self.check_deaths(poor)
    }

    /// Creates the swarm, and returns a member that leads.
    fn create_around_poor(&mut self, trouble: Trouble) -> Result<NodeId, Failure> {
        let world = &mut self.world;
        (world.setting.partitions, world.setting.replace_after) = (PARTITIONS, FORGIVEN);
        for _ in 0..world.replicas.get() + world.rng.random_range(0..2) {
            world.start(trouble.is_of_disks(), false);
        }
        self.await_owners(CONVERGED)?;
        Ok(self.world.ring().replicas(PartitionId(0))[0])
    }

    pub(crate) fn await_owners(&mut self, limit: Duration) -> Result<(), Failure> {
        self.settle(CONVERGED)?;
        let until = self.world.now + limit;
        while !no_removed_voter::owners_lead(&mut self.world) {
            if self.world.now > until {
                return Err(Violation::new("healthy owners lead", self.world.groups()).into());
            }
            self.run_for(Duration::from_millis(250))?;
        }
        Ok(())
    }

    /// Writes to each partition in turn, while members pause. Returns the longest time that a write took.
    fn write_for(&mut self, duration: Duration, trouble: Trouble, poor: NodeId) -> Result<Duration, Failure> {
        let (until, mut pause_at, mut slowest) = (self.world.now + duration, Timestamp::ZERO, Duration::ZERO);
        for partition in (0..PARTITIONS).cycle().map(PartitionId) {
            let began = self.world.now;
            if began >= until {
                break;
            }
            if trouble.is_of_disks() {
                let is_due = trouble != Trouble::FitfulDisk || (began.as_millis() / 1000).is_multiple_of(3);
                self.slow_disks(|node| trouble == Trouble::AllDisksSlow || node == poor && is_due);
            } else if began >= pause_at
                && !matches!(trouble, Trouble::Lossy | Trouble::Far | Trouble::Returns)
            {
                let node = if trouble == Trouble::AllLoaded { self.any_node() } else { poor };
                self.world.pause(node, Duration::from_millis(450));
                pause_at = began + self.world.ms(600, 800);
            }
            let put =
                Operation::Put { key: self.world.key_in(partition, "half"), value: vec![], ttl_ms: None };
            let done = self.ask_and_wait(vec![(partition, Ask::Write(put))])?;
            let is_written = matches!(done[..], [Done::Reply(_)]);
            slowest = slowest.max(if is_written { self.world.now.since(began) } else { Duration::MAX });
            self.run_for(Duration::from_millis(150))?;
        }
        Ok(slowest)
    }

    fn slow_disks(&mut self, is_slow: impl Fn(NodeId) -> bool) {
        for (node, machine) in &mut self.world.machines {
            if let Some(disk) = &mut machine.disk {
                disk.latency_us = if is_slow(*node) { (200_000, 400_000) } else { GOOD_LATENCY_US };
            }
        }
    }

    pub(crate) fn elections(&mut self) -> u64 {
        let cores = self.world.machines.values_mut().filter_map(|machine| machine.protocol.as_mut());
        cores.filter_map(|protocol| Some(protocol.serving()?.elections())).sum()
    }

    fn check_deaths(&self, poor: NodeId) -> Result<(), Failure> {
        let healthy = self.world.events.iter().filter(|(node, _)| **node != poor);
        for event in healthy.flat_map(|(_, events)| events) {
            if matches!(event, NodeEvent::Member { node, change: MemberChange::Died, .. } if *node != poor) {
                return Err(Violation::new("no healthy member is declared dead", format!("{event:?}")).into());
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Feature, Options, Scenario};
    use roundtable_core::mutation::{Mutation, finds_in_seeds};
    use roundtable_core::seeds::seeds;

    fn holds(trouble: Trouble, seed: u64) {
        let result = Simulation::new(Scenario::of(seed), &Options::default()).suffer(trouble);
        assert_eq!(result, Ok(()), "seed {seed} (ROUNDTABLE_SEED={seed})");
    }

    fn holds_unless(mutation: Mutation, trouble: Trouble) {
        finds_in_seeds(mutation, seeds(1), |seed| holds(trouble, seed));
    }

    #[test]
    fn an_owner_leads_again_soon_after_one_crash() -> Result<(), Failure> {
        let mut run = Simulation::new(Scenario::of(0).without(&Feature::ALL), &Options::default());
        run.create_small()?;
        run.await_owners(CONVERGED)?;
        let owner = run.world.ring().replicas(PartitionId(0))[0];
        run.world.crash(owner, true);
        run.world.restart_in(owner, Duration::from_secs(3));
        run.run_for(Duration::from_secs(5))?;
        assert!(no_removed_voter::owners_lead(&mut run.world));
        Ok(())
    }

    #[test]
    fn members_that_share_no_partition_watch_their_link_only_after_a_suspicion() -> Result<(), Failure> {
        let mut run = Simulation::new(Scenario::of(0).without(&Feature::ALL), &Options::default());
        run.world.setting.partitions = 4;
        let nodes: Vec<_> = (0..8).map(|_| run.world.start(false, false)).collect();
        run.await_owners(CONVERGED)?;
        run.run_for(Duration::from_secs(12))?;
        let mut links = run.world.machines.values().flat_map(|machine| &machine.watches);
        let (&silent, _) = links.find(|(_, is_watched)| !**is_watched).expect("a link is not watched");
        run.world.pause(silent, Duration::from_secs(60));
        run.run_for(Duration::from_secs(7))?;
        assert!(nodes.iter().all(|node| !run.world.machines[node].links.contains_key(&silent)));
        Ok(())
    }

    #[test]
    #[ignore = "slow"]
    fn a_lossy_owner_does_not_get_the_lead_back() {
        holds_unless(Mutation::OwnerAlwaysLeads, Trouble::Lossy);
    }

    #[test]
    #[ignore = "slow"]
    fn a_leader_that_stutters_gives_the_lead_away() {
        holds_unless(Mutation::PoorLeaderStays, Trouble::Stutters);
    }

    #[test]
    #[ignore = "slow"]
    fn leaders_and_clients_leave_a_far_member() {
        holds_unless(Mutation::ClientKeepsDetour, Trouble::Far);
    }

    #[test]
    #[ignore = "slow"]
    fn the_old_news_of_a_member_that_returns_kill_no_other() {
        holds_unless(Mutation::ReportedDeathBelieved, Trouble::Returns);
    }

    #[test]
    #[ignore = "slow"]
    fn a_slow_disk_gives_the_lead_away_unless_all_are_slow() {
        holds_unless(Mutation::SlowDiskLeads, Trouble::SlowDisk);
        for seed in seeds(1) {
            holds(Trouble::FitfulDisk, seed);
            holds(Trouble::AllDisksSlow, seed);
        }
    }

    #[test]
    #[ignore = "slow"]
    fn load_on_all_members_does_not_make_leaders_wander() {
        seeds(1).for_each(|seed| holds(Trouble::AllLoaded, seed));
    }
}
