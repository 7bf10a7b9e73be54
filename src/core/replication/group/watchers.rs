//! Clients that wait for a change of one key or lock.

use std::collections::BTreeMap;

use super::GroupContext;
use crate::invariant::{Checked, ensure};
use crate::mutation::{Mutation, planted};
use crate::state_machine::{StateMachine, Watch};

/// The waits of one group, each with its request id.
#[derive(Debug, Default)]
pub(super) struct KeyWatchers {
    by_key: BTreeMap<Vec<u8>, Vec<(u64, Watch)>>,
    // Invariant: count == sum over by_key of waits.len().
    count: usize,
}

impl KeyWatchers {
    pub(super) fn len(&self) -> usize {
        self.count
    }

    pub(super) fn add(&mut self, request: u64, watch: Watch) {
        self.count += 1;
        self.by_key.entry(watch.key().unwrap_or_default().to_vec()).or_default().push((request, watch));
    }

    pub(super) fn cancel(&mut self, request: u64) {
        self.by_key.retain(|_, waits| {
            let cancelled = waits.extract_if(.., |(other, _)| *other == request).count();
            self.count -= if planted(Mutation::CancelledWaitCounted) { 0 } else { cancelled };
            !waits.is_empty()
        });
    }

    /// Answers the waits whose condition now holds, among those for this key or lock (`None`: among all).
    pub(super) fn notify(&mut self, key: Option<&[u8]>, state: &StateMachine, cx: &mut GroupContext) {
        let mut answer = |waits: &mut Vec<(u64, Watch)>| {
            let before = waits.len();
            waits.retain(|(request, watch)| {
                state.look(watch).map(|answer| cx.answer(*request, answer)).is_none()
            });
            self.count -= before - waits.len();
            waits.is_empty()
        };
        match key {
            Some(key) if self.by_key.get_mut(key).is_some_and(&mut answer) => drop(self.by_key.remove(key)),
            Some(_) => {}
            None => self.by_key.retain(|_, waits| !answer(waits)),
        }
    }

    /// Forgets all waits. Returns their request ids.
    pub(super) fn close(&mut self) -> impl Iterator<Item = u64> + use<> {
        std::mem::take(self).by_key.into_values().flatten().map(|(request, _)| request)
    }

    pub(super) fn check_invariants(&self) -> Checked {
        ensure!(self.count == self.by_key.values().map(Vec::len).sum::<usize>());
        Ok(())
    }
}
