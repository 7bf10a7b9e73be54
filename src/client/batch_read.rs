//! Reads many keys with one request to each of their leaders.
//!
//! This is only a faster way: it tries once, and the caller reads by itself what is missing.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Client;
use crate::future::{ALL_AT_ONCE, join_all};
use crate::id::NodeId;
use crate::state_machine::{Answer, Key};
use crate::wire::{MAX_GLANCED, Request, Response, Rpc};

/// A silent leader leaves most of the deadline for the reads that follow.
const TIMEOUT: Duration = Duration::from_millis(400);

impl Client {
    /// For each key, what [`Request::Glance`] answers.
    pub(crate) async fn read_batch(&self, keys: &[&Key], with_values: bool) -> Vec<Option<Answer>> {
        let mut answers = vec![None; keys.len()];
        let router = &self.shared.router;
        let Some(view) = router.trusted().filter(|_| keys.len() > 1) else { return answers };
        let until = self.now() + TIMEOUT.min(self.deadline());
        for (keys, answers) in keys.chunks(MAX_GLANCED).zip(answers.chunks_mut(MAX_GLANCED)) {
            let timeout = until.since(self.now());
            if timeout.is_zero() {
                break;
            }
            let mut by_leader = BTreeMap::<NodeId, Vec<usize>>::new();
            for (number, key) in keys.iter().enumerate().filter(|(_, key)| key.check().is_ok()) {
                if let Some(leader) = router.leader(view.place_of(&key.name).span.id()) {
                    by_leader.entry(leader).or_default().push(number);
                }
            }
            let swarm = view.swarm;
            let ask = |(leader, numbers): (NodeId, Vec<usize>)| async move {
                let keys = numbers.iter().map(|number| keys[*number].clone()).collect();
                let request = Request::Glance { swarm, keys, with_values };
                self.check_rights(&request).ok()?;
                let Ok(Response::Glances(found)) = self.rpc().call(leader, request, timeout).await else {
                    return None;
                };
                Some(numbers.into_iter().zip(found))
            };
            for (number, answer) in
                join_all(ALL_AT_ONCE, by_leader.into_iter().map(ask)).await.into_iter().flatten().flatten()
            {
                answers[number] = answer;
            }
        }
        answers
    }
}
