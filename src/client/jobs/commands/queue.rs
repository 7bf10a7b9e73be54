//! Chooses the next record for a command, and the member that runs it. Pure: the caller reports what happens, and when.
//!
//! **Problem.** A failure doesn't tell whether the record or the machine is bad. A broken machine fails quickly, and so
//! would take most of the input. To repeat every failure elsewhere would double the work and its side effects.
//!
//! **Method.** A failure stays *in doubt* at its member. If that member then succeeds with a later record, the failed
//! record is to blame. If it goes on failing, or has nothing more to run, another member tries the record. A success
//! there *rests* the first member: it gets one record now and then, until one succeeds.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use super::journal::Entry;
use crate::jobs::coordinator::REST;
use crate::jobs::limits::MAX_SLOTS;
use roundtable_core::id::NodeId;
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_wire::{Callers, Capacity};

/// Time between two questions to a member that offers no such command: it may restart with one.
const ASK_INTERVAL: Duration = Duration::from_secs(5);
/// While so many records wait for another attempt, no new one begins.
const MAX_WAITING_AGAIN: usize = 256;
/// Most attempts at a record that fail or are lost. The record may be what ends its members.
const MAX_ATTEMPTS: usize = 3;
/// After so many failures in a row, a member gets no new records until others have tried the failed ones.
const SUSPECT_AFTER: u32 = 3;
/// Time between two records for such a member, and for one that rests.
pub(super) const PROBE_INTERVAL: Duration = Duration::from_secs(30);

/// A record, and what has happened to it.
#[derive(Debug, Default)]
pub(super) struct Task {
    /// Its position in the input.
    pub(super) number: usize,
    pub(super) record: Bytes,
    /// How its last attempt has ended, with the output.
    pub(super) last: Box<(Entry, Bytes)>,
    failed_on: Vec<NodeId>,
    /// One member for each attempt without an answer.
    lost_on: Vec<NodeId>,
    /// The number of attempts of all records, when its own began or failed.
    since: u64,
}

impl Task {
    /// Its attempts that have failed or were lost.
    pub(super) fn attempts(&self) -> usize {
        self.failed_on.len() + self.lost_on.len()
    }

    fn may_end_members(&self) -> bool {
        self.lost_on.len() + 1 >= MAX_ATTEMPTS
    }
}

/// What the results of a member say about it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Standing {
    #[default]
    Unproven,
    Sound,
    Resting,
}

#[derive(Debug, Default)]
struct Member {
    /// Its slots and callers. `None`: it gets no records, and is asked again.
    offer: Option<(u32, Callers)>,
    ask_at: Timestamp,
    running: u32,
    /// Other jobs had all its slots at its last answer.
    is_busy: bool,
    /// It runs a record that may end it. A second such record would share the blame.
    is_at_risk: bool,
    standing: Standing,
    failures_in_a_row: u32,
    probe_at: Timestamp,
    in_doubt: Vec<Task>,
}

impl Member {
    fn is_suspect(&self) -> bool {
        self.standing == Standing::Resting || self.failures_in_a_row >= SUSPECT_AFTER
    }

    fn takes_records(&self, now: Timestamp) -> bool {
        !self.is_suspect() || self.running == 0 && now >= self.probe_at
    }
}

/// What the caller has to do.
#[derive(Debug)]
pub(super) enum Step {
    /// Send the record to the member, and report the answer.
    Run(NodeId, Callers, Task),
    /// The record has failed for good.
    Fail(Task),
}

/// The records that wait, and the members.
#[derive(Debug, Default)]
pub(super) struct Queue {
    members: VecMap<NodeId, Member>,
    /// Records without an attempt, in the order of the input.
    new: VecDeque<(usize, Bytes)>,
    again: VecDeque<Task>,
    failed: VecDeque<Task>,
    attempts: u64,
    /// Members that have not told their offer yet. A failed record waits for them.
    awaited: Vec<NodeId>,
}

impl Queue {
    pub(super) fn await_offers(&mut self, nodes: &[NodeId]) {
        self.awaited = nodes.to_vec();
    }

    pub(super) fn add(&mut self, number: usize, record: Bytes) {
        self.new.insert(self.new.partition_point(|(other, _)| *other < number), (number, record));
    }

    pub(super) fn needs_records(&self) -> bool {
        self.new.len() < 2
    }

    /// Whether to ask a member for its capacity now.
    pub(super) fn should_ask(&mut self, node: NodeId, now: Timestamp) -> bool {
        let member = self.member(node);
        let is_due = member.offer.is_none() && now >= member.ask_at;
        if is_due {
            member.ask_at = now + ASK_INTERVAL;
        }
        is_due
    }

    pub(super) fn told(&mut self, node: NodeId, Capacity { slots, offered_to }: Capacity) {
        self.awaited.retain(|other| *other != node);
        self.member(node).offer = offered_to.map(|callers| (slots.clamp(1, MAX_SLOTS), callers));
    }

    /// Whether a record runs, or one of these members offers the command.
    pub(super) fn can_go_on(&self, linked: &[NodeId]) -> bool {
        self.members.values().any(|member| member.running > 0) || self.offering(linked).next().is_some()
    }

    /// The next step, with these members.
    pub(super) fn next(&mut self, linked: &[NodeId], now: Timestamp) -> Option<Step> {
        let step = |queue: &mut Self| queue.next_failure(linked).or_else(|| queue.next_attempt(linked, now));
        step(self).or_else(|| {
            for member in self.members.values_mut().filter(|it| it.running == 0 || it.is_suspect()) {
                self.again.extend(member.in_doubt.drain(..));
            }
            step(self)
        })
    }

    /// Returns the members that rest from now on, because the record had failed there.
    pub(super) fn succeeded(&mut self, node: NodeId, task: &Task) -> Vec<NodeId> {
        let member = self.ended(node, task);
        member.standing = Standing::Sound;
        member.failures_in_a_row = 0;
        // A record that began before a failure says nothing about it: the machine may have broken in between.
        let bad: Vec<_> = member.in_doubt.extract_if(.., |failed| failed.since < task.since).collect();
        self.failed.extend(bad);
        let begins_to_rest = |node: &NodeId| {
            let member = self.member(*node);
            member.failures_in_a_row > 0
                && std::mem::replace(&mut member.standing, Standing::Resting) != Standing::Resting
        };
        task.failed_on.iter().copied().filter(begins_to_rest).collect()
    }

    /// The command has failed, or could not start.
    pub(super) fn failed(&mut self, node: NodeId, mut task: Task, linked: &[NodeId], now: Timestamp) {
        let member = self.ended(node, &task);
        member.failures_in_a_row += 1;
        member.probe_at = now + PROBE_INTERVAL;
        let is_sound = member.standing == Standing::Sound && !member.is_suspect();
        task.failed_on.push(node);
        task.since = self.attempts;
        match task.failed_on.len() {
            1 if !self.is_hopeless(&task, linked) => self.member(node).in_doubt.push(task),
            _ if is_sound => self.failed.push_back(task),
            _ => self.again.push_back(task),
        }
    }

    /// The command may have run, but there is no result.
    pub(super) fn lost(&mut self, node: NodeId, mut task: Task) {
        self.ended(node, &task);
        task.lost_on.push(node);
        self.again.push_back(task);
    }

    /// The member has not taken the record.
    pub(super) fn returned(&mut self, node: NodeId, task: Task) {
        self.ended(node, &task).is_busy = true;
        if task.attempts() == 0 { self.add(task.number, task.record) } else { self.again.push_front(task) }
    }

    /// Gives a member no records for a moment. It may come back with another offer.
    pub(super) fn pause(&mut self, node: NodeId, now: Timestamp) {
        let member = self.member(node);
        member.offer = None;
        member.ask_at = now + REST;
    }

    /// Gives a member no more records.
    pub(super) fn exclude(&mut self, node: NodeId) {
        let member = self.member(node);
        member.offer = None;
        member.ask_at = Timestamp::NEVER;
    }

    /// Takes a waiting record, which will not run.
    pub(super) fn give_up(&mut self) -> Option<Task> {
        self.again.pop_front().or_else(|| self.take_new(0))
    }

    fn member(&mut self, node: NodeId) -> &mut Member {
        self.members.entry(node).or_default()
    }

    fn offering(&self, linked: &[NodeId]) -> impl Iterator<Item = (NodeId, &Member)> {
        linked
            .iter()
            .filter_map(|node| Some((*node, self.members.get(node).filter(|it| it.offer.is_some())?)))
    }

    /// The members whose result would tell something new about a record.
    fn judges(&self, task: &Task, linked: &[NodeId]) -> impl Iterator<Item = (NodeId, &Member)> {
        self.offering(linked)
            .filter(|(node, it)| it.standing != Standing::Resting && !task.failed_on.contains(node))
    }

    fn is_hopeless(&self, task: &Task, linked: &[NodeId]) -> bool {
        // Other jobs may keep a member busy for hours. Only a failure that proves nothing is worth that wait.
        let is_doubted =
            |node: &NodeId| self.members.get(node).is_some_and(|it| it.standing != Standing::Sound);
        let waits = matches!(&task.failed_on[..], [node] if is_doubted(node));
        task.attempts() >= MAX_ATTEMPTS
            || !task.failed_on.is_empty()
                && self.awaited.is_empty()
                && !self.judges(task, linked).any(|(_, it)| waits || !it.is_busy)
    }

    fn next_failure(&mut self, linked: &[NodeId]) -> Option<Step> {
        let task = match self.again.iter().position(|task| self.is_hopeless(task, linked)) {
            Some(at) => self.again.remove(at),
            None => self.failed.pop_front(),
        }?;
        for node in &task.failed_on {
            let member = self.member(*node);
            member.failures_in_a_row = 0;
            // No other member is left, so a rest would only stall the job.
            if member.standing == Standing::Resting && task.attempts() == 1 {
                member.standing = Standing::Unproven;
            }
        }
        Some(Step::Fail(task))
    }

    /// Whether a member should repeat a record. A broken member is always free, and must not use up the attempts, so
    /// the record waits for a better one.
    fn fits(&self, task: &Task, (node, member): (NodeId, &Member), linked: &[NodeId]) -> bool {
        let rank = |(node, it): (NodeId, &Member)| {
            (it.standing == Standing::Resting, it.is_busy, it.failures_in_a_row, task.lost_on.contains(&node))
        };
        !(task.failed_on.contains(&node) || member.is_at_risk && task.may_end_members())
            && self.judges(task, linked).all(|other| rank(other) >= rank((node, member)))
    }

    fn next_attempt(&mut self, linked: &[NodeId], now: Timestamp) -> Option<Step> {
        let has_slot = |member: &Member| member.offer.is_some_and(|(slots, _)| member.running < slots);
        let mut free: Vec<_> = self.offering(linked).filter(|(_, member)| has_slot(member)).collect();
        free.sort_by_key(|(_, member)| (member.is_busy, member.running));
        let has_new = !self.new.is_empty() && self.again.len() < MAX_WAITING_AGAIN;
        let (node, is_busy, again) = free.into_iter().find_map(|(node, member)| {
            let again = self.again.iter().position(|task| self.fits(task, (node, member), linked));
            (again.is_some() || has_new && member.takes_records(now)).then_some((node, member.is_busy, again))
        })?;
        // The output waits for the first record, so a busy member leaves it to one that will run it.
        let leaves_first = is_busy
            && self.new.len() > 1
            && self.offering(linked).any(|(_, other)| !other.is_busy && !other.is_suspect());
        let task = match again {
            Some(at) => self.again.remove(at),
            None => self.take_new(leaves_first.into()),
        }?;
        self.attempts += 1;
        let task = Task { since: self.attempts, ..task };
        let member = self.member(node);
        member.running += 1;
        member.is_at_risk |= task.may_end_members();
        Some(Step::Run(node, member.offer?.1, task))
    }

    fn take_new(&mut self, at: usize) -> Option<Task> {
        self.new.remove(at).map(|(number, record)| Task { number, record, ..Task::default() })
    }

    /// Frees the slot of an attempt.
    fn ended(&mut self, node: NodeId, task: &Task) -> &mut Member {
        let member = self.member(node);
        member.running -= 1;
        member.is_busy = false;
        member.is_at_risk &= !task.may_end_members();
        member
    }
}
