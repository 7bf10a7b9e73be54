//! One workload for each count. Ten times the count is ten times its work; short ones are repeated.
//!
//! Out of one machine's reach: 8,192 members, 32,768 blocks of 1 MiB, 10,000,000 runs of a command, and the listeners of
//! released programs.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{LocalBoxFuture, try_join_all};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use roundtable::redis::Listener;
use roundtable::{
    Client, DEFAULT_LEASE, Format, Invitation, LockGuard, MAX_DEADLINE, Registration, Rights, Shard,
    ShardResult,
};
use roundtable_state_machine::{
    MAX_CLAIMS, MAX_DATASETS, MAX_HOLDERS, MAX_SCAN_ENTRIES, MAX_SESSIONS, MAX_STAGED_KEYS,
    MAX_TRANSACTION_KEYS, MAX_WAITERS,
};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::Result;
use super::swarm::{MAX_SLOTS, Swarm};

/// What has a lease is kept for longer than that.
const KEPT: Duration = DEFAULT_LEASE.saturating_add(Duration::from_secs(2));
/// Clients that begin at the same time.
const AT_ONCE: usize = 128;

pub(super) struct Workload {
    pub(super) name: &'static str,
    pub(super) limit: usize,
    /// The partitions of its swarm, by its count.
    pub(super) partitions: fn(usize) -> usize,
    pub(super) run: fn(&Swarm, usize) -> LocalBoxFuture<'_, Result>,
}

macro_rules! workloads {
    ($($name:literal, $limit:expr, $partitions:expr, $run:ident;)+) => {
        pub(super) const ALL: &[Workload] = &[$(
            Workload { name: $name, limit: $limit, partitions: $partitions, run: |swarm, count| $run(swarm, count).boxed_local() }
        ),+];
    };
}

workloads! {
    "entries in a page", MAX_SCAN_ENTRIES as usize, |_| 1, pages;
    "changes of a transaction", MAX_TRANSACTION_KEYS, |_| 32, transactions;
    "keys of a Redis transaction", MAX_STAGED_KEYS, |_| 32, redis_transactions;
    // The bystander is one more.
    "clients that wrote to a partition", MAX_SESSIONS - 1, |_| 1, sessions;
    "holders of a lock", MAX_HOLDERS as usize, |_| 1, holders;
    "waiters of a lock", MAX_WAITERS, |_| 1, waiters;
    "locks in a partition", MAX_CLAIMS, |_| 1, locks;
    "registered keys in a partition", MAX_CLAIMS, |_| 1, registrations;
    "clients that listen to channels", 16_384, |_| 32, listeners;
    "datasets in a partition", MAX_DATASETS, |_| 1, datasets;
    "arguments of a job", 64, |_| 32, arguments;
    "tasks of a job", 4096, |_| 32, tasks;
    "failed records of a task", 16_384, |_| 32, failures;
    "commands that a node runs at once", MAX_SLOTS, |_| 32, commands;
    "requests that wait for one shard", 1024, |_| 32, requests;
    "shards of a pool", 4096, |_| 32, shards;
    // Each computes a ring of all, so one machine runs an eighth of the limit.
    "members of a pool", MAX_HOLDERS as usize / 8, |_| 32, members;
    "members of pools at one node", 4096, |_| 32, pools;
    "partitions", 4096, |count| count, partitions;
    "valid tickets", 1024, |_| 32, tickets;
    "open codes at a node", 16, |_| 32, codes;
}

/// Runs `work` for each number below `count`, some at a time.
async fn each<T>(count: usize, work: impl AsyncFn(usize) -> Result<T>) -> Result<Vec<T>> {
    stream::iter(0..count).map(|number| work(number)).buffer_unordered(AT_ONCE).try_collect().await
}

fn expect(what: &str, found: usize, count: usize) -> Result {
    if found == count { Ok(()) } else { Err(format!("{found} of {count} {what}").into()) }
}

async fn pages(swarm: &Swarm, count: usize) -> Result {
    let client = swarm.client(0);
    each(count, async |number| Ok(client.put(format!("key{number}"), [7; 100]).await?)).await?;
    for _ in 0..500 {
        expect("keys were listed", client.scan("key").try_collect::<Vec<_>>().await?.len(), count)?;
    }
    Ok(())
}

async fn transactions(swarm: &Swarm, count: usize) -> Result {
    let client = swarm.client(0);
    for _ in 0..20 {
        (0..count)
            .fold(client.transaction(), |all, number| all.put(format!("key{number}"), "value"))
            .commit()
            .await?;
    }
    Ok(())
}

async fn redis_transactions(swarm: &Swarm, count: usize) -> Result {
    let server = Listener::bind("0".parse()?, None).await?.timeout(MAX_DEADLINE).serve(&swarm.client(0));
    let mut redis = BufReader::new(TcpStream::connect(server.address()).await?);
    let mut mset = format!("*{}\r\n$4\r\nMSET\r\n", 1 + 2 * count);
    (0..count).try_for_each(|number| write!(mset, "$9\r\nkey{number:06}\r\n$1\r\nv\r\n"))?;
    for _ in 0..5 {
        let mut reply = String::new();
        redis.write_all(mset.as_bytes()).await?;
        redis.read_line(&mut reply).await?;
        if reply != "+OK\r\n" {
            return Err(reply.into());
        }
    }
    Ok(())
}

async fn sessions(swarm: &Swarm, count: usize) -> Result {
    each(count, async |number| Ok(swarm.client(number).put("key", "value").await?)).await.map(drop)
}

/// Keeps guards for longer than their lease, and releases them.
async fn keep(guards: Vec<LockGuard>) -> Result {
    sleep(KEPT).await;
    expect("are still held", guards.iter().filter(|guard| guard.is_held()).count(), guards.len())?;
    Ok(stream::iter(guards).map(LockGuard::release).buffer_unordered(AT_ONCE).try_collect().await?)
}

async fn holders(swarm: &Swarm, count: usize) -> Result {
    let permits = count.try_into()?;
    keep(
        each(count, async |number| Ok(swarm.client(number).semaphore("lock", permits).try_acquire().await?))
            .await?,
    )
    .await
}

async fn waiters(swarm: &Swarm, count: usize) -> Result {
    let client = swarm.client(0);
    let (first, mut waiters) = (client.lock("lock").acquire().await?, JoinSet::new());
    for client in (0..count).map(|number| swarm.client(number)) {
        waiters.spawn(async move { client.lock("lock").acquire().await?.release().await });
    }
    sleep(KEPT).await;
    expect("wait", client.lock_state("lock").await?.map_or(0, |lock| lock.waiters.len()), count)?;
    first.release().await?;
    Ok(waiters.join_all().await.into_iter().collect::<std::result::Result<(), _>>()?)
}

async fn locks(swarm: &Swarm, count: usize) -> Result {
    let clients: Vec<_> = (0..32).map(|number| swarm.client(number)).collect();
    keep(
        each(count, async |number| Ok(clients[number % 32].lock(number.to_string()).try_acquire().await?))
            .await?,
    )
    .await
}

async fn registrations(swarm: &Swarm, count: usize) -> Result {
    let clients: Vec<_> = (0..32).map(|number| swarm.client(number)).collect();
    let keys =
        each(count, async |number| Ok(clients[number % 32].register(number.to_string(), "value").await?))
            .await?;
    sleep(KEPT).await;
    expect("are still registered", keys.iter().filter(|key| key.is_held()).count(), count)?;
    Ok(stream::iter(keys).map(Registration::release).buffer_unordered(AT_ONCE).try_collect().await?)
}

async fn listeners(swarm: &Swarm, count: usize) -> Result {
    let mut all = each(count, async |number| Ok(swarm.client(number).subscribe("news").await?)).await?;
    sleep(KEPT).await;
    swarm.client(0).publish("news", "message").await?;
    for subscription in &mut all {
        subscription.try_next().await?.ok_or("a subscription has ended")?;
    }
    Ok(())
}

/// Stores a dataset of so many short lines.
async fn put_lines(client: &Client, name: &str, count: usize) -> Result {
    let mut writer = client.dataset(name).create(Format::Lines).await?;
    writer.write(&b"x\n".repeat(count)).await?;
    Ok(writer.finish().await.map(drop)?)
}

async fn datasets(swarm: &Swarm, count: usize) -> Result {
    let client = swarm.client(0);
    for number in 0..count {
        put_lines(&client, &number.to_string(), 1).await?;
    }
    expect("are listed", client.datasets().try_collect::<Vec<_>>().await?.len(), count)
}

async fn arguments(swarm: &Swarm, count: usize) -> Result {
    let client = swarm.client(0);
    put_lines(&client, "lines", 1).await?;
    for _ in 0..50 {
        (0..count)
            .fold(client.job("nothing").input("lines"), |job, _| job.argument("x"))
            .collect(|_| {})
            .await?;
    }
    Ok(())
}

async fn tasks(swarm: &Swarm, count: usize) -> Result {
    let client = swarm.client(0);
    put_lines(&client, "lines", count).await?;
    let (_, summary) =
        client.job("nothing").input("lines").records_per_task(1.try_into()?).collect(|_| {}).await?;
    expect("tasks ran", summary.tasks.0, count)
}

async fn failures(swarm: &Swarm, count: usize) -> Result {
    let client = swarm.client(0);
    put_lines(&client, "lines", count).await?;
    for _ in 0..10 {
        client
            .job("failing")
            .input("lines")
            .records_per_task(20_000.try_into()?)
            .keep_going()
            .collect(|_| {})
            .await?;
    }
    Ok(())
}

async fn commands(swarm: &Swarm, count: usize) -> Result {
    let (client, records) = (swarm.client(0), 3 * 20 * count);
    put_lines(&client, "lines", records).await?;
    expect(
        "records have a result",
        client.job("pause").input("lines").collect(|_| {}).await?.0.len(),
        records,
    )
}

/// Answers each request with nothing, after a first pause.
async fn answer(mut shard: Shard, pause: Duration) -> ShardResult {
    sleep(pause).await;
    while let Some(request) = shard.next().await {
        request.reply([]);
    }
    Ok(())
}

/// Serves pools of so many shards, each member with a client of its own, until all have joined and all shards have owners,
/// and then for longer than a lease. Each pool must then answer.
async fn serve(swarm: &Swarm, pools: usize, members: usize, shards: usize) -> Result {
    let (mut serving, errors) = (JoinSet::new(), Arc::new(std::sync::Mutex::new(None)));
    let client = swarm.client(0);
    for number in 0..pools * members {
        let (pool, errors) = (swarm.client(number).shards((number % pools).to_string()), Arc::clone(&errors));
        let member = pool.serve(|shard| answer(shard, Duration::ZERO)).count(shards.try_into()?);
        serving.spawn(
            member
                .on_error(move |_, error| drop(errors.lock().map(|mut last| last.replace(error.to_string()))))
                .into_future(),
        );
        sleep(Duration::from_millis(2)).await;
    }
    each(pools, async |pool| {
        let pool = client.shards(pool.to_string());
        while pool.members().await?.len() < members || pool.owners().await?.iter().flatten().count() < shards
        {
            sleep(Duration::from_millis(500)).await;
        }
        Ok(())
    })
    .await?;
    sleep(KEPT).await;
    each(pools, async |pool| {
        let pool = client.shards(pool.to_string());
        expect("shards have an owner", pool.owners().await?.iter().flatten().count(), shards)?;
        Ok(pool.request("key", "").await?)
    })
    .await?;
    if let Some(ended) = serving.try_join_next() {
        return Err(format!("a member has ended: {ended:?}").into());
    }
    serving.detach_all();
    errors.lock().map_err(|_| "poisoned")?.take().map_or(Ok(()), |error| Err(error.into()))
}

async fn shards(swarm: &Swarm, count: usize) -> Result {
    serve(swarm, 1, 3, count).await
}

async fn members(swarm: &Swarm, count: usize) -> Result {
    serve(swarm, 1, count, 32).await
}

async fn pools(swarm: &Swarm, count: usize) -> Result {
    serve(swarm, count, 1, 1).await
}

async fn requests(swarm: &Swarm, count: usize) -> Result {
    let mut serving = JoinSet::new();
    serving.spawn(
        swarm
            .client(0)
            .shards("pool")
            .serve(|shard| answer(shard, Duration::from_secs(2)))
            .count(1)
            .into_future(),
    );
    let pool = swarm.client(1).shards("pool");
    while !matches!(pool.owner("key").await, Ok(Some(_))) {
        sleep(Duration::from_millis(50)).await;
    }
    for _ in 0..20 {
        try_join_all((0..count).map(|_| pool.request("key", ""))).await?;
    }
    Ok(())
}

async fn partitions(swarm: &Swarm, count: usize) -> Result {
    let client = swarm.client(0);
    each(4 * count, async |number| Ok(client.put(format!("key{number}"), "value").await?)).await?;
    sleep(KEPT).await;
    expect("keys were listed", client.scan("key").try_collect::<Vec<_>>().await?.len(), 4 * count)
}

async fn tickets(swarm: &Swarm, count: usize) -> Result {
    let client = swarm.client(0);
    for _ in 0..count {
        client.issue_ticket(Rights::Admin, "").await?;
    }
    Ok(())
}

async fn codes(swarm: &Swarm, count: usize) -> Result {
    let client = swarm.client(0);
    let mut open: Vec<_> = (0..count).map(|_| client.invite(swarm.nodes.node(0).id(), "ticket")).collect();
    Ok(try_join_all(open.iter_mut().map(Invitation::next)).await.map(drop)?)
}
