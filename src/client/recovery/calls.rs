//! The two calls of a recovery, for programs and for the command `recover`.

use std::collections::BTreeSet;
use std::fmt;

use super::{Action, Findings, Outage, Progress, Recovery, RecoveryError};
use crate::handle::Client;
use roundtable_core::id::PartitionId;

/// # For operators
impl Client {
    /// Prepares the recovery of partitions that have lost their majority for good, as after a crash of two of three
    /// peers in memory. Nothing recovers by itself, because a node can't tell a crash from a broken network.
    pub fn recovery(&self) -> SwarmRecovery {
        SwarmRecovery { client: self.clone(), selected: BTreeSet::new(), abandons_lost: false }
    }
}

/// Does what `roundtable recover` does; created by [`Client::recovery`].
#[derive(Debug, Clone)]
#[must_use]
pub struct SwarmRecovery {
    client: Client,
    /// Empty: all partitions.
    selected: BTreeSet<PartitionId>,
    abandons_lost: bool,
}

/// The result of a [`SwarmRecovery`]. As text, it says what was left of each partition, and what may be lost.
#[derive(Debug, Clone)]
pub struct RecoveryReport {
    text: String,
    #[doc(hidden)]
    pub before: Findings,
    #[doc(hidden)]
    pub asked: BTreeSet<PartitionId>,
    #[doc(hidden)]
    pub after: Findings,
}

impl SwarmRecovery {
    /// Only these partitions, instead of all.
    pub fn partitions(mut self, partitions: impl IntoIterator<Item = PartitionId>) -> Self {
        self.selected.extend(partitions);
        self
    }

    /// Lets [`force`](Self::force) also restart the partitions that have no copy left, without their data.
    pub fn abandon_lost(self) -> Self {
        Self { abandons_lost: true, ..self }
    }

    /// Finds out which partitions don't serve, and changes nothing. If one has no quorum, this takes at least 6 s, to
    /// rule out a failover.
    ///
    /// # Errors
    /// If no node responds, or the swarm changes meanwhile.
    pub async fn examine(&self) -> Result<RecoveryReport, RecoveryError> {
        self.run(false, &mut drop).await
    }

    /// Examines the partitions again, and lets each one without a majority continue with its freshest copy.
    ///
    /// **Acknowledged writes that never reached that copy are lost**, and this can't be undone. Call it only if the
    /// missing members are down: if they still run behind a broken network, they go on as a second swarm. New locks wait
    /// for the leases of earlier holders, unless you call [`Client::skip_lock_delay`].
    ///
    /// # Errors
    /// As [`examine`](Self::examine). Some partitions may have been recovered then.
    pub async fn force(&self) -> Result<RecoveryReport, RecoveryError> {
        self.run(true, &mut drop).await
    }

    #[doc(hidden)]
    pub async fn run(
        &self,
        is_forced: bool,
        progress: &mut (dyn FnMut(Progress) + Send),
    ) -> Result<RecoveryReport, RecoveryError> {
        crate::report::names::learn(&self.client).await;
        let mut recovery = Recovery::new(self.client.clone(), self.selected.clone()).await?;
        let (survey, before) = recovery.examine(progress).await?;
        let text = survey.text(&before);
        let actions = if is_forced { Action::all_for(&before, self.abandons_lost) } else { Vec::new() };
        let asked: BTreeSet<PartitionId> = actions.iter().map(|action| action.partition).collect();
        progress(Progress::Examined { survey: survey.into(), findings: before.clone(), asked: asked.len() });
        let after =
            if actions.is_empty() { before.clone() } else { recovery.carry_out(actions, progress).await? };
        Ok(RecoveryReport { text, before, asked, after })
    }
}

impl RecoveryReport {
    /// The partitions that don't serve now.
    pub fn down(&self) -> Vec<PartitionId> {
        self.after.keys().copied().collect()
    }

    /// The partitions that this call has brought back.
    pub fn recovered(&self) -> Vec<PartitionId> {
        self.asked.iter().copied().filter(|partition| !self.after.contains_key(partition)).collect()
    }

    /// Whether it is certain that the copies which were left have every acknowledged write.
    pub fn is_lossless(&self) -> bool {
        self.before.values().all(|outage| match outage {
            Outage::NoMajority(remains) => remains.lossless,
            Outage::Electing => true,
            Outage::Lost { .. } | Outage::Doubtful(_) => false,
        })
    }
}

impl fmt::Display for RecoveryReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
