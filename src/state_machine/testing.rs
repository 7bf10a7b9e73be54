//! A partition for tests.

use super::{Command, Operation, Origin, PartitionTime, Reply, StateMachine};
use roundtable_core::invariant::CheckBudget;

/// A state whose invariants are checked, with the index and the time of its last command.
#[derive(Default)]
pub(super) struct Partition {
    pub(super) state: StateMachine,
    pub(super) index: u64,
    pub(super) time: u64,
    /// Milliseconds that pass with each command.
    pub(super) step_ms: u64,
    pub(super) checks: CheckBudget,
}

impl Partition {
    /// A partition whose time equals its index.
    pub(super) fn ticking(state: StateMachine) -> Self {
        Self { index: state.applied, time: state.applied, state, step_ms: 1, ..Self::default() }
    }

    pub(super) fn apply(&mut self, origin: impl Into<Option<Origin>>, operation: Operation) -> Reply {
        (self.index, self.time) = (self.index + 1, self.time + self.step_ms);
        let command = Command { time: PartitionTime(self.time), origin: origin.into(), operation };
        let reply = self.state.apply(self.index, command);
        if self.checks.allows(self.state.memory()) {
            assert_eq!(self.state.check_invariants(), Ok(()));
        }
        reply
    }

    pub(super) fn run(&mut self, operation: Operation) -> Reply {
        self.apply(None, operation)
    }
}
