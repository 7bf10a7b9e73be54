//! Copies datasets and scripts into a backup and back, block by block.

use std::pin::pin;

use futures::TryStreamExt as _;
use tokio::io::{AsyncRead, AsyncSeek, AsyncWrite};

use super::file::{Section, Writer};
use super::{BackupError, BackupReader, FileError, RestoreError};
use crate::datasets::{Dataset, DatasetError, is_temporary};
use crate::handle::Client;
use roundtable_core::dataset::{Format, SCRIPT_PREFIX};

const CHANGED: FileError = FileError::Damaged("a dataset is not what was written");

/// How many were copied, and how many were not.
#[derive(Debug, Default)]
pub(super) struct Copied {
    pub(super) datasets: u64,
    pub(super) scripts: u64,
    pub(super) left_out: u64,
}

impl Copied {
    pub(super) fn count(&mut self, name: &[u8]) {
        *if is_script(name) { &mut self.scripts } else { &mut self.datasets } += 1;
    }
}

/// How often a dataset is copied that others keep replacing.
const MAX_ATTEMPTS: u32 = 3;

pub(super) fn is_script(name: &[u8]) -> bool {
    name.starts_with(SCRIPT_PREFIX.as_bytes())
}

/// Adds datasets and scripts to the file. `wants` is told whether one is a script, and says whether to copy it. Calls
/// `written` with the file's length.
pub(super) async fn copy<W: AsyncWrite + Unpin + Send>(
    client: &Client,
    writer: &mut Writer<'_, W>,
    wants: impl Fn(bool) -> bool + Send,
    mut written: impl FnMut(u64) + Send,
) -> Result<Copied, BackupError> {
    let mut copied = Copied::default();
    // All names first: a request must not wait while a large dataset is copied.
    let listed: Vec<_> = client.datasets().try_collect().await?;
    for (name, sealed) in listed {
        if is_temporary(&name, sealed.summary.id) {
            continue;
        }
        if !wants(is_script(&name)) {
            copied.left_out += 1;
            continue;
        }
        let dataset = client.dataset(name.clone());
        let mut id = sealed.summary.id;
        for attempt in 1.. {
            match copy_one(&dataset, writer, &mut written).await {
                Ok(()) => copied.count(&name),
                Err(error @ BackupError::Dataset { .. }) => match dataset.info().await? {
                    // The dataset was removed meanwhile, or replaced.
                    None => {}
                    Some(now) if now.summary.id != id && attempt < MAX_ATTEMPTS => {
                        id = now.summary.id;
                        continue;
                    }
                    // Clients send a script again if it is missing.
                    Some(_) if is_script(&name) => copied.left_out += 1,
                    Some(_) => return Err(error),
                },
                Err(error) => return Err(error),
            }
            break;
        }
    }
    Ok(copied)
}

pub(super) async fn copy_one<W: AsyncWrite + Unpin + Send>(
    dataset: &Dataset,
    writer: &mut Writer<'_, W>,
    written: &mut (impl FnMut(u64) + Send),
) -> Result<(), BackupError> {
    let failed = |error: DatasetError| BackupError::Dataset {
        name: dataset.name().to_vec(),
        reason: error.to_string(),
    };
    let reader = dataset.read().await.map_err(failed)?;
    writer.section(&Section::Dataset(dataset.name().to_vec(), reader.summary().format)).await?;
    let mut blocks = pin!(reader.blocks());
    while let Some(block) = blocks.try_next().await.map_err(failed)? {
        writer.section(&Section::Block(block.into())).await?;
        written(writer.bytes());
    }
    Ok(writer.section(&Section::EndOfDataset).await?)
}

/// The datasets of a verified file.
impl<F: AsyncRead + AsyncSeek + Unpin> BackupReader<'_, F> {
    /// The names that have a prefix.
    pub async fn dataset_names(&mut self, prefix: &[u8]) -> Result<Vec<Vec<u8>>, FileError> {
        let mut names = Vec::new();
        for at in self.index.datasets.clone() {
            names.extend(Some(self.dataset_at(at).await?.0).filter(|name| name.starts_with(prefix)));
        }
        Ok(names)
    }

    /// Goes to the first block of a dataset, and returns its format. `None`: the file doesn't have it.
    pub async fn find_dataset(&mut self, name: &[u8]) -> Result<Option<Format>, FileError> {
        for at in self.index.datasets.clone() {
            let (found, format) = self.dataset_at(at).await?;
            if found == name {
                return Ok(Some(format));
            }
        }
        Ok(None)
    }

    /// The next block of that dataset; `None` after the last.
    pub async fn next_block(&mut self) -> Result<Option<Vec<u8>>, FileError> {
        match self.section().await? {
            Some(Section::Block(block)) => Ok(Some(block)),
            Some(Section::EndOfDataset) => Ok(None),
            _ => Err(CHANGED),
        }
    }

    async fn dataset_at(&mut self, at: u64) -> Result<(Vec<u8>, Format), FileError> {
        match self.section_at(at).await? {
            Some(Section::Dataset(name, format)) => Ok((name, format)),
            _ => Err(CHANGED),
        }
    }
}

/// Creates the datasets and scripts of a verified file. One whose name exists stays as it is.
pub(super) async fn restore<F: AsyncRead + AsyncSeek + Unpin + Send>(
    client: &Client,
    reader: &mut BackupReader<'_, F>,
) -> Result<Copied, RestoreError> {
    let mut copied = Copied::default();
    for at in std::mem::take(&mut reader.index.datasets) {
        let (name, format) = reader.dataset_at(at).await?;
        let written = async {
            let mut writer = client.dataset(name.clone()).create(format).await?;
            loop {
                match reader.next_block().await {
                    Ok(Some(block)) => writer.write(&block).await?,
                    Ok(None) => return writer.finish().await.map(|_| Ok(())),
                    Err(error) => {
                        writer.abort().await;
                        return Ok(Err(error));
                    }
                }
            }
        };
        match written.await {
            Ok(read) => {
                read?;
                copied.count(&name);
            }
            // The name of a script is the hash of its text.
            Err(DatasetError::Exists) if is_script(&name) => copied.scripts += 1,
            Err(DatasetError::Exists) => copied.left_out += 1,
            Err(error) => return Err(RestoreError::Dataset { name, reason: error.to_string() }),
        }
    }
    Ok(copied)
}
