//! `export`: prints keys as JSON Lines.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufRead as _, Seek as _, Write as _};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use futures::TryStreamExt as _;
use indicatif::ProgressBar;
use tokio::time::Instant;

use super::collection;
use super::line;
use super::saved;
use crate::commands::Command;
use crate::connect::{Client, Target, connect};
use crate::os;
use crate::output::entry::note_if_pattern;
use crate::output::exit::{Code, Failure};
use crate::output::listing::naming_live;
use crate::output::progress::counting;
use crate::output::render::{Output, ascii_json, harmless_json};
use crate::output::spool::{spool, unwritten};
use roundtable_client::internal::{ListOptions, Listing, ListingSpool, Shown, Wanted, other_databases};
use roundtable_client::report::plural::counted;
use roundtable_core::time::Clock;
use roundtable_state_machine::collection::AnyEntry;
use roundtable_state_machine::{Database, Key};

/// The backoff after a large collection has changed during an export.
const PAUSE: Duration = Duration::from_millis(50);

/// Print the keys of the swarm or of a backup as JSON Lines
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  roundtable export user/ > users.jsonl
  roundtable export user/ --from monday.rtb | roundtable import - --if-absent
  roundtable export --from monday.rtb --summary

Each line has a key and its value, in the format that `import` reads. A key that expires also has its remaining time \
to live, and the date of the export. Bytes that are not UTF-8 are in Base64. An export has no versions or fencing \
tokens; to save those, use `backup`.

An export from a swarm is a sorted, consistent snapshot. The output therefore begins only when all keys are fetched, \
and a large export is buffered in a temporary file. Exit code 4: the keys kept changing until --timeout.")]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct Export {
    /// Print only keys with this prefix
    #[arg(default_value = "", hide_default_value = true)]
    prefix: OsString,
    /// Print only this Redis database, 0 to 15; by default `all`
    #[arg(long, value_name = "N", value_parser = databases)]
    database: Option<Box<[Database]>>,
    /// Read the keys from this backup; no swarm is needed
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    /// Only check the backup, and say what it holds and when it was taken
    #[arg(long, requires = "from", conflicts_with = "database")]
    summary: bool,
    /// With --from: don't subtract the time since the backup from the keys' times to live
    #[arg(long, requires = "from", conflicts_with = "summary")]
    ignore_time_off: bool,
    /// Print keys as they arrive. The output may lack keys that are written while the command runs, and may show only
    /// part of a transaction
    #[arg(long, conflicts_with = "from")]
    live: bool,
    /// Print the keys of one moment, which is the default
    #[arg(long, hide = true, conflicts_with_all = ["from", "live"])]
    atomic: bool,
}

fn databases(text: &str) -> Result<Box<[Database]>, &'static str> {
    let chosen: Box<[_]> = Database::all().filter(|it| text == "all" || text == it.to_string()).collect();
    if chosen.is_empty() { Err("give 0 to 15, or `all`") } else { Ok(chosen) }
}

/// An output, with a count of its keys.
pub(super) struct Lines {
    out: io::BufWriter<Box<dyn io::Write>>,
    bar: ProgressBar,
    destination: Destination,
    /// When the keys were listed; `None`: each is printed as it is read.
    listed_unix_ms: Option<u64>,
}

/// Where the lines go.
#[derive(Clone, Copy)]
enum Destination {
    Terminal,
    /// A standard output that is a file or a pipe.
    Redirected,
    /// Such an output behind a shell that may decode it wrongly. Only ASCII survives that.
    Recoded,
    /// A temporary file.
    Spool,
}

impl Destination {
    fn standard(output: Output) -> Self {
        if output.terminal {
            Self::Terminal
        } else if os::shell_may_recode_output() {
            Self::Recoded
        } else {
            Self::Redirected
        }
    }

    fn failure(self, error: io::Error) -> Failure {
        match self {
            Self::Spool => unwritten(&error),
            _ => error.into(),
        }
    }
}

impl Lines {
    pub(super) fn print(&mut self, key: &Key, shown: Shown<'_>) -> Result<(), Failure> {
        self.bar.inc((!shown.continues).into());
        let unix_ms = self.listed_unix_ms.unwrap_or_else(Clock::unix_ms);
        self.write(line::line(key, shown, unix_ms).map_err(io::Error::from)?)
    }

    fn write(&mut self, line: String) -> Result<(), Failure> {
        let line = match self.destination {
            Destination::Terminal => harmless_json(&line),
            Destination::Recoded => ascii_json(&line),
            Destination::Redirected | Destination::Spool => line,
        };
        writeln!(self.out, "{line}").map_err(|error| self.destination.failure(error))
    }

    fn flush(&mut self) -> Result<(), Failure> {
        self.out.flush().map_err(|error| self.destination.failure(error))
    }
}

impl Command for Export {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let prefix = self.prefix.as_encoded_bytes();
        if let Some(file) = self.from.as_ref().filter(|_| self.summary) {
            return saved::summarize(file, prefix, output).await;
        }
        let bar = if output.terminal { ProgressBar::hidden() } else { counting("exported", None) };
        let mut lines = Lines {
            out: io::BufWriter::new(Box::new(io::stdout().lock())),
            bar,
            destination: Destination::standard(output),
            listed_unix_ms: None,
        };
        let databases = self.database.clone().unwrap_or_else(|| Database::all().collect());
        let printed = if let Some(file) = &self.from {
            saved::print(file, prefix, &databases, self.ignore_time_off, &mut lines).await
        } else {
            let client = &connect(target).await?.client;
            let database = if let [only] = *databases { Some(only) } else { None };
            if self.live {
                print_live(client, prefix, database, &mut lines).await
            } else {
                print(client, &Wanted { database, ..Wanted::prefix(prefix) }, &mut lines).await
            }
        };
        printed.map_err(|failure| match lines.bar.position() {
            // A closed output has no message.
            keys @ 1.. if !failure.message.is_empty() => {
                let Failure { code, message, .. } = failure;
                Failure::new(
                    code,
                    format!("the export is incomplete after {}: {message}", counted(keys, "key")),
                )
            }
            _ => failure,
        })?;
        if lines.bar.position() == 0 {
            note_if_pattern(prefix);
        }
        lines.flush()
    }
}

async fn list(client: &Client, wanted: &Wanted) -> Result<Listing<ListingSpool>, Failure> {
    Ok(client.internal().list_spooled(wanted).await?)
}

/// Prints nothing until it has all keys of one moment.
async fn print(client: &Client, wanted: &Wanted, lines: &mut Lines) -> Result<(), Failure> {
    let listing = list(client, wanted).await.map_err(naming_live)?;
    if !listing.may_have_large_collection() {
        lines.listed_unix_ms = Some(Clock::unix_ms());
        for found in listing {
            let (key, entry) = found?;
            let AnyEntry { kind, value, ttl_ms, .. } = entry.into();
            lines.print(&key, Shown::whole(kind, &value, ttl_ms))?;
        }
        return Ok(());
    }
    let (mut file, keys) = complete(client, wanted, listing, |_| ()).await.map_err(naming_live)?;
    file.rewind()?;
    for line in io::BufReader::new(file).lines() {
        lines.write(line?)?;
    }
    lines.bar.inc(keys);
    Ok(())
}

/// Exports the keys of database 0 with a prefix into a temporary file, and tells `note` each of their names.
pub(crate) async fn export_to_file(
    client: &Client,
    prefix: &[u8],
    note: impl Fn(&[u8]),
) -> Result<File, Failure> {
    let wanted = Wanted::prefix(prefix);
    Ok(complete(client, &wanted, list(client, &wanted).await?, note).await?.0)
}

/// Writes a listing into a temporary file, with all elements of its large collections. If one of those has changed since,
/// it lists the keys again, until the deadline. Returns the file and the number of keys.
async fn complete(
    client: &Client,
    wanted: &Wanted,
    mut listing: Listing<ListingSpool>,
    note: impl Fn(&[u8]),
) -> Result<(File, u64), Failure> {
    let mut until = None;
    loop {
        let file = spool()?;
        let out = io::BufWriter::new(Box::new(file.try_clone()?) as _);
        let listed_unix_ms = Some(Clock::unix_ms());
        let mut lines =
            Lines { out, bar: ProgressBar::hidden(), destination: Destination::Spool, listed_unix_ms };
        let cause = loop {
            let Some((key, entry)) = listing.next().transpose()? else {
                return lines.flush().map(|()| (file, lines.bar.position()));
            };
            note(&key.name);
            let entry: AnyEntry = entry.into();
            if !client.internal().read_listed_in_parts(&key, &entry, |shown| lines.print(&key, shown)).await?
            {
                break collection::changed(&key, entry.kind);
            }
        };
        if *until.get_or_insert(Instant::now() + client.internal().deadline()) <= Instant::now() {
            return Err(Failure::new(Code::Conflict, cause));
        }
        tokio::time::sleep(PAUSE).await;
        listing = list(client, wanted).await?;
    }
}

/// Prints the keys of one database, or of all, as they arrive.
async fn print_live(
    client: &Client,
    prefix: &[u8],
    database: Option<Database>,
    lines: &mut Lines,
) -> Result<(), Failure> {
    let mut print = async |key: Key, entry: AnyEntry| {
        let is_whole =
            client.internal().read_in_parts(&key, &entry, |shown| lines.print(&key, shown)).await?;
        if is_whole { Ok(()) } else { Err(Failure::other(collection::changed(&key, entry.kind))) }
    };
    if database.is_none_or(|only| only == Database::FIRST) {
        let mut entries = client
            .internal()
            .list_keys(prefix, ListOptions { limit: Some(usize::MAX), ..ListOptions::default() });
        while let Some((name, entry)) = entries.try_next().await? {
            print(name.into(), entry).await?;
        }
    }
    let mut entries = other_databases(client, &Wanted { database, ..Wanted::prefix(prefix) }, None);
    while let Some((key, entry)) = entries.try_next().await? {
        print(key, entry.into()).await?;
    }
    Ok(())
}
