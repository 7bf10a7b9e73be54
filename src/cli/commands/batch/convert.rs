//! Passes the inputs of `sort` and `job run` through a [`Converter`], on a thread of its own.

use std::io::{self, Read};
use std::pin::pin;
use std::sync::{Arc, OnceLock};

use bytes::{Buf as _, Bytes};
use futures::StreamExt as _;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::copy::publish;
use super::location::{Input, Location};
use crate::connect::Client;
use crate::local::input_file::InputFile;
use crate::local::signals::{self, interruptible};
use crate::output::exit::Failure;
use crate::output::progress::copying;
use crate::output::render::quote;
use roundtable_client::DatasetError;
use roundtable_client::jobs::Rows;
use roundtable_compute::table::{Converter, Restorer, TableError};
use roundtable_core::dataset::Format;
use roundtable_core::text::Encoding;
use roundtable_net::future::{boxed, spawn_blocking};

/// Pieces that wait between the thread and the network.
const WAITING_PIECES: usize = 2;

/// Returns the name of a dataset with the converted records: `temporary`, or the only input if it needs no change.
pub(crate) async fn converted(
    client: &Client,
    inputs: &[Input],
    mut converter: Converter,
    temporary: Vec<u8>,
    is_scratch: bool,
) -> Result<(Vec<u8>, Converter), Failure> {
    if let [input @ Input { location: Location::Dataset(name), stored: Some(format), .. }] = inputs {
        let client = client.clone();
        let input = input.clone();
        let format = *format;
        let is_taken;
        (is_taken, converter) = on_thread(move || {
            let is_taken =
                reading(&client, &input, &mut converter, |it, source| it.takes_as_it_is(format, source))?;
            Ok((is_taken, converter))
        })
        .await?;
        if is_taken {
            return Ok((name.clone(), converter));
        }
    }
    let dataset = client.dataset(temporary.clone());
    let format = converter.format();
    let mut writer =
        if is_scratch { dataset.create_scratch(format).await? } else { dataset.create(format).await? };
    let write = async |mut pieces: mpsc::Receiver<Vec<u8>>| {
        while let Some(piece) = pieces.recv().await {
            writer.write(&piece).await?;
        }
        Ok(())
    };
    let written = convert(client, inputs, converter, write).await;
    let ((converter, ()), _) = publish(writer, written).await?;
    Ok((temporary, converter))
}

/// Passes the converted records to `take`, in pieces of whole records.
pub(crate) async fn convert<T>(
    client: &Client,
    inputs: &[Input],
    mut converter: Converter,
    take: impl AsyncFnOnce(mpsc::Receiver<Vec<u8>>) -> Result<T, Failure>,
) -> Result<(Converter, T), Failure> {
    let bar = copying(inputs.iter().map(|input| input.bytes).sum());
    let (sender, pieces) = mpsc::channel(WAITING_PIECES);
    let client = client.clone();
    let inputs = inputs.to_vec();
    let progress = bar.clone();
    let converting = on_thread(move || {
        for input in inputs.iter().take_while(|_| !sender.is_closed()) {
            reading(&client, input, &mut converter, |it, source| {
                it.read(progress.wrap_read(source), |piece| sender.blocking_send(piece).is_ok())
            })?;
        }
        Ok(converter)
    });
    let done = interruptible(futures::future::try_join(converting, take(pieces))).await;
    bar.finish_and_clear();
    signals::check().and(done?)
}

/// See [`Converter::finish`].
pub(crate) fn restorer(converter: Converter, are_rows: bool, format: Format) -> Result<Restorer, Failure> {
    converter.finish(are_rows, format).map_err(|why| Failure::other(format!("{why}: no output was written")))
}

/// What nodes need to convert a dataset themselves, and its encoding. `None`: it must be [`converted`].
pub(crate) async fn keyed(
    client: &Client,
    name: &[u8],
    converter: &Converter,
    format: Format,
) -> Option<(Rows, Encoding, Converter)> {
    let mut converter = converter.makes_keys().then(|| converter.clone())?;
    let dataset = client.dataset(name).info().await.ok()??.summary.id;
    let source = BlockingDataset::of(client.clone(), name.to_vec(), Arc::default());
    let read = spawn_blocking(move || Some((converter.keying(format, source)?, converter)));
    let (keying, converter) = read.await.ok()??;
    let restorer = converter.clone().finish(true, format).ok()?;
    Some((Rows { dataset, keying: keying.into(), top: restorer.top() }, restorer.encoding(), converter))
}

async fn on_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    spawn_blocking(work).await.map_err(|error| Failure::other(format!("{error}: no output was written")))?
}

/// Lets the converter read an input, and names the input in its notes and errors. Blocks the thread.
fn reading<T>(
    client: &Client,
    input: &Input,
    converter: &mut Converter,
    read: impl FnOnce(&mut Converter, Box<dyn Read + Send>) -> Result<T, TableError>,
) -> Result<T, Failure> {
    let name = input.location.shown();
    let failure = |why: String| Failure::other(format!("{name}: {why}: no output was written"));
    let unopened = |error: io::Error| failure(error.to_string());
    let failed = Arc::new(OnceLock::new());
    let source: Box<dyn Read + Send> = match &input.location {
        Location::Pipe => Box::new(InputFile::stdin().map_err(unopened)?),
        Location::File(file) => Box::new(InputFile::open(file).map_err(unopened)?),
        Location::Dataset(name) => {
            Box::new(BlockingDataset::of(client.clone(), name.clone(), Arc::clone(&failed)))
        }
    };
    let result = read(converter, source);
    for text in converter.notes() {
        quote(&format!("{name}: {text}"));
    }
    result.map_err(|why| failed.get().cloned().map_or_else(|| failure(why.to_string()), Failure::from))
}

/// A dataset, for a thread that may block.
struct BlockingDataset {
    /// An empty block follows the last one.
    fetched: mpsc::Receiver<Bytes>,
    block: Bytes,
    has_ended: bool,
    /// Ends when the reader has seen enough.
    _fetching: JoinSet<()>,
}

impl BlockingDataset {
    fn of(client: Client, name: Vec<u8>, failed: Arc<OnceLock<DatasetError>>) -> Self {
        let (sender, fetched) = mpsc::channel(WAITING_PIECES);
        let mut fetching = JoinSet::new();
        fetching.spawn(boxed(async move {
            let fetch = async {
                let mut blocks = pin!(client.dataset(name).read().await?.blocks());
                while let Some(block) = blocks.next().await {
                    if sender.send(block?).await.is_err() {
                        break;
                    }
                }
                Ok(())
            };
            match fetch.await {
                Ok(()) => drop(sender.send(Bytes::new()).await),
                Err(error) => drop(failed.set(error)),
            }
        }));
        Self { fetched, block: Bytes::new(), has_ended: false, _fetching: fetching }
    }
}

impl Read for BlockingDataset {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        if self.block.is_empty() && !self.has_ended {
            self.block = self.fetched.blocking_recv().ok_or_else(|| io::Error::other("it cannot be read"))?;
            self.has_ended = self.block.is_empty();
        }
        (&mut self.block).reader().read(bytes)
    }
}
