//! Runs the real client library in a simulated world, on a runtime whose paused clock follows the world's.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt as _;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, yield_now};
use tokio::time::{Instant, advance, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::clock::MachineClock;
use super::invariants::Violation;
use super::run::{CONVERGED, Failure, Simulation};
use super::world::{Alarm, CallId, World};
use roundtable_client::client::{Client, Clock};
use roundtable_core::future::{ALL_AT_ONCE, Boxed, boxed, try_join_all};
use roundtable_core::id::NodeId;
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_core::wire::{Renewal, Request, Response, Rpc, RpcError};

/// The programs' timers ring at this interval. Answers wake them at once.
pub(super) const TICK: Duration = Duration::from_millis(10);
/// The programs' calls have numbers from here on, which those of `calls` never reach.
pub(super) const FIRST_CALL: u64 = 1 << 62;

/// What a program returns: how often it saw what it is there for.
pub(super) type Seen = Result<u64, Violation>;

/// The programs that use the library.
pub(super) struct Library {
    runtime: Runtime,
    /// Each with the name of its count.
    programs: Vec<(&'static str, JoinHandle<Seen>)>,
    /// Tells them to end, and to make their checks.
    closing: CancellationToken,
    /// Its start, by the runtime's clock and by the world's.
    began: (Instant, Timestamp),
    rpc: SimulatedRpc,
    open: BTreeMap<u64, oneshot::Sender<Response>>,
    next_call: u64,
}

impl Library {
    fn new(world: &mut World) -> Self {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = runtime.expect("a runtime needs only memory");
        world.alarm(TICK, Alarm::Library);
        Self {
            began: (runtime.block_on(async { Instant::now() }), world.now),
            runtime,
            programs: Vec::new(),
            closing: CancellationToken::new(),
            rpc: SimulatedRpc::default(),
            open: BTreeMap::new(),
            next_call: FIRST_CALL,
        }
    }

    /// Moves the runtime's clock to the world's time.
    pub(super) fn tick(&mut self, world: &mut World) {
        lock(&self.rpc.links).nodes = world.up();
        let now = self.began.0 + world.now.since(self.began.1);
        self.run_during(world, async {
            // After a rest the clock jumps, as for a process that was paused.
            advance((now - Instant::now()).saturating_sub(TICK)).await;
            sleep_until(now).await;
        });
        self.open.retain(|_, caller| !caller.is_closed());
        world.alarm(TICK, Alarm::Library);
    }

    /// Runs the tasks that are ready, and sends their requests.
    pub(super) fn run_ready(&mut self, world: &mut World) {
        self.run_during(world, yield_now());
    }

    fn run_during(&mut self, world: &mut World, wait: impl Future<Output = ()>) {
        lock(&self.rpc.links).now = world.now;
        self.runtime.block_on(wait);
        for (node, request, caller) in lock(&self.rpc.links).unsent.drain(..) {
            world.ask(node, CallId { call: self.next_call, attempt: 0 }, request);
            self.open.insert(self.next_call, caller);
            self.next_call += 1;
        }
    }

    pub(super) fn answered(&mut self, id: CallId, response: Option<Response>) {
        if let Some((caller, response)) = self.open.remove(&id.call).zip(response) {
            drop(caller.send(response));
        }
    }
}

impl Simulation {
    fn library(&mut self) -> &mut Library {
        self.library.get_or_insert_with(|| Library::new(&mut self.world))
    }

    pub(super) fn library_rpc(&mut self) -> SimulatedRpc {
        self.library().rpc.clone()
    }

    /// Starts a program, which runs until [`Simulation::end_programs`] cancels its token.
    pub(super) fn start_program<F: Future<Output = Seen> + Send + 'static>(
        &mut self,
        count: &'static str,
        main: impl FnOnce(SimulatedRpc, StdRng, CancellationToken) -> F,
    ) {
        let rng = StdRng::from_rng(&mut self.world.rng);
        let library = self.library();
        let main = boxed(main(library.rpc.clone(), rng, library.closing.clone()));
        library.programs.push((count, library.runtime.spawn(main)));
    }

    /// Runs until all programs have ended and made their checks.
    pub(super) fn end_programs(&mut self) -> Result<(), Failure> {
        let Some(library) = &mut self.library else { return Ok(()) };
        std::mem::take(&mut library.closing).cancel();
        for (count, program) in std::mem::take(&mut library.programs) {
            let seen = self.join(count, program)?;
            *self.world.counts.entry(count).or_default() += seen;
        }
        Ok(())
    }

    /// Runs until this work is done.
    pub(super) fn run_task(&mut self, work: Boxed<'static, Seen>) -> Result<u64, Failure> {
        let task = self.library().runtime.spawn(work);
        self.join("a task", task)
    }

    fn join(&mut self, name: &str, mut task: JoinHandle<Seen>) -> Result<u64, Failure> {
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

/// The network of such a program: it has a link with each node that is up.
#[derive(Clone, Default)]
pub(super) struct SimulatedRpc {
    links: Arc<Mutex<ClientLinks>>,
    drops_renewals: Arc<AtomicBool>,
}

#[derive(Default)]
struct ClientLinks {
    now: Timestamp,
    nodes: Vec<NodeId>,
    unsent: Vec<(NodeId, Request, oneshot::Sender<Response>)>,
}

impl SimulatedRpc {
    /// A new client, and a switch that keeps the renewals of its locks from being sent.
    pub(super) fn client(&self, rng: &mut StdRng) -> (Client, Arc<AtomicBool>) {
        let switch = Arc::default();
        let rpc = Self { drops_renewals: Arc::clone(&switch), ..self.clone() };
        (Client::new(rpc, self.clock(0), StdRng::from_rng(rng)).erased(), switch)
    }

    /// The world's time.
    pub(super) fn now(&self) -> Timestamp {
        lock(&self.links).now
    }

    /// A clock that gains so many millionths.
    pub(super) fn clock(&self, gain_ppm: i64) -> Clock {
        let (rpc, clock) = (self.clone(), MachineClock::new(0, gain_ppm));
        Arc::new(move || clock.show(rpc.now()))
    }

    async fn send(&self, to: NodeId, request: Request, limit: Duration) -> Result<Response, RpcError> {
        if self.drops_renewals.load(Ordering::Relaxed) && Renewal::of(&request).is_some() {
            return Err(RpcError::NotSent("no renewals"));
        }
        let (caller, response) = oneshot::channel();
        lock(&self.links).unsent.push((to, request, caller));
        timeout(limit, response).await.ok().and_then(Result::ok).ok_or(RpcError::Lost("no response"))
    }
}

impl Rpc for SimulatedRpc {
    async fn call(&self, to: NodeId, request: Request, limit: Duration) -> Result<Response, RpcError> {
        let Request::Renew { swarm, renewals } = request else { return self.send(to, request, limit).await };
        // A node's runtime does this, and the world has only its core.
        let each = renewals.into_iter().map(|renewal| self.send(to, renewal.alone(swarm), limit));
        Ok(Response::Renewals(try_join_all(ALL_AT_ONCE, each).await?.into_iter().map(Into::into).collect()))
    }

    fn linked(&self) -> Vec<NodeId> {
        lock(&self.links).nodes.clone()
    }

    fn request_link(&self, _: NodeId, _: &[String]) {}
}
