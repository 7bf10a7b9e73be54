//! Starts the program under test, apart from the settings and files of the user who runs the tests.

use std::ffi::OsStr;
use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use super::swarm::{LIMIT, until};

/// The program under test.
pub(super) const PROGRAM: &str = env!("CARGO_BIN_EXE_roundtable");

/// The variable of `--threads`.
pub(super) const THREADS: &str = "ROUNDTABLE_THREADS";

/// The threads of a test's node or host with this number. Tokio has one scheduler for one thread and another for
/// several, so each gets half of the nodes. The test's name decides which half, so a failure repeats.
pub(super) fn threads_of(number: usize) -> &'static str {
    let test: usize = std::thread::current().name().unwrap_or_default().bytes().map(usize::from).sum();
    ["1", "3"][(test + number) % 2]
}

/// A command for [`PROGRAM`], or for a program that starts it, with its own state directory.
pub(super) fn isolated(program: impl AsRef<OsStr>, state_dir: &Path) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(|name| name.starts_with("ROUNDTABLE_")) {
            command.env_remove(name);
        }
    }
    // A busy machine must not decide a test. A test that expects a command to give up says after how long.
    command.env("ROUNDTABLE_TIMEOUT", "60s").env("XDG_STATE_HOME", state_dir).stdin(Stdio::null());
    command
}

/// An output for a process, which appears only if its test fails. The harness captures what the threads of a test print.
pub(super) fn captured() -> Stdio {
    let (reader, writer) = std::io::pipe().unwrap();
    std::thread::spawn(move || {
        for line in BufReader::new(reader).split(b'\n').map_while(Result::ok) {
            eprintln!("{}", String::from_utf8_lossy(&line));
        }
    });
    writer.into()
}

/// Runs a command to its end, and returns its exit code, standard output and standard error.
pub(super) fn finish(command: &mut Command) -> (i32, String, String) {
    let (code, out, error) = finish_with(command, b"");
    (code, String::from_utf8(out).unwrap(), error)
}

fn finish_with(command: &mut Command, input: &[u8]) -> (i32, Vec<u8>, String) {
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(input).unwrap();
    }
    let (process, (end, ended)) = (Pid::from_child(&child), std::sync::mpsc::channel());
    std::thread::spawn(move || end.send(child.wait_with_output().unwrap()));
    let output = ended.recv_timeout(LIMIT).unwrap_or_else(|_| {
        let killed = kill_process(process, Signal::KILL);
        panic!("not within {LIMIT:?}: {command:?} (killed: {killed:?})")
    });
    let code = output.status.code().unwrap_or_else(|| panic!("{command:?}: {output:?}"));
    (code, output.stdout, String::from_utf8(output.stderr).unwrap())
}

/// A directory that stands for a machine: its nodes and commands find each other, and no others.
pub(super) struct Machine(pub(super) TempDir);

impl Machine {
    pub(super) fn path(&self) -> &Path {
        self.0.path()
    }

    pub(super) fn save(&self, name: &str, bytes: impl AsRef<[u8]>) {
        fs::write(self.path().join(name), bytes).unwrap();
    }

    pub(super) fn script(&self, name: &str, text: &str) {
        self.save(name, format!("#!/bin/sh\n{text}\n"));
        fs::set_permissions(self.path().join(name), fs::Permissions::from_mode(0o755)).unwrap();
    }

    /// The text of a file; empty if there is none yet.
    pub(super) fn file(&self, name: &str) -> String {
        fs::read_to_string(self.path().join(name)).unwrap_or_default()
    }

    pub(super) fn bytes(&self, name: &str) -> Vec<u8> {
        fs::read(self.path().join(name)).unwrap()
    }

    /// Any program, such as a shell, in this directory.
    pub(super) fn program(&self, program: &str) -> Command {
        let mut command = isolated(program, &self.path().join("state"));
        command.env(THREADS, threads_of(0)).current_dir(self.path()).stderr(captured());
        command
    }

    /// `roundtable` with the words of this line.
    pub(super) fn command(&self, line: &str) -> Command {
        let mut command = self.program(PROGRAM);
        command.arg("--runtime-dir").arg(self.path().join("run")).args(line.split_whitespace());
        command
    }

    /// The exit code, standard output and standard error of a command.
    pub(super) fn typed(&self, line: &str) -> (i32, String, String) {
        finish(&mut self.command(line))
    }

    /// As [`Self::typed`], with bytes for input and output.
    pub(super) fn piped(&self, line: &str, input: &[u8]) -> (i32, Vec<u8>, String) {
        finish_with(self.command(line).stdin(Stdio::piped()), input)
    }

    /// The standard output of a command that must succeed.
    #[track_caller]
    pub(super) fn out(&self, line: &str) -> String {
        self.says(line, 0, "").0
    }

    /// Asserts the exit code of a command and a part of its standard error. Returns both outputs.
    #[track_caller]
    pub(super) fn says(&self, line: &str, code: i32, text: &str) -> (String, String) {
        let said = self.typed(line);
        assert!(said.0 == code && said.2.contains(text), "{line}: {said:?}");
        (said.1, said.2)
    }

    /// Starts a command whose standard output goes to this file.
    pub(super) fn begin(&self, command: &mut Command, file: &str) -> Running {
        let output = self.path().join(file);
        Running { child: command.stdout(fs::File::create(&output).unwrap()).spawn().unwrap(), output }
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the processes of this test had {THREADS}={}", threads_of(0));
        }
    }
}

/// A process that ends with its test.
pub(super) struct Running {
    pub(super) child: Child,
    output: PathBuf,
}

impl Running {
    /// Waits until it has written a whole line with this text, and returns the line.
    pub(super) async fn says(&mut self, text: &str) -> String {
        let mut found = None;
        let is_written = || {
            let (ended, all) = (self.child.try_wait().unwrap(), fs::read_to_string(&self.output).unwrap());
            let mut lines = all.split_inclusive('\n');
            found = lines.find(|line| line.contains(text) && line.ends_with('\n')).map(str::to_owned);
            assert!(found.is_some() || ended.is_none(), "it ended before it said {text:?}: {all}");
            found.is_some()
        };
        until(text, is_written).await;
        found.unwrap()
    }

    /// Waits until it has ended.
    pub(super) async fn ended(&mut self) -> ExitStatus {
        until("the process ends", || self.child.try_wait().unwrap().is_some()).await;
        self.child.wait().unwrap()
    }

    pub(super) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // It may have ended already.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}
