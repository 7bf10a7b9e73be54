//! A node of the demo: a process of this program. It ends with the demo, even if the demo is killed.
//!
//! The demo holds one end of a pipe, and never writes to it. When the demo ends, also by `kill -9`, the system closes the
//! pipe, and the node reads its end.

use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::SWARM;
use crate::connect::{Target, secret};
use crate::output::exit::Failure;
use crate::output::render::write_line;
use roundtable_core::id::NodeId;
use roundtable_node::Node;

/// How long a node has to end by itself.
const END_LIMIT: Duration = Duration::from_secs(2);

/// A node in a process of its own.
#[derive(Debug)]
pub(super) struct Member {
    /// Its name in the output: `node 1`.
    pub(super) name: String,
    pub(super) node: NodeId,
    pub(super) process: u32,
    child: Child,
}

impl Member {
    /// Starts a node, and waits until it is in the swarm.
    pub(super) async fn start(name: String, target: &Target) -> Result<Self, Failure> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["demo", "--member"]).stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        if let Some(directory) = &target.runtime_dir {
            command.arg("--runtime-dir").arg(directory);
        }
        crate::os::shield_from_ctrl_c(command.as_std_mut());
        let mut child = command.spawn()?;
        let mut said = String::new();
        if let Some(stdout) = child.stdout.take() {
            BufReader::new(stdout).read_line(&mut said).await?;
        }
        match (said.trim().parse(), child.id()) {
            (Ok(node), Some(process)) => Ok(Self { name, node, process, child }),
            _ => Err(Failure::other(format!("{name} ended before it was in the swarm"))),
        }
    }

    /// Kills the process, as a crash does.
    pub(super) async fn kill(&mut self) -> Result<(), Failure> {
        Ok(self.child.kill().await?)
    }

    /// Tells the process to end, and waits for it.
    pub(super) async fn end(mut self) {
        drop(self.child.stdin.take());
        if timeout(END_LIMIT, self.child.wait()).await.is_err() {
            // This fails only if the process has ended meanwhile.
            let _ = self.child.kill().await;
        }
    }
}

/// Runs a node until standard input ends.
pub(super) async fn run(target: &Target) -> Result<(), Failure> {
    let mut input = tokio::io::stdin();
    let mut nothing = tokio::io::sink();
    tokio::select! {
        ended = tokio::io::copy(&mut input, &mut nothing) => Ok(ended.map(drop)?),
        failed = serve(target) => failed,
    }
}

async fn serve(target: &Target) -> Result<(), Failure> {
    // Port 7400 and its neighbours are for the user's own nodes.
    let mut node = Node::builder().swarm(SWARM).port(0);
    // With the secret that the user's commands take from the environment, if there is one.
    if let Some(secret) = secret(target)? {
        node = node.secret(secret);
    }
    if let Some(directory) = &target.runtime_dir {
        node = node.runtime_directory(directory);
    }
    let node = node.start().await?;
    node.in_swarm().await;
    write_line(&node.id().to_string())?;
    node.left().await;
    Err(Failure::other("the node ended unexpectedly"))
}
