//! The actions on a collection, and their results. These types are in the log: they only grow at their ends.
//!
//! An *element* is one string. Of a list or a set, it is what the client gave. Of the others, it has parts:
//!
//! | kind | element | its *name* |
//! |---|---|---|
//! | sorted set | its [`Score`], the member | the member |
//! | hash | field and value, as two [`strings`](super::strings) | the field |
//! | stream | its id in 16 bytes, big endian; fields and values as strings | the id |

#![expect(clippy::ref_option_ref, reason = "serde generates it")]

use serde::{Deserialize, Serialize};

use crate::kind::{KeyEvent, Kind, Verb, strings};
use crate::{LimitError, MAX_PART_BYTES};
use roundtable_core::codec::encode_into;
use roundtable_core::level::Level;

/// Most bytes of the elements that one action returns from a partition. A single element may be longer.
pub const MAX_RESULT_BYTES: usize = 2 * 1024 * 1024;

/// Most elements that one operation or query names. Each costs microseconds, in which a node does nothing else.
pub const MAX_NAMED: usize = 65_536;

/// Actions in their order, each with the kind of collection that it is for. They stay encoded, so they take no more
/// memory than their message.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edits(#[serde(with = "roundtable_core::codec::bytes")] Vec<u8>);

impl Edits {
    /// One action on a collection of this kind.
    pub fn of(kind: Kind, action: Action<'_>) -> Self {
        let mut bytes = Vec::with_capacity(action.added().map_or(0, <[u8]>::len) + 32);
        encode_into(&(kind, action), &mut bytes);
        Self(bytes)
    }

    /// Adds more actions behind these.
    pub fn append(&mut self, more: &Self) {
        self.0.extend(&more.0);
    }

    /// The encoded length.
    pub fn bytes(&self) -> usize {
        self.0.len()
    }

    /// The actions, as far as they can be decoded.
    pub fn iter(&self) -> impl Iterator<Item = (Kind, Action<'_>)> {
        let mut rest = &self.0[..];
        std::iter::from_fn(move || next(&mut rest))
    }

    /// The number of elements that the actions must search for.
    pub(crate) fn named(&self) -> usize {
        self.iter().map(|(_, action)| action.named()).sum()
    }

    /// Cuts between the actions, so that each chunk has at most so many bytes and named elements, or one action.
    pub(crate) fn chunks(&self, bytes: usize, named: usize) -> Vec<Self> {
        let mut chunks = Vec::new();
        let mut rest = &self.0[..];
        let mut start = 0;
        let mut end = 0;
        let mut count = 0;
        while let Some((_, action)) = next(&mut rest) {
            let after = self.0.len() - rest.len();
            if end > start && (after - start > bytes || count + action.named() > named) {
                chunks.push(Self(self.0[start..end].to_vec()));
                start = end;
                count = 0;
            }
            end = after;
            count += action.named();
        }
        chunks.push(Self(self.0[start..].to_vec()));
        chunks
    }

    /// The level that the actions belong to.
    pub(crate) fn level(&self) -> Level {
        if self.iter().any(|(_, action)| matches!(action, Action::Clear)) { Level::FOUR } else { Level::TWO }
    }

    /// Whether the actions trim a list.
    fn trims_list(&self) -> bool {
        self.iter().any(|edit| matches!(edit, (Kind::List, Action::Keep(_))))
    }

    /// Whether the actions may need more memory.
    pub fn may_grow(&self) -> bool {
        self.iter().any(|(_, action)| action.added().is_some())
    }

    /// What the first action is called among the events of a key. Changes of hashes have no names of their own, nor
    /// has a replacement.
    pub(crate) fn event(&self) -> Option<KeyEvent> {
        let (kind, action) =
            self.iter().next().filter(|it| !matches!(it, (Kind::Hash, _) | (_, Action::Clear)))?;
        Some(KeyEvent::Edited(kind, action.verb()?))
    }

    pub(crate) fn check(&self) -> Result<(), LimitError> {
        crate::command::at_most("command", self.0.len(), MAX_PART_BYTES)?;
        if self.named() > MAX_NAMED {
            return Err(LimitError::Elements);
        }
        let mut rest = &self.0[..];
        while next(&mut rest).is_some_and(|(kind, _)| kind != Kind::String) {
            if rest.is_empty() {
                return Ok(());
            }
        }
        Err(LimitError::Edits)
    }
}

fn next<'a>(rest: &mut &'a [u8]) -> Option<(Kind, Action<'a>)> {
    let (edit, read) = bincode::serde::borrow_decode_from_slice(rest, bincode::config::standard()).ok()?;
    *rest = &rest[read..];
    Some(edit)
}

/// One step on a collection. `names` and `elements` are encoded [`strings`](super::strings).
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the comment of each variant covers its fields")]
pub enum Action<'a> {
    /// The number of elements.
    Count(#[serde(borrow)] Span<'a>),
    /// Elements in order. If they are too long together, the first ones, and their number.
    Range { span: Span<'a>, reverse: bool, skip: u64, limit: u64 },
    /// Look up names. For each: an empty string if it is absent, or else a marker byte and its value or score.
    Find(#[serde(with = "serde_bytes")] &'a [u8]),
    /// The element with a name, and its rank.
    Rank {
        #[serde(with = "serde_bytes")]
        name: &'a [u8],
        reverse: bool,
    },
    /// The ranks of equal elements among the first `within`, each in 8 bytes, big endian.
    Positions {
        #[serde(with = "serde_bytes")]
        element: &'a [u8],
        reverse: bool,
        skip: u64,
        limit: u64,
        within: u64,
    },
    /// Some elements, each at most once unless it `repeats`. Those of a hash lack their values unless it asks `with_values`.
    Random { seed: u64, count: u64, repeats: bool, with_values: bool },
    /// About `count` elements from a cursor on, and the next cursor.
    Scan { cursor: u64, count: u64 },
    /// The whole collection in its flat form.
    Flat,
    /// The [`Head`] of a stream, and its length.
    Head,
    /// Remove the first or the last elements. Returns them, and the length before.
    Take { reverse: bool, count: u64 },
    /// Remove some elements, and return them.
    TakeRandom { seed: u64, count: u64 },
    /// Remove elements, at most `limit`. Returns their number, as all others that remove.
    Remove { span: Span<'a>, limit: u64 },
    /// Remove all other elements.
    Keep(Span<'a>),
    /// Remove the elements with these names.
    Delete(#[serde(with = "serde_bytes")] &'a [u8]),
    /// Remove equal elements from a list.
    RemoveEqual {
        #[serde(with = "serde_bytes")]
        element: &'a [u8],
        reverse: bool,
        limit: u64,
    },
    /// Add to an end of a list, in this order. Returns the length.
    Push {
        #[serde(with = "serde_bytes")]
        elements: &'a [u8],
        front: bool,
        creates: bool,
    },
    /// Replace an element of a list.
    Replace {
        rank: i64,
        #[serde(with = "serde_bytes")]
        element: &'a [u8],
    },
    /// Add to a list, beside the first element that equals `pivot`. Returns the length; -1: there is none.
    Insert {
        #[serde(with = "serde_bytes")]
        pivot: &'a [u8],
        after: bool,
        #[serde(with = "serde_bytes")]
        element: &'a [u8],
    },
    /// Add elements, or replace those of the same names. Returns how many are new, or changed.
    Put {
        #[serde(with = "serde_bytes")]
        elements: &'a [u8],
        when: When,
        counts_changes: bool,
    },
    /// Add to the integer in a field. Returns the sum.
    Increment {
        #[serde(with = "serde_bytes")]
        name: &'a [u8],
        by: i64,
    },
    /// Add to the score of a member. Returns its element.
    AddScore {
        #[serde(with = "serde_bytes")]
        name: &'a [u8],
        by: f64,
        when: When,
    },
    /// Add to a stream. Returns the id.
    Append {
        id: NewId,
        #[serde(with = "serde_bytes")]
        fields: &'a [u8],
        creates: bool,
    },
    /// Change the [`Head`] of a stream.
    SetHead { last: u128, added: Option<u64>, deleted: Option<u128>, creates: bool },
    /// Remove whatever the key holds, of any kind.
    Clear,
}

impl<'a> Action<'a> {
    /// All elements in order.
    pub const ALL: Self = Self::range(Span::ALL);
    /// The number of all elements.
    pub const COUNT: Self = Self::Count(Span::ALL);

    /// The action that returns all elements of a span, in order.
    pub const fn range(span: Span<'a>) -> Self {
        Self::Range { span, reverse: false, skip: 0, limit: u64::MAX }
    }

    /// Adds elements, or replaces them.
    pub fn put(elements: &'a [u8]) -> Self {
        Self::Put { elements, when: When::default(), counts_changes: false }
    }

    /// What it does; `None`: it only reads.
    pub fn verb(&self) -> Option<Verb> {
        Some(match self {
            Self::Count(_)
            | Self::Range { .. }
            | Self::Find(_)
            | Self::Rank { .. }
            | Self::Positions { .. }
            | Self::Random { .. }
            | Self::Scan { .. }
            | Self::Flat
            | Self::Head => return None,
            Self::Take { reverse: false, .. } | Self::TakeRandom { .. } => Verb::TakeFirst,
            Self::Take { reverse: true, .. } => Verb::TakeLast,
            Self::Remove { .. } | Self::Keep(_) | Self::Clear => Verb::Trim,
            Self::Delete(_) | Self::RemoveEqual { .. } => Verb::Remove,
            Self::Push { front: true, .. } => Verb::AddFirst,
            Self::Push { front: false, .. } | Self::Put { .. } | Self::Append { .. } => Verb::Add,
            Self::Insert { .. } => Verb::Insert,
            Self::Replace { .. } | Self::Increment { .. } | Self::AddScore { .. } | Self::SetHead { .. } => {
                Verb::Set
            }
        })
    }

    pub(super) fn named(&self) -> usize {
        match self {
            Self::Find(names) | Self::Delete(names) | Self::Put { elements: names, .. } => {
                strings(names).count()
            }
            _ => 1,
        }
    }

    /// The bytes that the action may add.
    fn added(&self) -> Option<&'a [u8]> {
        match *self {
            Self::Push { elements: added, .. }
            | Self::Put { elements: added, .. }
            | Self::Replace { element: added, .. }
            | Self::Insert { element: added, .. }
            | Self::Increment { name: added, .. }
            | Self::AddScore { name: added, .. }
            | Self::Append { fields: added, .. } => Some(added),
            _ => None,
        }
    }
}

/// Neighbouring elements.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the comment of each variant covers its fields")]
pub enum Span<'a> {
    /// From one rank to another, which is included. Negative ones count from the end.
    Ranks(i64, i64),
    /// The elements in `from..until`, compared by all their bytes or by their names.
    Between {
        #[serde(with = "serde_bytes")]
        from: &'a [u8],
        #[serde(borrow, with = "serde_bytes")]
        until: Option<&'a [u8]>,
        by_name: bool,
    },
}

impl Span<'_> {
    /// All elements.
    pub const ALL: Self = Self::Ranks(0, -1);
    /// No element.
    pub const NONE: Self = Self::Ranks(1, 0);
}

/// When an element is written.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct When {
    /// Only if its name exists, or only if not.
    pub exists: Option<bool>,
    /// Only if it is new, or its score becomes higher, or lower.
    pub higher: Option<bool>,
}

/// The id of a new element of a stream: milliseconds in the upper half, a counter in the lower.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum NewId {
    /// The next free id from this millisecond on.
    From(u64),
    /// The next free id within this millisecond.
    Within(u64),
    /// This id.
    Exactly(u128),
}

/// What a stream remembers beside its elements.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Head {
    /// No later element has an id up to this one.
    pub last: u128,
    /// The number of elements that it ever had.
    pub added: u64,
    /// The highest id that was deleted by name.
    pub deleted: u128,
}

impl Head {
    /// The three numbers, big endian.
    pub fn encode(self) -> Vec<u8> {
        [&self.last.to_be_bytes()[..], &self.added.to_be_bytes(), &self.deleted.to_be_bytes()].concat()
    }

    /// Reads what [`Head::encode`] has written.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (last, rest) = bytes.split_first_chunk()?;
        let (added, deleted) = rest.split_first_chunk()?;
        let deleted = u128::from_be_bytes(deleted.try_into().ok()?);
        Some(Self { last: u128::from_be_bytes(*last), added: u64::from_be_bytes(*added), deleted })
    }
}

/// A floating-point number whose bytes have its order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Score(pub u64);

impl Score {
    /// The length of an encoded score.
    pub const BYTES: usize = size_of::<u64>();
    const SIGN: u64 = 1 << 63;

    /// The score for a number.
    pub fn of(number: f64) -> Self {
        // Adding 0.0 turns -0.0 into 0.0.
        let bits = (number + 0.0).to_bits();
        Self(if bits & Self::SIGN == 0 { bits | Self::SIGN } else { !bits })
    }

    /// The number that this score stands for.
    pub fn number(self) -> f64 {
        f64::from_bits(if self.0 & Self::SIGN == 0 { !self.0 } else { self.0 & !Self::SIGN })
    }

    /// The element of a member with this score.
    pub fn with(self, member: &[u8]) -> Vec<u8> {
        [&self.0.to_be_bytes(), member].concat()
    }

    /// The score and the member of an element.
    pub fn split(element: &[u8]) -> (Self, &[u8]) {
        let (score, member) = element.split_first_chunk().unwrap_or((&[0; Self::BYTES], &[]));
        (Self(u64::from_be_bytes(*score)), member)
    }
}

/// The id and the rest of an element of a stream.
pub fn split_id(element: &[u8]) -> (u128, &[u8]) {
    let (id, fields) = element.split_first_chunk().unwrap_or((&[0; 16], &[]));
    (u128::from_be_bytes(*id), fields)
}

/// The result of an action.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edited {
    /// What the action returns, or why it has failed.
    pub result: Result<Returned, Fault>,
    /// Whether the action has changed the collection.
    pub has_changed: bool,
    /// Whether the key exists afterwards.
    pub exists: bool,
}

impl Edited {
    /// Counts the trim of a list as a change even if it has removed nothing, as Redis does.
    pub fn count_trim(&mut self, edits: &Edits) {
        self.has_changed = self.has_changed || self.exists && self.result.is_ok() && edits.trims_list();
    }

    /// The bytes of the returned strings.
    pub fn bytes(&self) -> usize {
        self.result.as_ref().map_or(0, |returned| returned.strings.len())
    }
}

/// What an action returns. Each [`Action`] says which field it fills.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Returned {
    /// A count, a length, a rank or a sum.
    pub number: Option<i64>,
    /// Elements, as encoded [`strings`].
    #[serde(with = "roundtable_core::codec::bytes")]
    pub strings: Vec<u8>,
}

/// Why an action has changed nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fault {
    /// The key has another kind of value.
    WrongKind,
    /// The key doesn't exist.
    NoSuchKey,
    /// The list has no element at this rank.
    NoSuchRank,
    /// The field's value is no integer.
    NotAnInteger,
    /// The sum doesn't fit into an integer.
    Overflow,
    /// The sum of the scores is not a number.
    NotANumber,
    /// The stream has this id, or a higher one.
    IdTooLow,
    /// The stream has the highest id.
    NoMoreIds,
    /// The head would have fewer elements added than the stream has.
    TooFewAdded,
    /// The head would have its last id below that of an element.
    BelowLast,
    /// The head would have its last id below a deleted one.
    BelowDeleted,
    /// What it would return is too long.
    TooLong,
}
