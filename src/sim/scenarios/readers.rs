//! Readers beside large writes, while each node crashes once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join;
use rand::rngs::StdRng;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::run::{Options, Simulation};
use crate::workloads::pieces::commit_in_pieces;
use crate::world::library::{Seen, TICK};
use crate::world::network::LinkConditions;
use crate::world::rpc::SimulatedRpc;
use crate::{Feature, Scenario};
use roundtable_client::Client;
use roundtable_client::internal::{AnyChange, ChangeFeeds, ListBudget, PartitionRef, Parts, Watcher};
use roundtable_core::mutation::{Mutation, finds_in_seeds};
use roundtable_core::sync::lock;
use roundtable_net::future::{ALL_AT_ONCE, boxed, join_all};
use roundtable_state_machine::logged::Change;
use roundtable_state_machine::{Database, Key, MAX_DEADLINE, PageSize, Query, QueryResult, Stamp, Watch};

const SECOND: Duration = Duration::from_secs(1);
/// The pieces of a transaction in each partition.
const PIECES: usize = 6;

/// Returns what the application has counted.
fn through_crashes<F: Future<Output = Seen> + Send + 'static>(
    seed: u64,
    application: impl FnOnce(SimulatedRpc, StdRng, CancellationToken) -> F,
) -> u64 {
    let mut simulation = Simulation::new(Scenario::of(seed).without(&Feature::ALL), &Options::default());
    simulation.create_small().unwrap();
    simulation.world.network.conditions = LinkConditions::fair();
    simulation.start_application("seen", application);
    for node in simulation.world.up() {
        simulation.run_for(2 * SECOND).unwrap();
        simulation.world.crash(node, false);
        simulation.world.restart_in(node, SECOND);
    }
    simulation.run_for(2 * SECOND).unwrap();
    simulation.end_applications().unwrap();
    simulation.world.counts["seen"]
}

/// The keys of each partition.
type Keys = BTreeMap<PartitionRef, Vec<Key>>;

/// Applies a change to all keys, as one transaction in pieces. `None`: it may not have happened.
async fn stage(client: &Client, keys: &Keys, change: &Change, random: u64) -> Option<()> {
    let mut parts = Parts::new();
    for (partition, keys) in keys {
        parts
            .entry(partition.span)
            .or_default()
            .changes
            .extend(keys.iter().map(|key| (key.clone(), change.clone())));
    }
    commit_in_pieces(client, keys.keys().next()?.swarm, parts, PIECES, random).await
}

/// Every query about several keys.
fn queries(keys: &[Key]) -> Vec<Query> {
    let database = Database::FIRST;
    vec![
        Query::Sizes,
        Query::Contents,
        Query::Keys { from: 0, limit: 100, kind: None },
        Query::KeysIn { database, from: 0, limit: 100, kind: None },
        Query::Names { database, prefix: Vec::new(), after: Vec::new(), listing: None },
        Query::Scan { prefix: Vec::new(), after: Vec::new(), limit: 100 },
        Query::List {
            prefix: Vec::new(),
            after: Vec::new(),
            size: PageSize::new(100, usize::MAX),
            with_values: true,
        },
        Query::KeysWith { database, prefix: Vec::new(), from: 0, limit: 100, kind: None },
        Query::GetMany { keys: keys.to_vec() },
        Query::Stamps { keys: keys.to_vec() },
    ]
}

/// Whether the keys exist by an answer about a partition that has so many. It must not show only some of them.
fn exist(answer: &QueryResult, mut all: usize) -> bool {
    let found = match answer {
        QueryResult::Sizes { sizes, .. } => {
            sizes.iter().map(|size| usize::try_from(size.keys).unwrap()).sum()
        }
        QueryResult::Contents { keys, .. } => usize::try_from(*keys).unwrap(),
        QueryResult::Keys { keys, .. } | QueryResult::Names { names: keys, .. } => keys.len(),
        QueryResult::Page { entries, more: false } | QueryResult::Listed { entries, next: None } => {
            entries.len()
        }
        QueryResult::Page { entries, more: true } | QueryResult::Listed { entries, next: Some(_) } => {
            // It ends before the first locked key: an aborted transaction unlocks its keys piece by piece.
            all = entries.len();
            all
        }
        QueryResult::Stamps { stamps, .. } => stamps.iter().filter(|it| matches!(it, Stamp::At(_))).count(),
        QueryResult::Entries(entries) => {
            // It leaves out the keys that are locked.
            all = entries.len();
            entries.iter().filter(|(_, entry)| entry.is_some()).count()
        }
        QueryResult::Changes { changes: Some(changes), .. } => {
            assert_eq!(changes.len(), all, "{answer:?}");
            changes.iter().filter(|(_, entry)| entry.is_some()).count()
        }
        other => panic!("{other:?}"),
    };
    assert!(found == 0 || found == all, "{found} of {all} keys: {answer:?}");
    found > 0
}

/// Repeats a query; `None`: watches the partition. It must see the keys both present and absent.
async fn read(
    client: Client,
    partition: PartitionRef,
    all: usize,
    query: Option<Query>,
    end: CancellationToken,
) {
    let (mut seen, mut after, mut has_begun) = (BTreeSet::new(), None, false);
    while !end.is_cancelled() {
        let answer = match &query {
            Some(query) => client.internal().read_at(partition, query.clone()).await.ok(),
            None => client
                .internal()
                .wait_at(partition, Watch::Prefix { prefix: Vec::new(), after })
                .await
                .ok()
                .flatten(),
        };
        let mut is_whole = true;
        if let Some(QueryResult::Changes { position, changes }) = &answer {
            after = Some(*position);
            // A watch may begin between two pieces. It then lists the keys, and its first changes only repeat some.
            is_whole = !std::mem::replace(&mut has_begun, changes.is_none())
                && changes.as_ref().is_some_and(|it| !it.is_empty());
        }
        seen.extend(answer.filter(|_| is_whole).map(|answer| exist(&answer, all)));
        sleep(5 * TICK).await;
    }
    assert_eq!(seen.len(), 2, "{query:?}");
}

/// Creates and deletes keys in pieces, while others read them in every way. Returns the number of commits.
async fn staging(rpc: SimulatedRpc, mut rng: StdRng, closing: CancellationToken) -> Seen {
    let client = rpc.client(&mut rng).0.with_deadline(SECOND);
    let (view, mut keys, mut readers) =
        (client.internal().known_view().await.unwrap(), Keys::new(), Vec::new());
    for name in (10..40).map(|number| format!("k{number}")) {
        keys.entry(view.partition_of(name.as_bytes())).or_default().push(name.into());
    }
    let nodes = rpc.nodes();
    for (partition, keys) in &keys {
        let mut add =
            |client, query| readers.push(read(client, *partition, keys.len(), query, closing.clone()));
        add(client.clone(), None);
        for (query, node) in queries(keys).into_iter().zip(nodes.iter().cycle()) {
            add(client.clone(), Some(query.clone()));
            add(rpc.beside(Some(*node)).client(&mut rng).0.with_deadline(SECOND).stale(), Some(query));
        }
    }
    let writer = async {
        let changes = [Change::Increment { by: 1 }, Change::Delete { token: None }];
        let mut commits = 0;
        for attempt in (0..).take_while(|_| !closing.is_cancelled()) {
            commits += u64::from(
                stage(&client, &keys, &changes[usize::from(commits % 2 == 1)], attempt).await.is_some(),
            );
            sleep(15 * TICK).await;
        }
        commits
    };
    Ok(join(writer, join_all(ALL_AT_ONCE, readers)).await.0)
}

#[test]
#[ignore = "slow"]
fn no_kind_of_read_sees_a_transaction_between_two_pieces() {
    finds_in_seeds(Mutation::ReadsBetweenPieces, 0..1, |seed| {
        through_crashes(seed, staging);
    });
}

/// Keys with their values.
type Contents = BTreeMap<Vec<u8>, Vec<u8>>;

/// Keeps a copy of the watched keys, until the watch fails.
async fn follow(watcher: Watcher, copy: &Mutex<Contents>) {
    let mut changes = watcher.into_any_changes();
    while let Some(change) = changes.next().await {
        match change.unwrap() {
            AnyChange::Put { key, entry } => drop(lock(copy).insert(key, entry.value)),
            AnyChange::Deleted { key, .. } => drop(lock(copy).remove(&key).expect("it was told")),
            AnyChange::Listed => {}
        }
    }
}

/// Changes few keys or very many, and waits each time until all watches show that. Returns the number of rounds.
async fn sharing(rpc: SimulatedRpc, mut rng: StdRng, closing: CancellationToken) -> Seen {
    let client = rpc.client(&mut rng).0.with_deadline(MAX_DEADLINE).with_quorum_wait(MAX_DEADLINE);
    let feeds = Arc::new(ChangeFeeds::new(&client));
    let copies = ["", "a", "a", "a1", "b"].map(|prefix| (prefix, Mutex::default()));
    let budget = ListBudget::of_port();
    let watcher = |prefix: &str| {
        Watcher::new(client.internal().of_all_kinds(), prefix.into(), false).within(budget.clone())
    };
    let watches = copies.iter().map(|(prefix, copy)| follow(watcher(prefix).sharing(&feeds), copy));
    let writer = async {
        let (mut contents, mut round, mut is_last) = (Contents::new(), 0_u64, false);
        while !is_last {
            round += 1;
            is_last = closing.is_cancelled() && round > 40 && round % 3 != 1;
            let mut transaction = client.transaction();
            let mut names =
                vec![format!("a{}", round % 4), format!("a1{}", round % 5), format!("b{}", round % 7)];
            if is_last {
                // More than a watch reads key by key. No later failover makes it list them anyway.
                names.extend((10..1400).map(|number| format!("b{number}")));
            }
            for name in names {
                if round % 3 == 1 {
                    contents.remove(name.as_bytes());
                    transaction = transaction.delete(name);
                } else {
                    contents.insert(name.clone().into(), round.to_string().into());
                    transaction = transaction.put(name, round.to_string());
                }
            }
            transaction.commit().await.unwrap();
            if round == 6 {
                client.grow().await.unwrap();
            }
            for (prefix, copy) in &copies {
                while !lock(copy)
                    .iter()
                    .eq(contents.iter().filter(|(key, _)| key.starts_with(prefix.as_bytes())))
                {
                    sleep(10 * TICK).await;
                }
            }
            sleep(20 * TICK).await;
        }
        round
    };
    match futures::future::select(boxed(writer), join_all(ALL_AT_ONCE, watches)).await {
        futures::future::Either::Left((rounds, _)) => Ok(rounds),
        futures::future::Either::Right(_) => panic!("the watches have ended"),
    }
}

#[test]
#[ignore = "slow"]
fn watches_that_share_feeds_miss_no_change() {
    through_crashes(0, sharing);
}
