//! Networks as people have them: container bridges, forwarded ports, IPv6, names, cut and slow links, long ways.

use std::path::Path;
use std::time::Duration;

use crate::fixtures::lab::judge::History;
use crate::fixtures::lab::load::Work;
use crate::fixtures::lab::network::{Way, address};
use crate::fixtures::lab::process::Process;
use crate::fixtures::lab::script::secret_file;
use crate::fixtures::lab::{LIMIT, Lab, PORT, binary, measured, now, setting, since, within};
use crate::fixtures::skip::skip;

impl Lab {
    /// The first address that a host shows for each living member, sorted.
    fn shown(&self, host: usize) -> Vec<String> {
        let view = self.json(host, &["members"]).expect("it answers");
        let members = view["members"].as_array().expect("members").iter().filter(|it| it["state"] == "alive");
        let mut shown: Vec<String> =
            members.map(|member| member["addresses"][0].as_str().expect("an address").to_owned()).collect();
        shown.sort();
        shown
    }

    /// Waits until `members` on this host has reached all members, and finds them well.
    fn healthy(&self, host: usize) {
        within(LIMIT, "any one node may stop", || {
            (self.json(host, &["members"])?["any_one_node"]["may_stop"] == true).then_some(())
        });
    }

    /// How many running nodes have said this.
    fn saying(&self, text: &str) -> usize {
        self.nodes.values().filter(|node| node.output().contains(text)).count()
    }

    /// The program on a host that knows only the names in the lab's file `hosts`.
    fn with_hosts_file(&self, host: usize, words: &[&str]) -> std::process::Command {
        std::fs::write(self.file("nsswitch"), "hosts: files\n").expect("a file");
        let script = "mount --bind \"$0\" /etc/hosts && mount --bind \"$1\" /etc/nsswitch.conf && shift && exec \"$@\"";
        let mut command = self.command(host, Path::new("sh"));
        command.args(["-c", script]).args([self.file("hosts"), self.file("nsswitch")]);
        command.arg(binary()).args(words);
        command
    }
}

fn seed(host: usize) -> String {
    format!("{}:{PORT}", address(host))
}

fn multiaddresses(hosts: usize) -> Vec<String> {
    (0..hosts).map(|host| format!("/ip4/{}/tcp/{PORT}", address(host))).collect()
}

#[test]
#[ignore = "slow"]
fn machines_with_many_bridges_are_reached_and_shown_at_their_real_address() {
    let Some(mut lab) = Lab::bridge(3) else { return };
    let secret = secret_file(&lab, "secret");
    for node in 0..3 {
        for bridge in 1..=8 {
            lab.network().add_bridge(node, bridge);
        }
        let way = if node == 0 { "--lan".to_owned() } else { format!("--join={}", seed(0)) };
        lab.up(node, &[&way, "--no-mdns", "--secret-file", &secret]);
    }
    lab.agreed(LIMIT);
    for node in 0..3 {
        lab.healthy(node);
        assert_eq!(lab.shown(node), multiaddresses(3));
    }
    assert_eq!((lab.saying("refused 1"), lab.saying("--announce")), (0, 0));
}

#[test]
#[ignore = "slow"]
fn machines_with_ipv6_only_find_each_other() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    for node in 0..2 {
        if !lab.network().use_ipv6_only(node) {
            return skip("no IPv6");
        }
        lab.up(node, &["--lan", "--open"]);
    }
    lab.agreed(LIMIT);
    assert_eq!(lab.shown(0), [1, 2].map(|host| format!("/ip6/fd77::{host}/tcp/{PORT}")));
}

#[test]
#[ignore = "slow"]
fn containers_behind_forwarded_ports_announce_them() {
    let Some(mut lab) = Lab::bridge(3) else { return };
    let flags = |lab: &mut Lab, node: usize, more: &[&str]| {
        let directory = lab.file(&format!("data{node}"));
        lab.up(node, &[&["--data-dir", directory.to_str().expect("a name")], more].concat());
    };
    for node in 0..3 {
        lab.hosts[node].namespace = Some(lab.network().container(node));
    }
    flags(&mut lab, 0, &["--open", "--announce", &address(0)]);
    flags(&mut lab, 1, &["--open", "--announce", &seed(1), "--join", &seed(0)]);
    flags(&mut lab, 2, &["--open", "--join", &seed(0)]);
    assert!(lab.says(0, "with --announce").contains(&address(2)));
    lab.terminate(2);
    flags(&mut lab, 2, &["--open", "--announce", &seed(2), "--join", &seed(0)]);
    // It remembers what it announced.
    lab.terminate(1);
    flags(&mut lab, 1, &[]);
    lab.agreed(LIMIT);
    lab.healthy(2);
    assert_eq!(lab.shown(2), multiaddresses(3));
}

#[test]
#[ignore = "slow"]
fn nodes_with_one_command_line_and_one_name_create_one_swarm() {
    let Some(mut lab) = Lab::bridge(3) else { return };
    let start = |lab: &mut Lab, node: usize| {
        let line = ["up", "--in-memory", "--open", "--no-mdns", "--expect", "3", "--join", "seeds"];
        let output = lab.file(&format!("node{node}-{}.log", lab.ended.len()));
        lab.nodes.insert(node, Process::spawn(lab.with_hosts_file(node, &line), &output));
    };
    std::fs::write(lab.file("hosts"), "").expect("a file");
    start(&mut lab, 0);
    start(&mut lab, 1);
    lab.says(0, "cannot reach seeds:7400: no host of this name is known");
    let hosts = (0..3).map(|host| format!("{} seeds\n", address(host)));
    std::fs::write(lab.file("hosts"), hosts.collect::<Vec<_>>().concat()).expect("a file");
    lab.says(1, "2 of 3 new nodes have met");
    assert_eq!(lab.saying("created the swarm"), 0);
    start(&mut lab, 2);
    lab.settled();
    assert_eq!(lab.saying("created the swarm"), 1);
    lab.put(1, "key", "value");
    lab.kill(0);
    start(&mut lab, 0);
    lab.says(0, "joined the swarm");
    assert_eq!(lab.get(0, "key"), "value");
}

#[test]
#[ignore = "slow"]
fn what_is_typed_wrong_gets_the_next_step() {
    let Some(mut lab) = Lab::bridge(1) else { return };
    std::fs::write(lab.file("hosts"), "").expect("a file");
    lab.up_ready(0, &["--lan", "--no-mdns"]);
    let client = lab.client_hosts()[0];
    for (words, part) in [
        (&["up", "--join", "4-violin"][..], "a number and two words"),
        (&["login", "violin-harbor"], "a number and two words"),
        (&["login", "4-violin-harbor", "--server", "nowhere"], "nowhere: no host of this name"),
    ] {
        let said = Lab::said(lab.with_hosts_file(client, words));
        assert!(said.code != Some(0) && said.err.contains(part), "{said:?}");
    }
    let said = lab.cli(client, &["get", "key", "--server", &seed(0), "--timeout", "5s"]);
    assert!(said.err.contains("`roundtable login CODE` here"), "{said:?}");
}

#[test]
#[ignore = "slow"]
fn commands_name_their_swarm_if_one_was_joined_beside_an_own_node() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.up(0, &["--lan", "--no-mdns"]);
    lab.up(1, &[]);
    for (node, value) in [(0, "theirs"), (1, "own")] {
        lab.ready(node);
        lab.put(node, "key", value);
    }
    let ticket = lab.cli(0, &["ticket"]).out.trim().to_owned();
    let mut command = lab.roundtable(1);
    command.args(["up", "--in-memory", "--no-mdns", "--join", &ticket]);
    let mut second = Process::spawn(command, &lab.file("second"));
    let joined = second.says("joined the swarm", LIMIT);
    assert_eq!(lab.cli(1, &["get", "key"]).code, Some(2));
    assert_eq!(lab.cli(1, &["get", "key", "--swarm", joined.rsplit(' ').next().unwrap()]).out, "theirs");
    assert_eq!(lab.cli(1, &["get", "key", "--server", "127.0.0.1:7400"]).out, "own");
}

#[test]
#[ignore = "slow"]
fn a_login_outlasts_all_nodes_of_its_day() {
    let Some(mut lab) = Lab::open_swarm(1, 2) else { return };
    let (client, ticket) = (lab.client_hosts()[0], lab.cli(0, &["ticket"]).out);
    assert_eq!(lab.cli(client, &["login", ticket.trim()]).code, Some(0));
    lab.up(1, &["--lan", "--open"]);
    lab.settled();
    lab.put(client, "key", "value");
    lab.terminate(0);
    assert_eq!(lab.get(client, "key"), "value");
}

#[test]
#[ignore = "slow"]
fn a_login_follows_its_swarm_to_another_address() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.up(0, &["--lan", "--expect=1", "--secret-file", &secret_file(&lab, "secret")]);
    lab.up(1, &["--lan", "--open"]);
    for (node, value) in [(0, "ours"), (1, "theirs")] {
        lab.ready(node);
        lab.put(node, "key", value);
    }
    let (client, ticket) = (lab.client_hosts()[0], lab.cli(0, &["ticket"]).out);
    assert_eq!(lab.cli(client, &["login", ticket.trim()]).code, Some(0));
    lab.network().renumber(0, &address(40));
    for (host, value) in [(40, "ours"), (1, "theirs")] {
        assert_eq!(lab.cli(client, &["get", "key", "--server", &seed(host)]).out, value);
    }
    assert_eq!(lab.get(client, "key"), "ours");
}

#[test]
#[ignore = "long"]
fn commands_work_through_one_tunnel() {
    let Some(mut lab) = Lab::open_swarm(3, 3) else { return };
    let [client, gateway] = lab.client_hosts();
    lab.cut(&[client], &[0, 1, 2]);
    lab.network().tunnel(gateway, 0);
    let (far, server) = (lab.id(2), format!("{}:7001", address(gateway)));
    let run = |words: &[&str]| {
        let said = lab.cli(client, &[words, &["--server", &server]].concat());
        assert_eq!(said.code, Some(0), "{words:?}: {said:?}");
        said.out
    };
    within(LIMIT, "all answer", || run(&["members"]).contains("any one node may stop now").then_some(()));
    assert!(lab.cli(client, &["status", &far, "--server", &server]).out.contains(&far));
    let (file, lines) = (lab.file("lines"), "a line of the dataset\n".repeat(60_000));
    std::fs::write(&file, &lines).expect("a file");
    run(&["dataset", "put", "lines", file.to_str().expect("a name")]);
    assert!(run(&["dataset", "get", "lines"]) == lines);
    run(&["leave", &far]);
    lab.gone(2);
    assert!(lab.says(0, &format!("asked {far} to let itself leave")).contains(&address(gateway)));
}

#[test]
#[ignore = "slow"]
fn nodes_with_both_families_meet_at_a_name_that_gets_only_ipv6_addresses() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    std::fs::write(lab.file("hosts"), "").expect("a file");
    for node in 0..2 {
        if !lab.network().add_ipv6(node) {
            return skip("no IPv6");
        }
        let line = ["up", "--in-memory", "--open", "--no-mdns", "--expect", "2", "--join", "seeds"];
        let output = lab.file(&format!("node{node}.log"));
        lab.nodes.insert(node, Process::spawn(lab.with_hosts_file(node, &line), &output));
        lab.says(node, "no host of this name is known");
    }
    assert_eq!(lab.saying("[fd77"), 0, "IPv6 is closed until it is needed");
    std::fs::write(lab.file("hosts"), "fd77::1 seeds\nfd77::2 seeds\n").expect("a file");
    lab.agreed(LIMIT);
}

#[test]
#[ignore = "slow"]
fn requests_go_around_a_cut_link() {
    let Some(mut lab) = Lab::open_swarm(3, 3) else { return };
    for node in 0..3 {
        lab.says(node, "any one node may stop");
    }
    lab.cut(&[0], &[2]);
    let mut pair = [lab.id(0), lab.id(2)];
    pair.sort();
    within(LIMIT, "`members` names the pair", || {
        let mut named: Vec<String> =
            serde_json::from_value(lab.json(1, &["members"])?["unlinked"].get(0)?.clone()).ok()?;
        named.sort();
        (named == pair).then_some(())
    });
    // Without the node in the middle, nothing would serve.
    for node in 0..3 {
        for command in ["members", "status"] {
            let said = within(LIMIT, "an answer", || lab.json(node, &[command]));
            assert!(said["any_one_node"].is_object() && said["any_one_node"]["may_stop"] != true, "{said}");
        }
    }
    let last_sentence = |node: usize| {
        let output = lab.nodes[&node].output();
        output
            .lines()
            .rfind(|line| line.contains("may stop") || line.contains("do not stop"))
            .map(str::to_owned)
    };
    for node in 0..3 {
        within(LIMIT, "`up` takes its word back", || {
            last_sentence(node).filter(|it| it.contains("do not stop"))
        });
    }
    for key in 0..12 {
        for node in [0, 2] {
            lab.put(node, &format!("key{key}"), "value");
        }
    }
}

#[test]
#[ignore = "long"]
fn a_copy_through_a_slow_link_starves_nobody() {
    let Some(mut lab) = Lab::open_swarm(2, 3) else { return };
    std::fs::write(lab.file("value"), vec![7; 1_000_000]).expect("a file");
    for key in 0..12 {
        assert_eq!(lab.put_file(0, &format!("{{one}}{key}"), &lab.file("value")).code, Some(0));
    }
    lab.network().slow(2, 4_000, 100);
    let started = now();
    lab.up(2, &["--lan", "--open"]);
    lab.settled();
    measured("12 MB at 4 Mbit/s", since(started), Duration::from_secs(36));
    let carried = lab.network().carried(2, Way::In);
    assert!(carried < 12_000_000 * 13 / 10, "{carried} bytes");
    assert_eq!(lab.saying(" dead"), 0);
}

#[test]
#[ignore = "slow"]
fn a_node_that_loses_packets_stops_leading_and_is_pointed_out() {
    let Some(mut lab) = Lab::bridge(3) else { return };
    for node in 0..3 {
        lab.up_ready(node, &["--lan", "--open"]);
    }
    lab.settled();
    let id = lab.id(2);
    let third = || {
        let listed = lab.json(0, &["members"])?;
        listed["members"].as_array()?.iter().find(|member| member["node"] == id).cloned()
    };
    within(LIMIT, "it leads", || third().filter(|it| it["leads"] != 0 && it["round_trip_ms"].is_f64()));
    lab.lose(&[2], 30);
    within(LIMIT, "others lead in its place", || {
        third().filter(|it| it["leads"] == 0 && it["unsteady"] == true && it["passed_over"] == "unsteady")
    });
}

#[test]
#[ignore = "long"]
fn five_nodes_under_load_stay_calm_at_any_distance() {
    let seconds = setting("ROUNDTABLE_LAB_SECONDS").map_or(120, |it| it.parse().expect("a number"));
    for round_trip_ms in [1, 30, 150] {
        let Some(mut lab) = Lab::apart(5, Duration::from_millis(round_trip_ms)) else { return };
        lab.up_all(0..5, &["--lan", "--open"]);
        lab.settled();
        let terms = |lab: &Lab| -> Option<Vec<u64>> {
            let statuses = (0..5).map(|node| lab.json(node, &["status"])).collect::<Option<Vec<_>>>()?;
            let replicas = statuses.iter().filter_map(|status| status["replicas"].as_array()).flatten();
            Some(replicas.map(|replica| replica["term"].as_u64().expect("a term")).collect())
        };
        let (client, mut history) = (lab.client_hosts()[0], History::default());
        history.add(lab.each_key(client, &lab.addresses(), Work::WriteEachOnce));
        let mut before = None;
        within(LIMIT, "the owners lead", || {
            let now = terms(&lab);
            (std::mem::replace(&mut before, now) == before && before.is_some()).then_some(())
        });
        let (mut load, started) = (lab.load(client, &lab.addresses(), 8, Work::Mixed), now());
        while since(started) < Duration::from_secs(seconds) {
            load.goes_on(100);
        }
        history.add(load.stop());
        assert_eq!(terms(&lab), before, "an election at {round_trip_ms} ms");
        assert_eq!(lab.saying(" dead"), 0);
        history.assert_no_error();
        history.assert_linearizable(&lab.each_key(client, &lab.addresses(), Work::ReadEachOnce));
    }
}
