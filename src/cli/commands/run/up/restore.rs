//! `up --restore`: founds a swarm from a backup. The node serves nobody until all of it is there.

use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use super::Up;
use crate::commands::operate::restore::Restore;
use crate::connect::Target;
use crate::machine::signals::Signals;
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note};
use roundtable_client::connection::rendezvous::running_here;
use roundtable_client::report::json::merged;
use roundtable_node::Node;

// No doc comment: clap would show it as the command's description.
#[derive(Debug, Args)]
pub(super) struct FromBackup {
    /// Found a swarm from this backup, and let clients and nodes in when all of it is restored. A node that has done so
    /// just starts
    #[arg(long, value_name = "FILE", env = "ROUNDTABLE_RESTORE", hide_env_values = true)]
    pub(super) restore: Option<PathBuf>,
    /// With --restore: make the backup's tickets valid again, even those that were revoked after it, and list them
    #[arg(long, requires = "restore", env = "ROUNDTABLE_TICKETS", hide_env_values = true)]
    tickets: bool,
    /// The id of the backup, once the file is verified.
    #[arg(skip)]
    pub(super) id: Option<u128>,
}

impl FromBackup {
    fn command(&self) -> Option<Restore> {
        self.restore.clone().map(|file| Restore::new(file, self.tickets))
    }
}

impl Up {
    /// Verifies the backup, if there is one, before anything is created.
    pub(super) async fn check_backup(&mut self, target: &Target) -> Result<(), Failure> {
        let Some(restore) = self.backup.command() else { return Ok(()) };
        let refused = |why: &str| Err(Failure::new(Code::Usage, format!("not restored: {why}")));
        if !self.join.is_empty() || self.expect.is_some() || self.weight == Some(0) {
            return refused(
                "--restore founds a swarm: leave --join, --expect and --weight 0 out, and let the other nodes join this one",
            );
        }
        if !running_here(target.runtime_dir.as_deref(), &target.swarm).is_empty() && self.is_new(target)? {
            return refused(
                "a node of this swarm runs on this machine; stop it first, or give --swarm with another name",
            );
        }
        self.backup.id = Some(restore.identify().await?);
        Ok(())
    }

    /// Restores the backup, unless the node has it, and then lets others in.
    pub(super) async fn restore(
        &self,
        node: &Node,
        target: &Target,
        signals: &mut Signals,
        output: Output,
    ) -> Result<(), Failure> {
        let Some(restore) = self.backup.command() else { return Ok(()) };
        if !node.is_restoring() {
            note("this node has restored that backup before, and continues with its data");
            return Ok(());
        }
        note("restoring: clients and other nodes wait until that is complete");
        let restored = async {
            node.in_swarm().await;
            restore
                .restore(restore.open().await?, &node.client().erased().with_deadline(target.timeout))
                .await
        };
        let restored = tokio::select! {
            restored = Box::pin(restored) => restored,
            _ = signals.next() => Err(Failure::new(Code::Interrupted, "interrupted")),
        };
        let restored = restored.map_err(|failure| {
            let message = format!(
                "{}\nthe node has served nobody, and ends; the same command continues",
                failure.message
            );
            Failure::new(failure.code, message)
        })?;
        node.end_restore()?;
        Ok(output
            .answer(|| restored.text(output), || merged(restored.json(), json!({"event": "restored"})))?)
    }
}
