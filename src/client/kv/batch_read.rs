//! Reads many keys with one request to each of their leaders, or to each of their partitions if there are very many.
//!
//! This is only a faster way: it tries once, and the caller reads by itself what is missing.

use std::time::Duration;

use crate::handle::Client;
use crate::routing::map::{Map, PartitionRef};
use roundtable_core::future::{ALL_AT_ONCE, join_all};
use roundtable_core::id::NodeId;
use roundtable_core::state_machine::{Answer, Key, Query};
use roundtable_core::vec_map::VecMap;
use roundtable_core::wire::{MAX_GLANCED, Request, Response, Rpc};

/// A silent leader leaves most of the deadline for the reads that follow.
const TIMEOUT: Duration = Duration::from_millis(400);

/// Queries to partitions that are sent at the same time.
const PARALLEL: usize = 256;

impl Client {
    /// For each key, what [`Request::Glance`] answers.
    #[doc(hidden)]
    pub async fn read_batch(&self, keys: &[&Key], with_values: bool) -> Vec<Option<Answer>> {
        let mut answers = vec![None; keys.len()];
        let router = &self.shared.router;
        let Some(view) = router.cached().filter(|_| keys.len() > 1) else { return answers };
        if keys.len() > MAX_GLANCED {
            return if with_values { self.read_by_partition(&view, keys).await } else { answers };
        }
        let timeout = TIMEOUT.min(self.deadline());
        let mut by_leader = VecMap::<NodeId, Vec<usize>>::new();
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
        answers
    }

    async fn read_by_partition(&self, view: &Map, keys: &[&Key]) -> Vec<Option<Answer>> {
        let mut by_place = VecMap::<_, Vec<usize>>::new();
        for (number, key) in keys.iter().enumerate().filter(|(_, key)| key.check().is_ok()) {
            by_place.entry(view.place_of(&key.name)).or_default().push(number);
        }
        let mut pages = Vec::new();
        for (place, numbers) in by_place {
            pages.extend(numbers.chunks(MAX_GLANCED).map(|page| (place, page.to_vec())));
        }
        // The caller's own reads wait for a failover.
        let client = &self.with_deadline(self.deadline() / 2).with_quorum_wait(Duration::ZERO);
        let ask = |(place, page): (PartitionRef, Vec<usize>)| async move {
            let keys = page.iter().map(|number| keys[*number].clone()).collect();
            (page, client.read_at(place, Query::GetMany { keys }).await)
        };
        let mut answers = vec![None; keys.len()];
        for (page, answer) in join_all(PARALLEL, pages.into_iter().map(ask)).await {
            let Ok(Answer::Entries(found)) = answer else { continue };
            for (at, entry) in found {
                if let Some(number) = page.get(at as usize) {
                    answers[*number] = Some(Answer::Entry(entry));
                }
            }
        }
        answers
    }
}
