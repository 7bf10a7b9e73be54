//! Snapshots in pieces. `state_machine::tests` has the properties of whole ones.

use super::*;
use crate::state_machine::{Command, Operation, StateMachine};

fn put(number: u32, value: &[u8]) -> Operation {
    Operation::Put { key: number.to_be_bytes().to_vec(), value: value.to_vec(), ttl_ms: None }
}

fn apply(state: &mut StateMachine, index: u64, operation: Operation) {
    state.apply(index, Command { time: PartitionTime(index), origin: None, operation });
}

fn filled(keys: u32) -> StateMachine {
    let mut state = StateMachine::default();
    for number in 0..keys {
        apply(&mut state, u64::from(number) + 1, put(number, &vec![7; number as usize % 500]));
    }
    state
}

#[test]
fn a_frozen_state_stays_as_it_was_while_the_partition_goes_on() {
    let mut state = filled(3000);
    let expected = state.snapshot();
    for length in [1000, 64 * 1024, expected.len() / 2, expected.len(), usize::MAX] {
        let mut frozen = state.freeze();
        let mut changed = state.clone();
        let (mut pieces, mut restoring) = (Vec::new(), Restoring::default());
        while !frozen.is_finished() {
            let piece = frozen.next_piece(length);
            assert_eq!(piece.len(), length.min(expected.len() - pieces.len()));
            restoring.push(&piece).unwrap();
            pieces.extend(piece);
            let index = 10_000 + pieces.len() as u64;
            apply(&mut changed, index, put(u32::try_from(index).unwrap() % 3000, b"changed"));
            apply(&mut changed, index + 1, Operation::Delete { key: 2999_u32.to_be_bytes().to_vec() });
        }
        assert!(frozen.next_piece(length).is_empty());
        assert!(pieces == expected);
        assert!(restoring.finish().unwrap() == state);
        assert!(changed != state);
    }
    apply(&mut state, 90_000, Operation::Clear { key: Vec::new() });
    assert!(state.snapshot() != expected);
}

#[test]
fn missing_or_repeated_pieces_are_found() {
    let state = filled(3000);
    let bytes = state.snapshot();
    let pieces: Vec<&[u8]> = bytes.chunks(10_000).collect();
    let restore = |pieces: &[&[u8]]| {
        let mut restoring = Restoring::default();
        pieces.iter().try_for_each(|piece| restoring.push(piece))?;
        restoring.finish()
    };
    assert!(restore(&pieces).unwrap() == state);
    for at in 0..pieces.len() {
        let mut missing = pieces.clone();
        missing.remove(at);
        assert!(restore(&missing).is_err());
        let mut repeated = pieces.clone();
        repeated.insert(at, pieces[at]);
        assert!(restore(&repeated).is_err());
    }
}

#[test]
fn a_record_that_claims_to_be_endless_is_refused_at_once() {
    let mut restoring = Restoring::default();
    let error = restoring.push(&[&[FORMAT][..], &[0xff; 60]].concat()).unwrap_err().to_string();
    assert!(error.contains("maximum length"), "{error}");
}

#[test]
fn a_snapshot_is_verified_without_its_keys() {
    let verify = |snapshot: &[u8]| {
        let mut verifying = Verifying::default();
        snapshot.chunks(1000).try_for_each(|piece| verifying.push(piece))?;
        verifying.finish()
    };
    let state = filled(300);
    let mut snapshot = state.snapshot();
    assert_eq!(verify(&snapshot).unwrap(), Verified { keys: 300, highest: state.highest() });
    verify(&snapshot[..20_000]).unwrap_err();
    snapshot[20_000] ^= 1;
    verify(&snapshot).unwrap_err();
}
