//! Handles two linked swarms with the same name that both hold data. They stay separate, and both report the conflict.
//!
//! **Guarantee.** While both have a quorum, exactly one of them *yields*: it refuses writes and locks. No swarm yields to
//! one that has not shown a quorum, and never do both yield.
//!
//! **Method.** With each round of hellos, a node sends two kinds of [`Message::OtherSwarm`] to the other swarm:
//!
//! - A *report* has the sender's swarm and its size. The receiver ranks the two swarms (`ranking`), and is not ready if
//!   the other one prevails.
//! - A *claim* names the receiver's swarm instead. A node sends it only if its swarm has a quorum, and prevails over
//!   every recent report. The receiver yields if its own ranking agrees.
//!
//! A node passes both on to the members of its swarm that it is linked with, because they may have no link with the other
//! swarm.
//!
//! **Version 0.2.0** ignores claims and sends none, so no swarm yields to it. It refuses writes after a report of an
//! older swarm that is no smaller. That report also keeps the other members of its swarm from sending claims, so the two
//! swarms don't both refuse. A tie with a copy is the one case in which the versions disagree on the winner, so an original
//! ranks by age while it has a member of 0.2.0 (`versions`).

use std::net::IpAddr;
use std::time::Duration;

use super::MAX_SWARMS;
use super::copies::Relation;
use super::ranking::{Contender, NO_MEMBERS, Standing};
use super::rivals::SEEN_TTL;
use crate::{HELLO_INTERVAL, NodeEvent, Output, Protocol};
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::member::MemberState;
use roundtable_core::multiaddr::ip_in;
use roundtable_core::time::Timestamp;
use roundtable_wire::{ConflictKind, Hello, Member as _, Message, SwarmConflict};

/// The most reports and claims that a node remembers. The oldest goes first.
const MAX_HEARD: usize = 256;
/// Each member of the other swarm sends claims, but a node passes on at most one in this time.
const PASS_ON_INTERVAL: Duration = HELLO_INTERVAL.checked_div(2).expect("not zero");

/// A report or a claim: the fields of a [`Message::OtherSwarm`], and its sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SwarmReport {
    pub(crate) from: NodeId,
    pub(crate) swarm: SwarmId,
    pub(crate) size: u32,
    pub(crate) host: Option<IpAddr>,
}

/// A report or a claim that this node has received.
#[derive(Debug, Clone, Copy)]
struct Heard {
    report: SwarmReport,
    /// The swarm of the sender. It is this node's own swarm if a member has passed the message on.
    sender: SwarmId,
    /// Whether the reported swarm was known as a copy of this node's swarm.
    is_of_copy: bool,
    at: Timestamp,
}

/// What a node has heard from other swarms with the same name that hold data, and whether it yields to one.
#[derive(Debug, Default)]
pub(super) struct SecondSwarms {
    /// The latest message of each sender about each swarm, oldest first.
    heard: Vec<Heard>,
    /// Whether this node has seen a quorum of its swarm since it started. Right after a start, it misses no member yet,
    /// even if it is the only one left.
    has_seen_quorum: bool,
    /// The swarm to which this node yields, and until when.
    yields_to: Option<(SwarmConflict, Timestamp)>,
    /// When this node last passed a claim on to its members, unless it has withdrawn that claim.
    passed_on_at: Option<Timestamp>,
}

impl SecondSwarms {
    fn note(&mut self, report: SwarmReport, sender: SwarmId, is_of_copy: bool, now: Timestamp) {
        self.heard.retain(|old| (old.report.from, old.report.swarm) != (report.from, report.swarm));
        if self.heard.len() >= MAX_HEARD {
            self.heard.remove(0);
        }
        self.heard.push(Heard { report, sender, is_of_copy, at: now });
    }

    /// The messages that still count, newest first.
    fn recent(&self, now: Timestamp) -> impl Iterator<Item = &Heard> {
        self.heard.iter().rev().filter(move |heard| now < heard.at + SEEN_TTL)
    }

    /// The swarm to which this node yields now.
    pub(super) fn yields_to(&self, now: Timestamp) -> Option<SwarmConflict> {
        self.yields_to.filter(|(_, until)| now < *until).map(|(rival, _)| rival)
    }
}

impl Protocol {
    /// Reports, once, that this swarm and a linked one both hold data, and so stay separate.
    pub(super) fn stay_apart(&mut self, ours: SwarmId, theirs: SwarmId, now: Timestamp) {
        let reported = &mut self.same_name.reported_apart;
        if reported.contains(&theirs) {
            return;
        }
        if reported.len() >= MAX_SWARMS {
            reported.pop_first();
        }
        reported.insert(theirs);
        self.outputs.push_back(Output::Event(NodeEvent::Apart { ours, theirs }));
        self.tell_second_swarms(now);
    }

    /// Sends reports and claims to the linked nodes of other swarms, if both swarms hold data.
    pub(super) fn tell_second_swarms(&mut self, now: Timestamp) {
        let Some(ours) = self.swarm_id().filter(|_| !self.empty) else { return };
        let theirs = |hello: &Hello| hello.swarm().filter(|theirs| *theirs != ours && !hello.empty);
        let others = self.peers.iter().filter_map(|(node, hello)| Some((*node, theirs(hello.as_ref()?)?)));
        let others: Vec<(NodeId, SwarmId)> = others.collect();
        if others.is_empty() {
            return;
        }
        let has_quorum = self.has_quorum(now);
        self.same_name.second_swarms.has_seen_quorum |= has_quorum;
        // An original that went on competing with a third swarm could close a circle, in which all three yield.
        let is_replaced = others.iter().any(|(_, it)| self.standing(*it, now) == Some(Standing::Replaced));
        // During an election, a swarm only pauses its claims. If it reported no members, the other swarm would serve.
        let competes = self.same_name.second_swarms.has_seen_quorum && self.may_serve(now) && !is_replaced;
        let size = if competes { self.size(now) } else { NO_MEMBERS };
        let host = self.config.addresses.iter().find_map(|it| ip_in(it));
        for (to, theirs) in others {
            let claims = competes && has_quorum && self.standing(theirs, now) == Some(Standing::Prevails);
            for swarm in [ours].into_iter().chain(claims.then_some(theirs)) {
                self.outputs
                    .push_back(Output::Send { to, message: Message::OtherSwarm { swarm, size, host } });
            }
        }
    }

    /// Whether this node knows that its swarm serves.
    fn has_quorum(&self, now: Timestamp) -> bool {
        self.view(now).is_ok_and(|view| view.has_quorum()) && self.may_serve(now)
    }

    /// Whether this node's swarm has a quorum, or may only be electing leaders. The view alone can't tell: for a partition
    /// without a replica here, it still names a leader that has lost its majority.
    fn may_serve(&self, now: Timestamp) -> bool {
        let Ok(view) = self.view(now) else { return false };
        let has_majority = 2 * view.holders().count() > self.size(now) as usize;
        !self.is_cut_off(now) && (has_majority || self.replicas().iter().any(|replica| replica.has_quorum))
    }

    /// Handles [`Message::OtherSwarm`].
    pub(crate) fn hear_of_swarm(&mut self, report: SwarmReport, now: Timestamp) {
        let sender = self.peers.get(&report.from).and_then(|hello| hello.as_ref()?.swarm());
        let (Some(ours), Some(sender)) = (self.joined_swarm(), sender) else { return };
        if report.swarm == ours {
            self.same_name.second_swarms.note(report, sender, false, now);
        } else if let Some(Relation::Unknown(waiting)) = self.same_name.relations.get_mut(&report.swarm) {
            *waiting = Some(report);
        } else {
            let before = self.standing(report.swarm, now);
            let is_of_copy = self.is_copy(report.swarm);
            self.same_name.second_swarms.note(report, sender, is_of_copy, now);
            self.warn_of_swarm(report, ours, now);
            if self.standing(report.swarm, now) != before {
                self.tell_second_swarms(now);
            }
        }
        self.weigh_claims(now);
    }

    /// Warns the operator about the swarm of a report, and passes the report on.
    fn warn_of_swarm(&mut self, report: SwarmReport, ours: SwarmId, now: Timestamp) {
        let SwarmReport { from, swarm, size, host } = report;
        // A member without a link to a copy would take it for any second swarm, and give the wrong advice.
        if self.is_copy(swarm) {
            return self.warn_of_copy(swarm, now);
        }
        let prevails = self.is_outranked_by(swarm, now);
        self.note_rival(SwarmConflict { kind: ConflictKind::Swarm(swarm), host, prevails }, None, now);
        // Pass on only first-hand reports, and only those of one member of that swarm, to avoid duplicates.
        if self.linked_members(swarm).first() == Some(&from) {
            self.tell_linked_members(ours, &Message::OtherSwarm { swarm, size, host });
        }
    }

    /// Decides whether this node yields, and tells its members if that follows from a claim that it got itself.
    pub(super) fn weigh_claims(&mut self, now: Timestamp) {
        let Some(ours) = self.joined_swarm() else { return };
        let known = &self.same_name.second_swarms;
        let claims =
            || known.recent(now).filter(|it| it.report.swarm == ours && it.report.size != NO_MEMBERS);
        let first_hand =
            claims().find(|it| it.sender != ours && self.is_outranked_by(it.sender, now)).copied();
        let claim = first_hand.or_else(|| claims().find(|it| it.sender == ours).copied());
        let yields_to = claim.map(|claim| {
            let kind = self.claimant(&claim, ours, now);
            (SwarmConflict { kind, host: claim.report.host, prevails: true }, claim.at + SEEN_TTL)
        });

        let known = &mut self.same_name.second_swarms;
        known.yields_to = yields_to;
        let (size, host) = match (first_hand, known.passed_on_at) {
            (Some(claim), last) if last.is_none_or(|last| claim.at >= last + PASS_ON_INTERVAL) => {
                (claim.report.size, claim.report.host)
            }
            (None, Some(_)) => (NO_MEMBERS, None),
            _ => return,
        };
        known.passed_on_at = first_hand.map(|_| now);
        self.tell_linked_members(ours, &Message::OtherSwarm { swarm: ours, size, host });
    }

    /// The swarm that has made a claim. One that was passed on doesn't say that. But members pass on the reports of all
    /// swarms except copies, so without such a report, the claim is from a copy.
    fn claimant(&self, claim: &Heard, ours: SwarmId, now: Timestamp) -> ConflictKind {
        let reports = self.same_name.second_swarms.recent(now).filter(|it| it.report.swarm != ours);
        let largest = reports.max_by_key(|it| it.report.size).map(|it| it.report.swarm);
        let swarm = if claim.sender == ours { largest } else { Some(claim.sender) };
        swarm.filter(|swarm| !self.was_copy(*swarm, now)).map_or(ConflictKind::COPY, ConflictKind::Swarm)
    }

    /// Whether a swarm is a copy of this one. Its reports outlast its links, and so must this knowledge.
    fn was_copy(&self, theirs: SwarmId, now: Timestamp) -> bool {
        let mut heard = self.same_name.second_swarms.recent(now);
        self.is_copy(theirs) || heard.any(|it| it.report.swarm == theirs && it.is_of_copy)
    }

    fn tell_linked_members(&mut self, ours: SwarmId, message: &Message) {
        for to in self.linked_members(ours) {
            self.outputs.push_back(Output::Send { to, message: message.clone() });
        }
    }

    /// How this node's swarm compares with the largest size that another one has reported recently. `None`: it has
    /// reported none.
    fn standing(&self, theirs: SwarmId, now: Timestamp) -> Option<Standing> {
        let reports = self.same_name.second_swarms.recent(now).filter(|it| it.report.swarm == theirs);
        let other = Contender { swarm: theirs, size: reports.map(|it| it.report.size).max()? };
        let own = Contender { swarm: self.joined_swarm()?, size: self.size(now) };
        Some(own.against(other, self.was_copy(theirs, now) && !self.same_name.versions.ranks_copies_by_age()))
    }

    pub(super) fn is_outranked_by(&self, theirs: SwarmId, now: Timestamp) -> bool {
        self.standing(theirs, now).is_some_and(|standing| standing != Standing::Prevails)
    }

    fn size(&self, now: Timestamp) -> u32 {
        let members = self.view(now).map_or_default(|view| view.members);
        members.iter().map(|member| u32::from(member.holds_data() && member.state != MemberState::Left)).sum()
    }
}
