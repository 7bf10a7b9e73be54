//! The items of a partition in the order of their keys, in chunks that clones share.
//!
//! **Problem.** It takes seconds to send or write a large partition, and it must not stop meanwhile. A copy of all
//! items would take as long by itself.
//!
//! **Method.** Copy on write: a clone shares all chunks, and a change first copies the one chunk that it changes, if
//! that is shared. So a clone costs a pointer per chunk.
//!
//! **Heads.** A lookup compares the key with some twenty others, and each of them would have to be fetched from its
//! own allocation. So each chunk stores the first eight bytes of its keys after the prefix that they share (`user:`,
//! for example), and only keys with equal heads are compared as a whole. The list of chunks does the same. In a large
//! partition, nearly every part of a chunk that a lookup reads comes from memory. So it reads few: first some heads that
//! divide the chunk into blocks, then the heads of one block.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::hint::black_box;
use std::iter;
use std::mem;
use std::sync::{Arc, OnceLock};

use super::KeySlot;
use super::item::PackedItem;
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::key_prefix::prefix;

/// A chunk with this many items is split.
pub(super) const MAX_ITEMS: usize = 256;
/// Items of a block.
const BLOCK_ITEMS: usize = 16;
/// A chunk with more bytes is split, unless it has only one item.
const MAX_BYTES: usize = 64 * 1024;
/// A chunk with this fraction (1/4) of both limits, or less, is merged with one beside it, if they are at most half full
/// together.
const SMALL: usize = 4;
/// From this number of chunks on, rebuilding all of their heads takes a tenth of a millisecond or more.
const MANY: usize = 1024;

/// A sorted list of items. Clones share their chunks.
#[derive(Debug, Clone, Default)]
pub(super) struct Chunks {
    edges: Vec<ChunkEdge>,
    // Invariant: the `first` of each edge but the first edge starts with `shared`, and its head follows that.
    shared: Box<[u8]>,
    /// The number of chunks when all heads were last rebuilt.
    rebuilt_at: usize,
    // Invariant: len == sum over edges of chunk.items.len().
    len: usize,
}

/// A chunk and where it begins. Whatever is before the second chunk belongs to the first one, so nothing reads the
/// first edge's `head` and `first`.
#[derive(Debug, Clone)]
struct ChunkEdge {
    head: u64,
    // Invariant: above all keys of the chunk before this one, and at most the first key of this one.
    first: Box<[u8]>,
    // Invariant: not empty.
    chunk: Arc<Chunk>,
}

/// Some neighbouring items.
#[derive(Debug, Clone)]
pub(crate) struct Chunk {
    // Invariant: the first head of each block; u64::MAX after the last block.
    blocks: [u64; MAX_ITEMS / BLOCK_ITEMS],
    // Invariant: for each item, the bytes of its key after the shared ones.
    heads: Vec<u64>,
    // Invariant: in the order of their keys.
    items: Vec<PackedItem>,
    // Invariant: all keys start with the same bytes, at least this many.
    shared: usize,
    // Invariant: bytes == sum over items of bytes().
    bytes: usize,
    /// The checksum of each key and the position of its item, in order. Made when it is first needed, and dropped when a
    /// key comes or goes.
    checksums: OnceLock<Box<[(u32, u32)]>>,
}

impl Chunks {
    /// Number of chunks.
    pub(super) fn chunks(&self) -> usize {
        self.edges.len()
    }

    pub(super) fn into_chunks(self) -> impl Iterator<Item = Arc<Chunk>> {
        self.edges.into_iter().map(|edge| edge.chunk)
    }

    /// Number of items.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &PackedItem> {
        self.edges.iter().flat_map(|edge| &edge.chunk.items)
    }

    pub(super) fn check_invariants(&self) -> Checked {
        ensure!(self.len == self.iter().count());
        self.edges.iter().try_for_each(|edge| edge.chunk.check_invariants())?;
        for (before, ChunkEdge { head, first, chunk }) in iter::zip(&self.edges, self.edges.iter().skip(1)) {
            ensure!(first.strip_prefix(&*self.shared).map(prefix) == Some(*head));
            ensure!(
                before.chunk.items.last().map(PackedItem::key) < Some(first),
                **first <= *chunk.items[0].key()
            );
        }
        Ok(())
    }

    /// The items from a key on, or after it.
    pub(super) fn range(&self, from: &[u8], inclusive: bool) -> impl Iterator<Item = &PackedItem> {
        let at = self.locate(from);
        let (first, later) = self.edges.get(at..).and_then(<[_]>::split_first).unzip();
        let items = first.map_or(&[][..], |edge| {
            let skipped = match edge.chunk.search(from) {
                Ok(found) => found + usize::from(!inclusive),
                Err(next) => next,
            };
            &edge.chunk.items[skipped..]
        });
        items.iter().chain(later.into_iter().flatten().flat_map(|edge| &edge.chunk.items))
    }

    /// The items with a prefix in the order of the checksums of their keys, from one checksum on.
    pub(super) fn by_checksum(&self, prefix: &[u8], from: u32) -> impl Iterator<Item = (u32, &PackedItem)> {
        let edges = self.edges_with(prefix);
        let first = |(number, edge): (usize, &ChunkEdge)| {
            let checksums = edge.chunk.checksums();
            let at = checksums.partition_point(|(checksum, _)| *checksum < from);
            Some(Reverse((checksums.get(at)?.0, number, at)))
        };
        let mut next: BinaryHeap<_> = edges.iter().enumerate().filter_map(first).collect();
        let all = iter::from_fn(move || {
            let Reverse((checksum, number, at)) = next.pop()?;
            let chunk = &edges[number].chunk;
            next.extend(chunk.checksums().get(at + 1).map(|(later, _)| Reverse((*later, number, at + 1))));
            Some((checksum, &chunk.items[chunk.checksums()[at].1 as usize]))
        });
        all.filter(|(_, item)| item.key().starts_with(prefix))
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&PackedItem> {
        let chunk = &self.edges.get(self.locate(key))?.chunk;
        chunk.items.get(chunk.search(key).ok()?)
    }

    /// The chunks that may have keys with a prefix, as they are now, whatever happens to this list.
    pub(super) fn share(&self, prefix: &[u8]) -> Vec<Arc<Chunk>> {
        self.edges_with(prefix).iter().map(|edge| Arc::clone(&edge.chunk)).collect()
    }

    /// Number of chunks that may have keys with a prefix.
    pub(super) fn chunks_with(&self, prefix: &[u8]) -> usize {
        self.edges_with(prefix).len()
    }

    fn edges_with(&self, prefix: &[u8]) -> &[ChunkEdge] {
        let edges = &self.edges[self.locate(prefix)..];
        let Some(later) = edges.get(1..) else { return &[] };
        &edges[..=later.partition_point(|edge| edge.first.starts_with(prefix))]
    }

    /// The position of the chunk that a key belongs to.
    fn locate(&self, key: &[u8]) -> usize {
        let Some(later @ [_, ..]) = self.edges.get(1..) else { return 0 };
        let Some(rest) = key.strip_prefix(&*self.shared) else {
            // All chunks begin on the same side of it.
            return if *key < *self.shared { 0 } else { later.len() };
        };
        let head = prefix(rest);
        later.partition_point(|edge| (edge.head, &*edge.first) <= (head, key))
    }

    /// Inserts an item, and returns the one that it replaces.
    pub(super) fn insert(&mut self, key: &[u8], slot: KeySlot<'_>) -> Option<PackedItem> {
        if self.edges.is_empty() {
            self.edges.push(ChunkEdge { head: 0, first: Box::default(), chunk: Arc::default() });
        }
        let at = self.locate(key);
        let chunk = Arc::make_mut(&mut self.edges[at].chunk);
        let replaced = chunk.insert(key, slot);
        self.len += usize::from(replaced.is_none());
        if chunk.is_full() {
            // Keys often arrive in order: then the chunk stays nearly full, and the next one begins. Without the
            // room, a large transaction would later split a chunk for each of its keys.
            let last = chunk.items.len() - 1;
            let cut = if chunk.items[last].key() == key { last - last / 16 } else { chunk.middle() };
            self.split(at, cut);
        }
        replaced
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Option<PackedItem> {
        let at = self.locate(key);
        let chunk = &mut self.edges.get_mut(at)?.chunk;
        // First, because a key that is absent needs no copy of the chunk.
        let found = chunk.search(key).ok()?;
        let chunk = Arc::make_mut(chunk);
        let item = chunk.remove(found);
        self.len -= 1;
        if chunk.items.is_empty() {
            self.edges.remove(at);
        } else if chunk.fills_at_most(SMALL, 0, 0) {
            self.merge(at);
        }
        Some(item)
    }

    /// Splits a chunk before the item at `cut`. A long value may make more than one cut necessary.
    fn split(&mut self, at: usize, cut: usize) {
        let chunk = Arc::make_mut(&mut self.edges[at].chunk);
        // The only check of a partition that is too large to be read as a whole.
        debug_assert_eq!(chunk.check_invariants(), Ok(()));
        let right = Chunk::with_heads(chunk.items.split_off(cut), chunk.heads.split_off(cut), chunk.shared);
        *chunk = Chunk::with_heads(mem::take(&mut chunk.items), mem::take(&mut chunk.heads), chunk.shared);
        // The shortest beginning of the first key that is above all keys before it.
        let last = chunk.items[cut - 1].key();
        let first = right.items[0].key();
        let first = first[..=common(last, first)].into();
        self.add_edge(at + 1, first, Arc::new(right));
        for part in [at + 1, at] {
            let chunk = &self.edges[part].chunk;
            if chunk.is_full() {
                self.split(part, chunk.middle());
            }
        }
    }

    /// Adds a chunk after the first one. If its first key does not start with the shared prefix, this shortens the
    /// prefix and rebuilds all heads. With many chunks, but fewer than twice as many as at the last rebuild, it drops
    /// at least half of the prefix: so a million keys cause at most two dozen rebuilds, instead of one for each byte of
    /// the prefix.
    fn add_edge(&mut self, at: usize, first: Box<[u8]>, chunk: Arc<Chunk>) {
        if self.edges.len() == 1 {
            self.shared.clone_from(&first);
        } else if !first.starts_with(&self.shared) {
            let mut kept = common(&self.shared, &first);
            if (MANY..2 * self.rebuilt_at).contains(&self.edges.len()) {
                kept = kept.min(self.shared.len() / 2);
            }
            self.rebuilt_at = self.edges.len();
            self.shared = first[..kept].into();
            for edge in &mut self.edges[1..] {
                edge.head = prefix(&edge.first[kept..]);
            }
        }
        let head = prefix(&first[self.shared.len()..]);
        self.edges.insert(at, ChunkEdge { head, first, chunk });
    }

    /// Merges a small chunk with one beside it, if that one is small enough.
    fn merge(&mut self, at: usize) {
        let fits = |left: usize| match self.edges.get(left..left + 2) {
            Some([left, right]) => {
                left.chunk.fills_at_most(SMALL / 2, right.chunk.items.len(), right.chunk.bytes)
            }
            _ => false,
        };
        let Some(left) = [Some(at), at.checked_sub(1)].into_iter().flatten().find(|left| fits(*left)) else {
            return;
        };
        let right = Arc::unwrap_or_clone(self.edges.remove(left + 1).chunk);
        let left = Arc::make_mut(&mut self.edges[left].chunk);
        left.items.extend(right.items);
        *left = Chunk::new(mem::take(&mut left.items));
    }
}

impl Default for Chunk {
    fn default() -> Self {
        Self::new(Vec::new())
    }
}

impl Chunk {
    /// A chunk with these items.
    fn new(items: Vec<PackedItem>) -> Self {
        Self::with_heads(items, Vec::new(), usize::MAX)
    }

    /// Keeps the heads, which follow so many shared bytes, if they still fit. New ones fetch each key from memory.
    fn with_heads(items: Vec<PackedItem>, heads: Vec<u64>, were_shared: usize) -> Self {
        let bytes = items.iter().map(PackedItem::bytes).sum();
        let ends = items.first().zip(items.last());
        let shared = ends.map_or(0, |(first, last)| common(first.key(), last.key()));
        let mut chunk = Self { blocks: [0; _], heads, items, shared, bytes, checksums: OnceLock::new() };
        if shared == were_shared {
            chunk.rebuild_blocks();
        } else {
            chunk.rebuild_heads();
        }
        chunk
    }

    fn check_invariants(&self) -> Checked {
        let keys = || self.items.iter().map(PackedItem::key);
        let shared = keys().next().and_then(|first| first.get(..self.shared));
        ensure!(!self.items.is_empty(), keys().is_sorted_by(|one, next| one < next));
        ensure!(
            keys().map(|key| key.strip_prefix(shared?).map(prefix)).eq(self.heads.iter().copied().map(Some))
        );
        let firsts = self.heads.iter().step_by(BLOCK_ITEMS).chain(iter::repeat(&u64::MAX));
        ensure!(self.blocks.iter().eq(firsts.take(self.blocks.len())));
        ensure!(self.bytes == self.items.iter().map(PackedItem::bytes).sum::<usize>());
        Ok(())
    }

    fn checksums(&self) -> &[(u32, u32)] {
        self.checksums.get_or_init(|| {
            let mut all: Box<[_]> =
                self.items.iter().map(|item| crc32c::crc32c(item.key())).zip(0..).collect();
            all.sort_unstable();
            all
        })
    }

    fn rebuild_heads(&mut self) {
        self.heads.clear();
        self.heads.extend(self.items.iter().map(|item| prefix(&item.key()[self.shared..])));
        self.rebuild_blocks();
    }

    fn rebuild_blocks(&mut self) {
        for (block, first) in self.blocks.iter_mut().enumerate() {
            *first = self.heads.get(block * BLOCK_ITEMS).copied().unwrap_or(u64::MAX);
        }
    }

    /// The memory of its items.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The key and the slot of each item.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&[u8], KeySlot<'_>)> {
        self.items.iter().map(PackedItem::parts)
    }

    /// The position of a key (`Ok`), or the one where it belongs (`Err`).
    fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let head = prefix(key.get(self.shared..).unwrap_or_default());
        // Counting compares all heads of a block at once.
        let below = |heads: &[u64]| heads.iter().filter(|other| **other < head).count();
        let block = below(&self.blocks).saturating_sub(1) * BLOCK_ITEMS;
        // One item of each cache line: they arrive from memory together with the heads, and not after them.
        black_box(
            self.items[block..].iter().take(BLOCK_ITEMS + 1).step_by(4).map(PackedItem::bytes).sum::<usize>(),
        );
        let heads = &self.heads[block..];
        let from = block + below(&heads[..heads.len().min(BLOCK_ITEMS)]);
        let same = self.heads[from..].iter().take_while(|other| **other == head).count();
        let found = self.items[from..from + same].binary_search_by(|item| item.key().cmp(key));
        let found = found.map(|at| from + at).map_err(|at| from + at);
        let Some(first) = self.items.first().filter(|_| found.is_err()).map(PackedItem::key) else {
            return found;
        };
        if key.starts_with(&first[..self.shared]) {
            return found;
        }
        // The heads mean nothing for this key, but all keys are on the same side of it.
        Err(if first < key { self.items.len() } else { 0 })
    }

    fn insert(&mut self, key: &[u8], slot: KeySlot<'_>) -> Option<PackedItem> {
        let item = PackedItem::new(key, slot);
        self.bytes += item.bytes();
        match self.search(key) {
            Ok(at) => {
                let old = mem::replace(&mut self.items[at], item);
                self.bytes -= old.bytes();
                Some(old)
            }
            Err(at) => {
                self.shorten_prefix(key);
                self.checksums.take();
                self.heads.insert(at, prefix(&key[self.shared..]));
                self.items.insert(at, item);
                self.rebuild_blocks();
                None
            }
        }
    }

    fn remove(&mut self, at: usize) -> PackedItem {
        let item = self.items.remove(at);
        self.bytes -= item.bytes();
        self.heads.remove(at);
        self.checksums.take();
        self.rebuild_blocks();
        item
    }

    /// Shortens the shared prefix to what this key has of it.
    fn shorten_prefix(&mut self, key: &[u8]) {
        let Some(first) = self.items.first() else {
            self.shared = key.len();
            return;
        };
        let shared = common(&first.key()[..self.shared], key);
        if shared < self.shared {
            self.shared = shared;
            self.rebuild_heads();
        }
    }

    fn is_full(&self) -> bool {
        self.items.len() >= MAX_ITEMS || (self.items.len() > 1 && self.bytes > MAX_BYTES)
    }

    /// Whether it is filled to at most this fraction (1/2: 2), with so many more items and bytes.
    fn fills_at_most(&self, fraction: usize, items: usize, bytes: usize) -> bool {
        self.items.len() + items <= MAX_ITEMS / fraction && self.bytes + bytes <= MAX_BYTES / fraction
    }

    /// The position that divides the bytes best, with an item on each side.
    fn middle(&self) -> usize {
        let mut before = 0;
        let half = self.items.iter().position(|item| {
            before += item.bytes();
            2 * before > self.bytes
        });
        half.unwrap_or(0).clamp(1, self.items.len() - 1)
    }
}

/// Number of bytes at the beginning that two keys share.
fn common(one: &[u8], other: &[u8]) -> usize {
    iter::zip(one, other).take_while(|(one, other)| one == other).count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_core::id::Version;

    fn slot(value: &[u8]) -> KeySlot<'_> {
        KeySlot::new(value, Version(1))
    }

    fn check(chunks: &Chunks) {
        assert_eq!(chunks.check_invariants(), Ok(()));
        assert!(!chunks.edges.iter().any(|edge| edge.chunk.is_full()));
    }

    #[test]
    fn keys_in_order_fill_the_chunks() {
        let mut chunks = Chunks::default();
        for number in 0..10_000 {
            chunks.insert(format!("user:{number:012}").as_bytes(), slot(b""));
        }
        check(&chunks);
        assert_eq!(chunks.edges.len(), 10_000_usize.div_ceil(MAX_ITEMS - MAX_ITEMS / 16));
    }

    #[test]
    fn long_values_get_chunks_of_their_own() {
        let mut chunks = Chunks::default();
        for number in 0..200_u8 {
            chunks.insert(&[number, number], slot(&[7; 100]));
        }
        for number in [100, 0, 199, 50] {
            chunks.insert(&[number, number], slot(&vec![7; 2 * MAX_BYTES]));
            check(&chunks);
        }
        assert_eq!(chunks.edges.iter().filter(|edge| edge.chunk.bytes > MAX_BYTES).count(), 4);
        assert!(chunks.edges.len() <= 10, "{} chunks", chunks.edges.len());
    }

    #[test]
    fn removed_keys_leave_few_chunks() {
        let mut chunks = Chunks::default();
        let key = |number: u32| (number.wrapping_mul(2_654_435_761)).to_be_bytes();
        for number in 0..20_000 {
            chunks.insert(&key(number), slot(b"value"));
        }
        for number in 0..19_000 {
            assert!(chunks.remove(&key(number)).is_some());
            assert!(chunks.remove(&key(number)).is_none());
        }
        check(&chunks);
        assert!(chunks.edges.len() <= 1000 * 2 * SMALL / MAX_ITEMS, "{} chunks", chunks.edges.len());
        for number in 19_000..20_000 {
            assert!(chunks.remove(&key(number)).is_some());
        }
        assert_eq!((chunks.edges.len(), chunks.len()), (0, 0));
    }

    #[test]
    fn shorter_keys_rarely_rebuild_the_heads_of_many_chunks() {
        const LONGEST: usize = 4096;
        let mut chunks = Chunks::default();
        chunks.insert(b"", slot(b""));
        for number in 0..MANY as u64 {
            let first = [&[b'k'; LONGEST][..], &number.to_be_bytes()].concat();
            chunks.add_edge(chunks.edges.len(), first.into(), Arc::default());
        }
        let mut rebuilt = 0;
        for length in (0..LONGEST).rev() {
            let before = chunks.shared.len();
            let first = [&[b'k'; LONGEST][..length], b"a"].concat();
            assert_eq!(chunks.locate(&first), 0);
            chunks.add_edge(1, first.into(), Arc::default());
            rebuilt += usize::from(chunks.shared.len() != before);
        }
        assert!((1..=16).contains(&rebuilt), "{rebuilt} times");
        let later = &chunks.edges[1..];
        assert!(later.is_sorted_by(|one, next| (one.head, &one.first) < (next.head, &next.first)));
    }

    #[test]
    #[ignore = "slow"]
    fn keys_with_growing_numbers_keep_the_longest_shared_prefix() {
        let mut chunks = Chunks::default();
        for number in 0..200_000 {
            chunks.insert(format!("user:{number:012}").as_bytes(), slot(b""));
        }
        assert_eq!(&*chunks.shared, b"user:000000");
    }

    #[test]
    fn a_change_copies_one_chunk() {
        let mut chunks = Chunks::default();
        for number in 0..10_000_u32 {
            chunks.insert(&number.to_be_bytes(), slot(b"old"));
        }
        let (before, frozen) = (chunks.clone(), chunks.share(&[]));
        let shared = |chunks: &Chunks| {
            iter::zip(&chunks.edges, &before.edges).filter(|(a, b)| Arc::ptr_eq(&a.chunk, &b.chunk)).count()
        };
        assert_eq!(shared(&chunks), before.edges.len());
        chunks.insert(&5000_u32.to_be_bytes(), slot(b"new"));
        assert!(chunks.remove(&[7; 9]).is_none());
        assert_eq!(shared(&chunks), before.edges.len() - 1);
        chunks.remove(&1_u32.to_be_bytes());
        assert_eq!(shared(&chunks), before.edges.len() - 2);
        // The others keep what they had.
        assert!(before.iter().all(|item| item.slot().value == b"old"));
        assert_eq!((before.iter().count(), before.len()), (10_000, 10_000));
        assert_eq!(frozen.iter().map(|chunk| chunk.iter().count()).sum::<usize>(), 10_000);
        assert_eq!(chunks.get(&5000_u32.to_be_bytes()).unwrap().slot().value, b"new");
    }
}
