//! The elements of collections, for the Redis port and the command line.

use rand::RngExt as _;

use crate::handle::{Error, InternalClient, failure};
use crate::routing::call::{Action, Call, CallOutcome, Wait, unexpected};
use roundtable_core::id::Version;
use roundtable_core::sync::lock;
use roundtable_state_machine::{
    Edited, Edits, Entry, Key, Operation, Query, QueryResult, Reply, Want, Watch,
};

#[doc(hidden)]
impl InternalClient<'_> {
    /// Reads a key of any database that may be read far more often than it is written.
    pub async fn get_hot(self, key: &Key) -> Result<Option<Entry>, Error> {
        if let Some(cache) = self.client.cache_for(&key.name) {
            return self.client.get_through(cache, key, |key| Query::GetIn { key }).await;
        }
        let query = Query::GetIn { key: key.clone() };
        query.check()?;
        Call::new(self.client, Action::read(query)).run().await?.entry()
    }

    /// Changes a collection, exactly once.
    pub async fn edit(self, key: Key, edits: Edits) -> Result<Edited, Error> {
        match self.write(Operation::Edit { key, edits }).await? {
            Reply::Edited(edited) => Ok(edited),
            other => Err(failure(&other)),
        }
    }

    /// Asks [`Query::Try`].
    pub async fn try_edits(
        self,
        key: Key,
        version: Option<Version>,
        before: Edits,
        each: Vec<Edits>,
    ) -> Result<Vec<Edited>, Error> {
        match self.read(Query::Try { key, version, before, each }).await? {
            QueryResult::Tried(tried) => Ok(tried),
            _ => Err(unexpected()),
        }
    }

    /// A queue position for `InternalClient::wait_for_elements`.
    pub fn queue_position_since(self, unix_us: u64) -> (u64, u32) {
        (unix_us, lock(&self.client.shared.router.rng).random())
    }

    /// Waits for [`Watch::Elements`]. `false`: the deadline came first.
    pub async fn wait_for_elements(
        self,
        key: Key,
        want: Option<Want>,
        position: (u64, u32),
    ) -> Result<bool, Error> {
        let watch = Watch::Elements { key, want, place: position };
        watch.check()?;
        Ok(!matches!(Wait::new(self.client, watch).run().await?, CallOutcome::Unchanged))
    }
}
