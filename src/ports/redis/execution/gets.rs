//! Answers neighbouring `GET`s of a pipeline without the machinery of a transaction.
//!
//! This is only a faster way, for small strings that nobody changes meanwhile. Anything else runs as a transaction.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::store::PipelineStore;
use crate::redis::plan::Plan;
use crate::redis::reply::Reply;
use roundtable_state_machine::collection::AnyEntry;
use roundtable_state_machine::logged::Kind;
use roundtable_state_machine::{Entry, Key};

/// After a failure, so many of the server's next pipelines don't try: they are probably alike.
const SKIPPED: usize = 16;

impl PipelineStore<'_> {
    /// The answers to these commands. `None`: they need a transaction.
    pub(super) async fn run_gets(&self, plans: &[Arc<Plan>]) -> Option<Vec<Reply>> {
        let keys: Vec<_> = plans.iter().map(|plan| key_of_get(plan)).collect::<Option<_>>()?;
        if self.shared.gets_to_skip.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_ok() {
            return None;
        }
        let replies = self.read_strings(&keys).await;
        match replies {
            Some(_) => self.extend(),
            None => self.shared.gets_to_skip.store(SKIPPED, Relaxed),
        }
        replies
    }

    async fn read_strings(&self, keys: &[&Key]) -> Option<Vec<Reply>> {
        let entries = self.client().ok()?.internal().read_at_one_moment(keys).await?;
        let replies: Vec<_> = entries.into_iter().map(reply_to_get).collect::<Option<_>>()?;
        self.count(replies.iter().map(Reply::memory).sum()).ok()?;
        Some(replies)
    }
}

fn key_of_get(plan: &Plan) -> Option<&Key> {
    match plan {
        Plan::Update(update) if update.is_get => update.keys.first(),
        _ => None,
    }
}

/// `None`: the key is no string, or has expired and must be removed first.
fn reply_to_get(entry: Option<Entry>) -> Option<Reply> {
    match entry.map(AnyEntry::from) {
        None => Some(Reply::Nil),
        Some(AnyEntry { kind: Kind::String, value, ttl_ms: None | Some(1..), .. }) => {
            Some(Reply::Bulk(value))
        }
        Some(_) => None,
    }
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn one_failure_slows_only_the_next_few_pipelines() {
    use crate::redis::tests::{answers, merged, session};

    let client = roundtable_client::internal::testing::Net::new().client();
    answers(&client, None, b"set a 1\nrpush list x\n").await;
    let server = session(None).shared.clone();
    let store = PipelineStore::new(&client, &server);
    assert!(store.run_gets(&merged(["get list"]).steps).await.is_none());
    for number in 0..2 * SKIPPED {
        assert_eq!(store.run_gets(&merged(["get a"]).steps).await.is_some(), number >= SKIPPED);
    }
}
