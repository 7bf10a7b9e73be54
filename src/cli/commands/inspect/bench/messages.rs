//! Messages and requests to shards. Their receivers run in this process, each over a connection of its own, unless
//! nodes answer the requests themselves.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::key;
use super::plan::{Mix, Plan};
use crate::connect::{Client, Session, Target, connect};
use crate::output::exit::Failure;
use roundtable_client::{Error, Owner, Shard, ShardError, ShardResult};

/// A message begins with a number that names its worker, and grows with each of that worker's messages.
pub(super) const STAMP_BYTES: usize = size_of::<u64>();
/// The members of the pool.
const MEMBERS: usize = 3;
/// Pause between two checks whether all shards have an owner.
const OWNERS_PAUSE: Duration = Duration::from_millis(100);

/// The subscriber of all channels, or the members of a pool.
pub(super) struct Receivers {
    /// The pool, or how the channels begin. It is random, so that two measurements don't meet.
    name: String,
    /// For each worker, the stamp of its last message that has arrived. Empty for a pool.
    arrived: Arc<[watch::Sender<u64>]>,
    tasks: JoinSet<Result<(), ShardError>>,
    sessions: Vec<Session>,
}

impl Receivers {
    /// Returns when they are ready; `None` if the operation needs none.
    pub(super) async fn start(
        plan: &Plan,
        target: &Target,
        client: &Client,
    ) -> Result<Option<Self>, Failure> {
        let name = plan.pool.clone().unwrap_or_else(|| format!("bench/{:08x}", rand::random::<u32>()));
        let mut receivers = Self { name, arrived: Arc::new([]), tasks: JoinSet::new(), sessions: Vec::new() };
        match plan.mix {
            Mix::Publish => receivers.subscribe(plan, target).await?,
            Mix::Request => {
                if plan.pool.is_none() {
                    receivers.serve(target).await?;
                }
                receivers.wait_for_owners(client).await?;
            }
            _ => return Ok(None),
        }
        Ok(Some(receivers))
    }

    async fn subscribe(&mut self, plan: &Plan, target: &Target) -> Result<(), Failure> {
        let session = connect(target).await?;
        let first = session.client.subscribe(channel(&self.name, 0));
        let mut messages = (1..plan.keys).fold(first, |all, it| all.and(channel(&self.name, it))).await?;
        self.sessions.push(session);
        self.arrived = (0..plan.clients * plan.pipeline).map(|_| watch::Sender::new(0)).collect();
        let arrived = Arc::clone(&self.arrived);
        self.tasks.spawn(async move {
            while let Some(message) = messages.next().await {
                // The worker of a lost message counts the error.
                let stamp =
                    message.ok().and_then(|it| it.payload.first_chunk().copied().map(u64::from_be_bytes));
                if let Some(stamp) = stamp
                    && let Ok(lane) = usize::try_from(stamp % arrived.len() as u64)
                {
                    arrived[lane].send_replace(stamp);
                }
            }
            Ok(())
        });
        Ok(())
    }

    async fn serve(&mut self, target: &Target) -> Result<(), Failure> {
        for _ in 0..MEMBERS {
            self.sessions.push(connect(target).await?);
        }
        for session in &self.sessions {
            self.tasks.spawn(session.client.shards(&self.name).serve(echo).into_future());
        }
        Ok(())
    }

    async fn wait_for_owners(&mut self, client: &Client) -> Result<(), Failure> {
        let owned = async {
            loop {
                if let Some(Ok(ended)) = self.tasks.try_join_next() {
                    ended?;
                }
                match client.shards(&self.name).owners().await {
                    Ok(owners) if is_spread(&owners) => return Ok(()),
                    Ok(_) | Err(ShardError::NoPool) => sleep(OWNERS_PAUSE).await,
                    Err(error) => return Err(error),
                }
            }
        };
        Ok(timeout(client.internal().deadline(), owned).await.map_err(|_| Error::TimedOut)??)
    }

    pub(super) fn sender(&self, lane: usize) -> Sender {
        let arrived = self.arrived.get(lane).map(watch::Sender::subscribe);
        Sender { name: self.name.clone(), arrived, stamp: lane as u64, lanes: self.arrived.len() as u64 }
    }

    /// Ends them, and removes the key of a pool that they made.
    pub(super) async fn end(mut self, client: &Client) -> Result<(), Failure> {
        self.tasks.shutdown().await;
        if self.arrived.is_empty() && !self.sessions.is_empty() {
            client.delete(format!("{}/.shards/count", self.name)).await?;
        }
        Ok(())
    }
}

/// Sends the messages or requests of one worker.
pub(super) struct Sender {
    name: String,
    /// `None`: it sends requests.
    arrived: Option<watch::Receiver<u64>>,
    // Invariant: stamp % lanes is the worker's number.
    stamp: u64,
    lanes: u64,
}

impl Sender {
    /// Sends to the channel or key with this number. Waits until the subscriber has the message, or the owner has answered.
    pub(super) async fn send(
        &mut self,
        client: &Client,
        number: usize,
        mut body: Vec<u8>,
    ) -> Result<(), String> {
        let Some(arrived) = &mut self.arrived else {
            let answer = client.shards(&self.name).request(key(number), body).await;
            return answer.map(drop).map_err(|error| error.to_string());
        };
        self.stamp += self.lanes;
        body[..STAMP_BYTES].copy_from_slice(&self.stamp.to_be_bytes());
        client.publish(channel(&self.name, number), body).await.map_err(|error| error.kind.to_string())?;
        let arrival =
            timeout(client.internal().deadline(), arrived.wait_for(|stamp| *stamp == self.stamp)).await;
        arrival.map(drop).map_err(|_| "the message did not arrive".to_owned())
    }
}

/// Whether each shard has an owner, and each member has shards.
fn is_spread(owners: &[Option<Owner>]) -> bool {
    let names: Option<BTreeSet<_>> = owners.iter().map(|owner| owner.as_ref().map(Owner::name)).collect();
    names.is_some_and(|names| names.len() >= MEMBERS)
}

fn channel(name: &str, number: usize) -> String {
    format!("{name}/{number}")
}

/// Answers each request with its body.
pub(crate) async fn echo(mut shard: Shard) -> ShardResult {
    while let Some(request) = shard.next().await {
        let body = request.body().to_vec();
        request.reply(body);
    }
    Ok(())
}
