//! Sends the messages of a transaction after its commit, in the order of the commits at its keys.

use tokio::time::timeout;

use super::store::PipelineStore;
use crate::redis::failure::ExecFailure;
use crate::redis::plan::{CommandOutput, Plan, RedisTransaction, ServerCommand};
use crate::redis::server::PublishPermit;
use roundtable_client::TransactionError;
use roundtable_client::internal::{Basis, Draft};

impl PipelineStore<'_> {
    /// Waits until earlier transactions at the keys of a draft have published, if it has messages itself.
    pub(super) async fn publish_permits(
        &self,
        transaction: &RedisTransaction,
        outputs: &[CommandOutput],
        draft: &mut Draft,
    ) -> Result<Vec<PublishPermit>, ExecFailure> {
        if !outputs
            .iter()
            .zip(&transaction.steps)
            .any(|(output, step)| step.publishes() || !output.1.is_empty())
        {
            return Ok(Vec::new());
        }
        if draft.basis == Basis::OneRead {
            // The key must still be as it was read when the permit is granted.
            draft.basis = Basis::Reads;
        }
        let read = draft.conditions.iter().map(|(key, _)| &key.name[..]);
        let names = read.chain(draft.changes.iter().map(|(key, _)| &key.name[..])).collect();
        let permits = timeout(self.client()?.internal().deadline(), self.shared.publish_order.permits(names));
        Ok(permits.await.map_err(|_| TransactionError::Contended)?)
    }

    /// Takes the messages out of the outputs and sends them, and answers each `PUBLISH`.
    pub(super) async fn publish(&self, transaction: &RedisTransaction, outputs: &mut [CommandOutput]) {
        for (CommandOutput(reply, messages), step) in outputs.iter_mut().zip(&transaction.steps) {
            if step.publishes() || !messages.is_empty() {
                self.extend();
            }
            if let Plan::Server(command @ ServerCommand::Publish(_)) = &**step {
                *reply = self.server_command(command.clone()).await.unwrap_or_else(ExecFailure::into_reply);
            }
            for message in std::mem::take(messages) {
                // Ignore a failure: the script has ended, so no error can reach it.
                drop(async { self.client()?.internal().publish_message(message).await }.await);
            }
        }
    }
}
