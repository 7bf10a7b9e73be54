//! Ordinary events of a network, each in a swarm of its own: a switch reboots, a disk is rolled back, a laptop wakes.
//!
//! **Properties.** All members' lists come to equal the truth, and no member that has ended is ever revived. No replica
//! moves if every member is back in time. Members that cannot dial each other accuse nobody.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::RngExt as _;
use rand::seq::IndexedRandom as _;

use super::absences::Absence;
use crate::checks::invariants::{Violation, nobody_suspected};
use crate::run::{CONVERGED, Failure, Simulation};
use crate::world::machine::{Machine, Size, Spot};
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::member::SMALL_SWARM;
use roundtable_protocol::{MemberChange, NodeEvent, Protocol};
use roundtable_ring::ReplicaCount;
use roundtable_wire::{Member as _, Presence};

const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// The most time until all lists are true: longer than two comparisons of them.
const AGREED: Duration = seconds(70);

#[derive(Debug, Clone, Copy)]
enum Event {
    /// Perhaps with nodes on the same power strip.
    SwitchReboots {
        restarts: usize,
        /// So many nodes have a switch of their own.
        survivors: usize,
    },
    Absence(Absence),
    DiskRolledBack,
    SleeperWakes,
    /// In a swarm that is large, or small.
    OnlyDialOut {
        is_large: bool,
    },
    LighterZoneFails,
}

impl Simulation {
    pub(crate) fn overlay(&mut self) -> Result<(), Failure> {
        use Event::{DiskRolledBack, LighterZoneFails, OnlyDialOut, SleeperWakes, SwitchReboots};
        let dial_out = OnlyDialOut { is_large: self.world.rng.random() };
        let rng = &mut self.world.rng;
        let reboot = SwitchReboots { restarts: rng.random_range(0..=3), survivors: rng.random_range(0..=2) };
        let absence = Event::Absence(Absence::ALL[rng.random_range(0..Absence::ALL.len())]);
        let events = [reboot, absence, DiskRolledBack, SleeperWakes, dial_out, LighterZoneFails];
        let event = events[self.world.rng.random_range(0..events.len())];
        self.ride_out(event).map_err(|it| Failure { what: format!("{event:?}: {}", it.what), ..it })
    }

    fn ride_out(&mut self, event: Event) -> Result<(), Failure> {
        (self.world.setting.replace_after, self.world.replicas) = (seconds(20), ReplicaCount::Three);
        match event {
            Event::SwitchReboots { restarts, survivors } => self.reboot_switch(restarts, survivors),
            Event::Absence(absence) => self.miss_member(absence),
            Event::DiskRolledBack => self.roll_back_disk(),
            Event::SleeperWakes => self.wake_sleeper(),
            Event::OnlyDialOut { is_large } => self.only_dial_out(if is_large { SMALL_SWARM + 1 } else { 9 }),
            Event::LighterZoneFails => self.lose_lighter_zone(),
        }?;
        self.await_true_lists()
    }

    fn reboot_switch(&mut self, restarts: usize, survivors: usize) -> Result<(), Failure> {
        self.world.setting.partitions = 8;
        let nodes: Vec<_> = (0..7).map(|_| self.world.start(true, false)).collect();
        self.await_owners(CONVERGED)?;
        // Until learners and replaced replicas are gone.
        self.run_for(seconds(10))?;
        let before = self.configs();
        // Sometimes longer than gossip remembers the dead.
        let outage =
            if self.world.rng.random_bool(0.02) { seconds(3700) } else { self.world.ms(30_000, 45_000) };
        for node in &nodes[..restarts] {
            let pause = outage + self.world.ms(0, 2_000);
            if let Some(Machine { disk: Some(disk), .. }) = self.world.machines.get_mut(node) {
                disk.sync_members();
            }
            self.world.crash(*node, true);
            self.world.restart_in(*node, pause);
        }
        for back in survivors..=nodes.len() {
            self.world.heal();
            for (one, other) in nodes[back..].iter().flat_map(|one| nodes.iter().map(move |it| (*one, *it))) {
                self.world.block(one, other);
                self.world.block(other, one);
            }
            self.run_for(if back == survivors { outage } else { seconds(1) })?;
        }
        self.settle(CONVERGED)?;
        self.check_unmoved(&before)
    }

    pub(crate) fn check_unmoved(
        &mut self,
        before: &BTreeSet<(NodeId, PartitionId, u64)>,
    ) -> Result<(), Failure> {
        let changed: Vec<_> = self.configs().symmetric_difference(before).copied().collect();
        if !changed.is_empty() {
            return Err(
                Violation::new("no replica moves if all are back in time", format!("{changed:?}")).into()
            );
        }
        Ok(())
    }

    fn roll_back_disk(&mut self) -> Result<(), Failure> {
        let node = self.with_guests(SMALL_SWARM, false)?[0];
        let restart = |run: &mut Self, zone: u8, starts_undone: u64| {
            run.world.with(node, Protocol::hand_over);
            run.run_for(Duration::from_millis(200))?;
            run.world.crash(node, false);
            if let Some(Machine { spot, disk: Some(disk), .. }) = run.world.machines.get_mut(&node) {
                (spot.zone, disk.starts) = (Some(zone), disk.starts - starts_undone);
            }
            let pause = run.world.ms(100, 6_000);
            run.world.restart_in(node, pause);
            run.run_for(pause + seconds(3))
        };
        restart(self, 1, 0)?;
        restart(self, 2, 0)?;
        let undone = self.world.rng.random_range(1..=2);
        restart(self, 3, undone)
    }

    fn wake_sleeper(&mut self) -> Result<(), Failure> {
        let count = if self.world.rng.random() { 4 } else { SMALL_SWARM + 2 };
        let guests = self.with_guests(count, false)?;
        let (sleeper, ended) = (guests[0], [guests[1], guests[2]]);
        self.world.pause(sleeper, seconds(45));
        self.run_for(seconds(5))?;
        self.world.with(ended[0], Protocol::leave);
        self.run_for(seconds(1))?;
        for node in ended {
            self.end(node);
        }
        self.run_for(seconds(38))?;
        self.world.events.clear();
        self.run_for(seconds(10))?;
        let others = self.world.events.iter().filter(|(node, _)| **node != sleeper);
        let revival = others.flat_map(|(_, events)| events).find(|event| {
            matches!(event, NodeEvent::Member { node, change: MemberChange::Joined | MemberChange::Recovered, .. } if ended.contains(node))
        });
        revival.map_or(Ok(()), |it| Err(Violation::new("old news revives nobody", format!("{it:?}")).into()))
    }

    fn only_dial_out(&mut self, count: usize) -> Result<(), Failure> {
        let guests = self.with_guests(count, true)?;
        self.run_for(seconds(30))?;
        nobody_suspected::check(&self.world)?;
        if let Some(node) = guests.choose(&mut self.world.rng) {
            self.end(*node);
        }
        Ok(())
    }

    fn lose_lighter_zone(&mut self) -> Result<(), Failure> {
        self.world.setting.partitions = 16;
        let spot = |machine| Some(Spot { zone: Some(machine / 3), machine });
        let nodes: Vec<_> = (0..5).map(|machine| self.world.start_at(spot(machine), true, false)).collect();
        self.await_owners(CONVERGED)?;
        self.run_for(seconds(2))?;
        let zone = self.world.health(nodes[0]).and_then(|health| health.zone);
        if zone.as_ref().and_then(|it| it.only.as_ref()).is_none_or(|name| name.to_string() != "1") {
            return Err(Violation::new("the lighter zone may stop", format!("{zone:?}")).into());
        }
        for node in &nodes[3..] {
            self.world.crash(*node, true);
        }
        self.run_for(seconds(4))?;
        self.goes_on("the lighter zone")
    }

    /// Creates a small swarm, and lets so many members without data join it. Returns those.
    fn with_guests(&mut self, count: usize, is_behind_firewall: bool) -> Result<Vec<NodeId>, Failure> {
        self.create_small()?;
        self.world.joins = self.world.up().first().copied();
        let mut join = |_| {
            let (node, machine) = self.world.new_machine(Some(Spot { zone: Some(0), machine: 0 }), true);
            let size = Size { weight: 0, ..Size::default() };
            self.world.add(node, Machine { size, is_visitor: true, is_behind_firewall, ..machine }, true)
        };
        let guests = (0..count).map(&mut join).collect();
        self.run_for(seconds(3))?;
        self.await_true_lists()?;
        Ok(guests)
    }

    pub(crate) fn end(&mut self, node: NodeId) {
        self.world.crash(node, false);
        if let Some(machine) = self.world.machines.get_mut(&node) {
            machine.is_gone = true;
        }
    }

    /// The configuration of each replica.
    pub(crate) fn configs(&mut self) -> BTreeSet<(NodeId, PartitionId, u64)> {
        let (mut configs, ids) = (BTreeSet::new(), self.world.ids());
        for (node, machine) in &mut self.world.machines {
            let Some(swarm) = machine.protocol.as_mut().and_then(Protocol::serving) else { continue };
            configs.extend(ids.iter().filter_map(|id| Some((*node, *id, swarm.driver().group(*id)?.config))));
        }
        configs
    }

    /// Waits until each member lists exactly the running ones as alive, with their labels.
    fn await_true_lists(&mut self) -> Result<(), Failure> {
        let until = self.world.now + AGREED;
        loop {
            let running = || self.world.machines.iter().filter(|(_, machine)| machine.is_up());
            let truth: BTreeMap<_, _> =
                running().map(|(node, it)| (*node, it.spot.zone.map(|it| it.to_string()))).collect();
            let listed = |machine: &Machine| {
                let list = machine.protocol.as_ref()?.members(machine.clock.show(self.world.now)).ok()?;
                let alive = list.members.into_iter().filter(|member| member.presence == Presence::Alive);
                Some(
                    alive
                        .map(|it| (it.node, it.labels.get("zone").map(str::to_owned)))
                        .collect::<BTreeMap<_, _>>(),
                )
            };
            let Some((node, wrong)) =
                running().map(|(node, it)| (node, listed(it))).find(|(_, it)| it.as_ref() != Some(&truth))
            else {
                return Ok(());
            };
            if self.world.now >= until {
                let what = format!("{node:?} lists {wrong:?} instead of {truth:?}");
                return Err(Violation::new("lists come to equal the truth", what).into());
            }
            self.run_for(seconds(1))?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Feature, Options, Scenario};
    use roundtable_core::mutation::{Mutation, finds_in_seeds};
    use roundtable_core::seeds::seeds;

    fn holds(event: Event, seed: u64) {
        let mut run = Simulation::new(Scenario::of(seed).without(&Feature::ALL), &Options::default());
        assert_eq!(run.ride_out(event), Ok(()), "seed {seed} (ROUNDTABLE_SEED={seed})");
    }

    fn holds_unless(mutation: Mutation, event: Event) {
        finds_in_seeds(mutation, seeds(1), |seed| holds(event, seed));
    }

    #[test]
    #[ignore = "slow"]
    fn a_switch_that_reboots_moves_no_replica() {
        for survivors in [0, 2] {
            holds_unless(Mutation::OutageCountsAsAbsence, Event::SwitchReboots { restarts: 0, survivors });
        }
        // In only some runs, a node that restarts misses a member with which it shares no partition.
        seeds(16).for_each(|seed| holds(Event::SwitchReboots { restarts: 3, survivors: 0 }, seed));
    }

    #[test]
    #[ignore = "slow"]
    fn a_dead_member_leaves_all_rings_in_time_and_for_good_whoever_restarts() {
        holds_unless(Mutation::RestartRenewsDeath, Event::Absence(Absence::DiesAmongRestarts));
        holds_unless(Mutation::ReplacedMemberAwaited, Event::Absence(Absence::DiesAmongRestarts));
    }

    #[test]
    #[ignore = "slow"]
    fn a_member_that_boots_late_keeps_its_replicas() {
        holds_unless(Mutation::RestartCountsOutage, Event::Absence(Absence::BootsLate));
    }

    #[test]
    #[ignore = "slow"]
    fn nodes_that_disagree_on_a_death_do_not_fight_over_groups() {
        holds_unless(Mutation::LeadersDispute, Event::Absence(Absence::AwaitedBySome));
    }

    #[test]
    #[ignore = "slow"]
    fn a_leave_does_not_rest_on_a_node_that_has_just_hung() {
        holds_unless(Mutation::HungVoterTrusted, Event::Absence(Absence::HangsBesideLeave));
    }

    #[test]
    #[ignore = "slow"]
    fn a_member_from_a_snapshot_is_listed_as_it_is_now() {
        holds_unless(Mutation::RunNotRefuted, Event::DiskRolledBack);
    }

    #[test]
    #[ignore = "slow"]
    fn a_member_that_wakes_revives_nobody() {
        holds_unless(Mutation::NoTombstones, Event::SleeperWakes);
    }

    #[test]
    #[ignore = "slow"]
    fn members_that_only_dial_out_accuse_nobody_and_are_still_missed() {
        for is_large in [false, true] {
            holds_unless(Mutation::UnreachedAccused, Event::OnlyDialOut { is_large });
        }
    }

    #[test]
    #[ignore = "slow"]
    fn the_heavier_zone_serves_alone() {
        seeds(1).for_each(|seed| holds(Event::LighterZoneFails, seed));
    }
}
