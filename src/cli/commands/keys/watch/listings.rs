//! Writes the keys with a prefix for a run of `watch --prefix -- COMMAND`: of one moment, if they rest for long enough.
//!
//! **Cost.** An attempt is repeated only if it should end within [`PATIENCE`], so a large prefix is fetched once. A prefix
//! that is still changing then is *busy*. It gets one attempt for each run, until one passes.

use std::fs::File;
use std::pin::pin;
use std::time::Duration;

use tokio::time::Instant;

use crate::commands::operate::transfer::export_to;
use crate::connect::Client;
use crate::output::exit::Failure;
use crate::output::render::note;
use crate::output::spool::spool;
use roundtable_client::internal::{Marks, ScanFailure};

/// How long a run waits for a listing of one moment.
const PATIENCE: Duration = Duration::from_secs(1);

/// What is known of a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Proof {
    OneMoment,
    /// It may show half of a transaction.
    Failed(ScanFailure),
}

/// Who wants a listing.
pub(super) trait Reader {
    /// An attempt begins. It has all changes so far, and replaces the earlier attempts.
    fn begin(&self);

    /// The attempt has this key.
    fn note_key(&self, name: &[u8]);
}

/// The listings of one watch.
pub(super) struct Listings<'a> {
    client: &'a Client,
    prefix: &'a [u8],
    is_busy: bool,
    has_warned: bool,
}

impl<'a> Listings<'a> {
    pub(super) fn new(client: &'a Client, prefix: &'a [u8]) -> Self {
        Self { client, prefix, is_busy: false, has_warned: false }
    }

    /// Whether the last listing has failed its check.
    pub(super) fn is_busy(&self) -> bool {
        self.is_busy
    }

    /// A whole listing, as `export` writes it.
    pub(super) async fn next(&mut self, reader: &impl Reader) -> Result<(File, Proof), Failure> {
        let until = Instant::now() + PATIENCE;
        loop {
            let began = Instant::now();
            let (file, proof) = self.attempt(reader).await?;
            let has_failed = matches!(proof, Proof::Failed(_));
            if !has_failed || self.is_busy || Instant::now() + began.elapsed() > until {
                self.is_busy = has_failed;
                return Ok((file, proof));
            }
        }
    }

    /// Says once why a run's listing is not of one moment.
    pub(super) fn warn_once(&mut self, proof: &Proof) {
        if let Proof::Failed(why) = proof
            && !std::mem::replace(&mut self.has_warned, true)
        {
            note(&format!(
                "roundtable: the command may see half of a transaction whenever ROUNDTABLE_ATOMIC is empty, as now ({why})"
            ));
        }
    }

    async fn attempt(&self, reader: &impl Reader) -> Result<(File, Proof), Failure> {
        let file = spool()?;
        let mut marks = Marks::set(self.client, self.prefix).await?;
        reader.begin();
        let proof = {
            let mut export = pin!(export_to(&file, self.client, self.prefix, |name| reader.note_key(name)));
            match marks.during(&mut export).await {
                Ok(Err(failure)) => return Err(failure),
                Ok(Ok(())) => marks.check().await.map_or_else(Proof::Failed, |()| Proof::OneMoment),
                Err(doubt) => export.await.map(|()| Proof::Failed(doubt))?,
            }
        };
        Ok((file, proof))
    }
}
