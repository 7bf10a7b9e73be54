//! `up --restore`: founds a swarm from a backup. The node serves nobody until all of it is there.

use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use super::Up;
use super::plan::StartPlan;
use super::start::NodeRun;
use crate::commands::admin::restore::{Restore, restore_mode};
use crate::connect::Target;
use crate::local::signals::Signals;
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note};
use roundtable_client::backup::RestoreMode;
use roundtable_client::report::json::merged;
use roundtable_core::access::Secret;
use roundtable_net::Ticket;
use roundtable_net::rendezvous::{Rendezvous, running_here, secret_giver};
use roundtable_node::{Node, Reach};

/// The id of a backup whose file can't be read. A node that has completed a restore needs no file. Any other one with
/// data refuses this id.
const UNREADABLE_BACKUP: u128 = 0;

// No doc comment: clap would show it as the command's description.
#[derive(Debug, Args)]
pub(super) struct FromBackup {
    /// Create a swarm from this backup, and accept clients and other nodes once it is fully restored. A node that has
    /// already restored a backup starts normally. For a drill, use `sandbox --restore`
    #[arg(long, value_name = "FILE", env = "ROUNDTABLE_RESTORE", hide_env_values = true)]
    pub(super) restore: Option<PathBuf>,
    /// With --restore: replace the swarm that made the backup, using the same name and secret. Refused while the
    /// original swarm has a quorum
    #[arg(long, requires = "restore", env = "ROUNDTABLE_TAKE_OVER", hide_env_values = true)]
    take_over: bool,
    /// With --restore: make the backup's tickets valid again and list them, including tickets that were revoked after
    /// the backup
    #[arg(long, requires = "restore", env = "ROUNDTABLE_TICKETS", hide_env_values = true)]
    tickets: bool,
}

impl Up {
    /// Refuses a backup for a node that can't found a swarm.
    pub(super) fn check_backup(&self, asked: &StartPlan, target: &Target) -> Result<(), Failure> {
        if self.backup.restore.is_none() {
            return Ok(());
        }
        let refused = |why: &str| Err(Failure::new(Code::Usage, format!("not restored: {why}")));
        if !self.join.is_empty() || self.expect.is_some() || self.weight == Some(0) {
            return refused(
                "--restore creates a swarm. Leave --join, --expect and --weight 0 out, and let the other nodes join \
                 this one.",
            );
        }
        if !running_here(target.runtime_dir.as_deref(), &target.swarm).is_empty() && asked.is_new(target)? {
            return refused(
                "a node of this swarm runs on this machine. Stop it first, or give --swarm with another name. For a \
                 drill, run `roundtable sandbox --restore FILE`.",
            );
        }
        Ok(())
    }
}

impl FromBackup {
    fn command(&self) -> Option<Restore> {
        self.restore.clone().map(|file| Restore::new(file, self.tickets))
    }

    pub(super) fn takes_over(&self) -> bool {
        self.take_over && self.restore.is_some()
    }

    /// Refuses a new swarm that clients could take for the original of the backup.
    pub(super) async fn check_original(&self, plan: &StartPlan, target: &Target) -> Result<(), Failure> {
        let Some(restore) = self.command() else { return Ok(()) };
        let original = restore.original().await?;
        // A node that waits on this machine passes its secret on.
        let here =
            Rendezvous::open(target.runtime_dir.clone()).map_or_default(|here| here.nodes(&target.swarm));
        let given =
            plan.secret.clone().or_else(|| secret_giver(&here).filter(|it| !it.is_secret_made_up)?.secret());
        let mode = restore_mode(self.take_over, given.is_some());
        let secret = (!plan.open).then(|| given.unwrap_or_else(Secret::random));
        let is_on_network = plan.reach.as_ref().is_some_and(|reach| *reach != Reach::ThisMachine);
        original
            .check(&Ticket::of_node(&target.swarm, None, secret.as_ref(), &[]), is_on_network, mode)
            .await?;
        Ok(())
    }

    /// The id that the file claims. It is verified only when the node listens, so that neighbours create no swarm meanwhile.
    pub(super) async fn id(&self, plan: &StartPlan, target: &Target) -> Result<Option<u128>, Failure> {
        let Some(restore) = self.command() else { return Ok(None) };
        if plan.new {
            // A damaged file must set no data aside.
            restore.verify().await?;
        }
        match restore.claimed_id().await {
            Err(_) if !plan.is_new(target)? => Ok(Some(UNREADABLE_BACKUP)),
            id => id.map(Some),
        }
    }

    /// Why the node has not started. If its directory refuses a file that can't be read, that file is the cause.
    pub(super) async fn explain(&self, failure: Failure) -> Failure {
        match self.command() {
            Some(restore) if failure.code == Code::Conflict => {
                restore.claimed_id().await.err().unwrap_or(failure)
            }
            _ => failure,
        }
    }

    /// Restores the backup, unless the node has it, and then lets others in. `is_new`: the node has begun without data.
    pub(super) async fn restore(
        &self,
        node: &Node,
        is_new: bool,
        run: &NodeRun<'_>,
        target: &Target,
        signals: &mut Signals,
        output: Output,
    ) -> Result<(), Failure> {
        let Some(restore) = self.command() else { return Ok(()) };
        let restore = restore.ignoring_time_off(run.up.ignore_time_off);
        if !node.is_restoring() {
            note(
                "not restored: this node has completed a restore before, and continues with its own data. To restore \
                 the file, stop the node, and move its --data-dir away, or give --new instead of it. Leave --new \
                 out of later starts, because it sets the usual directory aside each time. For a drill, run \
                 `roundtable sandbox --restore FILE`.",
            );
            return Ok(());
        }
        note("restoring: clients and other nodes wait until that is complete");
        let interrupted = || unfinished(&Failure::new(Code::Interrupted, "interrupted"));
        let client = node.client().with_deadline(target.timeout);
        let verified = async {
            node.in_swarm().await;
            run.aim(node, target);
            restore.verify().await
        };
        let verified = tokio::select! {
            verified = Box::pin(verified) => verified,
            _ = signals.next() => Err(interrupted()),
        };
        if verified.is_err() {
            // So the directory can take another file. A node that holds a part of the backup keeps it.
            let ended = async {
                if is_new {
                    // On another thread, the node may be creating its swarm right now.
                    node.in_swarm().await;
                    if client.leave_and_discard(node.id()).await.is_ok() {
                        node.left().await;
                    }
                }
                node.end().await;
            };
            tokio::select! {
                () = Box::pin(ended) => {}
                _ = signals.next() => {}
            }
            return verified;
        }
        let restored = tokio::select! {
            restored = Box::pin(restore.restore(restore.open().await?, RestoreMode::Checked, &client)) => restored,
            _ = signals.next() => return Err(interrupted()),
        };
        let restored = restored.map_err(|failure| unfinished(&failure))?;
        node.end_restore()?;
        Ok(output
            .answer(|| restored.text(output), || merged(restored.json(), json!({"event": "restored"})))?)
    }
}

fn unfinished(cause: &Failure) -> Failure {
    let message = format!(
        "{}\nThe node exits without having served any client. To continue, repeat the command.",
        cause.message
    );
    Failure::new(cause.code, message)
}
