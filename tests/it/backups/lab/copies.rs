//! A swarm beside its restored copy, which has the same name and secret. Each keeps its own tickets.

use std::ops::Range;

use rand::RngExt as _;
use rand::seq::SliceRandom as _;

use crate::fixtures::lab::faults::seeded;
use crate::fixtures::lab::script::secret_file;
use crate::fixtures::lab::{LIMIT, Lab, rounds, within};
use crate::fixtures::releases::Release;

/// Three nodes with data, and a member without.
const ORIGINAL: Range<usize> = 0..4;
const MEMBER: usize = 3;
const COPY: usize = 4;

impl Lab {
    fn up_with_secret(&mut self, node: usize, more: &[&str]) {
        let secret = self.file("secret").display().to_string();
        let weight: &[&str] = if node == MEMBER { &["--weight=0"] } else { &[] };
        self.up_durable_with(
            node,
            &[&["--lan", "--partitions=4", "--secret-file", &secret], weight, more].concat(),
        );
        self.ready(node);
    }

    /// Starts node 0 with a key and the ticket `shop`.
    fn found_shop(&mut self) {
        secret_file(self, "secret");
        self.up_with_secret(0, &["--expect=1"]);
        self.put(0, "order", "soup");
        self.script(0, r#""$0" ticket --rights write --note shop --save shop && "$0" backup all.rtb"#);
    }

    /// The copy takes over while it is cut off from the original.
    fn restore_copy(&mut self, more: &[&str]) {
        let backup = self.file("all.rtb").display().to_string();
        self.cut(&[COPY], &ORIGINAL.collect::<Vec<_>>());
        self.up_with_secret(COPY, &[&["--restore", &backup, "--take-over"], more].concat());
        self.heal();
        self.says(COPY, "a second swarm");
    }

    /// Which of the tests' tickets a node has.
    fn tickets(&self, node: usize) -> Vec<&'static str> {
        let listed = self.output_of(node, &["ticket", "--list"]);
        ["shop", "trainee"].into_iter().filter(|note| listed.contains(note)).collect()
    }
}

#[test]
#[ignore = "slow"]
fn a_swarm_keeps_its_tickets_through_any_outages_during_a_drill() {
    let mut rng = seeded();
    for _ in 0..rounds(1) {
        let Some(mut lab) = Lab::named_machines(5) else { return };
        lab.found_shop();
        (1..MEMBER).for_each(|node| lab.up_with_secret(node, &[]));
        lab.settled();
        lab.up_with_secret(MEMBER, &[]);
        lab.restore_copy(&["--tickets"]);
        let mut drill = ["ticket --rights admin --note trainee", "revoke \"$(cat shop)\"", "secret rotate"];
        drill.shuffle(&mut rng);
        let mut acknowledged = vec!["order".to_owned()];
        for (number, step) in drill.iter().enumerate() {
            lab.heal();
            for node in ORIGINAL {
                match (rng.random_range(0..4), lab.nodes.contains_key(&node)) {
                    (0, true) => lab.kill(node),
                    (1, true) => lab.cut(&[node], &ORIGINAL.filter(|it| *it != node).collect::<Vec<_>>()),
                    (0 | 1, false) => lab.up_with_secret(node, &[]),
                    _ => {}
                }
            }
            lab.script(COPY, &format!(r#""$0" {step}"#));
            let key = format!("order{number}");
            if lab.cli(MEMBER, &["put", &key, "soup", "--timeout", "3s"]).code == Some(0) {
                acknowledged.push(key);
            }
        }

        lab.kill(COPY);
        lab.heal();
        for node in ORIGINAL {
            if !lab.nodes.contains_key(&node) {
                lab.up_with_secret(node, &[]);
            }
        }
        for node in ORIGINAL {
            within(LIMIT, "it is ready", || (lab.cli(node, &["status"]).code == Some(0)).then_some(()));
            assert_eq!(lab.tickets(node), ["shop"]);
            assert!(acknowledged.iter().all(|key| lab.get(node, key) == "soup"));
        }
        assert_eq!(lab.heard("empty data"), lab.heard("this is a second swarm"), "only the copy is told to");
    }
}

#[test]
#[ignore = "slow"]
fn beside_a_released_node_tickets_reach_a_joiner_but_no_other_swarm() {
    let Some(old) = Release::newest().program() else { return };
    let Some(mut lab) = Lab::named_machines(5) else { return };
    lab.programs.insert(0, old);
    lab.found_shop();
    lab.up_with_secret(1, &[]);
    lab.restore_copy(&[]);
    lab.output_of(COPY, &["ticket", "--rights=admin", "--note=trainee"]);
    // After a restart, both sides would send their whole lists before any warning.
    lab.kill(COPY);
    lab.restore_copy(&[]);
    assert_eq!([0, 1, COPY].map(|node| lab.tickets(node)), [["shop"], ["shop"], ["trainee"]]);
    lab.kill(0);
    assert_eq!(lab.tickets(1), ["shop"]);
}
