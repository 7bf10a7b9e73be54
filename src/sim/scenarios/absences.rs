//! One member dies, boots late or hangs, while the others go on.
//!
//! **Properties.** Members with equal lists have equal rings, apart from the moment of an expiry. In a swarm that works, a
//! dead member is replaced in time, whoever restarts, and then only listed and dialled. A leave takes no quorum away.

use std::time::Duration;

use crate::checks::invariants::{Violation, rings_agree};
use crate::run::{CONVERGED, Failure, Simulation};
use roundtable_core::id::NodeId;
use roundtable_protocol::Protocol;
use roundtable_wire::PartitionStatus;

const SECOND: Duration = Duration::from_secs(1);
/// The most time until all members have declared a death.
const DECLARED: Duration = Duration::from_secs(10);
/// The most time from an expiry until the replicas are rebuilt, while nodes restart.
const REBUILT: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy)]
pub(crate) enum Absence {
    DiesAmongRestarts,
    BootsLate,
    /// Half of the nodes keep the dead member on their rings, as version 0.1.5 does after a restart.
    AwaitedBySome,
    HangsBesideLeave,
}

impl Absence {
    pub(crate) const ALL: [Self; 4] =
        [Self::DiesAmongRestarts, Self::BootsLate, Self::AwaitedBySome, Self::HangsBesideLeave];
}

impl Simulation {
    pub(crate) fn miss_member(&mut self, absence: Absence) -> Result<(), Failure> {
        self.world.setting.partitions = 16;
        // Groups wait for a lost machine rather than put two replicas on another.
        self.world.physical = 1;
        let count = if let Absence::HangsBesideLeave = absence { 3 } else { 5 };
        let nodes: Vec<_> = (0..count).map(|_| self.world.start(true, false)).collect();
        self.await_owners(CONVERGED)?;
        // Until learners and replaced replicas are gone.
        self.run_for(10 * SECOND)?;
        let (absent, others) = (nodes[0], &nodes[1..]);
        match absence {
            Absence::DiesAmongRestarts => self.die_among_restarts(absent, others),
            Absence::BootsLate => self.boot_late(absent, others),
            Absence::AwaitedBySome => self.await_unequally(absent, others),
            Absence::HangsBesideLeave => self.hang_beside_leave(absent, others[0]),
        }
    }

    fn die_among_restarts(&mut self, dead: NodeId, others: &[NodeId]) -> Result<(), Failure> {
        self.end(dead);
        let expiry = self.world.now + self.world.setting.replace_after;
        let calm = DECLARED + self.world.ms(0, 10_000);
        self.run_for(calm)?;
        for node in others.iter().cycle() {
            if self.world.now > expiry + DECLARED + REBUILT {
                break;
            }
            self.restart_after(*node, SECOND / 10);
            self.run_for(4 * SECOND)?;
            if !(expiry..expiry + DECLARED).contains(&self.world.now) {
                rings_agree::check_equal_lists(&self.world)?;
            }
        }
        if self.all_replicas().any(|replica| replica.voters.contains(&dead)) {
            return Err(Violation::new("a dead member is replaced in time", self.world.groups()).into());
        }
        self.run_for(10 * SECOND)?;
        for node in others {
            self.restart_after(*node, SECOND);
        }
        self.run_for(5 * SECOND)?;
        for node in others {
            let mut members = self.world.reports(*node).into_iter().flat_map(|(view, _)| view.members);
            let listed = members.find(|member| member.node == dead);
            let is_past = listed.as_ref().is_some_and(|member| member.since_ms.is_some() && !member.on_ring);
            if !is_past || self.world.machines[node].keeps.get(&dead) != Some(&true) {
                return Err(Violation::new(
                    "a replaced member is only listed and dialled",
                    format!("{listed:?}"),
                )
                .into());
            }
        }
        Ok(())
    }

    fn boot_late(&mut self, late: NodeId, others: &[NodeId]) -> Result<(), Failure> {
        let (before, delay) = (self.configs(), self.world.setting.replace_after * 3 / 4);
        for node in others {
            let pause = self.world.ms(100, 1_000);
            self.restart_after(*node, pause);
        }
        self.restart_after(late, delay);
        self.run_for(delay / 2)?;
        rings_agree::check_equal_lists(&self.world)?;
        self.run_for(delay)?;
        self.check_unmoved(&before)
    }

    fn await_unequally(&mut self, dead: NodeId, others: &[NodeId]) -> Result<(), Failure> {
        /// Of one group in 20 s: there and back twice, and one election.
        const MAX_NEW_TERMS: u64 = 5;
        let usual = self.world.setting.replace_after;
        self.world.setting.replace_after = 3 * usual;
        for node in &others[..others.len() / 2] {
            self.restart_after(*node, SECOND / 10);
            self.run_for(5 * SECOND)?;
        }
        self.end(dead);
        self.run_for(usual + DECLARED)?;
        let before: Vec<_> = self.all_replicas().collect();
        self.run_for(usual)?;
        let is_contested = |now: &PartitionStatus| {
            let terms = before.iter().filter(|it| it.partition == now.partition).map(|it| it.term);
            terms.max().is_some_and(|term| now.term > term + MAX_NEW_TERMS)
        };
        if let Some(replica) = self.all_replicas().find(is_contested) {
            return Err(Violation::new("leaders don't fight over a group", format!("{replica:?}")).into());
        }
        self.run_for(usual)?;
        self.settle(CONVERGED)
    }

    fn hang_beside_leave(&mut self, hung: NodeId, leaving: NodeId) -> Result<(), Failure> {
        let pause = self.world.setting.replace_after;
        self.world.pause(hung, pause);
        self.world.leave(leaving);
        self.run_for(pause / 2)?;
        // The hung node still reports what it knew before.
        if let Some(replica) = self.all_replicas().find(|replica| !replica.has_quorum) {
            return Err(Violation::new("a leave takes no quorum away", format!("{replica:?}")).into());
        }
        self.run_for(pause)?;
        self.settle(CONVERGED)
    }

    fn restart_after(&mut self, node: NodeId, pause: Duration) {
        self.world.sync_members(node);
        self.world.crash(node, false);
        self.world.restart_in(node, pause);
    }

    fn all_replicas(&self) -> impl Iterator<Item = PartitionStatus> {
        self.world
            .machines
            .values()
            .filter_map(|machine| machine.protocol.as_ref())
            .flat_map(Protocol::replicas)
    }
}
