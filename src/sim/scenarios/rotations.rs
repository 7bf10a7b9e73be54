//! An operator rotates the secret, revokes tickets, expels a member and restores a backup, while members restart and the
//! network is partitioned.
//!
//! **Properties.**
//! - All members end with the same secret and tickets, and no acknowledged revocation is lost.
//! - No member with data is locked out. A member without data is locked out only if it was cut off, and then reports it.
//! - An expelled node, and a stranger with the first secret, never get a later secret.
//! - The ancestor that a restore adds reaches every member, and each member with a disk keeps it.

use std::collections::BTreeSet;
use std::time::Duration;

use rand::RngExt as _;

use crate::checks::invariants::Violation;
use crate::run::{CONVERGED, Failure, Simulation};
use crate::world::machine::{Machine, Size};
use roundtable_core::access::{Grant, Rights, Secret, TicketId};
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::level::Level;
use roundtable_protocol::{NodeEvent, Protocol};
use roundtable_wire::{
    AccessChange, AccessRequest, AccessResponse, AddLineage, Ancestry, ConflictKind, Lineage, Member as _,
    Refusal, Request, Response, SwarmConflict,
};

const SECOND: Duration = Duration::from_secs(1);
/// The backoff of the operator's client.
const RETRY: Duration = Duration::from_millis(50);
/// The default timeout of the operator's command.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The most time from a heal until all members agree.
const AGREED: Duration = Duration::from_secs(20);
const ROUNDS: usize = 5;
const ROTATE: AccessChange = AccessChange::Rotate { expel: None };
/// The swarm whose backup is restored.
const ORIGINAL: SwarmId = SwarmId(7);

/// The swarm as its operator knows it.
#[derive(Default)]
struct Roster {
    with_data: Vec<NodeId>,
    without_data: Vec<NodeId>,
    valid: BTreeSet<TicketId>,
    revoked: BTreeSet<TicketId>,
}

impl Roster {
    fn members(&self) -> Vec<NodeId> {
        [&self.with_data[..], &self.without_data].concat()
    }
}

impl Simulation {
    pub(crate) fn rotations(&mut self) -> Result<(), Failure> {
        let first = Secret::from_bytes(self.world.rng.random());
        self.world.secret = Some(first.clone());
        self.world.setting.partitions = 2;
        let count = [1, 3, 4][self.world.rng.random_range(0..3)];
        let with_data = (0..count).map(|_| self.world.start(true, false)).collect();
        self.settle(CONVERGED)?;
        let mut roster = Roster { with_data, ..Roster::default() };
        roster.without_data = vec![self.start_without_data(), self.start_without_data()];
        self.run_for(3 * SECOND)?;
        // From now on, a node finds a restarted one only after a backoff.
        self.world.setting.linking_ms = (1, 2_000);
        self.rotate_after_restart(&roster)?;
        self.meet_rotated_copy(&roster)?;
        for _ in 0..ROUNDS {
            self.change_during_outage(&mut roster)?;
        }
        self.expel_absent(&mut roster, first)?;
        self.restore_ancestor(&roster)
    }

    /// Starts a member of weight 0 with the world's secret.
    fn start_without_data(&mut self) -> NodeId {
        let (node, machine) = self.world.new_machine(None, false);
        let size = Size { weight: 0, ..Size::default() };
        self.world.add(node, Machine { size, is_visitor: true, ..machine }, true)
    }

    fn any_of(&mut self, nodes: &[NodeId]) -> NodeId {
        nodes[self.world.rng.random_range(0..nodes.len())]
    }

    /// One or all members with data restart, and the operator rotates at once. The others never were away.
    fn rotate_after_restart(&mut self, roster: &Roster) -> Result<(), Failure> {
        let count = if self.world.rng.random() { 1 } else { roster.with_data.len() };
        for node in &roster.with_data[..count] {
            self.crash_for(*node, SECOND / 10);
        }
        let pause = self.world.ms(101, 1_000);
        self.run_for(pause)?;
        self.change_access(roster.with_data[0], &ROTATE)?;
        self.world.count("rotations after a restart");
        self.await_agreement(roster, "a rotation after a restart locks nobody out")
    }

    /// While the members without data are cut off, a restored copy with a newer secret refuses them. Their own swarm
    /// still admits them.
    fn meet_rotated_copy(&mut self, roster: &Roster) -> Result<(), Failure> {
        let stranger = NodeId::from_public_key(self.world.rng.random());
        let conflict = SwarmConflict { kind: ConflictKind::NewerSecret, host: None, prevails: true };
        self.separate(&roster.with_data, &roster.without_data);
        for _ in 0..3 {
            self.run_for(5 * SECOND)?;
            for node in &roster.without_data {
                self.world.with(*node, |protocol, now| protocol.note_rival(conflict, Some(stranger), now));
            }
        }
        self.world.heal();
        self.run_for(AGREED)?;
        match roster.without_data.iter().find(|node| self.has_reported(**node, &NodeEvent::LockedOut)) {
            Some(node) => {
                Err(Violation::new("only its own swarm locks a member out", format!("{node:?}")).into())
            }
            None => Ok(()),
        }
    }

    /// Both sides of a network partition change the list, and a member may crash meanwhile.
    fn change_during_outage(&mut self, roster: &mut Roster) -> Result<(), Failure> {
        let members = roster.members();
        let (near, far): (Vec<NodeId>, Vec<NodeId>) =
            members.iter().partition(|_| self.world.rng.random_bool(0.7));
        self.separate(&near, &far);
        for _ in 0..self.world.rng.random_range(1..=4) {
            let pause = self.world.ms(0, 6_000);
            self.run_for(pause)?;
            let node = self.any_of(&roster.with_data);
            self.change_at_random(node, roster)?;
            if self.world.rng.random_bool(0.4) {
                let (crashing, pause) = (self.any_of(&roster.with_data), self.world.ms(10, 1_000));
                self.crash_for(crashing, pause);
                self.run_for(pause + RETRY)?;
            }
        }
        self.world.heal();
        self.replace_locked_out(roster)
    }

    fn change_at_random(&mut self, node: NodeId, roster: &mut Roster) -> Result<(), Failure> {
        let list = self.world.access_list(node).expect("the swarm has a secret").clone();
        match (self.world.rng.random_range(0..3), list.grants().into_keys().next()) {
            (0, _) => {
                self.change_access(node, &ROTATE)?;
                self.world.count("rotations during an outage");
            }
            (1, Some(id)) => {
                self.change_access(node, &AccessChange::Revoke(id))?;
                roster.valid.remove(&id);
                roster.revoked.insert(id);
                self.world.count("rotations: tickets revoked");
            }
            _ => {
                let secret = list.secret().sibling(self.world.rng.random());
                let grant = Grant { rights: Rights::Admin, note: String::new() };
                self.change_access(node, &AccessChange::Issue(secret.id(), secret.check_key(), grant))?;
                roster.valid.insert(secret.id());
            }
        }
        Ok(())
    }

    /// Waits until each member without data has the secret or reports its lockout. A supervisor restarts the latter.
    fn replace_locked_out(&mut self, roster: &mut Roster) -> Result<(), Failure> {
        self.run_for(AGREED)?;
        self.world.secret = self.world.access_list(roster.with_data[0]).map(|list| list.secret().clone());
        for node in &mut roster.without_data {
            if self.has_reported(*node, &NodeEvent::LockedOut) {
                if self.world.access_list(*node).map(|list| list.secret()) == self.world.secret.as_ref() {
                    return Err(Violation::new("only a refused member ends", format!("{node:?}")).into());
                }
                self.world.count("rotations missed by a member without data");
                self.end(*node);
                *node = self.start_without_data();
            }
        }
        self.run_for(5 * SECOND)?;
        self.await_agreement(roster, "every member gets the list, or reports that it is locked out")
    }

    /// A member is expelled while it has a link only with a member that hears of that later.
    fn expel_absent(&mut self, roster: &mut Roster, first: Secret) -> Result<(), Failure> {
        let expelled =
            if roster.with_data.len() > 3 { &mut roster.with_data } else { &mut roster.without_data };
        let expelled = expelled.pop().expect("there are several");
        let far: Vec<_> = roster.with_data.iter().skip(1).take(1).copied().chain([expelled]).collect();
        let near: Vec<_> = roster.members().into_iter().filter(|node| !far.contains(node)).collect();
        self.separate(&near, &far);
        self.change_access(roster.with_data[0], &AccessChange::Rotate { expel: Some(expelled) })?;
        self.world.heal();
        self.await_agreement(roster, "an expulsion locks nobody else out")?;
        self.world.secret = Some(first);
        let stranger = self.start_without_data();
        self.run_for(5 * SECOND)?;
        let secret_of = |node| self.world.access_list(node).map(|list| list.id());
        for node in [expelled, stranger] {
            let is_linked = self.world.network.peers(node).iter().any(|peer| roster.members().contains(peer));
            if is_linked || secret_of(node) == secret_of(roster.with_data[0]) {
                return Err(Violation::new("an old secret admits nobody", format!("{node:?} is in")).into());
            }
        }
        if !self.has_reported(expelled, &NodeEvent::Expelled) {
            return Err(Violation::new("an expelled node learns of it", format!("{expelled:?}")).into());
        }
        self.end(expelled);
        self.end(stranger);
        Ok(())
    }

    /// One member learns of an ancestor while another is cut off. Afterwards, each one restarts alone.
    fn restore_ancestor(&mut self, roster: &Roster) -> Result<(), Failure> {
        let members = roster.members();
        let (told, absent) = (self.any_of(&members), self.any_of(&members));
        self.separate(&[absent], &members);
        let lineage = Lineage::of_new_swarm(Level::LATEST).passed_on(ORIGINAL).into();
        self.operate(told, &AddLineage { swarm: self.world.swarm_of(told), lineage }.into())?;
        let pause = self.world.ms(0, 6_000);
        self.run_for(pause)?;
        self.world.heal();
        self.run_for(AGREED)?;
        self.check_ancestor(&members, "a restore's ancestor reaches every member")?;
        self.separate(&members, &members);
        for node in &roster.with_data {
            self.crash_for(*node, RETRY);
        }
        self.run_for(SECOND)?;
        self.check_ancestor(&members, "a restore's ancestor is saved")
    }

    fn check_ancestor(&self, members: &[NodeId], property: &'static str) -> Result<(), Failure> {
        for node in members {
            let lineage = self.world.protocol(*node).and_then(|protocol| protocol.lineage().ok()?);
            let descent =
                |wanted| Some(lineage.as_ref()?.descent(self.world.swarm_of(*node), &[wanted].into()));
            if [ORIGINAL, SwarmId(8)].map(descent) != [Ancestry::Continues, Ancestry::Stranger].map(Some) {
                return Err(Violation::new(property, format!("{node:?} has {lineage:?}")).into());
            }
        }
        Ok(())
    }

    fn separate(&mut self, near: &[NodeId], far: &[NodeId]) {
        for (a, b) in near.iter().flat_map(|a| far.iter().map(move |b| (*a, *b))) {
            self.world.block(a, b);
            self.world.block(b, a);
        }
    }

    fn crash_for(&mut self, node: NodeId, pause: Duration) {
        self.world.sync_members(node);
        self.world.crash(node, false);
        self.world.restart_in(node, pause);
    }

    fn has_reported(&self, node: NodeId, event: &NodeEvent) -> bool {
        self.world.events.get(&node).is_some_and(|events| events.contains(event))
    }

    /// Changes the list at a node, which must save the change itself.
    fn change_access(&mut self, node: NodeId, change: &AccessChange) -> Result<(), Failure> {
        let request = AccessRequest::Change { change: change.clone(), timeout_ms: 1_000 };
        match self.operate(node, &Request::Access(Box::new(request)))? {
            Response::Access(AccessResponse::Changed { unconfirmed, .. }) if !unconfirmed.contains(&node) => {
                Ok(())
            }
            response => {
                Err(Violation::new("a change needs no quorum", format!("{change:?}: {response:?}")).into())
            }
        }
    }

    /// Sends a request, and repeats it as a client does while the node is not serving.
    fn operate(&mut self, node: NodeId, request: &Request) -> Result<Response, Failure> {
        let until = self.world.now + TIMEOUT;
        let mut number = self.world.operate(node, request.clone());
        while self.world.now < until {
            self.run_for(RETRY)?;
            match self.world.responses.remove(&number) {
                Some(Response::Refused(Refusal::NotServing)) => {
                    number = self.world.operate(node, request.clone());
                }
                Some(response) => return Ok(response),
                None => {}
            }
        }
        Err(Violation::new("an operator gets a response", format!("{node:?}: {request:?}")).into())
    }

    fn await_agreement(&mut self, roster: &Roster, property: &'static str) -> Result<(), Failure> {
        let until = self.world.now + AGREED;
        while let Some(what) = self.disagreement(roster) {
            if self.world.now >= until {
                return Err(Violation::new(property, what).into());
            }
            self.run_for(SECOND / 4)?;
        }
        Ok(())
    }

    /// Describes a member that lacks the secret, a ticket, a revocation or a link.
    fn disagreement(&self, roster: &Roster) -> Option<String> {
        let members = roster.members();
        let secret = self.world.access_list(members[0])?.id();
        members.iter().find_map(|node| {
            let list = self.world.access_list(*node)?;
            let tickets: BTreeSet<_> = list.grants().into_keys().collect();
            let is_linked = |other: &NodeId| {
                let shares = |protocol: &Protocol| protocol.shares_swarm_with(*other) == Some(true);
                other == node || self.world.protocol(*node).is_some_and(shares)
            };
            let lacks = if list.id() != secret {
                "the secret"
            } else if !tickets.is_disjoint(&roster.revoked) {
                "a revocation"
            } else if tickets != roster.valid {
                "a ticket"
            } else if !members.iter().all(is_linked) {
                "a link"
            } else {
                return None;
            };
            Some(format!("{node:?} lacks {lacks}; the members with data are {:?}", roster.with_data))
        })
    }
}
