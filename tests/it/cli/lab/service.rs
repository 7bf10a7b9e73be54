//! Nodes that outlast their terminal: `service install` under a stand-in for systemd, and `up --background`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixDatagram;

use rustix::process::Signal;

use crate::fixtures::lab::network::address;
use crate::fixtures::lab::process::{Detached, Process};
use crate::fixtures::lab::systemd::Systemd;
use crate::fixtures::lab::{LIMIT, Lab, within};
use crate::fixtures::program::has;

/// The unit of a user, in the home directory.
const UNIT: &str = ".config/systemd/user/roundtable-node.service";

#[test]
#[ignore = "slow"]
fn a_service_joins_by_a_code_once_and_is_back_after_a_reboot() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    let Some(systemd) = Systemd::new(&lab, 1) else { return };
    lab.up_with(0, &["--lan", "--partitions", "4"]);
    lab.ready(0);
    lab.put(0, "greeting", "hello");
    let (mut inviter, from) = (lab.invite(0, "invite"), address(0));
    let code = inviter.code().to_string();
    let install =
        format!("ROUNDTABLE_ZONE=rack/1 roundtable service install --new --join {code} --join {from}");

    fs::write(systemd.home.join("systemd/absent"), "").unwrap();
    let said = systemd.types(&lab, 1, &install);
    assert!(said.code == Some(1) && said.err.contains("@reboot"), "{said:?}");
    fs::remove_file(systemd.home.join("systemd/absent")).unwrap();
    let said = systemd.types(&lab, 1, &format!("{install} --program size=./missing"));
    assert!(said.code == Some(2) && said.err.contains("no executable file"), "{said:?}");
    // The user's manager doesn't answer at first.
    fs::write(systemd.home.join("systemd/starting"), "").unwrap();

    let said = systemd.types(&lab, 1, &install);
    let unit = systemd.read(UNIT);
    assert!(
        said.code == Some(0) && said.out.contains(UNIT) && said.out.contains("journalctl --user -u"),
        "{said:?}"
    );
    assert!(!said.out.contains("ExecStart"), "{said:?}");
    assert!(
        unit.contains(" --zone=rack/1\n")
            && ![&code, " rt1", "=rt1", "--new"].iter().any(|it| unit.contains(it)),
        "{unit}"
    );
    assert!(systemd.read("systemd/calls").contains("loginctl enable-linger 1000\n"));
    let ticket = systemd.home.join(".local/state/roundtable/roundtable-node.service/ticket-1");
    assert_eq!(ticket.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    systemd.verify(UNIT);
    let pid = systemd.node.pid();
    systemd.done(&lab, 1, "roundtable service install");
    assert_eq!((systemd.read(UNIT), systemd.node.pid()), (unit, pid), "the same options need no restart");

    within(LIMIT, "the node has data", || {
        (lab.json(0, &["where", "greeting"])?["replicas"].as_array()?.len() == 2).then_some(())
    });
    systemd.cut_power();
    systemd.boot(&lab, 1, "back in the swarm");
    within(LIMIT, "it serves", || {
        (systemd.types(&lab, 1, "roundtable get greeting").out == "hello").then_some(())
    });
    assert_eq!(systemd.types(&lab, 1, "roundtable service remove").code, Some(0));
    assert!(!systemd.home.join(UNIT).exists() && !ticket.exists() && !systemd.node.runs());
    assert!(systemd.home.join(".local/state/roundtable/1/swarm").exists());
}

#[test]
fn the_removal_of_a_service_deletes_only_its_own_files() {
    const DIRECTORY: &str = ".local/state/roundtable/roundtable-node.service";
    let Some(lab) = Lab::machine_without_network() else { return };
    let Some(systemd) = Systemd::new(&lab, 0) else { return };
    let directory = systemd.home.join(DIRECTORY);
    let install_and_remove = |options: &str| {
        for command in [&format!("install --partitions 1 {options}"), "remove"] {
            let said = systemd.types(&lab, 0, &format!("roundtable service {command}"));
            assert_eq!(said.code, Some(0), "{said:?}");
        }
    };
    install_and_remove("--in-memory");
    assert!(!directory.exists());

    install_and_remove(&format!("--data-dir ~/{DIRECTORY}/data"));
    assert!(directory.join("data/swarm").exists());
    assert_eq!(fs::read_dir(&directory).unwrap().count(), 1);
}

#[test]
fn the_service_of_root_leaves_other_units_alone_and_shows_no_secret() {
    const UNIT: &str = "system/roundtable-node.service";
    let Some(lab) = Lab::machine_without_network() else { return };
    if !has("systemctl") {
        return;
    }
    let Some(systemd) = Systemd::new(&lab, 0) else { return };
    let secret = "5a".repeat(32);
    std::os::unix::fs::symlink("/bin/cat", systemd.home.join("cat")).unwrap();
    let install = format!(
        "ROUNDTABLE_SECRET={secret} roundtable service install --partitions 1 --data-dir 'my data' --program copy=./cat"
    );
    for (file, why) in [("systemd/package", "/etc/default/roundtable"), (UNIT, "has not written it")] {
        fs::write(systemd.home.join(file), "theirs").unwrap();
        let said = systemd.root_types(&lab, 0, &install);
        assert!(said.code == Some(1) && said.err.contains(why), "{said:?}");
        assert_eq!(systemd.root_types(&lab, 0, "roundtable service remove").code, Some(1));
        assert_eq!(systemd.read(file), "theirs");
        fs::remove_file(systemd.home.join(file)).unwrap();
    }
    let said = systemd.root_types(&lab, 0, &install);
    let unit = systemd.read(UNIT);
    assert!(
        said.code == Some(0) && unit.contains("multi-user.target") && !unit.contains(&secret),
        "{said:?}"
    );
    systemd.verify(UNIT);
    let put = format!("ROUNDTABLE_SECRET={secret} roundtable put key value --server 127.0.0.1:7400");
    assert_eq!(systemd.root_types(&lab, 0, &put).code, Some(0));
    assert!(
        systemd.home.join("my data/swarm").exists() && !systemd.read("systemd/calls").contains("loginctl")
    );
    let said = systemd.root_types(&lab, 0, "roundtable stop");
    assert!(said.code == Some(0) && said.err.contains("`roundtable service restart`"), "{said:?}");
}

#[test]
#[ignore = "slow"]
fn the_first_of_three_services_blames_no_port_of_its_own() {
    let Some(lab) = Lab::bridge(3) else { return };
    let Some(systemd) = Systemd::new(&lab, 0) else { return };
    let install = |hosts: &[usize]| {
        let joins: Vec<_> = hosts.iter().map(|host| format!("--join {}", address(*host))).collect();
        let secret = "5a".repeat(32);
        let line =
            format!("ROUNDTABLE_SECRET={secret} roundtable service install --expect 3 {}", joins.join(" "));
        systemd.done(&lab, 0, &format!("{line} 2>&1"))
    };
    let said = install(&[0, 1, 2]);
    assert!(said.contains("no swarm yet") && !said.contains("cannot join"), "{said}");
    let said = install(&[1, 2]);
    let problem = said.split_once("problem: cannot join").expect(&said).1;
    assert!([1, 2].iter().all(|host| problem.contains(&address(*host))), "{said}");
}

#[test]
#[ignore = "slow"]
fn a_removal_says_what_it_costs_and_its_advice_ends_the_membership() {
    let Some(lab) = Lab::bridge(3) else { return };
    let Some(machines) = (0..3).map(|host| Systemd::new(&lab, host)).collect::<Option<Vec<_>>>() else {
        return;
    };
    let run = |host: usize, typed: &str| machines[host].done(&lab, host, typed);
    for host in 0..3 {
        let secret = "5a".repeat(32);
        run(host, &format!("ROUNDTABLE_SECRET={secret} roundtable service install --lan --partitions 1"));
    }
    let members_show = |words: &str| {
        within(LIMIT, words, || {
            machines[0].types(&lab, 0, "roundtable members").out.contains(words).then_some(())
        });
    };
    members_show("any one node may stop");
    run(0, "roundtable put greeting hello");

    let first = run(2, "roundtable service remove 2>&1");
    assert!(first.contains("stays a member") && !first.contains("quorum"), "{first}");
    let remove = first.split('`').find(|span| span.starts_with("roundtable remove ")).expect(&first);
    members_show("stopped");
    let second = run(1, "roundtable service remove 2>&1");
    assert!(second.contains("there is no quorum in 1 partition"), "{second}");
    assert!(second.contains("`roundtable up` and then `roundtable leave`.\n"), "{second}");

    let mut again = machines[1].begins(&lab, 1, "roundtable up");
    again.says("back in the swarm", LIMIT);
    within(LIMIT, "the quorum is back", || (machines[0].types(&lab, 0, GET).code == Some(0)).then_some(()));
    run(0, &format!("{remove} --timeout 60s"));
    run(1, "roundtable leave");
    assert_eq!(run(0, GET), "hello");

    // Where no node answers, it can't know what is left.
    machines[0].cut_power();
    let last = run(0, "roundtable service remove 2>&1");
    assert!(last.contains("stays a member") && last.contains("`roundtable remove NODE`"), "{last}");
}

/// A machine without a network, whose user has typed these commands and written a key.
fn machine_after(typed: &str) -> Option<(Lab, Systemd)> {
    let lab = Lab::machine_without_network()?;
    let systemd = Systemd::new(&lab, 0)?;
    systemd.done(&lab, 0, &format!("{typed}\nroundtable put greeting hello --timeout 60s"));
    Some((lab, systemd))
}

const GET: &str = "roundtable get greeting --timeout 60s";

#[test]
#[ignore = "slow"]
fn a_boot_waits_for_the_disk_and_a_node_that_has_left_stays_down() {
    let Some((lab, systemd)) =
        machine_after("roundtable service install --partitions 1 --data-dir disk/data")
    else {
        return;
    };
    systemd.cut_power();
    fs::rename(systemd.home.join("disk"), systemd.home.join("unmounted")).unwrap();
    systemd.boot(&lab, 0, "waits for its data");
    for command in ["get greeting", "service status", "service install --redis", "up"] {
        systemd.refused(&lab, &format!("roundtable {command} --timeout 100ms"), "Mount its disk");
    }
    assert!(!systemd.home.join("disk").exists());
    assert_eq!(systemd.done(&lab, 0, &format!("mv unmounted disk; {GET}")), "hello");

    systemd.done(&lab, 0, "roundtable leave --discard-data");
    within(LIMIT, "the node has ended", || (!systemd.node.runs()).then_some(()));
    systemd.boot(&lab, 0, "has left its swarm, and stays down");
    systemd.refused(&lab, GET, "service install --new");
    systemd.done(&lab, 0, "roundtable service install --new");
    assert_eq!(systemd.types(&lab, 0, GET).code, Some(3));

    // The same if the node leaves while `up` continues with the service's data.
    systemd.done(&lab, 0, "roundtable put greeting hello");
    systemd.cut_power();
    let up = "roundtable up --timeout 100ms >up.log 2>&1 & trap 'kill $! || true' EXIT";
    systemd.done(&lab, 0, &format!("{up}; {GET}; roundtable leave --discard-data; wait"));
    systemd.boot(&lab, 0, "has left its swarm, and stays down");
}

#[test]
fn a_service_shows_the_way_to_its_token_and_takes_it_along_when_it_is_removed() {
    let Some((lab, systemd)) = machine_after("roundtable service install --partitions 1") else { return };
    let said = systemd.done(&lab, 0, "roundtable service install --http");
    let (_, rest) = said.split_once("the link with the token is in ").expect("a path");
    let file = rest.lines().next().unwrap();
    let link = systemd.done(&lab, 0, &format!("cat {file}"));
    let (page, token) = link.trim().split_once('#').expect("a token");
    assert!(page == "http://127.0.0.1:7480/" && !said.contains(token), "{said}");
    systemd.cut_power();
    systemd.done(&lab, 0, &format!("[ -e {file} ] && roundtable service remove && [ ! -e {file} ]"));
}

#[test]
fn a_service_keeps_its_options_and_its_secret_until_they_are_named() {
    let secret = "5a".repeat(32);
    let install = format!(
        "ln -s /bin/cat cat; echo {secret} | XDG_CONFIG_HOME=$HOME/dotfiles roundtable service install --partitions 1 \
         --name kitchen --zone a --program copy=./cat --secret-file /dev/stdin"
    );
    let Some((lab, systemd)) = machine_after(&install) else { return };
    let said = systemd.done(&lab, 0, "cd systemd; roundtable service install --redis --unset zone");
    assert!(said.ends_with("listens on 127.0.0.1:7400\nRedis clients connect to 127.0.0.1:6379\n"), "{said}");
    let unit = systemd.read(UNIT);
    let options = " --name=kitchen --partitions=1 --program=copy=./cat --redis=127.0.0.1 --secret-file=";
    assert!(unit.contains(options) && !unit.contains("--zone"), "{unit}");
    for (options, why) in [
        ("--new", "the service runs in its swarm"),
        ("--join 4-violin-harbor", "already"),
        ("--lan --open", "already"),
        ("--data-dir empty", "without its data"),
        ("--in-memory", "without its data"),
        ("--unset reddis", "the name of an option"),
        ("--redis-password-file missing", "with its old options again"),
    ] {
        systemd.refused(&lab, &format!("roundtable service install {options}"), why);
        assert_eq!(systemd.read(UNIT), unit);
    }
    systemd.done(&lab, 0, "roundtable service restart");
    assert_eq!(
        systemd.done(&lab, 0, &format!("ROUNDTABLE_SECRET={secret} {GET} --server 127.0.0.1:7400")),
        "hello"
    );
    assert!(systemd.done(&lab, 0, "roundtable service status").contains(options));
}

#[test]
fn a_released_unit_starts_and_can_be_amended() {
    let released = format!(
        "mkdir -p .config/systemd/user; cat >{UNIT} <<END\n\
         # Written by \\`roundtable service install\\`. \\`roundtable service remove\\` removes it.\n\
         [Service]\nExecStart=$(command -v roundtable) up --partitions=1 --data-dir=$HOME/data\nEND\n\
         systemctl --user start roundtable-node.service"
    );
    let Some((lab, systemd)) = machine_after(&released) else { return };
    systemd.done(&lab, 0, "roundtable service install --name kitchen");
    let unit = systemd.read(UNIT);
    assert!(unit.contains("/data --name=kitchen --partitions=1") && unit.contains("Type=notify"), "{unit}");
    assert_eq!(systemd.done(&lab, 0, GET), "hello");
}

/// The package's unit only sets variables.
#[test]
#[ignore = "slow"]
fn a_service_in_memory_tells_systemd_how_it_is_and_creates_only_one_swarm() {
    let Some(lab) = Lab::machine_without_network() else { return };
    fs::create_dir(lab.file("service")).unwrap();
    let start = |name: &str| {
        let path = lab.file(&format!("{name}.socket"));
        let (systemd, mut up) = (UnixDatagram::bind(&path).unwrap(), lab.roundtable(0));
        up.env("NOTIFY_SOCKET", path).env("ROUNDTABLE_SERVICE_DIR", lab.file("service"));
        up.args(["up", "--in-memory", "--lan", "--no-mdns", "--partitions", "1"]);
        let (node, mut heard, mut message) = (Process::spawn(up, &lab.file(name)), String::new(), [0; 4096]);
        // A read with a timeout would fail at the signal of any other test's child.
        systemd.set_nonblocking(true).unwrap();
        within(LIMIT, "the node tells systemd that it is ready, and its status", || {
            match systemd.recv(&mut message) {
                Ok(length) => heard += &String::from_utf8_lossy(&message[..length]),
                Err(error) => assert_eq!(error.kind(), std::io::ErrorKind::WouldBlock),
            }
            (heard.contains("READY=1") && heard.contains("STATUS=")).then_some(())
        });
        node
    };
    let mut first = start("first");
    first.says("created the swarm", LIMIT);
    first.signal(Signal::HUP);
    lab.put(0, "greeting", "hello");
    assert!(!first.output().contains("leaving"), "{}", first.output());
    first.kill();

    // The boot goes on, although the other members are off.
    let mut second = start("second");
    second.says("waiting for a member of the swarm", LIMIT);
    assert!(!second.output().contains("created"), "{}", second.output());
}

#[test]
fn root_leaves_the_data_of_another_user_alone() {
    let Some(lab) = Lab::machine_without_network() else { return };
    let data = lab.file("theirs");
    fs::create_dir(&data).unwrap();
    fs::write(data.join("swarm"), "").unwrap();
    std::os::unix::fs::chown(data.join("swarm"), Some(1234), None).unwrap();
    let said = lab.cli(0, &["up", "--data-dir", data.to_str().unwrap()]);
    assert!(said.code == Some(1) && said.err.contains("the user 1234"), "{said:?}");
    assert_eq!(fs::read_dir(data).unwrap().count(), 1);
}

#[test]
#[cfg(target_os = "linux")]
fn a_node_in_the_background_is_ready_when_its_command_returns() {
    let lab = Lab::this_machine();
    for first in [true, false] {
        let started = lab.json(0, &["up", "--background", "--partitions", "1"]).expect("an answer");
        fs::write(lab.file("pid"), started["pid"].to_string()).unwrap();
        let node = Detached(lab.file("pid"));
        let log = fs::read_to_string(started["log"].as_str().unwrap()).unwrap();
        assert!(log.contains(" listens on ") && !log.contains("warning"), "{log}");
        assert_eq!(rustix::process::getsid(node.pid()).ok(), node.pid(), "no terminal ends it");
        assert_eq!(
            lab.cli(0, &["put", "greeting", "hello", "--if-absent"]).code,
            Some(if first { 0 } else { 4 })
        );

        let said = lab.cli(0, &["up", "--background", "--new"]);
        assert!(said.code == Some(1) && said.err.contains("stop it first"), "{said:?}");
        assert_eq!(lab.cli(0, &["stop"]).code, Some(0));
        within(LIMIT, "the process ends", || (!node.runs()).then_some(()));
    }
}

#[test]
#[ignore = "slow"]
fn beside_a_service_a_plain_node_gets_only_the_commands_that_name_its_swarm() {
    let Some(lab) = Lab::machine_without_network() else { return };
    let Some(systemd) = Systemd::new(&lab, 0) else { return };
    systemd.done(
        &lab,
        0,
        "roundtable service install --swarm shop --partitions 1; roundtable put whose shop",
    );
    let script = "roundtable up --background --in-memory --partitions 1 >&2
        roundtable put whose stray >&2 || echo $?
        export ROUNDTABLE_SWARM=default
        roundtable put whose test >&2
        roundtable get whose
        roundtable leave --discard-data >&2";
    assert_eq!(systemd.done(&lab, 0, script), "2\ntest");
    assert_eq!(systemd.done(&lab, 0, "roundtable get whose"), "shop");
}

#[test]
fn beside_the_package_root_is_advised_sudo_and_not_a_second_swarm() {
    let Some(lab) = Lab::machine_without_network() else { return };
    let Some(systemd) = Systemd::new(&lab, 0) else { return };
    let enable = "install -D /dev/null system/multi-user.target.wants/roundtable.service";
    let said = systemd.root_types(&lab, 0, &format!("{enable}; roundtable members")).err;
    assert!(said.contains("`sudo -u roundtable`") && !said.contains("roundtable up"), "{said}");
}

#[test]
#[ignore = "slow"]
fn under_sudo_root_is_advised_into_the_swarm_of_the_caller() {
    for (options, server) in [("--lan", ""), ("", "--server 127.0.0.1")] {
        let Some(lab) = Lab::bridge(1) else { return };
        let Some(systemd) = Systemd::new(&lab, 0) else { return };
        systemd.done(
            &lab,
            0,
            &format!("roundtable service install --partitions 1 {options}; roundtable put greeting hello"),
        );
        let as_root = |variables: &str, typed: &str| {
            let home = "mkdir -p -m 700 root/run; export HOME=$PWD/root XDG_RUNTIME_DIR=$PWD/root/run";
            systemd.root_types(&lab, 0, &format!("{home} {variables}; roundtable {typed} 2>&1"))
        };
        let sudo = |typed: &str| as_root("SUDO_USER=ann SUDO_UID=1000", typed);
        assert!(as_root("", "get greeting").out.contains("`roundtable up` starts one"));
        for typed in ["lock nightly -- true", "doctor"] {
            let said = sudo(typed).out;
            let steps = [
                "of ann",
                "`roundtable invite`",
                "`sudo roundtable login CODE`",
                "`--server 127.0.0.1`",
                "`roundtable up`",
            ];
            assert!(steps.map(|step| said.find(step).expect(&said)).is_sorted(), "{said}");
        }
        let mut invite = systemd.begins(&lab, 0, "roundtable invite --format json");
        let shown: serde_json::Value = serde_json::from_str(&invite.says("\"code\"", LIMIT)).unwrap();
        let said = sudo(&format!("login {} {server}", shown["code"].as_str().unwrap()));
        assert_eq!((said.code, sudo("get greeting").out.as_str()), (Some(0), "hello"), "{said:?}");
    }
}

#[test]
#[ignore = "slow"]
fn a_service_with_a_damaged_file_says_how_to_join_again() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    let Some(systemd) = Systemd::new(&lab, 1) else { return };
    lab.up_ready(0, &["--lan", "--partitions", "1"]);
    lab.put(0, "greeting", "hello");
    let join = format!("--join {}", lab.cli(0, &["ticket"]).out.trim());
    systemd.done(&lab, 1, &format!("roundtable service install --weight 0 {join}"));
    for file in ["node", "swarm"] {
        systemd.cut_power();
        fs::write(systemd.home.join(".local/state/roundtable/1").join(file), "").unwrap();
        systemd.boot(&lab, 1, "Move that directory aside");
        let again =
            format!("mv .local/state/roundtable/1 {file}.old; roundtable service install --new {join}");
        systemd.done(&lab, 1, &again);
        assert_eq!(systemd.done(&lab, 1, GET), "hello");
    }
}
