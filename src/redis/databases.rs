//! Which database a connection uses.
//!
//! A connection plans its commands before they run, and `SELECT` decides what the next ones mean. So planning waits in two
//! cases. Until the server knows that the swarm has databases, it asks before each `SELECT`. And after an `EXEC` with a
//! `SELECT`, the connection must know whether that has run.

use std::sync::atomic::Ordering;

use futures::{StreamExt as _, stream};

use super::reply::Reply;
use super::server_commands::PARALLEL_PARTITIONS;
use super::session::Session;
use super::store::{Store, refusal};
use crate::client::{Error, unexpected};
use crate::level::{Level, UNFINISHED};
use crate::state_machine::Database;

/// What the `SELECT`s of a connection have done.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Selected {
    pub(super) database: Database,
    /// The last one has failed.
    pub(super) has_failed: bool,
}

impl Session {
    /// Selects a database. After an error, no command uses data.
    pub(super) fn select(&mut self, database: Result<Database, Reply>) -> Result<(), Reply> {
        self.selected.has_failed = true;
        let database = database?;
        if let Some(refusal) =
            self.no_databases.as_ref().filter(|_| database != Database::FIRST && !self.has_databases())
        {
            return Err(refusal.clone());
        }
        self.selected = Selected { database, has_failed: false };
        Ok(())
    }

    /// Whether the server knows that the swarm has all databases.
    pub(super) fn has_databases(&self) -> bool {
        self.shared.has_databases.load(Ordering::Relaxed)
    }

    /// The last `EXEC` is answered.
    pub(super) fn end_selecting(&mut self) {
        let Some((selected, has_run)) = self.selecting.take() else { return };
        match has_run.get() {
            Some(true) => self.selected = selected,
            Some(false) => {}
            // Redis would have run it, so the client may have sent its next commands for the new database.
            None => self.selected.has_failed = true,
        }
        self.describe();
    }
}

impl Store<'_> {
    /// Asks whether the swarm has all databases. `Err`: the answer to `SELECT`.
    pub(super) async fn look_for_databases(&self) -> Result<(), Reply> {
        if self.level().await.map_err(|error| refusal(&error))? < Level::TWO {
            return Err(Reply::error(UNFINISHED));
        }
        self.shared.has_databases.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// The level of the partition that answers first: others may have no quorum.
    async fn level(&self) -> Result<Level, Error> {
        let asked = self.partitions().await?.into_iter().map(|place| self.sizes_of(place));
        let mut answers = stream::iter(asked).buffer_unordered(PARALLEL_PARTITIONS);
        let mut last = unexpected();
        while let Some(answer) = answers.next().await {
            match answer {
                Ok((level, _)) => return Ok(level),
                Err(Error::Split) => return Ok(Level::TWO),
                Err(error) => last = error,
            }
        }
        Err(last)
    }
}
