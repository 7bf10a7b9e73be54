//! Large collections, as transactions reach them.
//!
//! A small collection is read like a string. A large one stays *remote*, at its leader, which tries the transaction's
//! actions on a clone and says what would come of them. Either way the commit has the actions, on the condition that the
//! key is still at the version that was read.

use std::sync::{Arc, Mutex};

use roundtable_core::id::Version;
use roundtable_core::sync::lock;
use roundtable_state_machine::collection::{Action, Collection, Fault, MAX_RESULT_BYTES, Returned};
use roundtable_state_machine::logged::Kind;
use roundtable_state_machine::{Edited, Edits, MAX_PART_BYTES, MAX_TRIED, strings};

/// A remote collection is fetched after this many steps, and one more for each [`ELEMENTS_PER_STEP`] of its length.
const MIN_STEPS: usize = 8;
/// To fetch so many elements takes about as long as a round trip.
const ELEMENTS_PER_STEP: u64 = 512;

/// A large collection that stays at its leader, as one run of a transaction's commands sees it. A *step* is a group of
/// actions; the leader computes its result without applying it.
#[derive(Debug, Clone)]
pub(in crate::redis) struct Remote {
    pub(in crate::redis) version: Version,
    /// The collection's length at `version`.
    length: u64,
    /// The steps that the leader has tried, each with its result. All runs of an attempt share them.
    tried: Arc<Mutex<Vec<(Edits, Edited)>>>,
    /// The number of `tried` steps that the commands have made.
    pub(super) used: usize,
    /// The commands' further steps, which the leader has not tried.
    pub(super) wanted: Vec<Edits>,
    /// Memory of the wanted steps, and of the used ones that change something.
    pub(super) bytes: usize,
    /// After so many steps, it is cheaper to fetch all elements than to ask again.
    max_steps: usize,
}

impl Remote {
    pub(super) fn new(version: Version, length: u64) -> Self {
        let max_steps = usize::try_from(length / ELEMENTS_PER_STEP).map_or(usize::MAX, |it| it + MIN_STEPS);
        Self { version, length, tried: Arc::default(), used: 0, wanted: Vec::new(), bytes: 0, max_steps }
    }

    /// The whole collection, if it is time to fetch that, and it fits a message.
    pub(super) fn fetch(&mut self, kind: Kind) -> Option<Collection> {
        let flat = Edits::of(kind, Action::Flat);
        let is_next = lock(&self.tried).get(self.used).map(|next| next.0 == flat);
        let is_due = is_next.unwrap_or(self.used >= self.max_steps);
        if !is_due || !self.wanted.is_empty() || self.max_steps == usize::MAX {
            return None;
        }
        let fetched = self.step(&flat)?.result;
        self.max_steps = usize::MAX;
        Some(Collection::from_flat(kind, &fetched.ok()?.strings))
    }

    /// The result of the next step, if it is known. `None`: the step is added to `wanted`, and the leader must be
    /// asked.
    pub(super) fn step(&mut self, edits: &Edits) -> Option<Edited> {
        match lock(&self.tried).get(self.used) {
            Some((tried, edited)) if self.wanted.is_empty() && tried == edits => {
                self.used += 1;
                self.bytes += if edited.has_changed { edits.bytes() } else { 0 };
                return Some(edited.clone());
            }
            _ => self.wanted.push(edits.clone()),
        }
        self.bytes += size_of::<(Edits, Edited)>() + edits.bytes();
        None
    }

    /// The steps that have changed it so far.
    pub(super) fn changes(&self) -> Edits {
        let tried = lock(&self.tried);
        let mut all = Edits::default();
        tried[..self.used].iter().filter(|step| step.1.has_changed).for_each(|step| all.append(&step.0));
        all
    }

    /// What to ask the leader: the changes so far, and as many wanted steps as fit a query.
    pub(in crate::redis) fn question(&self) -> (Edits, Vec<Edits>) {
        let before = self.changes();
        let mut bytes = before.bytes();
        let fitting = self.wanted.iter().take(MAX_TRIED).take_while(|edits| {
            bytes += edits.bytes();
            bytes <= MAX_PART_BYTES
        });
        (before, self.wanted[..fitting.count().max(1)].to_vec())
    }

    /// Records the results of the first wanted steps. Returns whether the leader should try more of them.
    pub(in crate::redis) fn learn(&mut self, answers: Vec<Edited>) -> bool {
        let mut tried = lock(&self.tried);
        tried.truncate(self.used);
        tried.extend(self.wanted.drain(..answers.len().min(self.wanted.len())).zip(answers));
        self.used = tried.len();
        !self.wanted.is_empty() && self.used < self.max_steps
    }

    /// Wants the next page, if the last step has returned only a part of a range. Returns whether it has.
    pub(in crate::redis) fn next_page(&mut self) -> bool {
        let rest =
            lock(&self.tried).last().and_then(|(edits, it)| next_page(edits, it.result.as_ref().ok()?));
        self.wanted = Vec::from_iter(rest);
        !self.wanted.is_empty()
    }

    /// Computes the results of the first wanted steps locally, as long as all steps only push to a list. That needs no
    /// leader, so it has no limit.
    pub(in crate::redis) fn foresee(&self, before: &Edits) -> Option<Vec<Edited>> {
        let pushed = |edits: &Edits| -> Option<u64> {
            let count = |edit| match edit {
                (Kind::List, Action::Push { elements, .. }) => Some(strings(elements).count() as u64),
                _ => None,
            };
            edits.iter().map(count).sum()
        };
        let mut length = self.length + pushed(before)?;
        let step = |edits: &Edits| {
            if *edits == Edits::of(Kind::List, Action::Flat) && before.bytes() > MAX_RESULT_BYTES {
                return Some(Edited { result: Err(Fault::TooLong), has_changed: false, exists: true });
            }
            length += pushed(edits).filter(|count| *count > 0 && edits.iter().count() == 1)?;
            let returned = Returned { number: i64::try_from(length).ok(), strings: Vec::new() };
            Some(Edited { result: Ok(returned), has_changed: true, exists: true })
        };
        Some(self.wanted.iter().map_while(step).collect::<Vec<_>>()).filter(|all| !all.is_empty())
    }
}

/// The step that continues a range of which only this `page` has fitted a message.
pub(super) fn next_page(edits: &Edits, page: &Returned) -> Option<Edits> {
    let count = page.number?.unsigned_abs();
    let (kind, Action::Range { span, reverse, skip, limit }) = edits.iter().next()? else { return None };
    let skip = skip.saturating_add(count);
    let limit = limit.saturating_sub(count);
    Some(Edits::of(kind, Action::Range { span, reverse, skip, limit }))
}
