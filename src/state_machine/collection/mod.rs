//! Values that have elements: lists, sets, sorted sets, hashes and streams.
//!
//! **Storage.** A small collection is the value of its key, in its *flat* form: its elements in order, as [`strings`]. A
//! large one is a [`Collection`] beside its key, so that an action costs the logarithm of its length. No action can tell
//! the two apart.
//!
//! **Clones cost nothing.** So a snapshot is a clone, and a transaction tries its actions on one.
//!
//! - `edit`: the actions, as the log has them;
//! - `actions`: what each does, and `bulk`: to many elements at once;
//! - `replace`: a whole collection as actions;
//! - `keys`: how a partition keeps and changes collections;
//! - `precomputed`: changes that take long, made beside the partition;
//! - `any_entry`: a key of any kind, and its form in messages;
//! - `text`: scores and ids as people write them.

mod actions;
mod any_entry;
mod bulk;
mod edit;
mod keys;
mod precomputed;
mod replace;
mod sequence;
#[cfg(test)]
mod tests;
mod text;

use std::fmt;
use std::ops::Range;

pub use any_entry::AnyEntry;
pub use bulk::arrange;
pub use edit::{
    Action, Fault, Head, MAX_NAMED, MAX_RESULT_BYTES, NewId, Returned, Score, Span, When, split_id,
};
pub use edit::{Edited, Edits};
pub use keys::Outline;
pub(super) use precomputed::Computation;
pub use precomputed::Precomputed;
use sequence::Sequence;
pub use text::{id_text, parse_id};

use super::integer;
use super::kind::{Kind, joined, push_string, strings};
use roundtable_core::invariant::Checked;

/// Up to this many elements, a scan returns all at once, and names are found without an index.
const FEW: usize = 128;
/// If more than this fraction (1/64) of all elements go at once, one pass over all is faster than a search for each.
const REBUILT: usize = 64;
/// A piece of the flat form ends before the element that would take it over this many bytes, unless that is its first.
pub const PIECE_BYTES: usize = 64 * 1024;

/// A collection of any size. An empty one stands for an absent key, unless it is a stream that had elements.
#[derive(Clone)]
pub struct Collection {
    kind: Kind,
    /// The elements in their order. A set is sorted by [`order`]. In a hash, each begins with a number that only grows.
    records: Sequence,
    /// Of a sorted set or a hash that is not small: the first 8 bytes of each record and its name, by [`order`].
    index: Option<Sequence>,
    head: Head,
}

impl Default for Collection {
    fn default() -> Self {
        Self::new(Kind::List)
    }
}

/// The sort key of a name. Its 32-bit number is the cursor of a scan. Small integers sort by value, as in Redis.
fn order(name: &[u8]) -> (u32, &[u8]) {
    const HALF: u32 = 1 << 31;
    let small = integer(name).and_then(|number| u32::try_from(number.checked_add(i64::from(HALF / 2))?).ok());
    (small.filter(|position| *position < HALF).unwrap_or_else(|| crc32c::crc32c(name) | HALF), name)
}

impl Collection {
    /// An empty collection. The kind `String` stands for a key that no action fits.
    pub fn new(kind: Kind) -> Self {
        Self { kind, records: Sequence::default(), index: None, head: Head::default() }
    }

    /// The collection that has this flat form.
    pub fn from_flat(kind: Kind, flat: &[u8]) -> Self {
        let mut collection = Self::new(kind);
        collection.extend(flat);
        collection
    }

    pub(crate) fn kind(&self) -> Kind {
        self.kind
    }

    /// Number of elements.
    #[expect(clippy::len_without_is_empty, reason = "`is_absent` says that: an empty stream exists")]
    pub fn len(&self) -> usize {
        self.records.len()
    }

    pub(crate) fn is_absent(&self) -> bool {
        self.kind != Kind::String && self.len() == 0 && self.head == Head::default()
    }

    /// Its approximate memory. Adds a quarter for nodes, and for what the allocator rounds up.
    pub fn bytes(&self) -> usize {
        (self.records.bytes() + self.index.as_ref().map_or(0, Sequence::bytes)) * 5 / 4
    }

    pub(super) fn check_invariants(&self) -> Checked {
        self.index.iter().chain([&self.records]).try_for_each(Sequence::check_invariants)
    }

    /// Whether dropping it frees nothing.
    pub(super) fn is_shared(&self) -> bool {
        self.records.is_shared()
    }

    /// Whether its flat form has at most so many bytes.
    pub fn fits(&self, bytes: usize) -> bool {
        // A record of a hash has a number, and a length of 1 or 5 bytes. Only records above 255 bytes need 5.
        let all = self.records.bytes();
        let len = self.len();
        match self.kind {
            Kind::Hash if all - len * (Score::BYTES + 1) <= bytes => true,
            Kind::Hash if all.saturating_sub(len * (Score::BYTES + 1) + all / 64) > bytes => false,
            Kind::Hash => {
                self.records.iter().map(|record| self.element(record).len()).sum::<usize>() <= bytes
            }
            _ => all + self.flat_head().len() <= bytes,
        }
    }

    /// The whole collection in its flat form.
    pub fn flat(&self) -> Vec<u8> {
        self.piece(0, usize::MAX).0
    }

    /// The flat form from a rank on, and the rank of the next element. It is only longer than `most` if it has one element.
    pub(crate) fn piece(&self, from: usize, most: usize) -> (Vec<u8>, usize) {
        let mut flat = if from == 0 { self.flat_head() } else { Vec::new() };
        let mut next = from;
        for element in self.records.range(from..self.len(), false).map(|record| self.element(record)) {
            if next > from && flat.len() + element.len() > most {
                break;
            }
            // The flat form of a hash was released: fields and values follow each other.
            if self.kind == Kind::Hash {
                flat.extend(element);
            } else {
                push_string(&mut flat, element);
            }
            next += 1;
        }
        (flat, next)
    }

    /// The flat form of a stream begins with its head.
    fn flat_head(&self) -> Vec<u8> {
        if self.kind == Kind::Stream { joined([self.head.encode()]) } else { Vec::new() }
    }

    /// Adds the next piece of a flat form. Leaves out what cannot be an element there.
    pub(crate) fn extend(&mut self, flat: &[u8]) {
        if self.kind == Kind::String {
            return;
        }
        let mut strings = strings(flat);
        let mut new = Vec::with_capacity(flat.len());
        if self.kind == Kind::Stream && self.is_absent() {
            self.head = strings.next().and_then(Head::decode).unwrap_or_default();
        }
        if self.kind == Kind::Hash {
            let mut number = self.next_number();
            while let (Some(field), Some(value)) = (strings.next(), strings.next()) {
                push_string(&mut new, &number.with(&joined([field, value])));
                number.0 += 1;
            }
        } else {
            let mut last = self.records.last();
            for record in strings {
                if self.may_follow(last, record) {
                    push_string(&mut new, record);
                    last = Some(record);
                }
            }
        }
        self.index_many(&new);
        self.records.splice(self.len()..self.len(), &new);
    }

    fn may_follow(&self, last: Option<&[u8]>, record: &[u8]) -> bool {
        let follows = |before: &dyn Fn(&[u8]) -> bool| last.is_none_or(before);
        match self.kind {
            Kind::Set => follows(&|last| order(last) < order(record)),
            Kind::SortedSet => record.len() >= Score::BYTES && follows(&|last| last < record),
            Kind::Stream => {
                let id = split_id(record).0;
                (1..=self.head.last).contains(&id) && follows(&|last| split_id(last).0 < id)
            }
            Kind::String | Kind::Hash | Kind::List => true,
        }
    }

    /// Builds the index of a large collection, for a caller that will search it again.
    pub fn expect_more(&mut self) {
        if self.len() > FEW {
            self.build_index();
        }
    }

    /// Builds the index, if its kind has one.
    pub(super) fn build_index(&mut self) {
        if self.index.is_none() && matches!(self.kind, Kind::Hash | Kind::SortedSet) {
            let mut all: Vec<_> =
                self.records.iter().map(|it| (order(self.name(it)), Score::split(it).0)).collect();
            all.sort_unstable();
            let mut index = Sequence::default();
            index.splice(0..0, &joined(all.into_iter().map(|((_, name), first)| first.with(name))));
            self.index = Some(index);
        }
    }

    /// The number for a new field of a hash.
    fn next_number(&self) -> Score {
        Score(self.records.last().map_or(0, |last| Score::split(last).0.0 + 1))
    }

    fn element<'a>(&self, record: &'a [u8]) -> &'a [u8] {
        if self.kind == Kind::Hash { Score::split(record).1 } else { record }
    }

    fn name<'a>(&self, record: &'a [u8]) -> &'a [u8] {
        match self.kind {
            Kind::Hash => strings(self.element(record)).next().unwrap_or_default(),
            Kind::SortedSet => Score::split(record).1,
            Kind::Stream => record.get(..size_of::<u128>()).unwrap_or_default(),
            Kind::String | Kind::List | Kind::Set => record,
        }
    }

    /// The rank that a record has, or would have.
    fn rank_of(&self, record: &[u8]) -> usize {
        if self.kind == Kind::Set {
            let wanted = order(record);
            self.records.partition_point(|other| order(other) < wanted)
        } else {
            self.records.partition_point(|other| other < record)
        }
    }

    /// The rank of the record that an entry of the index stands for.
    fn rank_by_index(&self, entry: &[u8]) -> usize {
        self.rank_of(if self.kind == Kind::Hash { &entry[..Score::BYTES] } else { entry })
    }

    /// The rank and the record of a name.
    fn find(&self, name: &[u8]) -> Option<(usize, &[u8])> {
        let rank = match (&self.index, self.kind) {
            (Some(index), _) => self.rank_by_index(index.get(position_in(index, &Score(0).with(name)))?),
            (None, Kind::Set | Kind::Stream) => self.rank_of(name),
            (None, _) => self.records.iter().position(|record| self.name(record) == name)?,
        };
        Some((rank, self.records.get(rank).filter(|record| self.name(record) == name)?))
    }

    /// Adds a record whose name is absent.
    fn insert(&mut self, record: &[u8]) {
        let rank = self.rank_of(record);
        self.records.splice(rank..rank, &joined([record]));
        self.add_to_index(record);
        self.expect_more();
    }

    /// The index entry of a record: its score or number, then its name.
    fn entry(&self, record: &[u8]) -> Vec<u8> {
        Score::split(record).0.with(self.name(record))
    }

    fn add_to_index(&mut self, record: &[u8]) {
        if let Some(mut index) = self.index.take() {
            let entry = self.entry(record);
            let at = position_in(&index, &entry);
            index.splice(at..at, &joined([entry]));
            self.index = Some(index);
        }
    }

    /// Returns the number of records that it has removed.
    fn remove(&mut self, ranks: Range<usize>) -> usize {
        if (FEW..=self.len() / REBUILT).contains(&ranks.len()) {
            self.unindex_many(ranks.clone());
        } else if let Some(mut index) = self.index.take() {
            if ranks.len() > self.len() / REBUILT {
                // Entries are in the order of their records, too.
                let bound = |rank| self.records.get(rank).map(|record| self.entry(record));
                let from = bound(ranks.start);
                let until = bound(ranks.end);
                let stays = |entry: &&[u8]| {
                    Some(*entry) < from.as_deref() || until.as_deref().is_some_and(|it| it <= *entry)
                };
                let kept =
                    if ranks.len() < self.len() { joined(index.iter().filter(stays)) } else { Vec::new() };
                index = Sequence::default();
                index.splice(0..0, &kept);
            } else {
                for record in self.records.range(ranks.clone(), false) {
                    let at = position_in(&index, &self.entry(record));
                    index.splice(at..at + 1, &[]);
                }
            }
            self.index = Some(index);
        }
        if !ranks.is_empty() {
            self.records.splice(ranks.clone(), &[]);
        }
        ranks.len()
    }
}

/// The rank that an entry has in an index, or would have. Clients of level 1 can write a hash that has a name twice.
fn position_in(index: &Sequence, entry: &[u8]) -> usize {
    let wanted = index_order(entry);
    index.partition_point(|other| index_order(other) < wanted)
}

fn index_order(entry: &[u8]) -> ((u32, &[u8]), Score) {
    let (first, name) = Score::split(entry);
    (order(name), first)
}

impl PartialEq for Collection {
    fn eq(&self, other: &Self) -> bool {
        let theirs = other.records.iter().map(|record| other.element(record));
        (self.kind, self.head) == (other.kind, other.head)
            && self.records.iter().map(|record| self.element(record)).eq(theirs)
    }
}

impl Eq for Collection {}

impl fmt::Debug for Collection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}({} elements)", self.kind, self.len())
    }
}
