//! A watch that is left alone gives whole settings, ends when it must, and says what holds it up.

use std::fs;

use rustix::process::Signal;

use crate::fixtures::lab::process::Process;
use crate::fixtures::lab::script::{one_node, secret_file};
use crate::fixtures::lab::{LIMIT, Lab, within};

impl Lab {
    /// Keeps the file `saved` equal to the key `banner`.
    fn saves_banner(&self, options: &str) -> Process {
        let watch =
            format!(r#"exec "$0" watch banner --timeout 2s {options} -- sh -c 'cat >part; mv part saved'"#);
        self.start_script(0, "watch", &watch)
    }

    fn has_saved(&self, value: &str) {
        let has = || fs::read_to_string(self.file("saved")).is_ok_and(|saved| saved == value);
        within(LIMIT, &format!("the file has `{value}`"), || has().then_some(()));
    }
}

#[test]
#[ignore = "slow"]
fn settings_that_change_together_are_read_together() {
    let mut lab = Lab::this_machine();
    lab.up_ready(0, &["--partitions", "8"]);
    let deploy =
        r#"for n in $(seq 0 60); do printf "put db/%s release$n\n" a b c d e f g h | "$0" txn; done"#;
    let mut deployment = lab.start_script(0, "deployment", deploy);
    let save = r#"grep -o "release[0-9]*" | uniq | xargs echo "atomic=$ROUNDTABLE_ATOMIC" seen"#;
    let mut watch =
        lab.start_script(0, "watch", &format!(r#"exec "$0" watch --prefix db/ -- sh -c '{save}'"#));
    while deployment.try_ended().is_none() {
        for command in ["scan", "export"] {
            let listed = lab.output_of(0, &[command, "db/", "--timeout", "60s"]);
            let mut releases: Vec<_> = listed.lines().map(|line| line.split("release").nth(1)).collect();
            releases.dedup();
            assert!(releases.len() <= 1 && listed.lines().count().is_multiple_of(8), "{listed}");
        }
    }
    watch.says("atomic=1 seen release60", LIMIT);
    assert!(watch.output().lines().all(|line| line.matches("release").count() <= 1), "{}", watch.output());
    for command in ["scan", "export"] {
        assert_eq!(lab.output_of(0, &[command, "db/", "--live"]), lab.output_of(0, &[command, "db/"]));
    }
    let reader =
        r#""$0" ticket --rights read --prefix db/ --save reader >&2; "$0" scan db/ --count --server @reader"#;
    assert_eq!(lab.script(0, reader).trim(), "8");
}

#[test]
fn a_single_run_gives_its_exit_code() {
    let lab = one_node();
    for (command, code) in [("exit 7", 7), ("true", 0)] {
        let said = lab.cli(0, &["watch", "key", "--count", "1", "--", "sh", "-c", command]);
        assert!(said.code == Some(code) && !said.err.contains("still watching"), "{said:?}");
    }
    let mut ended =
        lab.begin("ended", &["watch", "key", "--count", "1", "--", "sh", "-c", "echo runs; exec sleep 600"]);
    ended.says("runs", LIMIT);
    ended.signal(Signal::TERM);
    assert_eq!(ended.ended(LIMIT).code(), Some(143));
}

#[test]
fn a_pattern_that_matches_nothing_is_explained_and_no_wider_deletion_is_advised() {
    let lab = one_node();
    lab.put(0, "cache:1", "kept");
    let commands = [
        r#"scan "$p""#,
        r#"export "$p""#,
        r#"watch --prefix "$p" --count 1 -- true"#,
        r#"del --prefix "$p""#,
    ];
    for (prefix, has_hint) in [("cache:*", true), ("none:", false), ("a*", false)] {
        lab.put(0, "a*b", "matches");
        for command in commands {
            let said = lab.try_script(0, &format!(r#"p='{prefix}'; "$0" {command}"#));
            assert_eq!(
                (said.code, said.err.contains("try `roundtable scan 'cache:'`")),
                (Some(0), has_hint),
                "{said:?}"
            );
            assert!(has_hint || !said.err.contains("pattern"), "{said:?}");
        }
    }
    assert_eq!(lab.get(0, "cache:1"), "kept");
}

#[test]
#[ignore = "slow"]
fn a_change_behind_a_run_that_hangs_is_told_once() {
    let lab = one_node();
    let watch = |key| lab.begin(key, &["watch", key, "--", "sh", "-c", "echo runs; exec sleep 600"]);
    let (mut quiet, mut changed) = (watch("quiet"), watch("changed"));
    quiet.says("runs", LIMIT);
    changed.says("runs", LIMIT);
    lab.put(0, "changed", "1");
    lab.put(0, "changed", "2");
    changed.says("a change has waited for 10s", LIMIT);
    assert_eq!([changed, quiet].map(|watch| watch.output().matches("has waited").count()), [1, 0]);
}

#[test]
#[ignore = "slow"]
fn as_the_first_process_a_watch_reaps_orphans_and_lets_daemons_live() {
    let Some(mut lab) = Lab::machine_without_network() else { return };
    lab.up_ready(0, &["--partitions", "1"]);
    // Each run leaves a daemon, and waits until an orphan of its own is reaped.
    let run = r#"v=$(cat); (sleep 0.1 & echo $! >brief); while [ -e /proc/$(cat brief) ]; do sleep 0.05; done
        (setsid sh -c "until [ -e end ]; do sleep 0.05; done" >/dev/null 2>&1 &); echo "ran $v""#;
    let contained =
        format!(r#"exec unshare --pid --fork --kill-child --mount-proc "$0" watch key -- sh -c '{run}'"#);
    let mut container = lab.start_script(0, "container", &contained);
    for value in ["1", "2"] {
        lab.put(0, "key", value);
        container.says(&format!("ran {value}"), LIMIT);
    }
    let children = |pid: &str| -> Vec<String> {
        let lists = fs::read_dir(format!("/proc/{pid}/task")).unwrap().flatten();
        let lists = lists.filter_map(|task| fs::read_to_string(task.path().join("children")).ok());
        lists.collect::<String>().split_whitespace().map(str::to_owned).collect()
    };
    let watch = children(&container.id().to_string()).remove(0);
    assert!(children(&watch).len() >= 2, "the daemons live");
    fs::write(lab.file("end"), "").unwrap();
    within(LIMIT, "the daemons are reaped", || children(&watch).is_empty().then_some(()));
}

#[test]
#[ignore = "slow"]
fn a_watch_waits_at_a_closed_port_and_ends_when_its_secret_is_rejected() {
    let Some(mut lab) = Lab::machine_without_network() else { return };
    lab.up_ready(0, &["--partitions", "1"]);
    lab.put(0, "banner", "first");
    let mut watches =
        [lab.saves_banner(""), lab.begin("members", &["members", "--watch", "--timeout", "2s"])];
    let mut chat = lab.begin("chat", &["chat", "--timeout", "2s"]);
    chat.types("/watch banner\n");
    chat.says("you watch", LIMIT);
    lab.has_saved("first");
    watches[1].says("listed", LIMIT);
    lab.kill(0);
    // This command fails after several of the watches' timeouts.
    assert_eq!(lab.cli(0, &["get", "banner", "--server", "127.0.0.1:7400", "--timeout", "8s"]).code, Some(6));
    for watch in &mut watches {
        watch.says("reconnecting", LIMIT);
        assert!(watch.try_ended().is_none(), "{}", watch.output());
    }
    lab.up_ready(0, &["--partitions", "1"]);
    for watch in &mut watches {
        assert_eq!(watch.ended(LIMIT).code(), Some(6));
        assert!(watch.output().contains("has rejected its secret"), "{}", watch.output());
    }
    lab.has_saved("first");
    chat.says("a watch has ended", LIMIT);
    chat.types("/help\n");
    chat.says("/unwatch [", LIMIT);
}

#[test]
#[ignore = "slow"]
fn a_new_secret_ends_a_watch_with_the_old_ticket_but_not_one_of_the_machine() {
    let Some(mut lab) = Lab::machine_without_network() else { return };
    lab.up_ready(0, &["--partitions", "1"]);
    lab.put(0, "banner", "first");
    let ticket = lab.output_of(0, &["ticket"]);
    let elsewhere =
        format!(r#"exec "$0" watch banner --reconnect --timeout 2s --runtime-dir own --server {ticket}"#);
    let (mut old, mut local) = (lab.start_script(0, "old", &elsewhere), lab.saves_banner(""));
    old.says("first", LIMIT);
    lab.has_saved("first");
    lab.output_of(0, &["secret", "rotate"]);
    assert!(old.ended(LIMIT).code() == Some(6) && old.output().contains("get a new one"), "{}", old.output());
    lab.put(0, "banner", "second");
    lab.has_saved("second");
    assert!(local.try_ended().is_none());
}

#[test]
#[ignore = "slow"]
fn a_watch_waits_until_the_node_of_its_machine_has_the_new_secret() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.up_ready(0, &["--lan", "--partitions", "1"]);
    let ticket = lab.output_of(0, &["ticket"]);
    lab.up(1, &["--join", ticket.trim()]);
    lab.settled();
    lab.put(0, "banner", "first");
    let addresses = ticket.trim().parse::<roundtable_net::Ticket>().unwrap().addresses;
    let watch = |name, server: &str, timeout| {
        let line = format!(r#"exec "$0" watch banner --reconnect --timeout {timeout} --server {server}"#);
        let mut watch = lab.start_script(1, name, &line);
        watch.says("first", LIMIT);
        watch
    };
    let (mut following, mut old) =
        (watch("following", &addresses[0], "2s"), watch("old", ticket.trim(), "8s"));
    // Like a node that has just started, a paused one is registered with the old secret.
    lab.pause(1);
    lab.output_of(0, &["secret", "rotate"]);
    assert_eq!(old.ended(LIMIT).code(), Some(6));
    assert!(following.try_ended().is_none(), "{}", following.output());
    lab.node(1).signal(Signal::CONT);
    lab.settled();
    lab.put(0, "banner", "second");
    following.says("second", LIMIT);
}

#[test]
#[ignore = "slow"]
fn a_watch_exits_when_its_ticket_file_names_another_swarm() {
    let Some(mut lab) = Lab::machine_without_network() else { return };
    let start = |lab: &mut Lab| {
        lab.up_durable_with(0, &["--partitions", "1", "--listen", "127.0.0.1:7401"]);
        lab.ready(0);
    };
    start(&mut lab);
    lab.put(0, "banner", "first");
    lab.script(0, r#""$0" ticket --save ticket"#);
    let mut watch = lab.saves_banner("--runtime-dir own --server @ticket");
    lab.has_saved("first");
    lab.kill(0);
    fs::remove_dir_all(lab.data_dir(0)).unwrap();
    start(&mut lab);
    lab.use_swarm_of(0);
    watch.says("reconnecting", LIMIT);
    assert!(watch.try_ended().is_none(), "{}", watch.output());
    lab.script(0, r#""$0" ticket --save ticket"#);
    assert_eq!(watch.ended(LIMIT).code(), Some(6));
    assert!(watch.output().contains("now has the ticket of another swarm"), "{}", watch.output());
    lab.has_saved("first");
}

#[test]
#[ignore = "slow"]
fn a_watch_finds_its_node_at_another_port_and_waits_beside_an_empty_swarm_for_the_restore() {
    let Some(mut lab) = Lab::machine_without_network() else { return };
    let secret = secret_file(&lab, "secret");
    let start = |lab: &mut Lab, port| {
        lab.up_durable_with(
            0,
            &["--partitions", "1", "--secret-file", &secret, "--listen", &format!("127.0.0.1:{port}")],
        );
        lab.ready(0);
    };
    start(&mut lab, 7401);
    lab.put(0, "banner", "first");
    let mut watch = lab.saves_banner("");
    lab.has_saved("first");
    lab.terminate(0);
    start(&mut lab, 7402);
    lab.put(0, "banner", "second");
    lab.has_saved("second");

    lab.script(0, r#""$0" backup night.rtb"#);
    lab.kill(0);
    fs::remove_dir_all(lab.data_dir(0)).unwrap();
    start(&mut lab, 7402);
    lab.use_swarm_of(0);
    watch.says("another swarm has replaced", LIMIT);
    lab.has_saved("second");
    lab.script(0, r#""$0" restore night.rtb --take-over && "$0" put banner third"#);
    lab.has_saved("third");
}

#[test]
#[ignore = "slow"]
fn a_watch_waits_for_its_stopped_node_while_another_has_the_port() {
    let Some(mut lab) = Lab::machine_without_network() else { return };
    lab.up_durable_with(0, &["--partitions", "1"]);
    lab.ready(0);
    lab.put(0, "banner", "first");
    let _watch = lab.saves_banner("");
    lab.has_saved("first");
    let ticket = lab.output_of(0, &["ticket"]);
    lab.terminate(0);
    lab.up(1, &["--weight", "0"]);
    lab.says(1, "waits for a node that holds data");
    // This command is rejected for several of the watch's timeouts.
    let rejected = lab.cli(0, &["get", "banner", "--server", ticket.trim(), "--timeout", "12s"]);
    assert!(rejected.err.contains("another secret"), "{rejected:?}");
    lab.up_durable_with(0, &[]);
    lab.says(1, "joined the swarm");
    lab.put(0, "banner", "second");
    lab.has_saved("second");
}

#[test]
#[ignore = "slow"]
fn a_watch_gives_its_command_each_edition_of_a_dataset_and_never_a_missing_one() {
    let lab = one_node();
    let save = r#"cat >part; mv part saved; echo "got $ROUNDTABLE_DATASET_VERSION""#;
    let mut watch =
        lab.start_script(0, "watch", &format!(r#"exec "$0" watch --dataset file -- sh -c '{save}'"#));
    watch.says("doesn't exist", LIMIT);
    let put = |text: &str, options: &str| {
        fs::write(lab.file("edition"), text).unwrap();
        lab.try_script(0, &format!(r#""$0" dataset put file edition {options}"#))
    };
    let version = || lab.json(0, &["dataset", "list"]).unwrap()[0]["version"].clone();
    let long = "x".repeat(3 << 20);
    let refused = put(&long, "--as lines");
    assert!(refused.code == Some(1) && refused.err.contains("--as bytes"), "{refused:?}");
    assert_eq!(put(&long, "").code, Some(0));
    lab.has_saved(&long);
    let sorted = lab.cli(0, &["sort", "file"]);
    assert!(sorted.code == Some(1) && sorted.err.contains("stored as bytes"), "{sorted:?}");
    let condition = format!("--if-version {}", version());
    assert_eq!(
        [put("two", "").code, put("two", &condition).code, put("six", &condition).code],
        [4, 0, 4].map(Some)
    );
    lab.has_saved("two");
    assert_eq!(put("ten", "--replace").code, Some(0));
    watch.says(&format!("got {}", version()), LIMIT);
    lab.output_of(0, &["dataset", "del", "file"]);
    within(LIMIT, "it misses the dataset", || {
        (watch.output().matches("doesn't exist").count() == 2).then_some(())
    });
    lab.has_saved("ten");
    assert_eq!(watch.output().matches("got ").count(), 3);
}

#[test]
fn a_subscription_runs_its_command_with_each_message() {
    let lab = one_node();
    let show = r#"echo "$ROUNDTABLE_CHANNEL has $(cat)""#;
    let mut subscriber =
        lab.begin("subscriber", &["subscribe", "deploys", "--count", "2", "--", "sh", "-c", show]);
    let ended = within(LIMIT, "two messages arrive", || {
        lab.output_of(0, &["publish", "deploys", "v2"]);
        subscriber.try_ended()
    });
    assert!(
        ended.success() && subscriber.output().matches("deploys has v2").count() == 2,
        "{}",
        subscriber.output()
    );
}

#[test]
#[ignore = "slow"]
fn a_run_that_failed_is_repeated_with_its_input_and_does_not_count() {
    let lab = one_node();
    lab.script(0, r#""$0" put key old && echo old | "$0" dataset put file -"#);
    let hook = r#"[ -e "$1.ready" ] && echo "got $(cat)$ROUNDTABLE_EVENT" || { cat >/dev/null; false; }"#;
    let watches = [
        ("key", "watch key --count 2", "got old"),
        ("prefix", "watch --prefix k --count 2", r#"got {"key":"key","value":"old"}"#),
        ("dataset", "watch --dataset file --count 2", "got old"),
        ("members", "members --watch", "got listed"),
    ];
    let watches = watches.map(|(name, words, line)| {
        (name, lab.start_script(0, name, &format!(r#"exec "$0" {words} -- sh -c '{hook}' - {name}"#)), line)
    });
    for (name, mut watch, line) in watches {
        watch.says("trying again in", LIMIT);
        fs::write(lab.file(&format!("{name}.ready")), "").expect("a file");
        watch.says(line, LIMIT);
        assert_eq!(watch.try_ended(), None, "{name}");
    }

    let mut failing = lab.begin("failing", &["watch", "key", "--count", "2", "--", "sh", "-c", "cat; false"]);
    failing.says("trying again in 2s", LIMIT);
    lab.put(0, "key", "new");
    failing.ended(LIMIT);
    assert!(failing.output().ends_with("newroundtable: the command failed for `key` (exit status: 1)\n"));
}

#[test]
fn the_watch_of_a_key_shows_its_delete_but_not_its_absence_at_the_start() {
    let lab = one_node();
    let mut watch = lab.begin("watch", &["watch", "switch", "--count", "2"]);
    lab.put(0, "switch", "on");
    watch.says(": on", LIMIT);
    lab.output_of(0, &["del", "switch"]);
    assert!(
        watch.ended(LIMIT).success() && watch.output().ends_with(": on\ndeleted\n"),
        "{}",
        watch.output()
    );
}
