//! An operator who waits for `/readyz`, or runs `roundtable recover --force --abandon-lost`, with the real code of both.
//!
//! **Property.** One recovery is enough: afterwards every partition serves.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::checks::invariants::Violation;
use crate::run::{Failure, Simulation};
use roundtable_client::Client;
use roundtable_client::health::ready::{Unready, readiness, status_after_elections};
use roundtable_client::recovery::{Action, Findings, Progress, Recovery, RecoveryError};
use roundtable_core::id::NodeId;
use roundtable_net::future::boxed;

const PROPERTY: &str = "one recovery brings every partition back";

/// Returns what the command found before it recovered anything.
pub(crate) async fn recover(client: Client) -> Result<Findings, Violation> {
    let failed = |error: RecoveryError| Violation::new(PROPERTY, error.to_string());
    let mut refusals = Vec::new();
    let mut note = |progress| {
        if let Progress::Answered(action, Err(error)) = progress {
            refusals.push((action, error));
        }
    };
    let mut recovery = Recovery::new(client, BTreeSet::new()).await.map_err(failed)?;
    let (_, found) = recovery.examine(&mut note).await.map_err(failed)?;
    let left = recovery.carry_out(Action::all_for(&found, true), &mut note).await.map_err(failed)?;
    if left.is_empty() {
        return Ok(found);
    }
    Err(Violation::new(PROPERTY, format!("found: {found:?}\nrefused: {refusals:?}\nleft: {left:?}")))
}

/// One probe of a node.
pub(crate) async fn probe(client: Client, node: NodeId) -> Result<(), Unready> {
    readiness(&client, &status_after_elections(&client, node).await?).await
}

/// Probes a node until it is ready, far more often than a deployment does.
pub(crate) async fn await_ready(client: Client, node: NodeId) {
    while probe(client.clone(), node).await.is_err() {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

impl Simulation {
    pub(crate) fn recover(&mut self) -> Result<Findings, Failure> {
        let client = self.library.client(&mut self.world);
        let found = self.run_task(boxed(recover(client))).map_err(|failure| Failure {
            what: format!("{}\n{}", failure.what, self.world.groups()),
            ..failure
        })?;
        *self.world.counts.entry("partitions recovered").or_default() += found.len() as u64;
        Ok(found)
    }

    /// Ends the lock delay after a recovery, like an operator who knows that the holders are gone.
    pub(crate) fn skip_lock_delay(&mut self) -> Result<(), Failure> {
        let client = self.library.client(&mut self.world);
        let skip = async move {
            client.skip_lock_delay().await.map_err(|error| Violation::new(PROPERTY, error.to_string()))
        };
        self.run_task(boxed(skip))
    }
}
