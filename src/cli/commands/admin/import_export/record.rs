//! A key that is imported, and the writes that make it. No I/O.
//!
//! A node does nothing else while it applies a write. So a large collection takes many short ones.

use serde::{Deserialize, Serialize};

use roundtable_client::internal::BulkWrite;
use roundtable_state_machine::collection::{Head, arrange, split_id};
use roundtable_state_machine::logged::{Change, Condition, Kind};
use roundtable_state_machine::{Edits, Key, MAX_KEY_BYTES, MAX_PART_BYTES, MAX_VALUE_BYTES, joined};

/// A key, or some elements of it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) key: Key,
    pub(super) kind: Kind,
    /// The elements, encoded as actions on a collection take them. A string has one element: its value.
    pub(super) elements: Vec<Vec<u8>>,
    pub(super) head: Option<Head>,
    pub(super) ttl_ms: Option<u64>,
    /// The date from which the time to live counts; `None`: now.
    pub(super) exported_unix_ms: Option<u64>,
    /// Whether it adds to an earlier record.
    pub(super) continues: bool,
    /// Whether a later record may add to it.
    pub(super) is_open: bool,
}

/// One change of a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ImportWrite {
    pub(super) key: Key,
    pub(super) change: Change,
    /// Whether a later write may add to it.
    pub(super) is_open: bool,
    /// Whether the key has a time to live, and so may be gone before its last write.
    pub(super) expires: bool,
    /// Whether a key that exists is kept.
    pub(super) if_absent: bool,
}

impl ImportWrite {
    /// Whether it creates the key.
    pub(super) fn is_first(&self) -> bool {
        matches!(self.change, Change::Put { .. } | Change::PutKind { .. })
    }
}

impl BulkWrite for ImportWrite {
    fn key(&self) -> &Key {
        &self.key
    }

    fn change(&self) -> &Change {
        &self.change
    }

    fn condition(&self) -> Option<Condition> {
        if self.is_first() { self.if_absent.then_some(Condition::Absent) } else { Some(Condition::Exists) }
    }

    fn continues(&self) -> bool {
        !self.is_first()
    }
}

impl Record {
    pub(super) fn string(key: Key, value: Vec<u8>, ttl_ms: Option<u64>) -> Self {
        Self { key, elements: vec![value], ttl_ms, ..Self::default() }
    }

    /// Its writes, in order.
    ///
    /// # Errors
    /// Whatever the store would refuse.
    pub(super) fn into_writes(mut self) -> Result<Vec<ImportWrite>, String> {
        if self.key.check().is_err() {
            return Err(format!("a key needs 1 to {MAX_KEY_BYTES} bytes"));
        }
        let ttl_ms = self.ttl_ms;
        let expires = self.ttl_ms.is_some();
        if self.kind == Kind::String {
            let value = self.elements.pop().unwrap_or_default();
            if value.len() > MAX_VALUE_BYTES {
                return Err(too_large(Kind::String));
            }
            let change = Change::Put { value, ttl_ms, token: None };
            return Ok(vec![ImportWrite {
                key: self.key,
                change,
                is_open: false,
                expires,
                if_absent: false,
            }]);
        }
        self.check_elements()?;
        let write =
            |change| ImportWrite { key: self.key.clone(), change, is_open: true, expires, if_absent: false };
        let mut writes: Vec<_> = self.changes().into_iter().map(write).collect();
        if writes.iter().any(|write| write.bytes() > MAX_PART_BYTES) {
            return Err(too_large(self.kind));
        }
        if let Some(last) = writes.last_mut() {
            last.is_open = self.is_open;
        }
        Ok(writes)
    }

    fn check_elements(&mut self) -> Result<(), String> {
        if arrange(self.kind, &mut self.elements) > 0 {
            let name = if self.kind == Kind::Hash { "field" } else { "member" };
            return Err(format!("the {} has a {name} twice", self.kind.name()));
        }
        if self.kind != Kind::Stream {
            return Ok(());
        }
        let least = head_of(&self.elements);
        let ids = self.elements.iter().map(|entry| split_id(entry).0);
        let head = self.head.unwrap_or(least);
        if head.last < least.last
            || head.added < least.added
            || !([0].into_iter().chain(ids)).is_sorted_by(u128::lt)
        {
            return Err("the ids of a stream must grow, and its `head` must fit them".to_owned());
        }
        if head == Head::default() {
            return Err("the stream never had an entry".to_owned());
        }
        Ok(())
    }

    fn changes(&self) -> Vec<Change> {
        let Self { kind, ttl_ms, .. } = *self;
        let put = |value| Change::PutKind { kind, value, ttl_ms, token: None };
        let edit = |edits| Change::Edit { edits, sets_ttl: false, ttl_ms: None };
        if !self.continues
            && let whole = flat(kind, &self.elements, self.head)
            && whole.len() <= MAX_VALUE_BYTES
        {
            return vec![put(whole)];
        }
        let mut changes = Vec::new();
        for (piece, adding) in Edits::adding(kind, &self.elements) {
            let creates = changes.is_empty() && !self.continues;
            changes.push(if creates { put(flat(kind, piece, None)) } else { edit(adding) });
        }
        changes.extend(self.head.map(Edits::setting_head).map(edit));
        changes
    }
}

/// Why a value of this kind is refused.
pub(super) fn too_large(kind: Kind) -> String {
    match kind {
        Kind::String => format!("the value is larger than {MAX_VALUE_BYTES} bytes"),
        _ => format!("an element with its key is larger than {MAX_PART_BYTES} bytes"),
    }
}

/// The head of a stream that has had only these entries.
fn head_of(entries: &[Vec<u8>]) -> Head {
    Head { last: entries.last().map_or(0, |last| split_id(last).0), added: entries.len() as u64, deleted: 0 }
}

/// The flat form of elements that are in their order.
fn flat(kind: Kind, elements: &[Vec<u8>], head: Option<Head>) -> Vec<u8> {
    match kind {
        Kind::Hash => elements.concat(),
        Kind::Stream => joined([head.unwrap_or_else(|| head_of(elements)).encode()].iter().chain(elements)),
        _ => joined(elements),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_state_machine::collection::{Collection, PIECE_BYTES};

    #[test]
    fn a_large_collection_is_made_by_short_writes() {
        for kind in [Kind::Hash, Kind::List, Kind::Set, Kind::SortedSet, Kind::Stream] {
            let element = |number: u128| {
                let (name, filler) = (number.to_be_bytes(), vec![7; if number > 1200 { 40_000 } else { 1 }]);
                if kind == Kind::Hash { joined([&name[..], &filler]) } else { [&name[..], &filler].concat() }
            };
            let elements: Vec<_> = (1..1240).map(element).collect();
            let mut expected = Collection::new(kind);
            for (_, edits) in elements.chunks(1).flat_map(|one| Edits::adding(kind, one)) {
                expected.run_all(&edits, 0);
            }
            let mut made = Collection::new(kind);
            for write in
                (Record { key: "k".into(), kind, elements, ..Record::default() }).into_writes().unwrap()
            {
                let before = made.len();
                match &write.change {
                    Change::PutKind { value, .. } => made = Collection::from_flat(kind, value),
                    Change::Edit { edits, .. } => drop(made.run_all(edits, 0).result.unwrap()),
                    other => panic!("{other:?}"),
                }
                assert!(made.len() - before <= 512 && write.bytes() < 2 * PIECE_BYTES);
                assert_eq!(write.is_open, made.len() < expected.len());
            }
            assert_eq!(made, expected);
        }
    }
}
