//! Takes the limits of keys, transactions, locks and datasets one too far, and finds each named in the error.

use super::*;
use crate::datasets::publish;
use roundtable_core::dataset::{BlockInfo, Format, MAX_BLOCKS, Manifest};
use roundtable_core::id::DatasetId;
use roundtable_state_machine::{
    Command, MAX_CLAIMS, MAX_DATASETS, MAX_HOLDERS, MAX_KEY_BYTES, MAX_LEASE_MS, MAX_NOTE_BYTES,
    MAX_SESSIONS, MAX_TRANSACTION_KEYS, MAX_VALUE_BYTES, MAX_WAITERS, Origin, PartitionTime, RegisterIf,
};

#[track_caller]
fn names<T, E: fmt::Display>(result: Result<T, E>, limit: &str) {
    let error = result.err().expect("it is beyond the limit").to_string();
    assert!(error.contains(limit), "`{error}` doesn't name {limit}");
}

/// A client of a swarm whose only partition has applied `count` operations, each of another client if `has_sessions`.
fn filled(count: usize, has_sessions: bool, operation: impl Fn(Claim) -> Operation) -> Client {
    let net = Net::of(SwarmId(7), 1);
    let mut world = net.world();
    for number in 1..=count as u64 {
        let session = SessionId(number.into());
        let origin = has_sessions.then_some(Origin { session, sequence: 1, settled_below: 1 });
        let command =
            Command { time: PartitionTime(0), origin, operation: operation(Claim { session, number }) };
        world.partitions[0].apply(number, command);
        world.index = number;
    }
    net.client()
}

fn acquire(name: String, claim: Claim) -> Operation {
    let (mode, lease_ms) = (LockMode::Exclusive, MAX_LEASE_MS);
    Operation::Acquire { name: name.into(), claim, mode, lease_ms, wait: true, note: Vec::new() }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_is_too_large_names_its_limit() {
    let (client, long) = (Net::of(SwarmId(7), 1).client(), |bytes| vec![b'x'; bytes]);
    names(client.put(long(MAX_KEY_BYTES + 1), "").await, "at most 4096");
    names(client.lock(long(MAX_KEY_BYTES + 1)).acquire().await, "at most 4096");
    names(client.subscribe(long(MAX_KEY_BYTES + 1)).await, "at most 4096");
    names(client.put("k", long(MAX_VALUE_BYTES + 1)).await, "at most 1048576");
    names(client.publish("k", long(1 << 20)).await, "at most 1048576");
    let many = (0..=MAX_TRANSACTION_KEYS).fold(client.transaction(), |all, key| all.put(key.to_string(), ""));
    names(many.commit().await, "1 to 10000");
    let large = (0..3).fold(client.transaction(), |all, key| all.put(key.to_string(), long(1 << 20)));
    names(large.commit().await, "at most 3145728");
    for lease in [99, MAX_LEASE_MS + 1].map(Duration::from_millis) {
        names(client.lock("k").lease(lease).acquire().await, "between 100 ms and 60 minutes");
        names(client.register("k", "").lease(lease).await, "between 100 ms and 60 minutes");
    }
    names(client.semaphore("k", MAX_HOLDERS + 1).acquire().await, "1 to 4096");
    names(client.lock("k").note(long(MAX_NOTE_BYTES + 1)).acquire().await, "at most 1024");
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_partition_that_is_full_names_its_limit() {
    let client = filled(1 + MAX_WAITERS, false, |claim| acquire("k".to_owned(), claim));
    names(client.lock("k").acquire().await, "4096 waiters");
    let client = filled(MAX_CLAIMS, false, |claim| acquire(claim.number.to_string(), claim));
    names(client.lock("k").acquire().await, "65536 holders and waiters");
    let client = filled(MAX_CLAIMS, false, |claim| {
        let (key, lease_ms) = (claim.number.to_string().into(), MAX_LEASE_MS);
        Operation::Register { key, value: Vec::new(), claim, lease_ms, when: RegisterIf::Always }
    });
    names(client.register("k", "").await, "65536 registered keys");
    let client = filled(MAX_SESSIONS, true, |_| Operation::Delete { key: b"k".to_vec() });
    // Existing applications match this variant, which has no room for a cause.
    assert_eq!(client.put("k", "").await, Err(Error::Overloaded));
    names(Err::<(), _>(client.shared.sessions_warning.get().unwrap()), "65536 clients");

    let manifest = |id: u64| Manifest { id: DatasetId(id.into()), format: Format::Lines, blocks: Vec::new() };
    let client = filled(MAX_DATASETS, false, |Claim { number, .. }| Operation::SealDataset {
        name: number.to_string().into(),
        manifest: manifest(number),
    });
    names(publish(&client, b"k", manifest(0)).await, "at most 1024");
    let block = |number| BlockInfo { number, length: 1, records: 1, checksum: 0 };
    let blocks = (0..).map(block).take(MAX_BLOCKS + 1).collect();
    names(publish(&client, b"k", Manifest { blocks, ..manifest(0) }).await, "at most 32768 blocks");
}
