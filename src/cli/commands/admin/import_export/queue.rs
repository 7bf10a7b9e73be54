//! Carries what the source of an import finds from its thread to the writer. A source reads one round ahead.

use std::io;
use std::sync::Arc;

use tokio::sync::{Semaphore, mpsc};

use super::record::ImportWrite;
use roundtable_client::internal::{BulkWrite as _, MAX_ROUND_BYTES, MAX_ROUND_WRITES};
use roundtable_state_machine::Key;

/// What a source finds.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SourceItem {
    Write(ImportWrite),
    /// A key that is not imported, and why.
    LeftOut(Key, String),
    /// A key whose time to live has ended since its export.
    Expired,
    /// The source lacks keys that it cannot name, or parts of keys, and why.
    Lacking(String),
    /// Something that the user should know.
    Note(String),
}

/// Takes what a source finds. An error ends the source.
pub(super) type Sink<'a> = &'a mut dyn FnMut(SourceItem) -> Result<(), String>;

impl SourceItem {
    fn bytes(&self) -> u32 {
        let bytes = match self {
            Self::Write(write) => write.bytes(),
            Self::LeftOut(key, why) => key.name.len() + why.len(),
            Self::Expired => 0,
            Self::Lacking(text) | Self::Note(text) => text.len(),
        };
        u32::try_from(bytes.min(MAX_ROUND_BYTES)).expect("a round is small")
    }
}

enum QueuedImport {
    Item(SourceItem),
    End(Result<(), String>),
}

/// The writer's end.
pub(super) struct ImportQueue {
    items: mpsc::Receiver<QueuedImport>,
    room: Arc<Semaphore>,
}

impl ImportQueue {
    /// Starts a source.
    pub(super) fn of(
        source: impl FnOnce(Sink<'_>) -> Result<(), String> + Send + 'static,
    ) -> io::Result<Self> {
        let (sender, items) = mpsc::channel(MAX_ROUND_WRITES);
        let room = Arc::new(Semaphore::new(MAX_ROUND_BYTES));
        let queue = Self { items, room: Arc::clone(&room) };
        let runtime = tokio::runtime::Handle::current();
        std::thread::Builder::new().name("import".to_owned()).spawn(move || {
            let end = source(&mut |found| {
                let at_once = room.try_acquire_many(found.bytes());
                let taken = at_once.or_else(|_| runtime.block_on(room.acquire_many(found.bytes())));
                taken.map_err(|closed| closed.to_string())?.forget();
                sender.blocking_send(QueuedImport::Item(found)).map_err(|closed| closed.to_string())
            });
            // The writer may have failed already.
            drop(sender.blocking_send(QueuedImport::End(end)));
        })?;
        Ok(queue)
    }

    /// Waits for the source. Returns all that it has found since the last call, and how it has ended, if it has.
    pub(super) async fn take(&mut self) -> (Vec<SourceItem>, Option<Result<(), String>>) {
        let mut queued = Vec::new();
        let mut all = Vec::new();
        let mut end = None;
        if self.items.recv_many(&mut queued, MAX_ROUND_WRITES).await == 0 {
            end = Some(Err("the reader of the input has crashed".to_owned()));
        }
        for item in queued {
            match item {
                QueuedImport::Item(found) => all.push(found),
                QueuedImport::End(result) => end = Some(result),
            }
        }
        self.room.add_permits(all.iter().map(|found| found.bytes() as usize).sum());
        (all, end)
    }
}

impl Drop for ImportQueue {
    fn drop(&mut self) {
        self.room.close();
    }
}
