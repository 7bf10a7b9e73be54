//! Frees the keys of a large partition on another thread.
//!
//! **Problem.** Each key is an allocation. A node that drops ten million of them answers nothing meanwhile: when a replica
//! has moved away, a snapshot has replaced it, or a transfer or backup is given up.
//!
//! **Method.** Whatever holds many keys hands them over when it is dropped, so no caller can forget it. This is the only
//! thread below the edge of the node. Nothing can observe it, so a simulation stays deterministic.
//!
//! **Slowly.** The allocator merges free pages later, on whichever thread calls it. After a gigabyte was freed at once,
//! that held up the node for a third of a second.

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, LazyLock};
use std::thread;
use std::time::Duration;

use super::kv::Chunk;

/// From this number of chunks on, freeing their keys takes about a millisecond.
pub(super) const MANY_CHUNKS: usize = 256;
/// Most values that wait. Further ones are freed at once.
const MAX_WAITING: usize = 16;
/// Chunks freed between two pauses: a gigabyte takes some seconds.
const CHUNKS_AT_A_TIME: usize = 8;
const PAUSE: Duration = Duration::from_millis(1);

/// Frees a chunk with each step.
type Garbage = Box<dyn Iterator<Item = ()> + Send>;

static WAITING: LazyLock<SyncSender<Garbage>> = LazyLock::new(|| {
    let (sender, waiting) = sync_channel(MAX_WAITING);
    // Without the thread, nothing can be sent, and each caller frees its own.
    drop(thread::Builder::new().name("garbage".to_owned()).spawn(move || collect(&waiting)));
    sender
});

/// Drops chunks, or other things of that size, soon.
pub(super) fn free(chunks: impl Iterator + Send + 'static) {
    drop(WAITING.try_send(Box::new(chunks.map(drop))));
}

/// Drops chunks that a partition may share. Shared ones go at once: until then, the partition copies each that it changes.
pub(super) fn release(chunks: impl Iterator<Item = Arc<Chunk>>) {
    let own: Vec<_> = chunks.filter(|chunk| Arc::strong_count(chunk) == 1).collect();
    if own.len() >= MANY_CHUNKS {
        free(own.into_iter());
    }
}

fn collect(waiting: &Receiver<Garbage>) {
    for mut garbage in waiting {
        while garbage.by_ref().take(CHUNKS_AT_A_TIME).count() > 0 {
            // Garbage must not pile up, as no memory limit counts it: if more arrives, the rest goes at once.
            if let Ok(next) = waiting.recv_timeout(PAUSE) {
                garbage = next;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::iter;
    use std::sync::mpsc::channel;

    use super::*;
    use crate::kv::KeySlot;
    use crate::{Database, StateMachine};
    use roundtable_core::id::Version;

    #[test]
    fn many_keys_are_freed_but_not_by_the_thread_that_drops_them() {
        let mut state = StateMachine::default();
        let value = vec![7; 40_000];
        let fill = |state: &mut StateMachine| {
            for key in 0..MANY_CHUNKS {
                state.keys.insert(&key.to_be_bytes().into(), KeySlot::new(&value, Version(1)));
            }
        };
        fill(&mut state);
        let first_chunk = |state: &StateMachine| Arc::downgrade(&state.keys[Database::FIRST].share(&[])[0]);
        let (outdated, old) = (state.freeze(), first_chunk(&state));
        fill(&mut state);
        let (current, new) = (state.freeze(), first_chunk(&state));
        let ((open, gate), (last, freed)) = (sync_channel(0), channel::<()>());
        WAITING.send(Box::new(gate.into_iter())).unwrap();
        // Returns when the thread has reached the gate, where it then waits for more.
        open.send(()).unwrap();
        drop(current);
        assert_eq!(new.strong_count(), 1, "the partition need not copy it any more");
        drop((state, outdated));
        assert_eq!((old.strong_count(), new.strong_count()), (1, 1));
        drop(open);
        WAITING.send(Box::new(iter::once(last).map(drop))).unwrap();
        freed.recv().unwrap_err();
        assert_eq!((old.strong_count(), new.strong_count()), (0, 0));
    }
}
