//! Fencing tokens: refused after a higher one, whatever happened to the key, and in limited memory.

use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::testing::Partition;
use crate::*;

impl Partition {
    fn put(&mut self, key: &[u8], token: u64) -> Reply {
        let (key, token) = (key.to_vec(), FencingToken(token));
        self.run(Operation::PutFenced { key, value: b"v".to_vec(), ttl_ms: None, token })
    }

    fn delete(&mut self, key: &[u8], token: u64) -> Reply {
        self.run(Operation::DeleteFenced { key: key.to_vec(), token: FencingToken(token) })
    }

    fn restart(&mut self) {
        let restored = StateMachine::restore(&self.state.snapshot()).unwrap();
        assert_eq!(restored, self.state);
        self.state = restored;
    }
}

/// A key so long that the tokens of some thousands fill the memory for deleted keys.
fn long_key(number: usize) -> Vec<u8> {
    let mut key = vec![b'k'; MAX_KEY_BYTES];
    key[..8].copy_from_slice(&number.to_be_bytes());
    key
}

/// More deleted keys than can be remembered.
const MANY: usize = 3 * MAX_DELETED_BYTES / MAX_KEY_BYTES;

fn is_written(reply: &Reply) -> bool {
    matches!(reply, Reply::Written { .. } | Reply::Deleted { .. })
}

#[test]
#[ignore = "slow"]
fn a_partition_has_any_number_of_keys_with_tokens() {
    let mut partition = Partition::ticking(StateMachine::default());
    for number in 0..100_000_u64 {
        assert!(is_written(&partition.put(&number.to_be_bytes(), number + 1)));
    }
    assert_eq!(partition.state.bytes(), 100_000 * 9, "they are part of the entries");
    assert_eq!(partition.put(&7_u64.to_be_bytes(), 7), Reply::Fenced { current: FencingToken(8) });
}

#[test]
fn a_key_keeps_its_token_when_it_is_written_without_one_and_when_it_expires() {
    let key = b"k".to_vec();
    let put = |ttl_ms| Operation::Put { key: b"k".to_vec(), value: b"1".to_vec(), ttl_ms };
    let fenced = Reply::Fenced { current: FencingToken(5) };
    let mut partition = Partition::ticking(StateMachine::default());
    assert!(is_written(&partition.put(&key, 5)));
    partition.run(put(None));
    partition.run(Operation::Increment { key: key.clone(), by: 1 });
    partition.run(Operation::Expire { key: key.clone(), ttl_ms: Some(10) });
    partition.restart();
    assert_eq!(partition.put(&key, 4), fenced);
    partition.time += 100;
    partition.run(Operation::Advance);
    assert_eq!(partition.state.version(&key), None);
    assert_eq!(partition.put(&key, 4), fenced);
    partition.run(put(None));
    partition.run(Operation::Delete { key: key.clone() });
    partition.restart();
    assert_eq!(partition.put(&key, 4), fenced);
    assert!(is_written(&partition.put(&key, 5)));
}

#[test]
fn tokens_are_forgotten_at_the_same_byte_on_every_machine() {
    for (last_bytes, forgets) in [(1104, false), (1105, true)] {
        let mut partition = Partition::ticking(StateMachine::default());
        let keys = (0..1997).map(long_key).chain([vec![b'l'; last_bytes]]);
        for (key, token) in keys.zip(1..) {
            assert!(is_written(&partition.put(&key, token)));
            assert!(is_written(&partition.delete(&key, token)));
        }
        assert_eq!(partition.state.forgotten_token() > FencingToken(0), forgets);
    }
}

#[test]
fn after_many_deletes_a_late_write_is_refused_and_a_new_holder_is_not() {
    let mut partition = Partition::ticking(StateMachine::default());
    assert!(is_written(&partition.put(b"old", 1)));
    assert!(is_written(&partition.put(b"plain", 1)));
    for number in 0..MANY {
        let token = number as u64 + 10;
        assert!(is_written(&partition.put(&long_key(number), token)));
        assert!(is_written(&partition.delete(&long_key(number), token)));
    }
    partition.restart();
    let memory = partition.state.memory();
    assert!(memory <= MAX_DELETED_BYTES + 1000, "{memory}");
    // The first one is forgotten, the last one is not.
    let oldest = partition.state.forgotten_token();
    assert!(oldest > FencingToken(10));
    assert_eq!(partition.put(&long_key(0), 9), Reply::TokenTooOld { oldest });
    let last = FencingToken(MANY as u64 + 9);
    assert_eq!(partition.put(&long_key(MANY - 1), 9), Reply::Fenced { current: last });
    // Nor does it help to create the key without a token.
    partition.run(Operation::Put { key: long_key(0), value: Vec::new(), ttl_ms: None });
    assert_eq!(partition.put(&long_key(0), 9), Reply::Fenced { current: oldest });
    // Keys that exist are written with old tokens as before, new ones with new tokens.
    assert!(is_written(&partition.put(b"old", 1)));
    assert!(is_written(&partition.put(b"new", last.0 + 1)));
    assert_eq!(partition.state.highest_fence(), FencingToken(last.0 + 1));
}

/// Random writes, deletes and snapshots, compared with a partition that remembers everything.
#[test]
#[ignore = "slow"]
fn no_lower_token_passes_after_a_higher_one() {
    let mut rng = StdRng::seed_from_u64(1);
    let mut partition = Partition::ticking(StateMachine::default());
    let mut highest: BTreeMap<usize, u64> = BTreeMap::new();
    let (mut accepted, mut refused) = (0, 0);
    for step in 0..6 * MANY as u64 {
        let number = rng.random_range(0..MANY);
        let key = long_key(number);
        // Most tokens are recent, as those of honest holders.
        let token = if rng.random_bool(0.9) { 1 + step } else { rng.random_range(1..=1 + step) };
        let reply = match rng.random_range(0..10) {
            0 => partition.run(Operation::Put { key, value: Vec::new(), ttl_ms: None }),
            1 => partition.run(Operation::Delete { key }),
            action => {
                let reply =
                    if action < 6 { partition.put(&key, token) } else { partition.delete(&key, token) };
                let known = highest.entry(number).or_default();
                if is_written(&reply) {
                    assert!(token >= *known, "{token} after {known}");
                    *known = token;
                    accepted += 1;
                } else {
                    refused += 1;
                }
                reply
            }
        };
        let forgotten = partition.state.forgotten_token();
        if let Reply::Fenced { current } | Reply::TokenTooOld { oldest: current } = reply {
            let known = FencingToken(highest[&number]);
            assert!(current == known || current <= forgotten, "refused for a later token only");
        }
        if step % 1000 == 0 {
            partition.restart();
        }
    }
    assert!(partition.state.forgotten_token() > FencingToken(0));
    assert!(accepted > 10 * refused && refused > 0, "{accepted} accepted, {refused} refused");
}
