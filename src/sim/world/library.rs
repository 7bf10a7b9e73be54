//! Runs the real client library in a simulated world, on a runtime whose paused clock follows the world's.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::FutureExt as _;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use tokio::runtime::{Builder, Runtime};
use tokio::task::{JoinHandle, yield_now};
use tokio::time::{Instant, advance, sleep_until};
use tokio_util::sync::CancellationToken;

use super::rpc::{Outgoing, SimulatedRpc};
use super::{Alarm, CallId, World};
use crate::checks::invariants::{Violation, memory_refusals};
use crate::run::{CONVERGED, Failure, Simulation};
use roundtable_client::Client;
use roundtable_core::time::Timestamp;
use roundtable_net::future::{Boxed, boxed};
use roundtable_wire::{Refusal, Response};

/// The applications' timers ring at this interval. Answers wake them at once.
pub(crate) const TICK: Duration = Duration::from_millis(10);

/// What an application returns: how often it saw what it is there for.
pub(crate) type Seen = Result<u64, Violation>;

/// The applications that use the library.
pub(crate) struct Library {
    runtime: Runtime,
    /// Each with the name of its count.
    applications: Vec<(&'static str, JoinHandle<Seen>)>,
    /// Tells them to end, and to make their checks.
    closing: CancellationToken,
    /// Its start, by the runtime's clock and by the world's.
    began: (Instant, Timestamp),
    rpc: SimulatedRpc,
    open: BTreeMap<CallId, Outgoing>,
    next_call: u64,
    /// Whether an alarm is set for the next tick. Without tasks, none is needed.
    is_ticking: bool,
}

impl Library {
    pub(crate) fn new(now: Timestamp) -> Self {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = runtime.expect("a runtime needs only memory");
        Self {
            began: (runtime.block_on(async { Instant::now() }), now),
            runtime,
            applications: Vec::new(),
            closing: CancellationToken::new(),
            rpc: SimulatedRpc::default(),
            open: BTreeMap::new(),
            next_call: 0,
            is_ticking: false,
        }
    }

    /// The links of a client that reaches all nodes.
    pub(crate) fn rpc(&self) -> SimulatedRpc {
        self.rpc.clone()
    }

    /// A new client that reaches all nodes.
    pub(crate) fn client(&self, world: &mut World) -> Client {
        self.rpc.client(&mut world.rng).0
    }

    /// Adds a task, which begins when tasks next run.
    pub(crate) fn spawn<T: Send + 'static>(
        &mut self,
        world: &mut World,
        task: Boxed<'static, T>,
    ) -> JoinHandle<T> {
        if !self.is_ticking {
            self.catch_up(world);
            self.is_ticking = true;
            world.alarm(TICK, Alarm::Library);
        }
        self.runtime.spawn(task)
    }

    /// Rings the timers that are due.
    pub(crate) fn tick(&mut self, world: &mut World) {
        self.catch_up(world);
        self.is_ticking = self.runtime.metrics().num_alive_tasks() > 0;
        if self.is_ticking {
            world.alarm(TICK, Alarm::Library);
        }
    }

    /// Moves the runtime's clock to the world's time.
    pub(crate) fn catch_up(&mut self, world: &mut World) {
        self.rpc.look_at(world);
        let now = self.began.0 + world.now.since(self.began.1);
        self.run_during(world, async {
            // After a rest the clock jumps, as for a process that was paused.
            advance((now - Instant::now()).saturating_sub(TICK)).await;
            sleep_until(now).await;
        });
        self.open.retain(|_, sent| !sent.caller.is_closed());
    }

    /// Runs the tasks that are ready, and sends their requests.
    pub(crate) fn run_ready(&mut self, world: &mut World) {
        self.run_during(world, yield_now());
    }

    fn run_during(&mut self, world: &mut World, wait: impl Future<Output = ()>) {
        self.rpc.set_time(world.now);
        self.runtime.block_on(wait);
        for sent in self.rpc.take_unsent() {
            let id = CallId(self.next_call);
            self.next_call += 1;
            if world.reaches(sent.anchor, sent.to) {
                world.ask(sent.to, id, sent.request.clone());
            }
            self.open.insert(id, sent);
        }
    }

    /// Passes a response to its caller; `None`: the connection broke. Behind a network partition, the caller notices
    /// neither.
    pub(crate) fn answered(&mut self, world: &mut World, id: CallId, response: Option<Response>) {
        if self.open.get(&id).is_some_and(|sent| !world.reaches(sent.anchor, sent.to)) {
            return;
        }
        let Some((sent, response)) = self.open.remove(&id).zip(response) else { return };
        if matches!(response, Response::Refused(Refusal::MemoryFull))
            && let Err(violation) = memory_refusals::check(&sent.request)
        {
            world.violate(violation);
        }
        drop(sent.caller.send(response));
    }
}

impl Simulation {
    /// Starts an application, which runs until [`Simulation::end_applications`] cancels its token.
    pub(crate) fn start_application<F: Future<Output = Seen> + Send + 'static>(
        &mut self,
        count: &'static str,
        main: impl FnOnce(SimulatedRpc, StdRng, CancellationToken) -> F,
    ) {
        let (rng, library) = (StdRng::from_rng(&mut self.world.rng), &mut self.library);
        let main = boxed(main(library.rpc(), rng, library.closing.clone()));
        let application = library.spawn(&mut self.world, main);
        library.applications.push((count, application));
    }

    /// Runs until all applications have ended and made their checks.
    pub(crate) fn end_applications(&mut self) -> Result<(), Failure> {
        std::mem::take(&mut self.library.closing).cancel();
        for (count, application) in std::mem::take(&mut self.library.applications) {
            let seen = self.join(count, application)?;
            *self.world.counts.entry(count).or_default() += seen;
        }
        Ok(())
    }

    /// Runs until this work is done.
    pub(crate) fn run_task<T: Send + 'static>(
        &mut self,
        work: Boxed<'static, Result<T, Violation>>,
    ) -> Result<T, Failure> {
        let task = self.library.spawn(&mut self.world, work);
        self.join("a task", task)
    }

    fn join<T>(&mut self, name: &str, mut task: JoinHandle<Result<T, Violation>>) -> Result<T, Failure> {
        let until = self.world.now + CONVERGED;
        while self.world.now < until {
            if let Some(result) = (&mut task).now_or_never() {
                return Ok(result.expect("the program doesn't panic")?);
            }
            self.run_for(TICK)?;
        }
        Err(Violation::new("every call ends", format!("not those of: {name}")).into())
    }
}
