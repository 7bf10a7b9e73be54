//! Prepares a split.
//!
//! Keys are in their own order, so a split must hash them all. That takes longer than a node may stop. So it copies them
//! into two maps ahead, some at a time, and changes those copies with the keys. This is no part of the state: a replica
//! that has not prepared a split does the rest at once.

use std::mem;

use super::{KeyMap, KeySlot};
use crate::Cut;

/// Copying this many bytes takes as long as another key.
const BYTES_PER_KEY: usize = 512;

/// Copies of the keys, divided into the two halves of a coming split. They are made step by step, in key order.
#[derive(Debug, Clone)]
pub(super) struct SplitCopies {
    cut: Cut,
    /// The lower half, and the upper half.
    sides: [KeyMap; 2],
    /// The last key that is copied; `None`: all are.
    until: Option<Vec<u8>>,
}

impl SplitCopies {
    fn side(&mut self, key: &[u8]) -> &mut KeyMap {
        &mut self.sides[usize::from(self.cut.moves(key))]
    }

    /// A key has a new slot, or none.
    #[cold]
    pub(super) fn note(&mut self, key: &[u8], slot: Option<KeySlot<'_>>) {
        match slot {
            _ if self.until.as_ref().is_some_and(|until| key > &until[..]) => {}
            Some(slot) => self.side(key).insert(key, slot),
            None => drop(self.side(key).remove(key)),
        }
    }
}

impl KeyMap {
    /// Copies more keys, and takes them from the budget. Returns whether all are copied.
    pub(crate) fn divide(&mut self, cut: Cut, budget: &mut usize) -> bool {
        self.halves.take_if(|halves| halves.cut != cut);
        let begin = || Box::new(SplitCopies { cut, sides: Default::default(), until: Some(Vec::new()) });
        let halves = self.halves.get_or_insert_with(begin);
        let Some(until) = halves.until.take() else { return true };
        let mut last = &until[..];
        for (key, slot) in self.items.range(&until, false).map(super::PackedItem::parts) {
            if *budget == 0 {
                halves.until = Some(last.to_vec());
                return false;
            }
            *budget = budget.saturating_sub(1 + (key.len() + slot.value.len()) / BYTES_PER_KEY);
            halves.side(key).insert(key, slot);
            last = key;
        }
        true
    }

    pub(crate) fn forget_halves(&mut self) {
        self.halves = None;
    }

    /// Returns the keys of the upper half. No expiry may be suspended.
    pub(crate) fn split_off(&mut self, cut: Cut) -> Self {
        let mut all = usize::MAX;
        self.divide(cut, &mut all);
        let [mut lower, upper] = self.halves.take().map_or_default(|halves| halves.sides);
        // These counts must never go back.
        lower.created = mem::take(&mut self.created);
        *self = lower;
        upper
    }
}
