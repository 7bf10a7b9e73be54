//! Blocks, large values and the log on a link of 4 Mbit/s.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::fixtures::lab::faults::pass;
use crate::fixtures::lab::network::Way;
use crate::fixtures::lab::{LIMIT, Lab, measured, now, say, since, within};

const KBIT: u32 = 4_000;
const MEGABYTE: u64 = 1_000_000;
/// The longest that a small write may take beside a copy, with the ten round trips of its connection.
const WRITE_LIMIT: Duration = Duration::from_millis(2500);

/// Ends the small writes, also after a panic.
struct Done<'a>(&'a AtomicBool);

impl Drop for Done<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Lab {
    /// Lets `copy` move these megabytes through the slow link of a host, while a client there writes small values.
    fn copies(&self, what: &str, (host, way): (usize, Way), megabytes: u64, copy: impl FnOnce()) {
        let (before, started) = (self.network().carried(host, way), now());
        let (done, server) = (AtomicBool::new(false), self.addresses().remove(0));
        let (took, longest) = std::thread::scope(|scope| {
            let writes = scope.spawn(|| {
                let mut longest = Duration::ZERO;
                for key in (0..).take_while(|_| !done.load(Ordering::Relaxed)) {
                    let said = self.cli(host, &["put", &format!("small{key}"), "1", "--server", &server]);
                    assert_eq!(said.code, Some(0), "{said:?}");
                    longest = longest.max(said.took);
                    pass(Duration::from_secs(1));
                }
                longest
            });
            let done = Done(&done);
            copy();
            let took = since(started);
            drop(done);
            (took, writes.join().expect("small writes succeed"))
        });
        let (bytes, carried) = (megabytes * MEGABYTE, self.network().carried(host, way) - before);
        say(&format!("{what}: {carried} bytes for {bytes}"));
        measured(what, took, Duration::from_millis(bytes * 8 * 3 / 2 / u64::from(KBIT)));
        measured(&format!("{what}, the longest small write"), longest, WRITE_LIMIT);
        assert!((bytes / 2..=bytes * 13 / 10).contains(&carried), "{what}: {carried} bytes for {bytes}");
        assert_eq!(self.heard(" dead"), 0, "{what}");
    }

    /// Runs a command that must succeed, as a client of node 0.
    fn succeeds(&self, host: usize, words: &[&str]) -> String {
        let said = self.cli(host, &[words, &["--server", &self.addresses()[0]]].concat());
        assert_eq!(said.code, Some(0), "{words:?}: {}", said.err);
        said.out
    }

    /// Keys in partitions that these nodes lead, and no other.
    fn keys_led_by(&mut self, nodes: &[usize], count: usize) -> Vec<String> {
        let ids: Vec<String> = nodes.iter().map(|node| self.id(*node)).collect();
        let is_theirs = |key: &String| {
            let place = within(LIMIT, "the owner leads", || {
                self.json(0, &["where", key]).filter(|place| place["leader"] == place["owner"])
            });
            ids.iter().any(|id| place["leader"] == **id)
        };
        (0..).map(|key| format!("key{key}")).filter(is_theirs).take(count).collect()
    }
}

#[test]
#[ignore = "long"]
fn a_client_behind_a_slow_link_writes_and_reads_a_dataset() {
    let Some(lab) = Lab::durable_swarm(3) else { return };
    let (client, (file, text)) = (lab.client_hosts()[0], lab.lines(6));
    lab.succeeds(0, &["dataset", "put", "lines", &file]);
    lab.network().slow(client, KBIT, 100);
    lab.network().slow_upload(client, KBIT, 100);
    lab.copies("reading a dataset", (client, Way::In), 6, || {
        assert!(lab.succeeds(client, &["dataset", "get", "lines"]) == text);
    });
    // Each block goes to three nodes.
    lab.copies("writing a dataset", (client, Way::Out), 3 * 6, || {
        lab.succeeds(client, &["dataset", "put", "again", &file]);
    });
    assert!(lab.succeeds(0, &["dataset", "get", "again"]) == text);
}

#[test]
#[ignore = "long"]
fn repair_sends_each_block_once_through_a_slow_link() {
    let Some(mut lab) = Lab::bridge(4) else { return };
    lab.up_all_durable(0..3);
    lab.settled();
    lab.succeeds(0, &["dataset", "put", "lines", &lab.lines(12).0]);
    lab.network().slow(3, KBIT, 100);
    lab.up_durable(3);
    lab.ready(3);
    lab.copies("repair", (3, Way::In), 12, || {
        assert_eq!(lab.cli(2, &["leave"]).code, Some(0));
        lab.each_has_all_blocks(&[&[3]], 12);
    });
    lab.gone(2);
}

#[test]
#[ignore = "long"]
fn large_values_pass_a_slow_link_once() {
    let Some(mut lab) = Lab::durable_swarm(2) else { return };
    let (keys, (file, text)) = (lab.keys_led_by(&[0], 4), lab.lines(1));
    lab.network().slow(1, KBIT, 100);
    // No write has a majority without the slow node.
    lab.copies("replicating large values", (1, Way::In), 4, || {
        for key in &keys {
            assert_eq!(lab.put_file(0, key, file.as_ref()).code, Some(0));
        }
    });
    // That node forwards the requests.
    lab.copies("reading large values", (1, Way::In), 4, || {
        for key in &keys {
            assert!(lab.get(1, key) == text);
        }
    });
    lab.network().fast(1);
    lab.network().slow_upload(1, KBIT, 100);
    lab.copies("writing large values", (1, Way::Out), 4, || {
        for key in &keys {
            assert_eq!(lab.put_file(1, key, file.as_ref()).code, Some(0));
        }
    });
}

#[test]
#[ignore = "long"]
fn a_follower_catches_up_from_the_log_through_a_slow_link() {
    let Some(mut lab) = Lab::durable_swarm(3) else { return };
    let (keys, (file, text)) = (lab.keys_led_by(&[0, 1], 20), lab.lines(1));
    lab.network().slow(2, KBIT, 100);
    lab.copies("catching up", (2, Way::In), 20, || {
        for key in &keys {
            assert_eq!(lab.put_file(0, key, file.as_ref()).code, Some(0));
        }
        for key in &keys {
            within(LIMIT, "the follower has the value", || {
                pass(Duration::from_millis(100));
                (lab.cli(2, &["get", "--stale", key]).out == text).then_some(())
            });
        }
    });
}
