//! Whole jobs through the queue, in simulated time.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;

use super::queue::{PROBE_INTERVAL, Queue, Step};
use crate::handle::testing::node;
use roundtable_core::id::NodeId;
use roundtable_core::time::Timestamp;
use roundtable_wire::{Callers, Capacity};

/// What a member does with a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Act {
    /// After so many milliseconds.
    Succeeds(u64),
    Fails,
    IsBusy,
    Dies,
    LosesIt,
}

const WORKS: Act = Act::Succeeds(1000);

#[derive(Debug, Default)]
struct Outcome {
    /// For each record, the members that have run it.
    runs: Vec<Vec<usize>>,
    succeeded: Vec<usize>,
    failed: Vec<usize>,
    rested: Vec<usize>,
    took: Duration,
}

impl Outcome {
    fn runs_on(&self, member: usize) -> usize {
        self.runs.iter().flatten().filter(|it| **it == member).count()
    }
}

/// Runs records on members with these slots. `act` gets the member, the record and the time.
fn job(slots: &[u32], records: usize, act: impl Fn(usize, usize, Duration) -> Act) -> Outcome {
    let nodes: Vec<NodeId> = (1..).zip(slots).map(|(number, _)| node(number)).collect();
    let member = |node| nodes.iter().position(|it| *it == node).unwrap();
    let (mut queue, mut linked, mut running) = (Queue::default(), nodes.clone(), BTreeMap::new());
    for (node, &slots) in nodes.iter().zip(slots) {
        queue.told(*node, Capacity { slots, offered_to: Some(Callers::Admins) });
    }
    (0..records).for_each(|number| queue.add(number, Bytes::new()));
    let mut it = Outcome { runs: vec![Vec::new(); records], ..Outcome::default() };
    loop {
        while let Some(step) = queue.next(&linked, Timestamp::ZERO + it.took) {
            match step {
                Step::Fail(task) => it.failed.push(task.number),
                Step::Run(node, _, task) => {
                    let act = act(member(node), task.number, it.took);
                    let takes = Duration::from_millis(if let Act::Succeeds(ms) = act { ms } else { 70 });
                    it.runs[task.number].extend((act != Act::IsBusy).then(|| member(node)));
                    running.insert((it.took + takes, task.number), (node, act, task));
                }
            }
        }
        let Some(((at, number), (node, act, task))) = running.pop_first() else { break };
        it.took = at;
        assert!(at < Duration::from_secs(3600), "the job ends: {queue:?}");
        linked.retain(|other| *other != node || act != Act::Dies);
        match if linked.contains(&node) { act } else { Act::LosesIt } {
            Act::Succeeds(_) => {
                it.succeeded.push(number);
                it.rested.extend(queue.succeeded(node, &task).into_iter().map(member));
            }
            Act::Fails => queue.failed(node, task, &linked, Timestamp::ZERO + at),
            Act::IsBusy => queue.returned(node, task),
            Act::Dies | Act::LosesIt => queue.lost(node, task),
        }
    }
    it.failed.sort_unstable();
    let mut ended = [&it.succeeded[..], &it.failed].concat();
    ended.sort_unstable();
    assert!(ended.into_iter().eq(0..records), "each record ends once: {it:?} {queue:?}");
    it
}

#[test]
fn every_slot_gets_a_record_and_a_quick_member_gets_more() {
    let it = job(&[1, 3], 10, |member, _, _| Act::Succeeds([1, 1000][member]));
    assert_eq!((it.runs_on(0), it.runs_on(1)), (7, 3));
}

#[test]
fn a_lost_record_waits_for_another_member_while_there_is_one() {
    let it = job(&[1, 1], 10, |member, _, _| [Act::LosesIt, WORKS][member]);
    assert_eq!((&it.runs[0], it.failed.len()), (&vec![0, 1], 0));
    assert_eq!(job(&[1], 1, |_, _, _| Act::LosesIt).runs, [[0, 0, 0]]);
}

#[test]
fn broken_machines_rest_and_cost_no_record() {
    for broken in 1..5 {
        let it = job(&[2; 5], 40, |member, _, _| if member < broken { Act::Fails } else { WORKS });
        assert_eq!((it.failed.len(), it.rested.len()), (0, broken), "{it:?}");
        assert!(it.runs_on(0) <= 4, "{it:?}");
    }
}

#[test]
fn a_machine_that_breaks_for_a_while_works_again() {
    let is_broken = |member, at: Duration| member == 0 && (5..10).contains(&at.as_secs());
    let it = job(&[2, 2], 400, |member, _, at| if is_broken(member, at) { Act::Fails } else { WORKS });
    assert_eq!((it.failed.len(), &it.rested[..]), (0, &[0][..]));
    assert!(it.took < Duration::from_secs(100) + PROBE_INTERVAL, "{:?}", it.took);
}

#[test]
fn a_bad_record_among_good_ones_runs_once_and_rests_no_machine() {
    let it = job(&[2; 3], 60, |_, record, _| if record % 20 == 0 { Act::Fails } else { WORKS });
    assert_eq!((it.failed, it.rested, it.runs.concat().len()), (vec![0, 20, 40], vec![], 60));
}

#[test]
fn a_record_ends_at_most_three_members_and_fails_alone() {
    let it = job(&[4; 5], 60, |_, record, _| if record == 7 { Act::Dies } else { WORKS });
    assert_eq!((it.runs[7].len(), it.failed), (3, vec![7]));
}

#[test]
fn no_record_waits_for_a_member_that_works_for_another_job() {
    let it = job(&[1, 1], 10, |member, _, _| [Act::IsBusy, WORKS][member]);
    assert_eq!(it.succeeded, [1, 0, 2, 3, 4, 5, 6, 7, 8, 9]);
    let it = job(&[1, 1], 10, |member, record, _| {
        [Act::IsBusy, if record == 9 { Act::Fails } else { WORKS }][member]
    });
    assert_eq!(it.failed, [9]);
}

#[test]
fn a_failed_record_waits_for_a_member_that_answers_late() {
    let (mut queue, nodes @ [broken, late]) = (Queue::default(), [node(1), node(2)]);
    let (capacity, now) = (Capacity { slots: 1, offered_to: Some(Callers::Admins) }, Timestamp::ZERO);
    queue.await_offers(&nodes);
    queue.told(broken, capacity);
    queue.add(0, Bytes::new());
    let Some(Step::Run(_, _, task)) = queue.next(&nodes, now) else { panic!("the record runs") };
    queue.failed(broken, task, &nodes, now);
    assert!(queue.next(&nodes, now).is_none());
    queue.told(late, capacity);
    assert!(matches!(queue.next(&nodes, now), Some(Step::Run(node, ..)) if node == late));
}

proptest! {
    #[test]
    fn only_bad_records_fail_beside_a_broken_machine(
        slots in prop::collection::vec(1..4u32, 2..6),
        are_bad in prop::collection::vec(any::<bool>(), 0..40),
    ) {
        let act = |member, record: usize, _| if member == 0 || are_bad[record] { Act::Fails } else { WORKS };
        let it = job(&slots, are_bad.len(), act);
        prop_assert!(it.failed.iter().all(|record| are_bad[*record]), "{it:?}");
        prop_assert!(it.rested.iter().all(|member| *member == 0) && it.runs.iter().all(|runs| runs.len() <= 3));
    }
}
