//! `watch --dataset`: gives a command or a file each new edition of a dataset.
//!
//! The command runs only when the whole dataset is in a temporary file. It doesn't run for a missing dataset, because an
//! empty input would replace the user's last copy. A download that an outage has interrupted continues where it was.

use std::fs::File;
use std::io::Write as _;
use std::pin::pin;
use std::time::Duration;

use futures::StreamExt as _;
use tokio::sync::watch;

use super::Watched;
use super::command::patiently;
use super::file::KeptFile;
use crate::connect::Session;
use crate::connect::outages::{AtOutage, Follower, Watching};
use crate::local::user_file::UserFile;
use crate::output::exit::Failure;
use crate::output::render::{Output, note, printable};
use crate::output::spool::{spool, unwritten};
use crate::supervisor::{HookRun, HookRuns, run_hook};
use roundtable_client::{Dataset, DatasetError, DatasetReader, Error};
use roundtable_core::id::DatasetId;

/// Time between two lookups of the dataset.
const INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn run(
    watched: &Watched,
    file: Option<&KeptFile>,
    session: &Session,
    output: Output,
) -> Result<(), Failure> {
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
                match (found, file) {
                    (Some(_), _) => tell.send_replace(()),
                    (None, Some(file)) => file.report_missing(&name),
                    (None, None) => {
                        note(&format!("roundtable: {name} doesn't exist, so the command waits for it"));
                    }
                }
            }
        }
    };
    let editions =
        Editions { dataset: dataset(), name: &name, file, news, is_due: false, last: None, begun: None };
    run_hook(watched.hook(), output, follow, editions).await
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
    file: Option<&'a KeptFile>,
    news: watch::Receiver<()>,
    is_due: bool,
    /// The dataset of the last run, unless that waits for a repeat.
    last: Option<DatasetId>,
    begun: Option<Download>,
}

/// A download that is not complete.
struct Download {
    id: DatasetId,
    bytes: u64,
    to: Sink,
}

enum Sink {
    Input(File),
    Output(Box<UserFile>),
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

    /// News of this same edition may still come, and must not end the repeats without a run.
    fn repeat(&mut self, failed: HookRun) -> Option<HookRun> {
        self.last = None;
        Some(failed)
    }
}

impl Editions<'_> {
    /// `None`: the dataset is missing, or is that of the last run.
    async fn fetch(&mut self) -> Result<Option<(DatasetId, HookRun)>, Failure> {
        let reader = match self.dataset.read().await {
            Err(DatasetError::NotFound) => {
                self.begun = None;
                return Ok(None);
            }
            reader => reader?,
        };
        let (id, version) = (reader.summary().id, reader.version());
        if self.last == Some(id) {
            return Ok(None);
        }
        let is_there = self.file.is_some_and(|file| file.holds(id));
        let input = if is_there { None } else { self.download(reader).await? };
        self.file.inspect(|file| file.report(version));
        let variables = vec![("ROUNDTABLE_DATASET_VERSION", version.to_string())];
        Ok(Some((id, HookRun { cause: self.name.to_owned(), variables, input })))
    }

    /// Replaces the watch's file, or else returns the command's input.
    async fn download(&mut self, reader: DatasetReader) -> Result<Option<File>, Failure> {
        let id = reader.summary().id;
        let begun = self.begun.take().filter(|begun| begun.id == id);
        let mut download = match (begun, self.file) {
            (Some(begun), _) => begun,
            (None, Some(file)) => Download { id, bytes: 0, to: Sink::Output(file.begin().await?.into()) },
            (None, None) => Download { id, bytes: 0, to: Sink::Input(spool()?) },
        };
        let mut blocks = pin!(reader.within(&(download.bytes..u64::MAX)).blocks());
        while let Some(block) = blocks.next().await {
            let block = match block {
                Ok(block) => block,
                Err(error) => {
                    self.begun = Some(download);
                    return Err(error.into());
                }
            };
            match &mut download.to {
                Sink::Input(file) => file.write_all(&block).map_err(|error| unwritten(&error))?,
                Sink::Output(file) => file.write(&block).await?,
            }
            download.bytes += block.len() as u64;
        }
        match download.to {
            Sink::Input(file) => Ok(Some(file)),
            Sink::Output(new) => {
                new.finish().await?;
                self.file.inspect(|file| file.note_dataset(id));
                Ok(None)
            }
        }
    }
}
