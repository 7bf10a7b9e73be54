//! Blocked clients: those that wait for the elements of a collection, as with `BLPOP`.
//!
//! **Method.** Clients wait in the leader's memory, in the order in which they began. Each element wakes one of them, which
//! then sends an ordinary command to take it. Until then the element is *reserved*, and wakes no other client. Nothing
//! but fairness depends on this: after a change of leader, the clients ask again, and have the same queue positions.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::GroupContext;
use crate::Refusal;
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::time::Timestamp;
use roundtable_state_machine::collection::Outline;
use roundtable_state_machine::{Key, StateMachine, Want};

/// How long an element is reserved for a client that was woken. The client may be gone.
const RESERVED_FOR: Duration = Duration::from_secs(1);
/// Maximum number of clients of one group that wait.
const MAX_WAITING: usize = 16 * 1024;

/// See [`Watch::Elements`](roundtable_state_machine::Watch::Elements).
type QueuePosition = (u64, u32);

/// The blocked clients of one partition.
#[derive(Debug, Default)]
pub struct BlockedClients {
    queues: BTreeMap<Key, BlockedQueue>,
    // Invariant: exactly the requests that wait in the queues, each with its key and position.
    by_request: BTreeMap<u64, (Key, QueuePosition)>,
}

/// The blocked clients of one key.
#[derive(Debug, Default)]
struct BlockedQueue {
    /// By position: the id of the request, and what it waits for.
    waiting: BTreeMap<QueuePosition, (u64, Want)>,
    /// The clients for which an element is reserved, and until when. Oldest first.
    reserved: VecDeque<(QueuePosition, Timestamp)>,
    /// The length of the collection at the last wake.
    length: usize,
}

impl BlockedQueue {
    fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.reserved.is_empty()
    }

    /// Whether the oldest reservation has expired.
    fn is_overdue(&self, now: Timestamp) -> bool {
        self.reserved.front().is_some_and(|(_, until)| *until <= now)
    }
}

impl BlockedClients {
    pub(super) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    pub(super) fn has_reservations(&self) -> bool {
        self.queues.values().any(|queue| !queue.reserved.is_empty())
    }

    pub(super) fn len(&self) -> usize {
        self.by_request.len()
    }

    pub(super) fn check_invariants(&self) -> Checked {
        let waiting = |key, position| self.queues.get(key)?.waiting.get(position).map(|(request, _)| request);
        ensure!(
            self.by_request.len() == self.queues.values().map(|queue| queue.waiting.len()).sum::<usize>()
        );
        ensure!(
            self.by_request.iter().all(|(request, (key, position))| waiting(key, position) == Some(request))
        );
        Ok(())
    }

    /// Queues a client at a key, or removes it if `want` is `None`. Returns the ids of the requests to answer now.
    pub fn ask(
        &mut self,
        request: u64,
        (key, position, want): (&Key, QueuePosition, Option<Want>),
        holds: Option<Outline>,
        now: Timestamp,
    ) -> Vec<u64> {
        let queue = self.queues.entry(key.clone()).or_default();
        queue.reserved.retain(|(other, _)| *other != position);
        let mut answered = Vec::from_iter(queue.waiting.remove(&position).map(|(earlier, _)| earlier));
        for earlier in &answered {
            self.by_request.remove(earlier);
        }
        match want.filter(|want| holds.is_none_or(|holds| holds.kind == want.kind())) {
            Some(want) => {
                queue.waiting.insert(position, (request, want));
                self.by_request.insert(request, (key.clone(), position));
            }
            None => answered.push(request),
        }
        answered.extend(self.wake(key, holds, now));
        answered
    }

    /// A key may have changed. Returns the ids of the requests to answer now.
    pub fn wake(&mut self, key: &Key, holds: Option<Outline>, now: Timestamp) -> Vec<u64> {
        let Some(queue) = self.queues.get_mut(key) else { return Vec::new() };
        let length = holds.map_or(0, |holds| holds.length);
        // The clients that were woken have most likely taken the missing elements.
        let taken = std::mem::replace(&mut queue.length, length).saturating_sub(length);
        queue.reserved.drain(..taken.min(queue.reserved.len()));
        // If one client is gone, the next may be gone too: wake all, so that they cause only one delay.
        let is_broken = queue.is_overdue(now);
        if is_broken {
            queue.reserved.clear();
        }
        let mut woken = Vec::new();
        if let Some(holds) = holds {
            for (position, (request, want)) in &queue.waiting {
                match *want {
                    Want::After(id) if holds.last_id > Some(id) => {}
                    Want::Element(_) if queue.reserved.len() >= length => break,
                    Want::Element(kind) if kind == holds.kind && is_broken => {}
                    Want::Element(kind) if kind == holds.kind => {
                        queue.reserved.push_back((*position, now + RESERVED_FOR));
                    }
                    _ => continue,
                }
                woken.push(*request);
            }
        }
        for (_, position) in woken.iter().filter_map(|request| self.by_request.remove(request)) {
            queue.waiting.remove(&position);
        }
        if queue.is_empty() {
            self.queues.remove(key);
        }
        woken
    }

    /// The keys with an expired reservation.
    fn overdue(&self, now: Timestamp) -> Vec<Key> {
        self.queues.iter().filter(|(_, queue)| queue.is_overdue(now)).map(|(key, _)| key.clone()).collect()
    }

    /// Takes a request out of its queue, if it is in one.
    pub fn cancel(&mut self, request: u64) {
        let Some((key, position)) = self.by_request.remove(&request) else { return };
        let Some(queue) = self.queues.get_mut(&key) else { return };
        queue.waiting.remove(&position);
        if queue.is_empty() {
            self.queues.remove(&key);
        }
    }

    /// Forgets all clients. Returns the ids of their requests.
    pub(super) fn close(&mut self) -> impl Iterator<Item = u64> + use<> {
        std::mem::take(self).by_request.into_keys()
    }

    /// Answers [`Watch::Elements`](roundtable_state_machine::Watch::Elements).
    pub(super) fn serve(
        &mut self,
        request: u64,
        asked: (&Key, QueuePosition, Option<Want>),
        machine: &StateMachine,
        cx: &mut GroupContext,
    ) {
        let (key, _, want) = asked;
        if want.is_some() && self.by_request.len() >= MAX_WAITING {
            return cx.refuse(request, Refusal::Overloaded);
        }
        cx.wake(self.ask(request, asked, machine.outline(key), cx.now));
    }

    /// Wakes the blocked clients of a key, as far as it has elements for them.
    pub(super) fn notify(&mut self, key: &Key, machine: &StateMachine, cx: &mut GroupContext) {
        if self.queues.contains_key(key) {
            cx.wake(self.wake(key, machine.outline(key), cx.now));
        }
    }

    /// Offers other clients the elements whose reservations have expired.
    pub(super) fn end_reservations(&mut self, machine: &StateMachine, cx: &mut GroupContext) {
        for key in self.overdue(cx.now) {
            self.notify(&key, machine, cx);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_state_machine::logged::Kind;

    const NOW: Timestamp = Timestamp::ZERO;
    const NOBODY: [u64; 0] = [];

    fn list(length: usize) -> Option<Outline> {
        (length > 0).then_some(Outline { kind: Kind::List, length, last_id: None })
    }

    /// The id of a request is the time since which its client waits.
    fn wait(blocked_clients: &mut BlockedClients, since: u64, length: usize) -> Vec<u64> {
        blocked_clients.ask(
            since,
            (&"k".into(), (since, 0), Some(Want::Element(Kind::List))),
            list(length),
            NOW,
        )
    }

    #[test]
    fn each_element_wakes_the_one_who_has_waited_longest() {
        let (mut blocked_clients, key) = (BlockedClients::default(), "k".into());
        for since in [3, 1, 2, 4] {
            assert_eq!(wait(&mut blocked_clients, since, 0), NOBODY);
        }
        assert_eq!(blocked_clients.wake(&key, list(1), NOW), [1]);
        assert_eq!(wait(&mut blocked_clients, 5, 1), NOBODY, "the element is reserved");
        assert_eq!(blocked_clients.wake(&key, list(3), NOW), [2, 3]);
        assert_eq!(blocked_clients.wake(&key, list(2), NOW), NOBODY);
        assert_eq!(
            blocked_clients.ask(9, (&key, (2, 0), None), list(2), NOW),
            [9, 4],
            "what it leaves goes to the next"
        );
        blocked_clients.cancel(5);
        assert_eq!(blocked_clients.wake(&key, list(0), NOW), NOBODY);
        assert!(blocked_clients.is_empty() && blocked_clients.by_request.is_empty());
    }

    #[test]
    fn clients_that_are_gone_hold_up_the_others_only_once() {
        let (mut blocked_clients, key) = (BlockedClients::default(), Key::from("k"));
        for since in 1..=3 {
            wait(&mut blocked_clients, since, 0);
        }
        assert_eq!(blocked_clients.wake(&key, list(1), NOW), [1]);
        assert_eq!(blocked_clients.overdue(NOW + RESERVED_FOR), std::slice::from_ref(&key));
        assert_eq!(blocked_clients.wake(&key, list(1), NOW + RESERVED_FOR), [2, 3]);
    }
}
