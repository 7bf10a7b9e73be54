//! `sandbox`: runs a command with a private, temporary swarm.
//!
//! The nodes are a [`TestSwarm`] in this process, so they can't outlive it. The command finds them through the variable
//! of a [`Sandbox`], and `options::sandbox` keeps the account's variables from leading it elsewhere.

mod ports;

use std::ffi::OsString;
use std::io;
use std::process::ExitStatus;
use std::time::Duration;

use clap::{ArgMatches, Args};

use super::up::parse_memory_limit;
use crate::commands::Command;
use crate::commands::admin::restore::Restore;
use crate::connect::{PARENT_VARIABLE, Target};
use crate::local::inherited;
use crate::local::signals::{Signals, interruptible};
use crate::options::sandbox::variables_for;
use crate::options::variables::BACKGROUND_VARIABLE;
use crate::os::{self, words::ON_COMMANDS};
use crate::output::exit::Failure;
use crate::output::render::{Output, note};
use crate::supervisor::{Launch, passed_on};
use ports::Ports;
use roundtable_client::Connection;
use roundtable_client::report::units::parse_bytes;
use roundtable_core::private;
use roundtable_core::sandbox::Sandbox;
use roundtable_net::future::{ALL_AT_ONCE, join_all};
use roundtable_node::{Node, TestSwarm};

/// Time between SIGTERM and SIGKILL for the processes that the command leaves behind.
const GRACE: Duration = Duration::from_secs(3);
/// The command holds no lock, so this only decides how often its supervisor wakes up.
const LEASE: Duration = Duration::from_secs(10);
/// The variables by which a process learns of the command or the service that started it.
const OF_PARENT: [&str; 3] = [PARENT_VARIABLE, crate::systemd::VARIABLE, BACKGROUND_VARIABLE];

/// Run a test or a restore drill with a private, temporary swarm
#[derive(Debug, Args)]
#[command(after_help = format!("\
Examples:
  roundtable sandbox -- cargo test
  roundtable sandbox --redis -- pytest
  roundtable sandbox --restore monday.rtb -- roundtable get invoices/last
  roundtable sandbox                    a shell; `exit` ends the sandbox

The swarm runs in memory on this machine. Inside the command, `roundtable` and Rust clients use that swarm, and don't \
see your nodes, data directories or logins. `roundtable` ignores variables that lead to other swarms, such as \
ROUNDTABLE_SERVER. An option such as --server, or a ticket that a program is given, still leads where it says, and so \
does a Redis client with the usual port.

When the command exits, the processes that it left running are stopped, and the swarm is deleted. The exit code is that \
of the command.{ON_COMMANDS}"))]
pub(crate) struct InSandbox {
    /// Number of nodes, up to 16
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=16))]
    nodes: u8,
    /// Accept Redis clients on a free port. The command gets the URL in `REDIS_URL` and `ROUNDTABLE_REDIS_URL`
    #[arg(long)]
    redis: bool,
    /// Serve HTTP on a free port. The command gets `ROUNDTABLE_HTTP_URL` and `ROUNDTABLE_HTTP_TOKEN`
    #[arg(long)]
    http: bool,
    /// Restore this backup first, and fail if it is missing, damaged or incomplete
    #[arg(long, value_name = "FILE")]
    restore: Option<std::path::PathBuf>,
    /// Memory for the data of each node, for example 2GiB; by default a fifth of the machine's memory
    #[arg(long, value_name = "SIZE", value_parser = parse_memory_limit)]
    memory_limit: Option<u64>,
    /// Space for datasets on each node, in the directory for temporary files; by default 16GiB
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes)]
    data_limit: Option<u64>,
    /// The command and its arguments; by default your shell
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

impl Command for InSandbox {
    fn check(&self, matches: &ArgMatches) -> Result<(), String> {
        Target::refuse_options(matches, &["server", "swarm", "secret_file", "runtime_dir"], "a sandbox")
    }

    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let mut signals = Signals::new()?;
        let directory = Directory::create()?;
        let swarm = interruptible(self.start(&directory.0)).await??;
        let ended = tokio::select! {
            ended = Box::pin(self.run_in(&directory.0, &swarm, &mut signals, target, output)) => ended,
            never = obey_stops(&swarm) => match never {},
        };
        // A node deletes its temporary files when it ends.
        join_all(ALL_AT_ONCE, swarm.nodes().map(Node::end)).await;
        passed_on(ended?)
    }
}

impl InSandbox {
    async fn start(&self, sandbox: &Sandbox) -> Result<TestSwarm, Failure> {
        let mut node = Node::builder().owning_the_process().swarm(sandbox.swarm());
        if let Some(limit) = self.memory_limit {
            node = node.memory_limit(limit);
        }
        if let Some(limit) = self.data_limit {
            node = node.block_budget(limit);
        }
        Ok(TestSwarm::start_in_memory(self.nodes.into(), node, &sandbox.runtime_directory()).await?)
    }

    /// Restores the backup, opens the ports, and runs the command.
    async fn run_in(
        &self,
        sandbox: &Sandbox,
        swarm: &TestSwarm,
        signals: &mut Signals,
        target: &Target,
        output: Output,
    ) -> Result<ExitStatus, Failure> {
        if let Some(file) = &self.restore {
            let client = swarm.node(0).client().with_deadline(target.timeout);
            note(&interruptible(Restore::drill(file.clone(), &client)).await??.text(output));
        }
        // The ports have a connection of their own, so that they keep working if the command stops a node.
        let connection = Connection::builder()
            .join([swarm.node(0).ticket()])
            .runtime_directory(sandbox.runtime_directory());
        let ports = Ports::open(self.redis, self.http, connection).await?;
        let removed = OF_PARENT.map(|name| (name, None));
        inherited::set([&removed[..], &variables_for(sandbox), &ports.variables()].concat());

        let mut words = self.command.clone();
        if words.is_empty() {
            note(&format!("this shell uses the temporary swarm `{}`. `exit` deletes it.", sandbox.swarm()));
            words.push(os::shell());
        }
        let launch = Launch { words, has_input: true, lease: LEASE, grace: Some(GRACE), output };
        let not_run = |error| Failure::other(format!("the command was not run: {error}"));
        let mut command = launch.start(None, &[]).map_err(not_run)?;
        let status = loop {
            tokio::select! {
                signal = signals.next() => command.signal(signal),
                status = command.wait() => break status?,
            }
        };
        command.end(None).await?;
        Ok(status)
    }
}

/// Ends each node that a command inside has told to stop or to leave.
async fn obey_stops(swarm: &TestSwarm) -> std::convert::Infallible {
    let obey = async |node: &Node| {
        node.shutdown_requested().await;
        node.stop().await;
    };
    join_all(ALL_AT_ONCE, swarm.nodes().map(obey)).await;
    std::future::pending().await
}

/// The directory of a new sandbox. Dropping this removes it.
struct Directory(Sandbox);

impl Directory {
    fn create() -> Result<Self, Failure> {
        let parent = std::path::absolute(std::env::temp_dir())?;
        let sandbox = Sandbox::below(&parent, rand::random());
        private::make_directory(sandbox.directory()).map_err(|error| {
            Failure::other(format!("the command was not run: cannot write to {}: {error}", parent.display()))
        })?;
        Ok(Self(sandbox))
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        let path = self.0.directory();
        match roundtable_core::os::remove_dir_all(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                note(&format!("roundtable: cannot remove {} ({error}). Delete it by hand.", path.display()));
            }
            _ => {}
        }
    }
}

#[cfg(test)]
#[test]
fn a_sandbox_takes_no_option_that_names_another_swarm() {
    use crate::commands::parsed;
    for line in ["--swarm shop", "--server 10.0.0.5:7400", "--secret-file f", "--runtime-dir d"] {
        assert!(parsed::<InSandbox>(line).expect_err(line).contains("of its own"), "{line}");
    }
    assert_eq!(parsed::<InSandbox>("-- get --swarm shop").unwrap().command, ["get", "--swarm", "shop"]);
}
