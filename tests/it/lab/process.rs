//! A process under test: its output is kept, and it does not outlive its owner.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use super::{now, within};

/// A running process.
#[derive(Debug)]
pub(super) struct Process {
    child: Child,
    output: PathBuf,
    /// When it was started.
    pub(super) started: Duration,
}

impl Process {
    /// Runs a command, with both its outputs into one file.
    pub(super) fn spawn(command: Command, output: &Path) -> Self {
        Self::spawn_into(command, File::create(output).expect("a file for the output"), output)
    }

    /// The same with any open file; [`Process::output`] reads `output`.
    pub(super) fn spawn_into(mut command: Command, file: File, output: &Path) -> Self {
        let both = file.try_clone().expect("a second handle");
        let started = now();
        let child = command
            .stdin(Stdio::piped())
            .stdout(file)
            .stderr(both)
            .spawn()
            .unwrap_or_else(|error| panic!("{command:?}: {error}"));
        Self { child, output: output.to_owned(), started }
    }

    /// Its output so far.
    pub(super) fn output(&self) -> String {
        let bytes = std::fs::read(&self.output).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Waits until it has written this; returns the line.
    pub(super) fn says(&mut self, text: &str, limit: Duration) -> String {
        within(limit, &format!("the output says {text:?}"), || {
            let output = self.output();
            if let Some(line) = output.lines().find(|line| line.contains(text)) {
                return Some(line.to_owned());
            }
            if let Some(status) = self.child.try_wait().expect("a child of ours") {
                // Its last output may have arrived between the two checks.
                let all = self.output();
                let found = all.lines().find(|line| line.contains(text)).map(str::to_owned);
                return Some(
                    found.unwrap_or_else(|| panic!("ended ({status}) before it said {text:?}: {all}")),
                );
            }
            None
        })
    }

    /// Sends a signal.
    pub(super) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).expect("a child of ours");
    }

    /// Ends it at once, unless it has ended.
    pub(super) fn kill(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }

    /// Whether it is paused.
    pub(super) fn is_stopped(&self) -> bool {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id())).expect("it runs");
        status.lines().any(|line| line.starts_with("State:\tT"))
    }

    /// Whether it has a handler for a signal.
    pub(super) fn catches(&self, signal: Signal) -> bool {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id())).expect("it runs");
        let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:\t")).expect("a mask");
        u64::from_str_radix(caught, 16).expect("a number") >> (signal.as_raw() - 1) & 1 == 1
    }

    /// Writes to its standard input.
    pub(super) fn types(&mut self, text: &str) {
        let input = self.child.stdin.as_mut().expect("it is open");
        input.write_all(text.as_bytes()).expect("it reads");
    }

    /// Writes an empty line to its standard input, unless it has ended.
    pub(super) fn nudge(&mut self) {
        drop(self.child.stdin.as_mut().expect("it is open").write_all(b"\n"));
    }

    /// Closes its standard input.
    pub(super) fn close_input(&mut self) {
        drop(self.child.stdin.take());
    }

    /// Its exit status, if it has ended.
    pub(super) fn try_ended(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("a child of ours")
    }

    /// Waits until it has ended.
    pub(super) fn ended(&mut self, limit: Duration) -> ExitStatus {
        within(limit, "the process ends", || self.try_ended())
    }

    /// Resident memory, in KiB.
    pub(super) fn resident_kib(&self) -> u64 {
        self.kib("VmRSS:")
    }

    /// The same without files, such as its program.
    pub(super) fn allocated_kib(&self) -> u64 {
        self.kib("RssAnon:")
    }

    fn kib(&self, field: &str) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id())).expect("it runs");
        let line = status.lines().find_map(|line| line.strip_prefix(field)).expect("a size");
        line.trim().trim_end_matches(" kB").parse().expect("a number")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A process that is no child of the test, by the file with its id. It ends when this is dropped.
pub(super) struct Detached(pub(super) PathBuf);

impl Detached {
    pub(super) fn pid(&self) -> Option<Pid> {
        Pid::from_raw(std::fs::read_to_string(&self.0).ok()?.trim().parse().ok()?)
    }

    pub(super) fn runs(&self) -> bool {
        let status = self.pid().and_then(|pid| std::fs::read_to_string(format!("/proc/{pid}/status")).ok());
        status.is_some_and(|status| !status.contains("State:\tZ"))
    }

    pub(super) fn kill(&self) {
        if let Some(pid) = self.pid().filter(|_| self.runs()) {
            // It may have ended meanwhile.
            let _ = kill_process(pid, Signal::KILL);
        }
    }
}

impl Drop for Detached {
    fn drop(&mut self) {
        self.kill();
    }
}
