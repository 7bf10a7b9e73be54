//! Locks on real nodes in this process: exclusive, in order, and with growing tokens, while nodes come and go.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use roundtable::{Client, Error, LockError, LockGuard, Node, NodeId};
use roundtable_ring::{PartitionCount, RingPosition};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::fixtures::checker::locks::{Section, violations};
use crate::fixtures::contender::Contender;
use crate::fixtures::swarm::{
    client_of, eventually, machine, on, settled, start, start_settled, until, within,
};

const LEASE: Duration = Duration::from_secs(2);
const CONTENDERS: usize = 8;

/// The leader of a name's partition.
async fn leader_of(client: &Client, name: &str) -> NodeId {
    let find = async {
        loop {
            if let Ok(view) = client.view().await {
                let count = PartitionCount::new(view.partitions).expect("a number of partitions");
                let partition = count.partition_of(RingPosition::of_key(name.as_bytes()));
                if let Some(leader) = view.leaders[partition.0 as usize] {
                    return leader;
                }
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    within("the partition has a leader", find).await
}

/// The state that contenders share with the test.
#[derive(Debug, Default)]
struct Contest {
    stop: AtomicBool,
    /// Sections that the store accepted.
    accepted: AtomicUsize,
}

impl Contest {
    /// Waits until the store has accepted some more sections.
    async fn goes_on(&self) {
        let enough = self.accepted.load(Ordering::Relaxed) + 30;
        let more = || self.accepted.load(Ordering::Relaxed) >= enough;
        until("the contenders go on", more).await;
    }
}

/// Takes the lock again and again, until told to stop.
async fn contend(mut contender: Contender, contest: Arc<Contest>, begun: Instant) -> Vec<Section> {
    let mut sections = Vec::new();
    while !contest.stop.load(Ordering::Relaxed) {
        match contender.section(std::future::ready(()), || begun.elapsed()).await {
            Ok(section) => {
                contest.accepted.fetch_add(usize::from(section.left.is_some()), Ordering::Relaxed);
                sections.push(section);
            }
            // When a node goes, a client may be the last to learn of it.
            Err(LockError::Store(_) | LockError::Lost) => {}
            Err(error) => panic!("{error}"),
        }
    }
    sections
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn contenders_exclude_each_other_while_nodes_come_leave_and_die() {
    let machine = machine();
    let mut nodes = start_settled(4, |_| on(&machine).replace_after(Duration::from_secs(2))).await;
    let contest = Arc::new(Contest::default());
    let begun = Instant::now();
    let mut contenders = JoinSet::new();
    for number in 0..CONTENDERS {
        // The first two nodes stay.
        let contender = Contender {
            client: client_of(&nodes[number % 2]),
            lock: "lock".to_owned(),
            key: "guarded".to_owned(),
            lease: LEASE,
            fenced: true,
            process: u32::try_from(number).unwrap(),
            lane: 0,
            requests: 0,
        };
        contenders.spawn(contend(contender, Arc::clone(&contest), begun));
    }
    contest.goes_on().await;
    within("the fourth leaves", nodes.pop().unwrap().leave()).await;
    nodes.push(start(on(&machine).replace_after(Duration::from_secs(2))).await);
    contest.goes_on().await;
    // The third node crashes.
    drop(nodes.remove(2));
    contest.goes_on().await;
    nodes.push(start(on(&machine)).await);
    contest.goes_on().await;
    contest.stop.store(true, Ordering::Relaxed);
    let sections = within("all contenders end", contenders.join_all()).await;
    let sections = sections.concat();
    let found = violations(&sections);
    assert!(found.is_empty(), "{found:#?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn waiters_keep_their_order_when_the_leader_dies() {
    let machine = machine();
    let mut nodes = start_settled(3, |_| on(&machine)).await;
    let leader = leader_of(&client_of(&nodes[0]), "lock").await;
    let at = nodes.iter().position(|node| node.id() == leader).unwrap();
    let dying = nodes.remove(at);

    let lease = Duration::from_secs(20);
    let holder = client_of(&nodes[0]);
    let guard = holder.lock("lock").lease(lease).acquire().await.unwrap();
    let mut waiting = JoinSet::new();
    for number in 0..5 {
        let client = client_of(&nodes[number % 2]);
        waiting.spawn(async move {
            let guard = client.lock("lock").lease(lease).acquire().await.unwrap();
            let token = guard.token();
            guard.release().await.unwrap();
            (number, token)
        });
        let queued = async || holder.lock_state("lock").await.unwrap().unwrap().waiters.len() > number;
        eventually("the client is in the queue", queued).await;
    }
    drop(dying);
    assert!(guard.is_held());
    let first = guard.token();
    within("release", guard.release()).await.unwrap();
    // The order of the answers means nothing: the client that was served first has the lowest token.
    let served = within("all are served", waiting.join_all()).await;
    let mut by_token: Vec<_> = served.into_iter().map(|(number, token)| (token, number)).collect();
    by_token.sort_unstable();
    assert!(by_token[0].0 > first);
    assert_eq!(by_token.iter().map(|(_, number)| *number).collect::<Vec<_>>(), [0, 1, 2, 3, 4]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_lock_of_a_dead_holder_is_granted_after_its_lease() {
    let machine = machine();
    let mut nodes: Vec<Node> = Vec::new();
    for _ in 0..3 {
        nodes.push(start(on(&machine)).await);
    }
    // The fourth node has its own threads and sockets, which end at once, like those of a process.
    let process = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let fourth = on(&machine);
    let fourth = process.spawn(async move { start(fourth).await }).await.unwrap();
    let mut all: Vec<_> = nodes.iter().collect();
    all.push(&fourth);
    settled(&all, 3).await;
    let survivor = client_of(&nodes[0]);
    let mut name = "lock".to_owned();
    while leader_of(&survivor, &name).await == fourth.id() {
        name.push('k');
    }
    let lock = client_of(&fourth).lock(name.as_str()).lease(LEASE);
    let guard = process.spawn(async move { lock.acquire().await.unwrap() }).await.unwrap();
    let token = guard.token();
    process.shutdown_background();
    let next = within("the next is served", survivor.lock(name).acquire()).await.unwrap();
    assert!(next.token() > token);
    survivor.put_fenced("key", "new", next.token()).await.unwrap();
    assert_eq!(survivor.put_fenced("key", "old", token).await, Err(Error::Fenced { current: next.token() }));
    within("the dead one knows", guard.lost()).await;
    assert!(!guard.is_held());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn many_locks_are_renewed_together_also_while_partitions_move() {
    let machine = machine();
    let mut nodes = start_settled(3, |_| on(&machine)).await;
    let client = client_of(&nodes[0]);
    // Long enough for a machine that stalls for seconds.
    let lease = Duration::from_secs(20);
    let mut guards = Vec::new();
    for number in 0..100 {
        guards.push(client.lock(format!("lock {number}")).lease(lease).acquire().await.unwrap());
    }
    nodes.push(start(on(&machine)).await);
    settled(&nodes.iter().collect::<Vec<_>>(), 3).await;
    within("the second leaves", nodes.remove(1).leave()).await;
    let end = |guard: &LockGuard| Instant::now() + guard.remaining();
    let ends: Vec<_> = guards.iter().map(end).collect();
    for (guard, before) in guards.into_iter().zip(ends) {
        let renewed = async {
            while guard.is_held() && end(&guard) < before + lease / 10 {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        within("the lock is renewed", renewed).await;
        assert!(guard.is_held(), "{guard:?}");
        guard.release().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_swarm_with_a_lock_is_not_empty() {
    use roundtable::Secret;
    let (one, other) = (machine(), machine());
    let secret = Secret::random();
    let first = start(on(&one).secret(secret.clone())).await;
    let guard = client_of(&first).lock("lock").acquire().await.unwrap();
    let second = start(on(&other).secret(secret.clone())).await;
    let matchmaker = on(&machine()).secret(secret).join([first.addresses(), second.addresses()].concat());
    let third = start(matchmaker).await;
    settled(&[&first, &second, &third], 3).await;
    let state = client_of(&second).lock_state("lock").await.unwrap().unwrap();
    assert_eq!(state.holders[0].token, Some(guard.token()));
}
