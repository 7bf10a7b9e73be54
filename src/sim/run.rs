//! One run: nodes create a swarm, clients use it while faults strike, everything heals, and then the results are
//! checked.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use rand::RngExt;

use super::checks::checker::locks::{fairness, violations};
use super::checks::checker::{Verdict, set, transactions};
use super::checks::invariants::available::{self, Available};
use super::checks::invariants::stale_reads_stay::{SAVED_WITHIN, Shown};
use super::checks::invariants::{
    Violation, leaders_known, no_removed_voter, nobody_suspected, replicas_agree, rings_agree,
    transactions_end, without_data,
};
use super::faults::growth::DEPTH;
use super::faults::idle;
use super::faults::storm::{Durability, Storm};
use super::faults::upgrade::FINISHED;
use super::features::{Feature, Scenario};
use super::workloads::calls::{Ask, Calls, Done};
use super::workloads::clients::{Clients, ELEMENT};
use super::workloads::contenders::{Contenders, LOCKS};
use super::workloads::listings::Listings;
use super::workloads::transactors::Transactors;
use super::workloads::workers::Workers;
use super::workloads::{caches, claimants, engine, pool, registry};
use super::world::library::Library;
use super::world::{Alarm, MAX_GAIN_PPM, Setting, StepOutcome, World};
use roundtable_core::id::PartitionId;
use roundtable_core::mutation::{Mutation, is_searching, planted};
use roundtable_core::sync::lock;
use roundtable_core::time::Timestamp;
use roundtable_net::UNUSED_AFTER;
use roundtable_ring::ReplicaCount;
use roundtable_state_machine::{Operation, Query, QueryResult, Reply};

/// The most time until the swarm is created and every replica is where it belongs.
const CREATED: Duration = Duration::from_secs(30);
/// The most time from the heal until everything is where it belongs again.
pub(crate) const CONVERGED: Duration = Duration::from_secs(90);
/// How often to check that.
const LOOK: Duration = Duration::from_millis(250);
/// The chance that a backup begins then, during the storm.
const BACKS_UP: f64 = 0.5;
/// The most time with faults, if the clients don't complete their operations.
const LONGEST_STORM: Duration = Duration::from_secs(180);

/// The options of a run.
#[derive(Debug, Clone)]
pub struct Options {
    /// The faults end once the clients have completed this many operations, but not before 20 s of simulated time.
    pub operations: u64,
    /// Include every step in [`Report::digest`]; otherwise it covers nothing.
    pub full_digest: bool,
    /// Keep a line for every step: [`Report::trace`].
    pub trace: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self { operations: 2_000, full_digest: false, trace: false }
    }
}

/// The result of a run.
#[derive(Debug)]
pub struct Report {
    /// Its seed.
    pub seed: u64,
    /// The violated property, if there is one.
    pub failure: Option<Failure>,
    /// Operations of clients that were answered.
    pub operations: u64,
    /// Operations with an outcome that their client never learned.
    pub unknown: u64,
    /// Operations that were refused, and did not happen.
    pub refused: u64,
    /// Critical sections under locks.
    pub sections: u64,
    /// The simulated time.
    pub simulated: Duration,
    /// Time from the heal until every partition had accepted a write and answered a read.
    pub recovery: Option<Duration>,
    /// Time from the heal until every replica was where the ring wants it.
    pub convergence: Option<Duration>,
    /// How often each fault struck, and other counts.
    pub counts: BTreeMap<&'static str, u64>,
    /// A hash of the run's events.
    pub digest: u64,
    /// One line for each step, if [`Options::trace`] asks for it.
    pub trace: Vec<String>,
}

/// A violated property.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The property, in a few words.
    pub property: String,
    /// What was seen; for a history, the smallest part that shows it.
    pub what: String,
    /// The history of one key as a picture (SVG).
    pub picture: Option<String>,
}

impl From<Violation> for Failure {
    fn from(violation: Violation) -> Self {
        Self { property: violation.property.to_owned(), what: violation.what, picture: None }
    }
}

/// Runs one seed, with the features that it draws: see [`Scenario::simulate`].
pub fn simulate(seed: u64, options: &Options) -> Report {
    Scenario::of(seed).simulate(options)
}

impl Scenario {
    /// Runs the scenario.
    ///
    /// A panic counts as a failure like any other, with its message on standard error.
    pub fn simulate(&self, options: &Options) -> Report {
        let run = AssertUnwindSafe(|| Simulation::new(self.clone(), options).whole());
        std::panic::catch_unwind(run).unwrap_or_else(|panic| {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let what = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("a panic").to_owned();
            Report {
                seed: self.seed,
                failure: Some(Failure { property: "no panic".to_owned(), what, picture: None }),
                operations: 0,
                unknown: 0,
                refused: 0,
                sections: 0,
                simulated: Duration::ZERO,
                recovery: None,
                convergence: None,
                counts: BTreeMap::new(),
                digest: 0,
                trace: Vec::new(),
            }
        })
    }
}

/// Writes to and reads from every partition after the heal, until it serves.
#[derive(Debug)]
struct Prober {
    available: Available,
    /// The partition of each call, and whether the call is the write.
    by_call: BTreeMap<u64, (PartitionId, bool)>,
    /// The elements of the set, and the number of partitions scanned for them.
    found: Vec<Vec<u8>>,
    scanned: usize,
}

pub(crate) struct Simulation {
    pub(crate) scenario: Scenario,
    options: Options,
    pub(crate) world: World,
    pub(crate) calls: Calls,
    /// Calls that the run itself waits for, and their results.
    pub(crate) asked: BTreeMap<u64, Option<Done>>,
    pub(crate) clients: Clients,
    contenders: Contenders,
    pub(crate) transactors: Option<Transactors>,
    workers: Option<Workers>,
    pub(crate) library: Library,
    pub(crate) restored: Vec<transactions::Restored>,
    storm: Option<Storm>,
    /// Until then, clients are paused wherever they are, and no fault strikes.
    rests_until: Timestamp,
    prober: Option<Prober>,
    recovery: Option<Duration>,
    convergence: Option<Duration>,
}

impl Simulation {
    pub(crate) fn new(scenario: Scenario, options: &Options) -> Self {
        let setting = Setting {
            has_short_slices: scenario.has(Feature::Stages),
            partitions: 8,
            replace_after: Duration::from_secs(30),
            gain_ppm: MAX_GAIN_PPM,
            linking_ms: (1, 10),
        };
        let mut world = World::new(scenario.seed, setting);
        world.setting.partitions = if world.rng.random() { 8 } else { 16 };
        world.setting.replace_after = Duration::from_millis(world.rng.random_range(2_000..12_000));
        world.setting.gain_ppm = [0, 200, MAX_GAIN_PPM][world.rng.random_range(0..3)];
        world.physical = if scenario.has(Feature::Machines) { 4 } else { 1 };
        if scenario.has(Feature::FiveReplicas) {
            world.replicas = ReplicaCount::Five;
        }
        world.trace.is_full = options.full_digest || options.trace;
        world.trace.keeps_lines = options.trace;
        Self {
            scenario,
            options: options.clone(),
            library: Library::new(world.now),
            world,
            calls: Calls::default(),
            asked: BTreeMap::new(),
            clients: Clients::default(),
            contenders: Contenders::default(),
            transactors: None,
            workers: None,
            restored: Vec::new(),
            storm: None,
            rests_until: Timestamp::ZERO,
            prober: None,
            recovery: None,
            convergence: None,
        }
    }

    fn whole(mut self) -> Report {
        let failure = self.judged().err();
        let world = &mut self.world;
        let clients = lock(&self.clients.results);
        if let Some(transactors) = &self.transactors {
            let counts = [
                ("transactions committed", transactors.committed),
                ("transactions aborted", transactors.aborted),
                ("transactions unknown", transactors.unknown),
            ];
            world.counts.extend(counts);
        }
        Report {
            seed: self.scenario.seed,
            failure,
            operations: clients.completed + self.contenders.completed(),
            unknown: clients.unknown,
            refused: clients.failed,
            sections: self.contenders.sections().len() as u64,
            simulated: Duration::from_micros(world.now.as_micros()),
            recovery: self.recovery,
            convergence: self.convergence,
            counts: std::mem::take(&mut world.counts),
            digest: world.trace.digest(),
            trace: std::mem::take(&mut world.trace.lines),
        }
    }

    fn judged(&mut self) -> Result<(), Failure> {
        self.create()?;
        self.storm()?;
        self.heal()?;
        self.judge()?;
        self.lose_majorities()?;
        self.apart("outages", Self::outages)?;
        self.apart("recoveries", Self::recoveries)?;
        if !is_searching() {
            self.apart("caches", Self::caches_at_handovers)?;
            self.apart("contention", Self::contention)?;
            self.apart("half there", Self::half_there)?;
            self.apart("accidents", Self::accident)?;
            self.apart("early clients", Self::early_clients)?;
            self.apart("overload", Self::overload)?;
            self.apart("within capacity", Self::within_capacity)?;
            self.apart("generations", Self::generations)?;
            self.apart("copies", Self::copies)?;
            self.apart("overlay", Self::overlay)?;
            self.apart("rotations", Self::rotations)?;
        }
        self.apart("unequal machines", Self::unequal_machines)
    }

    /// Runs a part in a swarm of its own, and takes over the counts that begin with its name.
    fn apart(&mut self, name: &str, part: fn(&mut Self) -> Result<(), Failure>) -> Result<(), Failure> {
        // The digest doesn't cover it.
        let mut other = Self::new(self.scenario.clone(), &Options { full_digest: false, ..self.options });
        let result = part(&mut other);
        self.world.counts.extend(other.world.counts.into_iter().filter(|(what, _)| what.starts_with(name)));
        self.world.trace.lines.append(&mut other.world.trace.lines);
        result
    }

    /// Creates the swarm: its first nodes start together.
    fn create(&mut self) -> Result<(), Failure> {
        let grows = self.scenario.has(Feature::Growth);
        self.world.setting.partitions >>= if grows { DEPTH } else { 0 };
        let durable =
            [Durability::None, Durability::All, Durability::Some][self.world.rng.random_range(0..3)];
        let is_pair = self.scenario.has(Feature::TwoNodes);
        let durable = if self.upgrades() || is_pair { Durability::All } else { durable };
        if let Some(upgrade) = self.scenario.upgrade() {
            self.world.begin_before(upgrade);
        }
        let is_large = self.scenario.has(Feature::LargeSwarm);
        let count = self.world.rng.random_range(if is_large { 16..=24 } else { 3..=6 });
        let count = if is_pair { 2 } else { count + self.world.replicas.get() - ReplicaCount::Three.get() };
        for _ in 0..count {
            let durable = durable.draw(&mut self.world);
            self.world.start(durable, false);
            let pause = self.world.ms(0, 100);
            self.run_for(pause)?;
        }
        self.settle(CREATED)?;
        if is_large {
            self.run_for(2 * UNUSED_AFTER)?;
            nobody_suspected::check(&self.world)?;
            self.world.count(Feature::LargeSwarm.evidence());
        }
        self.age_keys()?;
        self.start_workloads();
        let storm = self.storm.insert(Storm::new(
            &mut self.world,
            durable,
            if is_pair { 3 } else { (count + 2).max(8) },
        ));
        if is_pair {
            storm.stop_often();
        }
        if self.scenario.has(Feature::Removals) {
            storm.operate(&self.world);
        }
        if self.scenario.has(Feature::Visitors) {
            self.world.alarm(Duration::ZERO, Alarm::Visit);
        }
        if self.upgrades() {
            self.world.alarm(Duration::from_secs(2), Alarm::Upgrade);
        }
        if grows {
            let first = self.world.ms(500, 8_000);
            self.world.alarm(first, Alarm::Grow);
        }
        Ok(())
    }

    /// Starts the clients that every run has, and those of the scenario's features.
    pub(crate) fn start_workloads(&mut self) {
        let nodes = self.world.up();
        let (clients, anchors) = (self.clients.clone(), nodes.clone());
        self.start_application("operations on keys", |rpc, rng, closing| {
            clients.run(anchors, rpc, rng, closing)
        });
        let (contenders, anchor) = (self.contenders.clone(), nodes.first().copied());
        self.start_application("operations under locks", |rpc, rng, closing| {
            contenders.run(anchor, rpc, rng, closing)
        });
        self.transactors =
            Some(Transactors::new(&mut self.world, &nodes, self.scenario.has(Feature::Stages)));
        self.workers = self.scenario.has(Feature::Queue).then(|| Workers::new(&mut self.world, &nodes));
        if self.scenario.has(Feature::Registry) {
            self.start_application(Feature::Registry.evidence(), registry::run);
        }
        if self.scenario.has(Feature::Shards) {
            self.start_application(Feature::Shards.evidence(), pool::run);
        }
        if !is_searching() || planted(Mutation::EndedWaitReleases) || planted(Mutation::LostHolderWrites) {
            self.start_application("sections under named claims", claimants::run);
        }
        // The faults that these applications find have their own tests, so a search for another fault skips them.
        if !is_searching() {
            self.start_application("cached reads", caches::read_and_write);
            let listings =
                Listings { jitter_ms: 20, stages: self.scenario.has(Feature::Stages), is_busy: false };
            self.start_application("atomic scans", |rpc, rng, closing| listings.run(rpc, rng, closing));
            if self.scenario.has(Feature::Stages) {
                self.start_application("transfers by the engine", engine::transfer_in_storm);
            }
        }
    }

    /// Creates a swarm of three durable nodes and two partitions, for a part that makes its own faults.
    pub(crate) fn create_small(&mut self) -> Result<(), Failure> {
        self.world.setting.partitions = 2;
        for _ in 0..3 {
            self.world.start(true, false);
        }
        self.settle(CREATED)
    }

    /// Whether the swarm begins with the old binary.
    fn upgrades(&self) -> bool {
        self.scenario.upgrade().is_some()
    }

    fn storm(&mut self) -> Result<(), Failure> {
        let mut began = self.world.now;
        if self.scenario.has(Feature::Rest) {
            let rest = idle::rest(&mut self.world);
            let before = self.world.ms(3_000, 10_000);
            self.run_for(before)?;
            self.world.end_visits();
            self.rests_until = self.world.now + rest;
            self.run_for(rest)?;
            // Their timers ring before they get another answer: those who held a lock must learn that it is lost.
            self.library.catch_up(&mut self.world);
            began = began + rest;
        }
        let target = self.options.operations;
        let is_enough = |run: &Self| {
            let lasted = run.world.now.since(began);
            let done = run.clients.completed() + run.contenders.completed();
            lasted >= LONGEST_STORM || (done >= target && lasted >= Duration::from_secs(20))
        };
        while !is_enough(self) {
            self.run_for(LOOK)?;
            self.note_features();
            if self.world.rng.random_bool(BACKS_UP) {
                self.back_up()?;
            }
        }
        Ok(())
    }

    /// Counts the features that show in the state of the swarm.
    fn note_features(&mut self) {
        let world = &mut self.world;
        let machines: BTreeSet<_> = world.up().iter().map(|node| world.machines[node].spot.machine).collect();
        if machines.len() > 1 {
            world.counts.insert(Feature::Machines.evidence(), 1);
        }
        if world.policy().replicas() == ReplicaCount::Five {
            world.counts.insert(Feature::FiveReplicas.evidence(), 1);
        }
        if self.scenario.has(Feature::TwoNodes)
            && let Some(stops) = world.counts.get("stops").copied()
        {
            world.counts.insert(Feature::TwoNodes.evidence(), stops);
        }
    }

    /// Heals everything; the clients continue for a while.
    fn heal(&mut self) -> Result<(), Failure> {
        let Some(storm) = &mut self.storm else { return Ok(()) };
        self.world.replace_older();
        let healed = storm.end(&mut self.world);
        self.await_service(healed)?;
        self.end_growth()?;
        self.settle(CONVERGED)?;
        self.convergence = Some(self.world.now.since(healed));
        if self.upgrades() {
            self.finish_upgrade()?;
            self.run_for(FINISHED)?;
        }
        self.world.check_finished()?;
        self.end_workloads()?;
        self.check_at_rest()
    }

    /// Runs until every partition has accepted a write and answered a read.
    pub(crate) fn await_service(&mut self, healed: Timestamp) -> Result<(), Failure> {
        let known = self.world.known_ids();
        self.prober = Some(Prober {
            available: Available::new(&known, healed),
            by_call: BTreeMap::new(),
            found: Vec::new(),
            scanned: 0,
        });
        for partition in known {
            self.probe(partition, true);
        }
        let limit = healed + available::LIMIT;
        while self.world.now < limit
            && self.prober.as_ref().is_some_and(|prober| prober.available.took().is_none())
        {
            self.run_for(Duration::from_millis(50).min(limit.since(self.world.now)))?;
        }
        if let Some(prober) = &self.prober {
            if let Err(mut violation) = prober.available.check() {
                violation.what = format!("{}\n{}", violation.what, self.world.groups());
                return Err(violation.into());
            }
            self.recovery = prober.available.took();
        }
        Ok(())
    }

    /// Asks a node to finish the upgrade.
    pub(crate) fn finish_upgrade(&mut self) -> Result<(), Failure> {
        if let Some(node) = self.world.up().pop() {
            // A node refuses to finish while it has a link to an older binary, also to one that has ended unnoticed.
            self.run_for(Duration::from_millis(super::world::network::SILENCE_MS.1))?;
            self.world.finish(node);
        }
        Ok(())
    }

    pub(crate) fn end_workloads(&mut self) -> Result<(), Failure> {
        if let Some(transactors) = &mut self.transactors {
            transactors.close();
        }
        if let Some(workers) = &mut self.workers {
            workers.close();
        }
        self.end_applications()
    }

    /// Checks the swarm after its clients have ended, and reads what they left for [`Self::judge`].
    pub(crate) fn check_at_rest(&mut self) -> Result<(), Failure> {
        // Together, longer than any call and any lease.
        self.run_for(Duration::from_secs(5))?;
        let nodes = self.world.up();
        let shown = Shown::by(&mut self.world, &nodes);
        self.run_for(SAVED_WITHIN)?;
        shown.check(&mut self.world)?;
        replicas_agree::check(&mut self.world)?;
        leaders_known::check(&mut self.world)?;
        nobody_suspected::any_more(&self.world)?;
        transactions_end::check(&mut self.world)?;
        if !self.calls.open().is_empty() {
            let what = format!("not the calls {:?}", self.calls.open());
            return Err(Violation::new("every call ends", what).into());
        }
        if let Some(transactors) = &mut self.transactors {
            transactors.read_all(&self.world, &mut self.calls);
        }
        if let Some(workers) = &mut self.workers {
            workers.read_all(&mut self.world, &mut self.calls);
        }
        self.read_set()
    }

    /// Runs until membership, rings and groups are where they belong.
    pub(crate) fn settle(&mut self, limit: Duration) -> Result<(), Failure> {
        let until = self.world.now + limit;
        loop {
            let rings = rings_agree::check(&mut self.world);
            let placed = rings.and_then(|()| no_removed_voter::check(&mut self.world));
            match placed.and_then(|()| without_data::ended(&self.world)) {
                Ok(()) => return Ok(()),
                Err(violation) if self.world.now >= until => {
                    let groups = self.world.groups();
                    let what = format!("not within {limit:?}: {}\n{groups}", violation.what);
                    return Err(Violation::new(violation.property, what).into());
                }
                Err(_) => self.run_for(LOOK)?,
            }
        }
    }

    /// Reads the elements of the set, by linearizable scans.
    fn read_set(&mut self) -> Result<(), Failure> {
        for partition in self.world.ids() {
            self.scan(partition, Vec::new());
        }
        self.run_for(Duration::from_secs(8))?;
        let scanned = self.prober.as_ref().map_or(0, |prober| prober.scanned);
        if scanned != self.world.ids().len() {
            let what = format!("only {scanned} partitions could be scanned");
            return Err(Violation::new("available after the heal", what).into());
        }
        Ok(())
    }

    pub(crate) fn judge(&mut self) -> Result<(), Failure> {
        if let Some(prober) = &self.prober {
            let wrong = set::violations(&lock(&self.clients.results).elements, &prober.found);
            if !wrong.is_empty() {
                return Err(Violation::new("no element is lost", wrong.join("\n")).into());
            }
            let history = self.clients.recorder.history();
            self.world.counts.insert("operations judged by key", history.len() as u64);
            match history.check() {
                Verdict::Linearizable => {}
                Verdict::Violation(found) => {
                    return Err(Failure {
                        property: "linearizable".to_owned(),
                        what: found.to_string(),
                        picture: Some(found.svg()),
                    });
                }
                Verdict::GaveUp(key) => {
                    let what = format!("the search for {} took too long", key.escape_ascii());
                    return Err(Violation::new("linearizable", what).into());
                }
            }
        }
        let history = self.transactors.as_ref().map_or(&[][..], Transactors::history);
        if let Some(what) = transactions::violation(history) {
            return Err(Violation::new("transactions are strictly serializable", what).into());
        }
        if let Some(what) = transactions::violation_with(history, &self.restored) {
            return Err(Violation::new("a backup is of one moment", what).into());
        }
        if let Some(what) = self.restored.iter().find_map(|restored| restored.violation(history)) {
            return Err(Violation::new("backups have whole transactions", what).into());
        }
        if let Some(what) = self.workers.as_ref().and_then(Workers::violation) {
            return Err(Violation::new("a queue loses no job, and keeps their order", what).into());
        }
        for lane in 0..LOCKS {
            let mut sections = self.contenders.sections();
            sections.retain(|section| section.request.lane == lane);
            let mut wrong = violations(&sections);
            wrong.extend(fairness(&sections, &self.contenders.away()).found);
            if !wrong.is_empty() {
                return Err(Violation::new("locks are exclusive and fair", wrong.join("\n")).into());
            }
        }
        Ok(())
    }

    pub(crate) fn run_for(&mut self, duration: Duration) -> Result<(), Failure> {
        let until = self.world.now + duration;
        self.exchange_calls();
        while let Some(outcome) = self.world.step(until) {
            if !matches!(outcome, StepOutcome::Inside) {
                self.handle(outcome);
                self.exchange_calls();
            }
        }
        match self.world.violation.clone() {
            Some(violation) => Err(violation.into()),
            None => Ok(()),
        }
    }

    /// Starts new calls and passes on results, until no result leads to another one.
    fn exchange_calls(&mut self) {
        loop {
            let results = self.calls.exchange(&mut self.world, &mut self.library);
            if results.is_empty() {
                return;
            }
            for (call, done) in results {
                self.done(call, done);
            }
        }
    }

    fn handle(&mut self, outcome: StepOutcome) {
        let (world, calls) = (&mut self.world, &mut self.calls);
        match outcome {
            StepOutcome::Inside => {}
            StepOutcome::Alarm(alarm) if world.now < self.rests_until && idle::waits(alarm) => {
                let after = self.rests_until.since(world.now) + world.ms(0, 500);
                world.alarm(after, alarm);
            }
            StepOutcome::Answer(id, response) => {
                self.library.answered(world, id, response);
                if world.now >= self.rests_until {
                    self.library.run_ready(world);
                }
            }
            StepOutcome::Alarm(Alarm::Library) => self.library.tick(world),
            StepOutcome::Alarm(Alarm::Transactor(index)) => {
                if let Some(transactors) = &mut self.transactors {
                    transactors.act(world, calls, index);
                }
            }
            StepOutcome::Alarm(Alarm::Worker(index)) => {
                if let Some(workers) = &mut self.workers {
                    workers.act(world, calls, index);
                }
            }
            StepOutcome::Alarm(Alarm::Upgrade) => {
                if self.storm.as_ref().is_some_and(|storm| !storm.is_over) {
                    world.upgrade();
                }
            }
            StepOutcome::Alarm(Alarm::Grow) => {
                if self.storm.as_ref().is_some_and(|storm| !storm.is_over) {
                    world.grow();
                }
            }
            StepOutcome::Alarm(Alarm::Visit) => {
                if self.storm.as_ref().is_some_and(|storm| !storm.is_over) {
                    world.visit();
                }
            }
            StepOutcome::Alarm(Alarm::Fault) => {
                if let Some(storm) = &mut self.storm {
                    storm.strike(world);
                }
            }
            StepOutcome::Alarm(Alarm::Over(number)) => {
                if let Some(storm) = &mut self.storm {
                    storm.over(world, number);
                }
            }
        }
    }

    /// A call is over: passes the result to its caller.
    fn done(&mut self, call: u64, done: Done) {
        if let Some(transactors) = self.transactors.as_mut().filter(|all| all.owns(call)) {
            transactors.done(&mut self.world, &mut self.calls, call, done);
        } else if let Some(workers) = self.workers.as_mut().filter(|all| all.owns(call)) {
            workers.done(&mut self.world, &mut self.calls, call, done);
        } else if let Some(answer) = self.asked.get_mut(&call) {
            *answer = Some(done);
        } else {
            self.probed(call, done);
        }
    }

    // -- probes --

    fn probe(&mut self, partition: PartitionId, writes: bool) {
        let key = self.world.key_in(partition, "probe");
        let Some(prober) = &mut self.prober else { return };
        let ask = if writes {
            Ask::Write(Operation::Put { key, value: b"probe".to_vec(), ttl_ms: None })
        } else {
            Ask::Read(Query::Get { key })
        };
        let call = self.calls.begin(ask, None);
        prober.by_call.insert(call, (partition, writes));
    }

    fn probed(&mut self, call: u64, done: Done) {
        let Some(prober) = &mut self.prober else { return };
        let Some((partition, writes)) = prober.by_call.remove(&call) else { return };
        match done {
            Done::Reply(Reply::Written { .. }) => self.probe(partition, false),
            Done::Answer(QueryResult::Entry(Some(_))) => {
                let now = self.world.now;
                prober.available.serves(partition, now);
            }
            // Its key has moved since it was written.
            Done::Answer(QueryResult::Entry(None)) if !self.world.split.is_empty() => {
                self.probe(partition, true);
            }
            Done::Answer(QueryResult::Page { entries, more }) => {
                let last = entries.last().map_or_default(|(key, _)| key.to_vec());
                prober.found.extend(entries.into_iter().map(|(key, _)| key.to_vec()));
                if more {
                    self.scan(partition, last);
                } else {
                    prober.scanned += 1;
                }
            }
            _ => self.probe(partition, writes),
        }
    }

    fn scan(&mut self, partition: PartitionId, after: Vec<u8>) {
        let query = Query::Scan { prefix: ELEMENT.as_bytes().to_vec(), after, limit: 1000 };
        let call = self.calls.begin_in(self.world.span_with(partition), Ask::Read(query), None);
        if let Some(prober) = &mut self.prober {
            prober.by_call.insert(call, (partition, false));
        }
    }
}
