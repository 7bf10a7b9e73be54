//! Clients of a queue: some push jobs, the others wait for one and pop it.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::RngExt;

use super::calls::{Ask, Calls, Done};
use crate::checks::checker::queue::History;
use crate::checks::checker::set::Added;
use crate::features::Feature;
use crate::world::{Alarm, World};
use roundtable_core::id::NodeId;
use roundtable_core::time::Timestamp;
use roundtable_state_machine::collection::Action;
use roundtable_state_machine::logged::Kind;
use roundtable_state_machine::{
    Edited, Edits, Operation, Query, QueryResult, Reply, Want, Watch, joined, strings,
};

const PRODUCERS: usize = 2;
const CONSUMERS: usize = 3;
const QUEUE: &str = "jobs";
/// A few jobs make the list a large one.
const JOB_BYTES: usize = 600;

#[derive(Debug, Clone, Copy)]
enum Doing {
    Push(u64),
    Wait,
    Pop,
    /// Reads what is left in the end.
    Look,
}

/// All of them, and what they saw.
#[derive(Debug, Default)]
pub(crate) struct Workers {
    /// The node that each runs beside.
    anchors: Vec<Option<NodeId>>,
    by_call: BTreeMap<u64, (usize, Doing, Timestamp)>,
    jobs: u64,
    history: History,
    left: Option<Vec<u64>>,
    is_closing: bool,
}

impl Workers {
    pub(crate) fn new(world: &mut World, nodes: &[NodeId]) -> Self {
        let worker = |number| {
            world.alarm(Duration::from_millis(10), Alarm::Worker(number));
            nodes.get(number).copied().filter(|_| number % 2 == 1)
        };
        Self { anchors: (0..PRODUCERS + CONSUMERS).map(worker).collect(), ..Self::default() }
    }

    pub(crate) fn close(&mut self) {
        self.is_closing = true;
    }

    pub(crate) fn owns(&self, call: u64) -> bool {
        self.by_call.contains_key(&call)
    }

    pub(crate) fn act(&mut self, world: &mut World, calls: &mut Calls, index: usize) {
        if !self.is_closing {
            self.jobs += 1;
            self.begin(
                world,
                calls,
                index,
                if index < PRODUCERS { Doing::Push(self.jobs) } else { Doing::Wait },
            );
        }
    }

    pub(crate) fn read_all(&mut self, world: &mut World, calls: &mut Calls) {
        self.begin(world, calls, 0, Doing::Look);
    }

    fn begin(&mut self, world: &mut World, calls: &mut Calls, index: usize, doing: Doing) {
        let key = QUEUE.into();
        let write =
            |action| Ask::Write(Operation::Edit { key: QUEUE.into(), edits: Edits::of(Kind::List, action) });
        let ask = match doing {
            Doing::Push(job) => write(Action::Push {
                elements: &joined([format!("{job:0JOB_BYTES$}")]),
                front: false,
                creates: true,
            }),
            Doing::Pop => write(Action::Take { reverse: false, count: 1 }),
            Doing::Wait => {
                let (want, place) =
                    (Some(Want::Element(Kind::List)), (world.now.as_micros(), world.rng.random()));
                Ask::Wait(Watch::Elements { key, want, place }, Duration::from_secs(2))
            }
            Doing::Look => {
                let each = vec![Edits::of(Kind::List, Action::ALL)];
                Ask::Read(Query::Try { key, version: None, before: Edits::default(), each })
            }
        };
        let call = calls.begin(ask, self.anchors[index]);
        self.by_call.insert(call, (index, doing, world.now));
    }

    pub(crate) fn done(&mut self, world: &mut World, calls: &mut Calls, call: u64, done: Done) {
        let Some((index, doing, began)) = self.by_call.remove(&call) else { return };
        let time = began.since(Timestamp::ZERO)..world.now.since(Timestamp::ZERO);
        match (doing, done) {
            (Doing::Wait, Done::Answer(_)) if !self.is_closing => {
                return self.begin(world, calls, index, Doing::Pop);
            }
            (Doing::Look, Done::Answer(QueryResult::Tried(tried))) => {
                return self.left = tried.first().map(jobs);
            }
            (Doing::Push(job), done) => {
                let added = match done {
                    Done::Reply(Reply::Edited(_)) => Added::Surely,
                    Done::Unknown => Added::Perhaps,
                    _ => Added::Never,
                };
                self.history.pushes.insert(job, (time, added));
            }
            (Doing::Pop, Done::Reply(Reply::Edited(taken))) => {
                world.count("pops");
                let job = jobs(&taken).pop();
                if job.is_some() {
                    world.count(Feature::Queue.evidence());
                }
                self.history.pops.push((time, job));
            }
            (Doing::Pop, Done::Unknown) => self.history.unknown_pops += 1,
            _ => {}
        }
        // Now and then the jobs pile up.
        let is_slow = index >= PRODUCERS && world.now.as_millis() % 8000 < 3000;
        let think = world.ms(1, if is_slow { 2000 } else { 200 });
        world.alarm(think, Alarm::Worker(index));
    }

    pub(crate) fn violation(&self) -> Option<String> {
        self.left
            .as_ref()
            .map_or(Some("the queue could not be read".to_owned()), |left| self.history.violation(left))
    }
}

/// The jobs that an action has returned. One that is damaged was never pushed.
fn jobs(edited: &Edited) -> Vec<u64> {
    let all = edited.result.iter().flat_map(|returned| strings(&returned.strings));
    all.map(|job| String::from_utf8_lossy(job).parse().unwrap_or(u64::MAX)).collect()
}
