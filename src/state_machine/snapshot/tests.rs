//! Snapshots in pieces. `state_machine::tests` has the properties of whole ones.

use data_encoding::HEXLOWER;

use super::checksum::{CHECKSUM_BYTES, Checksum};
use super::*;
use crate::{Command, Operation, StateMachine};
use roundtable_core::level::Level;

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
#[ignore = "slow"]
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

#[test]
fn checksums_are_those_of_the_reference_implementations_in_pieces_of_any_length() {
    for (format, expected) in
        [(11, "abfadab7a2ea48f65c11baa6d25cc3955f52a2de"), (12, "ab26fb1529252f008bcba9098d77c96400000000")]
    {
        let bytes: Vec<u8> = [format].into_iter().chain((0..=255).cycle().take(3000)).collect();
        for length in [1, 255, 256, 1025, bytes.len()] {
            let mut checksum = Checksum::of(&[]);
            bytes.chunks(length).for_each(|piece| checksum.update(piece));
            assert_eq!(HEXLOWER.encode(&checksum.finalize()), expected);
        }
    }
}

#[test]
fn only_level_six_has_the_fast_checksum_and_both_find_each_changed_bit() {
    for (level, format) in [(Level::FIVE, 10), (Level::SIX, 12)] {
        let mut state = filled(10);
        state.level = level;
        let snapshot = state.snapshot();
        assert_eq!(snapshot[0], format);
        let mut restoring = Restoring::default();
        snapshot.chunks(1).try_for_each(|piece| restoring.push(piece)).unwrap();
        assert!(restoring.finish().unwrap() == state);
        for bit in 0..8 * snapshot.len() {
            let mut damaged = snapshot.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(read(&damaged).is_err(), "bit {bit} of format {format}");
        }
    }
}

#[test]
fn a_snapshot_of_level_six_with_a_sha_1_is_read() {
    let mut state = filled(10);
    state.level = Level::SIX;
    let mut snapshot = state.snapshot();
    snapshot[0] = 11;
    snapshot.truncate(snapshot.len() - CHECKSUM_BYTES);
    snapshot.extend(Checksum::of(&snapshot).finalize());
    assert!(read(&snapshot).unwrap() == state);
}
