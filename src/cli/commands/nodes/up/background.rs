//! `up --background`: starts the node as a process of its own, and returns when it is ready.
//!
//! This process does what needs a terminal, such as redeeming a code. The node's process writes its id to its standard
//! input when it is ready. Until then, this process shows the node's log.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Seek as _, SeekFrom, Write as _};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use super::Up;
use super::nearby::OtherSwarms;
use super::plan::{MeantSwarm, Starter};
use crate::connect::{SECRET_VARIABLE, Target, secret};
use crate::local::signals::Signals;
use crate::local::state;
use crate::options::variables::{BACKGROUND_VARIABLE, is_in_background};
use crate::os::{self, Detached, Log};
use crate::output::event::EventJson;
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, quote};
use roundtable_core::hidden::Hidden;
use roundtable_core::id::NodeId;
use roundtable_core::private;
use roundtable_node::Node;

/// Pause between two looks at the log.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A longer log is emptied at the next start.
const MAX_KEPT_LOG_BYTES: u64 = 1 << 20;
/// Room for the id of a node.
const MAX_REPORT_BYTES: usize = 128;
/// The most nodes of a user in the background.
const MAX_LOGS: u32 = 1000;

pub(crate) async fn start(
    up: &Up,
    meant: MeantSwarm,
    target: &Target,
    output: Output,
) -> Result<(), Failure> {
    let failure = |error: io::Error| Failure::other(format!("not started: {error}"));
    let (log, path) = open_log().map_err(failure)?;
    let mut lines = BufReader::new(File::open(&path).map_err(failure)?);
    lines.seek(SeekFrom::End(0))?;
    drop(up.open_ports(None, target).await?);
    // The node's process comes to the same plan, and reports it.
    let plan = up.plan(Starter::User, meant, &mut OtherSwarms::default(), target, output).await?;
    let join: Vec<&str> = plan.join.iter().map(|Hidden(text)| text.as_str()).collect();
    let mut signals = Signals::new()?;
    // Other users could read a ticket among the arguments. The secret's file may be a pipe, which is empty now.
    let mut command = Command::new(std::env::current_exe().map_err(failure)?);
    command
        .args(up.line(&plan, plan.data_dir.as_deref())?)
        .args(plan.new.then_some("--new"))
        .envs([("ROUNDTABLE_JOIN", join.join(",").as_str()), (BACKGROUND_VARIABLE, "1")])
        .env_remove(SECRET_VARIABLE)
        .envs(secret(target)?.map(|secret| (SECRET_VARIABLE, secret.to_text())))
        .env_remove("ROUNDTABLE_SECRET_FILE");
    let mut node = Detached::start(command, log).await.map_err(failure)?;
    let mut report = [0; MAX_REPORT_BYTES];
    let ready: Option<NodeId> = loop {
        tokio::select! {
            read = node.report(&mut report) => break String::from_utf8_lossy(&report[..read.unwrap_or(0)]).parse().ok(),
            () = tokio::time::sleep(POLL_INTERVAL) => show(&mut lines)?,
            _ = signals.next() => {
                node.stop()?;
                return Err(Failure::new(Code::Interrupted, "not started: the node was not ready yet, and stops"));
            }
        }
    };
    let ended = if ready.is_some() { None } else { Some(node.wait()?) };
    show(&mut lines)?;
    if let Some(status) = ended {
        let code =
            if status.code() == Some(Code::Usage.number().into()) { Code::Usage } else { Code::Failed };
        return Err(Failure::new(
            code,
            format!("not started: the node exited ({status}). Its log is {}", path.display()),
        ));
    }
    let mut end = if plan.in_memory && plan.data_dir.is_none() { "leave" } else { "stop" }.to_owned();
    let known = target.known();
    if let Some(id) = ready
        && let Some(swarm) = known.swarms.iter().find(|swarm| swarm.node_ids().contains(&id))
    {
        target.adopt_swarm(swarm, &known);
        if swarm.nodes.len() > 1 {
            end = format!("{end} {}", id.short());
        }
    }
    Ok(output.answer(
        || {
            format!(
                "the node runs in the background, and logs to {}; `roundtable {end}` stops it",
                path.display()
            )
        },
        || EventJson::Background { pid: node.id(), log: &path }.json(),
    )?)
}

/// The first log that no node has.
fn open_log() -> io::Result<(Log, PathBuf)> {
    let directory = state::directory().ok_or_else(|| io::Error::other(os::words::NO_HOME))?;
    let directory = directory.join("logs");
    let at = |error: io::Error| io::Error::other(format!("{}: {error}", directory.display()));
    private::make_directory(&directory).map_err(at)?;
    for number in 1..=MAX_LOGS {
        let path = directory.join(format!("{number}.log"));
        if let Some(log) = Log::claim(&path, MAX_KEPT_LOG_BYTES).map_err(at)? {
            return Ok((log, path));
        }
    }
    Err(at(io::Error::other("all logs are in use")))
}

/// Shows the new lines of the log.
fn show(lines: &mut BufReader<File>) -> io::Result<()> {
    lines.split(b'\n').try_for_each(|line| line.map(|line| quote(&String::from_utf8_lossy(&line))))
}

/// In the node's process: leaves the session, so that the end of the terminal doesn't end the node.
pub(crate) fn leave_terminal() -> io::Result<()> {
    if is_in_background() {
        os::leave_terminal()?;
    }
    Ok(())
}

/// In the node's process: tells `up --background` when the node is ready.
pub(crate) async fn report_ready(node: &Node) {
    if is_in_background() && node.ready().await.is_some() {
        // It may have been killed meanwhile.
        drop(
            os::duplicate(io::stdin())
                .and_then(|mut starter| starter.write_all(node.id().to_string().as_bytes())),
        );
    }
}
