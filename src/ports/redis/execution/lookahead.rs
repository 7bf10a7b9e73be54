//! Finds out which keys a script will need, so that they can be fetched together.
//!
//! **Problem.** A script that loops over a thousand jobs would wait for a round trip in each pass.
//!
//! **Method.** After a few round trips, the script waits no more. A command that lacks something gets a *guess*: the last
//! real answer to a command like it. Such a run has no effect, and only collects keys and steps on collections. The next
//! run finds them fetched. This is the reconnaissance query of Calvin (Thomson et al., 2012).
//!
//! Wrong guesses cost only time. If they don't help, the next run waits twice as often before it guesses.

use std::collections::BTreeMap;

use crate::redis::reply::Reply;

/// Round trips of a script before it first guesses.
const TRIPS_BEFORE_GUESS: usize = 16;
/// Guesses that a run may make for each key or step that it has really read. The limit ends loops that a wrong guess
/// would make endless.
const GUESSES_PER_FACT: usize = 32;
/// Most answers that are kept as guesses, and most bytes of each.
const MAX_SAMPLES: (usize, usize) = (64, 16 * 1024);

/// What makes commands alike: the checksum of the name, and the number of words.
pub(super) type Shape = (u32, usize);

/// The state of guessing, kept across the runs of one attempt at a transaction.
#[derive(Debug, Default)]
pub(super) struct Lookahead {
    /// Round trips of the present script.
    pub(super) trips: usize,
    /// Guesses that the script has left; `None`: it doesn't guess, and waits for missing data.
    left: Option<usize>,
    samples: BTreeMap<Shape, Reply>,
    /// The number of keys and steps that the last run had read when it began to guess.
    facts: usize,
    /// Runs whose guesses didn't help.
    misses: u32,
    /// When each script first ran. Its commands must be the same in each run, and some have the time in them.
    began_us: BTreeMap<usize, u64>,
}

impl Lookahead {
    pub(super) fn is_guessing(&self) -> bool {
        self.left.is_some()
    }

    /// From now on, commands wait again for what they lack.
    pub(super) fn reset(&mut self) {
        self.trips = 0;
        self.left = None;
    }

    /// Begins the script at this step of the transaction. Returns its time.
    pub(super) fn begin(&mut self, step: usize, now_us: u64) -> u64 {
        *self.began_us.entry(step).or_insert(now_us)
    }

    /// A command has waited for this answer. `facts` counts the keys and steps that the run has used.
    pub(super) fn note(&mut self, shape: Shape, reply: &Reply, facts: impl FnOnce() -> usize) {
        if self.samples.len() < MAX_SAMPLES.0 && reply.memory() <= MAX_SAMPLES.1 {
            self.samples.insert(shape, reply.clone());
        }
        let min_trips = TRIPS_BEFORE_GUESS.saturating_mul(2_usize.saturating_pow(self.misses));
        if self.trips >= min_trips {
            let facts = facts();
            self.misses += u32::from(self.facts > 0 && facts < self.facts + 4 * min_trips);
            self.facts = facts;
            self.left = Some(facts * GUESSES_PER_FACT);
        }
    }

    /// Guesses the reply to a command whose data is not fetched yet. `None`: no guess is allowed, and the run ends.
    pub(super) fn guess(&mut self, shape: Shape, if_absent: Reply) -> Option<Reply> {
        self.left = Some(self.left?.checked_sub(1)?);
        Some(self.samples.get(&shape).cloned().unwrap_or(if_absent))
    }
}
