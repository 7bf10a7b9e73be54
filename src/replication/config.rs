//! The driver's settings, and the members of a group.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use roundtable_core::id::{NodeId, ReplicaId};

/// Timing of all groups of a node. All nodes of a swarm must agree on `lease`.
#[derive(Debug, Clone)]
pub struct MultiRaftConfig {
    /// The interval at which the driver handles groups with pending work; it handles all groups with each heartbeat.
    /// The durations below are counted in ticks, except `lease`.
    pub tick: Duration,
    /// Interval between a leader's heartbeats. At least twice the round trip.
    pub heartbeat: Duration,
    /// Shortest time without a leader's message after which a follower campaigns, if its link did not break.
    pub election_min: Duration,
    /// Longest such time; each term draws a new random value.
    pub election_max: Duration,
    /// Length of the vote guard: a follower that hears from its leader supports no other node for this long. A leader
    /// serves reads for four fifths of it after it asked a quorum (the rest allows for clocks that run at different
    /// rates).
    pub lease: Duration,
    /// Delay between the campaigns of successive survivors when the leader's link breaks.
    pub campaign_step: Duration,
    /// Entries to keep for followers that lag, on leaders and on replicas that may lead next.
    pub log_entries: usize,
    /// Maximum bytes of such entries; less if the state is small.
    pub log_bytes: usize,
    /// Above this number of entries, the leader stops waiting even for a live follower, which then needs a snapshot.
    pub log_entries_cap: usize,
    /// Above this number of bytes, the leader stops waiting even for a live follower, which then needs a snapshot.
    pub log_bytes_cap: usize,
    /// A snapshot of more bytes is not written with a batch, but beside the batches: [`Output::Save`](super::Output::Save).
    pub batch_snapshot_bytes: usize,
    /// Whether the node stores its replicas across restarts: then the driver sends nothing that depends on a write
    /// before [`MultiRaft::persisted`](super::MultiRaft::persisted) confirms that write.
    pub durable: bool,
}

impl Default for MultiRaftConfig {
    fn default() -> Self {
        Self {
            tick: Duration::from_millis(50),
            heartbeat: Duration::from_millis(400),
            election_min: Duration::from_secs(1),
            election_max: Duration::from_secs(2),
            lease: Duration::from_millis(150),
            campaign_step: Duration::from_millis(60),
            log_entries: 1024,
            log_bytes: 8 * 1024 * 1024,
            log_entries_cap: 16 * 1024,
            log_bytes_cap: 64 * 1024 * 1024,
            batch_snapshot_bytes: 1024 * 1024,
            durable: false,
        }
    }
}

impl MultiRaftConfig {
    /// `duration` in ticks, at least one.
    pub(crate) fn ticks(&self, duration: Duration) -> usize {
        let ticks = duration.as_micros() / self.tick.as_micros().max(1);
        usize::try_from(ticks).unwrap_or(usize::MAX).max(1)
    }

    /// Whether a state of so many bytes is saved beside the batches.
    pub(super) fn is_large(&self, bytes: usize) -> bool {
        self.durable && bytes > self.batch_snapshot_bytes
    }
}

/// The replicas of a group, their nodes, and the configuration in force: replicated with the log, and part of
/// snapshots.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Roster {
    /// The nodes of the replicas: voters, learners, and voters that are being removed.
    pub(crate) replicas: BTreeMap<ReplicaId, NodeId>,
    /// The highest id that the group ever assigned; ids are never reused.
    pub(crate) last_replica: u64,
    /// Log index of the last applied configuration change: identifies the configuration.
    pub(crate) config: u64,
}

impl Roster {
    /// The replica on `node`.
    pub(crate) fn replica_on(&self, node: NodeId) -> Option<ReplicaId> {
        self.replicas.iter().find(|(_, holder)| **holder == node).map(|(id, _)| *id)
    }

    /// Whether the group once had this replica and has removed it.
    pub(crate) fn has_removed(&self, id: ReplicaId) -> bool {
        id.0 <= self.last_replica && !self.replicas.contains_key(&id)
    }
}

/// The voters and learners by id: what Raft calls its conf state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VoterConfig {
    pub(crate) voters: Vec<u64>,
    pub(crate) learners: Vec<u64>,
    pub(crate) outgoing: Vec<u64>,
    pub(crate) learners_next: Vec<u64>,
    pub(crate) auto_leave: bool,
}

impl VoterConfig {
    /// Whether Raft accepts it (it panics on invalid configurations), the roster has every replica in
    /// it, and it includes `me`.
    pub(crate) fn is_sound(&self, roster: &Roster, me: ReplicaId) -> bool {
        let unique = |ids: &[u64]| {
            let set: std::collections::BTreeSet<_> = ids.iter().collect();
            set.len() == ids.len() && !set.contains(&0)
        };
        let lists = [&self.voters, &self.learners, &self.outgoing, &self.learners_next];
        !self.voters.is_empty()
            && lists.iter().all(|ids| unique(ids))
            && lists
                .iter()
                .flat_map(|ids| ids.iter())
                .all(|id| roster.replicas.contains_key(&ReplicaId(*id)) && *id <= roster.last_replica)
            && self.learners.iter().all(|id| !self.voters.contains(id) && !self.outgoing.contains(id))
            && self.learners_next.iter().all(|id| self.outgoing.contains(id) && !self.voters.contains(id))
            && (!self.outgoing.is_empty() || (self.learners_next.is_empty() && !self.auto_leave))
            && [&self.voters, &self.learners, &self.outgoing].iter().any(|ids| ids.contains(&me.0))
    }

    /// Whether the replicas for which `up` holds form a quorum (in a joint configuration: of both halves).
    pub(crate) fn has_quorum(&self, up: impl Fn(u64) -> bool) -> bool {
        let majority =
            |ids: &[u64]| ids.is_empty() || ids.iter().filter(|id| up(**id)).count() > ids.len() / 2;
        majority(&self.voters) && majority(&self.outgoing)
    }

    /// Whether `id` votes.
    pub(crate) fn votes(&self, id: u64) -> bool {
        self.voters.contains(&id) || self.outgoing.contains(&id)
    }
}
