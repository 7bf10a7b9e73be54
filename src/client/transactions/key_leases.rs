//! A client's key leases, on keys or on whole partitions: `replication::group::leases` has the rules.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::time::Duration;

use rand::RngExt as _;

use crate::handle::{Client, Error};
use crate::routing::call::{CallOutcome, Wait, unexpected};
use crate::routing::map::PartitionRef;
use roundtable_core::mutation::{Mutation, planted};
use roundtable_core::sync::lock;
use roundtable_net::future::{Boxed, boxed, finish_anyway, join_all, try_join_all};
use roundtable_state_machine::{
    KeyBytes, LeaseMode, LeaseRequest, LeaseScope, MAX_KEY_BYTES, MAX_LEASED_KEYS, MAX_STAGED_KEYS,
    PartitionMark, QueryResult, Watch,
};

/// Requests about key leases that are sent at the same time.
const PARALLEL: usize = 512;
/// Most bytes of the names in one request.
const MAX_NAME_BYTES: usize = 1024 * 1024;
/// Time to tell leaders that key leases have ended. They would end by themselves, later.
const END_TIMEOUT: Duration = Duration::from_millis(500);

/// The key leases of one holder. Dropping it ends them in the background.
pub(crate) struct KeyLeases {
    client: Client,
    holder: u32,
    /// The partitions in which it may have a key lease.
    partitions: BTreeSet<PartitionRef>,
    /// The holder's rank; `None` before its first key lease.
    rank: Option<u64>,
}

impl KeyLeases {
    pub(crate) fn new(client: &Client) -> Self {
        let holder = lock(&client.shared.router.rng).random_range(1..=u32::MAX);
        Self { client: client.clone(), holder, partitions: BTreeSet::new(), rank: None }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// The holder number to send with its writes.
    pub(crate) fn holder(&self) -> u32 {
        self.holder
    }

    /// Waits until it has key leases on these keys.
    pub(crate) async fn take(
        &mut self,
        keys: &BTreeMap<Vec<u8>, LeaseMode>,
        duration: Duration,
    ) -> Result<(), Error> {
        loop {
            match self.take_by_partition(keys, duration).await {
                Err(Error::Split) => {}
                result => return result,
            }
        }
    }

    async fn take_by_partition(
        &mut self,
        keys: &BTreeMap<Vec<u8>, LeaseMode>,
        duration: Duration,
    ) -> Result<(), Error> {
        let view = self.client.internal().known_view().await?;
        let mut parts = BTreeMap::<_, Vec<_>>::new();
        for (name, mode) in keys.iter().filter(|(name, _)| (1..=MAX_KEY_BYTES).contains(&name.len())) {
            parts.entry(view.partition_of(name)).or_default().push((KeyBytes::from(name.clone()), *mode));
        }
        let holder = self.holder;
        let duration_ms = u32::try_from(duration.as_millis()).unwrap_or(u32::MAX);
        let client = &self.client;
        let lease = |partition, mut rank, keys| async move {
            for scope in scopes_of(keys) {
                let request = LeaseRequest { holder, rank, duration_ms, scope };
                rank = Some(client.ask_leader(partition, Watch::Lease(request)).await?.0);
            }
            Ok::<_, Error>(rank)
        };
        // Transactions on the same keys queue in their first partition, and so don't meet in the others.
        if let Some((partition, keys)) = parts.pop_first() {
            self.partitions.insert(partition);
            self.rank = lease(partition, self.rank, keys).await?;
        }
        self.partitions.extend(parts.keys());
        let others = parts.into_iter().map(|(partition, keys)| lease(partition, self.rank, keys));
        try_join_all(PARALLEL, others).await.map(drop)
    }

    /// Notes that the holder's writes have ended its key leases in these partitions.
    pub(crate) fn note_ended(&mut self, partitions: &[PartitionRef]) {
        for partition in partitions {
            self.partitions.remove(partition);
        }
    }

    /// Ends all key leases, also if the future is dropped.
    pub(crate) fn end(&mut self) -> Boxed<'static, ()> {
        finish_anyway(self.ending())
    }

    fn ending(&mut self) -> Boxed<'static, ()> {
        let client = self.client.with_deadline(END_TIMEOUT);
        let holder = self.holder;
        let partitions = take(&mut self.partitions);
        // Take a new number: a leader would refuse the next request with the old one as a late copy.
        self.holder = holder.checked_add(1).unwrap_or(1);
        boxed(async move {
            let ends = partitions
                .into_iter()
                .map(|partition| client.ask_leader(partition, Watch::EndLease { holder }));
            join_all(PARALLEL, ends).await;
        })
    }
}

/// Cuts the keys of a partition into requests. An older leader keeps only the last request, so that one has the shortest
/// names: those of a queue rather than those of its jobs.
fn scopes_of(mut keys: Vec<(KeyBytes, LeaseMode)>) -> Vec<LeaseScope> {
    keys.sort_by_key(|(name, _)| name.len());
    let mut rest = keys.into_iter().take(MAX_STAGED_KEYS).peekable();
    let mut scopes = Vec::new();
    while rest.peek().is_some() {
        let mut bytes = 0;
        let fitting = std::iter::from_fn(|| {
            rest.next_if(|(name, _)| {
                bytes += name.len();
                bytes <= MAX_NAME_BYTES
            })
        });
        scopes.insert(0, LeaseScope::Keys(fitting.take(MAX_LEASED_KEYS).collect()));
    }
    scopes
}

impl Drop for KeyLeases {
    fn drop(&mut self) {
        if !self.is_empty() && !planted(Mutation::CancelKeepsLeases) {
            let ending = self.ending();
            self.client.internal().spawn(ending);
        }
    }
}

impl Client {
    /// Tries to find a moment at which each of these partitions had the contents of its mark. `None`: one of them changed
    /// in spite of its key lease.
    ///
    /// It looks at all partitions, and then again. If none has changed, the moment is between the two rounds.
    pub(crate) async fn common_moment(
        &self,
        partitions: &[PartitionRef],
        lease_ms: u32,
    ) -> Result<Option<Vec<PartitionMark>>, Error> {
        let mut leases = KeyLeases::new(self);
        leases.partitions.extend(partitions);
        let client = &leases.client;
        let holder = leases.holder;
        let look = |watch: Watch| {
            try_join_all(
                PARALLEL,
                partitions.iter().map(|partition| client.ask_leader(*partition, watch.clone())),
            )
        };
        let first = look(Watch::Lease(LeaseRequest::of_partition(holder, lease_ms))).await?;
        let second = look(Watch::EndLease { holder }).await?;
        leases.partitions.clear();
        let looks = first.into_iter().zip(second);
        Ok(looks.map(|((_, first), (_, second))| first.is_unchanged_at(second).then_some(first)).collect())
    }

    /// Begins or ends a key lease. Returns its rank, and the partition's mark.
    async fn ask_leader(&self, partition: PartitionRef, watch: Watch) -> Result<(u64, PartitionMark), Error> {
        let mut call = Wait::at(self, partition, watch);
        match tokio::time::timeout(self.internal().deadline(), call.run())
            .await
            .map_err(|_| Error::TimedOut)??
        {
            CallOutcome::Answer(QueryResult::Lease { rank, mark }) => Ok((rank, mark)),
            CallOutcome::Unchanged => Err(Error::TimedOut),
            _ => Err(unexpected()),
        }
    }
}
