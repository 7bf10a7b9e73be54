//! Redis clients use all members of a swarm while members crash and come back. What they see is linearizable.
//!
//! The fields of the hash are judged one by one: a command on one field must change no other. Beside that, one client
//! writes a row of keys in pipelines and another by `MSET`, and each look at them must be in order, or whole.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use futures::future::join_all;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use roundtable::Node;
use roundtable::redis::Server;

use crate::fixtures::checker::{Op, Recorder, Ret, Verdict};
use crate::fixtures::redis::{Redis, serve};
use crate::fixtures::swarm::{durable, machine, settled, start, until};

const NAMES: [&str; 3] = ["a", "b", "c"];
const CLIENTS: u32 = 6;
/// Commands that are answered before, during and after each absence of a member.
const SOME: usize = 150;
/// Strings, and as many fields of a hash. The last two of each are counters.
const REGISTERS: u32 = 6;

/// A command on one string or one field, and what the checker calls it.
struct Step {
    register: String,
    words: Vec<String>,
    op: Op,
}

impl Step {
    fn draw(rng: &mut StdRng, unique: &str) -> Self {
        let (number, in_hash) = (rng.random_range(0..REGISTERS), rng.random::<bool>());
        let (prefix, place) = if in_hash {
            ("H", vec!["hash".to_owned(), format!("field{number}")])
        } else {
            ("", vec![format!("string{number}")])
        };
        let is_counter = number >= REGISTERS - 2;
        let (name, value, op) = match rng.random_range(0..10) {
            0..4 => ("GET", None, Op::Get),
            4 => ("DEL", None, Op::Delete),
            // With a fraction, so that the string is read first, and written on the condition that it has not changed.
            5 if is_counter && !in_hash => ("INCRBYFLOAT", Some("1.0"), Op::Increment(1)),
            _ if is_counter => ("INCRBY", Some("1"), Op::Increment(1)),
            _ => ("SET", Some(unique), Op::Put(unique.into())),
        };
        let register = place.join("/");
        let words = [format!("{prefix}{name}")].into_iter().chain(place).chain(value.map(str::to_owned));
        Self { register, words: words.collect(), op }
    }

    /// What the answer says; `Err`: it is an error.
    fn read(&self, answer: String) -> Result<Ret, String> {
        if answer.starts_with('-') {
            return Err(answer);
        }
        let number = || answer.trim_start_matches(':').parse().unwrap();
        Ok(match self.op {
            Op::Get if answer == "$-1" => Ret::Value(None),
            Op::Get => Ret::Value(Some(answer.into_bytes())),
            Op::Delete => Ret::Deleted(answer == ":1"),
            Op::Increment(_) => Ret::Sum(number()),
            _ => Ret::Done,
        })
    }
}

/// Keys of a row.
const ROW: usize = 5;

/// Looks at two rows of keys, all of which get the numbers 1, 2, 3 and so on.
#[derive(Default)]
struct Rows {
    /// After an error, which may leave a gap or a late write, the writer goes on with other keys.
    generation: usize,
    /// For each generation, the last number that was written without an error.
    written: Vec<u32>,
    /// The generation, and the row of the pipelines from its end, then the other one.
    looks: Vec<(usize, Vec<u32>)>,
}

/// What all clients share.
#[derive(Default)]
struct Shared {
    recorder: Recorder,
    /// Where the members answer; one that has crashed refuses connections.
    addresses: Mutex<Vec<String>>,
    answered: AtomicUsize,
    ended: AtomicBool,
    rows: Mutex<Rows>,
}

impl Shared {
    /// Sends commands through one member after the other. A command whose connection breaks may have been carried out.
    async fn client(&self, name: u32, seed: u64) {
        let mut rng = StdRng::seed_from_u64(seed + u64::from(name));
        // After an unknown outcome, a client has a new name.
        let mut name = name;
        let mut member: Option<Redis> = None;
        for number in 0.. {
            if self.ended.load(Ordering::Relaxed) {
                return;
            }
            let Some(connection) = member.as_mut().filter(|_| !rng.random_ratio(1, 20)) else {
                let address = {
                    let addresses = self.addresses.lock().unwrap_or_else(PoisonError::into_inner);
                    addresses[rng.random_range(0..addresses.len())].clone()
                };
                member = Redis::try_connect(&address).await.ok();
                continue;
            };
            let step = Step::draw(&mut rng, &format!("{name}-{number}"));
            let pending = self.recorder.invoke(name, step.register.as_bytes(), step.op.clone());
            let words: Vec<&str> = step.words.iter().map(String::as_str).collect();
            let answer = connection.ask(&words).await;
            match answer.ok_or("-the connection broke".to_owned()).and_then(|answer| step.read(answer)) {
                Ok(ret) => {
                    pending.ok(ret);
                    self.answered.fetch_add(1, Ordering::Relaxed);
                }
                Err(error) if error.starts_with("-CLUSTERDOWN") || error.starts_with("-TRYAGAIN") => {
                    pending.failed();
                }
                Err(error) => {
                    assert!(!error.starts_with("-WRONGTYPE") && !error.contains("not an integer"), "{error}");
                    pending.unknown();
                    name += CLIENTS;
                    member = None;
                }
            }
        }
    }

    /// Sends lines to any member. Returns the numbers in the answers, 0 for an absent key; `None`: something failed.
    async fn numbers(&self, lines: &str, rng: &mut StdRng) -> Option<Vec<u32>> {
        tokio::time::sleep(Duration::from_millis(rng.random_range(1..20))).await;
        let address = {
            let addresses = self.addresses.lock().unwrap();
            addresses[rng.random_range(0..addresses.len())].clone()
        };
        let mut connection = Redis::try_connect(&address).await.ok()?;
        connection.try_send(&format!("{lines}ping\n")).await.ok()?;
        let mut numbers = Vec::new();
        loop {
            match connection.line().await.filter(|line| !line.starts_with('-'))?.as_str() {
                "+PONG" => return Some(numbers),
                "$-1" => numbers.push(0),
                line => numbers.extend(line.parse::<u32>()),
            }
        }
    }

    async fn write_rows(&self, mut rng: StdRng) {
        let (mut generation, mut number) = (0, 1);
        while !self.ended.load(Ordering::Relaxed) {
            let sets: Vec<_> = (0..ROW).map(|key| format!("set p{generation}/{key} {number}\n")).collect();
            let pairs: Vec<_> = (0..ROW).map(|key| format!(" m{generation}/{key} {number}")).collect();
            let lines = format!("{}time\nmset{}\n", sets.concat(), pairs.concat());
            let is_written = self.numbers(&lines, &mut rng).await.is_some();
            let mut rows = self.rows.lock().unwrap();
            rows.written.resize(generation + 1, 0);
            if is_written {
                (rows.written[generation], number) = (number, number + 1);
            } else {
                (generation, number) = (generation + 1, 1);
                rows.generation = generation;
            }
        }
    }

    async fn look_at_rows(&self, mut rng: StdRng) {
        while !self.ended.load(Ordering::Relaxed) {
            let generation = self.rows.lock().unwrap().generation;
            let gets: Vec<_> = (0..ROW).rev().map(|key| format!("get p{generation}/{key}\n")).collect();
            let keys: Vec<_> = (0..ROW).map(|key| format!(" m{generation}/{key}")).collect();
            if let Some(seen) =
                self.numbers(&format!("{}mget{}\n", gets.concat(), keys.concat()), &mut rng).await
            {
                self.rows.lock().unwrap().looks.push((generation, seen));
            }
        }
    }

    fn judge_rows(&self, seed: u64) {
        let rows = self.rows.lock().unwrap();
        assert!(rows.looks.iter().any(|(_, seen)| seen[ROW] > 0), "seed {seed}: no row was seen");
        for (generation, seen) in &rows.looks {
            let (piped, whole) = seen.split_at(ROW);
            assert!(whole.iter().all(|number| *number == whole[0]), "seed {seed}: half of MSET: {seen:?}");
            let is_sound = piped.iter().all(|number| Some(number) <= rows.written.get(*generation));
            assert!(!is_sound || piped.is_sorted(), "seed {seed}: out of order: {seen:?}");
        }
    }

    async fn goes_on(&self) {
        let enough = self.answered.load(Ordering::Relaxed) + SOME;
        let answered = || self.answered.load(Ordering::Relaxed) >= enough;
        until("commands are answered", answered).await;
    }

    fn listen(&self, servers: &[Server]) {
        let addresses = servers.iter().map(|server| server.address().to_string()).collect();
        *self.addresses.lock().unwrap_or_else(PoisonError::into_inner) = addresses;
    }
}

/// Crashes members, one after the other and sometimes all at once, and judges what the clients saw.
async fn judge(crashes: u32, seed: u64) {
    let machine = machine();
    let mut nodes: Vec<Node> = Vec::new();
    for name in NAMES {
        nodes.push(start(durable(&machine, name)).await);
    }
    settled(&nodes.iter().collect::<Vec<_>>(), NAMES.len()).await;
    let mut servers = Vec::new();
    for node in &nodes {
        servers.push(serve(node).await);
    }
    let shared = Shared::default();
    shared.listen(&servers);
    let clients = join_all((0..CLIENTS).map(|name| shared.client(name, seed)));
    let faults = async {
        let mut rng = StdRng::seed_from_u64(seed);
        for crash in 1..=crashes {
            shared.goes_on().await;
            let all = 0..NAMES.len();
            let victims: Vec<usize> =
                if crash.is_multiple_of(5) { all.collect() } else { vec![rng.random_range(all)] };
            // With their ports, in the middle of everything.
            for victim in victims.iter().rev() {
                drop((nodes.remove(*victim), servers.remove(*victim)));
            }
            if !nodes.is_empty() {
                shared.goes_on().await;
            }
            for victim in victims {
                let node = start(durable(&machine, NAMES[victim])).await;
                servers.insert(victim, serve(&node).await);
                nodes.insert(victim, node);
            }
            shared.listen(&servers);
        }
        shared.goes_on().await;
        shared.ended.store(true, Ordering::Relaxed);
    };
    let rng = |number| StdRng::seed_from_u64(seed ^ number);
    tokio::join!(clients, faults, shared.write_rows(rng(1)), shared.look_at_rows(rng(2)));
    shared.judge_rows(seed);
    let history = shared.recorder.history();
    assert!(history.len() > SOME * crashes as usize, "{}", history.len());
    match history.check() {
        Verdict::Linearizable => {}
        Verdict::Violation(counterexample) => panic!("seed {seed}: not linearizable: {counterexample}"),
        Verdict::GaveUp(key) => panic!("seed {seed}: cannot judge {}", key.escape_ascii()),
    }
    for server in servers {
        server.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn what_redis_clients_see_is_linearizable_while_members_crash() {
    judge(2, rand::random()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn what_redis_clients_see_is_linearizable_however_often_members_crash() {
    judge(60, rand::random()).await;
}
