//! Groups pairs by key in memory.
//!
//! Keys are stored one after the other, and so are values, each with the position of the next in its group. An
//! open-addressing index finds a group by the hash of its key. New values are stored apart from kept ones. When there
//! are many, each group with new values is passed to the program, together with its kept value, to be combined; the
//! result replaces the kept value. So a key with millions of values takes the space of a few, and groups without new
//! values cost nothing.
//!
//! Most pairs touch little of that. A short key is found by its [`PackedString`], without reading the stored key. And many programs
//! give all pairs the same value, such as 1 or nothing: the table counts how often a key has had its *usual* value, which
//! is the first short one that it sees, and hands the program that many copies at the end.

use std::hint::black_box;
use std::io::{self, Write};
use std::mem;
use std::ops::Range;

use super::batch::{Groups, MAX_BATCH_BYTES, Pairs};
use super::hash::{PackedString, Ranges, hash};
use super::program::{Instance, ProgramError};
use super::run::RunWriter;
use super::{BATCH_BYTES, check_pair};
use roundtable_core::key_prefix::prefix;

/// Bytes of new values at which they are combined: few enough for a processor's cache, many enough to amortise the work
/// per group.
pub(super) const COMBINE_BYTES: usize = 1024 * 1024;
/// Bytes before each value: the position of the next one and its length, 32 bits each.
const HEAD_BYTES: usize = 8;
/// No value.
const NONE: u32 = u32::MAX;
/// Pairs whose groups are looked up together.
pub(super) const AHEAD: usize = 32;
/// Initial number of slots of the index.
const FIRST_SLOTS: usize = 1024;

/// Most copies of the usual value that are counted for a key: with the key, they fit into a batch.
const MAX_REPEATS: u32 = 32 * 1024;

/// What each pair needs of its group. Apart from the rest, so that more of them stay in the processor's caches.
#[derive(Debug, Clone, Copy)]
struct Head {
    packed: PackedString,
    /// Copies of the usual value, beside the values in the heaps.
    repeats: u32,
}

/// The values of a group in one of the two heaps.
#[derive(Debug, Clone, Copy)]
struct Chain {
    first: u32,
    last: u32,
}

const EMPTY: Chain = Chain { first: NONE, last: NONE };

/// The pairs of one key.
#[derive(Debug, Clone, Copy)]
struct KeyGroup {
    key: u32,
    key_length: u32,
    kept: Chain,
    late: Chain,
}

/// Values, each with the position of the next.
#[derive(Debug, Default)]
struct Heap(Vec<u8>);

impl Heap {
    fn push(&mut self, chain: &mut Chain, value: &[u8]) {
        let at = number(self.0.len());
        self.0.extend_from_slice(&NONE.to_le_bytes());
        self.0.extend_from_slice(&number(value.len()).to_le_bytes());
        self.0.extend_from_slice(value);
        if chain.first == NONE {
            chain.first = at;
        } else {
            self.0[chain.last as usize..][..4].copy_from_slice(&at.to_le_bytes());
        }
        chain.last = at;
    }

    /// A value, and the position of the next in its chain.
    fn get(&self, at: u32) -> (&[u8], u32) {
        let head = &self.0[at as usize..][..HEAD_BYTES];
        let number = |at: usize| u32::from_le_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
        (&self.0[at as usize + HEAD_BYTES..][..number(4) as usize], number(0))
    }

    fn values(&self, chain: Chain) -> impl Iterator<Item = &[u8]> {
        let mut next = chain.first;
        std::iter::from_fn(move || {
            let (value, following) = if next == NONE { return None } else { self.get(next) };
            next = following;
            Some(value)
        })
    }

    /// Overwrites the value of a chain of one, if the new value has the same length.
    fn replace(&mut self, chain: Chain, value: &[u8]) -> bool {
        if chain.first == NONE || chain.first != chain.last || self.get(chain.first).0.len() != value.len() {
            return false;
        }
        self.0[chain.first as usize + HEAD_BYTES..][..value.len()].copy_from_slice(value);
        true
    }
}

/// Pairs, grouped by key.
#[derive(Debug)]
pub(super) struct Table {
    ranges: Ranges,
    /// [`COMBINE_BYTES`] except in tests.
    combine_bytes: usize,
    keys: Vec<u8>,
    groups: Vec<KeyGroup>,
    // Invariant: one for each group.
    heads: Vec<Head>,
    usual: Option<(PackedString, Vec<u8>)>,
    /// The number of each group plus one; 0: free.
    // Invariant: its length is a power of two, and at least half is free.
    index: Vec<u32>,
    kept: Heap,
    /// Bytes of `kept` that no group uses any more.
    garbage: usize,
    late: Heap,
    /// Groups with new values.
    touched: Vec<u32>,
    /// Reused between batches: the groups to combine, their numbers and kept values, and the results.
    batch: Groups,
    batched: Vec<(u32, Chain)>,
    combined: Pairs,
}

impl Table {
    pub(super) fn new(ranges: Ranges, combine_bytes: usize) -> Self {
        Self {
            ranges,
            combine_bytes,
            keys: Vec::new(),
            groups: Vec::new(),
            heads: Vec::new(),
            usual: None,
            index: vec![0; FIRST_SLOTS],
            kept: Heap::default(),
            garbage: 0,
            late: Heap::default(),
            touched: Vec::new(),
            batch: Groups::default(),
            batched: Vec::new(),
            combined: Pairs::default(),
        }
    }

    /// The memory that the table uses, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.keys.len()
            + self.kept.0.len()
            + self.late.0.len()
            + self.groups.len() * (size_of::<KeyGroup>() + size_of::<Head>())
            + (self.index.len() + self.touched.len()) * size_of::<u32>()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// The packed forms of the keys and values of some pairs. First reads the index and the heads of all of them, so that the
    /// processor waits for memory once, and not for each pair.
    pub(super) fn look_ahead(&self, pairs: &Pairs, some: Range<usize>) -> [[PackedString; 2]; AHEAD] {
        let mut packed = [[PackedString::default(); 2]; AHEAD];
        let mut slots = [0; AHEAD];
        let bytes = pairs.bytes();
        let (ends, _) = pairs.ends().as_chunks::<2>();
        let mut start = some.start.checked_sub(1).map_or(0, |before| ends[before][1] as usize);
        for ((ends, packed), slot) in ends[some].iter().zip(&mut packed).zip(&mut slots) {
            let [key, value] = ends.map(|end| end as usize);
            *packed = [PackedString::within(bytes, start..key), PackedString::if_short(bytes, key..value)];
            *slot = self.index[packed[0].slot() & (self.index.len() - 1)];
            start = value;
        }
        for slot in slots {
            black_box(self.heads.get((slot as usize).saturating_sub(1)).map(|head| head.repeats));
        }
        packed
    }

    /// Adds a pair if its key is short and known, and its value the usual one. That takes no memory.
    #[inline]
    pub(super) fn count(&mut self, [key, value]: [PackedString; 2]) -> bool {
        if key.is_short()
            && self.usual.as_ref().is_some_and(|(usual, _)| *usual == value)
            && let Some(at) = self.find(&[], key)
            && self.heads[at].repeats < MAX_REPEATS
        {
            self.heads[at].repeats += 1;
            return true;
        }
        false
    }

    /// Adds a pair, with its packed forms.
    pub(super) fn insert(&mut self, packed: [PackedString; 2], key: &[u8], value: &[u8]) {
        let at = self.group_of(packed[0], key);
        if packed[1].is_short()
            && self.usual.get_or_insert_with(|| (packed[1], value.to_vec())).0 == packed[1]
            && self.heads[at].repeats < MAX_REPEATS
            && key.len() <= MAX_BATCH_BYTES / 2
        {
            self.heads[at].repeats += 1;
            return;
        }
        let group = &mut self.groups[at];
        if group.late.first == NONE {
            self.touched.push(number(at));
        }
        self.late.push(&mut group.late, value);
    }

    /// The group of a key; creates it if there is none.
    fn group_of(&mut self, packed: PackedString, key: &[u8]) -> usize {
        if let Some(group) = self.find(key, packed) {
            return group;
        }
        if (self.groups.len() + 1) * 2 > self.index.len() {
            self.grow();
        }
        let at = number(self.keys.len());
        let key_length = number(key.len());
        self.keys.extend_from_slice(key);
        self.groups.push(KeyGroup { key: at, key_length, kept: EMPTY, late: EMPTY });
        self.heads.push(Head { packed, repeats: 0 });
        let slot = self.free_slot(packed);
        self.index[slot] = number(self.groups.len());
        self.groups.len() - 1
    }

    /// Looks at `key` only if it is long.
    #[inline]
    fn find(&self, key: &[u8], packed: PackedString) -> Option<usize> {
        let mask = self.index.len() - 1;
        let mut slot = packed.slot() & mask;
        loop {
            let group = (self.index[slot] as usize).checked_sub(1)?;
            if self.heads[group].packed == packed && (packed.is_short() || self.key(group) == key) {
                return Some(group);
            }
            slot = (slot + 1) & mask;
        }
    }

    fn free_slot(&self, packed: PackedString) -> usize {
        let mask = self.index.len() - 1;
        let mut slot = packed.slot() & mask;
        while self.index[slot] != 0 {
            slot = (slot + 1) & mask;
        }
        slot
    }

    fn grow(&mut self) {
        self.index = vec![0; self.index.len() * 2];
        for group in 0..self.groups.len() {
            let slot = self.free_slot(self.heads[group].packed);
            self.index[slot] = number(group + 1);
        }
    }

    fn key(&self, group: usize) -> &[u8] {
        let KeyGroup { key, key_length, .. } = self.groups[group];
        &self.keys[key as usize..][..key_length as usize]
    }

    /// Whether there are enough new values to combine.
    pub(super) fn should_combine(&self) -> bool {
        self.late.0.len() >= self.combine_bytes
    }

    fn usual(&self) -> &[u8] {
        self.usual.as_ref().map_or(&[], |(_, value)| value)
    }

    /// As [`combine`](Self::combine), and also the copies of the usual value, which cost no memory until then.
    pub(super) fn combine_all(&mut self, instance: &mut dyn Instance) -> Result<(), ProgramError> {
        for (at, (head, group)) in (0..).zip(self.heads.iter().zip(&self.groups)) {
            if group.late.first == NONE && head.repeats > u32::from(group.kept.first == NONE) {
                self.touched.push(at);
            }
        }
        self.combine(instance)
    }

    /// Lets the program combine the values of each group that has new ones and more than one in total.
    pub(super) fn combine(&mut self, instance: &mut dyn Instance) -> Result<(), ProgramError> {
        let mut late = mem::take(&mut self.late);
        let mut touched = mem::take(&mut self.touched);
        self.batch.clear();
        self.batched.clear();
        for at in touched.drain(..) {
            let group = &mut self.groups[at as usize];
            let kept = mem::replace(&mut group.kept, EMPTY);
            let new = mem::replace(&mut group.late, EMPTY);
            if kept.first == NONE && new.first == new.last && self.heads[at as usize].repeats == 0 {
                self.kept.push(&mut group.kept, late.get(new.first).0);
                continue;
            }
            self.batch_group((at, kept), (&late, new), instance)?;
        }
        self.combine_batch(instance)?;
        // Reuse their allocations.
        late.0.clear();
        self.late = late;
        self.touched = touched;
        if self.garbage > self.combine_bytes.max(self.kept.0.len() / 2) {
            self.compact();
        }
        Ok(())
    }

    /// Adds a group to the batch: its kept values, then its new ones.
    fn batch_group(
        &mut self,
        (at, kept): (u32, Chain),
        (late, new): (&Heap, Chain),
        instance: &mut dyn Instance,
    ) -> Result<(), ProgramError> {
        if self.batch.bytes().len().max(self.batch.ends().len()) >= BATCH_BYTES {
            self.combine_batch(instance)?;
        }
        self.begin_group(at, kept)?;
        // Index into the heap for each value, since `combine_batch` appends to it in between.
        let mut next = kept.first;
        while next != NONE {
            let (value, following) = self.kept.get(next);
            if self.batch.bytes().len() + value.len() > MAX_BATCH_BYTES {
                self.combine_batch(instance)?;
                self.begin_group(at, EMPTY)?;
            }
            self.batch.push_value(self.kept.get(next).0).map_err(ProgramError::bad_output)?;
            next = following;
        }
        let repeats = mem::take(&mut self.heads[at as usize].repeats);
        if repeats > 0 {
            if self.batch.bytes().len() + repeats as usize * self.usual().len() > MAX_BATCH_BYTES {
                self.combine_batch(instance)?;
                self.begin_group(at, EMPTY)?;
            }
            let usual = self.usual.as_ref().map_or(&[][..], |(_, value)| value);
            self.batch.push_copies(usual, repeats).map_err(ProgramError::bad_output)?;
        }
        for value in late.values(new) {
            if self.batch.bytes().len() + value.len() > MAX_BATCH_BYTES {
                self.combine_batch(instance)?;
                self.begin_group(at, EMPTY)?;
            }
            self.batch.push_value(value).map_err(ProgramError::bad_output)?;
        }
        Ok(())
    }

    fn begin_group(&mut self, at: u32, kept: Chain) -> Result<(), ProgramError> {
        let KeyGroup { key, key_length, .. } = self.groups[at as usize];
        self.batched.push((at, kept));
        let key = &self.keys[key as usize..][..key_length as usize];
        self.batch.push_key(key).map_err(ProgramError::bad_output)
    }

    /// Lets the program combine the batch.
    fn combine_batch(&mut self, instance: &mut dyn Instance) -> Result<(), ProgramError> {
        let mut combined = mem::take(&mut self.combined);
        let mut batched = mem::take(&mut self.batched);
        combined.clear();
        if !self.batch.is_empty() {
            instance.combine(&self.batch, &mut combined)?;
        }
        self.batch.clear();
        // Mostly one pair per group, in the same order.
        let mut expected = batched.iter().copied();
        for (key, value) in combined.iter() {
            check_pair(key, value)?;
            let (at, was) = match expected.next() {
                Some((at, was)) if self.key(at as usize) == key => (at as usize, was),
                _ => {
                    let other = || ProgramError::bad_output("`combine` made a key that it was not given");
                    (self.find(key, PackedString::of(key)).ok_or_else(other)?, EMPTY)
                }
            };
            let is_first = self.groups[at].kept.first == NONE;
            if is_first && self.kept.replace(was, value) {
                self.groups[at].kept = was;
            } else {
                if was.first != NONE {
                    // The replaced value had about the same length.
                    self.garbage += HEAD_BYTES + value.len();
                }
                self.kept.push(&mut self.groups[at].kept, value);
            }
        }
        batched.clear();
        self.combined = combined;
        self.batched = batched;
        Ok(())
    }

    /// Removes unused bytes from `kept`.
    fn compact(&mut self) {
        let kept = mem::take(&mut self.kept);
        for group in &mut self.groups {
            let values = mem::replace(&mut group.kept, EMPTY);
            kept.values(values).for_each(|value| self.kept.push(&mut group.kept, value));
        }
        self.garbage = 0;
    }

    /// Writes all pairs in order, and empties the table.
    pub(super) fn write<W: Write>(&mut self, out: &mut RunWriter<W>) -> io::Result<()> {
        let mut order: Vec<(u32, u64, u32)> = (0..self.groups.len())
            .map(|at| (self.ranges.of_hash(hash(self.key(at))), prefix(self.key(at)), number(at)))
            .collect();
        order.sort_unstable_by(|one, other| {
            let keys = || self.key(one.2 as usize).cmp(self.key(other.2 as usize));
            (one.0, one.1).cmp(&(other.0, other.1)).then_with(keys)
        });
        for (range, _, at) in order {
            let KeyGroup { kept, late, .. } = self.groups[at as usize];
            let copies = std::iter::repeat_n(self.usual(), self.heads[at as usize].repeats as usize);
            for value in self.kept.values(kept).chain(copies).chain(self.late.values(late)) {
                out.push(range, self.key(at as usize), value)?;
            }
        }
        *self = Self::new(self.ranges, self.combine_bytes);
        Ok(())
    }
}

/// The size of a table is limited far below 32 bits.
fn number(length: usize) -> u32 {
    u32::try_from(length).unwrap_or(u32::MAX)
}
