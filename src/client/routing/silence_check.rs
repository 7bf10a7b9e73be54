//! Checks that a client's swarm is out of reach, before the client follows a *restored copy*: a swarm that was restored
//! from its backup.
//!
//! **Problem.** A missing link with a member says little: after a rolling restart or a pause of the process, the copy
//! may only have responded first. The client would write to the copy, and hold locks there, while the original serves.
//!
//! **Method.** A task dials every member with data again. The swarm is *silent* once no member has responded for
//! [`SILENCE`] after the last of those dials has begun. The task keeps dialling, so that the result is still current
//! when the client moves. It ends after a response, after a pause of the process, and when the client no longer asks.
//! The next call of [`SilenceCheck::is_silent`] starts it again.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;

use super::any_rpc::AnyRpc;
use crate::handle::Clock;
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_net::future::boxed;
use roundtable_net::{RedialState, Rpc};
use roundtable_wire::MemberView;
use tracing::warn;

/// How long the members of the client's swarm have to respond before the swarm counts as silent. Each is dialled at
/// least twice in this time.
const SILENCE: Duration = Duration::from_secs(5);
/// Time between two polls of the dials.
const TICK: Duration = Duration::from_millis(100);
/// If this much time passes between two polls of the dials, the process was paused.
const PAUSE: Duration = Duration::from_secs(1);
/// The time without a call of [`SilenceCheck::is_silent`] after which the task ends.
const IDLE_LIMIT: Duration = Duration::from_secs(10);

/// A background check whether all members of the client's swarm are unreachable. Dropping it ends its task.
#[derive(Debug, Default)]
pub(super) struct SilenceCheck {
    task: JoinSet<()>,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    asked_at: Timestamp,
    /// When the background task last confirmed that all members of the client's swarm are unreachable: none has
    /// responded for 5 s since all were dialled again. `None`: the latest check did not confirm that.
    silent_at: Option<Timestamp>,
    has_warned: bool,
}

impl SilenceCheck {
    /// Whether these members are silent by now. Begins to dial them, unless the task does that already.
    pub(super) fn is_silent(&mut self, members: Vec<MemberView>, rpc: &AnyRpc, clock: &Clock) -> bool {
        let now = clock();
        self.task.try_join_next();
        let mut state = lock(&self.state);
        state.asked_at = now;
        if self.task.is_empty() {
            state.silent_at = None;
            self.task.spawn(boxed(run(members, rpc.clone(), Arc::clone(clock), Arc::clone(&self.state))));
        }
        state.silent_at.is_some_and(|at| now.since(at) < PAUSE)
    }
}

async fn run(members: Vec<MemberView>, rpc: AnyRpc, clock: Clock, state: Arc<Mutex<State>>) {
    for member in &members {
        rpc.redial(member.node, &member.addresses);
    }
    let mut all_dialled_at = None;
    loop {
        let before = clock();
        sleep(TICK).await;
        let now = clock();
        let dials: Vec<RedialState> = members.iter().map(|member| rpc.redial_state(member.node)).collect();
        if !dials.contains(&RedialState::Queued) {
            all_dialled_at.get_or_insert(now);
        }
        let is_over = all_dialled_at.is_some_and(|at| now.since(at) >= SILENCE);
        let mut state = lock(&state);
        state.silent_at = None;
        // A response ends the task no sooner than silence would, so a busy member isn't dialled again and again.
        let answered = dials.iter().position(|dial| *dial == RedialState::Answered).filter(|_| is_over);
        if let Some(at) = answered
            && !std::mem::replace(&mut state.has_warned, true)
        {
            warn!(
                member = %members[at].node,
                "a restored copy answers, but so does a member of this client's own swarm, which may be busy or hang. The \
                 client stays. If that swarm is lost for good, end that member, or restart this program."
            );
        }
        if answered.is_some() || now.since(before) >= PAUSE || now.since(state.asked_at) >= IDLE_LIMIT {
            return;
        }
        if is_over && dials.iter().all(|dial| *dial == RedialState::Unanswered) {
            state.silent_at = Some(now);
        }
        drop(state);
        for member in &members {
            rpc.request_link(member.node, &member.addresses);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;
    use crate::report::testing::{node, view};
    use roundtable_core::id::NodeId;
    use roundtable_wire::{Request, Response, RpcError};

    /// The state of each dial after so many seconds.
    #[derive(Clone)]
    struct Dials {
        start: Instant,
        state: fn(NodeId, u64) -> RedialState,
    }

    impl Rpc for Dials {
        async fn call(&self, _: NodeId, _: Request, _: Duration) -> Result<Response, RpcError> {
            Err(RpcError::NotSent("no link"))
        }

        fn linked(&self) -> Vec<NodeId> {
            Vec::new()
        }

        fn request_link(&self, _: NodeId, _: &[String]) {}

        fn redial_state(&self, node: NodeId) -> RedialState {
            (self.state)(node, self.start.elapsed().as_secs())
        }
    }

    /// After how many seconds of running three members are silent. After 3 s, the process is paused for `pause`.
    async fn silent_after(state: fn(NodeId, u64) -> RedialState, pause: Duration) -> Option<u64> {
        let start = Instant::now();
        let clock: Clock = Arc::new(move || {
            let paused = if start.elapsed().as_secs() >= 3 { pause } else { Duration::ZERO };
            Timestamp::ZERO + start.elapsed() + paused
        });
        let members = view(3).members;
        let (rpc, mut call) = (AnyRpc::new(Dials { start, state }), SilenceCheck::default());
        while start.elapsed().as_secs() < 60 {
            if call.is_silent(members.clone(), &rpc, &clock) {
                return Some(start.elapsed().as_secs());
            }
            sleep(TICK).await;
        }
        None
    }

    /// The state of the third member's dial until 20 s. All else is unanswered.
    fn third(member: NodeId, seconds: u64, state: RedialState) -> RedialState {
        if member == node(3) && seconds < 20 { state } else { RedialState::Unanswered }
    }

    #[tokio::test(start_paused = true)]
    async fn silence_counts_from_the_last_new_dial_and_not_through_a_pause() {
        use RedialState::{Answered, InHandshake, Queued, Unanswered};
        let none = Duration::ZERO;
        assert_eq!(silent_after(|_, _| Unanswered, none).await, Some(5));
        assert_eq!(silent_after(|_, _| Unanswered, Duration::from_secs(25)).await, Some(8));
        assert_eq!(silent_after(|member, at| third(member, at, Queued), none).await, Some(25));
        assert_eq!(silent_after(|member, at| third(member, at, InHandshake), none).await, Some(20));
        assert_eq!(silent_after(|member, _| third(member, 0, Answered), none).await, None);
    }
}
