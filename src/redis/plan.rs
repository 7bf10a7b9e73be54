//! What is to be done for a command, and which commands of a pipeline can be done at the same time.

use std::collections::HashMap;
use std::sync::Arc;

use super::channels::Channels;
use super::lock::LockCommand;
use super::reply::Reply;
use super::scripts::{Invocation, ScriptCommand};
use super::transaction::{Transaction, Watched};
use super::update::Update;
use crate::state_machine::Kind;
use crate::wire::ChannelMessage;

/// What is to be done for a command.
#[derive(Debug)]
pub(super) enum Plan {
    /// Nothing more: this is the answer.
    Answer(Reply),
    /// Change or read its keys, all at once.
    Update(Update),
    /// Do each part by itself, and make one answer of theirs. Other clients may see some parts done and others not.
    Split { parts: Vec<Update>, join: fn(Vec<Reply>) -> Reply, changes: bool },
    /// Ask or change all partitions.
    Everything(Everything),
    /// Note the versions that these keys have now.
    Watch(Watched),
    /// Do all of it at one moment, or nothing.
    Transaction(Transaction),
    /// Run a script, as a transaction.
    Script(Invocation),
    /// Look for scripts, or change which ones are known.
    Scripts(ScriptCommand),
    /// Take or release a lock.
    Lock(LockCommand),
    /// Answer when messages arrive, also those about keys if `events`.
    Subscribed { channels: Arc<Channels>, events: bool, reply: Reply },
}

/// A command that is not about the keys that it names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Everything {
    /// One page of the keys.
    Scan {
        cursor: u64,
        count: usize,
        pattern: Option<Vec<u8>>,
        /// Only keys with this kind of value.
        kind: Option<Kind>,
    },
    /// The keys that fit a pattern.
    Keys {
        pattern: Vec<u8>,
    },
    RandomKey,
    /// The number of keys.
    Size,
    /// Delete all keys.
    Flush,
    /// This text, and the number of keys.
    Info {
        text: String,
    },
    /// The number of other members that certainly have the client's writes.
    Replicas,
    /// Send a message; this many clients of the server listen to it.
    Publish {
        message: ChannelMessage,
        receivers: usize,
    },
    /// The nodes that have a key.
    Where {
        key: Vec<u8>,
    },
}

impl Plan {
    /// A plan for one key.
    pub(super) fn one(
        key: Vec<u8>,
        run: impl Fn(&mut super::update::Slot) -> Reply + Send + Sync + 'static,
    ) -> Self {
        Self::Update(Update::one(key, run))
    }

    /// A plan for one key whose value must be of a certain kind.
    pub(super) fn typed(
        key: Vec<u8>,
        run: impl Fn(&mut super::update::Slot) -> Result<Reply, Reply> + Send + Sync + 'static,
    ) -> Self {
        Self::Update(Update::typed(key, run))
    }

    /// A plan that only reads one key.
    pub(super) fn read(
        key: Vec<u8>,
        run: impl Fn(&super::update::Slot) -> Result<Reply, Reply> + Send + Sync + 'static,
    ) -> Self {
        Self::Update(Update::read(key, run))
    }

    /// Whether it has to do with all that its client has done before.
    fn runs_alone(&self) -> bool {
        match self {
            // A script may use keys that it does not declare.
            Self::Everything(_) | Self::Lock(_) | Self::Script(_) | Self::Scripts(_) => true,
            Self::Transaction(transaction) => transaction.steps.iter().any(Self::runs_alone),
            _ => false,
        }
    }

    /// Calls `visit` with each key that the plan is about.
    pub(super) fn for_each_key<'a>(&'a self, visit: &mut dyn FnMut(&'a [u8])) {
        match self {
            Self::Update(update) => update.keys().iter().for_each(|key| visit(key)),
            Self::Split { parts, .. } => parts.iter().flat_map(Update::keys).for_each(|key| visit(key)),
            Self::Watch(watched) => watched.keys().for_each(|key| visit(key)),
            Self::Transaction(transaction) => transaction.for_each_key(visit),
            Self::Script(invocation) => invocation.keys.iter().for_each(|key| visit(key)),
            Self::Answer(_)
            | Self::Everything(_)
            | Self::Scripts(_)
            | Self::Lock(_)
            | Self::Subscribed { .. } => {}
        }
    }
}

/// The order in which to run the plans of a pipeline, by their numbers: one stage after the other, the lanes of a stage
/// at the same time, the plans of a lane one after the other. So plans with a common key keep their order.
pub(super) fn schedule(plans: &[Plan]) -> Vec<Vec<Vec<usize>>> {
    let mut stages = Vec::new();
    let mut lanes: Vec<Vec<usize>> = Vec::with_capacity(plans.len());
    let mut lane_of: HashMap<&[u8], usize> = HashMap::with_capacity(plans.len());
    for (number, plan) in plans.iter().enumerate() {
        if plan.runs_alone() {
            stages.push(std::mem::take(&mut lanes));
            lane_of.clear();
            stages.push(vec![vec![number]]);
            continue;
        }
        let new = lanes.len();
        lanes.push(vec![number]);
        plan.for_each_key(&mut |key| {
            if let Some(earlier) = lane_of.insert(key, new)
                && earlier != new
            {
                // This plan comes after all of that lane, so it takes the lane over.
                let mut before = std::mem::take(&mut lanes[earlier]);
                lane_of.values_mut().filter(|lane| **lane == earlier).for_each(|lane| *lane = new);
                before.append(&mut lanes[new]);
                before.sort_unstable();
                lanes[new] = before;
            }
        });
    }
    stages.push(lanes);
    for lanes in &mut stages {
        lanes.retain(|lane| !lane.is_empty());
    }
    stages.retain(|lanes| !lanes.is_empty());
    stages
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A plan for each character of a word; `*` is about everything.
    fn plans(words: &str) -> Vec<Plan> {
        let plan = |word: &str| match word {
            "*" => Plan::Everything(Everything::Size),
            word => {
                let keys = word.bytes().map(|key| vec![key]).collect();
                Plan::Update(Update::several(keys, |_| Reply::OK))
            }
        };
        words.split(' ').map(plan).collect()
    }

    #[test]
    fn only_commands_with_a_common_key_wait_for_each_other() {
        assert_eq!(schedule(&plans("a b a c")), [[vec![1], vec![0, 2], vec![3]]]);
        // A command on two keys waits for both, and later ones for it.
        assert_eq!(schedule(&plans("a b c ab b a")), [[vec![2], vec![0, 1, 3, 4, 5]]]);
    }

    #[test]
    fn a_command_on_all_keys_runs_alone() {
        let stages = schedule(&plans("a b * a"));
        assert_eq!(stages, [vec![vec![0], vec![1]], vec![vec![2]], vec![vec![3]]]);
        assert_eq!(schedule(&plans("* *")), [[[0]], [[1]]]);
        assert!(schedule(&[]).is_empty());
    }
}
