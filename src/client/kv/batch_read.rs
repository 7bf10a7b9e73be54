//! Reads many keys with one request to each of their leaders, or to each of their partitions if there are very many.
//!
//! This is only a faster way: it tries once, and the caller reads by itself what is missing.

use std::time::Duration;

use crate::handle::{Client, InternalClient};
use crate::routing::map::{Map, PartitionRef};
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::vec_map::VecMap;
use roundtable_net::Rpc;
use roundtable_net::future::join_all;
use roundtable_state_machine::{Entry, Key, Query, QueryResult, Stamp};
use roundtable_wire::{MAX_BATCH_READS, Request, Response};

/// A silent leader leaves most of the deadline for the reads that follow.
const TIMEOUT: Duration = Duration::from_millis(400);

/// Queries to partitions that are sent at the same time.
const PARALLEL: usize = 256;

/// A leader, and the numbers of its keys in a batch.
type LedKeys = (NodeId, Vec<usize>);

/// Whether a stamp shows a key as it was read.
fn confirms(stamp: Option<&QueryResult>, read: Option<&QueryResult>) -> bool {
    let (Some(QueryResult::Stamps { stamps, .. }), Some(QueryResult::Entry(entry))) = (stamp, read) else {
        return false;
    };
    match stamps[..] {
        [Stamp::At(version)] => entry.as_ref().is_some_and(|entry| entry.version == version),
        [_] => entry.is_none(),
        _ => false,
    }
}

impl Client {
    /// Leaves out invalid keys, and those without a known leader.
    fn by_leader(&self, view: &Map, keys: &[&Key]) -> Vec<LedKeys> {
        let mut by_leader = VecMap::<NodeId, Vec<usize>>::new();
        for (number, key) in keys.iter().enumerate().filter(|(_, key)| key.check().is_ok()) {
            if let Some(leader) = self.shared.router.leader(view.partition_of(&key.name).span.id()) {
                by_leader.entry(leader).or_default().push(number);
            }
        }
        by_leader.into_iter().collect()
    }

    /// Asks the leaders at the same time. Returns the answers of those that respond, in order, with the numbers of their keys.
    async fn glance(
        &self,
        swarm: SwarmId,
        keys: &[&Key],
        groups: &[LedKeys],
        with_values: bool,
    ) -> Vec<(usize, Option<QueryResult>)> {
        let ask = |at: usize| async move {
            let (leader, numbers) = &groups[at];
            let keys = numbers.iter().map(|number| keys[*number].clone()).collect();
            let request = Request::ReadBatch { swarm, keys, with_values };
            self.check_rights(&request).ok()?;
            match self.internal().rpc().call(*leader, request, TIMEOUT.min(self.internal().deadline())).await
            {
                Ok(Response::BatchResults(found)) => Some(found),
                _ => None,
            }
        };
        let responses = futures::future::join_all((0..groups.len()).map(ask)).await;
        let mut answers = Vec::with_capacity(responses.iter().flatten().map(Vec::len).sum());
        for ((_, numbers), found) in groups.iter().zip(responses) {
            answers.extend(numbers.iter().copied().zip(found.unwrap_or_default()));
        }
        answers
    }

    async fn read_by_partition(&self, keys: &[&Key]) -> Vec<Option<QueryResult>> {
        // The caller's own reads wait for a failover.
        let client = &self.with_deadline(self.internal().deadline() / 2).with_quorum_wait(Duration::ZERO);
        let mut answers = vec![None; keys.len()];
        let Ok(view) = client.internal().known_view().await else { return answers };
        let mut by_partition = VecMap::<_, Vec<usize>>::new();
        for (number, key) in keys.iter().enumerate().filter(|(_, key)| key.check().is_ok()) {
            by_partition.entry(view.partition_of(&key.name)).or_default().push(number);
        }
        let mut pages = Vec::new();
        for (partition, numbers) in by_partition {
            pages.extend(numbers.chunks(MAX_BATCH_READS).map(|page| (partition, page.to_vec())));
        }
        let ask = |(partition, page): (PartitionRef, Vec<usize>)| async move {
            let keys = page.iter().map(|number| keys[*number].clone()).collect();
            (page, client.internal().read_at(partition, Query::GetMany { keys }).await)
        };
        for (page, answer) in join_all(PARALLEL, pages.into_iter().map(ask)).await {
            let Ok(QueryResult::Entries(found)) = answer else { continue };
            for (at, entry) in found {
                if let Some(number) = page.get(at as usize) {
                    answers[*number] = Some(QueryResult::Entry(entry));
                }
            }
        }
        answers
    }
}

#[doc(hidden)]
impl InternalClient<'_> {
    /// For each key, what [`Request::ReadBatch`] answers.
    pub async fn read_batch(self, keys: &[&Key], with_values: bool) -> Vec<Option<QueryResult>> {
        let mut answers = vec![None; keys.len()];
        if keys.len() > MAX_BATCH_READS {
            return if with_values { self.client.read_by_partition(keys).await } else { answers };
        }
        let Some(view) = self.client.shared.router.cached().filter(|_| keys.len() > 1) else {
            return answers;
        };
        for (number, answer) in
            self.client.glance(view.swarm, keys, &self.client.by_leader(&view, keys), with_values).await
        {
            answers[number] = answer;
        }
        answers
    }

    /// The entries that these keys had at one moment. `None`: a key has changed meanwhile, or a leader can't answer at once.
    ///
    /// One node answers for all its keys at one moment: the client's own, or the only leader. The other keys are read before
    /// that, and confirmed after it, as in `transactions::stamps`.
    pub async fn read_at_one_moment(self, keys: &[&Key]) -> Option<Vec<Option<Entry>>> {
        let view = self.client.shared.router.cached().filter(|_| keys.len() <= MAX_BATCH_READS)?;
        let mut others = self.client.by_leader(&view, keys);
        let home = self.rpc().home();
        let is_alone = others.len() == 1;
        let middle: Vec<_> = others.extract_if(.., |(leader, _)| is_alone || Some(*leader) == home).collect();
        let glance = |groups, with_values| self.client.glance(view.swarm, keys, groups, with_values);

        let before = glance(&others, true).await;
        let is_absent = |(_, answer): &(_, _)| matches!(answer, Some(QueryResult::Entry(None)));
        let first_stamps =
            if before.iter().any(is_absent) { Some(glance(&others, false).await) } else { None };
        let at_the_moment = glance(&middle, true).await;
        if before.iter().chain(&at_the_moment).filter(|(_, answer)| answer.is_some()).count() < keys.len() {
            return None;
        }
        let stamps = glance(&others, false).await;
        let is_confirmed = stamps.len() == before.len()
            && first_stamps.is_none_or(|first| first == stamps)
            && before
                .iter()
                .zip(&stamps)
                .all(|((_, read), (_, stamp))| confirms(stamp.as_ref(), read.as_ref()));

        let mut entries = vec![None; keys.len()];
        for (number, answer) in before.into_iter().chain(at_the_moment) {
            let QueryResult::Entry(entry) = answer? else { return None };
            entries[number] = entry;
        }
        is_confirmed.then_some(entries)
    }
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn a_read_at_one_moment_fails_if_a_key_of_another_node_changes_around_that_moment() {
    use crate::handle::testing::{MS, Net, NodeBehaviour, node};

    let net = Net::of(SwarmId(7), 2);
    net.lead(1, 2);
    net.behaviour(2, NodeBehaviour::Forwarding);
    net.world().home = Some(node(1));
    let client = net.client();
    let view = client.internal().known_view().await.unwrap();
    let [near, far] = [0, 1]
        .map(|id| (1..=255).map(|it| vec![it]).find(|it| view.partition_of(it).span.id().0 == id).unwrap());
    let keys = [&Key::from(near), &Key::from(far.clone())];
    for exists in [false, true] {
        let entries = client.internal().read_at_one_moment(&keys).await.unwrap();
        assert_eq!([entries[0].is_some(), entries[1].is_some()], [false, exists]);
        // Each request takes a millisecond, so this is applied between two requests to the far node.
        let change = async {
            if exists {
                tokio::time::sleep(MS).await;
                client.put(far.clone(), "new").await.unwrap();
            } else {
                tokio::time::sleep(2 * MS).await;
                let (_, deleted) =
                    futures::join!(client.put(far.clone(), "passing"), client.delete(far.clone()));
                assert_eq!(deleted, Ok(true));
            }
        };
        assert_eq!(tokio::join!(client.internal().read_at_one_moment(&keys), change).0, None);
        client.put(far.clone(), "old").await.unwrap();
    }
}
