//! Frees the keys of a large partition on another thread.
//!
//! **Problem.** Each key is an allocation. A node that drops ten million of them answers nothing meanwhile: when a replica
//! has moved away, a snapshot has replaced it, or a transfer or backup is given up.
//!
//! **Method.** Whatever holds many keys hands them over when it is dropped, so no caller can forget it. This is the only
//! thread below the edge of the node. Nothing can observe it, so a simulation stays deterministic.

use std::sync::LazyLock;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

/// From this number of chunks on, freeing their keys takes about a millisecond.
pub(super) const MANY_CHUNKS: usize = 256;
/// Most values that wait. Further ones are freed at once.
const MAX_WAITING: usize = 16;

static WAITING: LazyLock<SyncSender<Box<dyn Send>>> = LazyLock::new(|| {
    let (sender, garbage) = sync_channel(MAX_WAITING);
    // Without the thread, nothing can be sent, and each caller frees its own.
    drop(thread::Builder::new().name("garbage".to_owned()).spawn(move || garbage.iter().for_each(drop)));
    sender
});

/// Drops a value soon.
pub(super) fn free(garbage: impl Send + 'static) {
    drop(WAITING.try_send(Box::new(garbage)));
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::mpsc::{Receiver, channel};

    use super::*;
    use crate::id::Version;
    use crate::state_machine::StateMachine;
    use crate::state_machine::kv::Slot;

    /// Holds up the thread that drops it, until the sender is gone.
    struct Gate(Receiver<()>);

    impl Drop for Gate {
        fn drop(&mut self) {
            self.0.recv().unwrap_err();
        }
    }

    #[test]
    fn many_keys_are_freed_but_not_by_the_thread_that_drops_them() {
        let mut state = StateMachine::default();
        let value = vec![7; 40_000];
        for key in 0..MANY_CHUNKS {
            state.keys.insert(&key.to_be_bytes(), Slot::new(&value, Version(1)));
        }
        let (frozen, chunk) = (state.freeze(), Arc::downgrade(&state.keys.share()[0]));
        let ((open, gate), (last, freed)) = (channel(), channel::<()>());
        WAITING.send(Box::new(Gate(gate))).unwrap();
        drop((state, frozen));
        assert_eq!(chunk.strong_count(), 2);
        drop(open);
        WAITING.send(Box::new(last)).unwrap();
        freed.recv().unwrap_err();
        assert_eq!(chunk.strong_count(), 0);
    }
}
