//! README from top to bottom, as one user follows it on several machines, each with its own home directory.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use roundtable::MAX_DEADLINE;
use rustix::process::Signal;
use serde_json::Value;

use crate::fixtures::entry_point::entry_point;
use crate::fixtures::lab::documents::{README, Text, codes, examples, masked};
use crate::fixtures::lab::network::address;
use crate::fixtures::lab::process::Process;
use crate::fixtures::lab::systemd::Systemd;
use crate::fixtures::lab::{LIMIT, Lab, binary, setting, within};
use crate::fixtures::program::has;

/// The variable that makes [`the_rust_snippets`] run.
const SNIPPET: &str = "ROUNDTABLE_TEST_SNIPPET";
/// The code and the address in README's commands.
const CODE: &str = "4-violin-harbor";
const ADDRESS: &str = "192.168.1.7";

/// A user in the middle of README. No block can be skipped.
struct Reader {
    /// The terminals with a program that runs. They end before the lab does.
    terminals: Vec<Process>,
    services: Vec<Systemd>,
    lab: Lab,
    text: Text,
}

impl Reader {
    /// A program on a machine, which knows only its user's directories.
    fn program(&self, host: usize, program: &Path) -> Command {
        let home = self.lab.file(&format!("home{host}"));
        std::fs::create_dir_all(&home).unwrap();
        let mut command = self.lab.command(host, program);
        for name in ["ROUNDTABLE_RUNTIME_DIR", "XDG_STATE_HOME", "DISPLAY", "WAYLAND_DISPLAY"] {
            command.env_remove(name);
        }
        let path = format!("{}:{}", self.lab.file("").display(), std::env::var("PATH").unwrap());
        command
            .env("HOME", &home)
            .env("XDG_RUNTIME_DIR", home.join("run"))
            .env("PATH", path)
            .current_dir(home);
        command
    }

    /// Types a command, and returns what it has printed when it ends.
    fn types(&self, host: usize, typed: &str) -> String {
        let mut shell = self.program(host, Path::new("sh"));
        shell.args(["-c", &format!("exec 2>&1\n{typed}")]);
        Lab::said(shell).out
    }

    /// Types each command of the next block, and compares what it prints.
    fn follows(&mut self, host: usize) {
        for (typed, shown) in examples(self.text.block("console")) {
            let said = self.types(host, typed);
            assert_eq!(masked(&said), masked(shown), "$ {typed}\n{said}");
        }
    }

    /// Types a command in a new terminal, and waits until it prints this. Returns the terminal's number.
    fn opens(&mut self, host: usize, typed: &str, until: &str) -> usize {
        let number = self.terminals.len();
        let mut shell = self.program(host, Path::new("sh"));
        // Tests that run as a script's background job inherit an ignored SIGINT, and a terminal doesn't.
        shell.args(["-c", &format!("exec env --default-signal=INT {typed}")]);
        self.terminals.push(Process::spawn(shell, &self.lab.file(&format!("terminal{number}"))));
        self.terminals[number].says(until, LIMIT);
        number
    }

    fn presses_ctrl_c(&mut self, terminal: usize) {
        self.terminals[terminal].signal(Signal::INT);
        assert!(self.terminals[terminal].ended(LIMIT).success());
    }

    /// Puts a real code and the first machine's address into a command.
    fn invited(&self, inviter: usize, number: usize, typed: &str) -> String {
        let shown = self.terminals[inviter].output();
        let code = codes(&shown).nth(number).unwrap_or_else(|| panic!("{shown}"));
        typed.replace(CODE, code).replace(ADDRESS, &address(0))
    }

    /// Types a command that installs a service. `None` if this machine can't stand in for systemd.
    fn installs(&mut self, host: usize, typed: &str) -> Option<()> {
        let systemd = Systemd::new(&self.lab, host)?;
        let said = systemd.types(&self.lab, host, typed);
        assert_eq!(said.code, Some(0), "{said:?}");
        self.services.push(systemd);
        Some(())
    }

    fn waits_until_any_node_may_stop(&self, host: usize) {
        let may_stop = || self.types(host, "roundtable members").contains("any one node may stop now");
        within(LIMIT, "any one node may stop", || may_stop().then_some(()));
    }

    fn first_screen(&mut self) {
        let (demo, test) = self.text.block("sh").split_once('\n').unwrap();
        let said = self.types(0, &format!("{} && echo succeeded", demo.replace("cargo run", "roundtable")));
        assert!(said.contains("nothing is lost"), "{said}");
        assert!(said.ends_with("\"Quick start\" in README.md.\nsucceeded\n"), "{said}");
        assert_eq!(test, "cargo test");
    }

    fn quick_start(&mut self) {
        self.text.reads("`alias roundtable=target/debug/roundtable`");
        self.text.reads("Run `roundtable up` in three terminals");
        let nodes = [(); 3].map(|()| self.opens(0, "roundtable up", "ed the swarm"));
        self.waits_until_any_node_may_stop(0);
        self.follows(0);
        self.text.reads("Crash one of the nodes");
        self.terminals[nodes[0]].signal(Signal::KILL);
        self.follows(0);
        let help = self.text.reads("roundtable help");
        assert!(self.types(0, help).contains("invite"));
        let dashboard = self.text.reads("roundtable dashboard");
        let dashboard = self.opens(0, dashboard, "open the link");
        self.presses_ctrl_c(dashboard);
        self.text.reads("`cargo install ");
        self.text.reads("Stop the nodes from above");
        self.presses_ctrl_c(nodes[1]);
        self.presses_ctrl_c(nodes[2]);
    }

    /// Machines 0 to 2 get a service, and machine 3 gets a login.
    fn network(&mut self) -> Option<()> {
        let [first, invite, join] = self.text.block("sh").lines().collect::<Vec<_>>()[..] else {
            panic!("three commands")
        };
        self.installs(0, first)?;
        let inviter = self.opens(0, invite, "within ten minutes");
        self.installs(1, &self.invited(inviter, 0, join))?;
        assert!(self.types(1, "roundtable put invited yes").starts_with("version"));
        let login = self.text.reads("roundtable login 4-violin-harbor");
        let second_inviter = self.opens(0, "roundtable invite", "within ten minutes");
        self.types(3, &self.invited(second_inviter, 0, login));
        assert_eq!(self.types(3, "roundtable get invited").trim(), "yes");
        let by_address = self.text.block("sh");
        self.installs(2, &self.invited(inviter, 1, by_address))?;
        self.waits_until_any_node_may_stop(2);
        Some(())
    }

    /// The first example of the chapter on jobs, on the machines that README has set up.
    fn script(&mut self) {
        let chapter = include_str!("../../../../src/docs/jobs.md");
        let mut jobs = Text(chapter.split_once("## Your script on all machines").unwrap().1);
        let offer = jobs.reads("roundtable up --weight 0 --in-memory --program 'sum=cksum {}'");
        for host in 0..3 {
            self.opens(host, offer, "joined the swarm");
        }
        let run = jobs.reads("ls /bin/*sh | roundtable job run sum --input -");
        within(LIMIT, "the new nodes are members without data", || {
            let view =
                serde_json::from_str::<Value>(&self.types(0, "roundtable members --format json")).ok()?;
            let is_new = |it: &&Value| it["state"] == "alive" && it["weight"] == 0;
            (view["members"].as_array()?.iter().filter(is_new).count() == 3).then_some(())
        });
        let sums = self.types(0, "ls /bin/*sh | xargs cksum");
        let said = self.types(0, run);
        assert!(!sums.is_empty() && said.contains(&sums), "{said}");
        self.waits_until_any_node_may_stop(1);
    }

    fn other_languages(&mut self) {
        let beside_login = self.opens(3, "roundtable up --redis", "created the swarm");
        self.terminals[beside_login].says("commands that name no swarm fail", LIMIT);
        self.presses_ctrl_c(beside_login);
        let redis = self.text.reads("roundtable up --weight 0 --in-memory --redis");
        let redis = self.opens(2, redis, "joined the swarm");
        if has("redis-cli") {
            assert_eq!(self.types(2, "redis-cli get menu").trim(), "soup");
        }
        self.presses_ctrl_c(redis);
        let http = self.text.reads("roundtable up --weight 0 --in-memory --http");
        self.opens(2, http, "joined the swarm");
    }

    fn rust(&mut self) {
        let mut copy = include_str!("readme.rs").lines().map(str::trim);
        for line in self.text.block("rust").lines() {
            assert!(copy.any(|copied| copied == line.trim()), "copy this below: {line}");
        }
        self.waits_until_any_node_may_stop(1);
        let mut program = self.program(1, &std::env::current_exe().unwrap());
        program.args(entry_point(the_rust_snippets)).env(SNIPPET, "1");
        let terminal = self.terminals.len();
        self.terminals.push(Process::spawn(program, &self.lab.file("snippets")));
        within(LIMIT, "the program waits for a signal", || {
            assert_eq!(self.terminals[terminal].try_ended(), None);
            self.terminals[terminal].catches(Signal::INT).then_some(())
        });
        self.presses_ctrl_c(terminal);
        assert_eq!(self.types(0, "roundtable get invoices/last").trim(), "1204");
    }

    fn chat_on_three_machines(&mut self) {
        let users = [(0, "ann"), (1, "bob"), (2, "cleo")];
        let chats = users.map(|(host, nick)| self.opens(host, &format!("roundtable chat {nick}"), "you are"));
        for (speaker, (host, nick)) in chats.into_iter().zip(users) {
            self.terminals[speaker].types(&format!("hello from {host}\n"));
            for listener in chats {
                self.terminals[listener].says(&format!("{nick}: hello from {host}"), LIMIT);
            }
        }
    }

    /// Nothing that ran in a terminal was needed: the three services have all keys.
    fn ends_every_terminal_and_reboots(&mut self) {
        self.types(0, r#"seq 200 | sed 's/.*/{"key":"k&","value":"&"}/' | roundtable import -"#);
        for terminal in self.terminals.iter_mut().rev() {
            if terminal.try_ended().is_none() {
                terminal.signal(Signal::INT);
                terminal.ended(LIMIT);
            }
        }
        self.services.iter().for_each(Systemd::cut_power);
        for (host, systemd) in self.services.iter().enumerate() {
            systemd.boot(&self.lab, host, "back in the swarm");
        }
        self.waits_until_any_node_may_stop(0);
        for host in 0..4 {
            let read = "exec 2>/dev/null; roundtable scan k --count; roundtable get menu; roundtable get invoices/last";
            assert_eq!(self.types(host, read), "200\nsoup1204");
        }
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        // The lab prints their output if the test fails.
        self.terminals.iter_mut().for_each(Process::kill);
        self.lab.ended.append(&mut self.terminals);
    }
}

#[test]
#[ignore = "slow"]
fn readme_works_from_top_to_bottom() {
    let Some(lab) = Lab::bridge(3) else { return };
    symlink(std::path::absolute(binary()).unwrap(), lab.file("roundtable")).unwrap();
    let mut reader = Reader { terminals: Vec::new(), services: Vec::new(), lab, text: Text(README) };
    reader.first_screen();
    reader.quick_start();
    let Some(()) = reader.network() else { return };
    reader.text.reads("## Chat");
    reader.follows(3);
    reader.script();
    reader.other_languages();
    reader.rust();
    reader.text.reads("## How it works");
    reader.text.block("text");
    reader.text.has_no_more_blocks();
    reader.chat_on_three_machines();
    reader.ends_every_terminal_and_reboots();
}

/// Not a test by itself: the program of [`readme_works_from_top_to_bottom`].
#[tokio::test(flavor = "multi_thread")]
async fn the_rust_snippets() {
    if setting(SNIPPET).is_some() {
        Box::pin(node()).await.unwrap();
    }
}

/// README's lines, word for word and in its order.
async fn node() -> Result<(), Box<dyn std::error::Error>> {
    let node = roundtable::Node::builder().start().await?;
    node.ready().await;
    let client = node.client();
    // A busy machine must not decide the test.
    let client = client.with_deadline(MAX_DEADLINE);
    client.put("greeting", "hello").await?;

    let guard = client.lock("invoices").acquire().await?;
    guard.held().put("invoices/last", "1204").await?;
    guard.release().await?;

    node.leave_on_signal().await?; // waits for Ctrl-C or SIGTERM, then hands over to the other nodes
    Ok(())
}
