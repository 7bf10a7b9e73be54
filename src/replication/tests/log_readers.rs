//! Backups that read the log.

use super::*;
use roundtable_core::level::Level;
use roundtable_state_machine::{LogPage, StateMachine};

fn read_log(sim: &mut Sim, at: NodeId, after: Option<u64>, keep: bool) -> Outcome {
    let now = sim.now;
    sim.driver(at).read(P, 0, Query::Log { reader: 7, after, keep }, now);
    sim.settle(at);
    sim.run(ms(10));
    sim.outcomes.remove(&0).unwrap()
}

fn page(outcome: Outcome) -> Option<LogPage> {
    let Outcome::Answer { answer: QueryResult::Log(page), .. } = outcome else { panic!("{outcome:?}") };
    page
}

#[test]
fn the_log_waits_for_a_reader_until_it_is_done_or_silent() {
    let (mut sim, nodes) = cluster(1, 1, 3);
    let (leader, now) = (nodes[0], sim.now);
    assert_eq!(read_log(&mut sim, leader, None, true), Outcome::Refused(Refusal::Unfinished));
    sim.driver(leader).raise_level(P, Level::TWO, now);
    sim.settle(leader);
    sim.run(ms(100));
    let write = |sim: &mut Sim| {
        for number in 0..20 {
            sim.put(leader, P, b"key", &vec![number; 100_000]);
            sim.run(ms(5));
        }
    };
    for is_done in [true, false] {
        let mut last = page(read_log(&mut sim, leader, None, true)).unwrap();
        let mut copy = StateMachine::restore(&sim.driver(leader).state(P).unwrap().snapshot()).unwrap();
        write(&mut sim);
        for more in [true, false] {
            last = page(read_log(&mut sim, leader, Some(last.last), true)).unwrap();
            assert_eq!(last.more, more);
            copy.follow(&last.commands, u64::MAX).unwrap();
        }
        assert!(copy == *sim.driver(leader).state(P).unwrap());
        if is_done {
            read_log(&mut sim, leader, None, false);
        } else {
            sim.run(ms(30_000));
        }
        write(&mut sim);
        assert_eq!(page(read_log(&mut sim, leader, Some(last.last), true)), None);
    }
}
