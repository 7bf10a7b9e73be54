//! Where `sort` and `job run` read and write: a dataset, a file, or a pipe.
//!
//! The command converts its input into a temporary dataset, unless it is a dataset that needs no change, and fetches
//! its output from another.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use futures::Stream;

use super::convert::{converted, restorer};
use super::copy::{Destination, deliver};
use crate::connect::Client;
use crate::local::user_file::{Readers, UserFile, is_stdout, is_stream};
use crate::os::is_at;
use crate::os::places::STDOUT;
use crate::output::exit::{Code, Failure};
use crate::output::render::{note, printable};
use roundtable_client::DatasetError;
use roundtable_client::datasets::Temporary;
use roundtable_client::report::plural::counted;
use roundtable_compute::table::{Converter, InputKind, Restorer};
use roundtable_core::dataset::{DatasetSummary, Format};
use roundtable_core::text::{Encoder, Encoding};
use roundtable_state_machine::MAX_KEY_BYTES;

/// Before a name that means a dataset, whatever files there are.
const DATASET: &[u8] = b"dataset:";

/// Where records are read or written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Location {
    Dataset(Vec<u8>),
    File(PathBuf),
    /// Standard input or output.
    Pipe,
}

impl Location {
    fn name(&self) -> &[u8] {
        match self {
            Self::Dataset(name) => name,
            Self::File(file) => file.as_os_str().as_encoded_bytes(),
            Self::Pipe => b"standard input",
        }
    }

    /// Whether it is an ordinary file, which can be read or written once more.
    pub(crate) fn is_ordinary_file(&self) -> bool {
        matches!(self, Self::File(file) if !is_stream(file))
    }

    /// The file of this output, if it is one of these inputs.
    pub(crate) fn replaced(&self, inputs: &[Input]) -> Option<&Path> {
        let Self::File(file) = self else { return None };
        inputs.iter().any(|input| input.is_at(file)).then_some(file)
    }

    /// The name of an input in a message.
    pub(crate) fn shown(&self) -> String {
        printable(self.name())
    }

    /// Fails if it cannot be written, before any work is done for it.
    pub(crate) async fn check_output(&self, client: &Client) -> Result<(), Failure> {
        match self {
            Self::Dataset(name) if client.dataset(name.clone()).info().await?.is_some() => {
                Err(DatasetError::Exists.into())
            }
            Self::File(file) => UserFile::check(file),
            Self::Dataset(_) | Self::Pipe => Ok(()),
        }
    }

    /// Opens it for records in this format and encoding.
    pub(crate) async fn open_output(
        &self,
        client: &Client,
        format: Format,
        encoding: Encoding,
    ) -> Result<(Destination, Encoder), Failure> {
        Ok(match self {
            Self::Dataset(name) => {
                let writer = client.dataset(name.clone()).create(format).await?;
                // Nodes cut a dataset at the line ends of ASCII, and a byte order mark would be a part of its first record.
                let encoding =
                    if matches!(encoding, Encoding::CodePage(_)) { encoding } else { Encoding::Plain };
                (Destination::Dataset(Box::new(writer)), Encoder::new(encoding, false))
            }
            Self::File(file) => {
                let is_packed = file.extension().is_some_and(|ending| ending == "gz");
                (Destination::file(file).await?, Encoder::new(encoding, is_packed))
            }
            Self::Pipe if std::io::IsTerminal::is_terminal(&std::io::stdout()) => (
                Destination::Terminal(UserFile::create(STDOUT.as_ref(), Readers::AsBefore).await?.into()),
                Encoder::default(),
            ),
            Self::Pipe => (Destination::file(STDOUT.as_ref()).await?, Encoder::new(encoding, false)),
        })
    }
}

/// An input that exists.
#[derive(Debug, Clone)]
pub(crate) struct Input {
    pub(crate) location: Location,
    /// The format of a dataset.
    pub(crate) stored: Option<Format>,
    pub(crate) bytes: Option<u64>,
}

impl Input {
    /// The input with this name. A name that is both a dataset and a file is refused, unless it begins like a path.
    pub(crate) async fn find(client: &Client, typed: &OsStr) -> Result<Self, Failure> {
        if typed == "-" {
            return Ok(Self { location: Location::Pipe, stored: None, bytes: None });
        }
        let typed_bytes = typed.as_encoded_bytes();
        let file = std::fs::metadata(typed);
        let marked = typed_bytes.strip_prefix(DATASET).filter(|_| file.is_err());
        let mut dataset = None;
        for name in std::iter::once(typed_bytes).chain(marked) {
            let is_name = (1..=MAX_KEY_BYTES).contains(&name.len()) && !(is_path(name) && file.is_ok());
            if is_name && dataset.is_none() {
                dataset = client.dataset(name).info().await?.map(|found| (name.to_vec(), found.summary));
            }
        }
        let shown = printable(typed_bytes);
        let is_file = file.as_ref().is_ok_and(|file| !file.is_dir());
        if is_file && dataset.is_some() {
            return Err(ambiguous(&shown, "is both a dataset and a file"));
        }
        match (dataset, file) {
            (Some((_, DatasetSummary { format: Format::Bytes, .. })), _) => {
                Err(DatasetError::NoRecords.into())
            }
            (Some((name, DatasetSummary { format, bytes, .. })), _) => {
                Ok(Self { location: Location::Dataset(name), stored: Some(format), bytes: Some(bytes) })
            }
            (None, Ok(file)) => {
                let bytes = file.is_file().then_some(file.len());
                Ok(Self { location: Location::File(typed.into()), stored: None, bytes })
            }
            (None, Err(_)) => {
                Err(Failure::new(Code::NotFound, format!("no dataset and no file is called `{shown}`")))
            }
        }
    }

    /// Whether writing this file would replace the input.
    pub(crate) fn is_at(&self, path: &Path) -> bool {
        !is_stream(path)
            && match &self.location {
                Location::File(file) => {
                    file.is_file() && std::fs::File::open(file).is_ok_and(|file| is_at(file, path))
                }
                Location::Pipe => is_at(std::io::stdin(), path),
                Location::Dataset(_) => false,
            }
    }

    /// The kind that its name tells.
    pub(crate) fn named_kind(&self) -> InputKind {
        InputKind::of_name(self.location.name())
    }
}

fn ambiguous(name: &str, what: &str) -> Failure {
    let message = format!(
        "nothing was done: `{name}` {what}. Write ./{name} for the file, or dataset:{name} for the dataset."
    );
    Failure::new(Code::Usage, message)
}

fn is_path(name: &[u8]) -> bool {
    let text = String::from_utf8_lossy(name);
    has_slash(name) && !matches!(Path::new(&*text).components().next(), Some(std::path::Component::Normal(_)))
}

/// On Windows, a backslash is one too.
fn has_slash(name: &[u8]) -> bool {
    name.iter().any(|byte| std::path::is_separator(char::from(*byte)))
}

/// Where the output goes: the same kind as the input. A name with a slash is a file, unless the input is a dataset with
/// a slash and there is no such directory.
pub(crate) fn output_location(output: Option<&OsStr>, input: &Location) -> Result<Location, Failure> {
    let Some(output) = output.filter(|output| *output != "-") else {
        return Ok(Location::Pipe);
    };
    let name = output.as_encoded_bytes();
    let file = Path::new(output);
    if let Some(name) = name.strip_prefix(DATASET) {
        return Ok(Location::Dataset(name.to_vec()));
    }
    let is_dataset = match input {
        Location::Dataset(input) if has_slash(name) => {
            input.contains(&b'/') && !is_path(name) && !file.parent().is_some_and(Path::is_dir)
        }
        Location::Dataset(_) => true,
        Location::File(_) | Location::Pipe => false,
    };
    if is_dataset && file.is_file() {
        return Err(ambiguous(
            &printable(name),
            "is a file, but the output for a dataset would be a dataset",
        ));
    }
    Ok(if is_dataset {
        Location::Dataset(name.to_vec())
    } else if is_stdout(file) {
        Location::Pipe
    } else {
        Location::File(file.into())
    })
}

/// How records get to a job and back.
pub(crate) enum Passage<'a> {
    /// The job reads this name as it is. A file gets its output in this encoding.
    Direct(Vec<u8>, Encoding),
    /// The job reads the keys with this prefix, and its records become one line each.
    Keys(Vec<u8>),
    /// See [`Converter::finish`].
    Converted { inputs: &'a [Input], converter: Box<Converter>, are_rows: bool, format: Format },
}

/// What a job reads and writes.
pub(crate) struct Staged<'a> {
    client: &'a Client,
    temporary: &'a Temporary,
    pub(crate) from: Vec<u8>,
    pub(crate) into: Vec<u8>,
    /// What has converted the input.
    pub(crate) converter: Option<Converter>,
    pub(crate) restorer: Option<Restorer>,
    encoding: Encoding,
}

impl<'a> Staged<'a> {
    /// Makes the dataset that a job reads. If `is_scratch`, that has no replicas, and the command must begin anew after a
    /// failure that [is of blocks](Failure::is_of_blocks).
    pub(crate) async fn new(
        client: &'a Client,
        temporary: &'a Temporary,
        is_scratch: bool,
        passage: Passage<'_>,
        output: &Location,
    ) -> Result<Self, Failure> {
        output.check_output(client).await?;
        let (from, restorer, converter, encoding) = match passage {
            Passage::Direct(name, encoding) => (name, None, None, encoding),
            Passage::Keys(prefix) => (prefix, Some(Restorer::of_values()), None, Encoding::default()),
            Passage::Converted { inputs, converter, are_rows, format } => {
                let (name, converter) =
                    converted(client, inputs, *converter, temporary.input.clone(), is_scratch).await?;
                (
                    name,
                    Some(restorer(converter.clone(), are_rows, format)?),
                    Some(converter),
                    Encoding::default(),
                )
            }
        };
        let into = match output {
            Location::Dataset(name) if restorer.as_ref().is_none_or(Restorer::changes_nothing) => name,
            _ => &temporary.output,
        };
        Ok(Self { client, temporary, from, into: into.clone(), converter, restorer, encoding })
    }

    /// Writes the output from its temporary dataset, unless the job wrote it. Returns as [`write_output`].
    pub(crate) async fn fetch(self, output: &Location) -> Result<Option<(DatasetSummary, u64)>, Failure> {
        let Self { client, temporary, into, restorer, encoding, .. } = self;
        if into != temporary.output {
            return Ok(None);
        }
        // The output may need its room. A failure is made up for at the end.
        drop(client.dataset(temporary.input.clone()).remove().await);
        let reader = client.dataset(into).read().await?;
        let written =
            write_output(client, (reader.summary(), reader.blocks()), restorer, encoding, output).await;
        written.map_err(|mut failure| {
            // The output had replicas already, and what has gone into a pipe cannot be taken back.
            failure.is_of_blocks = false;
            failure
        })
    }
}

/// Writes the output from the blocks of a result. Returns it and its number of rows, if it is not as in the blocks.
pub(crate) async fn write_output(
    client: &Client,
    result: (DatasetSummary, impl Stream<Item = Result<Bytes, impl Into<Failure>>>),
    restorer: Option<Restorer>,
    encoding: Encoding,
    output: &Location,
) -> Result<Option<(DatasetSummary, u64)>, Failure> {
    let encoding = restorer.as_ref().map_or(encoding, Restorer::encoding);
    let mut restorer = restorer.filter(|restorer| !restorer.changes_nothing());
    let format = restorer.as_ref().map_or(result.0.format, |restorer| restorer.formats().1);
    let (to, encoder) = output.open_output(client, format, encoding).await?;
    let written = deliver(result, to, restorer.as_mut(), encoder).await?;
    if let Some(rows @ 1..) = restorer.as_ref().and_then(|restorer| restorer.escaped) {
        let rows = counted(rows, "record");
        note(&format!("line ends within {rows} are written as \\n: `--output-as records` keeps them"));
    }
    Ok(restorer.map(|restorer| (written, restorer.rows)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_is_what_the_input_is() {
        let (dataset, file) = (Location::Dataset(b"in".to_vec()), Location::File("in".into()));
        let of = |output: &str, input: &Location| output_location(Some(OsStr::new(output)), input).unwrap();
        assert_eq!(output_location(None, &dataset).unwrap(), Location::Pipe);
        assert_eq!(of("-", &file), Location::Pipe);
        assert_eq!(of("out", &dataset), Location::Dataset(b"out".to_vec()));
        assert_eq!(of("./out", &dataset), Location::File("./out".into()));
        assert_eq!(of("logs/out", &dataset), Location::File("logs/out".into()));
        assert_eq!(
            of("logs/out", &Location::Dataset(b"logs/in".to_vec())),
            Location::Dataset(b"logs/out".to_vec())
        );
        assert_eq!(of("dataset:a/b", &file), Location::Dataset(b"a/b".to_vec()));
        assert_eq!(output_location(Some(OsStr::new("Cargo.toml")), &dataset).unwrap_err().code, Code::Usage);
        assert_eq!(of("out", &file), Location::File("out".into()));
        assert_eq!(of("out", &Location::Pipe), Location::File("out".into()));
    }
}
