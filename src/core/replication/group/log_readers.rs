//! Lets backups read the log.
//!
//! **Rule.** The leader keeps the entries that a reader has not fetched, but not for long and not at any price: a reader
//! that finds them gone copies the partition again.

use std::time::Duration;

use raft::eraftpb::EntryType;

use super::{Group, GroupContext};
use crate::level::Level;
use crate::replication::Refusal;
use crate::state_machine::Answer;
use crate::time::Timestamp;
use crate::vec_map::VecMap;

/// The most readers of one group.
const MAX_READERS: usize = 8;
/// A reader is forgotten after this time without a request.
const READER_TTL: Duration = Duration::from_secs(30);
/// While the node's memory is full, the log waits for readers only up to this many bytes.
const MAX_BYTES_IF_FULL: usize = 1024 * 1024;

/// Of each reader: the index after which it needs the entries, and until when.
pub(super) type LogReaders = VecMap<u64, (u64, Timestamp)>;

impl Group {
    /// Answers [`Query::Log`](crate::state_machine::Query::Log).
    pub(super) fn read_log(
        &mut self,
        request: u64,
        reader: u64,
        after: Option<u64>,
        keep: bool,
        cx: &mut GroupContext,
    ) {
        let applied = self.applied();
        let after = after.unwrap_or(applied);
        if self.machine.level() < Level::TWO {
            return cx.refuse(request, Refusal::Unfinished);
        }
        let Some(lead) = &mut self.lead else {
            return cx.refuse(request, Refusal::NotLeader { leader: None });
        };
        lead.log_readers.retain(|other, (_, until)| *other != reader && cx.now < *until);
        let Some(entries) = self.raw.store().applied_after(after) else {
            return cx.answer(request, Answer::Log(None));
        };
        if keep {
            if lead.log_readers.len() >= MAX_READERS {
                return cx.refuse(request, Refusal::Overloaded);
            }
            lead.log_readers.insert(reader, (after, cx.now + READER_TTL));
        }
        let commands = entries
            .filter(|entry| entry.get_entry_type() == EntryType::EntryNormal && !entry.data.is_empty())
            .map(|entry| (entry.index, &entry.data[..]));
        let page = self.machine.page_of(commands, applied);
        cx.answer(request, Answer::Log(Some(page)));
    }

    /// The index after which the log must stay for readers, if there are any.
    pub(super) fn kept_for_readers(&self, cx: &GroupContext) -> Option<u64> {
        let most = if cx.memory.is_full() { MAX_BYTES_IF_FULL } else { cx.config.log_bytes_cap };
        let log_readers = self.lead.as_ref()?.log_readers.values().filter(|(_, until)| cx.now < *until);
        log_readers.map(|(after, _)| *after).min().filter(|_| self.raw.store().bytes() <= most)
    }
}
