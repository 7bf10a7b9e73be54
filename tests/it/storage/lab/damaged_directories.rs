//! Damaged data directories: a file of one node is missing, or every disk of the swarm has corrupted bytes. The nodes
//! report it, and no acknowledged write disappears silently.

use std::fs;
use std::path::{Path, PathBuf};

use rand::RngExt;

use crate::fixtures::checker::Ret;
use crate::fixtures::lab::disk::{files, flip, written};
use crate::fixtures::lab::durable::Standing;
use crate::fixtures::lab::faults::seeded;
use crate::fixtures::lab::judge::History;
use crate::fixtures::lab::load::{Seen, Work, key_name};
use crate::fixtures::lab::{LIMIT, Lab, say, within};

const NODES: usize = 3;
const WRITERS: usize = 16;
/// Operations before and after the fault.
const SOME: usize = 400;

/// The files and directories in a data directory; of those that differ only in their numbers, one is enough.
fn parts(dir: &Path) -> Vec<PathBuf> {
    let mut found: Vec<PathBuf> = Vec::new();
    for entry in fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("an entry").path()) {
        if entry.is_dir() {
            found.extend(parts(&entry));
        }
        if !found.iter().any(|other| entry.extension().is_some() && other.extension() == entry.extension()) {
            found.push(entry);
        }
    }
    found
}

#[test]
#[ignore = "slow"]
fn a_missing_file_is_reported_or_rebuilt() {
    const VICTIM: usize = 1;
    let Some(mut lab) = Lab::durable_swarm(NODES) else { return };
    let standing = Standing::of(&mut lab);
    let host = lab.client_hosts()[0];
    let mut history = History::default();
    let mut load = lab.load(host, &lab.addresses(), WRITERS, Work::Mixed);
    load.goes_on(SOME);
    let away = lab.file("away");
    for part in parts(&lab.data_dir(VICTIM)) {
        lab.stop(VICTIM);
        // The file existed only while the node ran.
        if fs::rename(&part, &away).is_err() {
            lab.up_durable(VICTIM);
            continue;
        }
        lab.up_durable(VICTIM);
        let ended = within(LIMIT, "the node is back, or has ended", || {
            let node = lab.node(VICTIM);
            let is_back = node.output().contains("back in the swarm");
            node.try_ended().map(Some).or(is_back.then_some(None))
        });
        let name = part.strip_prefix(lab.data_dir(VICTIM)).expect("within").display().to_string();
        if let Some(status) = ended {
            let process = lab.nodes.remove(&VICTIM).expect("it ran");
            let output = process.output();
            let is_said = output.contains("nothing was changed") || output.contains("nothing was deleted");
            assert!(!status.success() && is_said, "without {name}: {output}");
            say(&format!("without {name}: {}", output.lines().last().unwrap_or_default()));
            lab.ended.push(process);
            fs::rename(&away, &part).expect("put back");
            lab.up_durable(VICTIM);
        } else {
            say(&format!("without {name}: it goes on"));
            // The node has rebuilt it, so the old file must not come back.
            drop(fs::remove_dir_all(&away).or_else(|_| fs::remove_file(&away)));
        }
        lab.settled();
        load.goes_on(SOME);
    }
    history.add(load.stop());
    let now = Standing::of(&mut lab);
    assert_eq!((&now.swarm, &now.ids, &now.places), (&standing.swarm, &standing.ids, &standing.places));
    lab.kill(VICTIM + 1);
    let read = lab.each_key(host, &lab.addresses(), Work::ReadEachOnce);
    history.assert_correct(&read);
}

/// The highest version of a key that a client saw.
fn highest(history: &[Seen], key: u32) -> Option<u64> {
    let versions = history.iter().filter(|seen| seen.key == key).filter_map(|seen| match &seen.result {
        Ok(Ret::Written(version) | Ret::Entry(Some((_, version)))) => Some(version.0),
        _ => None,
    });
    versions.max()
}

#[test]
#[ignore = "slow"]
fn damage_on_every_disk_is_never_silent() {
    let mut rng = seeded();
    let Some(mut lab) = Lab::durable_swarm(NODES) else { return };
    let host = lab.client_hosts()[0];
    let mut load = lab.load(host, &lab.addresses(), WRITERS, Work::Mixed);
    load.goes_on(4 * SOME);
    drop(load.stop());
    // No operation is in flight: this is what was acknowledged.
    let before = lab.each_key(host, &lab.addresses(), Work::ReadEachOnce);
    for node in 0..NODES {
        lab.stop(node);
        let log = files(&lab.data_dir(node), ".log").pop().expect("a log");
        for _ in 0..8 {
            flip(&log, rng.random_range(0..written(&log)));
        }
    }
    lab.up_all_durable(0..NODES);
    for node in 0..NODES {
        lab.ready(node);
    }
    let (mut served, mut refused) = (0, 0);
    for seen in lab.each_key_or_refusal(host, &lab.addresses(), Work::ReadEachOnce) {
        let known = before.iter().find(|known| known.key == seen.key).expect("every key was read");
        match &seen.result {
            Ok(answer) => {
                assert_eq!(Ok(answer), known.result.as_ref(), "{}", key_name(seen.key));
                served += 1;
            }
            Err(trouble) => {
                assert!(trouble.no_quorum, "{}: {trouble:?}", key_name(seen.key));
                refused += 1;
            }
        }
    }
    say(&format!("{served} keys are served as they were, {refused} are refused"));
    assert!(refused > 0, "nothing was damaged everywhere");
    let said = lab.cli(0, &["recover", "--force", "--abandon-lost"]);
    assert_eq!(said.code, Some(0), "{said:?}");
    lab.settled();
    for seen in lab.each_key(host, &lab.addresses(), Work::WriteEachOnce) {
        if let Ok(Ret::Written(version)) = seen.result {
            assert!(Some(version.0) > highest(&before, seen.key), "{} went back", key_name(seen.key));
        }
    }
}
