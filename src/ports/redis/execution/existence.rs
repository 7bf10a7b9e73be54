//! Answers `EXISTS`, `TTL`, `TYPE` and `STRLEN` without fetching values.
//!
//! A key whose time to live is over must be deleted before a client hears that it is absent: the next leader's clock may
//! be behind, and show it again. An ordinary read does that, so each way here ends in one if a key may be due.

use super::store::PipelineStore;
use crate::redis::plan::{CommandOutput, OnHead, RedisTransaction, Update};
use crate::redis::reply::Reply;
use roundtable_client::Error;
use roundtable_state_machine::{Edits, Key, Query, QueryResult, Stamp};

/// How often the stamps of several keys may differ from those before, until the keys are read in a transaction.
const MAX_CHANGES: usize = 2;

impl RedisTransaction {
    /// The keys of its commands, if those only ask whether keys exist.
    fn keys_of_exists(&self) -> Option<Vec<&Key>> {
        let only_asks = |updates: &[Update]| updates.iter().all(|update| update.is_exists);
        let is_fit =
            self.watched.is_empty() && self.steps.iter().all(|step| step.updates().is_some_and(only_asks));
        let keys: Vec<&Key> = is_fit.then(|| self.steps.iter().flat_map(|step| step.keys()).collect())?;
        (!keys.is_empty() && keys.iter().all(|key| key.check().is_ok())).then_some(keys)
    }
}

impl PipelineStore<'_> {
    /// Whether one key exists. `None`: it must be read.
    pub(super) async fn exists(&self, key: &Key) -> Result<Option<bool>, Error> {
        // Unlike a stamp, a try of no action tells a key that is due from an absent one: it has no result.
        let tried = self
            .client()?
            .internal()
            .try_edits(key.clone(), None, Edits::default(), vec![Edits::default()])
            .await;
        Ok(Self::unless_refused(tried)?.and_then(|tried| Some(tried.first()?.exists)))
    }

    /// The reply of a command that doesn't need the key's value. `None`: the key must be read.
    pub(super) async fn reply_from_head(&self, key: &Key, reply: &OnHead) -> Result<Option<Reply>, Error> {
        match self.client()?.internal().read(Query::Head { key: key.clone() }).await {
            Ok(QueryResult::Head(head)) if head.is_none_or(|head| head.ttl_ms != Some(0)) => {
                Ok(Some(reply(head)))
            }
            Ok(_) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The outputs of commands that only ask whether keys exist, all at one moment. `None`: they need a transaction.
    pub(super) async fn run_exists(
        &self,
        all: &RedisTransaction,
    ) -> Result<Option<Vec<CommandOutput>>, Error> {
        let Some(keys) = all.keys_of_exists() else { return Ok(None) };
        let Some(exist) = Self::unless_refused(self.exist_together(&keys).await)?.flatten() else {
            return Ok(None);
        };
        let mut replies = exist.into_iter().map(Reply::count);
        let mut next = |_: &Update| replies.next().expect("each part has one key");
        Ok(Some(all.steps.iter().map(|step| CommandOutput(step.answer(&mut next), Vec::new())).collect()))
    }

    /// Whether each key exists. `None`: the keys keep changing. Two equal lists of stamps held at one moment between them.
    async fn exist_together(&self, keys: &[&Key]) -> Result<Option<Vec<bool>>, Error> {
        let mut stamps = self.client()?.internal().stamps(keys).await?;
        for _ in 0..=MAX_CHANGES {
            let exist: Vec<bool> = stamps.iter().map(|(_, stamp)| matches!(stamp, Stamp::At(_))).collect();
            // A stamp shows a key that is due as absent.
            let absent =
                keys.iter().zip(&exist).filter(|(_, exists)| !**exists).map(|(key, _)| (*key).clone());
            let before = self.memory.bytes();
            self.read_all(absent.collect()).await?;
            self.memory.resize(before);
            let earlier = std::mem::replace(&mut stamps, self.client()?.internal().stamps(keys).await?);
            if earlier == stamps {
                return Ok(Some(exist));
            }
        }
        Ok(None)
    }

    /// `None`: the query exceeds a limit.
    fn unless_refused<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
        match result {
            Err(Error::Refused(_)) => Ok(None),
            result => result.map(Some),
        }
    }
}
