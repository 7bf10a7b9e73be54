//! Links of the simulated world: how they come up and break, and how nodes give up silent and unused ones.

use std::time::Duration;

use rand::RngExt as _;

use super::machine::{Forwarded, Machine};
use super::network::{Lane, SILENCE_MS};
use super::{Event, World};
use roundtable_core::id::NodeId;
use roundtable_core::level::Level;
use roundtable_net::UNUSED_AFTER;

impl World {
    fn link_up(&mut self, at: NodeId, peer: NodeId, epoch: u64) {
        if self.network.link(at, peer) != Some(epoch) {
            return;
        }
        let Some(machine) = self.machines.get_mut(&at).filter(|machine| machine.is_up()) else { return };
        let before = machine.links.get(&peer).copied();
        if let Some(before) = before {
            self.link_down(at, peer, before);
        }
        if let Some(machine) = self.machines.get_mut(&at) {
            machine.links.insert(peer, epoch);
            machine.watches.remove(&peer);
            machine.used.insert(peer, self.now);
        }
        let level = self.level_between(at, peer);
        self.with(at, |protocol, now| protocol.link_up(peer, level, now));
    }

    fn level_between(&self, a: NodeId, b: NodeId) -> Level {
        self.machines[&a].program.binary.min(self.machines[&b].program.binary)
    }

    /// `at` closes its links below this level, and refuses such links from now on.
    pub(crate) fn require(&mut self, at: NodeId, lowest: Level) {
        let Some(machine) = self.machines.get_mut(&at) else { return };
        machine.lowest = lowest;
        for peer in self.network.peers(at) {
            if self.level_between(at, peer) < lowest {
                self.count("older members shut out");
                self.cut_link(at, peer);
            }
        }
    }

    /// `at` no longer accepts `peer`, which soon dials again.
    pub(super) fn cut_link(&mut self, at: NodeId, peer: NodeId) {
        let Some(epoch) = self.network.disconnect(at, peer) else { return };
        self.schedule(Duration::ZERO, Event::LinkDown { at, peer, epoch });
        self.schedule(Duration::ZERO, Event::LinkDown { at: peer, peer: at, epoch });
        self.schedule(Duration::from_secs(1), Event::Connect { a: at, b: peer });
    }

    pub(crate) fn link_down(&mut self, at: NodeId, peer: NodeId, epoch: u64) {
        let Some(machine) = self.machines.get_mut(&at) else { return };
        if machine.links.get(&peer) != Some(&epoch) {
            return;
        }
        machine.links.remove(&peer);
        let lost = |sent: &Forwarded| sent.to == peer && sent.epoch == epoch;
        let request_ids: Vec<u64> = machine
            .forwarded
            .iter()
            .filter(|(_, sent)| lost(sent))
            .map(|(request_id, _)| *request_id)
            .collect();
        self.with(at, |protocol, now| protocol.link_down(peer, now));
        for request_id in request_ids {
            self.forward_lost(at, request_id);
        }
    }

    /// `at` gives up the link with `peer`, if it still hears nothing.
    pub(crate) fn silence(&mut self, at: NodeId, peer: NodeId, epoch: u64) {
        let is_paused = |node| self.machines.get(&node).is_some_and(|machine: &Machine| machine.is_paused);
        let is_held_up = self.network.is_blocked(peer, at) || self.network.is_stalled(peer, at, self.now);
        if self.network.link(at, peer) != Some(epoch) || !(is_held_up || is_paused(peer)) {
            return;
        }
        if is_paused(at) {
            return self.schedule(Duration::from_millis(500), Event::Silence { at, peer, epoch });
        }
        // A link that is not watched outlasts about ten such silences.
        let is_unwatched = self.machines[&at].watches.get(&peer) == Some(&false) && self.is_unused(at, peer);
        if is_unwatched && self.rng.random_bool(0.9) {
            return self.watch_silence(at, peer);
        }
        // The other end is told at once, if it can be reached.
        let told = !self.network.is_blocked(at, peer);
        self.network.disconnect(at, peer);
        self.count("links given up");
        self.schedule(Duration::ZERO, Event::LinkDown { at, peer, epoch });
        let after = if told { self.ms(0, 2) } else { self.ms(SILENCE_MS.0, SILENCE_MS.1) };
        self.schedule(after, Event::LinkDown { at: peer, peer: at, epoch });
        let again = self.ms(50, 1_000);
        self.schedule(again, Event::Connect { a: at, b: peer });
    }

    /// Lets the event happen when a link could be up.
    pub(crate) fn link_soon(&mut self, event: Event) {
        let soon = self.ms(self.setting.linking_ms.0, self.setting.linking_ms.1);
        self.schedule(soon, event);
    }

    /// Whether one of the two wants a link, and can dial the other.
    pub(crate) fn either_dials(&self, a: NodeId, b: NodeId) -> bool {
        let dials = |from, to| self.machines[&from].dials(to) && !self.machines[&to].is_behind_firewall;
        a != b && (dials(a, b) || dials(b, a))
    }

    /// `at` keeps its link with `peer`, or takes it for spare; `None`: it forgets the peer.
    pub(crate) fn keep_link(&mut self, at: NodeId, peer: NodeId, keeps: Option<bool>) {
        let was_dialled = self.either_dials(at, peer);
        let Some(machine) = self.machines.get_mut(&at) else { return };
        match keeps {
            Some(keeps) => machine.keeps.insert(peer, keeps),
            None => machine.keeps.remove(&peer),
        };
        if !was_dialled && self.either_dials(at, peer) {
            self.link_soon(Event::Connect { a: at, b: peer });
        }
    }

    /// Tries to link two nodes, for as long as one of them wants that.
    pub(crate) fn connect(&mut self, a: NodeId, b: NodeId) {
        let is_gone = |node| self.machines.get(&node).is_none_or(|machine: &Machine| machine.is_gone);
        if !is_gone(a) && !is_gone(b) && self.either_dials(a, b) && !self.try_to_link(a, b) {
            let again = self.ms(100, 1_000);
            self.schedule(again, Event::Connect { a, b });
        }
    }

    /// Returns whether the two are linked now.
    fn try_to_link(&mut self, a: NodeId, b: NodeId) -> bool {
        if self.network.link(a, b).is_some() {
            return true;
        }
        let level = self.level_between(a, b);
        let is_ready = |node| {
            let machine = &self.machines[&node];
            machine.is_up() && !machine.is_paused && machine.lowest <= level
        };
        if !is_ready(a) || !is_ready(b) || self.network.is_blocked(a, b) || self.network.is_blocked(b, a) {
            return false;
        }
        if !self.authenticate(a, b) {
            return false;
        }
        let epoch = self.network.connect(a, b);
        self.link_up(a, b, epoch);
        self.link_up(b, a, epoch);
        true
    }

    /// `node` needs a link with a spare member for a while.
    pub(crate) fn dial(&mut self, node: NodeId, to: NodeId) {
        let Some(machine) = self.machines.get_mut(&node) else { return };
        machine.used.insert(to, self.now);
        if !machine.links.contains_key(&to) {
            let life = machine.life;
            self.link_soon(Event::Dial { node, life, to, forwards: None });
        }
    }

    pub(crate) fn dial_once(&mut self, node: NodeId, to: NodeId) {
        self.count("dials on need");
        if self.machines[&to].is_behind_firewall || !self.try_to_link(node, to) {
            self.with(node, |protocol, now| protocol.not_linked(to, now));
        }
    }

    pub(crate) fn is_unused(&self, at: NodeId, peer: NodeId) -> bool {
        let machine = &self.machines[&at];
        machine.used.get(&peer).is_some_and(|used| self.now.since(*used) >= UNUSED_AFTER)
            && machine.forwarded.values().all(|sent| sent.to != peer)
    }

    pub(crate) fn close_if_unused(&mut self, at: NodeId, peer: NodeId) {
        if self.is_unused(at, peer)
            && let Some(epoch) = self.network.disconnect(at, peer)
        {
            self.count("unused links closed");
            let after = if self.network.is_blocked(at, peer) {
                self.ms(SILENCE_MS.0, SILENCE_MS.1)
            } else {
                self.ms(0, 2)
            };
            self.schedule(Duration::ZERO, Event::LinkDown { at, peer, epoch });
            self.schedule(after, Event::LinkDown { at: peer, peer: at, epoch });
            self.link_soon(Event::Connect { a: at, b: peer });
        }
    }

    pub(crate) fn look(&mut self, from: NodeId, to: NodeId, lane: Lane) {
        loop {
            match self.network.receive(from, to, lane, self.now) {
                Ok(transmission) => self.receive(to, Event::Arrived { from, to, transmission }),
                Err(Some(due)) => {
                    return self.schedule(due.since(self.now), Event::Look { from, to, lane });
                }
                Err(None) => return,
            }
        }
    }
}
