//! An upload over a slow link publishes a whole file, or nothing.

use std::fs;

use rustix::process::Signal;

use crate::fixtures::lab::network::Way;
use crate::fixtures::lab::process::Process;
use crate::fixtures::lab::{LIMIT, Lab, within};

const SLOW_KBIT: u32 = 2_000;
const FAST_KBIT: u32 = 1_000_000;
const OLD: &str = "the earlier edition\n";

/// A node with the dataset `dump`, and the host of a client.
fn swarm() -> Option<(Lab, usize)> {
    let lab = Lab::durable_swarm(1)?;
    fs::write(lab.file("old"), OLD).unwrap();
    lab.script(0, r#""$0" dataset put dump old"#);
    let client = lab.client_hosts()[0];
    Some((lab, client))
}

/// Starts a command, and waits until it has sent the first bytes of its input. It can't finish while the link is slow.
fn begin_slowly(lab: &Lab, client: usize, words: &str) -> Process {
    let sent = || lab.network().carried(client, Way::Out);
    lab.network().slow_upload(client, SLOW_KBIT, 100);
    let before = sent();
    let line = format!(r#"exec "$0" {words} --server {}"#, lab.addresses()[0]);
    let mut command = lab.start_script(client, "upload", &line);
    within(LIMIT, "the upload has begun", || {
        assert!(command.try_ended().is_none(), "{words}: {}", command.output());
        (sent() > before + 100_000).then_some(())
    });
    command
}

#[test]
#[ignore = "slow"]
fn a_signal_stops_an_upload_whose_input_has_been_read() {
    let Some((lab, client)) = swarm() else { return };
    // The writer takes all of these blocks at once.
    let (file, _) = lab.lines(3);
    for (signal, code) in [(Signal::INT, 130), (Signal::TERM, 143)] {
        let mut put = begin_slowly(&lab, client, &format!("dataset put dump {file} --replace"));
        put.signal(signal);
        assert_eq!(put.ended(LIMIT).code(), Some(code), "{}", put.output());
        assert!(lab.output_of(0, &["dataset", "get", "dump"]) == OLD);
    }
}

#[test]
#[ignore = "slow"]
fn an_input_that_is_emptied_while_it_is_read_publishes_nothing() {
    let Some((lab, client)) = swarm() else { return };
    let (file, text) = lab.lines(16);
    for words in [
        format!("dataset put dump {file} --replace"),
        format!("dataset put dump - --replace <{file}"),
        format!("sort {file} --output dataset:result"),
        format!("job run word-count --input - --output dataset:result <{file}"),
    ] {
        fs::write(&file, &text).unwrap();
        let mut command = begin_slowly(&lab, client, &words);
        fs::write(&file, "").unwrap();
        lab.network().slow_upload(client, FAST_KBIT, 100);
        assert_eq!(command.ended(LIMIT).code(), Some(1), "{words}: {}", command.output());
        assert!(command.output().contains("changed while it was being read"), "{}", command.output());
        assert!(lab.output_of(0, &["dataset", "get", "dump"]) == OLD);
        assert_eq!(lab.cli(0, &["dataset", "get", "result"]).code, Some(3));
    }
}

#[test]
#[ignore = "slow"]
fn a_log_that_grows_while_it_is_read_is_published() {
    let Some((lab, client)) = swarm() else { return };
    let (file, text) = lab.lines(16);
    let mut put = begin_slowly(&lab, client, &format!("dataset put dump - --replace <{file}"));
    lab.script(0, &format!("echo more >>{file}"));
    lab.network().slow_upload(client, FAST_KBIT, 100);
    assert!(put.ended(LIMIT).success(), "{}", put.output());
    assert!(lab.output_of(0, &["dataset", "get", "dump"]) == text + "more\n");
}
