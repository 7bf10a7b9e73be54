//! `export`: prints keys as JSON Lines.

use std::cell::Cell;
use std::cmp::Reverse;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufRead as _, Seek as _, Write as _};
use std::path::PathBuf;

use clap::{ArgMatches, Args};
use futures::TryStreamExt as _;
use indicatif::ProgressBar;

use super::collection::{self, get};
use super::line::{self, Shown};
use super::saved;
use super::writer::named;
use crate::commands::Command;
use crate::connect::{Client, Target, connect};
use crate::os;
use crate::output::entry::note_if_pattern;
use crate::output::exit::{Code, Failure};
use crate::output::progress::counting;
use crate::output::render::{Output, ascii_json, harmless_json};
use crate::output::spool::{spool, unwritten};
use roundtable_client::Error;
use roundtable_client::internal::{ListOptions, unexpected};
use roundtable_client::report::plural::counted;
use roundtable_core::future::{ALL_AT_ONCE, try_join_all};
use roundtable_core::state_machine::collection::AnyEntry;
use roundtable_core::state_machine::{Answer, Database, Key, Query};

/// Reads at the same time, for the databases that have no scan of values.
const CONCURRENT_READS: usize = 64;

/// Print the keys of the swarm or of a backup as JSON Lines
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  roundtable export user/ > users.jsonl
  roundtable export user/ --from monday.rtb | roundtable import - --if-absent
  roundtable export --from monday.rtb --summary

Each line has a key, its value and the time that it has left to live, for `import`. Bytes that are not UTF-8 are \
in Base64. Without --atomic, an export from a swarm is not a snapshot. No export has versions or fencing tokens: for \
those, use `backup`. The keys are sorted only if they come from database 0 of a running swarm.")]
pub(crate) struct Export {
    /// Print only keys that begin with this
    #[arg(default_value = "", hide_default_value = true)]
    prefix: OsString,
    /// Print only this Redis database, 0 to 15; by default `all`
    #[arg(long, value_name = "N", value_parser = databases)]
    database: Option<Box<[Database]>>,
    /// Read this backup, without any swarm
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    /// Only check the backup, and say what it holds and when it was taken
    #[arg(long, requires = "from", conflicts_with = "database")]
    summary: bool,
    /// With --from: don't count the time since the backup against a key's time to live
    #[arg(long, requires = "from", conflicts_with = "summary")]
    ignore_time_off: bool,
    #[arg(long, conflicts_with = "from", help = format!(
        "Print the keys as they were at one moment, by way of a file in {}. Exit code 4: they kept changing until --timeout",
        roundtable_core::os::TEMPORARY_VARIABLE
    ))]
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
        self.write(line::line(key, shown).map_err(io::Error::from)?)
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
    fn check(&self, _: &ArgMatches) -> Result<(), String> {
        if self.atomic && self.database.as_ref().is_some_and(|chosen| **chosen != [Database::FIRST]) {
            return Err(
                "--atomic reads only database 0. For one moment of the others, use `backup`".to_owned()
            );
        }
        Ok(())
    }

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
        };
        let databases = self.database.clone().unwrap_or_else(|| Database::all().collect());
        let printed = if let Some(file) = &self.from {
            saved::print(file, prefix, &databases, self.ignore_time_off, &mut lines).await
        } else {
            let client = &connect(target).await?.client;
            if self.atomic {
                print_atomic(client, prefix, &databases, &mut lines).await
            } else {
                print(client, prefix, &databases, &mut lines).await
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

/// Prints nothing until an export into a file is of one moment.
async fn print_atomic(
    client: &Client,
    prefix: &[u8],
    databases: &[Database],
    lines: &mut Lines,
) -> Result<(), Failure> {
    let refuse = async |key: &Key, _| {
        let message = format!(
            "not exported: --atomic reads only database 0, and would leave out {}. Give `--database 0`, or use `backup`.",
            named(key)
        );
        Err(Failure::new(Code::Usage, message))
    };
    for_other_databases(client, prefix, databases, refuse).await?;
    let export = |reader: Client| async move {
        let file = spool()?;
        let keys = Cell::new(0);
        match export_to(&file, &reader, prefix, |_| keys.set(keys.get() + 1)).await {
            // A large collection may have changed: then the check fails, and the export begins again.
            Err(failure) if failure.code == Code::Failed => Ok(Err(failure)),
            exported => exported.map(|()| Ok((file, keys.get()))),
        }
    };
    let (mut file, keys) = client.at_one_moment(prefix, export).await??;
    file.rewind()?;
    for line in io::BufReader::new(file).lines() {
        lines.write(line?)?;
    }
    lines.bar.inc(keys);
    Ok(())
}

/// Exports the keys of database 0 with a prefix, and tells `note` each of their names.
pub(crate) async fn export_to(
    file: &File,
    client: &Client,
    prefix: &[u8],
    note: impl Fn(&[u8]),
) -> Result<(), Failure> {
    let out = io::BufWriter::new(Box::new(file.try_clone()?) as _);
    let mut lines = Lines { out, bar: ProgressBar::hidden(), destination: Destination::Spool };
    print_sorted(client, prefix, note, &mut lines).await?;
    lines.flush()
}

async fn print(
    client: &Client,
    prefix: &[u8],
    databases: &[Database],
    lines: &mut Lines,
) -> Result<(), Failure> {
    if databases.contains(&Database::FIRST) {
        print_sorted(client, prefix, |_| (), lines).await?;
    }
    let print = async |key: &Key, entry| print_entry(client, key, &entry, lines).await;
    for_other_databases(client, prefix, databases, print).await
}

/// Scans database 0.
async fn print_sorted(
    client: &Client,
    prefix: &[u8],
    note: impl Fn(&[u8]),
    lines: &mut Lines,
) -> Result<(), Failure> {
    let mut entries =
        client.list_keys(prefix, ListOptions { limit: Some(usize::MAX), ..ListOptions::default() });
    while let Some((name, entry)) = entries.try_next().await? {
        note(&name);
        print_entry(client, &name.into(), &entry, lines).await?;
    }
    Ok(())
}

/// Passes on the keys with a prefix in these databases, except for database 0. It lists the names of each partition, and
/// reads their keys.
async fn for_other_databases(
    client: &Client,
    prefix: &[u8],
    databases: &[Database],
    mut take: impl AsyncFnMut(&Key, AnyEntry) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let others: Vec<_> = databases.iter().copied().filter(|it| *it != Database::FIRST).collect();
    let mut pages = Vec::new();
    if !others.is_empty() {
        let in_use = async |partition| match client.read_at(partition, Query::Sizes).await {
            Ok(Answer::Sizes { sizes, .. }) => {
                let has_keys = |it: &Database| sizes.get(it.index()).is_some_and(|it| it.keys > 0);
                Ok((partition, others.iter().copied().filter(has_keys).collect()))
            }
            Ok(_) => Err(unexpected()),
            Err(Error::Split) => Ok((partition, others.clone())),
            Err(error) => Err(error),
        };
        let view = client.known_view().await?;
        for (partition, databases) in try_join_all(CONCURRENT_READS, view.partitions().map(in_use)).await? {
            pages.extend(databases.into_iter().map(|database| (database, partition, Vec::new(), None)));
        }
        pages.sort_by_key(|(database, ..)| Reverse(*database));
    }
    while let Some((database, partition, after, listing)) = pages.pop() {
        let query = Query::Names { database, prefix: prefix.to_vec(), after: after.clone(), listing };
        match client.read_at(partition, query).await {
            Ok(Answer::Names { names, listing }) => {
                pages.extend(
                    listing.and(names.last()).map(|last| (database, partition, last.to_vec(), listing)),
                );
                let keys: Vec<_> = names.into_iter().map(|name| database.key(name.into_vec())).collect();
                for keys in keys.chunks(CONCURRENT_READS) {
                    let entries = try_join_all(ALL_AT_ONCE, keys.iter().map(|key| get(client, key))).await?;
                    for (key, entry) in
                        keys.iter().zip(entries).filter_map(|(key, entry)| Some((key, entry?)))
                    {
                        take(key, entry).await?;
                    }
                }
            }
            Ok(Answer::NoListing) if listing.is_some() => pages.push((database, partition, after, None)),
            Ok(_) => return Err(unexpected().into()),
            Err(Error::Split) => {
                pages.extend(partition.halves()?.map(|half| (database, half, after.clone(), None)));
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

async fn print_entry(client: &Client, key: &Key, entry: &AnyEntry, lines: &mut Lines) -> Result<(), Failure> {
    collection::read(client, key, entry, |shown| lines.print(key, shown)).await
}
