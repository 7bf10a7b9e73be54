//! Records which keys changed recently, for clients that watch a prefix or list it at one moment. It also records how
//! they changed, for clients that listen to events.
//!
//! **Rule.** While a client watches a prefix, the leader records which keys change. A watcher names the position up to
//! which it knows all changes, and gets the present state of every key that changed after it. If the record does not
//! reach back that far, because another replica led or too much has changed, the watcher is told so, and lists the keys
//! again. So no history is replicated or stored, and the latest state of a key is never missed. While a watcher waits,
//! its position moves on with the changes of other keys, and the end of its wait tells it so.
//!
//! Listeners to events, such as Redis clients, are told every change instead, but may miss some: events that the
//! record has forgotten are lost.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::time::Duration;

use super::leader::LeaderState;
use super::{GroupContext, RawRaft};
use crate::Refusal;
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::time::Timestamp;
use roundtable_state_machine::{
    Activity, Bookmark, ChangesPage, ChangesQuery, Command, Entry, Key, KeyBytes, KeyEvent, MAX_EVENTS,
    MAX_RECORDED_KEYS, MAX_SCAN_BYTES, PartitionTime, Position, Query, QueryResult, Reply, StateMachine,
    Target,
};

/// Most bytes of the keys in the record.
const MAX_BYTES: usize = 1024 * 1024;
/// The record ends this long after the last request of a watcher.
const IDLE: Duration = Duration::from_secs(60);
/// The same for a listing, which asks several times a second. The record costs each write some time.
const IDLE_AFTER_LISTING: Duration = Duration::from_secs(10);

/// The keys that changed since the record began.
#[derive(Debug)]
pub(super) struct RecentChanges {
    /// All changes after this log index are in the record.
    from: u64,
    // Invariant: (i, k) is in `by_index` exactly when by_key[k].changed == i.
    by_index: BTreeSet<(u64, Key)>,
    by_key: BTreeMap<Key, LastChange>,
    // Invariant: bytes == sum over by_key of key.name.len().
    bytes: usize,
    events: RecentEvents,
    kept_until: Timestamp,
}

/// The log indexes of a key's last changes.
#[derive(Debug, Clone, Copy)]
struct LastChange {
    changed: u64,
    /// Of the last change that was no expiry; 0: the record has none.
    written: u64,
}

/// Every change in any database since the record began, in order, each with its log index.
#[derive(Debug, Default)]
struct RecentEvents {
    /// All events after this log index are in the record.
    from: u64,
    log: VecDeque<(u64, Key, KeyEvent)>,
    // Invariant: bytes == sum over log of key.name.len().
    bytes: usize,
}

impl RecentEvents {
    fn note(&mut self, index: u64, key: Key, event: KeyEvent) {
        self.bytes += key.name.len();
        self.log.push_back((index, key, event));
        while (self.log.len() > MAX_EVENTS || self.bytes > MAX_BYTES)
            && let Some((index, key, _)) = self.log.pop_front()
        {
            self.from = index;
            self.bytes -= key.name.len();
        }
    }

    fn after(&self, after: u64, wanted: &EventInterest) -> Vec<(Key, KeyEvent)> {
        let first = self.log.partition_point(|(index, ..)| *index <= after);
        let later = self.log.range(first..).filter(|(_, key, _)| wanted.concerns(key));
        later.map(|(_, key, event)| (key.clone(), *event)).collect()
    }
}

/// Which changes a client wants to know.
#[derive(Debug)]
pub(super) enum EventInterest {
    /// The state of the keys with this prefix.
    Keys(Vec<u8>),
    /// What happens in any database.
    AllEvents,
}

impl EventInterest {
    /// The answer that tells a watcher to start over at this position, because earlier changes are not known.
    fn begin(&self, position: Position) -> QueryResult {
        match self {
            Self::Keys(_) => QueryResult::Changes { position, changes: None },
            Self::AllEvents => QueryResult::Events { position, events: Vec::new() },
        }
    }

    fn is_prefix(&self) -> bool {
        matches!(self, Self::Keys(_))
    }

    fn concerns(&self, key: &Key) -> bool {
        match self {
            Self::Keys(prefix) => key.is_plain() && key.name.starts_with(prefix),
            Self::AllEvents => true,
        }
    }
}

/// A request that waits for the next change.
#[derive(Debug)]
pub(super) struct ChangeWait {
    pub(super) request: u64,
    wanted: EventInterest,
    /// The index after which it has changes yet to be told; `None`: none so far has concerned it.
    after: Option<u64>,
}

impl ChangeWait {
    pub(super) fn is_quiet_prefix(&self) -> bool {
        self.wanted.is_prefix() && self.after.is_none()
    }
}

impl RecentChanges {
    fn new(from: u64, kept_until: Timestamp) -> Self {
        let events = RecentEvents { from, ..RecentEvents::default() };
        Self { from, by_index: BTreeSet::new(), by_key: BTreeMap::new(), bytes: 0, events, kept_until }
    }

    pub(super) fn len(&self) -> usize {
        self.by_key.len() + self.events.log.len()
    }

    pub(super) fn check_invariants(&self) -> Checked {
        ensure!(self.by_index.len() == self.by_key.len());
        ensure!(
            self.by_index
                .iter()
                .all(|(index, key)| self.by_key.get(key).is_some_and(|last| last.changed == *index))
        );
        ensure!(self.bytes == self.by_key.keys().map(|key| key.name.len()).sum::<usize>());
        ensure!(self.events.bytes == self.events.log.iter().map(|(_, key, _)| key.name.len()).sum::<usize>());
        Ok(())
    }

    /// A key has changed.
    fn note(&mut self, index: u64, key: Key, has_expired: bool) {
        let last = self.by_key.entry(key.clone()).or_insert(LastChange { changed: 0, written: 0 });
        let before = (std::mem::replace(&mut last.changed, index), key);
        if !has_expired {
            last.written = index;
        }
        let is_new = !self.by_index.remove(&before);
        let key = before.1;
        if is_new {
            self.bytes += key.name.len();
        }
        self.by_index.insert((index, key));
        while (self.by_key.len() > MAX_RECORDED_KEYS || self.bytes > MAX_BYTES)
            && let Some((index, key)) = self.by_index.pop_first()
        {
            self.from = self.from.max(index);
            self.bytes -= key.name.len();
            self.by_key.remove(&key);
        }
    }

    /// What has changed after an index. `None`: nothing, or nothing that may be seen yet.
    fn answer(
        &self,
        wanted: &EventInterest,
        after: u64,
        now: Position,
        machine: &StateMachine,
    ) -> Option<QueryResult> {
        match wanted {
            EventInterest::Keys(_) if machine.is_between_pieces() => None,
            EventInterest::Keys(_) if after < self.from => Some(wanted.begin(now)),
            EventInterest::Keys(prefix) => {
                let (index, changes) = self.changes(prefix, after, now.index, machine);
                let position = Position { index, ..now };
                (!changes.is_empty()).then_some(QueryResult::Changes { position, changes: Some(changes) })
            }
            EventInterest::AllEvents if after < self.events.from => Some(wanted.begin(now)),
            EventInterest::AllEvents => {
                let events = self.events.after(after, wanted);
                (!events.is_empty()).then_some(QueryResult::Events { position: now, events })
            }
        }
    }

    /// The present state of the keys that changed after an index, and the index up to which that is all. At most about
    /// [`MAX_SCAN_BYTES`].
    fn changes(
        &self,
        prefix: &[u8],
        after: u64,
        applied: u64,
        machine: &StateMachine,
    ) -> (u64, Vec<(KeyBytes, Option<Entry>)>) {
        let mut changes = Vec::new();
        let mut bytes = 0;
        let mut last = after;
        let later = self.after(after, None).filter(|(_, key)| key.is_plain() && key.name.starts_with(prefix));
        for (index, Key { name: key, .. }) in later {
            // The keys of one index belong together: the next request begins after it.
            if bytes > MAX_SCAN_BYTES && *index > last {
                return (last, changes);
            }
            // Beyond the limit, large collections come without elements: one entry of the log can change many.
            let key_of = key.clone();
            let query = if bytes > MAX_SCAN_BYTES {
                Query::GetIn { key: key_of.into() }
            } else {
                Query::Get { key: key_of }
            };
            let entry = match machine.query(&query) {
                QueryResult::Entry(entry) => entry,
                _ => None,
            };
            bytes += key.len() + entry.as_ref().map_or(0, |entry| entry.value.len());
            changes.push((KeyBytes::from(key.as_slice()), entry));
            last = *index;
        }
        (applied, changes)
    }

    /// The changes after an index. With a key, also those at that index which follow the key.
    fn after(&self, index: u64, key: Option<&Key>) -> impl Iterator<Item = &(u64, Key)> {
        let first = match key {
            Some(key) => Bound::Excluded((index, key.clone())),
            None => Bound::Included((index.saturating_add(1), Key::default())),
        };
        self.by_index.range((first, Bound::Unbounded))
    }

    /// What has changed for a listing, up to about [`MAX_SCAN_BYTES`].
    fn page(
        &self,
        query: &ChangesQuery,
        now: Position,
        machine: &StateMachine,
        time: PartitionTime,
    ) -> ChangesPage {
        let mut page = ChangesPage::unknown(now);
        let is_known = |Bookmark { position, key }: &&Bookmark| {
            position.term == now.term
                && (self.from < position.index || (self.from == position.index && key.is_none()))
        };
        let Some(after) = query.after.as_ref().filter(is_known) else { return page };
        let mut is_busy = after.key.is_some()
            || (machine.has_prepared(&query.selection) && !planted(Mutation::ListingIgnoresPrepared));
        let later = self.after(after.position.index, after.key.as_ref());
        let mut later = later.filter(|(_, key)| query.selection.contains(key.database, &key.name)).peekable();
        let mut bytes = 0;
        while let Some((index, key)) = later.next() {
            let entry = machine.listed(key, query.with_values, time);
            bytes += key.name.len() + entry.as_ref().map_or(0, |entry| entry.value.len());
            page.changes.push((key.clone(), entry));
            is_busy |= self.by_key[key].written > after.position.index;
            if bytes > MAX_SCAN_BYTES && later.peek().is_some() {
                page.bookmark =
                    Bookmark { position: Position { index: *index, ..now }, key: Some(key.clone()) };
                is_busy = true;
                break;
            }
        }
        page.activity = if is_busy { Activity::Busy } else { Activity::Quiet };
        page
    }
}

impl LeaderState {
    /// Ends the record: more has changed than it can hold. Its watchers list the keys again.
    pub(super) fn forget_changes(&mut self, index: u64, cx: &mut GroupContext) {
        self.recent = None;
        for ChangeWait { request, wanted, .. } in self.waits.change_waits.drain(..) {
            // No record begins at this position, so the next request is told to begin again, too.
            let answer = wanted.begin(Position { term: 0, index });
            cx.answer(request, answer);
        }
    }

    /// Records the keys that the entry at `index` has changed, and answers their watchers. After the last piece of a
    /// transaction, those of prefixes learn what all its pieces have changed.
    fn note_changes(
        &mut self,
        index: u64,
        keys: Vec<(Key, KeyEvent)>,
        is_last_piece: bool,
        machine: &StateMachine,
        cx: &mut GroupContext,
    ) {
        let Some(recent) = &mut self.recent else { return };
        if self.waits.change_waits.is_empty() && cx.now > recent.kept_until {
            self.recent = None;
            return;
        }
        let is_due = |wait: &mut ChangeWait| {
            (is_last_piece && wait.wanted.is_prefix() && wait.after.is_some())
                || keys.iter().any(|(key, _)| wait.wanted.concerns(key))
        };
        let due: Vec<ChangeWait> = self.waits.change_waits.extract_if(.., is_due).collect();
        // So many keys would only push each other out.
        if keys.len() > MAX_RECORDED_KEYS {
            recent.from = index;
        }
        for (key, event) in keys {
            if recent.from < index {
                recent.note(index, key.clone(), event == KeyEvent::Expired);
            }
            recent.events.note(index, key, event);
        }
        let now = Position { term: self.term, index };
        for wait in due {
            // If so much has changed at once that the record does not reach back to `after`, the answer says so.
            let after = wait.after.unwrap_or(index - 1);
            match recent.answer(&wait.wanted, after, now, machine) {
                None if wait.wanted.is_prefix() => {
                    let after = machine.is_between_pieces().then_some(after);
                    self.waits.change_waits.push(ChangeWait { after, ..wait });
                }
                answer => cx.answer(wait.request, answer.unwrap_or_else(|| wait.wanted.begin(now))),
            }
        }
    }

    /// Applies a command, and records the keys that it changes.
    pub(super) fn apply_recorded(
        &mut self,
        index: u64,
        command: Command,
        machine: &mut StateMachine,
        cx: &mut GroupContext,
    ) -> Reply {
        if matches!(command.operation.effect().target, Target::Imported(_) | Target::AllKeys(_)) {
            let reply = machine.apply(index, command);
            self.forget_changes(index, cx);
            return reply;
        }
        let due: BTreeSet<_> = machine.keys_due(command.time).collect();
        // What is due is gone before the operation begins.
        let find = |key: &Key| machine.find(key).filter(|_| !due.contains(key));
        let keys = machine.changed_by(&command.operation).into_iter();
        let before: Vec<_> = keys.map(|(key, event)| (find(&key), key, event)).collect();
        let mut changed: Vec<_> = due.into_iter().map(|key| (key, KeyEvent::Expired)).collect();
        let was_between_pieces = machine.is_between_pieces();
        let (reply, corrected) = machine.apply_with_events(index, command);
        let corrected: BTreeMap<_, _> = corrected.into_iter().collect();
        for (was, key, event) in before {
            let is = machine.find(&key);
            if is != was {
                let event = corrected.get(&key).copied().or(event);
                let event = is.map_or(KeyEvent::Deleted, |(_, kind)| event.unwrap_or(KeyEvent::Set(kind)));
                changed.push((key, event));
            }
        }
        let is_last_piece = was_between_pieces && !machine.is_between_pieces();
        if !changed.is_empty() || is_last_piece {
            self.note_changes(index, changed, is_last_piece, machine, cx);
        }
        reply
    }

    /// Begins a record unless there is one, and keeps it at least until this time.
    fn keep_record(&mut self, applied: u64, until: Timestamp) -> &RecentChanges {
        let recent = self.recent.get_or_insert_with(|| RecentChanges::new(applied, until));
        recent.kept_until = recent.kept_until.max(until);
        recent
    }

    /// Tells a listing what has changed. `time` is the partition's.
    pub(super) fn changes_page(
        &mut self,
        query: &ChangesQuery,
        applied: u64,
        machine: &StateMachine,
        time: PartitionTime,
        now: Timestamp,
    ) -> ChangesPage {
        let position = Position { term: self.term, index: applied };
        self.keep_record(applied, now + IDLE_AFTER_LISTING).page(query, position, machine, time)
    }

    /// Answers a watcher of all changes, at once or at the next one.
    pub(super) fn watch_changes(
        &mut self,
        request: u64,
        wanted: EventInterest,
        after: Option<Position>,
        raw: &RawRaft,
        machine: &StateMachine,
        cx: &mut GroupContext,
    ) {
        let applied = raw.store().applied().0;
        let now = Position { term: self.term, index: applied };
        let known = after.filter(|after| after.term == self.term).map(|after| after.index);
        let recent = self.keep_record(applied, cx.now + IDLE);
        let answer = match known {
            Some(after) => recent.answer(&wanted, after, now, machine),
            None => Some(wanted.begin(now)),
        };
        if let Some(answer) = answer {
            return cx.answer(request, answer);
        }
        if self.waits.watcher_count() >= super::reads::MAX_WATCHERS {
            return cx.refuse(request, Refusal::Overloaded);
        }
        let after = known.filter(|_| machine.is_between_pieces());
        self.waits.change_waits.push(ChangeWait { request, wanted, after });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_in_the_record_once_and_the_oldest_go_first() {
        let mut recent = RecentChanges::new(10, Timestamp::ZERO);
        let machine = StateMachine::default();
        recent.note(11, "a/1".into(), false);
        recent.note(12, "b".into(), false);
        recent.note(13, "a/1".into(), false);
        let keys = |recent: &RecentChanges, after| {
            let (index, changes) = recent.changes(b"a/", after, 20, &machine);
            (index, changes.into_iter().map(|(key, _)| key.into_vec()).collect::<Vec<_>>())
        };
        assert_eq!(keys(&recent, 10), (20, vec![b"a/1".to_vec()]));
        assert_eq!(keys(&recent, 13), (20, Vec::new()));
        for index in 14..14 + MAX_RECORDED_KEYS as u64 {
            recent.note(index, index.to_be_bytes().into(), false);
        }
        assert_eq!((recent.from, recent.by_key.len()), (13, MAX_RECORDED_KEYS));
        assert_eq!(recent.bytes, 8 * MAX_RECORDED_KEYS);
    }
}
