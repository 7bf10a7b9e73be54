//! Reuses the buffers that hold blocks of datasets.
//!
//! Allocators tend to return a freed megabyte to the system. The next block would then get fresh pages, and their faults
//! cost more than copying the block. So a process keeps a few of these buffers for good.

use std::sync::Mutex;

use bytes::Bytes;

use crate::dataset::MAX_BLOCK_BYTES;
use crate::sync::lock;

/// The capacity of a reused buffer: a block, and room for its message or for the start of the next block.
pub const BUFFER_BYTES: usize = MAX_BLOCK_BYTES + 32 * 1024;
/// The most buffers that are kept while nothing uses them.
const MAX_UNUSED: usize = 8;

static UNUSED: Mutex<Vec<Vec<u8>>> = Mutex::new(Vec::new());

/// An empty buffer with at least this capacity. It is a reused one, unless more than half of that would stay empty.
pub fn take(capacity: usize) -> Vec<u8> {
    if !(BUFFER_BYTES / 2..=BUFFER_BYTES).contains(&capacity) {
        return Vec::with_capacity(capacity);
    }
    let unused = lock(&UNUSED).pop();
    unused.unwrap_or_else(|| Vec::with_capacity(BUFFER_BYTES))
}

/// Shares the contents of a buffer. If it comes from [`take`], it is reused once the last clone is dropped.
pub fn share(buffer: Vec<u8>) -> Bytes {
    if buffer.capacity() == BUFFER_BYTES { Bytes::from_owner(Reused(buffer)) } else { buffer.into() }
}

struct Reused(Vec<u8>);

impl AsRef<[u8]> for Reused {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Reused {
    fn drop(&mut self) {
        let mut unused = lock(&UNUSED);
        if unused.len() < MAX_UNUSED {
            self.0.clear();
            unused.push(std::mem::take(&mut self.0));
        }
    }
}

#[cfg(test)]
#[test]
fn buffers_come_back_empty_and_only_a_few_are_kept() {
    let filled = |capacity| {
        let mut buffer = take(capacity);
        assert!(buffer.is_empty() && (capacity..=2 * capacity).contains(&buffer.capacity()));
        buffer.push(7);
        share(buffer)
    };
    for capacity in [MAX_BLOCK_BYTES, 100, MAX_BLOCK_BYTES, 3 * MAX_BLOCK_BYTES] {
        let shared: Vec<_> = (0..3 * MAX_UNUSED).map(|_| filled(capacity)).collect();
        assert!(shared.iter().all(|bytes| bytes[..] == [7]));
        drop(shared);
        assert!(lock(&UNUSED).len() <= MAX_UNUSED);
    }
}
