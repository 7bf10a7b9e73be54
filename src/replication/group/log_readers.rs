//! Lets backups read the log.
//!
//! **Rule.** The leader keeps the entries that a reader has not fetched, but only within limits of time and memory: a
//! reader that finds them gone copies the partition again.

use std::time::Duration;

use raft::eraftpb::EntryType;

use super::{GroupContext, RawRaft};
use crate::Refusal;
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_state_machine::{QueryResult, StateMachine};

/// The most readers of one group.
const MAX_READERS: usize = 8;
/// A reader is forgotten after this time without a request.
const READER_TTL: Duration = Duration::from_secs(30);
/// While the node's memory is full, the log waits for readers only up to this many bytes.
const MAX_BYTES_IF_FULL: usize = 1024 * 1024;

/// Of each reader: the index after which it needs the entries, and until when.
#[derive(Debug, Default)]
pub(super) struct LogReaders(VecMap<u64, (u64, Timestamp)>);

impl LogReaders {
    /// Answers [`Query::Log`](roundtable_state_machine::Query::Log).
    pub(super) fn read(
        &mut self,
        request: u64,
        (reader, after, keep): (u64, Option<u64>, bool),
        raw: &RawRaft,
        machine: &StateMachine,
        cx: &mut GroupContext,
    ) {
        let applied = raw.store().applied().0;
        let after = after.unwrap_or(applied);
        if !machine.level().has_log_readers() {
            return cx.refuse(request, Refusal::Unfinished);
        }
        self.0.retain(|other, (_, until)| *other != reader && cx.now < *until);
        let Some(entries) = raw.store().applied_after(after) else {
            return cx.answer(request, QueryResult::Log(None));
        };
        if keep {
            if self.0.len() >= MAX_READERS {
                return cx.refuse(request, Refusal::Overloaded);
            }
            self.0.insert(reader, (after, cx.now + READER_TTL));
        }
        let commands = entries
            .filter(|entry| entry.get_entry_type() == EntryType::EntryNormal && !entry.data.is_empty())
            .map(|entry| (entry.index, &entry.data[..]));
        let page = machine.page_of(commands, applied);
        cx.answer(request, QueryResult::Log(Some(page)));
    }

    /// The index after which the log must stay for readers, if there are any.
    pub(super) fn kept(&self, raw: &RawRaft, cx: &GroupContext) -> Option<u64> {
        let most = if cx.memory.is_full() { MAX_BYTES_IF_FULL } else { cx.config.log_bytes_cap };
        let log_readers = self.0.values().filter(|(_, until)| cx.now < *until);
        log_readers.map(|(after, _)| *after).min().filter(|_| raw.store().bytes() <= most)
    }
}
