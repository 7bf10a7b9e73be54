//! The secret in the simulated world: links that refuse a node as `net::auth` does, and an operator who changes the
//! access list. A world without a secret has none of this.

use std::sync::Arc;
use std::time::Duration;

use rand::RngExt as _;

use super::{Asker, Event, World};
use crate::checks::invariants::Violation;
use roundtable_core::access::{AccessList, Credentials, Rejection, Rights};
use roundtable_core::id::NodeId;
use roundtable_protocol::{AccessUpdate, NodeEvent};
use roundtable_wire::{ConflictKind, Request, SwarmConflict};

/// The id of all clients.
pub(super) const CLIENT: NodeId = NodeId::from_public_key([0; 32]);

impl World {
    /// The list by which a node admits its peers.
    pub(crate) fn access_list(&self, node: NodeId) -> Option<&Arc<AccessList>> {
        self.machines.get(&node)?.access.as_ref()
    }

    /// Sends an operator's request to a node that runs. The response appears in `responses`, under the returned number.
    pub(crate) fn operate(&mut self, node: NodeId, request: Request) -> u64 {
        let number = self.next_request_id;
        self.request(node, Asker::Operator(number), request);
        number
    }

    /// Lets two nodes judge each other's secrets. Returns whether both accept the link.
    pub(super) fn authenticate(&mut self, a: NodeId, b: NodeId) -> bool {
        let (Some(of_b), Some(of_a)) = (self.judge_peer(a, b), self.judge_peer(b, a)) else { return true };
        let ends = [(a, b, &of_b, &of_a), (b, a, &of_a, &of_b)];
        if ends.iter().all(|(_, _, (_, verdict), _)| *verdict == Ok(Rights::Member)) {
            for (at, peer, (credentials, _), _) in ends {
                self.machines.entry(at).and_modify(|it| _ = it.credentials.insert(peer, *credentials));
            }
            return true;
        }
        self.count("links refused");
        // A node believes only the verdict of a peer that it would admit.
        for (at, peer, (_, ours), (_, theirs)) in ends {
            match (ours, theirs) {
                (Ok(Rights::Member), Err(Rejection::Outdated)) => {
                    let rival = SwarmConflict { kind: ConflictKind::NewerSecret, host: None, prevails: true };
                    self.with(at, |protocol, now| protocol.note_rival(rival, Some(peer), now));
                }
                (Ok(Rights::Member), Err(Rejection::Expelled)) => {
                    self.events.entry(at).or_default().push(NodeEvent::Expelled);
                }
                _ => {}
            }
        }
        false
    }

    /// What `peer` proves to `at`, and what `at` makes of it. `None`: the swarm is open.
    fn judge_peer(&self, at: NodeId, peer: NodeId) -> Option<(Credentials, Result<Rights, Rejection>)> {
        let (ours, theirs) = (self.access_list(at)?, self.access_list(peer)?);
        let knows = (theirs.check_key(ours.id()) == ours.secret().check_key()).then(|| ours.id());
        let credentials = Credentials { node: peer, ticket: theirs.id(), knows, at_ms: self.unix_ms(at) };
        Some((credentials, ours.judge(&credentials)))
    }

    /// Lets a node use a new list: it cuts the links that the list doesn't allow, and saves the list.
    pub(super) fn apply_access(&mut self, node: NodeId, AccessUpdate { list, version, .. }: AccessUpdate) {
        if list.is_expelled(node) {
            self.violate(Violation::new("an expelled node gets no new secret", format!("{node:?} has one")));
        }
        for peer in self.network.peers(node) {
            let credentials = self.machines[&node].credentials.get(&peer);
            if credentials.is_some_and(|it| list.judge(it) != Ok(Rights::Member)) {
                self.cut_link(node, peer);
            }
        }
        let Some(machine) = self.machines.get_mut(&node) else { return };
        machine.access = Some(Arc::clone(&list));
        let Some(protocol) = &mut machine.protocol else { return };
        protocol.access_applied(list.secret().to_text().into());
        let Some(disk) = machine.disk.as_ref().filter(|disk| disk.has_swarm()) else {
            return protocol.access_saved(version);
        };
        let latency = Duration::from_micros(self.rng.random_range(disk.latency_us.0..=disk.latency_us.1));
        let (after, life) = (disk.stuck_until.since(self.now) + latency, machine.life);
        self.schedule(after, Event::AccessSaved { node, life });
        self.machines.entry(node).and_modify(|it| it.access_version = version);
    }

    /// The disk has written the node's latest list.
    pub(super) fn access_saved(&mut self, node: NodeId) {
        let Some(machine) = self.machines.get_mut(&node) else { return };
        if let Some(disk) = &mut machine.disk {
            disk.access.clone_from(&machine.access);
        }
        let version = machine.access_version;
        self.with(node, |protocol, _| protocol.access_saved(version));
    }
}
