//! Translates the logs of a directory that only a binary of protocol 6 has run: see [`Translator`].
//!
//! The swarms of that binary have ids without a [`KeyRule`], and all later binaries write the file `start` before they
//! run a log. Each partition is translated whole or not at all, and to translate it again changes nothing.

use std::io;

use futures::executor::block_on;

use super::{DataError, MIN_FREE_BYTES, NodeDirectory};
use roundtable_core::codec::{decode, encode};
use roundtable_core::data_dir::StoreError;
use roundtable_core::id::{KeyRule, PartitionId, SwarmId};
use roundtable_replication::{Stored, StoredReplica, Write};
use roundtable_state_machine::Translator;
use roundtable_storage::{Event, Store};
use roundtable_wire::raft::LogEntry;

impl NodeDirectory {
    /// Whether no later binary has run the swarm's logs.
    pub(super) fn is_of_protocol_6(&self, swarm: SwarmId) -> bool {
        swarm.key_rule() == KeyRule::WholeKey && !self.has_start()
    }

    /// Translates the replicas on the disk. Returns whether any needed that: then the store must be opened again. Blocks.
    pub(super) fn translate(&self, store: &Store, stored: &Stored) -> Result<bool, DataError> {
        let path = self.dir.path().to_owned();
        let failed = |source| StoreError::Io { path: path.clone(), source };
        let mut batch = 0;
        for write in stored.replicas.iter().filter_map(|(partition, replica)| translate(*partition, replica))
        {
            batch += 1;
            store.submit(batch, vec![write]).map_err(|error| failed(io::Error::other(error.to_string())))?;
            loop {
                match block_on(store.next_event()) {
                    Event::Persisted(_) => break,
                    Event::Full => return Err(DataError::Full { path, bytes: MIN_FREE_BYTES }),
                    Event::Failed(error) => return Err(failed(io::Error::other(error)).into()),
                    Event::Saved(_) | Event::NotFull | Event::SnapshotNeeded(_) => {}
                }
            }
        }
        Ok(batch > 0)
    }
}

/// The write that replaces the entries from the first one that needs it.
fn translate(partition: PartitionId, replica: &StoredReplica) -> Option<Write> {
    // The group replaces a replica that is damaged.
    let state = replica.state.as_ref().filter(|_| replica.is_whole())?;
    let mut translator = Translator::new(&state.data).ok()?;
    let mut entries = Vec::new();
    for (index, entry) in (replica.first..).zip(&replica.entries) {
        let command = decode(&entry.data).ok().filter(|_| !entry.config);
        match command.and_then(|command| translator.translate(index, command)) {
            Some(command) => entries.push(LogEntry { data: encode(&command).into(), ..entry.clone() }),
            None if entries.is_empty() => {}
            None => entries.push(entry.clone()),
        }
    }
    let first = replica.last() + 1 - entries.len() as u64;
    (!entries.is_empty()).then_some(Write::Append { partition, replica: replica.replica, first, entries })
}
