//! What real machines do to a node: a new installation, cron and sudo, a network that comes late, and weeks of idling.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use crate::fixtures::lab::network::{Way, address};
use crate::fixtures::lab::process::Process;
use crate::fixtures::lab::script::secret_file;
use crate::fixtures::lab::{LIMIT, Lab, binary, now, say, since, within};
use crate::fixtures::skip::skip;

impl Lab {
    /// The program on host 0, for which a file or directory of the lab stands in place of one of the system. It doesn't see
    /// the runtime directories of this machine.
    fn seeing(&self, ours: &str, place: &str, words: &[&str]) -> Command {
        const SCRIPT: &str = r#"for real in /run/user /run/roundtable /tmp/roundtable-0; do
                [ ! -d $real ] || mount -t tmpfs none $real
            done
            mount --bind "$0" "$1"; shift; exec "$@""#;
        let mut command = self.command(0, Path::new("unshare"));
        command.args(["--mount", "sh", "-ec", SCRIPT]);
        command.arg(self.file(ours)).arg(place).arg(binary()).args(words);
        command
    }

    /// Runs a command as node `i`.
    fn runs_as(&mut self, node: usize, command: Command) {
        let output = self.file(&format!("node{node}-{}.log", self.ended.len()));
        self.nodes.insert(node, Process::spawn(command, &output));
    }

    fn ip(&self, host: usize, words: &str) {
        let mut command = self.command(host, Path::new("ip"));
        assert!(command.args(words.split(' ')).status().unwrap().success(), "{words}");
    }
}

#[test]
#[ignore = "slow"]
fn a_new_installation_creates_no_swarm_beside_the_data_of_the_old_one() {
    let Some(mut lab) = Lab::machine_without_network() else { return };
    if !Path::new("/etc/machine-id").exists() {
        return skip("this machine has no id");
    }
    let up = |lab: &Lab, id, flags: &[&str]| {
        lab.seeing(id, "/etc/machine-id", &[&["up", "--partitions", "1"], flags].concat())
    };
    for id in ["old", "new", "third"] {
        fs::write(lab.file(id), id).unwrap();
    }
    lab.runs_as(0, up(&lab, "old", &[]));
    lab.ready(0);
    lab.put(0, "key", "value");
    lab.terminate(0);

    let kept = lab.hosts[0].state_dir.join("roundtable/1").display().to_string();
    lab.runs_as(0, up(&lab, "new", &[]));
    lab.says(0, &format!("`roundtable up --data-dir {kept}` continues"));
    assert_eq!(lab.node(0).ended(LIMIT).code(), Some(1));
    // A machine that shares the home may join, and waits for the swarm.
    lab.runs_as(
        0,
        up(&lab, "third", &["--lan", "--secret-file", &secret_file(&lab, "secret"), "--expect", "1"]),
    );
    lab.says(0, "creates none without --new");
    lab.says(0, "looking for nodes");
    assert_eq!(lab.cli(0, &["put", "key", "other", "--timeout", "4s"]).code, Some(6));
    lab.kill(0);

    for flags in [&["--data-dir", kept.as_str()][..], &[]] {
        lab.runs_as(0, up(&lab, "new", flags));
        lab.says(0, "back in the swarm");
        assert_eq!(lab.get(0, "key"), "value");
        lab.terminate(0);
    }
    lab.runs_as(0, up(&lab, "third", &["--new"]));
    lab.says(0, "created the swarm");
    assert!(Path::new(&kept).exists());
}

#[test]
fn nodes_with_and_without_data_return_to_their_own_directories() {
    let mut lab = Lab::this_machine();
    let mut start = |order: [usize; 2]| {
        for node in order {
            lab.up_with(node, [&["--partitions", "1"][..], &["--weight", "0"]][node]);
            lab.ready(node);
        }
        let ids = [lab.id(0), lab.id(1)];
        for node in order {
            lab.terminate(node);
        }
        ids
    };
    let first = start([0, 1]);
    assert_eq!([start([0, 1]), start([1, 0])], [first.clone(), first]);
}

#[test]
#[ignore = "slow"]
fn a_login_to_another_team_takes_no_writes_while_the_own_node_is_stopped() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    let mut swarms = Vec::new();
    for (node, team) in [(0, "red"), (1, "blue")] {
        lab.up_with(node, &["--lan", "--no-mdns", "--partitions", "1"]);
        lab.ready(node);
        lab.put(node, "team", team);
        swarms.push(lab.members(node).unwrap().swarm);
    }
    let blue = lab.cli(1, &["ticket"]).out;
    assert!(lab.output_of(0, &["login", "--save-only", blue.trim()]).contains(&swarms[1]));
    lab.terminate(0);
    let said = lab.cli(0, &["put", "config", "of red"]);
    assert!(said.code == Some(6) && swarms.iter().all(|swarm| said.err.contains(swarm)), "{said:?}");
    assert_eq!(lab.cli(1, &["get", "config"]).code, Some(3));
    assert_eq!(lab.cli(0, &["login", "--use", &swarms[1]]).code, Some(0));
    assert_eq!(lab.get(0, "team"), "blue");

    // The swarm of a node in memory never becomes the current one.
    let [laptop, _] = lab.client_hosts();
    lab.up_ready(laptop, &["--partitions", "1"]);
    lab.up_with(0, &[]);
    lab.ready(0);
    for ticket in [lab.cli(0, &["ticket", "--swarm", &swarms[0]]).out, blue] {
        assert_eq!(lab.cli(laptop, &["login", ticket.trim()]).code, Some(0));
    }
    lab.kill(laptop);
    assert_eq!(lab.get(laptop, "team"), "blue");
    let listed = lab.json(laptop, &["login"]).unwrap();
    let ways: Vec<_> =
        listed.as_array().unwrap().iter().map(|it| (it["here"][0].clone(), it["current"].clone())).collect();
    assert_eq!(
        ways.iter().filter(|(way, is_current)| way == "login" && is_current == false).count(),
        1,
        "{listed}"
    );
    assert_eq!(lab.cli(laptop, &["login", "--use", &swarms[0]]).code, Some(0));
    assert_eq!(lab.get(laptop, "team"), "red");
}

#[test]
fn cron_and_a_session_find_the_node_of_each_other() {
    let Some(mut lab) = Lab::machine_without_network() else { return };
    for directory in ["system/user/0", "tmp"] {
        fs::create_dir_all(lab.file(directory)).unwrap();
    }
    let command = |lab: &Lab, runtime: &str, words: &[&str]| {
        let mut command = lab.seeing("system", "/run", words);
        command
            .env_remove("ROUNDTABLE_RUNTIME_DIR")
            .env("XDG_RUNTIME_DIR", runtime)
            .env("TMPDIR", lab.file("tmp"));
        // Another test may create /tmp/roundtable-0 meanwhile.
        command.env("ROUNDTABLE_SWARM", format!("cron{}", std::process::id()));
        command
    };
    for (of_node, of_command) in [("/run/user/0", ""), ("", "/run/user/0"), ("/run/user/0", "/run/user/1000")]
    {
        lab.runs_as(0, command(&lab, of_node, &["up", "--in-memory", "--partitions", "1"]));
        lab.ready(0);
        let said = Lab::said(command(&lab, of_command, &["lock", "nightly", "--", "true"]));
        assert_eq!(said.code, Some(0), "{said:?}");
        lab.kill(0);
    }
}

#[test]
fn a_lock_runs_its_command_in_a_namespace_that_has_no_id_for_its_process_group() {
    let Some(mut lab) = Lab::machine_without_network() else { return };
    lab.up_ready(0, &["--partitions", "1"]);
    let mut lock = lab.command(0, Path::new("unshare"));
    lock.args(["--pid", "--fork", "--mount-proc"])
        .arg(binary())
        .args(["lock", "nightly", "--", "echo", "held"]);
    let said = Lab::said(lock);
    assert!(said.code == Some(0) && said.out == "held\n", "{said:?}");
}

#[test]
fn root_leaves_no_files_with_the_user_of_sudo() {
    let Some(mut lab) = Lab::machine_without_network() else { return };
    fs::write(lab.file("passwd"), format!("root:x:0:0::{}:/bin/sh\n", lab.file("root").display())).unwrap();
    let (home, run) = (lab.file("ann"), lab.file("ann-run"));
    for directory in [&home, &run] {
        fs::create_dir(directory).unwrap();
        fs::set_permissions(directory, std::os::unix::fs::PermissionsExt::from_mode(0o700)).unwrap();
        std::os::unix::fs::chown(directory, Some(1000), None).unwrap();
    }
    let mut up = lab.seeing("passwd", "/etc/passwd", &["up", "--partitions", "1", "--swarm", "sudo"]);
    up.env_remove("ROUNDTABLE_RUNTIME_DIR").env_remove("XDG_STATE_HOME").env("TMPDIR", lab.file("tmp"));
    up.env("HOME", &home).env("XDG_RUNTIME_DIR", &run).env("SUDO_UID", "1000");
    lab.runs_as(0, up);
    lab.ready(0);
    assert!(lab.file("root/.local/state/roundtable/1").exists());
    assert_eq!([home, run].map(|directory| fs::read_dir(directory).unwrap().count()), [0, 0]);
}

#[test]
#[ignore = "slow"]
fn a_node_that_starts_between_ipv6_and_dhcp_finds_the_others() {
    let Some(mut lab) = Lab::open_swarm(1, 2) else { return };
    if !lab.network().use_ipv6_only(1) {
        return skip("no IPv6");
    }
    lab.up(1, &["--lan", "--open", "--expect", "2"]);
    lab.says(1, " listens on ");
    lab.network().renumber(1, &address(1));
    lab.says(1, "joined the swarm");
}

#[test]
#[ignore = "slow"]
fn nodes_that_start_before_a_network_with_only_ipv6_find_each_other() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    for node in 0..2 {
        lab.ip(node, "-4 addr flush dev eth0");
        lab.up(node, &["--lan", "--open", "--expect", "2", "--partitions", "1"]);
        lab.says(node, " listens on ");
    }
    if !(0..2).all(|node| lab.network().add_ipv6(node)) {
        return skip("no IPv6");
    }
    lab.agreed(LIMIT);
}

#[test]
#[ignore = "slow"]
fn a_node_on_loopback_warns_that_the_other_machines_of_its_swarm_cannot_reach_it() {
    let Some(lab) = Lab::open_swarm(2, 2) else { return };
    let second = lab.begin("second", &["up", "--in-memory"]);
    within(LIMIT, "a warning", || second.output().contains("start it again with --lan").then_some(()));
}

#[test]
#[ignore = "slow"]
fn a_node_waits_for_the_address_of_its_tunnel() {
    let Some(mut lab) = Lab::bridge(1) else { return };
    for flags in [&["--listen", "10.8.0.1:7400", "--partitions", "1"][..], &[]] {
        lab.up_with(0, flags);
        lab.says(0, "waiting for the address 10.8.0.1");
        lab.network().add_address(0, "10.8.0.1");
        lab.says(0, " listens on 10.8.0.1:7400");
        lab.ready(0);
        lab.put(0, "key", "value");
        lab.terminate(0);
        lab.ip(0, "addr del 10.8.0.1/24 dev eth0");
    }
    lab.up_with(0, &[]);
    lab.says(0, "waiting for the address");
    lab.node(0).signal(rustix::process::Signal::INT);
    assert_eq!(lab.node(0).ended(LIMIT).code(), Some(130));
}

/// When each file and directory below this one was last changed.
fn changes(path: &Path) -> Vec<(PathBuf, Option<SystemTime>)> {
    let below = fs::read_dir(path).into_iter().flatten().flatten().flat_map(|entry| changes(&entry.path()));
    below.chain([(path.to_owned(), path.metadata().and_then(|it| it.modified()).ok())]).collect()
}

#[test]
#[ignore = "slow"]
fn an_idle_node_writes_nothing_and_sends_little() {
    /// Half of the traffic of version 0.1.2.
    const MAX_MB_A_DAY: u128 = 400;
    let Some(mut lab) = Lab::bridge(3) else { return };
    let secret = secret_file(&lab, "secret");
    for node in 0..3 {
        lab.up_with(node, &["--lan", "--secret-file", &secret]);
    }
    lab.settled();
    let look = || {
        let bytes = (0..3).flat_map(|host| [Way::In, Way::Out].map(|way| lab.network().carried(host, way)));
        (bytes.sum::<u64>() / 3, changes(&lab.hosts[2].state_dir))
    };
    // The first stretch may still have the last moves of leaders.
    within(LIMIT, "an idle stretch", || {
        let ((before, files), began) = (look(), now());
        std::thread::sleep(Duration::from_secs(15));
        let (after, files_now) = look();
        let megabytes = u128::from(after - before) * 86_400 / since(began).as_millis() / 1_000;
        say(&format!("an idle node sends and receives {megabytes} MB a day"));
        (files == files_now && megabytes <= MAX_MB_A_DAY).then_some(())
    });
}

#[test]
#[ignore = "slow"]
fn each_of_several_codes_lets_one_machine_in() {
    let Some(lab) = Lab::open_swarm(1, 1) else { return };
    let mut invite = lab.roundtable(0);
    invite.args(["invite", "--count", "5"]);
    let mut invite = Process::spawn(invite, &lab.file("invite"));
    invite.says("a code of its own", LIMIT);
    let shown = invite.output();
    let codes: Vec<&str> = shown
        .lines()
        .map(str::trim)
        .filter(|line| line.parse::<roundtable_client::invite::Code>().is_ok())
        .collect();
    assert_eq!(codes.len(), 5, "{shown}");
    for code in codes {
        assert!(invite.try_ended().is_none());
        let said = lab.cli(lab.client_hosts()[0], &["login", code, "--server", &lab.addresses()[0]]);
        assert_eq!(said.code, Some(0), "{said:?}");
    }
    assert!(invite.ended(LIMIT).success());
}
