//! What the subscribers of one client or Redis port listen to, and how much of that each member knows.
//!
//! Each change makes a new *revision*. A subscription is in force when all members have confirmed its revision.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};

use bytes::Bytes;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::Delivery;
use super::rules::MAILBOX_TTL;
use crate::handle::Error;
use roundtable_core::id::NodeId;
use roundtable_core::member::MemberState;
use roundtable_core::sync::lock;
use roundtable_wire::{MAX_TOPICS, SwarmView, Topic, TopicKind};

/// The topics of a client or a Redis port. [`Topics::receive`] tells the members, and fetches the messages.
#[derive(Debug)]
pub struct Topics {
    /// The same at all members.
    pub(super) mailbox: u128,
    state: Mutex<TopicState>,
    requests: AtomicU64,
    /// Wakes the fetchers: there is a new revision.
    pub(super) changed: Notify,
    /// A subscriber waits for a new look at the members.
    pub(super) wants_look: Notify,
    /// Wakes those who wait for the members.
    progressed: Notify,
}

#[derive(Debug, Default)]
pub(super) struct TopicState {
    // Invariant: no count is 0.
    counts: BTreeMap<Topic, u32>,
    pub(super) revision: u64,
    /// The revision before the last look at the members.
    looked: u64,
    /// The last revision without any topic.
    emptied: u64,
    pub(super) members: BTreeMap<NodeId, MemberProgress>,
}

#[derive(Debug, Default)]
pub(super) struct MemberProgress {
    pub(super) addresses: Vec<String>,
    is_suspect: bool,
    /// Since when it is missing from the views. It may only be cut off, and still have the mailbox.
    absent_since: Option<Instant>,
    /// Whether it was missing since its last answer.
    pub(super) was_absent: bool,
    /// Subscriptions up to this revision have begun without it, because it was missing, or suspect and silent.
    skipped: u64,
    /// The topics whose counts it has not been sent.
    pub(super) untold: BTreeSet<Topic>,
    /// It knows all changes up to this revision.
    pub(super) confirmed: u64,
    /// Why its last request failed.
    pub(super) failure: Option<Error>,
    unfetched: Unfetched,
}

/// What a client knows of the messages that a member would take with it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Unfetched {
    /// It has no mailbox, or has said that no more messages come, or has hung up on a request that waited for one.
    #[default]
    None,
    /// Its last answer was empty, and a request waits there for the next message.
    Unlikely,
    /// Messages are flowing, or the client has been out of touch with it.
    Likely,
}

/// The changes for one request to a member.
#[derive(Debug)]
pub(super) struct Changes {
    pub(super) topics: Vec<(Topic, u32)>,
    /// The revision that the member has with them.
    pub(super) revision: u64,
    /// Whether that is the latest.
    pub(super) is_complete: bool,
    /// Whether a subscriber may wait for the answer.
    is_urgent: bool,
}

impl Changes {
    /// Whether their request may wait at the member for a message.
    pub(super) fn may_wait(&self) -> bool {
        !self.is_urgent && self.is_complete && self.topics.is_empty()
    }
}

impl Default for Topics {
    fn default() -> Self {
        Self {
            mailbox: rand::random(),
            state: Mutex::default(),
            requests: AtomicU64::new(1),
            changed: Notify::new(),
            wants_look: Notify::new(),
            progressed: Notify::new(),
        }
    }
}

impl Topics {
    /// Records how many subscribers listen to a topic. Returns the new revision.
    pub fn set(&self, kind: TopicKind, name: &[u8], subscribers: usize) -> u64 {
        let topic = Topic { kind, name: Bytes::copy_from_slice(name) };
        let mut state = self.state();
        for member in state.members.values_mut() {
            member.untold.insert(topic.clone());
        }
        if subscribers > 0 {
            state.counts.insert(topic, u32::try_from(subscribers).unwrap_or(u32::MAX));
        } else {
            state.counts.remove(&topic);
        }
        state.revision += 1;
        if state.is_empty() {
            state.emptied = state.revision;
        }
        self.changed.notify_waiters();
        state.revision
    }

    /// Waits until the living members know all changes so far, except for those that have stopped answering.
    ///
    /// # Errors
    /// If a member refuses them.
    pub async fn told(&self) -> Result<(), Error> {
        let revision = self.state().revision;
        self.confirmed(revision, |member| member.confirmed > 0 && member.failure.is_some()).await
    }

    /// Waits until all members that live now know a revision, except for those to `skip`.
    pub(super) async fn confirmed(
        &self,
        revision: u64,
        skip: fn(&MemberProgress) -> bool,
    ) -> Result<(), Error> {
        self.wants_look.notify_one();
        loop {
            let progressed = self.progressed.notified();
            {
                let state = self.state();
                let mut behind =
                    state.members.values().filter(|it| it.confirmed < revision && !it.is_suspect);
                let mut failures = behind.clone().filter_map(|member| member.failure.as_ref());
                if let Some(refusal) = failures.find(|error| !error.is_outage()) {
                    return Err(refusal.clone());
                }
                let has_members = state.members.values().any(|it| it.absent_since.is_none());
                if state.looked >= revision && has_members && behind.all(skip) {
                    return Ok(());
                }
            }
            progressed.await;
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, TopicState> {
        lock(&self.state)
    }

    pub(super) fn next_request(&self) -> u64 {
        self.requests.fetch_add(1, Ordering::Relaxed)
    }

    /// Takes the members from a view that was requested at this revision. Returns the gap if one has gone.
    pub(super) fn note_members(&self, view: &SwarmView, revision: u64) -> Option<Delivery> {
        let mut state = self.state();
        let mut before = std::mem::take(&mut state.members);
        for member in view.holders() {
            let addresses = member.addresses.clone();
            let is_suspect = member.state != MemberState::Alive;
            let new = || MemberProgress { skipped: state.looked, ..MemberProgress::default() };
            let progress = before.remove(&member.node).unwrap_or_else(new);
            state.members.insert(
                member.node,
                MemberProgress { addresses, is_suspect, absent_since: None, ..progress },
            );
        }
        let mut gap = before.values().any(|it| it.absent_since.is_none()).then_some(Delivery::Gap);
        for (node, mut progress) in before {
            if progress.absent_since.get_or_insert_with(Instant::now).elapsed() < MAILBOX_TTL {
                state.members.insert(
                    node,
                    MemberProgress { is_suspect: true, was_absent: true, skipped: revision, ..progress },
                );
            } else if progress.unfetched == Unfetched::Likely {
                gap = Some(Delivery::Expired(0..=progress.confirmed));
            }
        }
        state.looked = revision;
        self.progressed.notify_waiters();
        gap
    }

    /// The last revision whose subscribers already expect the messages of this member, if there are such.
    pub(super) fn owed_by(&self, node: NodeId) -> Option<u64> {
        let state = self.state();
        let member = state.members.get(&node)?;
        Some(member.confirmed.max(member.skipped)).filter(|owed| *owed > state.emptied)
    }

    /// The revisions whose subscribers have begun during an outage of this member, which doesn't know their topics yet.
    pub(super) fn unknown_to(&self, node: NodeId) -> Option<RangeInclusive<u64>> {
        let state = self.state();
        let member = state.members.get(&node).filter(|member| member.failure.is_some())?;
        Some(member.confirmed + 1..=member.skipped).filter(|revisions| !revisions.is_empty())
    }

    /// Begins again with a member that has no mailbox. Returns whether there is any topic.
    pub(super) fn tell_anew(&self, node: NodeId) -> bool {
        let TopicState { counts, members, .. } = &mut *self.state();
        if let Some(member) = members.get_mut(&node) {
            member.untold = counts.keys().cloned().collect();
        }
        !counts.is_empty()
    }

    /// Takes the next changes for a member. `only_removals`: it has no room for more.
    pub(super) fn take_changes(&self, node: NodeId, only_removals: bool) -> Option<Changes> {
        let TopicState { counts, members, revision, .. } = &mut *self.state();
        let member = members.get_mut(&node)?;
        let taken = member.untold.extract_if(.., |topic| !only_removals || !counts.contains_key(topic));
        let with_count = |topic| {
            let count = counts.get(&topic).copied().unwrap_or(0);
            (topic, count)
        };
        let topics = taken.take(MAX_TOPICS).map(with_count).collect();
        let is_complete = member.untold.is_empty();
        Some(Changes {
            topics,
            revision: if is_complete { *revision } else { member.confirmed },
            is_complete,
            is_urgent: member.confirmed < *revision,
        })
    }

    pub(super) fn note_told(&self, node: NodeId, changes: &Changes) {
        let mut state = self.state();
        let Some(member) = state.members.get_mut(&node).filter(|_| changes.is_complete) else { return };
        member.was_absent = member.absent_since.is_some();
        if (changes.revision, None) != (member.confirmed, member.failure.take()) {
            member.confirmed = changes.revision;
            self.progressed.notify_waiters();
        }
    }

    /// Notes that a member may not have got these changes.
    pub(super) fn note_failed(&self, node: NodeId, changes: Vec<(Topic, u32)>, why: Error) {
        let TopicState { members, looked, .. } = &mut *self.state();
        if let Some(member) = members.get_mut(&node) {
            if member.is_suspect {
                member.skipped = *looked;
            }
            if member.unfetched == Unfetched::Unlikely {
                member.unfetched = Unfetched::Likely;
            }
            member.untold.extend(changes.into_iter().map(|(topic, _)| topic));
            member.failure = Some(why);
            self.progressed.notify_waiters();
        }
    }

    /// Notes that a member has ended a call itself. If a request was waiting there, the member has taken no message.
    pub(super) fn note_hang_up(&self, node: NodeId) {
        if let Some(member) =
            self.state().members.get_mut(&node).filter(|it| it.unfetched == Unfetched::Unlikely)
        {
            member.unfetched = Unfetched::None;
        }
    }

    /// Notes the answer to a request with these changes. Only a wait in vain shows that messages have stopped flowing,
    /// and only an answer that `is_empty_and_fresh`.
    pub(super) fn note_answer(&self, node: NodeId, changes: &Changes, is_empty_and_fresh: bool) {
        if let Some(MemberProgress { unfetched, .. }) = self.state().members.get_mut(&node) {
            let is_likely = !is_empty_and_fresh || *unfetched == Unfetched::Likely && !changes.may_wait();
            *unfetched = if is_likely { Unfetched::Likely } else { Unfetched::Unlikely };
        }
    }

    /// Notes that a mailbox gets no more messages. Returns whether it was likely to have some.
    pub(super) fn note_mailbox_end(&self, node: NodeId) -> bool {
        self.state()
            .members
            .get_mut(&node)
            .is_some_and(|it| std::mem::take(&mut it.unfetched) == Unfetched::Likely)
    }

    /// Waits until a member has something new to confirm.
    pub(super) async fn news_for(&self, node: NodeId) {
        loop {
            let changed = self.changed.notified();
            if self.state().has_news_for(node) {
                return;
            }
            changed.await;
        }
    }
}

impl TopicState {
    pub(super) fn is_empty(&self) -> bool {
        self.counts.is_empty()
    }

    fn has_news_for(&self, node: NodeId) -> bool {
        self.members.get(&node).is_some_and(|member| member.confirmed < self.revision)
    }
}
