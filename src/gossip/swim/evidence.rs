//! Decides when there is enough evidence to declare a member dead.
//!
//! **Problem.** In SWIM, a reported death is final. A node that was cut off considers all others dead. When it returns
//! and reports their deaths, each of them would believe that the others are dead.
//!
//! **Method.** A node declares a member dead only when it has suspected that member itself for long enough. A reported
//! death is at most a suspicion, and a working link outranks it.
//!
//! A machine refuses connections to a process that has exited. So the suspicion is short if a link has just broken, and
//! both this node and another node are refused when they dial the member. One refusal is not enough: a firewall between
//! two nodes looks the same.

use std::time::Duration;

use super::{Membership, Suspicion};
use crate::identity::Identity;
use roundtable_core::id::NodeId;
use roundtable_core::member::MemberState;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;

/// Time to refute a suspicion, for a member whose machine refuses connections.
const REFUSED_GRACE: Duration = Duration::from_secs(1);

/// Which nodes were refused when they dialled a member, since that member's link with this node broke. Refused
/// connections are evidence that the member's process has exited.
#[derive(Debug)]
pub(super) struct Refusals {
    /// The time until which a refused connection to a member counts as evidence that its process has exited. A later
    /// refusal says nothing about why this node's link with the member broke.
    pub(super) until: Timestamp,
    this_node: bool,
    another: bool,
}

impl Refusals {
    pub(super) fn until(until: Timestamp) -> Self {
        Self { until, this_node: false, another: false }
    }
}

impl Membership {
    /// Notes that the machine of `node` has refused a connection from `witness`, which may be this node. Returns
    /// whether that counts as evidence.
    pub fn refused(&mut self, witness: NodeId, node: NodeId, now: Timestamp) -> bool {
        let may_accuse = self.is_present(node) && !self.is_listening() && !self.has_left();
        let Some(refusals) = self.refusals.get_mut(&node).filter(|_| may_accuse) else { return false };
        let seen = if witness == self.me { &mut refusals.this_node } else { &mut refusals.another };
        if !std::mem::replace(seen, true) && refusals.this_node && refusals.another {
            self.suspect(node, now + REFUSED_GRACE, now);
        }
        true
    }

    /// Whether `from` reports the death of a third member that is present here. A reported death goes to
    /// [`handle_reported_death`](Self::handle_reported_death) instead of foca. A node that only listens accuses nobody,
    /// so it must believe the members.
    pub(super) fn is_reported_death(&self, from: NodeId, update: &foca::Member<Identity>) -> bool {
        let said = update.id();
        update.state() == foca::State::Down
            && !said.left
            && ![from, self.me].contains(&said.node)
            && self.is_present(said.node)
            && !self.is_listening()
            && !planted(Mutation::ReportedDeathBelieved)
    }

    /// Handles a reported death: suspects the member if it has no link or is suspect already, and tells it if it has a
    /// link.
    pub(super) fn handle_reported_death(&mut self, report: &foca::Member<Identity>, now: Timestamp) {
        let said = report.id();
        let Some(known) = self.member(said.node).filter(|it| it.incarnation <= said.incarnation) else {
            return;
        };
        let is_suspect = known.state == MemberState::Suspect && known.incarnation == said.incarnation;
        let since = if is_suspect { known.since } else { now };
        let is_linked = self.links.contains(&said.node);
        if is_linked {
            // Only a new incarnation convinces the reporter, which may have no link to ask for one.
            self.send_exchange(said.node, &[self.entry_of(report, now)], false);
        }
        if is_suspect || !is_linked {
            self.apply_update(
                foca::Member::new(said.clone(), report.incarnation(), foca::State::Suspect),
                now,
            );
            self.suspect(said.node, now.max(since + self.config.suspect_after), now);
        }
    }

    /// Suspects a member, which is declared dead unless it refutes the suspicion by `deadline`. The deadline of a
    /// running suspicion is never extended.
    pub(super) fn suspect(&mut self, node: NodeId, deadline: Timestamp, now: Timestamp) {
        let Some(member) = self.foca.iter_members().find(|member| member.id().node == node) else { return };
        let identity = member.id().clone();
        let refutation = member.incarnation();
        let incarnation = identity.incarnation;
        let deadline = match self.suspected.get(&node) {
            Some(running) if running.incarnation == incarnation && running.refutation == refutation => {
                running.deadline.min(deadline)
            }
            _ => deadline,
        };
        self.suspected.insert(node, Suspicion { deadline, incarnation, refutation });
        self.apply_update(foca::Member::new(identity, refutation, foca::State::Suspect), now);
    }
}
