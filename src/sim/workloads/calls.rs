//! Single operations of the real client, for users that the world's events drive: they begin a call, and get its result
//! in a later step.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::world::World;
use crate::world::library::Library;
use roundtable_client::internal::PartitionRef;
use roundtable_client::{Client, Error, Outcome};
use roundtable_core::id::NodeId;
use roundtable_core::sync::lock;
use roundtable_net::future::boxed;
use roundtable_ring::Span;
use roundtable_state_machine::{Operation, Query, QueryResult, Reply, Watch};

/// What a user requests.
#[derive(Debug, Clone)]
pub(crate) enum Ask {
    Write(Operation),
    Read(Query),
    Wait(Watch, Duration),
}

/// The result of a call.
#[derive(Debug)]
pub(crate) enum Done {
    Reply(Reply),
    Answer(QueryResult),
    /// A wait ended without a change.
    Unchanged,
    /// The operation certainly did not happen.
    Failed,
    /// The operation may have happened, or may still happen.
    Unknown,
}

#[derive(Debug)]
struct Call {
    number: u64,
    ask: Ask,
    /// The partition to ask; `None`: the client finds that of the key.
    span: Option<Span>,
    anchor: Option<NodeId>,
}

#[derive(Debug)]
struct Ended {
    number: u64,
    span: Option<Span>,
    result: Result<Done, Error>,
}

/// The calls of all such users.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    /// By the node that the client runs beside.
    clients: BTreeMap<Option<NodeId>, Client>,
    next: u64,
    /// The calls whose results are not taken yet.
    open: BTreeSet<u64>,
    unstarted: Vec<Call>,
    ended: Arc<Mutex<Vec<Ended>>>,
}

impl Calls {
    pub(crate) fn open(&self) -> &BTreeSet<u64> {
        &self.open
    }

    /// Begins a call about one key, by a client that runs beside `anchor`.
    pub(crate) fn begin(&mut self, ask: Ask, anchor: Option<NodeId>) -> u64 {
        self.add(None, ask, anchor)
    }

    /// Begins a call to a given partition. It fails if that is split.
    pub(crate) fn begin_in(&mut self, span: Span, ask: Ask, anchor: Option<NodeId>) -> u64 {
        self.add(Some(span), ask, anchor)
    }

    fn add(&mut self, span: Option<Span>, ask: Ask, anchor: Option<NodeId>) -> u64 {
        let number = self.next;
        self.next += 1;
        self.open.insert(number);
        self.unstarted.push(Call { number, ask, span, anchor });
        number
    }

    /// Lets new clients, which know nothing of the swarm, make all later calls.
    pub(crate) fn replace_clients(&mut self) {
        self.clients.clear();
    }

    /// Starts the calls that have begun since the last step, and takes the results of those that are over.
    pub(crate) fn exchange(&mut self, world: &mut World, library: &mut Library) -> Vec<(u64, Done)> {
        if !self.unstarted.is_empty() {
            self.start(world, library);
        }
        let ended = std::mem::take(&mut *lock(&self.ended));
        let take = |Ended { number, span, result }| {
            self.open.remove(&number);
            if let (Some(span), Err(Error::Split)) = (span, &result) {
                world.refused_as_split(span);
            }
            let done = result.unwrap_or_else(|error| match error.outcome() {
                Outcome::NotApplied => Done::Failed,
                Outcome::MayBeApplied => Done::Unknown,
            });
            (number, done)
        };
        ended.into_iter().map(take).collect()
    }

    fn start(&mut self, world: &mut World, library: &mut Library) {
        for call in self.unstarted.drain(..) {
            let client = self.clients.entry(call.anchor).or_insert_with(|| {
                library.rpc().beside(call.anchor).client(&mut world.rng).0.internal().of_all_kinds()
            });
            let (client, ended) = (client.clone(), Arc::clone(&self.ended));
            let task = async move {
                let (number, span) = (call.number, call.span);
                let result = call.run(&client).await;
                lock(&ended).push(Ended { number, span, result });
            };
            library.spawn(world, boxed(task));
        }
        library.run_ready(world);
    }
}

impl Call {
    async fn run(self, client: &Client) -> Result<Done, Error> {
        let view = client.internal().known_view().await?;
        let partition = self.span.map(|span| PartitionRef { swarm: view.swarm, span });
        Ok(match (self.ask, partition) {
            (Ask::Write(operation), None) => Done::Reply(client.internal().write(operation).await?),
            (Ask::Write(operation), Some(partition)) => {
                Done::Reply(client.internal().write_at(partition, holder_of(self.number), operation).await?)
            }
            (Ask::Read(query), None) => Done::Answer(client.internal().read(query).await?),
            (Ask::Read(query), Some(partition)) => {
                Done::Answer(client.internal().read_at(partition, query).await?)
            }
            (Ask::Wait(watch, wait), partition) => {
                let partition =
                    partition.unwrap_or_else(|| view.partition_of(watch.key().unwrap_or_default()));
                client
                    .with_deadline(wait)
                    .internal()
                    .wait_at(partition, watch)
                    .await?
                    .map_or(Done::Unchanged, Done::Answer)
            }
        })
    }
}

/// Few clients have the same number, and some have none.
pub(crate) fn holder_of(number: u64) -> u32 {
    u32::try_from(number % 4).unwrap_or_default()
}
