//! README from top to bottom, as one user follows it on several machines, each with its own home directory.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use rustix::process::Signal;

use super::documents::{README, examples, masked};
use super::network::address;
use super::process::Process;
use super::service::Systemd;
use super::{LIMIT, Lab, binary, setting, within};
use crate::machine::has;

/// The variable that makes [`the_rust_snippet`] run.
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
    rest: &'static str,
}

impl Reader {
    /// The next block, which is in this language.
    fn block(&mut self, language: &str) -> &'static str {
        let (_, rest) = self.rest.split_once("\n```").expect("one more block");
        let (block, rest) = rest.split_once("\n```").expect("its end");
        self.rest = rest;
        block.strip_prefix(language).unwrap_or_else(|| panic!("run this block: {block}")).trim()
    }

    /// Reads on to these words, which come before the next block.
    fn reads<'a>(&mut self, words: &'a str) -> &'a str {
        let (before, rest) = self.rest.split_once(words).unwrap_or_else(|| panic!("README lacks {words:?}"));
        assert!(!before.contains("```"), "a block comes before {words:?}");
        self.rest = rest;
        words
    }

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
        for (typed, shown) in examples(self.block("console")) {
            let said = self.types(host, typed);
            assert_eq!(masked(&said), masked(shown), "$ {typed}\n{said}");
        }
    }

    /// Types a command in a new terminal, and waits until it prints this. Returns the terminal's number.
    fn opens(&mut self, host: usize, typed: &str, until: &str) -> usize {
        let number = self.terminals.len();
        let mut shell = self.program(host, Path::new("sh"));
        shell.args(["-c", &format!("exec {typed}")]);
        self.terminals.push(Process::spawn(shell, &self.lab.file(&format!("terminal{number}"))));
        self.terminals[number].says(until, LIMIT);
        number
    }

    fn presses_ctrl_c(&mut self, terminal: usize) {
        self.terminals[terminal].signal(Signal::INT);
        assert!(self.terminals[terminal].ended(LIMIT).success());
    }

    /// Runs `invite` on the first machine, and puts its code and its address into a command.
    fn invited(&mut self, typed: &str) -> String {
        let terminal = self.opens(0, "roundtable invite", "adds a node");
        let shown = self.terminals[terminal].output();
        let code = shown.split_whitespace().next().unwrap();
        assert!(code.parse::<roundtable::invite::Code>().is_ok(), "{shown}");
        typed.replace(CODE, code).replace(ADDRESS, &address(0))
    }

    fn waits_until_any_node_may_stop(&self, host: usize) {
        let may_stop = || self.types(host, "roundtable members").contains("any one node may stop now");
        within(LIMIT, "any one node may stop", || may_stop().then_some(()));
    }

    fn first_screen(&mut self) {
        let demo = self.block("sh").replace("cargo run", "roundtable");
        let demo = self.opens(0, &demo, "Ctrl-C ends the demo");
        self.presses_ctrl_c(demo);
        assert_eq!(self.block("sh"), "cargo test");
    }

    fn quick_start(&mut self) {
        assert!(self.block("sh").starts_with("cargo install "));
        self.reads("Run `roundtable up` in three terminals");
        let nodes = [(); 3].map(|()| self.opens(0, "roundtable up", "ed the swarm"));
        self.waits_until_any_node_may_stop(0);
        self.follows(0);
        self.reads("Crash one of the nodes");
        self.terminals[nodes[0]].signal(Signal::KILL);
        self.follows(0);
        let dashboard = self.reads("roundtable dashboard");
        let dashboard = self.opens(0, dashboard, "open the link");
        self.presses_ctrl_c(dashboard);
        let help = self.reads("roundtable help");
        assert!(self.types(0, help).contains("invite"));
        self.reads("Stop those from above first");
        self.presses_ctrl_c(nodes[1]);
        self.presses_ctrl_c(nodes[2]);
    }

    /// Machines 0 to 2 get a node, and machine 3 a login.
    fn network(&mut self) {
        let [(up, shown)] = examples(self.block("console"))[..] else { panic!("one command") };
        let first = self.opens(0, up, "run `roundtable invite` here");
        let said = self.terminals[first].output();
        // This terminal is a file, so its events begin with their time.
        let lines: Vec<_> =
            masked(&said).iter().map(|line| line.trim_start_matches("# ").to_owned()).collect();
        assert!(lines.starts_with(&masked(shown)), "{said}");

        self.reads("`roundtable invite` shows a code");
        let (join, login) = self.block("sh").split_once('\n').unwrap();
        let join = self.invited(join);
        self.opens(1, &join, "joined the swarm");
        assert!(self.types(1, "roundtable put invited yes").starts_with("version"));
        let login = self.invited(login);
        self.types(3, &login);
        assert_eq!(self.types(3, "roundtable get invited").trim(), "yes");

        let by_address = self.block("sh");
        let by_address = self.invited(by_address);
        self.opens(2, &by_address, "joined the swarm");
        self.waits_until_any_node_may_stop(2);
    }

    /// The nodes of machines 0 to 2 become services, and their machines reboot.
    fn services(&mut self) {
        let typed = self.block("sh");
        for host in 0..3 {
            let Some(systemd) = Systemd::new(&self.lab, host) else { return };
            let said = systemd.types(&self.lab, host, typed);
            assert_eq!(said.code, Some(0), "{said:?}");
            self.services.push(systemd);
            self.waits_until_any_node_may_stop(host);
        }
        for (host, systemd) in self.services.iter().enumerate() {
            systemd.reboot(&self.lab, host);
        }
        self.waits_until_any_node_may_stop(0);
        assert_eq!(self.types(3, "roundtable get invited").trim(), "yes");
    }

    fn other_languages(&mut self) {
        let redis = self.reads("roundtable up --redis");
        let redis = self.opens(2, redis, "joined the swarm");
        if has("redis-cli") {
            assert_eq!(self.types(2, "redis-cli get menu").trim(), "soup");
        }
        self.presses_ctrl_c(redis);
        let http = self.reads("roundtable up --http");
        self.opens(2, http, "back in the swarm");

        let indented = |line: &str| if line.is_empty() { "\n".to_owned() } else { format!("    {line}\n") };
        let snippet: String = self.block("rust").lines().map(indented).collect();
        assert!(include_str!("readme.rs").contains(&snippet), "copy the snippet into `snippet`");
        let mut program = self.program(1, &std::env::current_exe().unwrap());
        program.args(["--exact", "lab::readme::the_rust_snippet", "--nocapture"]).env(SNIPPET, "1");
        let said = Lab::said(program);
        assert_eq!(said.code, Some(0), "{said:?}");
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
    let mut reader = Reader { terminals: Vec::new(), services: Vec::new(), lab, rest: README };
    reader.first_screen();
    reader.quick_start();
    reader.network();
    reader.services();
    reader.reads("## Chat");
    reader.follows(3);
    reader.other_languages();
    assert!(!reader.rest.contains("```"), "a new block: run it");
    reader.chat_on_three_machines();
}

/// Not a test by itself: the program of [`readme_works_from_top_to_bottom`].
#[tokio::test(flavor = "multi_thread")]
async fn the_rust_snippet() {
    if setting(SNIPPET).is_some() {
        Box::pin(snippet()).await.unwrap();
    }
}

/// README's code, word for word.
async fn snippet() -> Result<(), Box<dyn std::error::Error>> {
    use roundtable::Node;

    let node = Node::builder().start().await?;
    node.ready().await;
    let client = node.client();
    client.put("greeting", "hello").await?;

    let guard = client.lock("invoices").acquire().await?;
    client.put_fenced("invoices/last", "1204", guard.token()).await?;
    guard.release().await?;
    Ok(())
}
