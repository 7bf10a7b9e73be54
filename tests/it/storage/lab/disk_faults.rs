//! Disks that fail, are slow, or corrupt data: a node reports it, serves nothing wrong, and has in the end
//! every acknowledged write.
//!
//! A few lines of C between a node and the C library simulate failing and slow disks; without a C compiler,
//! the tests that need them are skipped.

use std::ffi::OsString;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;
use std::time::Duration;

use rand::RngExt;

use crate::fixtures::checker::Op;
use crate::fixtures::lab::disk::{files, flip, middle, records, written};
use crate::fixtures::lab::durable::Standing;
use crate::fixtures::lab::faults::seeded;
use crate::fixtures::lab::judge::History;
use crate::fixtures::lab::load::{Seen, Work};
use crate::fixtures::lab::{LIMIT, Lab, measured, now, rounds, say, since, within};

const NODES: usize = 3;
const WRITERS: usize = 16;
/// Operations before and after the fault.
const SOME: usize = 600;
/// How much longer a sync takes on a slow disk.
const SLOW_SYNC: Duration = Duration::from_millis(300);

/// Makes the disk of a node fail.
#[derive(Debug)]
struct Faults {
    library: PathBuf,
}

impl Faults {
    /// Compiles the library that goes between a node and the C library; `None` if that is not possible here.
    fn compile(lab: &Lab) -> Option<Self> {
        lab.shared_library("storage/lab/disk_faults.c").map(|library| Self { library })
    }

    /// Puts the library between a node, which has not started yet, and its disk.
    fn between(&self, lab: &mut Lab, node: usize) {
        let set = [
            ("LD_PRELOAD", OsString::from(&self.library)),
            ("ROUNDTABLE_FAULT", Self::file(lab, node).into()),
            ("ROUNDTABLE_FAULT_DIR", lab.data_dir(node).into()),
        ];
        lab.environment.insert(node, set.to_vec());
    }

    fn file(lab: &Lab, node: usize) -> PathBuf {
        lab.file(&format!("fault{node}"))
    }

    /// Sets the fault of a node from now on.
    fn set(lab: &Lab, node: usize, fault: &str) {
        // Renamed, so that a node never reads half of it.
        let unfinished = lab.file("fault.tmp");
        fs::write(&unfinished, fault).expect("a file");
        fs::rename(unfinished, Self::file(lab, node)).expect("renamed");
    }

    /// A swarm whose nodes all have such disks.
    fn swarm() -> Option<Lab> {
        let mut lab = Lab::bridge(NODES)?;
        let faults = Self::compile(&lab)?;
        for node in 0..NODES {
            faults.between(&mut lab, node);
            lab.up_durable(node);
        }
        lab.settled();
        Some(lab)
    }
}

/// Checks that nothing is lost, also when a node other than the troubled one is gone.
fn assert_whole(lab: &mut Lab, standing: &Standing, history: &History, troubled: usize) {
    let host = lab.client_hosts()[0];
    let with = Standing::of(lab);
    assert_eq!((&with.swarm, &with.ids, &with.places), (&standing.swarm, &standing.ids, &standing.places));
    let mut read = lab.each_key(host, &lab.addresses(), Work::ReadEachOnce);
    history.assert_nothing_lost(&read);
    lab.kill((troubled + 1) % NODES);
    let again = lab.each_key(host, &lab.addresses(), Work::ReadEachOnce);
    history.assert_nothing_lost(&again);
    read.extend(again);
    history.assert_linearizable(&read);
}

#[test]
#[ignore = "slow"]
fn a_node_whose_disk_fails_to_sync_ends_and_the_others_go_on() {
    let Some(mut lab) = Faults::swarm() else { return };
    let standing = Standing::of(&mut lab);
    let mut history = History::default();
    let mut load = lab.load(lab.client_hosts()[0], &lab.addresses(), WRITERS, Work::Mixed);
    load.goes_on(SOME);
    let failed = now();
    Faults::set(&lab, 1, "sync-fails");
    let why = lab.says(1, "the disk failed");
    let mut process = lab.nodes.remove(&1).expect("it runs");
    let status = process.ended(LIMIT);
    let output = process.output();
    lab.ended.push(process);
    say(&format!("it ended ({status}) {:.2?} after its disk failed: {why}", since(failed)));
    assert_eq!(status.code(), Some(1));
    assert!(output.contains("Start the node again with the same --data-dir"), "{output}");
    load.goes_on(SOME);
    Faults::set(&lab, 1, "");
    lab.up_durable(1);
    lab.settled();
    load.goes_on(SOME);
    history.add(load.stop());
    say(&format!("{} operations; errors {:?}", history.len(), history.errors()));
    history.assert_no_error();
    assert_eq!(lab.heard("are rebuilt"), 0);
    assert_whole(&mut lab, &standing, &history, 1);
}

#[test]
#[ignore = "slow"]
fn others_lead_while_a_disk_hangs_and_every_report_says_so() {
    let mut lab = Lab::this_machine();
    let Some(faults) = Faults::compile(&lab) else { return };
    faults.between(&mut lab, 0);
    for node in 0..NODES {
        // A node owns at most 3 of 7 partitions, so each owns one.
        lab.up_durable_with(node, &["--partitions", "7", "--http", "127.0.0.1:0"]);
        lab.ready(node);
    }
    let id = lab.id(0);
    let line = lab.says(0, "http://");
    let address =
        line.split("http://").nth(1).and_then(|rest| rest.split(['/', ' ']).next()).expect("an address");
    let get = |path: &str| {
        let (mut stream, mut answer) = (TcpStream::connect(address).expect("a port"), String::new());
        write!(stream, "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").expect("sent");
        stream.read_to_string(&mut answer).expect("an answer");
        answer
    };
    let leads = |lab: &Lab| {
        let status = lab.cli(0, &["status", &id, "--format", "json"]).out;
        serde_json::from_str::<serde_json::Value>(&status).ok()?["leads"].as_u64()
    };
    let is_healthy = |lab: &Lab| {
        let is_reported =
            get("/metrics").contains("\nroundtable_node_may_stop 1\n") && get("/readyz").contains(" 200 ");
        (is_reported && leads(lab)? > 0).then_some(())
    };
    within(LIMIT, "the swarm is healthy", || is_healthy(&lab));

    Faults::set(&lab, 0, "sync-hangs");
    let hung = now();
    lab.put(1, "first", "meets the disk");
    within(LIMIT, "others lead", || (leads(&lab)? == 0).then_some(()));
    measured("others lead when a disk hangs", since(hung), Duration::from_secs(3));
    lab.says(0, "the disk hangs");
    let ready = get("/readyz");
    assert!(ready.contains(" 503 ") && ready.contains("hangs"), "{ready}");
    assert!(get("/metrics").contains("\nroundtable_node_may_stop 0\n"));
    let status = lab.cli(0, &["status", &id]);
    assert_eq!(status.code, Some(5));
    assert!(status.out.contains("HANGS") && status.out.contains("do not stop a node now"), "{status:?}");
    lab.writes_and_reads(0, "value");

    Faults::set(&lab, 0, "");
    lab.says(0, "the disk responds again");
    within(LIMIT, "the swarm is healthy again", || {
        // The disk may count as slow by now, and only fast syncs end that.
        lab.put(1, "first", "again");
        is_healthy(&lab)
    });
}

#[test]
#[ignore = "slow"]
fn partitions_elect_leaders_although_a_needed_disk_is_very_slow() {
    let Some(mut lab) = Faults::swarm() else { return };
    Faults::set(&lab, 2, "sync-slow 1200");
    lab.kill(1);
    let killed = now();
    within(LIMIT, "all partitions have leaders", || {
        (lab.json(0, &["status"])?["without_quorum"] == 0 && lab.json(0, &["members"])?["alive"] == 2)
            .then_some(())
    });
    say(&format!("elections beside a slow disk took {:.1?}", since(killed)));
    lab.output_of(0, &["put", "key", "value", "--timeout", "60s"]);
}

#[test]
#[ignore = "slow"]
fn a_stop_keeps_stale_reads_and_ends_even_if_the_disk_hangs() {
    let Some(mut lab) = Faults::swarm() else { return };
    for number in 0..8 {
        lab.put(0, &format!("key{number}"), "value");
    }
    let shows_all = |lab: &Lab, node| lab.cli(node, &["scan", "key", "--stale", "--count"]).out.trim() == "8";
    within(LIMIT, "it shows all keys", || shows_all(&lab, 2).then_some(()));
    Faults::set(&lab, 0, "sync-hangs");
    for node in (0..NODES).rev() {
        lab.stop(node);
    }
    assert_eq!(lab.heard("stops without its last writes"), 1);
    Faults::set(&lab, 0, "");
    lab.up_durable(2);
    lab.ready(2);
    assert!(shows_all(&lab, 2));
    lab.up_durable(0);
    lab.ready(0);
    within(LIMIT, "two have a quorum", || (lab.cli(0, &["get", "key7"]).out.trim() == "value").then_some(()));
    assert_eq!(lab.heard("are rebuilt"), 0);
}

#[test]
#[ignore = "slow"]
fn slow_disks_make_writes_slow_and_reads_hardly() {
    let Some(lab) = Faults::swarm() else { return };
    let mut history = History::default();
    let host = lab.client_hosts()[0];
    let mut load = lab.load(host, &lab.addresses(), WRITERS, Work::Mixed);
    load.goes_on(SOME);
    for node in 0..NODES {
        Faults::set(&lab, node, &format!("sync-slow {}", SLOW_SYNC.as_millis()));
    }
    let slow = now();
    load.goes_on(SOME);
    let seen = load.stop();
    let median = |reads: bool| {
        let of_kind = |seen: &&Seen| seen.invoked > slow && (seen.op == Op::Get) == reads;
        let mut took: Vec<Duration> = seen.iter().filter(of_kind).map(Seen::took).collect();
        took.sort_unstable();
        took.get(took.len() / 2).copied().unwrap_or_default()
    };
    let (reads, writes) = (median(true), median(false));
    history.add(seen.clone());
    say(&format!(
        "syncs that take {SLOW_SYNC:?} more: half of the writes took less than {writes:.3?}, half of the reads less \
         than {reads:.3?}; errors {:?}",
        history.errors()
    ));
    history.assert_no_error();
    assert!(writes >= SLOW_SYNC, "a write was acknowledged before it was on any two disks");
    assert!(reads < writes / 2, "reads wait for the disk");
    let at_the_end = lab.each_key(host, &lab.addresses(), Work::ReadEachOnce);
    history.assert_correct(&at_the_end);
}

#[test]
#[ignore = "slow"]
fn a_write_torn_by_the_end_of_the_process_costs_nothing() {
    let Some(mut lab) = Faults::swarm() else { return };
    let standing = Standing::of(&mut lab);
    let mut history = History::default();
    let mut load = lab.load(lab.client_hosts()[0], &lab.addresses(), WRITERS, Work::Mixed);
    for node in 0..NODES {
        load.goes_on(SOME);
        Faults::set(&lab, node, "write-tears");
        let mut process = lab.nodes.remove(&node).expect("it runs");
        let status = process.ended(LIMIT);
        lab.ended.push(process);
        assert_eq!(status.code(), None, "it was killed in the middle of a write");
        Faults::set(&lab, node, "");
        lab.up_durable(node);
        lab.settled();
    }
    load.goes_on(SOME);
    history.add(load.stop());
    say(&format!(
        "{NODES} writes torn; records cut off {}; {} operations; errors {:?}",
        lab.heard("was not finished and is cut off"),
        history.len(),
        history.errors()
    ));
    // After three crashes in a row, a client that has not reconnected to the first node may see errors for a
    // moment. What counts is that nothing was lost.
    assert_eq!(lab.heard("are rebuilt"), 0);
    assert_whole(&mut lab, &standing, &history, 1);
}

/// Damages the files of a stopped node, and starts it again.
fn damaged(damage: impl Fn(&Lab, usize)) {
    const VICTIM: usize = 1;
    let Some(mut lab) = Lab::durable_swarm(NODES) else { return };
    let standing = Standing::of(&mut lab);
    let mut history = History::default();
    let mut load = lab.load(lab.client_hosts()[0], &lab.addresses(), WRITERS, Work::Mixed);
    load.goes_on(SOME);
    lab.stop(VICTIM);
    damage(&lab, VICTIM);
    let started = now();
    lab.up_durable(VICTIM);
    let found = lab.says(VICTIM, "disk: ");
    let lost = lab.says(VICTIM, "are rebuilt from the other replicas");
    say(&format!("{found}; {lost}"));
    lab.settled();
    let id = lab.id(VICTIM);
    within(LIMIT, "no replica is damaged any more", || {
        let status = lab.json(VICTIM, &["status", &id])?;
        let replicas = status["replicas"].as_array()?;
        replicas
            .iter()
            .all(|replica| replica["damaged"] == false && replica["has_quorum"] == true)
            .then_some(())
    });
    say(&format!("healed {:.2?} after its start", since(started)));
    load.goes_on(SOME);
    history.add(load.stop());
    history.assert_no_error();
    assert_whole(&mut lab, &standing, &history, VICTIM);
}

#[test]
#[ignore = "slow"]
fn a_byte_changed_in_the_middle_of_a_log_is_noticed_and_healed() {
    damaged(|lab, node| {
        let log = files(&lab.data_dir(node), ".log").pop().expect("a log");
        flip(&log, middle(&log));
    });
}

#[test]
#[ignore = "slow"]
fn a_byte_changed_anywhere_in_a_log_is_never_served() {
    let mut rng = seeded();
    let Some(mut lab) = Lab::durable_swarm(NODES) else { return };
    let standing = Standing::of(&mut lab);
    let host = lab.client_hosts()[0];
    let mut history = History::default();
    let (mut healed, mut harmless) = (0, 0);
    for _ in 0..rounds(2) {
        let victim = rng.random_range(0..NODES);
        let mut load = lab.load(host, &lab.addresses(), WRITERS, Work::Mixed);
        load.goes_on(SOME);
        lab.stop(victim);
        let log = files(&lab.data_dir(victim), ".log").pop().expect("a log");
        let at = rng.random_range(0..written(&log));
        say(&format!("byte {at} of the log of node {victim} is changed"));
        flip(&log, at);
        let before = lab.heard("are rebuilt");
        lab.up_durable(victim);
        lab.settled();
        if lab.heard("are rebuilt") > before {
            healed += 1;
        } else {
            // The byte is stored twice, or belongs to a summary of records that are all there.
            harmless += 1;
        }
        load.goes_on(SOME);
        history.add(load.stop());
        history.assert_no_error();
        let now = Standing::of(&mut lab);
        assert_eq!((&now.ids, &now.places), (&standing.ids, &standing.places));
        history.assert_nothing_lost(&lab.each_key(host, &lab.addresses(), Work::ReadEachOnce));
    }
    say(&format!("bytes changed: {healed} cost something that was healed, {harmless} nothing"));
    assert_whole(&mut lab, &standing, &history, 1);
}

#[test]
#[ignore = "slow"]
fn a_lost_snapshot_is_noticed_and_healed() {
    damaged(|lab, node| {
        let states = files(&lab.data_dir(node), ".state");
        fs::remove_file(states.first().expect("a state")).expect("removed");
    });
}

#[test]
#[ignore = "slow"]
fn a_log_cut_in_its_last_record_starts_as_if_nothing_was() {
    let Some(mut lab) = Lab::durable_swarm(NODES) else { return };
    let standing = Standing::of(&mut lab);
    let mut history = History::default();
    let load = {
        let mut load = lab.load(lab.client_hosts()[0], &lab.addresses(), WRITERS, Work::Mixed);
        load.goes_on(SOME);
        load
    };
    history.add(load.stop());
    // At rest, the last record only confirms that all records before it were written.
    let id = lab.id(1);
    let length = |lab: &Lab| lab.json(1, &["status", &id])?["storage"]["log_bytes"].as_u64();
    let mut before = (length(&lab), now());
    within(LIMIT, "the store is at rest", || {
        let bytes = Some(length(&lab)?);
        if bytes != before.0 {
            before = (bytes, now());
        }
        // The commit indexes follow within 5 s.
        (since(before.1) > Duration::from_secs(6)).then_some(())
    });
    lab.kill(1);
    let log = files(&lab.data_dir(1), ".log").pop().expect("a log");
    let records = records(&log);
    let [.., last, proof] = &records[..] else { panic!("too few: {records:?}") };
    // Unless the last record ends at the end of a block.
    let gap = proof.begin > last.end;
    let end = written(&log);
    fs::File::options().write(true).open(&log).expect("a log").set_len(end - 3).expect("cut");
    lab.up_durable(1);
    standing.assert_unchanged(&mut lab);
    let told = lab.heard("disk: ");
    assert_eq!(told, usize::from(!gap), "behind a gap a proof that was cut off is nothing to tell");
    assert_whole(&mut lab, &standing, &history, 1);
}
