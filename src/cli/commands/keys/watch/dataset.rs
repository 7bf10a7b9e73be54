//! `watch --dataset -- COMMAND`: gives a command each new edition of a dataset.
//!
//! The command runs only when the whole dataset is in a temporary file. It doesn't run for a missing dataset, because an
//! empty input would replace the user's last copy.

use std::io::{Seek as _, Write as _};
use std::pin::pin;
use std::time::Duration;

use futures::TryStreamExt as _;
use tokio::sync::watch;

use super::Watched;
use super::command::patiently;
use crate::connect::Session;
use crate::connect::outages::{AtOutage, Follower, Watching};
use crate::output::exit::Failure;
use crate::output::render::{Output, note, printable};
use crate::output::spool::{spool, unwritten};
use crate::supervisor::{HookRun, HookRuns, run_hook};
use roundtable_client::{Dataset, DatasetError, Error};
use roundtable_core::id::DatasetId;

/// Time between two lookups of the dataset.
const INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn run(watched: &Watched, session: &Session, output: Output) -> Result<(), Failure> {
    let dataset = || session.client.dataset(&watched.key[..]);
    let name = format!("the dataset `{}`", printable(&watched.key));
    let lookups = Lookups { dataset: dataset(), is_first: true };
    let mut lookups = Follower::new(lookups, AtOutage::WaitAndTell, session);
    let (tell, news) = watch::channel(());
    let follow = async {
        let mut known = None;
        loop {
            let found = lookups.next().await?;
            if known.replace(found) != Some(found) {
                match found {
                    Some(_) => tell.send_replace(()),
                    None => note(&format!("roundtable: {name} doesn't exist, so the command waits for it")),
                }
            }
        }
    };
    let editions = Editions { dataset: dataset(), name: &name, news, is_due: false, last: None };
    run_hook(&watched.command, watched.most, output, follow, editions).await
}

struct Lookups {
    dataset: Dataset,
    is_first: bool,
}

impl Watching for Lookups {
    type News = Option<DatasetId>;

    async fn step(&mut self) -> Result<Option<Self::News>, Error> {
        if !std::mem::take(&mut self.is_first) {
            tokio::time::sleep(INTERVAL).await;
        }
        Ok(Some(self.dataset.info().await?.map(|found| found.summary.id)))
    }

    fn is_current(&self) -> bool {
        true
    }
}

/// The inputs of the runs.
struct Editions<'a> {
    dataset: Dataset,
    name: &'a str,
    news: watch::Receiver<()>,
    is_due: bool,
    /// The dataset of the last run.
    last: Option<DatasetId>,
}

impl HookRuns for Editions<'_> {
    async fn changed(&mut self) {
        self.is_due = self.is_due || self.news.changed().await.is_ok();
    }

    async fn next(&mut self) -> Option<HookRun> {
        loop {
            self.changed().await;
            self.is_due = false;
            if let Some((id, run)) = patiently(async || self.fetch().await).await {
                self.last = Some(id);
                return Some(run);
            }
        }
    }
}

impl Editions<'_> {
    /// `None`: the dataset is missing, or is that of the last run.
    async fn fetch(&self) -> Result<Option<(DatasetId, HookRun)>, Failure> {
        let reader = match self.dataset.read().await {
            Err(DatasetError::NotFound) => return Ok(None),
            reader => reader?,
        };
        let id = reader.summary().id;
        if self.last == Some(id) {
            return Ok(None);
        }
        let variables = vec![("ROUNDTABLE_DATASET_VERSION", reader.version().to_string())];
        let mut file = spool()?;
        let mut blocks = pin!(reader.blocks());
        while let Some(block) = blocks.try_next().await? {
            file.write_all(&block).map_err(|error| unwritten(&error))?;
        }
        file.rewind()?;
        Ok(Some((id, HookRun { cause: self.name.to_owned(), variables, input: Some(file) })))
    }
}
