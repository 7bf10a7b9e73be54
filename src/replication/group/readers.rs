//! Lets backups read the log.
//!
//! **Rule.** The leader keeps the entries that a reader has not fetched, but not for long and not at any price: a reader
//! that finds them gone copies the partition again.

use std::collections::BTreeMap;
use std::time::Duration;

use raft::eraftpb::EntryType;

use super::{Group, Shared};
use crate::level::Level;
use crate::replication::{Outcome, Refusal};
use crate::state_machine::Answer;
use crate::time::Timestamp;

/// The most readers of one group.
const MAX_READERS: usize = 8;
/// A reader is forgotten after this time without a request.
const READER_TTL: Duration = Duration::from_secs(30);
/// While the node's memory is full, the log waits for readers only up to this many bytes.
const MAX_BYTES_IF_FULL: usize = 1024 * 1024;

/// Of each reader: the index after which it needs the entries, and until when.
pub(super) type Readers = BTreeMap<u64, (u64, Timestamp)>;

impl Group {
    /// Answers [`Query::Log`](crate::state_machine::Query::Log).
    pub(super) fn read_log(
        &mut self,
        tag: u64,
        reader: u64,
        after: Option<u64>,
        keep: bool,
        shared: &mut Shared,
    ) {
        let applied = self.applied();
        let after = after.unwrap_or(applied);
        if self.machine.level() < Level::TWO {
            return shared.refuse(tag, Refusal::Unfinished);
        }
        let Some(lead) = &mut self.lead else {
            return shared.refuse(tag, Refusal::NotLeader { leader: None });
        };
        lead.readers.retain(|other, (_, until)| *other != reader && shared.now < *until);
        let Some(entries) = self.raw.store().applied_after(after) else {
            return shared.outcome(tag, Outcome::Answer { answer: Answer::Log(None), stale: false });
        };
        if keep {
            if lead.readers.len() >= MAX_READERS {
                return shared.refuse(tag, Refusal::Overloaded);
            }
            lead.readers.insert(reader, (after, shared.now + READER_TTL));
        }
        let commands = entries
            .filter(|entry| entry.get_entry_type() == EntryType::EntryNormal && !entry.data.is_empty())
            .map(|entry| (entry.index, &entry.data[..]));
        let page = self.machine.page_of(commands, applied);
        shared.outcome(tag, Outcome::Answer { answer: Answer::Log(Some(page)), stale: false });
    }

    /// The index after which the log must stay for readers, if there are any.
    pub(super) fn kept_for_readers(&self, shared: &Shared) -> Option<u64> {
        let most = if shared.memory.is_full() { MAX_BYTES_IF_FULL } else { shared.config.log_bytes_cap };
        let readers = self.lead.as_ref()?.readers.values().filter(|(_, until)| shared.now < *until);
        readers.map(|(after, _)| *after).min().filter(|_| self.raw.store().bytes() <= most)
    }
}
