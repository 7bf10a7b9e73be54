//! Transactions that need no read: no command depends on what a key holds, or the key's partition gives its answer.
//!
//! So `DEL` fetches no values, and `INCR` of a busy counter has no condition that could fail.

use std::collections::BTreeMap;

use crate::redis::plan::{CommandOutput, Plan, RedisTransaction, Slot, Update};
use crate::redis::reply::Reply;
use roundtable_state_machine::collection::Returned;
use roundtable_state_machine::logged::Change;
use roundtable_state_machine::{Key, MAX_TRANSACTION_KEYS};

impl RedisTransaction {
    /// The transaction as one change for each key, to commit without reading. `None`: the commands must read their keys
    /// first, or would gain nothing by not reading.
    pub(super) fn operations(&self) -> Option<BTreeMap<Key, Change>> {
        let updates: Vec<_> = self.steps.iter().map(|step| step.updates()).collect::<Option<_>>()?;
        let updates = || updates.iter().copied().flatten();
        // The commands of a larger transaction run on another thread.
        let is_large = updates().flat_map(|update| &update.keys).count() > MAX_TRANSACTION_KEYS;
        if is_large || !self.watched.is_empty() || updates().all(|update| operation(update).is_none()) {
            return None;
        }
        let mut changes = BTreeMap::new();
        // A partition changes a key once in a transaction.
        let mut add = |key: &Key, change| changes.insert(key.clone(), change).is_none().then_some(());
        for update in updates() {
            if let Some((key, change)) = operation(update) {
                add(key, change)?;
                continue;
            }
            for (key, slot) in update.keys.iter().zip(unread(update).1) {
                if slot.is_missing() || slot.token.is_some() {
                    return None;
                }
                add(key, slot.into_change()?)?;
            }
        }
        Some(changes)
    }

    /// The answers of the commands, when their [`RedisTransaction::operations`] are committed.
    pub(super) fn answers_to(&self, results: &BTreeMap<Key, i64>) -> Vec<CommandOutput> {
        let answer = |update: &Update| match operation(update) {
            // For a delete, the number of keys that it has found.
            Some((key, _)) => match (results.get(key).copied(), &update.single) {
                (number, Some(single)) => (single.answer)(Returned { number, strings: Vec::new() }),
                (number, None) => number.map_or(Reply::Nil, Reply::Integer),
            },
            None => unread(update).0,
        };
        self.steps.iter().map(|step| CommandOutput(step.answer(answer), Vec::new())).collect()
    }
}

impl Plan {
    /// Whether the command may fetch large values, if it runs in one transaction with the `previous` one.
    pub(in crate::redis) fn may_fetch_values(&self, previous: Option<&Self>) -> bool {
        let may_fetch = |update: &Update| match update.shortcut {
            // Their answer is a number, and a large collection stays at its leader.
            Some(Change::Edit { .. } | Change::Increment { .. }) => false,
            Some(_) if previous.is_some_and(|previous| previous.keys().eq(&update.keys)) => false,
            _ => unread(update).1.iter().any(Slot::is_missing),
        };
        self.updates().is_none_or(|updates| updates.iter().any(may_fetch))
    }
}

/// A command's key and `shortcut`, if the result of that change is the command's reply.
fn operation(update: &Update) -> Option<(&Key, Change)> {
    let change = update.shortcut.as_ref().filter(|change| change.has_result())?;
    Some((update.keys.first()?, change.clone()))
}

/// Runs a command on keys that were not read.
fn unread(update: &Update) -> (Reply, Vec<Slot>) {
    let mut slots = vec![Slot::default(); update.keys.len()];
    (update.run(&mut slots), slots)
}
