//! The guide from top to bottom, on five machines with their own names, homes and stand-ins for systemd.
//!
//! With `ROUNDTABLE_TRANSCRIPTS=show`, the test prints the real outputs, from which to update the guide.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::{Pid, Signal, kill_process};

use crate::fixtures::entry_point::entry_point;
use crate::fixtures::lab::documents::{Text, codes, masked};
use crate::fixtures::lab::process::Process;
use crate::fixtures::lab::systemd::Systemd;
use crate::fixtures::lab::{LIMIT, Lab, binary, say, setting, within};

const GUIDE: &str = include_str!("../../../../../src/docs/guide.md");
/// The names of the lab's hosts. They have no digits, so outputs must show them as the guide does.
const MACHINES: [&str; 5] = ["oak", "elm", "ash", "fir", "yew"];
const OAK: usize = 0;
const ELM: usize = 1;
const ASH: usize = 2;
const FIR: usize = 3;
const YEW: usize = 4;
/// The variable that makes [`a_program_of_the_guide`] run, with the program's name.
const PROGRAM: &str = "ROUNDTABLE_TEST_GUIDE";
/// The commands that show a state which the guide expects "after a moment". They are repeated until they do.
const LOOKS: [&str; 3] = ["roundtable members", "roundtable scan web/", "roundtable shards carts"];

/// Includes a program of the guide as a module.
macro_rules! program {
    ($name:ident, $file:literal) => {
        #[expect(clippy::print_stdout, reason = "the guide shows what it prints")]
        mod $name {
            include!($file);

            pub(super) const SOURCE: &str = include_str!($file);

            pub(super) fn run() {
                main().unwrap();
            }
        }
    };
}

program!(web, "web.rs");
program!(carts, "carts.rs");

/// A user in the middle of the guide. No block can be skipped.
struct Reader {
    /// The commands that still run. They end before the lab does.
    terminals: Vec<Process>,
    /// The machines that have power.
    services: BTreeMap<usize, Systemd>,
    /// The real code for each one that the guide shows.
    codes: BTreeMap<&'static str, String>,
    /// The commands so far, with their real output.
    transcript: Vec<String>,
    lab: Lab,
    text: Text,
}

impl Reader {
    fn new() -> Option<Self> {
        let lab = Lab::bridge(3)?;
        symlink(std::path::absolute(binary()).unwrap(), lab.file("roundtable")).unwrap();
        let services = (0..MACHINES.len()).map(|host| Some((host, Systemd::new(&lab, host)?)));
        let services = services.collect::<Option<_>>()?;
        let reader = Self {
            terminals: Vec::new(),
            services,
            codes: BTreeMap::new(),
            transcript: Vec::new(),
            lab,
            text: Text(GUIDE),
        };
        (0..MACHINES.len()).for_each(|host| reader.boots(host));
        // Midnight must not come between two runs of the nightly job.
        reader.saves(OAK, "../date", "#!/bin/sh\necho 2027-01-04");
        Some(reader)
    }

    fn home(&self, host: usize) -> PathBuf {
        self.lab.file(&format!("home{host}"))
    }

    fn boots(&self, host: usize) {
        let id = fs::read("/proc/sys/kernel/random/uuid").unwrap();
        fs::write(self.home(host).join("boot"), id).unwrap();
    }

    /// A command of a user who is not root, on a machine with its own name and boot id.
    fn shell(&self, host: usize, typed: &str) -> Command {
        let machine = "hostname $0 && mount --bind boot /proc/sys/kernel/random/boot_id && \
                       exec unshare --map-user=1000 sh -c \"$1\" 2>&1";
        let (home, mut shell) = (self.home(host), self.lab.command(host, Path::new("unshare")));
        for name in ["ROUNDTABLE_RUNTIME_DIR", "XDG_STATE_HOME", "XDG_CONFIG_HOME"] {
            shell.env_remove(name);
        }
        let (tools, rest) = (home.join("systemd"), std::env::var("PATH").unwrap());
        assert!(tools.join("systemctl").exists(), "no stand-in for systemd");
        shell.env("PATH", format!("{}:{}:{rest}", tools.display(), self.lab.file("").display()));
        shell.env("HOME", &home).env("XDG_RUNTIME_DIR", home.join("run")).current_dir(&home);
        shell.args(["--uts", "--mount", "sh", "-c", machine, MACHINES[host], typed]);
        shell
    }

    /// Types a command that must succeed, and returns what it has printed.
    fn types(&self, host: usize, typed: &str) -> String {
        let said = Lab::said(self.shell(host, typed));
        assert_eq!(said.code, Some(0), "{}$ {typed}\n{said:?}", MACHINES[host]);
        said.out.replace(self.home(host).to_str().unwrap(), "/home/ann")
    }

    /// Saves a script. A shell writes it: no one can run a file that a child of another test has inherited.
    fn saves(&self, host: usize, name: &str, script: &str) {
        self.types(host, &format!("cat >{name} <<'END'\n{script}\nEND\nchmod +x {name}"));
    }

    /// Starts a command in a new terminal, and waits until it has printed this. Returns all that it has printed.
    fn opens(&mut self, host: usize, typed: &str, shown: &str) -> String {
        let file = self.lab.file(&format!("terminal{}", self.terminals.len()));
        self.terminals.push(Process::spawn(self.shell(host, &format!("exec {typed}")), &file));
        self.last_terminal_shows(shown)
    }

    fn last_terminal_shows(&mut self, shown: &str) -> String {
        let terminal = self.terminals.last_mut().unwrap();
        within(LIMIT, shown, || {
            let (ended, said) = (terminal.try_ended(), terminal.output());
            assert_eq!(ended, None, "{said}");
            lines(shown).is_subset(&lines(&said)).then_some(said)
        })
    }

    /// Types each command of the next block on its machine, and compares what it prints.
    fn follows(&mut self) {
        for (host, typed, shown) in examples(self.text.block("console")) {
            let typed = self.codes.iter().fold(typed.to_owned(), |it, (shown, real)| it.replace(shown, real));
            let said = if let Some(typed) = typed.strip_suffix(" &") {
                self.opens(host, typed, shown)
            } else if typed.starts_with("roundtable invite") {
                self.opens(host, &typed, shown);
                let terminal = self.terminals.last_mut().unwrap();
                terminal.says("within ten minutes", LIMIT);
                let said = terminal.output();
                self.codes.extend(codes(shown).zip(codes(&said).map(str::to_owned)));
                said
            } else if LOOKS.contains(&typed.as_str()) {
                within(LIMIT, &format!("{typed} shows\n{shown}"), || {
                    Some(Lab::said(self.shell(host, &typed)).out).filter(|said| agrees(said, shown))
                })
            } else {
                let said = self.types(host, &typed);
                assert!(agrees(&said, shown), "{}$ {typed}\n{said}", MACHINES[host]);
                said
            };
            self.transcript.push(format!("{}$ {typed}\n{}", MACHINES[host], said.trim_end()));
        }
    }

    /// Gives these machines the program of the next block: a script that runs this test's copy of it.
    fn builds(&mut self, name: &str, source: &str, hosts: &[usize]) {
        assert_eq!(self.text.block("rust,no_run"), source.trim(), "copy the program to {name}.rs");
        let tests = std::env::current_exe().unwrap();
        let test = entry_point(a_program_of_the_guide).join(" ") + " --quiet";
        let script = format!("#!/bin/sh\n{PROGRAM}={name} exec '{}' \"$@\" {test}", tests.display());
        for &host in hosts {
            self.saves(host, name, &script);
        }
    }

    /// The machine falls silent, and its processes end.
    fn loses_power(&mut self, host: usize) {
        let others: Vec<usize> = (0..MACHINES.len()).filter(|&other| other != host).collect();
        self.lab.cut(&[host], &others);
        self.services.remove(&host);
        self.ends_processes(host);
    }

    /// Kills all processes in a host's namespace, and so also the command of a `register`.
    fn ends_processes(&self, host: usize) {
        let mut list = Command::new("ip");
        list.args(["netns", "pids", &self.lab.network().host(host)]);
        for pid in Lab::said(list).out.lines().filter_map(|pid| Pid::from_raw(pid.parse().ok()?)) {
            // It may have ended meanwhile.
            let _ = kill_process(pid, Signal::KILL);
        }
    }

    fn three_machines(&mut self) {
        assert!(self.text.block("sh").starts_with("cargo install "));
        for _ in 0..5 {
            self.follows();
        }
        self.text.reads("reboot all three machines");
        for host in [OAK, ELM, ASH] {
            self.types(host, "systemctl --user disable --now roundtable-node.service");
        }
        for host in [ASH, ELM, OAK] {
            self.boots(host);
            self.types(host, "systemctl --user enable --now roundtable-node.service");
        }
        let may_stop = || Lab::said(self.shell(ELM, "roundtable members")).out.contains("node may stop now");
        within(LIMIT, "the nodes are back", || may_stop().then_some(()));
        self.follows();
    }

    fn nightly_job(&mut self) {
        let script = self.text.block("sh");
        for host in [OAK, ELM, ASH] {
            self.saves(host, "nightly.sh", script);
        }
        self.follows();
        let (_, job) = self.text.block("text").split_once("\n0 3 * * * ").unwrap();
        self.types(OAK, "roundtable del --prefix invoices/");
        let reader = &*self;
        let said = std::thread::scope(|scope| {
            let jobs = [OAK, ELM, ASH].map(|host| scope.spawn(move || reader.types(host, job)));
            jobs.map(|job| job.join().unwrap()).concat()
        });
        assert_eq!((said.matches("sending").count(), said.matches("sent by").count()), (1, 2), "{said}");
    }

    /// Waits until the load balancer's file lists this many servers.
    fn balances(&self, servers: usize) {
        let list = || fs::read_to_string(self.home(OAK).join("shop.conf")).ok();
        within(LIMIT, "the list is current", || list().filter(|it| it.matches(":8000;").count() == servers));
    }

    fn servers(&mut self) {
        self.follows();
        let script = self.text.block("sh");
        self.saves(OAK, "balance.sh", script);
        self.follows();
        self.balances(3);
        let script = self.text.block("sh");
        self.saves(ASH, "banner.sh", script);
        self.follows();
        let change = self.text.block("text");
        self.last_terminal_shows(change);
        let (_, command) = self.text.block("ini").split_once("ExecStart=/home/ann/.cargo/bin/").unwrap();
        self.opens(ASH, command.lines().next().unwrap(), change.lines().last().unwrap());

        self.text.block("toml");
        self.builds("web", web::SOURCE, &[ASH]);
        self.follows();
        self.builds("carts", carts::SOURCE, &[OAK, ELM, ASH]);
        self.follows();
        self.follows();
    }

    fn replacement(&mut self) {
        self.text.reads("`elm` loses power");
        self.loses_power(ELM);
        self.follows();
        self.balances(2);
        self.text.reads("its shards have new owners");
        let have_moved = || !self.types(OAK, "roundtable shards carts").contains("elm");
        within(LIMIT, "the shards have left the dead machine", || have_moved().then_some(()));
        for _ in 0..3 {
            self.follows();
        }
    }

    fn backup(&mut self) {
        self.follows();
        self.follows();
        self.text.reads("all three machines are lost");
        for host in [OAK, ASH, FIR] {
            self.loses_power(host);
        }
        fs::copy(self.home(OAK).join("shop.rtb"), self.home(YEW).join("shop.rtb")).unwrap();
        self.follows();
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        if std::thread::panicking() || setting("ROUNDTABLE_TRANSCRIPTS").is_some() {
            say(&self.transcript.join("\n"));
        }
        (0..MACHINES.len()).for_each(|host| self.ends_processes(host));
        // The lab prints their output if the test fails.
        self.lab.ended.append(&mut self.terminals);
    }
}

/// The commands of a `console` block, each with its host and the output that the guide shows.
fn examples(block: &'static str) -> Vec<(usize, &'static str, &'static str)> {
    let mut rest = block;
    let mut examples = Vec::new();
    while let Some((machine, command)) = rest.split_once("$ ") {
        let host = MACHINES.iter().position(|name| *name == machine.trim()).expect("a prompt");
        let end = MACHINES.iter().filter_map(|name| command.find(&format!("\n{name}$ "))).min();
        let (example, after) = command.split_at(end.unwrap_or(command.len()));
        let (typed, shown) = example.split_once('\n').unwrap_or((example, ""));
        examples.push((host, typed, shown));
        rest = after;
    }
    examples
}

/// The lines of an output, in no order, since members have none. The words that confirm a code differ each time.
fn lines(output: &str) -> BTreeSet<String> {
    let lines = output.lines().filter(|line| !["", "...", "running 1 test"].contains(line));
    lines.flat_map(|line| masked(line.split_once("both show").map_or(line, |(before, _)| before))).collect()
}

/// Whether a command has printed what the guide shows, and no more unless the guide leaves lines out.
fn agrees(said: &str, shown: &str) -> bool {
    let is_part = shown.lines().any(|line| line == "...");
    if is_part { lines(shown).is_subset(&lines(said)) } else { lines(shown) == lines(said) }
}

#[test]
#[ignore = "slow"]
fn the_guide_works_from_top_to_bottom() {
    let Some(mut reader) = Reader::new() else { return };
    reader.three_machines();
    reader.nightly_job();
    reader.servers();
    reader.replacement();
    reader.backup();
    reader.text.has_no_more_blocks();
}

/// Not a test by itself: the programs of [`the_guide_works_from_top_to_bottom`].
#[test]
fn a_program_of_the_guide() {
    match setting(PROGRAM).as_deref() {
        Some("web") => web::run(),
        Some("carts") => carts::run(),
        _ => return,
    }
    // Before the test harness prints its summary.
    std::process::exit(0);
}
