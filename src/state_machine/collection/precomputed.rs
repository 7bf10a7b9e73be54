//! Changes of collections that take long, made beside the partition.
//!
//! One action can visit millions of elements. But it depends on nothing but its collection, and a clone of that costs
//! nothing. So another thread can run it before its entry is applied, and the entry only stores the result. The effect is
//! the same either way.

use std::collections::BTreeMap;

use super::actions::size;
use super::keys::{MAX_FLAT_BYTES, NewValue};
use super::{Action, Collection, Edited, Edits};
use crate::fence::Fences;
use crate::kind::Kind;
use crate::kv::KeySlot;
use crate::split::SplitClaims;
use crate::{Key, Operation, StateMachine};
use roundtable_core::id::Version;

/// Microseconds of an action, and of each element that it searches for.
const ACTION_US: usize = 6;
const SEARCH_US: usize = 3;
/// Elements that a pass over a collection visits in a microsecond.
const PASSED_PER_US: usize = 20;
/// Bytes that are made into a collection in a microsecond, and bytes that are freed.
const PARSED_PER_US: usize = 64;
const FREED_PER_US: usize = 16 * 1024;
/// A pass over this many elements is too short to look closer at.
const SHORT_PASS: usize = 2048;

/// What an operation computes for a key.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Computation<'a> {
    /// It runs the actions.
    Run(&'a Edits),
    /// It tries the first action.
    Examine(&'a Edits),
    /// It stores a flat form.
    Store(Kind, &'a [u8]),
}

impl Computation<'_> {
    /// Estimated microseconds for a key that holds `slot`. Stops counting above `most`.
    pub(crate) fn micros(self, slot: Option<KeySlot<'_>>, most: usize) -> usize {
        let (edits, count) = match self {
            Self::Run(edits) => (edits, usize::MAX),
            Self::Examine(edits) => (edits, 1),
            Self::Store(kind, flat) if kind == Kind::String || flat.len() <= MAX_FLAT_BYTES => return 0,
            Self::Store(_, flat) => return flat.len() / PARSED_PER_US,
        };
        let mut sum = (slot.map_or(0, |slot| slot.value.len()) + edits.bytes()) / PARSED_PER_US;
        for (_, action) in edits.iter().take(count) {
            if sum > most {
                break;
            }
            let visits = slot.and_then(|slot| slot.large).map_or(0, |large| large.visit_micros(action));
            sum += ACTION_US + SEARCH_US * action.named() + visits;
        }
        sum
    }
}

impl Collection {
    /// The estimated microseconds for the elements that an action visits, but doesn't name.
    fn visit_micros(&self, action: Action<'_>) -> usize {
        let pass = self.len() / PASSED_PER_US;
        let removal = |count: usize| match self.index {
            Some(_) => (SEARCH_US * count).min(2 * pass),
            None => self.bytes() / self.len().max(1) * count / FREED_PER_US,
        };
        // A search of a list ends with the last element that it wants.
        let search = |element, reverse, wanted: u64| {
            let near = || self.positions(element, reverse, SHORT_PASS as u64).take(size(wanted)).count();
            if self.len() > SHORT_PASS && near() == size(wanted) { 0 } else { pass }
        };
        match action {
            Action::Remove { .. } | Action::Keep(_) if self.len() <= SHORT_PASS => removal(self.len()),
            Action::Remove { span, limit } => removal(self.ranks(span, false).len().min(size(limit))),
            Action::Keep(span) => removal(self.len() - self.ranks(span, false).len()),
            Action::Clear => self.bytes() / FREED_PER_US,
            Action::Take { count, .. } => removal(size(count).min(self.len())),
            Action::TakeRandom { count, .. } | Action::Random { count, .. } | Action::Scan { count, .. } => {
                size(count).min(self.len())
            }
            Action::RemoveEqual { element, reverse, limit } => search(element, reverse, limit),
            Action::Insert { pivot, .. } => search(pivot, false, 1),
            Action::Positions { element, reverse, skip, limit, .. } => {
                search(element, reverse, skip.saturating_add(limit))
            }
            Action::Count(_)
            | Action::Range { .. }
            | Action::Find(_)
            | Action::Rank { .. }
            | Action::Flat
            | Action::Head
            | Action::Delete(_)
            | Action::Push { .. }
            | Action::Replace { .. }
            | Action::Put { .. }
            | Action::Increment { .. }
            | Action::AddScore { .. }
            | Action::Append { .. }
            | Action::SetHead { .. } => 0,
        }
    }
}

/// The results of the computations of one operation.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Precomputed {
    /// Each with the version that its key had: the key may expire before the operation.
    edited: BTreeMap<Key, (Option<Version>, (Edited, NewValue))>,
    enlarged: BTreeMap<Key, Collection>,
    /// The fences for a flush, with the number of keys that the partition had.
    fences: Option<Box<(usize, Fences)>>,
    /// The claims, divided for a split.
    pub(crate) claims: Option<Box<SplitClaims>>,
}

impl Precomputed {
    pub(crate) fn take_fences(&mut self, keys: usize) -> Option<Fences> {
        let (old, fences) = *self.fences.take()?;
        (old == keys).then_some(fences)
    }

    pub(super) fn edited(&self, key: &Key, version: impl FnOnce() -> Option<Version>) -> Option<&Edited> {
        self.edited.get(key).filter(|(old, _)| *old == version()).map(|(_, (edited, _))| edited)
    }

    pub(super) fn take_edited(&mut self, key: &Key, version: Option<Version>) -> Option<(Edited, NewValue)> {
        self.edited.remove(key).filter(|(old, _)| *old == version).map(|(_, result)| result)
    }

    pub(crate) fn take_enlarged(&mut self, key: &Key) -> Option<Collection> {
        self.enlarged.remove(key).filter(|large| large.len() > 0)
    }
}

impl StateMachine {
    /// The computations of the operation that is applied next, as a function for any thread.
    pub fn precompute(&self, operation: &Operation) -> impl FnOnce() -> Precomputed + Send + use<> {
        let mut edits = Vec::new();
        let mut flats = Vec::new();
        let level = self.level;
        for (key, computation) in self.computations(operation) {
            let actions = match computation {
                Computation::Run(all) => all.clone(),
                Computation::Examine(all) => {
                    all.iter().next().map_or_default(|(kind, first)| Edits::of(kind, first))
                }
                Computation::Store(kind, flat) => {
                    flats.push((key.clone(), kind, flat.to_vec()));
                    continue;
                }
            };
            let old = self
                .keys
                .get(key)
                .map(|slot| (slot.version, slot.kind, slot.value.to_vec(), slot.large.cloned()));
            edits.push((key.clone(), old, actions));
        }
        let keys = self.keys.len();
        let fences = self.flushed_fences(operation);
        let claims = self.split_claims(operation);
        move || {
            let claims = claims.map(|compute| Box::new(compute()));
            let fences = fences.map(|compute| Box::new((keys, compute())));
            let edited = edits.into_iter().map(|(key, old, actions)| {
                let (version, collection, was_large) = match old {
                    Some((version, _, _, Some(large))) => (Some(version), large, true),
                    Some((version, kind, flat, None)) => {
                        (Some(version), Collection::from_flat(kind, &flat), false)
                    }
                    None => (None, Collection::default(), false),
                };
                (key, (version, collection.edited(&actions, was_large)))
            });
            let enlarged = flats
                .into_iter()
                .filter_map(|(key, kind, flat)| Some((key, Collection::enlarged(kind, &flat, level)?)));
            Precomputed { edited: edited.collect(), enlarged: enlarged.collect(), fences, claims }
        }
    }

    /// Call it right before that operation is applied.
    pub fn use_precomputed(&mut self, results: Precomputed) {
        self.precomputed = results;
    }
}
