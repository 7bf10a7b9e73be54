//! The waiters of one lock.

use super::P;
use super::sim::{Sim, ms};
use crate::{MultiRaftConfig, Outcome, Output};
use roundtable_core::id::{NodeId, SessionId};
use roundtable_core::mutation::{Mutation, finds};
use roundtable_state_machine::{Claim, ClaimState, LockMode, Operation, QueryResult, Watch};

const WAITERS: u64 = 200;
/// The request id of a claim's wait is its number plus this.
const WAITS: u64 = 1 << 32;

fn claim(number: u64) -> Claim {
    Claim { session: SessionId(1), number }
}

/// Applies an operation. Returns how many waits the leader has looked at, and the claims that it has told of a grant.
fn apply(sim: &mut Sim, node: NodeId, operation: Operation) -> (usize, Vec<u64>) {
    let now = sim.now;
    let driver = sim.driver(node);
    driver.propose(P, 0, None, operation, now);
    let granted = std::iter::from_fn(|| driver.poll_output()).filter_map(|output| match output {
        Output::Outcome {
            tag,
            result: Outcome::Answer { answer: QueryResult::Claim(ClaimState::Held { .. }), .. },
        } => Some(tag - WAITS),
        _ => None,
    });
    let granted = granted.collect();
    (driver.take_observed().looks, granted)
}

#[test]
fn an_entry_costs_only_the_waits_that_it_ends() {
    finds(Mutation::EveryWaiterLooks, || {
        let mut sim = Sim::new(1, 1, MultiRaftConfig::default());
        let (node, name) = (sim.start(1), || b"lock".to_vec());
        for claim in (0..=WAITERS).map(claim) {
            let (mode, note) = (LockMode::Exclusive, Vec::new());
            let acquire =
                Operation::Acquire { name: name(), claim, mode, lease_ms: 60_000, wait: true, note };
            assert_eq!(apply(&mut sim, node, acquire), (0, Vec::new()));
            if claim.number > 0 {
                let now = sim.now;
                sim.driver(node).wait(P, WAITS + claim.number, Watch::Claim { name: name(), claim }, now);
            }
        }
        sim.run(ms(100));
        let renew = Operation::Renew { name: name(), session: SessionId(1), numbers: vec![7] };
        assert_eq!(apply(&mut sim, node, renew), (0, Vec::new()));
        for number in 0..3 {
            let release = Operation::Release { name: name(), claim: claim(number) };
            assert_eq!(apply(&mut sim, node, release), (1, vec![number + 1]));
        }
    });
}
