//! Begins a generation: a state that follows a break in its history.
//!
//! **Problem.** After a recovery, a restore or a restart in memory, clients hold versions, tokens and locks that the state
//! may know nothing of.
//!
//! **Method.** All three go through [`StateMachine::begin_generation`]. Numbers continue above all earlier ones, and
//! earlier grants are void. Their holders trust them until their leases end, so new grants wait for a *lock delay*
//! (Burrows, *The Chubby lock service*, section 2.4). Keys are served meanwhile.

use super::{MAX_LEASE_MS, PartitionTime, Reply, StateMachine};
use roundtable_core::id::{SessionId, Version};
use roundtable_core::level::Level;
use roundtable_core::mutation::{Mutation, planted};

/// The shortest lock delay, in milliseconds: the default lease, which a holder that nobody knows of is likely to have.
pub const MIN_LOCK_DELAY_MS: u64 = 10_000;

impl StateMachine {
    /// Continues above a version. `longest_lease_ms` is the longest that an earlier holder is known to have; `None`: the
    /// swarm is new, and doesn't wait.
    pub fn begin_generation(&mut self, above: Version, longest_lease_ms: Option<u64>) {
        self.raise(above);
        self.generation = self.version_offset;
        if let Some(longest) = longest_lease_ms.filter(|_| !planted(Mutation::GrantsOutliveGeneration)) {
            let delay = if planted(Mutation::LongLeaseForgotten) { 0 } else { longest };
            let until =
                PartitionTime(self.time.0.saturating_add(delay.clamp(MIN_LOCK_DELAY_MS, MAX_LEASE_MS)));
            let level = self.level;
            let version = self.latest();
            if level.has_lock_delay() {
                self.locks_mut().void(until);
            } else {
                self.locks_mut().void_without_delay(until, version);
            }
        }
        if let Some(half) = &mut self.half {
            half.state.level = self.level;
            half.state.begin_generation(above, longest_lease_ms);
        }
    }

    /// For a recovery: the only replica is on a member of this level.
    pub fn assume_level(&mut self, level: Level) {
        self.level = self.level.max(level);
    }

    /// The longest time for which a holder may trust its lock, as far as this state knows, in milliseconds.
    pub fn longest_lease_ms(&self) -> u64 {
        let leases = self.locks.iter().map(|(_, claim)| claim.lease_ms);
        let of_half = self.half().map_or(0, |half| half.state.longest_lease_ms());
        leases.fold(self.lock_delay_ms(self.time).max(of_half), u64::max)
    }

    /// Whether the lock delay lasts.
    pub fn delays_locks(&self) -> bool {
        self.locks.delayed_until().is_some()
    }

    /// What is left of the lock delay at this time.
    pub fn lock_delay_ms(&self, now: PartitionTime) -> u64 {
        self.locks.delayed_until().map_or(0, |until| until.0.saturating_sub(now.0))
    }

    /// The number below which all writes of a session are settled, if the session is known.
    pub fn settled_below(&self, session: SessionId) -> Option<u64> {
        self.sessions.get(session).map(|session| session.floor)
    }

    /// Lets the lock delay end with the next command.
    pub(super) fn end_lock_delay(&mut self) -> Reply {
        if self.delays_locks() {
            let now = self.time;
            self.locks_mut().set_delay(now);
        }
        Reply::Advanced
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::logged::{Change, Condition};
    use crate::{Abort, Claim, ClaimState, Command, Cut, LockMode, Operation, Part, Transacted};
    use roundtable_core::id::{FencingToken, KeyRule};
    use roundtable_ring::Division;

    const FLOOR: Version = Version(1 << 50);

    fn apply(state: &mut StateMachine, time: u64, operation: Operation) -> Reply {
        let reply =
            state.apply(state.applied + 1, Command { time: PartitionTime(time), origin: None, operation });
        state.check_invariants().unwrap();
        assert_eq!(StateMachine::restore(&state.snapshot()).unwrap(), *state);
        reply
    }

    fn claim(number: u64) -> Claim {
        Claim { session: SessionId(1), number }
    }

    fn acquire(name: &str, number: u64, wait: bool) -> Operation {
        let (name, claim, mode) = (name.into(), claim(number), LockMode::Exclusive);
        Operation::Acquire { name, claim, mode, lease_ms: 60_000, wait, note: Vec::new() }
    }

    /// A state in whose earlier generation a claim held `known`, and that claim's token.
    fn recovered(level: Level) -> (StateMachine, FencingToken) {
        let mut state = StateMachine::at(level);
        let Reply::Granted { token } = apply(&mut state, 0, acquire("known", 1, false)) else {
            panic!("it is free")
        };
        state.begin_generation(FLOOR, Some(40_000));
        (state, token)
    }

    #[test]
    fn earlier_grants_are_void_at_every_level() {
        for level in [Level::FIVE, Level::SIX] {
            let (mut state, token) = recovered(level);
            let renew = Operation::Renew { name: "known".into(), session: SessionId(1), numbers: vec![1] };
            assert_eq!(apply(&mut state, 1, renew), Reply::Renewed { alive: Vec::new() });
            let conditions = vec![("known".into(), Condition::Holding(token))];
            let part = Part { conditions, changes: vec![("key".into(), Change::Increment { by: 1 })] };
            let reply = apply(&mut state, 2, Operation::Transact { part });
            assert!(
                matches!(reply, Reply::Transaction(Transacted::Aborted(Abort::Condition { .. }))),
                "{reply:?}"
            );
            assert!(matches!(
                apply(&mut state, 39_999, acquire("known", 2, false)),
                Reply::NotAcquired { .. }
            ));
            let reply = apply(&mut state, 40_000, acquire("known", 3, false));
            assert!(matches!(reply, Reply::Granted { token } if token.0 > FLOOR.0), "{reply:?}");
        }
    }

    #[test]
    fn waiters_queue_during_the_delay_and_are_served_in_order() {
        let (mut state, _) = recovered(Level::SIX);
        assert_eq!(apply(&mut state, 1, acquire("unknown", 2, false)), Reply::NotAcquired { ahead: 0 });
        for number in [3, 4] {
            assert_eq!(apply(&mut state, 2, acquire("unknown", number, true)), Reply::Queued { ahead: 0 });
        }
        assert_eq!(state.next_due(), Some(PartitionTime(40_000)));
        assert!(state.names_due(PartitionTime(40_000)).contains(&b"unknown"[..]));
        apply(&mut state, 40_000, Operation::Advance);
        assert!(matches!(state.locks.claim_state(b"unknown", claim(3)), ClaimState::Held { .. }));
        assert_eq!(state.locks.claim_state(b"unknown", claim(4)), ClaimState::Waiting { ahead: 1 });
    }

    #[test]
    fn an_operator_can_end_the_delay() {
        let (mut state, _) = recovered(Level::SIX);
        apply(&mut state, 5, Operation::EndLockDelay);
        assert!(matches!(apply(&mut state, 5, acquire("known", 2, false)), Reply::Granted { .. }));
    }

    #[test]
    fn both_halves_of_a_split_and_a_backup_keep_the_delay() {
        let (mut state, _) = recovered(Level::SIX);
        assert!(StateMachine::restore(&state.export().next_piece(usize::MAX)).unwrap().delays_locks());
        let [_, child] = Division::of(1, 0).unwrap().spans().next().unwrap().halves().unwrap();
        apply(&mut state, 1_000, Operation::Split { cut: Cut::before(child, KeyRule::Tag), term: 1 });
        assert_eq!([&state, &state.half().unwrap().state].map(|it| it.lock_delay_ms(it.time)), [39_000; 2]);
    }
}
