//! Waits for a change of a key, a lock or a partition, by long polling.
//!
//! The leader holds each request for one *slice* of time. It responds as soon as the change happens, or with `Unchanged`
//! at the end of the slice. So a leader that falls silent costs at most one slice.

use std::time::Duration;

use super::action::{Action, CallOutcome, Target};
use super::{Call, NextStep};
use crate::handle::{Client, Error};
use crate::routing::map::PartitionRef;
use crate::routing::router::Tried;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_state_machine::Watch;
use roundtable_wire::overload::ATTEMPT_TIMEOUT;
use roundtable_wire::{MAX_WAIT_MS, Request};

/// The usual time for which a leader holds one long poll, which is called a slice.
const WAIT_SLICE: Duration = Duration::from_secs(5);
/// The length of a long poll that only has to show that a leader responds again after an outage.
const RESUME_SLICE: Duration = Duration::from_millis(250);

const _: () = assert!(WAIT_SLICE.as_millis() <= MAX_WAIT_MS as u128);

/// A call that waits for a change of a key, a lock or a partition, by long polling.
pub(crate) struct Wait<'a>(Call<'a>);

impl<'a> Wait<'a> {
    /// A wait in the partition of the watched key.
    pub(crate) fn new(client: &'a Client, watch: Watch) -> Self {
        Self::with_target(client, Target::Key, watch)
    }

    /// A wait in the given partition.
    pub(crate) fn at(client: &'a Client, partition: PartitionRef, watch: Watch) -> Self {
        Self::with_target(client, Target::Partition(partition), watch)
    }

    fn with_target(client: &'a Client, target: Target, watch: Watch) -> Self {
        let state = WaitState { watch, only_slice: None, has_response: false };
        Self(Call::new(client, Action::Wait { target, state }))
    }

    /// Waits until the change, or until the deadline.
    pub(crate) fn run(&mut self) -> impl Future<Output = Result<CallOutcome, Error>> {
        self.0.run()
    }

    /// Waits for one slice, without a retry. So an error marks the start of an outage, and [`Wait::resume`] has a whole
    /// deadline for it.
    pub(crate) async fn listen(&mut self) -> Result<CallOutcome, Error> {
        self.end_after(WAIT_SLICE);
        match self.0.attempt().await {
            NextStep::Done(outcome) => Ok(outcome),
            NextStep::Fail(error) => Err(error),
            NextStep::OtherNode | NextStep::Reroute | NextStep::BackOff => {
                Err(self.0.retries.last_error.clone())
            }
        }
    }

    /// Retries after an outage, until a leader responds.
    pub(crate) async fn resume(&mut self) -> Result<CallOutcome, Error> {
        if planted(Mutation::OutageCountedFromWait) {
            return Err(Error::TimedOut);
        }
        self.end_after(RESUME_SLICE);
        self.0.refresh_view = true;
        self.0.run().await
    }

    /// Lets the wait end after one slice of this length, instead of at the deadline.
    fn end_after(&mut self, slice: Duration) {
        if let Action::Wait { state, .. } = &mut self.0.action {
            state.only_slice = Some(slice);
        }
    }
}

/// The state of a long poll: the change that it waits for, and whether a leader has responded yet.
pub(crate) struct WaitState {
    pub(super) watch: Watch,
    /// If set, the call sends a single long poll that lasts at most this long, and then ends. `None`: the call repeats
    /// its long poll until its deadline.
    only_slice: Option<Duration>,
    /// Whether a partition's leader has responded to this long poll at least once, saying that nothing has changed yet.
    /// If so, reaching the deadline is not a failure.
    has_response: bool,
}

impl WaitState {
    /// The request for the next slice, and the timeout for its response.
    pub(super) fn request(&self, target: PartitionRef, remaining: Duration) -> (Request, Duration) {
        let (swarm, partition) = target.named();
        let slice = remaining.min(self.only_slice.unwrap_or(WAIT_SLICE));
        let request = Request::Wait {
            swarm,
            partition,
            watch: self.watch.clone(),
            timeout_ms: u32::try_from(slice.as_millis()).unwrap_or(MAX_WAIT_MS),
            forwarded: false,
        };
        (request, slice + ATTEMPT_TIMEOUT)
    }
}

impl Call<'_> {
    /// Handles the response that a slice has ended without a change.
    pub(super) fn on_unchanged(&mut self) -> NextStep {
        let Action::Wait { state, .. } = &mut self.action else {
            return NextStep::Fail(super::unexpected());
        };
        if state.only_slice.is_some() {
            return NextStep::Done(CallOutcome::Unchanged);
        }
        // The leader works, so the next slice starts afresh.
        state.has_response = true;
        self.tried = Tried::default();
        self.outage.clear();
        self.retries.backoff.reset();
        NextStep::BackOff
    }

    /// Whether the call is a wait that a leader has served. Its deadline is then no failure.
    pub(super) fn is_served_wait(&self) -> bool {
        matches!(&self.action, Action::Wait { state, .. } if state.has_response)
    }
}
