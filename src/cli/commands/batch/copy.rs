//! Copies records between the swarm and files or pipes.

use std::borrow::Cow;
use std::io::{self, Read as _};
use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use indicatif::ProgressBar;
use serde_json::{Value, json};

use crate::local::input_file::InputFile;
use crate::local::signals::{self, interruptible};
use crate::local::user_file::{Readers, UserFile};
use crate::output::exit::{Code, Failure};
use crate::output::progress::copying;
use crate::output::render::visible;
pub(crate) use roundtable_client::report::json::summary_json;
use roundtable_client::report::plural::counted;
use roundtable_client::report::units;
use roundtable_client::{DatasetError, DatasetWriter, Error, Outcome};
use roundtable_compute::table::Restorer;
use roundtable_core::dataset::{CutError, DatasetSummary, Format, RecordError};
use roundtable_core::id::Version;
use roundtable_core::text::Encoder;
use roundtable_net::future::spawn_blocking;
use roundtable_wire::BlockRefusal;

/// Bytes read from a file at once.
const READ_BYTES: usize = 256 * 1024;

/// Writes an input to a dataset, and shows each piece to `look`. An interrupt publishes nothing.
pub(crate) async fn upload(
    mut writer: DatasetWriter,
    input: InputFile,
    look: impl FnMut(&[u8]),
) -> Result<(Version, DatasetSummary), Failure> {
    let bar = copying(input.length());
    let copied = interruptible(copy_in(input, &mut writer, look, &bar)).await.flatten();
    let published = publish(writer, copied).await;
    bar.finish_and_clear();
    published.map(|((), published)| published)
}

/// Publishes a dataset, unless the work of writing it has failed, or a signal comes before its manifest is sent.
pub(super) async fn publish<T>(
    mut writer: DatasetWriter,
    work: Result<T, Failure>,
) -> Result<(T, (Version, DatasetSummary)), Failure> {
    let stored = async {
        let done = work?;
        Ok((done, interruptible(writer.store_all()).await??))
    };
    let stored = stored.await;
    match signals::check().and(stored) {
        Ok((done, stored)) => Ok((done, writer.publish(stored, |_| false).await?)),
        Err(failure) => {
            writer.abort().await;
            Err(failure)
        }
    }
}

/// Where the records of a dataset are copied to.
pub(crate) enum Destination {
    File(Box<UserFile>),
    /// Standard output, with control characters escaped.
    Terminal(Box<UserFile>),
    Dataset(Box<DatasetWriter>),
}

impl Destination {
    pub(crate) async fn file(file: &Path) -> Result<Self, Failure> {
        Ok(Self::File(UserFile::create(file, Readers::AsBefore).await?.into()))
    }

    pub(crate) async fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        match self {
            Self::File(file) => file.write(bytes).await,
            Self::Terminal(file) => file.write(visible_lines(bytes).as_bytes()).await,
            Self::Dataset(writer) => Ok(writer.write(bytes).await?),
        }
    }

    /// The file, if a reader sees each write at once.
    pub(crate) fn stream(&mut self) -> Option<&mut UserFile> {
        match self {
            Self::File(file) | Self::Terminal(file) if file.is_stream() => Some(file),
            _ => None,
        }
    }

    /// Commits what was written, unless that has failed.
    pub(crate) async fn finish(
        self,
        written: Result<DatasetSummary, Failure>,
    ) -> Result<DatasetSummary, Failure> {
        match self {
            Self::Dataset(writer) => publish(*writer, written).await.map(|(_, (_, summary))| summary),
            Self::File(file) | Self::Terminal(file) if written.is_ok() => file.finish().await.and(written),
            Self::File(_) | Self::Terminal(_) => written,
        }
    }
}

/// Whole lines that cannot control a terminal. They keep their tabs.
pub(super) fn visible_lines(bytes: &[u8]) -> String {
    let line = |line: &[u8]| {
        let cells = line.strip_suffix(b"\r").unwrap_or(line).split(|byte| *byte == b'\t');
        cells.map(visible).collect::<Vec<_>>().join("\t")
    };
    bytes.split(|byte| *byte == b'\n').map(line).collect::<Vec<_>>().join("\n")
}

/// Copies the blocks of a dataset, restored and encoded. Returns what was written.
pub(crate) async fn deliver(
    dataset: (DatasetSummary, impl Stream<Item = Result<Bytes, impl Into<Failure>>>),
    mut to: Destination,
    restorer: Option<&mut Restorer>,
    encoder: Encoder,
) -> Result<DatasetSummary, Failure> {
    let bar = if to.stream().is_some() { ProgressBar::hidden() } else { copying(Some(0)) };
    let copied = interruptible(copy_out(dataset, &mut to, restorer, encoder, &bar)).await.flatten();
    bar.finish_and_clear();
    to.finish(copied).await
}

async fn copy_in(
    mut input: InputFile,
    writer: &mut DatasetWriter,
    mut look: impl FnMut(&[u8]),
    bar: &ProgressBar,
) -> Result<(), Failure> {
    let unreadable = |error| Failure::other(format!("not written: the input cannot be read: {error}"));
    let mut buffer = vec![0; READ_BYTES];
    loop {
        let count;
        let read = spawn_blocking(move || input.read(&mut buffer).map(|count| (count, input, buffer)));
        (count, input, buffer) = read.await.map_err(io::Error::other).flatten().map_err(unreadable)?;
        if count == 0 {
            return Ok(());
        }
        look(&buffer[..count]);
        writer.write(&buffer[..count]).await?;
        bar.inc(count as u64);
    }
}

/// Opens a file, or standard input (`-`).
pub(crate) fn open(file: &Path) -> Result<InputFile, Failure> {
    let input = if file.as_os_str() == "-" { InputFile::stdin() } else { InputFile::open(file) };
    input.map_err(|error| Failure::other(format!("not written: {}: {error}", file.display())))
}

async fn copy_out(
    (mut summary, blocks): (DatasetSummary, impl Stream<Item = Result<Bytes, impl Into<Failure>>>),
    to: &mut Destination,
    mut restorer: Option<&mut Restorer>,
    mut encoder: Encoder,
    bar: &ProgressBar,
) -> Result<DatasetSummary, Failure> {
    bar.set_length(summary.bytes);
    let top = restorer.as_deref().map_or_default(Restorer::top);
    to.write(&encoder.encode(&top)?).await?;
    summary.bytes = top.len() as u64;
    let mut blocks = pin!(blocks);
    while let Some(block) = blocks.next().await {
        let mut block = block.map_err(Into::into)?;
        bar.inc(block.len() as u64);
        if let Some(restorer) = &mut restorer {
            let wrong = || Failure::other("the result has a record that the input had not: it was discarded");
            block = restorer.block(&block).ok_or_else(wrong)?.into();
        }
        match (&mut *to, encoder.encode(&block)?) {
            (Destination::File(file), Cow::Borrowed(bytes)) => {
                file.write_block(block.slice_ref(bytes)).await?;
            }
            (to, encoded) => to.write(&encoded).await?,
        }
        summary.bytes += block.len() as u64;
    }
    to.write(&encoder.finish()?).await?;
    if let Some(restorer) = restorer {
        summary.records = restorer.rows;
        summary.format = restorer.formats().1;
    }
    Ok(summary)
}

/// Whether some data is text. Its first piece decides.
#[derive(Debug, Default)]
pub(super) struct Content {
    is_binary: Option<bool>,
}

impl Content {
    pub(super) fn look_at(&mut self, piece: &[u8]) {
        self.is_binary.get_or_insert_with(|| piece.contains(&0));
    }

    /// The size of the dataset, with its records if they mean something. The lines of a binary file don't.
    pub(super) fn size_text(&self, summary: &DatasetSummary) -> String {
        let bytes = units::bytes(summary.bytes);
        match (summary.format, self.is_binary) {
            (Format::Bytes, _) | (Format::Lines, Some(true)) => bytes,
            _ => format!("{}, {bytes}", counted(summary.records, "record")),
        }
    }
}

/// A dataset as JSON, with the duration of the copy.
pub(crate) fn timed_json(summary: &DatasetSummary, took: Duration) -> Value {
    let mut json = summary_json(summary);
    json["seconds"] = json!(took.as_secs_f64());
    json
}

impl From<DatasetError> for Failure {
    fn from(error: DatasetError) -> Self {
        let (code, advice) = match &error {
            DatasetError::Store(error) if error.outcome() == Outcome::MayBeApplied => {
                return Self::new(
                    Code::Unknown,
                    format!("{error}: `roundtable dataset list` shows whether the dataset is there"),
                );
            }
            DatasetError::Store(error) => return Error::clone(error).into(),
            DatasetError::Exists => (
                Code::Conflict,
                "not written; remove it, choose another name, or use `dataset put --replace`",
            ),
            DatasetError::Conflict { .. } => (Code::Conflict, "not written"),
            DatasetError::NoRecords => {
                (Code::Failed, "nothing was done, because sorts and jobs work on records")
            }
            DatasetError::NotFound => (Code::NotFound, "`roundtable dataset list` shows all datasets"),
            DatasetError::NotKept { reason: Some(BlockRefusal::Full { .. }), .. } => (
                Code::Failed,
                "not written; remove other datasets, free disk space, or raise the limit of the nodes (`up --data-limit`)",
            ),
            DatasetError::NotKept { reason: Some(BlockRefusal::NoBlock), .. } => (
                Code::NoQuorum,
                "not written; a block was lost while the dataset was being written, so write it again",
            ),
            DatasetError::Removed | DatasetError::Replaced => {
                (Code::NotFound, "what was written before that is correct, but incomplete")
            }
            DatasetError::NotKept { .. } => {
                (Code::NoQuorum, "not written; `roundtable members` shows which nodes are missing")
            }
            DatasetError::BlockMissing { .. } => (
                Code::NoQuorum,
                "what was written before it is correct; `roundtable doctor` shows whether nodes are down or blocks are lost",
            ),
            DatasetError::BlockStalled { .. } => (
                Code::NoQuorum,
                "what was written before it is correct; `roundtable members` shows whether that node's disk hangs",
            ),
            DatasetError::Data(CutError { error: RecordError::TooLong, .. }) => (
                Code::Failed,
                "not written; `dataset put --as bytes` stores any file; in a table, a quote at the beginning of a cell must be closed",
            ),
            _ => (Code::Failed, "not written"),
        };
        let mut failure = Self::new(code, format!("{error}: {advice}"));
        failure.is_of_blocks = matches!(
            error,
            DatasetError::NotKept { .. }
                | DatasetError::BlockMissing { .. }
                | DatasetError::BlockStalled { .. }
        );
        failure
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_cannot_control_a_terminal() {
        let shown = visible_lines(b"a\t\x1b[1mb\x1b]0;x\x07\r\nC:\\d\rx\xc2\x9b\xff\n");
        assert_eq!(shown, "a\t\\u{1b}[1mb\\u{1b}]0;x\\u{7}\nC:\\d\\rx\\u{9b}\\xff\n");
    }
}
