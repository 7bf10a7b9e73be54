//! Answers neighbouring `GET`s of a pipeline without the machinery of a transaction.
//!
//! This is only a faster way, for small strings that nobody changes meanwhile. Anything else runs as a transaction.

use std::sync::Arc;
use std::time::Duration;

use super::store::PipelineStore;
use crate::redis::plan::Plan;
use crate::redis::reply::Reply;
use roundtable_core::state_machine::collection::AnyEntry;
use roundtable_core::state_machine::logged::Kind;
use roundtable_core::state_machine::{Entry, Key};
use roundtable_core::sync::lock;

/// After a failure, the server doesn't try for this long: its clients' next pipelines are probably alike.
const PAUSE: Duration = Duration::from_millis(500);

impl PipelineStore<'_> {
    /// The answers to these commands. `None`: they need a transaction.
    pub(super) async fn run_gets(&self, plans: &[Arc<Plan>]) -> Option<Vec<Reply>> {
        let keys: Vec<_> = plans.iter().map(|plan| key_of_get(plan)).collect::<Option<_>>()?;
        if self.client.now() < *lock(&self.shared.gets_paused_until) {
            return None;
        }
        let replies = self.read_strings(&keys).await;
        match replies {
            Some(_) => self.extend(),
            None => *lock(&self.shared.gets_paused_until) = self.client.now() + PAUSE,
        }
        replies
    }

    async fn read_strings(&self, keys: &[&Key]) -> Option<Vec<Reply>> {
        let entries = self.client().ok()?.read_at_one_moment(keys).await?;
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
