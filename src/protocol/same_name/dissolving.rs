//! Dissolves an empty swarm, whose members then join a second swarm with the same name. First, all its partitions are
//! *sealed*, so that they accept no writes. This module decides when to try, and the runtime does the sealing, at
//! [`Output::Seal`].

use std::time::Duration;

use rand::RngExt;

use super::MAX_SWARMS;
use crate::{NodeEvent, Output, Protocol, Stage};
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::time::Timestamp;
use roundtable_ring::Growth;
use roundtable_wire::{Member as _, Message};

/// Time between the end of an attempt to dissolve this swarm and the next attempt.
const ATTEMPT_RETRY: Duration = Duration::from_secs(2);
/// Time after which an attempt without a result is given up.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(60);
/// The age at which a node removes the seals that an unfinished attempt to dissolve has left on the partitions.
const SEAL_TIMEOUT: Duration = Duration::from_secs(60);

/// Why a node seals the partitions of its swarm, so that they accept no writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SealPurpose {
    /// To dissolve the swarm into another swarm with the same name.
    Dissolve,
    /// To let the partitions accept writes again, after an unfinished attempt to dissolve the swarm has left them
    /// sealed against writes. This node first seals them again, which makes it the owner of all seals, so that it may
    /// remove them.
    Break,
}

impl Protocol {
    /// Handles the end of an attempt to dissolve this swarm. `sealed`: every partition is permanently sealed.
    pub fn attempt_ended(&mut self, from: SwarmId, into: SwarmId, sealed: bool, now: Timestamp) {
        if self.swarm_id() != Some(from) {
            return;
        }
        if sealed {
            self.dissolve(into, now);
        } else {
            self.same_name.next_attempt = now + ATTEMPT_RETRY;
            self.same_name.sealed_since = None;
        }
    }

    /// Notes that the swarm holds keys, so it never dissolves. Empty swarms with the same name dissolve into it
    /// instead.
    pub fn holds_data(&mut self) {
        if std::mem::replace(&mut self.empty, false) {
            self.say_hello();
            self.shut_out_older();
        }
    }

    /// Another linked swarm of the same name, and whether it is not known to hold keys.
    fn other_swarm(&self) -> Option<(SwarmId, bool)> {
        let ours = self.swarm_id().filter(|ours| self.same_name.only_swarm != Some(*ours))?;
        self.peers
            .values()
            .flatten()
            .filter_map(|hello| hello.swarm().map(|swarm| (hello.empty, swarm)))
            .filter(|(_, swarm)| *swarm != ours)
            .min()
            .map(|(empty, swarm)| (swarm, empty))
    }

    /// The swarm to dissolve into. An empty swarm gives way to one with data; of two empty ones, the one with the
    /// larger id gives way. No swarm gives way to its own copy.
    fn swarm_to_give_way_to(&self) -> Option<SwarmId> {
        let ours = self.swarm_id().filter(|_| self.empty)?;
        let (theirs, their_empty) = self.other_swarm().filter(|(theirs, _)| !self.may_be_copy(*theirs))?;
        let may_follow = |peer| self.config.seeds.may_dissolve_into(peer, theirs);
        ((!their_empty || ours > theirs) && self.linked_members(theirs).into_iter().any(may_follow))
            .then_some(theirs)
    }

    /// When the next attempt to dissolve this swarm is due.
    pub(crate) fn dissolving_due(&self) -> Timestamp {
        self.swarm_to_give_way_to().map_or(Timestamp::NEVER, |_| self.same_name.next_attempt)
    }

    pub(crate) fn consider_dissolving(&mut self, now: Timestamp) {
        let Some((theirs, their_empty)) = self.other_swarm() else {
            self.same_name.only_swarm = self.swarm_id();
            return;
        };
        let has_grown = self.growth() > Growth::default();
        if self.empty && (has_grown || self.replicas().iter().any(|replica| replica.keys > 0)) {
            // Don't try: sealing would only delay clients that write.
            self.holds_data();
        }
        let Stage::Serving(swarm) = &self.stage else { return };
        let ours = swarm.id();
        let partitions = swarm.base();
        if !self.empty && !their_empty {
            self.stay_apart(ours, theirs, now);
        }
        if let Some(into) = self.swarm_to_give_way_to()
            && self.same_name.next_attempt <= now
        {
            self.same_name.next_attempt = now + ATTEMPT_TIMEOUT;
            let attempt = self.rng.random();
            let purpose = SealPurpose::Dissolve;
            self.outputs.push_back(Output::Seal { from: ours, partitions, into, attempt, purpose });
        }
    }

    /// Removes old seals from the partitions if no new attempt will take them over, because there is no swarm to
    /// dissolve into.
    pub(super) fn look_for_seals(&mut self, now: Timestamp) {
        let Stage::Serving(swarm) = &self.stage else { return };
        let Some(into) = swarm.sealed().filter(|_| self.swarm_to_give_way_to().is_none()) else {
            self.same_name.sealed_since = None;
            return;
        };
        if now.since(*self.same_name.sealed_since.get_or_insert(now)) >= SEAL_TIMEOUT
            && self.same_name.next_attempt <= now
        {
            let from = swarm.id();
            let partitions = swarm.base();
            self.same_name.next_attempt = now + ATTEMPT_TIMEOUT;
            let attempt = self.rng.random();
            let purpose = SealPurpose::Break;
            self.outputs.push_back(Output::Seal { from, partitions, into, attempt, purpose });
        }
    }

    /// Handles [`Message::Dissolved`] about this node's swarm.
    pub(crate) fn hear_of_dissolving(&mut self, peer: NodeId, into: SwarmId, now: Timestamp) {
        if let Stage::Serving(swarm) = &mut self.stage
            && swarm.may_have_dissolved(peer, into, now)
        {
            self.dissolve(into, now);
        }
    }

    /// Gives up the dissolved swarm, and tells the linked members, because not all of them are linked with the node
    /// that sealed it.
    fn dissolve(&mut self, into: SwarmId, now: Timestamp) {
        let Some(from) = self.swarm_id() else { return };
        for to in self.linked_members(from) {
            self.outputs.push_back(Output::Send { to, message: Message::Dissolved { from, into } });
        }
        let Stage::Serving(swarm) = &mut self.stage else { return };
        let leaving = swarm.is_leaving();
        let holds = swarm.holds();
        swarm.dissolve(&mut self.outputs, now);
        self.lineage = self.lineage.passed_on(from);
        self.outputs.push_back(Output::Event(NodeEvent::Dissolved { from, into }));
        if leaving {
            return self.left(holds);
        }
        if self.same_name.dissolved.len() >= MAX_SWARMS {
            self.same_name.dissolved.pop_first();
        }
        self.same_name.dissolved.insert(from, into);
        self.config.seeds.add_swarm(into);
        for hello in self.peers.values_mut() {
            // The other members will dissolve as well and say so; until then, this node must not join the old swarm
            // again.
            hello.take_if(|hello| hello.swarm() == Some(from));
        }
        self.search(holds, now);
    }
}
