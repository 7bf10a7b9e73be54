//! Clients that wait for the elements of a collection.
//!
//! **Method.** They wait in the leader's memory, in the order in which they began. Each element wakes one of them, which
//! then sends an ordinary command to take it. Until then the element is *promised*, and wakes nobody else. Nothing but
//! fairness depends on this: after a change of leader they ask again, and have the same places.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::contention::begin_turns;
use super::{Group, Shared};
use crate::replication::Refusal;
use crate::state_machine::collection::Outline;
use crate::state_machine::{Key, Want};
use crate::time::Timestamp;

/// Longest promise: its client may be gone.
const PROMISE: Duration = Duration::from_secs(1);
/// Maximum number of clients of one group that wait.
const MAX_WAITING: usize = 16 * 1024;

/// See [`Watch::Elements`](crate::state_machine::Watch::Elements).
type Place = (u64, u32);

/// All who wait in one partition.
#[derive(Debug, Default)]
pub(crate) struct Takers {
    lines: BTreeMap<Key, Line>,
    // Invariant: exactly the requests that wait in the lines.
    by_tag: BTreeMap<u64, (Key, Place)>,
}

#[derive(Debug, Default)]
struct Line {
    /// Each with the tag of its request.
    waiting: BTreeMap<Place, (u64, Want)>,
    /// To whom, and until when. Oldest first.
    promised: VecDeque<(Place, Timestamp)>,
    /// Of the collection, at the last look.
    length: usize,
}

impl Line {
    fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.promised.is_empty()
    }

    /// Whether the oldest promise was not kept.
    fn is_overdue(&self, now: Timestamp) -> bool {
        self.promised.front().is_some_and(|(_, until)| *until <= now)
    }
}

impl Takers {
    pub(super) fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    pub(super) fn has_promises(&self) -> bool {
        self.lines.values().any(|line| !line.promised.is_empty())
    }

    /// A client begins to wait, or has ended. Returns the tags of the requests to answer now.
    pub(crate) fn ask(
        &mut self,
        tag: u64,
        (key, place, want): (&Key, Place, Option<Want>),
        holds: Option<Outline>,
        now: Timestamp,
    ) -> Vec<u64> {
        let line = self.lines.entry(key.clone()).or_default();
        line.promised.retain(|(other, _)| *other != place);
        let mut answered = Vec::from_iter(line.waiting.remove(&place).map(|(earlier, _)| earlier));
        for earlier in &answered {
            self.by_tag.remove(earlier);
        }
        match want.filter(|want| holds.is_none_or(|holds| holds.kind == want.kind())) {
            Some(want) => {
                line.waiting.insert(place, (tag, want));
                self.by_tag.insert(tag, (key.clone(), place));
            }
            None => answered.push(tag),
        }
        answered.extend(self.wake(key, holds, now));
        answered
    }

    /// A key may have changed. Returns the tags of those who go on.
    pub(crate) fn wake(&mut self, key: &Key, holds: Option<Outline>, now: Timestamp) -> Vec<u64> {
        let Some(line) = self.lines.get_mut(key) else { return Vec::new() };
        let length = holds.map_or(0, |holds| holds.length);
        // Most likely, those who were woken have taken them.
        let taken = std::mem::replace(&mut line.length, length).saturating_sub(length);
        line.promised.drain(..taken.min(line.promised.len()));
        // If one of them is gone, so may be those behind it.
        let is_broken = line.is_overdue(now);
        if is_broken {
            line.promised.clear();
        }
        let mut woken = Vec::new();
        if let Some(holds) = holds {
            for (place, (tag, want)) in &line.waiting {
                match *want {
                    Want::After(id) if holds.last_id > Some(id) => {}
                    Want::Element(_) if line.promised.len() >= length => break,
                    Want::Element(kind) if kind == holds.kind && is_broken => {}
                    Want::Element(kind) if kind == holds.kind => {
                        line.promised.push_back((*place, now + PROMISE));
                    }
                    _ => continue,
                }
                woken.push(*tag);
            }
        }
        for (_, place) in woken.iter().filter_map(|tag| self.by_tag.remove(tag)) {
            line.waiting.remove(&place);
        }
        if line.is_empty() {
            self.lines.remove(key);
        }
        woken
    }

    /// The keys with a promise that was not kept.
    fn overdue(&self, now: Timestamp) -> Vec<Key> {
        self.lines.iter().filter(|(_, line)| line.is_overdue(now)).map(|(key, _)| key.clone()).collect()
    }

    pub(crate) fn cancel(&mut self, tag: u64) {
        let Some((key, place)) = self.by_tag.remove(&tag) else { return };
        let Some(line) = self.lines.get_mut(&key) else { return };
        line.waiting.remove(&place);
        if line.is_empty() {
            self.lines.remove(&key);
        }
    }

    /// Forgets all. Returns the tags of those who waited.
    pub(super) fn close(&mut self) -> impl Iterator<Item = u64> + use<> {
        std::mem::take(self).by_tag.into_keys()
    }
}

impl Group {
    /// Answers [`Watch::Elements`](crate::state_machine::Watch::Elements).
    pub(super) fn wait_for_elements(
        &mut self,
        tag: u64,
        asked: (&Key, Place, Option<Want>),
        shared: &mut Shared,
    ) {
        let (key, _, want) = asked;
        match &mut self.lead {
            None => shared.refuse(tag, Refusal::NotLeader { leader: None }),
            Some(lead) if want.is_some() && lead.takers.by_tag.len() >= MAX_WAITING => {
                shared.refuse(tag, Refusal::Overloaded);
            }
            Some(lead) => {
                begin_turns(lead.takers.ask(tag, asked, self.machine.outline(key), shared.now), shared);
            }
        }
    }

    /// Wakes those who wait at a key, as far as it has elements for them.
    pub(super) fn wake_takers(&mut self, key: &Key, shared: &mut Shared) {
        if let Some(lead) = self.lead.as_mut().filter(|lead| lead.takers.lines.contains_key(key)) {
            begin_turns(lead.takers.wake(key, self.machine.outline(key), shared.now), shared);
        }
    }

    /// Gives to others what was promised too long ago.
    pub(super) fn end_promises(&mut self, shared: &mut Shared) {
        for key in self.lead.as_ref().map(|lead| lead.takers.overdue(shared.now)).unwrap_or_default() {
            self.wake_takers(&key, shared);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state_machine::logged::Kind;

    const NOW: Timestamp = Timestamp::ZERO;
    const NOBODY: [u64; 0] = [];

    fn list(length: usize) -> Option<Outline> {
        (length > 0).then_some(Outline { kind: Kind::List, length, last_id: None })
    }

    /// The tag of a request is the time since which its client waits.
    fn wait(takers: &mut Takers, since: u64, length: usize) -> Vec<u64> {
        takers.ask(since, (&"k".into(), (since, 0), Some(Want::Element(Kind::List))), list(length), NOW)
    }

    #[test]
    fn each_element_wakes_the_one_who_has_waited_longest() {
        let (mut takers, key) = (Takers::default(), "k".into());
        for since in [3, 1, 2, 4] {
            assert_eq!(wait(&mut takers, since, 0), NOBODY);
        }
        assert_eq!(takers.wake(&key, list(1), NOW), [1]);
        assert_eq!(wait(&mut takers, 5, 1), NOBODY, "the element is promised");
        assert_eq!(takers.wake(&key, list(3), NOW), [2, 3]);
        assert_eq!(takers.wake(&key, list(2), NOW), NOBODY);
        assert_eq!(
            takers.ask(9, (&key, (2, 0), None), list(2), NOW),
            [9, 4],
            "what it leaves goes to the next"
        );
        takers.cancel(5);
        assert_eq!(takers.wake(&key, list(0), NOW), NOBODY);
        assert!(takers.is_empty() && takers.by_tag.is_empty());
    }

    #[test]
    fn clients_that_are_gone_hold_up_the_others_only_once() {
        let (mut takers, key) = (Takers::default(), Key::from("k"));
        for since in 1..=3 {
            wait(&mut takers, since, 0);
        }
        assert_eq!(takers.wake(&key, list(1), NOW), [1]);
        assert_eq!(takers.overdue(NOW + PROMISE), std::slice::from_ref(&key));
        assert_eq!(takers.wake(&key, list(1), NOW + PROMISE), [2, 3]);
    }
}
