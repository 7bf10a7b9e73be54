//! A process stays with its swarm beside copies and strangers, and ends only when its own swarm refuses it.

use std::fs;

use crate::fixtures::lab::network::address;
use crate::fixtures::lab::process::Process;
use crate::fixtures::lab::script::secret_file;
use crate::fixtures::lab::{LIMIT, Lab, within};

const MOVED: &str = "has moved to another swarm";
const STRANGER: &str = "answers in place of its swarm";
const VOID: &str = "the secret is no longer valid";

impl Lab {
    /// Starts a node on disk with the secret in the file `secret`.
    fn up_in_shop(&mut self, node: usize, flags: &[&str]) {
        let secret = self.file("secret").display().to_string();
        self.up_durable_with(node, &[&["--partitions", "1", "--secret-file", &secret], flags].concat());
        self.ready(node);
    }

    /// Starts node 0, and takes a backup whose banner is out of date.
    fn open_shop(&mut self, flags: &[&str]) {
        secret_file(self, "secret");
        self.up_in_shop(0, &[flags, &["--expect=1"]].concat());
        self.script(0, r#""$0" put banner yesterday && "$0" backup night.rtb && "$0" put banner today"#);
    }

    /// Starts node 1 as a copy that takes over. Node 0 must be out of its reach.
    fn up_copy(&mut self, flags: &[&str]) {
        let backup = self.file("night.rtb").display().to_string();
        self.up_in_shop(1, &[&["--restore", &backup, "--take-over"], flags].concat());
        self.says(1, "restored the backup of");
    }

    fn watch_banner(&self, host: usize, options: &str) -> Process {
        let line = format!(r#"exec "$0" watch banner --reconnect --timeout 2s {options}"#);
        let mut watch = self.start_script(host, "watch", &line);
        watch.says("today", LIMIT);
        watch
    }

    /// Lets a command fail at a closed port, for longer than any process waits before it moves or ends.
    fn outlast_all_waits(&self, host: usize) {
        let said = self.cli(host, &["get", "banner", "--server", "127.0.0.1:1", "--timeout", "10s"]);
        assert_eq!(said.code, Some(6));
    }
}

#[test]
#[ignore = "slow"]
fn a_watch_does_not_look_for_its_stopped_node_in_a_copy_at_another_port() {
    let Some(mut lab) = Lab::machine_without_network() else { return };
    lab.open_shop(&[]);
    let mut watch = lab.watch_banner(0, "");
    lab.terminate(0);
    lab.up_copy(&["--port", "7500"]);
    lab.outlast_all_waits(0);
    lab.terminate(1);
    lab.up_in_shop(0, &[]);
    lab.put(0, "banner", "tomorrow");
    assert!(!watch.output().contains("yesterday"), "{}", watch.output());
    watch.says("tomorrow", LIMIT);
}

#[test]
#[ignore = "slow"]
fn a_client_follows_a_copy_only_when_no_member_of_its_swarm_answers() {
    let Some(mut lab) = Lab::bridge(3) else { return };
    lab.open_shop(&["--lan", "--no-mdns"]);
    let mut watch =
        lab.watch_banner(2, &format!("--server {} --server {} --secret-file secret", address(0), address(1)));
    lab.cut(&[0], &[1]);
    lab.up_copy(&["--lan", "--no-mdns"]);
    // The link breaks, and the copy answers first. The member accepts connections, but is too busy for a handshake.
    lab.pause(0);
    watch.says("reconnecting", LIMIT);
    lab.outlast_all_waits(2);
    assert!(!watch.output().contains("yesterday"), "{}", watch.output());
    lab.resume(0);
    lab.put(0, "banner", "tomorrow");
    watch.says("tomorrow", LIMIT);
    assert!(
        !watch.output().contains(MOVED) && !watch.output().contains("restore a backup"),
        "{}",
        watch.output()
    );

    // The node is lost. As a tunnel would, its port accepts connections, and closes them.
    lab.kill(0);
    let tunnel =
        "import socket\nport = socket.create_server(('', 7400))\nwhile True: port.accept()[0].close()";
    let _tunnel = lab.start_script(0, "tunnel", &format!(r#"exec python3 -c "{tunnel}""#));
    watch.says("yesterday", LIMIT);
    assert!(watch.says(MOVED, LIMIT).contains("WARN"));
}

#[test]
#[ignore = "slow"]
fn a_ticket_leads_only_into_its_swarm_and_the_copies_that_take_over() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    let network = ["--lan", "--no-mdns"];
    lab.open_shop(&network);
    lab.script(0, r#""$0" ticket --save ticket"#);
    let lose_the_node = |lab: &mut Lab| {
        lab.kill(0);
        fs::remove_dir_all(lab.data_dir(0)).unwrap();
    };
    let join =
        |lab: &Lab| lab.start_script(1, "joiner", r#"exec "$0" up --in-memory --no-mdns --join @ticket"#);

    lose_the_node(&mut lab);
    lab.up_in_shop(0, &[&network[..], &["--expect=1"]].concat());
    let said = lab.try_script(1, r#""$0" put banner stray --server @ticket --timeout 3s"#);
    assert!(said.code == Some(6) && said.err.contains("get its ticket"), "{said:?}");
    join(&lab).says("not joined", LIMIT);
    let by_secret = format!(r#""$0" get banner --server {} --secret-file ticket"#, address(0));
    assert_eq!(lab.try_script(1, &by_secret).code, Some(3));

    let backup = lab.file("night.rtb").display().to_string();
    for _ in 0..2 {
        lose_the_node(&mut lab);
        lab.up_in_shop(0, &[&network[..], &["--restore", &backup, "--take-over"]].concat());
        assert_eq!(lab.script(1, r#""$0" get banner --server @ticket"#), "yesterday");
        lab.script(1, r#"rm night.rtb && "$0" backup night.rtb --server @ticket"#);
    }
    join(&lab).says("joined the swarm", LIMIT);
}

#[test]
#[ignore = "slow"]
fn a_copy_gets_the_name_and_secret_only_if_it_takes_over_from_a_swarm_that_is_gone() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.open_shop(&["--lan", "--no-mdns"]);
    let restore = r#"exec "$0" up --lan --no-mdns --data-dir copy --restore night.rtb --secret-file secret"#;
    let said = lab.try_script(1, restore);
    assert!(
        said.code == Some(2) && said.err.contains("--take-over") && said.err.contains("sandbox"),
        "{said:?}"
    );
    assert_eq!(lab.try_script(1, &format!("{restore} --take-over")).code, Some(4));
    for (drill, options) in
        [("renamed", "--swarm drill --secret-file secret"), ("new-secret", "--swarm default")]
    {
        let line = format!(r#"exec "$0" up --data-dir {drill}.data --restore night.rtb {options}"#);
        lab.start_script(1, drill, &line).says("restored the backup of", LIMIT);
    }
    lab.kill(0);
    lab.start_script(1, "first", &format!("{restore} --swarm default --take-over"))
        .says("restored the backup of", LIMIT);
    lab.start_script(1, "second", restore).says("continues with its own data", LIMIT);
}

#[test]
#[ignore = "slow"]
fn a_watch_waits_while_a_stranger_has_the_address_of_its_node() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.open_shop(&["--lan", "--no-mdns"]);
    let mut watch = lab.watch_banner(1, &format!("--server {} --secret-file secret", address(0)));
    lab.terminate(0);
    lab.up_ready(
        0,
        &["--lan", "--no-mdns", "--expect=1", "--partitions=1", "--secret-file", &secret_file(&lab, "other")],
    );
    watch.says(STRANGER, LIMIT);
    lab.outlast_all_waits(1);
    lab.kill(0);
    lab.up_in_shop(0, &["--lan", "--no-mdns"]);
    lab.put(0, "banner", "tomorrow");
    watch.says("tomorrow", LIMIT);
    assert_eq!(watch.output().matches(STRANGER).count(), 1);
}

#[test]
#[ignore = "slow"]
fn after_a_rotation_each_process_ends_or_says_once_that_its_secret_is_void() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.open_shop(&["--lan", "--no-mdns"]);
    let start = |host, name: &str, options: &str, line: &str| {
        lab.start_script(host, name, &format!(r#"exec "$0" --timeout 2s {options} {line}"#))
    };
    let mut holder = start(0, "holder", "", "lock boss --lease 1m -- sh -c 'echo runs; exec sleep 600'");
    let mut local = start(0, "local", "", "register local here");
    holder.says("runs", LIMIT);
    local.says("version", LIMIT);
    // No node ever answers at the second address, as at that of a Docker bridge.
    let remote = format!("--server {} --server {} --secret-file secret", address(0), address(1));
    let watch = lab.watch_banner(1, &remote);
    let [mut register, mut serve, waiter, mut server, mut chat] = [
        ("register", "register web/1 here"),
        ("serve", "serve --redis"),
        ("waiter", "elect boss --note standby -- true"),
        ("server", "register web/2 here -- sh -c 'echo runs; exec sleep 600'"),
        ("chat", "chat"),
    ]
    .map(|(name, line)| start(1, name, &remote, line));
    register.says("version", LIMIT);
    serve.says("Redis clients connect", LIMIT);
    server.says("runs", LIMIT);
    chat.says("you are", LIMIT);
    within(LIMIT, "it waits", || lab.cli(0, &["locks", "boss"]).out.contains("standby").then_some(()));

    lab.output_of(0, &["secret", "rotate"]);
    for mut process in [watch, register, serve, waiter] {
        assert!(
            process.ended(LIMIT).code() == Some(6) && process.output().contains(VOID),
            "{}",
            process.output()
        );
    }
    assert!(!fs::read_to_string(lab.file("watch")).unwrap().contains(STRANGER));
    server.says(VOID, LIMIT);
    chat.says(VOID, LIMIT);
    lab.outlast_all_waits(1);
    for (mut process, notes) in [(server, 1), (chat, 1), (holder, 0), (local, 0)] {
        let said = process.output();
        assert!(process.try_ended().is_none() && said.matches(VOID).count() == notes, "{said}");
    }
}

#[test]
#[ignore = "slow"]
fn a_member_without_data_on_loopback_leaves_a_node_on_the_network_its_port() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    for (reach, port) in [(&[][..], ":7400"), (&["--lan", "--port", "7400"], ":7401")] {
        lab.up_durable_with(0, &[&["--partitions", "1"], reach].concat());
        lab.ready(0);
        lab.terminate(0);
        let mut redis = lab.start_script(0, "redis", r#"exec "$0" up --weight 0 --in-memory --redis"#);
        assert!(redis.says(" listens on ", LIMIT).ends_with(port), "{}", redis.output());
        assert!(redis.says("Redis clients connect", LIMIT).contains(":6379"));
    }
}
