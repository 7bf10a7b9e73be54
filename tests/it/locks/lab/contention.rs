//! Clients contend for one lock, in their own processes, while nodes are killed, paused, cut off, join and leave, and
//! while the contenders themselves are paused, or cut off, for longer than their leases. The judges are in
//! [`checker::locks`](crate::fixtures::checker::locks).
//!
//! Each round begins with every fault once, in random order, and continues with random faults until
//! `ROUNDTABLE_LAB_SECONDS` are over. `ROUNDTABLE_LAB_SEED` repeats a run.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read as _, Write as _};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use roundtable::Connection;
use rustix::process::Signal;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use crate::fixtures::checker::locks::{Away, LockRequest, Section, fairness, violations};
use crate::fixtures::contender::Contender;
use crate::fixtures::entry_point::entry_point;
use crate::fixtures::lab::faults::{Fault, pass, seeded};
use crate::fixtures::lab::process::Process;
use crate::fixtures::lab::{LIMIT, Lab, is_strict, measured, now, rounds, say, setting, since, within};

/// The variable with the plan of the contenders.
const PLAN: &str = "ROUNDTABLE_TEST_CONTENDER";
const NODES: usize = 5;
const FLAGS: [&str; 4] = ["--lan", "--open", "--replace-after", "1s"];
const LEASE: Duration = Duration::from_secs(2);
/// Longer than a lease: a client that is away for this long has lost its locks.
const TOO_LONG: Duration = Duration::from_secs(3);

const _: () = assert!(TOO_LONG.as_millis() > LEASE.as_millis());
/// Pauses until one hits a holder within its section: three in four hit another client.
const MAX_PAUSES: usize = 30;
/// Contenders in each of the processes.
const CONTENDERS: u32 = 4;
/// Processes on each of the two hosts for clients.
const PROCESSES: usize = 2;
/// How often a process checks whether it was paused.
const PULSE: Duration = Duration::from_millis(50);
/// Time limit from the end of a dead holder's lease to the next grant.
const AFTER_CRASH: Duration = Duration::from_secs(1);

#[derive(Debug, Serialize, Deserialize)]
struct Plan {
    join: Vec<String>,
    runtime_dir: PathBuf,
    output: PathBuf,
    process: u32,
    contenders: u32,
    /// Whether writes carry the fencing token.
    fenced: bool,
    /// The key that the lock protects.
    key: String,
    /// How long each section lasts.
    stay: Stay,
    lease: Duration,
}

/// How long a contender stays in a section.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
enum Stay {
    UpTo(Duration),
    Exactly(Duration),
    /// Until its process is told to end.
    UntilTheEnd,
}

impl Stay {
    async fn pass(self, ended: &AtomicBool) {
        match self {
            Self::UpTo(longest) => {
                let long = rand::rng().random_range(Duration::ZERO..=longest);
                tokio::time::sleep(long).await;
            }
            Self::Exactly(long) => tokio::time::sleep(long).await,
            Self::UntilTheEnd => {
                while !ended.load(Ordering::Relaxed) {
                    tokio::time::sleep(PULSE).await;
                }
            }
        }
    }
}

impl Plan {
    /// Contenders with short sections.
    fn quick(lab: &Lab) -> Self {
        static STARTED: AtomicU32 = AtomicU32::new(0);
        let process = STARTED.fetch_add(1, Ordering::Relaxed);
        Self {
            join: lab.addresses(),
            runtime_dir: lab.file(&format!("contender{process}.run")),
            output: lab.file(&format!("contender{process}.history")),
            process,
            contenders: CONTENDERS,
            fenced: true,
            key: "guarded".to_owned(),
            stay: Stay::UpTo(Duration::from_millis(15)),
            lease: LEASE,
        }
    }

    /// One contender that stays in each section for this long.
    fn one_that_stays(lab: &Lab, stay: Stay) -> Self {
        Self { contenders: 1, stay, ..Self::quick(lab) }
    }
}

/// A line of a history.
#[derive(Debug, Serialize, Deserialize)]
enum Line {
    Section(Section),
    Away(Away),
}

/// Running contenders.
#[derive(Debug)]
struct Contenders {
    process: Process,
    number: u32,
    host: usize,
    history: File,
    /// The beginning of a line that is not complete yet.
    rest: String,
    sections: Vec<Section>,
    away: Vec<Away>,
}

impl Lab {
    fn contend(&self, host: usize, plan: &Plan) -> Contenders {
        let program = std::env::current_exe().expect("a program");
        let mut command = self.command(host, &program);
        command.args(entry_point(contender));
        command.env(PLAN, serde_json::to_string(plan).expect("a plan"));
        File::create(&plan.output).expect("a file");
        let process = Process::spawn(command, &self.file(&format!("contender{}.log", plan.process)));
        let history = File::open(&plan.output).expect("a history");
        let (rest, sections, away) = (String::new(), Vec::new(), Vec::new());
        Contenders { process, number: plan.process, host, history, rest, sections, away }
    }

    /// The node that leads the partition of a name.
    fn leader_of(&mut self, name: &str) -> usize {
        let nodes: Vec<usize> = self.nodes.keys().copied().collect();
        let ids: BTreeMap<String, usize> = nodes.into_iter().map(|node| (self.id(node), node)).collect();
        within(LIMIT, "the partition has a leader", || {
            let place =
                self.json(self.client_hosts()[0], &["where", name, "--server", &self.addresses()[0]])?;
            ids.get(place["leader"].as_str()?).copied()
        })
    }
}

impl Contenders {
    /// Reads the new lines of the history.
    fn read(&mut self) {
        self.history.read_to_string(&mut self.rest).expect("a history");
        let whole = self.rest.rfind('\n').map_or(0, |end| end + 1);
        for line in self.rest[..whole].lines() {
            match serde_json::from_str(line).expect("a line of a history") {
                Line::Section(section) => self.sections.push(section),
                Line::Away(away) => self.away.push(away),
            }
        }
        self.rest.drain(..whole);
    }

    fn goes_on(&mut self, sections: usize) {
        self.read();
        let enough = self.sections.len() + sections;
        within(LIMIT, "the contenders go on", || {
            self.read();
            (self.sections.len() >= enough).then_some(())
        });
    }

    fn pause_and_go_on(&mut self) {
        self.process.signal(Signal::STOP);
        pass(TOO_LONG);
        assert!(self.process.is_stopped(), "it runs");
        self.process.signal(Signal::CONT);
        self.goes_on(1);
    }

    fn stop(&mut self) {
        self.process.close_input();
        let status = self.process.ended(LIMIT);
        assert!(status.success(), "a contender failed ({status}): {}", self.process.output());
        self.read();
    }
}

/// Not a test by itself: [`Contenders`] run it in another process.
#[test]
fn contender() {
    let Some(plan) = setting(PLAN) else { return };
    let plan: Plan = serde_json::from_str(&plan).expect("a plan");
    let log = Log(Arc::new(Mutex::new(File::options().append(true).open(&plan.output).expect("a file"))));
    let stopped = Arc::new(AtomicBool::new(false));
    {
        let stopped = Arc::clone(&stopped);
        // It stops at the end of its input, and so when the test that started it ends.
        std::thread::spawn(move || {
            drop(std::io::stdin().read_to_end(&mut Vec::new()));
            stopped.store(true, Ordering::Relaxed);
        });
    }
    {
        let (log, process) = (log.clone(), plan.process);
        std::thread::spawn(move || {
            loop {
                let from = now();
                std::thread::sleep(PULSE);
                let to = now();
                if to.saturating_sub(from) > LEASE / 4 {
                    // Its claims may have expired until its next renewal has arrived.
                    log.write(&Line::Away(Away { process, from, to: to + LEASE }));
                }
            }
        });
    }
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let connection =
            Connection::builder().runtime_directory(&plan.runtime_dir).join(&plan.join).timeout(LIMIT);
        let connection = connection.connect().await.expect("a swarm");
        let mut tasks = JoinSet::new();
        for lane in 0..plan.contenders {
            let mut contender = Contender {
                client: connection.client(),
                lock: "lock".to_owned(),
                key: plan.key.clone(),
                lease: plan.lease,
                fenced: plan.fenced,
                process: plan.process,
                lane,
                requests: 0,
            };
            let (stopped, log) = (Arc::clone(&stopped), log.clone());
            let stay = plan.stay;
            tasks.spawn(async move {
                while !stopped.load(Ordering::Relaxed) {
                    if let Ok(section) = contender.section(stay.pass(&stopped), now).await {
                        log.write(&Line::Section(section));
                    }
                }
            });
        }
        tasks.join_all().await;
        connection.close().await;
    });
}

/// The file of a history.
#[derive(Debug, Clone)]
struct Log(Arc<Mutex<File>>);

impl Log {
    fn write(&self, line: &Line) {
        let mut line = serde_json::to_vec(line).expect("a line");
        line.push(b'\n');
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .write_all(&line)
            .expect("the history is written");
    }
}

/// What each round has at least once: a [`Fault`] of that name at one node, or one of the contenders.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Trouble {
    Kill,
    Stop,
    Pause,
    Cut,
    /// Nothing passes from a node.
    CutFrom,
    /// Nothing passes to a node.
    CutTo,
    Lose,
    /// The leader of the lock receives little traffic.
    Slow,
    /// A process of contenders is paused for longer than its lease.
    PauseContenders,
    /// A host of contenders is cut off, for longer than their leases.
    CutContenders,
}

const TROUBLES: [Trouble; 10] = [
    Trouble::Kill,
    Trouble::Stop,
    Trouble::Pause,
    Trouble::Cut,
    Trouble::CutFrom,
    Trouble::CutTo,
    Trouble::Lose,
    Trouble::Slow,
    Trouble::PauseContenders,
    Trouble::CutContenders,
];

/// A swarm, its contenders, and the random faults.
struct Contest {
    lab: Lab,
    rng: StdRng,
    all: Vec<Contenders>,
    /// When this test cut contenders off from all nodes, or nearly so from the leader of the lock.
    away: Vec<Away>,
    /// How often each fault took effect.
    fired: BTreeMap<Trouble, usize>,
    /// Packets that cuts dropped.
    kept_back: u64,
}

impl Contest {
    fn one_after_another(&mut self, trouble: Trouble) {
        let lasts = Duration::from_millis(self.rng.random_range(500..4_000));
        // Every second fault hits the leader of the lock.
        let node =
            if self.rng.random() { self.lab.leader_of("lock") } else { self.rng.random_range(0..NODES) };
        say(&format!("{:.1?}: {trouble:?}, node {node}, {lasts:?}", now()));
        let hosts = self.lab.client_hosts();
        let others = self.lab.hosts_but(node);
        match trouble {
            Trouble::Kill => _ = self.lab.suffer(&Fault::Kill(node), lasts),
            Trouble::Stop => _ = self.lab.suffer(&Fault::Stop(node), lasts),
            Trouble::Pause => _ = self.lab.suffer(&Fault::Pause(node), lasts.max(TOO_LONG)),
            Trouble::Cut => self.cut(&Fault::Cut(vec![node], others), lasts),
            Trouble::CutFrom => self.cut(&Fault::CutOneWay(vec![node], others), lasts),
            Trouble::CutTo => self.cut(&Fault::CutOneWay(others, vec![node]), lasts),
            Trouble::Lose => {
                let (leader, from) = (self.lab.leader_of("lock"), now());
                self.cut(&Fault::Lose(vec![node], 15), lasts);
                if node == leader {
                    self.are_late(from);
                }
            }
            Trouble::Slow => {
                // Other nodes receive too little traffic for this.
                let leader = self.lab.leader_of("lock");
                let from = now();
                self.lab.suffer_while(&Fault::Slow(leader, 100), |lab| {
                    pass(lasts);
                    // The limit lets a burst pass, and a busy machine takes longer to send that much.
                    within(LIMIT, "a packet has to wait", || {
                        (lab.network().delayed(leader) > 0).then_some(())
                    });
                });
                self.are_late(from);
            }
            Trouble::PauseContenders => {
                let some = self.rng.random_range(0..self.all.len());
                self.all[some].pause_and_go_on();
            }
            Trouble::CutContenders => {
                let host = hosts[self.rng.random_range(0..hosts.len())];
                let from = now();
                self.cut(&Fault::Cut(vec![host], (0..NODES).collect()), TOO_LONG);
                // Until its links are re-established: after a backoff, and after the old messages have timed out.
                let to = now() + LEASE * 2;
                let cut_off = self.all.iter().filter(|contenders| contenders.host == host);
                self.away.extend(cut_off.map(|contenders| Away { process: contenders.number, from, to }));
            }
        }
        *self.fired.entry(trouble).or_default() += 1;
        self.goes_on();
    }

    /// Notes that packets to and from the leader were dropped since `from`. TCP doubles the delay before each
    /// retransmission, so some renewals have arrived after the lease, or will.
    fn are_late(&mut self, from: Duration) {
        let to = now() + LEASE * 2;
        self.away.extend(self.all.iter().map(|all| Away { process: all.number, from, to }));
    }

    /// Waits until each process has had the lock again; if that does not happen, prints the state of all.
    fn goes_on(&mut self) {
        let before: Vec<usize> = self.all.iter().map(|all| all.sections.len()).collect();
        let end = now() + LIMIT;
        loop {
            self.all.iter_mut().for_each(Contenders::read);
            let counts = self.all.iter().map(|all| all.sections.len());
            let stuck: Vec<u32> = counts
                .zip(&before)
                .zip(&self.all)
                .filter(|((count, before), _)| count <= *before)
                .map(|(_, all)| all.number)
                .collect();
            if stuck.is_empty() {
                return;
            }
            if now() >= end {
                let host = self.lab.client_hosts()[0];
                for address in self.lab.addresses() {
                    for words in [&["locks", "lock"][..], &["where", "lock"], &["where", "guarded"]] {
                        let said = self.lab.cli(host, &[words, &["--server", &address]].concat());
                        say(&format!("{address}: {words:?}: {} {}", said.out, said.err));
                    }
                }
                for all in &mut self.all {
                    let (ended, last) = (all.process.try_ended(), all.sections.last());
                    say(&format!(
                        "process {} on host {}, ended: {ended:?}, last {last:?}; {}",
                        all.number,
                        all.host,
                        all.process.output()
                    ));
                }
                panic!("contenders of processes {stuck:?} did not go on at {:?}", now());
            }
            pass(PULSE);
        }
    }

    /// Cuts, waits, and heals; the cut must have dropped packets.
    fn cut(&mut self, fault: &Fault, lasts: Duration) {
        let kept_back = self.lab.suffer(fault, lasts);
        assert!(kept_back > 0, "nothing went where the cut was");
        self.kept_back += kept_back;
    }

    /// Judges everything until now.
    fn judge(&mut self) {
        self.all.iter_mut().for_each(Contenders::read);
        let sections: Vec<Section> = self.all.iter().flat_map(|all| all.sections.iter().cloned()).collect();
        let mut away = self.away.clone();
        away.extend(self.all.iter().flat_map(|all| all.away.iter().copied()));
        let count = |what: fn(&Section) -> bool| sections.iter().filter(|section| what(section)).count();
        let fairness = fairness(&sections, &away);
        let waited = sections.iter().map(|section| section.granted.saturating_sub(section.asked)).max();
        say(&format!(
            "{} sections, {} refused by the store, {} lost; the longest wait {:.3?}; {} saw others wait, {} places of \
             those who were away were over; fired {:?}, {} packets kept back",
            sections.len(),
            count(|section| section.fenced),
            count(|section| section.lost),
            waited.unwrap_or_default(),
            fairness.judged,
            fairness.excused,
            self.fired,
            self.kept_back,
        ));
        let found = violations(&sections);
        assert!(found.is_empty(), "{found:#?}");
        assert!(fairness.found.is_empty(), "{:#?}", fairness.found);
        assert!(fairness.judged > sections.len() / 2, "too few saw others wait");
        assert!(count(|section| section.fenced && section.lost) > 0, "no holder was paused past its lease");
        let missing: Vec<_> = TROUBLES.iter().filter(|trouble| !self.fired.contains_key(trouble)).collect();
        assert!(missing.is_empty(), "never happened: {missing:?}");
    }
}

#[test]
#[ignore = "slow"]
fn sections_under_a_lock_never_overlap_and_are_in_order_despite_faults() {
    let seconds = setting("ROUNDTABLE_LAB_SECONDS").map_or(0, |seconds| seconds.parse().expect("seconds"));
    let Some(mut lab) = Lab::bridge(NODES) else { return };
    lab.up_all(0..NODES, &FLAGS);
    lab.settled();
    let hosts = lab.client_hosts().into_iter().flat_map(|host| std::iter::repeat_n(host, PROCESSES));
    let all: Vec<Contenders> = hosts.map(|host| lab.contend(host, &Plan::quick(&lab))).collect();
    let rng = seeded();
    let mut contest = Contest { lab, rng, all, away: Vec::new(), fired: BTreeMap::new(), kept_back: 0 };
    for contenders in &mut contest.all {
        contenders.goes_on(5);
    }
    for round in 0..rounds(1) {
        say(&format!("round {}", round + 1));
        let begun = now();
        let mut troubles = TROUBLES;
        troubles.shuffle(&mut contest.rng);
        for trouble in troubles {
            contest.one_after_another(trouble);
        }
        while since(begun) < Duration::from_secs(seconds) {
            let trouble = TROUBLES[contest.rng.random_range(0..TROUBLES.len())];
            contest.one_after_another(trouble);
        }
        if round == 0 {
            // The most important case: a holder that is paused within its section.
            for _ in 0..MAX_PAUSES {
                if contest.all.iter().any(|all| all.sections.iter().any(|section| section.fenced)) {
                    break;
                }
                contest.one_after_another(Trouble::PauseContenders);
            }
        }
        contest.judge();
    }
    contest.all.iter_mut().for_each(Contenders::stop);
    contest.judge();
}

/// Tests the judges: without tokens, they must catch holders that are paused past their leases.
#[test]
#[ignore = "slow"]
fn without_tokens_the_judge_finds_the_overlap() {
    let Some(mut lab) = Lab::bridge(1) else { return };
    lab.up(0, &FLAGS);
    lab.settled();
    let [one, other] = lab.client_hosts();
    let stays = Plan::one_that_stays(&lab, Stay::Exactly(LEASE / 2));
    let mut stopped = lab.contend(one, &Plan { fenced: false, ..stays });
    let mut others = lab.contend(other, &Plan { fenced: false, ..Plan::quick(&lab) });
    others.goes_on(1);
    let number = stopped.number;
    let is_inside = || {
        let lock = lab.json(other, &["locks", "lock", "--server", &lab.addresses()[0]])?;
        let request = LockRequest::of(lock["holders"][0]["note"].as_str()?.as_bytes())?;
        (request.process == number).then_some(())
    };
    within(LIMIT, "a holder is stopped within its section", || {
        // Sometimes it has left before it is paused.
        within(LIMIT, "its turn has come", is_inside);
        stopped.pause_and_go_on();
        others.goes_on(1);
        let sections = [&stopped.sections[..], &others.sections].concat();
        violations(&sections).iter().any(|one| one.contains("overlap")).then_some(())
    });
    stopped.stop();
    others.stop();
}

/// Compares grants with writes, on three idle nodes.
#[test]
#[ignore = "long"]
fn the_next_is_granted_in_one_round_trip_and_one_round_of_the_partition() {
    let Some(mut lab) = Lab::bridge(3) else { return };
    lab.up_all(0..3, &FLAGS);
    lab.settled();
    // The lock and its key have one name, and so one partition: a write to the key is one round trip and one round.
    let plan = || Plan {
        key: "lock".to_owned(),
        ..Plan::one_that_stays(&lab, Stay::Exactly(Duration::from_millis(20)))
    };
    let mut all = lab.client_hosts().map(|host| lab.contend(host, &plan()));
    for contenders in &mut all {
        contenders.goes_on(200);
    }
    all.iter_mut().for_each(Contenders::stop);
    let mut sections: Vec<Section> = all.into_iter().flat_map(|all| all.sections).collect();
    sections.sort_by_key(|section| section.token);
    // Only waiters that asked well before the release.
    let waited = |pair: &[Section]| {
        let (before, next) = (&pair[0], &pair[1]);
        (next.asked + Duration::from_millis(5) < before.released)
            .then(|| next.granted.saturating_sub(before.released))
    };
    let mut waits: Vec<Duration> = sections.windows(2).filter_map(waited).collect();
    let mut writes: Vec<Duration> = sections.iter().map(|section| section.wrote_within).collect();
    waits.sort_unstable();
    writes.sort_unstable();
    let (wait, write) = (waits[waits.len() / 2], writes[writes.len() / 2]);
    say(&format!("of {} hand-overs the median took {wait:.3?}, of as many writes {write:.3?}", waits.len()));
    measured("from release to the next grant (median)", wait, write * 3 / 2 + Duration::from_micros(200));
    assert!(violations(&sections).is_empty() && fairness(&sections, &[]).found.is_empty());
}

#[test]
#[ignore = "long"]
fn a_killed_holder_is_followed_within_its_lease_and_a_second() {
    let Some(mut lab) = Lab::bridge(3) else { return };
    lab.up_all(0..3, &FLAGS);
    lab.settled();
    let [one, other] = lab.client_hosts();
    let slowest = (0..rounds(1)).map(|_| {
        let holder = lab.contend(one, &Plan::one_that_stays(&lab, Stay::UntilTheEnd));
        let held = || lab.json(other, &["locks", "lock", "--server", &lab.addresses()[0]]);
        within(LIMIT, "the lock is held", held);
        let mut next = lab.contend(other, &Plan::quick(&lab));
        within(LIMIT, "others wait", || {
            held().and_then(|lock| lock["waiters"].as_array().map(Vec::len)).filter(|waiters| *waiters > 0)
        });
        // Let the holder renew its lease before the kill.
        pass(LEASE / 3);
        let killed = now();
        holder.process.signal(Signal::KILL);
        next.goes_on(1);
        let took = next.sections[0].granted.saturating_sub(killed);
        next.stop();
        took
    });
    let slowest = slowest.max().expect("a round");
    measured("from `kill -9` of a holder to the next grant", slowest, LEASE + AFTER_CRASH);
}

#[test]
#[ignore = "slow"]
fn waiters_keep_their_order_when_the_leader_is_killed() {
    // A claim ends if the failover outlasts its lease. That is a time limit, so only the strict lab sets it.
    let lease = if is_strict() { LEASE } else { LIMIT / 10 };
    let Some(mut lab) = Lab::bridge(NODES) else { return };
    lab.up_all(0..NODES, &FLAGS);
    for _ in 0..rounds(1) {
        lab.settled();
        let leader = lab.leader_of("lock");
        let addresses = lab.addresses();
        let survivor = &addresses[(leader + 1) % NODES];
        let [one, other] = lab.client_hosts();
        // One client holds the lock while the leader dies, and the others queue.
        let stays = |stay| Plan { lease, ..Plan::one_that_stays(&lab, stay) };
        let mut holder = lab.contend(one, &stays(Stay::UntilTheEnd));
        let list = |lab: &Lab| lab.json(one, &["locks", "lock", "--server", survivor]);
        within(LIMIT, "the lock is held", || list(&lab));
        let briefly = || stays(Stay::Exactly(Duration::from_millis(10)));
        let mut waiting: Vec<Contenders> =
            [one, other, one, other].map(|host| lab.contend(host, &briefly())).into_iter().collect();
        let arrivals = |lock: serde_json::Value| -> Option<Vec<u64>> {
            lock["waiters"].as_array()?.iter().map(|waiter| waiter["arrival"].as_u64()).collect()
        };
        let queue = within(LIMIT, "all wait", || {
            list(&lab).and_then(arrivals).filter(|waiters| waiters.len() == waiting.len())
        });
        let killed = now();
        lab.kill(leader);
        within(LIMIT, "another leads", || list(&lab));
        measured("from the kill to an answer of the next leader", since(killed), LEASE / 2);
        holder.stop();
        for contenders in &mut waiting {
            contenders.goes_on(1);
        }
        let first = holder.sections[0].clone();
        assert!(first.granted < killed && !first.lost, "the holder lost its lock: {first:?}");
        let mut served: Vec<Section> = waiting.iter().map(|all| all.sections[0].clone()).collect();
        served.sort_by_key(|section| section.token);
        let order: Vec<u64> = served.iter().filter_map(|one| Some(one.queue.as_ref()?.holder.0)).collect();
        assert_eq!(order, queue, "those who waited were not served in turn");
        let took = served[0].granted.saturating_sub(first.released);
        measured("from release to the next grant, the leader killed meanwhile", took, AFTER_CRASH);
        waiting.iter_mut().for_each(Contenders::stop);
        lab.up(leader, &FLAGS);
    }
}
