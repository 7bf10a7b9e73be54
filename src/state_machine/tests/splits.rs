//! What a split leaves in each half.

use proptest::collection::vec;
use proptest::prelude::*;

use super::{lock_operations, operations};
use crate::testing::Partition;
use crate::*;
use roundtable_core::id::{KeyRule, PartitionId, SessionId};
use roundtable_core::mutation::{Mutation, finds};
use roundtable_ring::{Division, Span};

/// All names of [`history`].
const NAMES: [&str; 6] = ["a", "b", "aa", "ab", "ba", "bb"];

fn history() -> impl Strategy<Value = Vec<Operation>> {
    vec(prop_oneof![operations(), lock_operations()], 0..40)
}

fn after(history: Vec<Operation>) -> Partition {
    let mut partition = Partition::ticking(StateMachine::at(Level::LATEST));
    for operation in history {
        partition.run(operation);
    }
    partition
}

fn span(number: u32) -> Span {
    Division::of(2, 1).and_then(|both| both.numbered(PartitionId(number))).unwrap()
}

fn cut() -> Cut {
    Cut::before(span(1), KeyRule::Tag)
}

fn split() -> Operation {
    Operation::Split { cut: cut(), term: 3 }
}

#[test]
fn the_names_of_these_tests_are_in_both_halves() {
    assert!((1..NAMES.len()).contains(&NAMES.iter().filter(|name| cut().moves(name.as_bytes())).count()));
}

#[test]
fn a_split_has_no_effect_at_another_depth_or_level_or_before_the_last_half_is_forgotten() {
    let mut older = Partition::ticking(StateMachine::default());
    older.run(split());
    assert_eq!(older.state.depth(), 0);

    let deeper =
        || Operation::Split { cut: Cut::before(span(0).halves().unwrap()[1], KeyRule::Tag), term: 3 };
    let mut partition = after(Vec::new());
    let steps = [
        (deeper(), 0, false),
        (split(), 1, true),
        (deeper(), 1, true),
        (Operation::ForgetHalf { depth: 0 }, 1, true),
        (Operation::ForgetHalf { depth: 1 }, 1, false),
        (split(), 1, false),
        (deeper(), 2, true),
    ];
    for (operation, depth, has_half) in steps {
        partition.run(operation);
        assert_eq!((partition.state.depth(), partition.state.half().is_some()), (depth, has_half));
    }
}

#[test]
fn a_split_has_no_effect_while_a_transaction_holds_a_key() {
    finds(Mutation::SplitIgnoresTransactions, || {
        let mut partition = after(Vec::new());
        let id =
            TransactionId { expiry: PartitionTime(1000), home: PartitionId(1), generation: 0, random: 1 };
        let part =
            Part { conditions: vec![(b"a".to_vec().into(), logged::Condition::Absent)], changes: Vec::new() };
        for (operation, depth) in [(Operation::Prepare { id, part }, 0), (Operation::Abandon { id }, 1)] {
            partition.run(operation);
            partition.run(split());
            assert_eq!(partition.state.depth(), depth);
        }
    });
}

#[test]
fn the_child_knows_the_retry_of_a_write_to_its_parent() {
    finds(Mutation::SessionsNotInherited, || {
        let key =
            NAMES.map(|name| name.as_bytes().to_vec()).into_iter().find(|name| cut().moves(name)).unwrap();
        let origin = Some(Origin { session: SessionId(1), sequence: 0, settled_below: 0 });
        let write =
            Command { time: PartitionTime(1), origin, operation: Operation::Increment { key, by: 1 } };
        let mut parent = after(Vec::new());
        parent.index += 1;
        let first = parent.state.apply(parent.index, write.clone());
        parent.run(split());
        assert_eq!(parent.state.half().unwrap().state.clone().apply(parent.index + 1, write), first);
    });
}

proptest! {
    #[test]
    #[ignore = "slow"]
    fn the_halves_go_on_as_the_whole_would(before in history(), later in history()) {
        let (mut whole, mut lower) = (after(before.clone()), after(before));
        whole.run(Operation::Advance);
        lower.run(split());
        let half = lower.state.half().unwrap().state.clone();
        let mut halves = [lower, Partition::ticking(half)];
        for operation in later {
            let side = usize::from(operation.key().is_some_and(|key| cut().moves(key)));
            halves[1 - side].run(Operation::Advance);
            let (found, expected) = (halves[side].run(operation.clone()), whole.run(operation));
            prop_assert_eq!(found, expected);
        }
        for name in NAMES.map(str::as_bytes) {
            let side = usize::from(cut().moves(name));
            let get = Query::Get { key: name.to_vec() };
            prop_assert_eq!(halves[side].state.query(&get), whole.state.query(&get));
            prop_assert_eq!(halves[1 - side].state.query(&get), QueryResult::Entry(None));
        }
    }

    #[test]
    #[ignore = "slow"]
    fn preparing_a_split_changes_nothing(before in history(), meanwhile in history(), keys in 0_usize..3) {
        let (mut prepared, mut surprised) = (after(before.clone()), after(before));
        for operation in meanwhile.into_iter().chain([split()]) {
            prepared.state.prepare_split(cut(), &mut keys.clone());
            prop_assert_eq!(prepared.run(operation.clone()), surprised.run(operation));
        }
        prop_assert_eq!(prepared.state.snapshot(), surprised.state.snapshot());
        prop_assert_eq!(prepared.state.memory(), surprised.state.memory());
    }

    #[test]
    fn a_snapshot_has_the_half_and_an_export_has_not(before in history()) {
        let mut partition = after(before);
        partition.run(split());
        prop_assert_eq!(&StateMachine::restore(&partition.state.snapshot()).unwrap(), &partition.state);
        let export = partition.state.export().next_piece(usize::MAX);
        let exported = StateMachine::restore(&export).unwrap();
        prop_assert_eq!((exported.depth(), exported.half()), (0, None));
    }
}
