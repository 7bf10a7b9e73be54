//! Machines that come in by a short code, and others that guess it.

use std::time::Duration;

use roundtable_client::invite::{Code, RedeemError, redeem};
use rustix::process::Signal;

use crate::fixtures::entry_point::entry_point;
use crate::fixtures::lab::inviter::{last_code, words};
use crate::fixtures::lab::process::{Detached, Process};
use crate::fixtures::lab::systemd::Systemd;
use crate::fixtures::lab::{LIMIT, Lab, measured, rounds, say, setting, since, within};
use crate::fixtures::program::has;

/// The variable with the file where a [`guesser`] reads the inviter's output.
const GUESS: &str = "ROUNDTABLE_TEST_GUESS";
/// The variable with the number of its guesses.
const GUESSES: &str = "ROUNDTABLE_TEST_GUESSES";
/// From the typed code to a node in the swarm.
const JOIN_LIMIT: Duration = Duration::from_secs(3);

impl Lab {
    /// A swarm of one node that other machines reach.
    fn with_a_node(hosts: usize) -> Option<Self> {
        let mut lab = Self::bridge(hosts)?;
        lab.up_ready(0, &["--lan"]);
        Some(lab)
    }

    /// Starts a new node at a terminal, and types a code of node 0 when it asks.
    fn joins_at_a_terminal(&self, host: usize, is_whole_line: bool) {
        if !has("script") {
            return;
        }
        // `script` gives the node a terminal, and types what it reads.
        let node = self.roundtable(host);
        let words = std::iter::once(node.get_program()).chain(node.get_args());
        let words: Vec<&str> = words.map(|word| word.to_str().expect("text")).collect();
        // The end of its terminal only asks the node to leave, so the test kills it by its id.
        let line =
            format!("echo $$ >{}; exec {} up --lan --in-memory", self.file("pid").display(), words.join(" "));
        let mut command = std::process::Command::new("script");
        command.args(["-qefc", &line, "/dev/null"]);
        for (name, value) in node.get_envs() {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        let mut terminal = Process::spawn(command, &self.file("terminal"));
        let _node = Detached(self.file("pid"));
        terminal.says("type the code from there to join", LIMIT);
        let mut inviter = self.invite(0, "invite");
        let line = inviter.process.says("adds a node", LIMIT);
        terminal.types(&format!("{}\n", if is_whole_line { line } else { inviter.code().to_string() }));
        terminal.says("joined the swarm", LIMIT);
        inviter.used();
        assert!(!terminal.output().contains("created the swarm"));
    }
}

#[test]
fn a_second_machine_joins_by_a_code_that_somebody_types() {
    let Some(mut lab) = Lab::with_a_node(2) else { return };
    lab.put(0, "greeting", "hello");
    for round in 0..rounds(2) {
        let mut inviter = lab.invite(0, &format!("invite{round}"));
        let code = inviter.code().to_string();
        // It has no password for the port, and doesn't use the code up.
        let said = lab.cli(1, &["up", "--in-memory", "--join", &code, "--redis", "0.0.0.0"]);
        assert!(said.code == Some(2) && said.err.contains("--redis-password-file"), "{said:?}");
        lab.up(1, &["--join", &code]);
        let theirs = lab.says(1, " lets this machine in: ");
        assert_eq!(words(&theirs), inviter.used());
        lab.says(1, "joined the swarm");
        let took = since(lab.node(1).started);
        measured("from the code to a member", took, JOIN_LIMIT);
        assert_eq!(lab.get(1, "greeting"), "hello");
        let shown = [lab.node(0).output(), lab.node(1).output(), inviter.process.output()].concat();
        assert!(!shown.contains("rt1"), "somebody shows the ticket: {shown}");
        lab.terminate(1);
    }
}

#[test]
fn a_client_logs_in_once_and_needs_no_flag() {
    let Some(lab) = Lab::with_a_node(1) else { return };
    lab.put(0, "greeting", "hello");
    let [client, _] = lab.client_hosts();
    assert_eq!(lab.cli(client, &["get", "greeting"]).code, Some(6));
    let mut inviter = lab.invite(0, "invite");
    let code = inviter.code().to_string();
    let said = lab.cli(client, &["login", &code, "--server", "192.168.77.1:7400"]);
    assert!(said.code == Some(0) && words(&said.err) == inviter.used(), "{said:?}");
    let said = lab.cli(client, &["get", "greeting"]);
    assert!(said.out.trim() == "hello" && said.err.is_empty(), "{said:?}");
    let kept = |host: usize| lab.hosts[host].state_dir.join("roundtable");
    // A damaged file matters only to those who need it.
    std::fs::create_dir_all(kept(0)).expect("a directory");
    for host in [0, client] {
        std::fs::write(kept(host).join("login"), "damaged").expect("a file");
    }
    assert_eq!(lab.get(0, "greeting"), "hello");
    assert_eq!(lab.cli(client, &["get", "greeting"]).code, Some(1));
    assert_eq!(lab.cli(client, &["login", "--forget"]).code, Some(0));
    assert_eq!(lab.cli(client, &["get", "greeting"]).code, Some(6));
}

#[test]
fn invite_says_that_its_code_ends_with_it() {
    let Some(mut lab) = Lab::machine_without_network() else { return };
    lab.up_ready(0, &["--partitions", "1"]);
    let mut inviter = lab.invite(0, "invite").process;
    inviter.says("keep this command running", LIMIT);
    inviter.signal(Signal::INT);
    assert_eq!(inviter.ended(LIMIT).code(), Some(130));
    assert!(inviter.output().contains("the unused codes expire within 20 s"), "{}", inviter.output());
}

#[test]
#[ignore = "slow"]
fn invite_uses_the_service_or_else_the_lowest_port_on_the_network() {
    let Some(lab) = Lab::bridge(1) else { return };
    let Some(user) = Systemd::new(&lab, 0) else { return };
    let uses = |options: &str, port: &str| {
        // A command that takes any node would pass now and then.
        for _ in 0..3 {
            let mut inviter = user.begins(&lab, 0, &format!("roundtable invite --timeout 5m {options}"));
            let line = inviter.says("@192.168.77.1:", LIMIT);
            assert!(line.trim_end().ends_with(&format!("@192.168.77.1:{port}")), "{line}");
        }
    };
    user.done(&lab, 0, "roundtable service install --lan --port 7403 --partitions 1");
    let _nodes = ["--listen 127.0.0.1:7400", "--lan --port 7402", "--lan --port 7401"].map(|options| {
        let mut node = user.begins(&lab, 0, &format!("roundtable up --in-memory --weight 0 {options}"));
        node.says("joined the swarm", LIMIT);
        node
    });
    uses("", "7403");
    uses("--server 127.0.0.1:7402", "7402");
    user.cut_power();
    uses("", "7401");
}

#[test]
#[ignore = "slow"]
fn guesses_get_nothing_and_keep_nobody_out() {
    guessed(100);
}

#[test]
#[ignore = "long"]
fn a_thousand_guesses_get_nothing_and_keep_nobody_out() {
    guessed(1000);
}

/// A third machine guesses the code so often.
fn guessed(guesses: usize) {
    let Some(mut lab) = Lab::with_a_node(2) else { return };
    let mut inviter = lab.invite(0, "invite");
    let first = inviter.code();
    let third = lab.client_hosts()[0];
    let mut command = lab.command(third, &std::env::current_exe().expect("a program"));
    command.args(entry_point(guesser));
    command.env(GUESS, &inviter.output).env(GUESSES, guesses.to_string());
    let mut guesser = Process::spawn(command, &lab.file("guesser"));
    // The member serves meanwhile.
    let mut writes = 0;
    let status = within(LIMIT, "the guesses end", || {
        lab.put(0, "key", "value");
        writes += 1;
        guesser.try_ended()
    });
    assert!(status.success(), "{}", guesser.output());
    let output = inviter.process.output();
    let void = output.lines().filter(|line| line.contains("a wrong code came from 192.168.77.3")).count();
    say(&format!("{guesses} guesses made {void} codes void, during {writes} writes"));
    assert_eq!(void, 3, "{output}");
    let code = inviter.code();
    assert_ne!(code, first);
    lab.up(1, &["--join", &code.to_string()]);
    lab.says(1, "joined the swarm");
    inviter.used();
    assert!(!lab.node(0).output().contains("refused"), "{}", lab.node(0).output());
}

/// Not a test by itself: another one runs it on another machine, where it guesses the code that an inviter shows. It
/// reads the number there, which is no secret.
#[test]
fn guesser() {
    let Some(shown) = setting(GUESS) else { return };
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let address = ["192.168.77.1:7400".to_owned()];
    let guesses: usize = setting(GUESSES).expect("a number").parse().expect("a number");
    for guess in 0..guesses {
        let output = std::fs::read_to_string(&shown).expect("the inviter's output");
        let code = last_code(&output).expect("a code");
        let number = code.to_string().split('-').next().expect("a number").to_owned();
        let wrong = [format!("{number}-tiger-tulip"), format!("{number}-ocean-lemon")];
        let mut wrong = wrong.iter().map(|text| text.parse::<Code>().expect("a code"));
        let wrong = wrong.find(|wrong| *wrong != code).expect("another code");
        match runtime.block_on(redeem(wrong, &address, LIMIT)) {
            Err(RedeemError::WrongCode) if guess < 3 => {
                // The next guess is at the new code.
                within(LIMIT, "there is a new code", || {
                    let output = std::fs::read_to_string(&shown).expect("the inviter's output");
                    last_code(&output).filter(|new| *new != code)
                });
            }
            Err(RedeemError::TooManyGuesses) if guess >= 3 => {}
            other => panic!("guess {guess}: {other:?}"),
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_new_node_tells_of_a_swarm_of_the_same_name_and_asks_at_a_terminal() {
    let Some(mut lab) = Lab::bridge(3) else { return };
    // A node that is back in its swarm tells of it, too.
    lab.up_with(0, &["--lan"]);
    lab.terminate(0);
    lab.up_with(0, &["--lan"]);
    lab.says(0, "back in the swarm");
    lab.up(1, &["--lan", "--expect=1"]);
    let line = lab.says(1, "runs on 192.168.77.1 with another secret");
    assert!(
        line.contains("`roundtable invite` there") && line.contains("creates a separate swarm"),
        "{line}"
    );
    lab.says(1, "created the swarm");
    // The first one was there before, and learns of it too.
    lab.says(0, "runs on 192.168.77.2 with another secret");
    lab.terminate(1);
    lab.joins_at_a_terminal(2, false);
}

#[test]
#[ignore = "slow"]
fn a_new_node_joins_an_open_swarm_at_a_terminal() {
    let Some(mut lab) = Lab::bridge(2) else { return };
    lab.up_ready(0, &["--lan", "--open"]);
    lab.joins_at_a_terminal(1, true);
}
