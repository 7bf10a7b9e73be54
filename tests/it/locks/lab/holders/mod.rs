//! Holders come in by all [`ways`] at once, and move money between accounts under the same locks. Meanwhile nodes and
//! holders are killed and paused, packets are lost, and a [`proxy`] delivers abandoned requests late.
//!
//! A section reads two of three accounts, and later overwrites both. Each of these steps also counts up a key, which orders
//! the sections for the [checker](crate::fixtures::checker::locks). A write of a former holder would change the sum.

mod proxy;
mod ways;

use std::io::Read as _;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::sleep;
use std::time::Duration;

use rand::RngExt as _;
use roundtable::Version;
use rustix::process::Signal;

use crate::fixtures::checker::locks::{LockRequest, Section, violations};
use crate::fixtures::entry_point::entry_point;
use crate::fixtures::lab::faults::{Fault, pass, seeded};
use crate::fixtures::lab::process::Process;
use crate::fixtures::lab::{LIMIT, Lab, binary, now, rounds, say, setting, within};
use ways::{Failure, Step, WAYS, Way};

/// The variable with the number of a holder's process, and its way in.
const PLAN: &str = "ROUNDTABLE_TEST_HOLDER";
const NODES: usize = 3;
/// The first shares its partition with its keys.
const LOCKS: [&str; 2] = ["{near}", "far"];
const ACCOUNTS: u32 = 3;
const LEASE: Duration = Duration::from_secs(2);
/// How long a fault lasts: longer than a lease.
const FAULT: Duration = Duration::from_secs(3);
/// Of both ports.
const PASSWORD: &str = "a-password-for-the-lab";

fn account(lock: &str, number: u32) -> String {
    format!("{lock}/account/{}", number % ACCOUNTS)
}

/// Takes a lock, and moves money. `None`: it didn't get the lock.
fn section(way: &mut dyn Way, lock: &str, request: LockRequest) -> Option<Section> {
    let asked = now();
    let token = way.acquire(&String::from_utf8(request.note()).unwrap())?;
    let granted = now();
    let (first, amount) = (rand::random_range(0..ACCOUNTS), rand::random_range(1..100));
    let (from, to, count) = (account(lock, first), account(lock, first + 1), format!("{lock}/steps"));
    let read = way.commit(token, &[Step::Add(&count, 1), Step::Add(&from, 0), Step::Add(&to, 0)]);
    // Now and then, a holder stalls between its read and its write.
    sleep(if request.number % 16 == 1 { FAULT } else { LEASE.mul_f64(rand::random_range(0.0..0.2)) });
    let written = read.clone().and_then(|sums| {
        way.commit(
            token,
            &[Step::Add(&count, 1), Step::Put(&from, sums[1] - amount), Step::Put(&to, sums[2] + amount)],
        )
    });
    let position = |sums: Vec<i64>| Version(sums[0].unsigned_abs());
    Some(Section {
        request,
        token,
        asked,
        granted,
        released: now(),
        lost: !way.release(),
        fenced: written == Err(Failure::NotHeld),
        entered: read.ok().map(position),
        left: written.ok().map(position),
        wrote_within: Duration::ZERO,
        queue: None,
    })
}

/// Not a test by itself: [`Holders`] runs it in other processes. It prints its sections until its input ends.
#[test]
fn holder() {
    let Some(plan) = setting(PLAN) else { return };
    let (process, way): (u32, usize) = serde_json::from_str(&plan).unwrap();
    for (lane, lock) in (0..).zip(LOCKS) {
        std::thread::spawn(move || {
            let mut way = WAYS[way](lock);
            for number in 0..u32::MAX {
                if let Some(section) = section(&mut *way, lock, LockRequest { process, lane, number }) {
                    say(&serde_json::to_string(&section).unwrap());
                }
            }
        });
    }
    drop(std::io::stdin().read_to_end(&mut Vec::new()));
}

/// A process for each way in, and the sections of those that were killed.
struct Holders {
    running: Vec<Process>,
    past: Vec<Section>,
}

fn start_holder(lab: &Lab, way: usize) -> Process {
    static STARTED: AtomicU32 = AtomicU32::new(0);
    let process = STARTED.fetch_add(1, Ordering::Relaxed);
    let mut command = lab.command(lab.client_hosts()[way % 2], &std::env::current_exe().unwrap());
    command.args(entry_point(holder)).env(PLAN, format!("[{process}, {way}]"));
    Process::spawn(command, &lab.file(&format!("holder{process}.log")))
}

fn sections_of(holder: &Process) -> Vec<Section> {
    let output = holder.output();
    assert!(!output.contains("panicked"), "{output}");
    output.lines().filter_map(|line| serde_json::from_str(line.split_once("lab: ")?.1).ok()).collect()
}

impl Holders {
    /// Checks all sections so far, and returns them.
    fn judge(&self) -> Vec<Section> {
        let all: Vec<_> = self.running.iter().flat_map(sections_of).chain(self.past.clone()).collect();
        for (lane, lock) in (0..).zip(LOCKS) {
            let sections: Vec<_> = all.iter().filter(|it| it.request.lane == lane).cloned().collect();
            assert_eq!(violations(&sections), [""; 0], "{lock}");
        }
        all
    }

    /// Waits until money has moved by each way.
    fn go_on(&self) {
        let from = now();
        let has_paid = |holder| sections_of(holder).iter().any(|it| it.left.is_some() && it.released > from);
        within(LIMIT, "all holders go on", || self.running.iter().all(has_paid).then_some(()));
        self.judge();
    }
}

fn start_node(lab: &mut Lab, node: usize) {
    let [data, password] = [&format!("data{node}"), "password"].map(|it| lab.file(it).display().to_string());
    let ports = ["--redis", "0.0.0.0:6379", "--http", "0.0.0.0:7480"];
    let files = ["--data-dir", &data, "--redis-password-file", &password, "--http-token-file", &password];
    lab.up(node, &[&["--lan", "--open", "--partitions", "8"][..], &ports, &files].concat());
}

fn run(rounds: usize) {
    let Some(mut lab) = Lab::bridge(NODES) else { return };
    std::fs::write(lab.file("password"), PASSWORD).unwrap();
    (0..NODES).for_each(|node| start_node(&mut lab, node));
    lab.settled();
    let running = (0..WAYS.len()).map(|way| start_holder(&lab, way)).collect();
    let mut holders = Holders { running, past: Vec::new() };
    holders.go_on();
    let mut rng = seeded();
    for round in 0..rounds {
        let (node, way) = (rng.random_range(0..NODES), rng.random_range(0..WAYS.len()));
        let holder = &mut holders.running[way];
        match round % 4 {
            0 => lab.suffer_while(&Fault::Pause(node), |_| {
                say(&format!("holder {way} is paused"));
                holder.signal(Signal::STOP);
                pass(FAULT);
                holder.signal(Signal::CONT);
            }),
            1 => lab.suffer(&Fault::Lose(vec![node], 33), FAULT),
            2 => lab.suffer_while(&Fault::Kill(node), |lab| {
                say(&format!("holder {way} is killed"));
                holder.kill();
                holders.past.extend(sections_of(holder));
                *holder = start_holder(lab, way);
            }),
            _ => lab.suffer(&Fault::random(&lab, &mut rng), FAULT),
        };
        holders.go_on();
    }
    within(LIMIT, "a late write is refused", || holders.judge().iter().any(|it| it.fenced).then_some(()));
    holders.running.iter_mut().for_each(Process::kill);
    lab.settled();
    for lock in LOCKS {
        // Under the lock, no request that is still under way can move money.
        let mut sum = lab.roundtable(0);
        sum.args(["lock", lock, "--", "sh", "-c", r#"for key; do "$0" incr "$key" 0; done"#, &binary()]);
        sum.args((0..ACCOUNTS).map(|number| account(lock, number)));
        let said = Lab::said(sum);
        let balances: Vec<i64> = said.out.lines().map(|line| line.parse().unwrap()).collect();
        assert_eq!((balances.len(), balances.iter().sum()), (ACCOUNTS as usize, 0_i64), "{lock}: {said:?}");
    }
    say(&format!("{} sections are exclusive", holders.judge().len()));
}

#[test]
#[ignore = "slow"]
fn no_lock_is_held_twice_whichever_way_its_holders_come() {
    run(rounds(3));
}

#[test]
#[ignore = "long"]
fn no_lock_is_held_twice_in_many_rounds_of_faults() {
    run(rounds(120));
}
