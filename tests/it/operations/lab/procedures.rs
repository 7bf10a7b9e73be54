//! The procedures of `operations.md`, `backup.md` and `swarms.md`, on five nodes of which none holds
//! everything. The procedures of `upgrading.md` that replace or remove nodes are in `replacing_machines.rs`.

use std::fs;
use std::ops::Range;

use crate::fixtures::lab::script::secret_file;
use crate::fixtures::lab::{LIMIT, Lab, within};

const FLAGS: [&str; 4] = ["--lan", "--open", "--partitions", "16"];
/// Enough for each partition.
const KEYS: usize = 200;
const FIVE: Range<usize> = 0..5;

impl Lab {
    /// Five nodes with keys that begin with `key`, and further machines.
    fn five_of(machines: usize) -> Option<Self> {
        let mut lab = Self::named_machines(machines)?;
        lab.up_all_durable_with(FIVE, &FLAGS);
        lab.settled();
        lab.import_keys(0, "key");
        Some(lab)
    }

    fn import_keys(&self, host: usize, prefix: &str) {
        let lines = format!(r#"seq {KEYS} | sed 's/.*/{{"key":"{prefix}&","value":"v"}}/'"#);
        self.script(host, &format!(r#"{lines} | "$0" import - --timeout 60s"#));
    }

    fn assert_keys(&self, host: usize, prefix: &str) {
        let count = self.output_of(host, &["scan", prefix, "--count", "--timeout", "60s"]);
        assert_eq!(count.trim(), KEYS.to_string(), "{prefix}");
    }

    fn replicas_are_equal(&self) {
        within(LIMIT, "the replicas are equal", || self.json(0, &["verify"]).filter(|it| it["equal"] == 16));
    }

    /// Kills node 4, and one that shares a partition with it. Returns that one.
    fn lose_a_majority(&mut self) -> usize {
        let (places, ids) = (self.places(), self.ids());
        let shares = |other: &usize| {
            places.iter().any(|((node, _), voters)| *node == 4 && voters.contains(&ids[other]))
        };
        let other = (1..4).find(shares).expect("a partition has three voters");
        self.kill(4);
        self.kill(other);
        other
    }

    fn erase_disks(&mut self, nodes: Range<usize>) {
        for node in nodes {
            self.kill(node);
            fs::remove_dir_all(self.data_dir(node)).expect("a directory");
            fs::remove_dir_all(self.home(node)).expect("a directory");
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_lost_majority_comes_back_on_another_machine_or_is_recovered() {
    let Some(mut lab) = Lab::five_of(6) else { return };
    lab.replicas_are_equal();
    let other = lab.lose_a_majority();
    lab.script(0, r#""$0" backup --stale left.rtb"#);
    assert_eq!(lab.script(0, r#""$0" export --from left.rtb"#).lines().count(), KEYS);
    let survey = lab.cli(0, &["recover"]);
    assert!(survey.code == Some(5) && survey.err.contains("nothing was changed"), "{survey:?}");

    fs::rename(lab.data_dir(4), lab.data_dir(5)).expect("the disk moves");
    lab.up_durable_with(5, &FLAGS);
    within(LIMIT, "each partition serves", || lab.json(0, &["scan", "--count"]));
    lab.assert_keys(0, "key");

    lab.kill(5);
    lab.output_of(0, &["recover", "--force"]);
    lab.assert_keys(0, "key");
    lab.output_of(0, &["recover", "--skip-lock-delay"]);
    lab.output_of(0, &["lock", "nightly", "--wait", "0s", "--", "true"]);
    lab.import_keys(0, "later");

    for node in [other, 5] {
        lab.up_durable_with(node, &FLAGS);
    }
    lab.settled();
    lab.replicas_are_equal();
    lab.assert_keys(other, "key");
    lab.assert_keys(other, "later");
}

#[test]
#[ignore = "long"]
fn a_backup_comes_back_in_part_into_a_new_swarm_and_as_a_new_swarm() {
    let Some(mut lab) = Lab::five_of(5) else { return };
    let (file, lines) = lab.lines(2);
    lab.output_of(0, &["dataset", "put", "lines", &file]);
    let backup = lab.file("monday.rtb").display().to_string();
    lab.output_of(0, &["backup", &backup]);
    let has_all = |lab: &Lab| {
        lab.assert_keys(4, "key");
        assert!(lab.output_of(4, &["dataset", "get", "lines"]) == lines);
    };

    lab.output_of(0, &["del", "--prefix", "key1"]);
    lab.put(0, "key10", "newer");
    lab.script(0, r#""$0" export key1 --from monday.rtb | "$0" import - --if-absent"#);
    assert_eq!(lab.get(4, "key10"), "newer");
    has_all(&lab);

    lab.erase_disks(FIVE);
    lab.up_all_durable_with(FIVE, &FLAGS);
    lab.settled();
    lab.output_of(0, &["restore", &backup, "--take-over"]);
    has_all(&lab);

    lab.erase_disks(FIVE);
    lab.up_durable_with(0, &[&FLAGS[..], &["--restore", &backup, "--take-over"]].concat());
    lab.ready(0);
    lab.up_all_durable_with(1..5, &FLAGS);
    lab.settled();
    lab.replicas_are_equal();
    lab.output_of(0, &["leave"]);
    has_all(&lab);
}

#[test]
#[ignore = "slow"]
fn a_backup_is_restored_beside_a_survivor_and_a_member_without_data() {
    let (survivor, member, new) = (2, 3, 4);
    let Some(mut lab) = Lab::named_machines(5) else { return };
    lab.up_all_durable_with(0..3, &FLAGS);
    lab.settled();
    lab.up_ready(member, &[&FLAGS[..], &["--weight", "0"]].concat());
    lab.put(0, "order", "soup");
    let backup = lab.file("monday.rtb").display().to_string();
    lab.output_of(0, &["backup", &backup]);
    let restoring = [&FLAGS[..], &["--restore", &backup, "--take-over"]].concat();
    lab.put(0, "order", "salad");

    // A copy takes over by mistake, while it is cut off.
    lab.cut(&[new], &[0, 1, survivor, member]);
    lab.up_durable_with(new, &restoring);
    lab.ready(new);
    lab.heal();
    lab.says(member, "a second swarm");
    assert_eq!(lab.get(member, "order"), "salad");
    lab.erase_disks(new..new + 1);

    lab.erase_disks(0..survivor);
    lab.up_durable_with(0, &restoring);
    lab.says(survivor, "`roundtable import FILE`");
    lab.says(member, "Restart this node with --weight 0 --join");
    lab.up_durable_with(new, &FLAGS);
    assert_eq!(lab.swarm(member), lab.swarm(survivor));
    lab.kill(member);
    lab.up(member, &[&FLAGS[..], &["--weight", "0", "--join", &lab.addresses()[0]]].concat());
    for host in [0, member, new] {
        within(LIMIT, "it serves the backup", || {
            (lab.cli(host, &["get", "order"]).out == "soup").then_some(())
        });
    }
    within(LIMIT, "the restored node is ready", || (lab.cli(0, &["status"]).code == Some(0)).then_some(()));
    assert!(lab.cli(survivor, &["status"]).out.contains("backup --stale"));
    let saved = lab.script(survivor, r#""$0" backup --stale left.rtb >&2; "$0" export --from left.rtb"#);
    assert!(saved.contains("salad"), "{saved}");

    assert_eq!(lab.cli(0, &["lock", "it", "--lease", "1h", "--wait", "1s", "--", "true"]).code, Some(8));
    for command in ["status", "doctor", "locks"] {
        let said = lab.cli(0, &[command]);
        assert!((said.out + &said.err).contains("--skip-lock-delay"), "{command}");
    }
}

#[test]
#[ignore = "long"]
fn directories_that_were_set_aside_are_a_swarm_again() {
    let Some(mut lab) = Lab::named_machines(5) else { return };
    let up_all = |lab: &mut Lab, more: &[&str]| {
        FIVE.for_each(|node| lab.up_with(node, &[&FLAGS, more].concat()));
        lab.settled();
    };
    up_all(&mut lab, &[]);
    lab.import_keys(0, "key");
    lab.kill_all();
    up_all(&mut lab, &["--new"]);
    assert_eq!(lab.cli(0, &["get", "key1"]).code, Some(3));
    lab.kill_all();

    for node in FIVE {
        let kept = lab.home(node).join("1.kept").display().to_string();
        lab.up_with(node, &[&FLAGS[..], &["--data-dir", &kept]].concat());
    }
    FIVE.for_each(|node| lab.use_swarm_of(node));
    lab.settled();
    lab.assert_keys(0, "key");
}

#[test]
#[ignore = "long"]
fn replicas_that_were_set_aside_are_a_swarm_again() {
    let Some(mut lab) = Lab::five_of(5) else { return };
    let (file, lines) = lab.lines(2);
    lab.output_of(0, &["dataset", "put", "lines", &file]);
    let swarm = |lab: &Lab| lab.script(0, "ls data0 | grep -xE '[0-9a-f]{32}'").trim().to_owned();
    let restart_after = |lab: &mut Lab, steps: &str| {
        lab.kill_all();
        for node in FIVE {
            lab.script(0, &format!("set -e; cd data{node}; {steps}"));
        }
        lab.up_all_durable_with(FIVE, &FLAGS);
        FIVE.for_each(|node| lab.use_swarm_of(node));
        lab.settled();
    };
    let switch = |from: &str, to: &str| {
        format!(
            "mv swarm node {from}; mv {to}.kept/swarm {to}.kept/node .
             if [ -e {to}.kept/blocks ]; then mv {to}.kept/blocks blocks/{to}; fi
             mv {to}.kept {to}"
        )
    };

    // A node that crashes while it sets its swarm aside has got this far.
    let first = swarm(&lab);
    restart_after(&mut lab, &format!("mv swarm {first}"));
    assert_eq!(lab.cli(0, &["get", "key1"]).code, Some(3));
    lab.import_keys(0, "second");
    let second = swarm(&lab);

    restart_after(&mut lab, &switch(&second, &first));
    lab.assert_keys(4, "key");
    assert!(lab.output_of(4, &["dataset", "get", "lines"]) == lines);
    restart_after(&mut lab, &switch(&first, &second));
    lab.assert_keys(4, "second");
}

#[test]
#[ignore = "long"]
fn full_nodes_take_writes_again_after_deletes_with_another_node_and_with_a_higher_limit() {
    let Some(mut lab) = Lab::named_machines(6) else { return };
    let limited = |limit: &'static str| [&FLAGS[..], &["--memory-limit", limit]].concat();
    lab.up_all_durable_with(FIVE, &limited("32MiB"));
    lab.settled();
    let value = lab.file("value");
    fs::write(&value, vec![b'7'; 250_000]).expect("a file");
    let put = |lab: &Lab, number: usize| lab.put_file(0, &format!("large/{number}"), &value);
    // Returns the number of the first value that doesn't fit.
    let fill = |lab: &Lab, first: usize| {
        let refused =
            (first..first + 1000).map(|it| (it, put(lab, it))).find(|(_, said)| said.code != Some(0));
        let (number, said) = refused.expect("not all fit");
        assert!(said.err.contains("memory full"), "{said:?}");
        number
    };
    let fits = |lab: &Lab, number: usize, why: &str| {
        within(LIMIT, why, || (put(lab, number).code == Some(0)).then_some(()));
    };

    let refused = fill(&lab, 0);
    lab.output_of(0, &["del", "--prefix", "large/"]);
    fits(&lab, refused, "deletes make room");

    let refused = fill(&lab, 0);
    lab.up_durable_with(5, &limited("128MiB"));
    fits(&lab, refused, "another node makes room");
    lab.settled();

    let refused = fill(&lab, refused);
    for node in 0..6 {
        lab.output_of(node, &["stop", "--when-safe"]);
        lab.gone(node);
        lab.up_durable_with(node, &limited("512MiB"));
        lab.ready(node);
    }
    fits(&lab, refused, "a higher limit makes room");
    for number in 0..=refused {
        assert_eq!(lab.get(0, &format!("large/{number}")).len(), 250_000, "{number}");
    }
}

#[test]
#[ignore = "long"]
fn a_second_swarm_of_one_name_joins_the_first_with_its_keys() {
    let Some(mut lab) = Lab::named_machines(9) else { return };
    let secret = secret_file(&lab, "secret");
    let flags = ["--lan", "--partitions", "16", "--secret-file", &secret];
    for (nodes, prefix) in [(FIVE, "first"), (5..9, "second")] {
        lab.up_all_durable_with(nodes.clone(), &flags);
        lab.settled();
        lab.import_keys(nodes.start, prefix);
        lab.put(nodes.start, "both", prefix);
        lab.kill_all();
    }
    lab.up_all_durable_with(0..9, &flags);
    lab.says(5, "this is a second swarm");

    lab.script(5, r#""$0" export --timeout 60s > second.jsonl"#);
    lab.erase_disks(5..9);
    lab.up_all_durable_with(5..9, &flags);
    lab.settled();
    lab.script(5, r#""$0" import second.jsonl --if-absent"#);
    lab.assert_keys(8, "first");
    lab.assert_keys(0, "second");
    assert_eq!(lab.get(8, "both"), "first");
    within(LIMIT, "the warning ends", || {
        lab.json(0, &["status"])?["rivals"].as_array()?.is_empty().then_some(())
    });
}

#[test]
#[ignore = "long"]
fn the_copy_of_a_directory_joins_as_an_empty_one() {
    let Some(mut lab) = Lab::five_of(6) else { return };
    lab.stop(4);
    lab.script(0, "cp -a data4 data5");
    lab.up_durable_with(4, &FLAGS);
    lab.settled();
    lab.up_durable_with(5, &FLAGS);
    lab.says(5, "a data directory was copied");

    lab.erase_disks(5..6);
    lab.up_durable_with(5, &FLAGS);
    lab.settled();
    lab.replicas_are_equal();
    lab.assert_keys(5, "key");
}

#[test]
#[ignore = "slow"]
fn a_node_leaves_with_its_blocks_while_another_is_awaited_after_a_night() {
    let Some(mut lab) = Lab::five_of(5) else { return };
    let (file, text) = lab.lines(8);
    lab.output_of(0, &["dataset", "put", "archive", &file]);
    lab.kill_all();
    lab.up_all_durable_with(0..4, &FLAGS);
    lab.agreed(LIMIT);
    within(LIMIT, "each partition serves", || lab.json(0, &["scan", "--count"]));
    lab.assert_keys(0, "key");
    let leaving = (1..4).max_by_key(|node| lab.blocks(*node).len()).unwrap();
    let _leave = lab.start_script(leaving, "leave", r#""$0" leave"#);
    lab.gone(leaving);
    assert!(lab.output_of(0, &["dataset", "get", "archive"]) == text);
}
