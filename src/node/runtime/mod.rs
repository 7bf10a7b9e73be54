//! The *protocol task*, which owns a node's [`Protocol`] and does its I/O.
//!
//! In each iteration, it takes everything that has arrived in its `inbox`, lets `Protocol` handle it, and carries out
//! the outputs. Operations that wait run in tasks of their own.
//!
//! **A disk that does not keep up** first makes the node wait: it takes no inputs for a moment. If the disk accepts
//! nothing for longer, the node behaves as with a full disk: it handles what needs no disk (reads, heartbeats), and
//! other nodes take over its leaderships if they can; else writes are refused.
//!
//! Retries are recognised only for a limited time (see [`MAX_DEADLINE`](roundtable_state_machine::MAX_DEADLINE)), so no
//! copy of a request may wait here and be proposed much later. Each request is stamped when it arrives, and refused
//! when it is too old. After the machine was suspended, all links are cut, because requests in their buffers have no
//! stamp.

mod access;
mod audit;
pub(super) mod background;
mod blocks;
pub(crate) mod counters;
pub(super) mod dial_back;
pub(crate) mod dissolve;
mod forwards;
pub(crate) mod inbox;
mod labels;
pub(crate) mod relay;
pub(crate) mod rpc;

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::stream::{self, BoxStream, SelectAll, StreamExt};
use tokio::sync::{broadcast, mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, Sleep};
use tokio_util::sync::CancellationToken;

use super::data::{NodeDirectory, SavedLabels};
use super::runtime::counters::{Counted, Counters};
use super::runtime::dissolve::{AttemptResult, DissolveAttempt};
use super::runtime::inbox::{Inbox, Input, MAX_HELD, Refusals, RenewalBatch, Respond};
use super::runtime::rpc::NodeRpc;
use blocks::BlockTenancy;
use forwards::Forwarder;
use roundtable_client::internal::descent_at;
use roundtable_core::data_dir::DataError;
use roundtable_core::hidden::Hidden;
use roundtable_core::id::{NodeId, PartitionId, SwarmId};
use roundtable_core::multiaddr::ip_in;
use roundtable_core::request_map::RequestMap;
use roundtable_core::time::{Clock, Timestamp};
use roundtable_net::Rpc as _;
use roundtable_net::future::boxed;
use roundtable_net::{Batching, Net, NetEvent, Ticket, stand_back};
use roundtable_protocol::disk_stalls::StallDetector;
use roundtable_protocol::{NodeEvent, Output, Protocol, SealPurpose};
use roundtable_state_machine::LocalCopy;
use roundtable_state_machine::{Operation, Query, QueryResult};
use roundtable_wire::{
    Consistency, DialBack, Lineage, Listed, MAX_RENEWALS, Member as _, NodeRequest, NodeResponse, Refusal,
    Request, Response, Status, SwarmConflict,
};

/// The longest pause between two iterations of the task. If far more time has passed, the machine was suspended.
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// The resolution of tokio's timers.
const TIMER_STEP: Duration = Duration::from_millis(1);
/// The most inputs handled before the outputs of `Protocol` are carried out.
const MAX_INPUTS_AT_ONCE: usize = 1024;
/// The most members that are dialled back at the same time, per node.
const MAX_DIAL_BACKS: usize = 4;
/// How long a member may take to say whether it has a disk.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);

/// What the task of a node shares with its handle.
#[derive(Debug)]
pub(super) struct NodeSignals {
    pub(super) events: broadcast::Sender<NodeEvent>,
    /// The swarm, once there is one.
    pub(super) swarm: watch::Sender<Option<SwarmId>>,
    /// The same from the moment of entry, before the node has chosen its weight.
    pub(super) entered: watch::Sender<Option<SwarmId>>,
    /// Set once the node has been a member without data: from then on it creates no swarm.
    pub(super) without_data: AtomicBool,
    /// The ports for Redis and HTTP clients, for the node's registration.
    pub(super) client_ports: watch::Sender<Vec<u16>>,
    /// Set when a client has asked the node to stop.
    pub(super) asked_to_stop: CancellationToken,
    /// Set when the members have shut the node out.
    pub(super) expelled: CancellationToken,
    /// Whether the reason for that is a new secret that the node has missed.
    pub(super) is_locked_out: AtomicBool,
    /// Set when the node has left its swarm.
    pub(super) left: CancellationToken,
    /// Set to end the task, and when it has ended by itself.
    pub(super) stop: CancellationToken,
}

/// The only timer of a node's task. A new timer for every iteration would nearly always cost a system call: tokio wakes
/// its driver for any timer that is due a little earlier than those it knows.
struct TaskTimer {
    sleep: Pin<Box<Sleep>>,
    at: Timestamp,
}

impl TaskTimer {
    fn new(now: Timestamp) -> Self {
        Self { sleep: Box::pin(tokio::time::sleep(Duration::ZERO)), at: now }
    }

    /// Rings after `wait` at the latest, within the resolution of tokio's timers; it may ring earlier.
    fn set(&mut self, now: Timestamp, wait: Duration) {
        let due = now + wait;
        if self.sleep.is_elapsed() || due + TIMER_STEP < self.at {
            self.sleep.as_mut().reset(Instant::now() + wait);
            self.at = due;
        }
    }

    async fn rings(&mut self) {
        self.sleep.as_mut().await;
    }
}

/// Why the task wakes, beside inputs.
enum WakeReason {
    Stop,
    Links,
}

/// A request that has no response from `Protocol` yet.
struct PendingRequest {
    respond: Respond,
    counted: Option<Counted>,
}

/// The task of a node.
pub(super) struct Runtime {
    protocol: Protocol,
    clock: Clock,
    /// Name of the swarm.
    name: String,
    blocks: BlockTenancy,
    /// The swarm as `signals` has it.
    swarm: Option<SwarmId>,
    /// Waits until the latest access list is on the disk.
    saving_access: JoinSet<()>,
    /// The last administrative act in the log, and its time.
    last_act: Option<(String, Timestamp)>,
    /// The data directory, if the node has one.
    data: Option<NodeDirectory>,
    /// The labels, if the node saves their changes.
    labels: Option<SavedLabels>,
    disk: StallDetector,
    inbox: Inbox,
    batching: Batching,
    net: Net,
    rpc: NodeRpc,
    net_events: mpsc::Receiver<NetEvent>,
    signals: Arc<NodeSignals>,
    pending: RequestMap<PendingRequest>,
    counters: Counters,
    /// Callers that wait until the leaderships are handed over.
    handing_over: Vec<oneshot::Sender<()>>,
    drains_pools: bool,
    next_request_id: u64,
    /// The last message: the next one needs no allocation.
    encoded: Vec<u8>,
    forwarder: Forwarder,
    /// Other requests of this node, and the drain of its pools.
    errands: JoinSet<()>,
    relays: JoinSet<()>,
    dial_backs: JoinSet<(NodeId, bool)>,
    attempts: JoinSet<()>,
    /// The swarm that the last of the attempts was to seal.
    sealing: Option<SwarmId>,
}

impl Runtime {
    pub(super) fn new(
        protocol: Protocol,
        name: String,
        inbox: Inbox,
        rpc: NodeRpc,
        net_events: mpsc::Receiver<NetEvent>,
        signals: Arc<NodeSignals>,
    ) -> Self {
        let swarm = *signals.swarm.borrow();
        Self {
            swarm,
            protocol,
            clock: Clock,
            name,
            saving_access: JoinSet::new(),
            last_act: None,
            data: None,
            labels: None,
            disk: StallDetector::default(),
            forwarder: Forwarder::new(Arc::clone(&inbox.refusals)),
            inbox,
            batching: Batching::default(),
            net: rpc.net.clone(),
            blocks: BlockTenancy::new(Arc::clone(&rpc.services)),
            rpc,
            net_events,
            signals,
            pending: RequestMap::default(),
            counters: Counters::default(),
            handing_over: Vec::new(),
            drains_pools: false,
            next_request_id: 0,
            encoded: Vec::new(),
            errands: JoinSet::new(),
            relays: JoinSet::new(),
            dial_backs: JoinSet::new(),
            attempts: JoinSet::new(),
            sealing: None,
        }
    }

    /// Sets the data directory.
    pub(super) fn with_data(mut self, data: Option<NodeDirectory>) -> Self {
        self.data = data;
        self
    }

    pub(super) fn data(&self) -> Option<&NodeDirectory> {
        self.data.as_ref()
    }

    /// Runs until told to stop, or until the disk fails. Before it ends, it writes everything to the disk that it
    /// can.
    pub(super) async fn run(mut self) {
        // Other tasks wait for the end, whatever its cause.
        let _ended = self.signals.stop.clone().drop_guard();
        let served = self.serve().await.and_then(|()| {
            self.protocol.save_commits(self.clock.now());
            self.carry_out()
        });
        if let Err(failure) = served {
            self.event(NodeEvent::StorageFailed { reason: failure.to_string() });
            // End like a crash: no node must rely on what this one has stored.
            self.net.abort();
            return;
        }
        if let Some(data) = self.data.take() {
            data.close().await;
        }
    }

    /// Runs until told to stop. An error says why the disk failed.
    async fn serve(&mut self) -> Result<(), DiskFailure> {
        self.start_with_access();
        self.protocol.note_date(Clock::unix_ms(), self.clock.now());
        let mut wakes = self.wakes();
        let mut inputs = Vec::with_capacity(MAX_INPUTS_AT_ONCE);
        let mut timer = TaskTimer::new(self.clock.now());
        loop {
            // Before `Protocol` decides whether the node may go, and again for what it has decided.
            self.tend_pools();
            self.carry_out()?;
            self.tend_pools();
            let now = self.clock.now();
            let wait = self.protocol.next_deadline(now).since(now).min(MAX_PAUSE);
            let (can_accept, wants) =
                self.data.as_ref().map_or((true, false), |data| (data.can_accept(), data.wants()));
            let was_stalled = self.disk.is_stalled();
            let takes_in = self.disk.look(can_accept, now);
            self.protocol.set_stalled(self.disk.is_stalled());
            // If the disk has just stalled or recovered, `Protocol` has outputs: don't wait.
            let wants = wants || was_stalled != self.disk.is_stalled();
            let wait = if wants { Duration::ZERO } else { wait.min(self.disk.timeout().unwrap_or(wait)) };
            timer.set(now, wait);
            tokio::select! {
                biased;
                reason = wakes.next() => match reason {
                    Some(WakeReason::Links) => {}
                    Some(WakeReason::Stop) | None => return Ok(()),
                },
                event = next_disk_event(&mut self.data) => self.disk_event(&event)?,
                count = self.inbox.inputs.recv_many(&mut inputs, MAX_INPUTS_AT_ONCE), if takes_in => {
                    if count == 0 {
                        return Ok(());
                    }
                }
                Some(event) = self.net_events.recv() => self.net_event(event),
                Some(_) = self.errands.join_next(), if !self.errands.is_empty() => {}
                Some(_) = self.attempts.join_next(), if !self.attempts.is_empty() => {}
                () = timer.rings() => {}
            }
            if takes_in {
                self.gather(&mut inputs).await;
            }
            // Handle whatever else is ready, even if inputs never cease.
            self.note_dial_backs();
            while !self.errands.is_empty() && self.errands.try_join_next().is_some() {}
            self.forwarder.reap();
            while let Ok(event) = self.net_events.try_recv() {
                self.net_event(event);
            }
            self.notice_sleep().await;
            let now = self.handle_inputs(&mut inputs, takes_in);
            self.write_wanted_snapshot();
            if self.protocol.next_deadline(now) <= now {
                let now = self.clock.now();
                self.protocol.note_date(Clock::unix_ms(), now);
                self.protocol.handle_deadline(now);
            }
        }
    }

    /// The rare reasons to wake the task. Each is polled only after it has fired, which saves their locks in all other
    /// iterations.
    fn wakes(&self) -> SelectAll<BoxStream<'static, WakeReason>> {
        let stop = stream::once(self.signals.stop.clone().cancelled_owned()).map(|()| WakeReason::Stop);
        let links = stream::unfold(Arc::clone(&self.inbox.wake), |wake| async {
            wake.notified().await;
            Some((WakeReason::Links, wake))
        });
        stream::select_all([stop.boxed(), links.boxed()])
    }

    /// Lets all ready tasks run, and takes the inputs that they produce. These then share the iteration, and so the
    /// frames, the write to the disk and the wake-ups. A single input of an idle node doesn't wait for others.
    async fn gather(&mut self, inputs: &mut Vec<Input>) {
        if inputs.len() != 1 || !self.batching.is_idle() {
            stand_back().await;
        }
        while inputs.len() < MAX_INPUTS_AT_ONCE
            && let Ok(input) = self.inbox.inputs.try_recv()
        {
            inputs.push(input);
        }
        self.batching.note(inputs.len() <= 1);
    }

    /// If the machine was suspended, cuts all links: inputs in their buffers may be too old.
    async fn notice_sleep(&self) {
        let mut now = self.clock.now();
        if self.inbox.last_iteration.is_long_ago(now) {
            tracing::warn!("this machine or process was suspended: reconnecting all links");
            self.net.cut_all("it was suspended").await;
            now = self.clock.now();
        }
        self.inbox.last_iteration.set(now);
    }

    /// Handles the inputs. Links that came up go first, because they are recorded before anything that they deliver
    /// is queued. Links that broke go last, because they are recorded after it: a leaving node's last message comes
    /// just before. Returns the time of the iteration.
    fn handle_inputs(&mut self, inputs: &mut Vec<Input>, takes_in: bool) -> Timestamp {
        let broken = self.handle_links();
        if !broken.is_empty() && takes_in {
            while let Ok(input) = self.inbox.inputs.try_recv() {
                inputs.push(input);
            }
        }
        // All inputs have arrived by now, so a leader lease that holds now has held during each of their reads.
        let now = self.clock.now();
        if let (count @ 1.., Some(swarm)) = (self.inbox.refusals.take(), self.protocol.serving()) {
            swarm.admission_mut().note_refusals(count, now);
        }
        for input in inputs.drain(..) {
            self.handle(input, now);
        }
        for node in broken {
            self.protocol.link_down(node, now);
        }
        now
    }

    /// Tells `Protocol` which links came up, and returns those that broke and were not replaced.
    fn handle_links(&mut self) -> Vec<NodeId> {
        let mut broken = Vec::new();
        for (node, change) in self.inbox.links.take() {
            if let Some(level) = change.up {
                let now = self.clock.now();
                if change.down {
                    self.protocol.link_down(node, now);
                }
                self.protocol.link_up(node, level, now);
            } else {
                broken.push(node);
            }
        }
        broken
    }

    /// Tells the protocol what is left of the log's reserve. Call it when the store has all batches.
    fn note_reserve(&mut self) {
        if let (Some(data), Some(swarm)) = (&self.data, self.protocol.serving()) {
            swarm.set_reserve(data.reserve_bytes());
        }
    }

    /// Wakes the callers that wait for the handover, if it is complete.
    fn report_handover(&mut self) {
        if !self.handing_over.is_empty() && self.protocol.has_handed_over() {
            for done in self.handing_over.drain(..) {
                // The caller may have given up.
                let _ = done.send(());
            }
        }
    }

    fn write_wanted_snapshot(&mut self) {
        let Some(data) = &mut self.data else { return };
        let Some(partition) = data.wanted() else { return };
        match self.protocol.serving() {
            Some(swarm) if data.is_short_of_space() => swarm.save_snapshot(partition),
            _ => self.protocol.persist_snapshot(partition),
        }
    }

    fn disk_event(&mut self, event: &roundtable_storage::Event) -> Result<(), DiskFailure> {
        if let Some(data) = &mut self.data {
            data.note(event);
        }
        match event {
            roundtable_storage::Event::Persisted(batch) => {
                self.disk.note_written(*batch);
                let longest_sync = self.data.as_ref().and_then(NodeDirectory::take_longest_sync);
                self.protocol.persisted(*batch, longest_sync, self.clock.now());
                let log_growth = self.data.as_ref().map_or(0, NodeDirectory::log_growth_bytes);
                self.rpc.services.blocks.store().set_log_growth(log_growth);
            }
            roundtable_storage::Event::Saved(id) => self.protocol.saved(*id, self.clock.now()),
            roundtable_storage::Event::Full => self.protocol.set_full(true),
            roundtable_storage::Event::NotFull => self.protocol.set_full(false),
            roundtable_storage::Event::SnapshotNeeded(_) => {}
            roundtable_storage::Event::Failed(error) => return Err(Arc::clone(error).into()),
        }
        Ok(())
    }

    fn handle(&mut self, input: Input, now: Timestamp) {
        match input {
            Input::Message { from, message, held } => {
                self.protocol.message(from, message, now);
                drop(held);
            }
            Input::Request { respond, arrived, .. } if now.since(arrived) > MAX_HELD => {
                self.inbox.refusals.refuse(respond);
            }
            Input::Request { request, respond, arrived, held } => {
                self.request(request, respond, arrived, now);
                drop(held);
            }
            Input::AttemptEnded { from, into, result } => match result {
                AttemptResult::Dissolved { into } => self.protocol.attempt_ended(from, into, true, now),
                AttemptResult::HoldsData if self.protocol.swarm_id() == Some(from) => {
                    self.protocol.holds_data();
                    self.protocol.attempt_ended(from, into, false, now);
                }
                AttemptResult::HoldsData => {}
                AttemptResult::Failed => self.protocol.attempt_ended(from, into, false, now),
            },
            Input::Relay { request, respond } => {
                self.audit(&request.request, Some(request.to), &respond, now);
                self.relays.spawn(boxed(request.pass_on(self.net.clone(), respond)));
                while self.relays.try_join_next().is_some() {}
            }
            Input::MayCreate(may_create) => self.protocol.set_may_create(may_create),
            Input::TakeSecret(secret, done) => self.take_secret(secret, done),
            Input::AccessSaved { version } => self.protocol.access_saved(version),
            Input::CallEnded { call_id, response } => {
                self.protocol.call_ended(call_id, response.map(|it| *it), now);
            }
            Input::HasDisk { node, is_durable } => {
                if let Some(swarm) = self.protocol.serving() {
                    swarm.note_disk_of(node, is_durable);
                }
            }
            Input::Origin { theirs, is_copy, host } => self.protocol.note_origin(theirs, is_copy, host, now),
            Input::Ancestry { swarm, descent } => self.protocol.note_descent(swarm, descent),
            Input::Twin(twin) => self.protocol.note_rival(twin, None, now),
            Input::Leave => self.protocol.leave(now),
            Input::HandOver(done) => {
                self.protocol.hand_over(now);
                self.handing_over.push(done);
            }
        }
    }

    fn request(&mut self, request: Box<Request>, respond: Respond, arrived: Timestamp, now: Timestamp) {
        self.audit(&request, None, &respond, now);
        match *request {
            Request::Renew { renewals, .. } if renewals.is_empty() || renewals.len() > MAX_RENEWALS => {
                let why = format!("{} renewals: must be 1 to {MAX_RENEWALS}", renewals.len());
                respond.send(Response::Refused(Refusal::BadRequest(why)));
            }
            // Each is a write of its own, served here or forwarded.
            Request::Renew { swarm, renewals } => {
                let together = RenewalBatch::new(renewals.len(), respond);
                for (at, renewal) in renewals.into_iter().enumerate() {
                    self.ask_core(
                        Box::new(renewal.alone(swarm)),
                        Respond::RenewalBatch(Arc::clone(&together), at),
                        arrived,
                        now,
                    );
                }
            }
            Request::Node(NodeRequest::DialBack(DialBack { node })) => self.dial_back(node, respond, now),
            Request::Node(NodeRequest::CountCacheHits(_)) => respond.send(self.rpc.services.cache_hits()),
            Request::Node(NodeRequest::GetReport(_)) => {
                respond.send(self.rpc.services.report(roundtable_wire::Member::report(&self.protocol)));
            }
            Request::Node(NodeRequest::ChangeLabels(change)) => {
                respond.send(self.change_labels(&change, now));
            }
            Request::Access(request) => self.serve_access(*request, respond, now),
            _ => self.ask_core(request, respond, arrived, now),
        }
    }

    /// Keeps the caller until the core responds, and returns the id for its request.
    fn add_pending(&mut self, respond: Respond, counted: Option<Counted>) -> u64 {
        let request_id = self.next_request_id;
        self.next_request_id += 1;
        self.pending.insert(request_id, PendingRequest { respond, counted });
        request_id
    }

    /// The request has arrived at this time.
    fn ask_core(&mut self, request: Box<Request>, respond: Respond, arrived: Timestamp, now: Timestamp) {
        let request_id = self.add_pending(respond, Counted::new(&request, arrived));
        if let (Request::Node(NodeRequest::Status(_) | NodeRequest::Metrics(_)), Some(data)) =
            (&*request, &self.data)
        {
            self.protocol.note_storage(data.status());
        }
        if matches!(*request, Request::Node(NodeRequest::Metrics(_))) {
            self.protocol.note_counts(self.counters.report(), self.rpc.services.work.jobs());
        }
        if matches!(
            *request,
            Request::Node(NodeRequest::Recover(_))
                | Request::Write { operation: Operation::RaiseVersions { .. }, .. }
        ) {
            self.protocol.note_date(Clock::unix_ms(), self.clock.now());
        }
        self.protocol.request(request_id, request, now);
    }

    /// Carries out the outputs of `Protocol`. An error says why the disk failed.
    fn carry_out(&mut self) -> Result<(), DiskFailure> {
        let now = self.clock.now();
        if let Some(swarm) = self.protocol.serving() {
            let stored = self.rpc.services.blocks.note_duties(swarm.handover(), swarm.braked_members());
            swarm.note_blocks(stored);
        }
        self.protocol.note_untried(|known| self.net.has_untried() || self.net.linked().len() > known);
        while let Some(output) = self.protocol.poll_output(now) {
            match output {
                Output::SendIfUnused { to, .. } if !self.net.is_unused(to) => {}
                Output::Send { to, message } | Output::SendIfUnused { to, message } => {
                    if let Err(error) = self.net.send_message(to, message, &mut self.encoded) {
                        tracing::debug!(peer = %to, %error, "message not sent");
                    }
                }
                Output::Respond { request_id, response } => {
                    if let Some(PendingRequest { respond, counted }) = self.pending.remove(&request_id) {
                        if let Some(counted) = counted {
                            self.counters.answered(counted, &response, now);
                        }
                        respond.send(response);
                    }
                }
                Output::Forward { request_id, to, request } => self.forward(request_id, to, request),
                Output::AskForDisk { node } => self.ask_for_disk(node),
                Output::AskForOrigin { node, theirs, ours } => self.ask_for_origin(node, theirs, ours),
                Output::AskForDescent { node, swarm, wanted } => self.ask_for_descent(node, swarm, wanted),
                Output::SaveTwin(twin) => self.save_twin(twin),
                Output::Call { call_id, to, request, timeout } => self.call(call_id, to, request, timeout),
                Output::ApplyAccess(update) => self.apply_access(update),
                Output::CloseIfShutOut { node } => self.net.close_if_shut_out(node),
                Output::SaveLineage { swarm, lineage } => self.save_lineage(swarm, &lineage),
                Output::Keep { node, addresses } => self.net.keep(node, addresses),
                Output::Spare { node, addresses } => self.net.spare(node, &addresses),
                Output::Dial { node } => self.net.request_link(node, Vec::new()),
                Output::CloseIfUnused { node } => self.net.close_if_unused(node),
                Output::Watch { node, is_watched } => self.net.watch_link(node, is_watched),
                Output::Forget { node } => self.net.forget(node),
                Output::Event(event) => self.event(event),
                Output::Seal { from, partitions, into, attempt, purpose } => {
                    self.seal(from, partitions, into, attempt, purpose);
                }
                Output::Require(level) => self.net.require(level),
                Output::SaveLevel(level) => {
                    match self.data.as_mut().map_or(Ok(()), |data| data.set_level(level)) {
                        Ok(()) => self.protocol.level_saved(level, now),
                        Err(error) if error.is_full() => {
                            tracing::warn!(%error, "the upgrade waits for free disk space");
                        }
                        Err(error) => return Err(DataError::File(error).into()),
                    }
                }
                Output::SetAside(copy) => set_aside(self.data.as_mut(), *copy),
                Output::Left => {
                    self.signals.left.cancel();
                    self.rpc.services.shards.node_end.finish();
                }
                Output::Begin { .. }
                | Output::Abandon { .. }
                | Output::Remember { .. }
                | Output::Grown(_)
                | Output::SavePolicy(_)
                | Output::Save(_)
                | Output::Discard(_)
                | Output::Persist { .. } => {
                    match &output {
                        Output::Persist { batch, .. } => self.disk.note_given(*batch),
                        Output::Begin { .. } => self.disk.begin(),
                        Output::Abandon { left, holds } => {
                            self.disk.begin();
                            self.blocks.abandon(*left, *holds);
                        }
                        _ => {}
                    }
                    if let Some(data) = &mut self.data {
                        keep(data, &self.name, &self.net, output)?;
                    }
                }
            }
        }
        self.note_reserve();
        self.report_handover();
        // An attempt that began for one swarm must not continue in another.
        if self.sealing.take_if(|swarm| Some(*swarm) != self.protocol.swarm_id()).is_some() {
            self.attempts.abort_all();
        }
        let entered = self.protocol.swarm_id();
        self.blocks.enter(entered);
        self.signals.entered.send_if_modified(|known| std::mem::replace(known, entered) != entered);
        let swarm = self.protocol.joined_swarm();
        if std::mem::replace(&mut self.swarm, swarm) != swarm {
            self.signals.swarm.send_replace(swarm);
            self.protocol.set_ticket(self.ticket());
            self.rpc.services.invitations.set_swarm(&self.name, swarm);
        }
        Ok(())
    }

    /// Tells a leaving node whether pools use it, and drains them once it waits for that. The end of the drain wakes the
    /// task.
    fn tend_pools(&mut self) {
        let Some(swarm) = self.protocol.serving() else { return };
        let Some(leaving) = swarm.leaving_mut() else { return };
        leaving.has_pools = self.rpc.services.shards.needs_drain();
        if leaving.awaits_pools && !std::mem::replace(&mut self.drains_pools, true) {
            let services = Arc::clone(&self.rpc.services);
            self.errands.spawn(boxed(async move { services.shards.drain().await }));
        }
    }

    fn event(&self, event: NodeEvent) {
        tracing::debug!(?event);
        self.signals.without_data.fetch_or(event == NodeEvent::WithoutData, Ordering::Relaxed);
        self.signals.is_locked_out.fetch_or(event == NodeEvent::LockedOut, Ordering::Relaxed);
        let ending = match event {
            NodeEvent::Stopping => Some(&self.signals.asked_to_stop),
            NodeEvent::Expelled | NodeEvent::LockedOut => Some(&self.signals.expelled),
            NodeEvent::NotCreated { .. } => Some(&self.signals.stop),
            _ => None,
        };
        // There may be no listener.
        drop(self.signals.events.send(event));
        // Listeners have the reason before the program ends.
        if let Some(ending) = ending {
            ending.cancel();
        }
    }

    /// The node has given way to a twin, or was reinstated. Members must not count the votes of a copied disk.
    fn save_twin(&self, twin: Option<SwarmConflict>) {
        self.inbox.has_given_way.store(twin.is_some(), Ordering::Relaxed);
        if twin.is_some() {
            self.net.close_member_links("another process has its id");
        }
        if let Some(Err(error)) = self.data.as_ref().map(|data| data.keep_twin(twin)) {
            tracing::warn!(%error, "the next start won't know whether this node has given way to its twin");
        }
    }

    fn save_lineage(&self, swarm: SwarmId, lineage: &Lineage) {
        if let Some(Err(error)) = self.data.as_ref().map(|data| data.keep_lineage(swarm, lineage)) {
            tracing::warn!(%error, "the swarm's ancestors are not saved, so a restart may refuse their tickets");
        }
    }

    fn call(&mut self, call_id: u64, to: NodeId, request: Box<Request>, timeout: Duration) {
        let net = self.net.clone();
        let inputs = self.rpc.inputs.clone();
        self.errands.spawn(boxed(async move {
            let response = net.ask(to, &request, (timeout, timeout), None).await.ok().map(Box::new);
            // The node may have ended.
            drop(inputs.send(Input::CallEnded { call_id, response }).await);
        }));
    }

    fn forward(&mut self, request_id: u64, to: NodeId, request: Box<Request>) {
        let Some(PendingRequest { respond, counted }) = self.pending.remove(&request_id) else { return };
        if let Some(counted) = counted {
            self.counters.forwarded(counted);
        }
        self.forwarder.forward(&self.net, to, request, respond);
    }

    pub(super) fn refusals(&self) -> Arc<Refusals> {
        Arc::clone(&self.inbox.refusals)
    }

    fn dial_back(&mut self, node: NodeId, respond: Respond, now: Timestamp) {
        if self.dial_backs.len() >= MAX_DIAL_BACKS {
            return respond.send(Response::Refused(Refusal::Overloaded));
        }
        let mut members = self.protocol.view(now).into_iter().flat_map(|view| view.members);
        let Some(member) = members.find(|member| member.node == node) else {
            return respond.send(Response::Refused(Refusal::BadRequest(format!("{node} is no member"))));
        };
        self.dial_backs.spawn(boxed(async move {
            let answers = dial_back::answers(node, &member.addresses).await;
            respond.send(Response::Node(NodeResponse::DialBack(answers)));
            (node, answers)
        }));
    }

    fn note_dial_backs(&mut self) {
        while !self.dial_backs.is_empty()
            && let Some(ended) = self.dial_backs.try_join_next()
        {
            if let (Ok((node, answers)), Some(swarm)) = (ended, self.protocol.serving()) {
                swarm.dialled_back(node, answers, self.clock.now());
            }
        }
    }

    fn ask_for_disk(&mut self, node: NodeId) {
        let net = self.net.clone();
        let inputs = self.rpc.inputs.clone();
        self.errands.spawn(boxed(async move {
            let answer = net.ask(node, &Status.into(), (ASK_TIMEOUT, ASK_TIMEOUT), None).await;
            if let Some(status) = answer.ok().and_then(Status::answer_in) {
                // The node may have ended.
                drop(inputs.send(Input::HasDisk { node, is_durable: status.storage.is_some() }).await);
            }
        }));
    }

    fn ask_for_origin(&mut self, node: NodeId, theirs: SwarmId, ours: SwarmId) {
        let net = self.net.clone();
        let inputs = self.rpc.inputs.clone();
        let host = net.links().iter().find(|link| link.node == node).and_then(|link| ip_in(&link.address));
        self.errands.spawn(boxed(async move {
            if let Some(is_copy) = is_copy(&net, node, theirs, ours).await {
                // The node may have ended.
                drop(inputs.send(Input::Origin { theirs, is_copy, host }).await);
            }
        }));
    }

    fn ask_for_descent(&mut self, node: NodeId, swarm: SwarmId, wanted: BTreeSet<SwarmId>) {
        let net = self.net.clone();
        let inputs = self.rpc.inputs.clone();
        self.errands.spawn(boxed(async move {
            if let Some(descent) = descent_at(&net, node, swarm, &wanted).await {
                // The node may have ended.
                drop(inputs.send(Input::Ancestry { swarm, descent }).await);
            }
        }));
    }

    fn seal(&mut self, from: SwarmId, partitions: u32, into: SwarmId, attempt: u128, purpose: SealPurpose) {
        while self.attempts.try_join_next().is_some() {}
        if !self.attempts.is_empty() {
            // One attempt at a time; its steps are bounded.
            self.protocol.attempt_ended(from, into, false, self.clock.now());
            return;
        }
        let rpc = self.rpc.clone();
        self.sealing = Some(from);
        self.attempts.spawn(boxed(async move {
            let attempt = DissolveAttempt { rpc: &rpc, from, partitions, into, id: attempt };
            let result = match purpose {
                SealPurpose::Dissolve => attempt.dissolve().await,
                SealPurpose::Break => attempt.break_seals().await,
            };
            drop(rpc.inputs.send(Input::AttemptEnded { from, into, result }).await);
        }));
    }

    /// The string that lets others join.
    fn ticket(&self) -> Hidden<String> {
        let addresses = self.net.announced_addresses();
        Ticket::of_node(&self.name, self.protocol.swarm_id(), self.net.secret().as_ref(), &addresses)
            .to_string()
            .into()
    }

    fn net_event(&mut self, event: NetEvent) {
        match event {
            NetEvent::DialFailed { address, reason } => {
                self.event(NodeEvent::DialFailed { address, reason });
            }
            NetEvent::Unreached { address, reason } => self.event(NodeEvent::Unreached { address, reason }),
            NetEvent::Answered { node } => self.protocol.answered(node, self.clock.now()),
            NetEvent::Rival { peer, rival } => {
                self.protocol.note_rival(rival, Some(peer), self.clock.now());
            }
            NetEvent::Reached { node, .. } => self.protocol.reached(node),
            NetEvent::ReachedItself if self.protocol.needs_member() => {
                if let Some(address) = self.net.only_own_address() {
                    self.event(NodeEvent::JoinsItself { address });
                }
            }
            NetEvent::PortClosed { node } => self.protocol.port_closed(node, self.clock.now()),
            NetEvent::Expelled => self.event(NodeEvent::Expelled),
            NetEvent::NotLinked { node } => self.protocol.not_linked(node, self.clock.now()),
            NetEvent::Busy { node, address, reason, is_proven } => {
                self.protocol.found_busy(
                    node,
                    is_proven,
                    self.clock.now(),
                    NodeEvent::Busy { address, reason },
                );
            }
            NetEvent::Refused { address, reason } => self.event(NodeEvent::Refused { address, reason }),
            NetEvent::LinkMoved { node, host, before } => {
                self.event(NodeEvent::LinkMoved { node, host, before });
            }
            NetEvent::Unannounced { node, host } => self.event(NodeEvent::Unannounced { node, host }),
            // At the start, each address has an event, and a ticket with many takes long to encode.
            NetEvent::NewListenAddress(address) if self.protocol.listens_at(&address) => {}
            NetEvent::NewListenAddress(_) | NetEvent::ListenAddressGone(_) | NetEvent::AddressesRanked => {
                if let NetEvent::NewListenAddress(address) = event {
                    self.event(NodeEvent::Listening(address));
                }
                self.protocol.set_ticket(self.ticket());
                self.protocol.set_addresses(self.net.announced_addresses(), self.clock.now());
            }
            _ => {}
        }
    }
}

/// Asks a node whether its swarm was restored from a backup of ours. `None`: it doesn't respond.
async fn is_copy(net: &Net, node: NodeId, theirs: SwarmId, ours: SwarmId) -> Option<bool> {
    let mut known = None;
    // Without a quorum, any replica will do.
    for consistency in [Consistency::Linearizable, Consistency::Stale] {
        let query = Query::Contents;
        let request =
            Request::Read { swarm: theirs, partition: PartitionId(0), consistency, query, forwarded: false };
        match net.ask(node, &request, (ASK_TIMEOUT, ASK_TIMEOUT), None).await {
            Ok(Response::Answer { answer: QueryResult::Contents { import, .. }, .. }) => {
                return Some(import.is_some_and(|import| import.continues(ours)));
            }
            response => known = response.is_ok().then_some(false),
        }
    }
    known
}

/// The next event of the disk; never returns for a node without one.
async fn next_disk_event(data: &mut Option<NodeDirectory>) -> roundtable_storage::Event {
    match data {
        Some(data) => data.next_event().await,
        None => std::future::pending().await,
    }
}

fn set_aside(data: Option<&mut NodeDirectory>, copy: LocalCopy) {
    if let Some(data) = data {
        return data.keep_superseded(copy);
    }
    tracing::warn!(
        partition = %copy.number,
        "the partition was recovered from another copy. This node has no disk, and drops its own with any newer \
         writes."
    );
}

/// A failure of the disk, after which the node must end.
#[derive(Debug, thiserror::Error)]
enum DiskFailure {
    /// A write or a sync of the log or of a snapshot has failed.
    #[error(transparent)]
    Store(#[from] Arc<std::io::Error>),
    /// Another change of the data directory has failed.
    #[error(transparent)]
    Directory(#[from] DataError),
}

/// Persists an output. An error says why that failed.
fn keep(data: &mut NodeDirectory, name: &str, net: &Net, output: Output) -> Result<(), DiskFailure> {
    let result = match output {
        Output::Begin { swarm, partitions, level } => {
            data.begin(name, net.access_list().as_deref(), swarm, partitions, level)
        }
        Output::Abandon { left, holds } => data.abandon(left, holds),
        Output::Remember { members, hosts, notes } => {
            data.remember(members, hosts, notes);
            Ok(())
        }
        Output::SavePolicy(policy) => {
            data.keep_policy(policy);
            Ok(())
        }
        Output::Grown(growth) => {
            data.keep_growth(growth);
            Ok(())
        }
        Output::Persist { batch, writes } => {
            data.persist(batch, writes);
            Ok(())
        }
        Output::Save(snapshot) => {
            data.save_snapshot(snapshot);
            Ok(())
        }
        Output::Discard(id) => {
            data.discard_snapshot(id);
            Ok(())
        }
        _ => Ok(()),
    };
    Ok(result?)
}

#[cfg(test)]
mod tests;
