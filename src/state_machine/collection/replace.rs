//! A whole collection as short actions, which a transaction can send in pieces.

use super::{Action, Collection, Edits, Head, NewId, PIECE_BYTES, split_id};
use crate::kind::{Kind, joined};

/// Most elements that one action adds.
const PIECE_ELEMENTS: usize = 512;

impl Edits {
    /// Adds elements in their order, with one `Edits` for each few of them.
    pub fn adding<E: AsRef<[u8]>>(kind: Kind, mut rest: &[E]) -> impl Iterator<Item = (&[E], Self)> {
        std::iter::from_fn(move || {
            let mut bytes = 0;
            let fitting = rest.iter().take(PIECE_ELEMENTS).take_while(|element| {
                bytes += element.as_ref().len();
                bytes <= PIECE_BYTES
            });
            let piece = rest.split_off(..fitting.count().max(1))?;
            Some((piece, Self::adding_all(kind, piece)))
        })
    }

    fn adding_all(kind: Kind, elements: &[impl AsRef<[u8]>]) -> Self {
        match kind {
            Kind::List => {
                Self::of(kind, Action::Push { elements: &joined(elements), front: false, creates: true })
            }
            Kind::Stream => {
                let mut edits = Self::default();
                for (id, fields) in elements.iter().map(|entry| split_id(entry.as_ref())) {
                    edits.append(&Self::of(
                        kind,
                        Action::Append { id: NewId::Exactly(id), fields, creates: true },
                    ));
                }
                edits
            }
            _ => Self::of(kind, Action::put(&joined(elements))),
        }
    }

    /// Gives a stream this head.
    pub fn setting_head(Head { last, added, deleted }: Head) -> Self {
        Self::of(
            Kind::Stream,
            Action::SetHead { last, added: Some(added), deleted: Some(deleted), creates: true },
        )
    }
}

impl Collection {
    /// The actions that replace whatever a key holds by this collection.
    pub fn replacing(&self) -> Edits {
        let elements: Vec<_> = self.records.iter().map(|record| self.element(record)).collect();
        let mut all = Edits::of(self.kind, Action::Clear);
        Edits::adding(self.kind, &elements).for_each(|(_, edits)| all.append(&edits));
        if self.kind == Kind::Stream {
            all.append(&Edits::setting_head(self.head));
        }
        all
    }
}

#[cfg(test)]
#[test]
fn a_collection_of_any_kind_replaces_a_value_of_any_kind_in_pieces() {
    let of = |kind, count: u128| {
        let element = |number: u128| {
            let name = number.to_be_bytes();
            if kind == Kind::Hash { joined([&name[..], b"value"]) } else { name.to_vec() }
        };
        let mut collection = Collection::new(kind);
        collection.run_all(&Edits::adding_all(kind, &(1..=count).map(element).collect::<Vec<_>>()), 0);
        collection.run_all(&Edits::of(kind, Action::Delete(&joined([count.to_be_bytes()]))), 0);
        collection
    };
    let kinds = [Kind::Hash, Kind::List, Kind::Set, Kind::SortedSet, Kind::Stream];
    for new in kinds.map(|kind| of(kind, 600)) {
        let pieces = new.replacing().chunks(PIECE_BYTES, PIECE_ELEMENTS);
        assert_eq!(pieces[0].level(), roundtable_core::level::Level::FOUR);
        assert!(pieces.len() > 1 || new.kind == Kind::List);
        for mut held in kinds.map(|kind| of(kind, 700)).into_iter().chain([Collection::new(Kind::String)]) {
            assert!(pieces.iter().all(|piece| held.run_all(piece, 0).result.is_ok()));
            assert_eq!((held.kind, held.flat()), (new.kind, new.flat()));
        }
    }
}
