//! Clients that wait for a change of one key or lock.
//!
//! An entry costs only as much as the waits that it may end. A lock may have thousands of waiters, and all of them renew.

use std::collections::{BTreeMap, BTreeSet};

use super::GroupContext;
use roundtable_core::invariant::{Checked, ensure};
use roundtable_core::mutation::{Mutation, planted};
use roundtable_state_machine::{Claim, StateMachine, Watch};

/// The waits at one name, by their request ids. Those for one claim come after the others.
type NameWaits = BTreeSet<(Option<Claim>, u64)>;

/// The waits of one group.
#[derive(Debug, Default)]
pub(super) struct KeyWatchers {
    by_request: BTreeMap<u64, Watch>,
    // Invariant: has exactly the waits of `by_request`, and no empty set.
    by_name: BTreeMap<Vec<u8>, NameWaits>,
}

fn claim_of(watch: &Watch) -> Option<Claim> {
    if let Watch::Claim { claim, .. } = watch { Some(*claim) } else { None }
}

impl KeyWatchers {
    pub(super) fn len(&self) -> usize {
        self.by_request.len()
    }

    pub(super) fn add(&mut self, request: u64, watch: Watch) {
        let name = watch.key().unwrap_or_default().to_vec();
        self.by_name.entry(name).or_default().insert((claim_of(&watch), request));
        self.by_request.insert(request, watch);
    }

    pub(super) fn cancel(&mut self, request: u64) {
        let Some(watch) = self.by_request.remove(&request) else { return };
        let name = watch.key().unwrap_or_default();
        if let Some(waits) = self.by_name.get_mut(name)
            && waits.remove(&(claim_of(&watch), request))
            && waits.is_empty()
        {
            self.by_name.remove(name);
        }
        if planted(Mutation::CancelledWaitCounted) {
            self.by_request.insert(request, watch);
        }
    }

    /// A key or a lock may have changed. While the lock is held, that concerns only these of its waiters.
    pub(super) fn notify_claims(
        &mut self,
        name: &[u8],
        claims: impl Iterator<Item = Claim>,
        state: &StateMachine,
        cx: &mut GroupContext,
    ) {
        let Some(waits) = self.by_name.get(name) else { return };
        if !state.is_held(name) || planted(Mutation::EveryWaiterLooks) {
            return self.notify(name, state, cx);
        }
        let of = |claim| waits.range((claim, 0)..=(claim, u64::MAX));
        let concerned = of(None).chain(claims.map(Some).flat_map(of));
        self.answer(concerned.map(|(_, request)| *request).collect(), state, cx);
    }

    /// Anything about this name may have changed.
    pub(super) fn notify(&mut self, name: &[u8], state: &StateMachine, cx: &mut GroupContext) {
        let waits = self.by_name.get(name).into_iter().flatten();
        self.answer(waits.map(|(_, request)| *request).collect(), state, cx);
    }

    /// Anything may have changed.
    pub(super) fn notify_all(&mut self, state: &StateMachine, cx: &mut GroupContext) {
        self.answer(self.by_name.values().flatten().map(|(_, request)| *request).collect(), state, cx);
    }

    /// Answers those of these waits whose condition now holds.
    fn answer(&mut self, requests: Vec<u64>, state: &StateMachine, cx: &mut GroupContext) {
        #[cfg(any(test, feature = "testing"))]
        cx.observed.look_at_waits(requests.len());
        for request in requests {
            if let Some(answer) = self.by_request.get(&request).and_then(|watch| state.look(watch)) {
                self.cancel(request);
                cx.answer(request, answer);
            }
        }
    }

    /// Forgets all waits. Returns their request ids.
    pub(super) fn close(&mut self) -> impl Iterator<Item = u64> + use<> {
        std::mem::take(self).by_name.into_values().flatten().map(|(_, request)| request)
    }

    /// Also checks that no wait was overlooked.
    pub(super) fn check_invariants(&self, state: &StateMachine) -> Checked {
        ensure!(self.by_request.len() == self.by_name.values().map(BTreeSet::len).sum::<usize>());
        let mut for_claims = self.by_request.values().filter(|watch| claim_of(watch).is_some());
        ensure!(for_claims.all(|watch| state.look(watch).is_none()));
        Ok(())
    }
}
