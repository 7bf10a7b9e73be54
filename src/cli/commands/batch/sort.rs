//! `sort`: sorts a dataset or a file on all nodes at once.

use std::ffi::OsString;
use std::io::{self, IsTerminal as _};

use clap::Args;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::convert::{convert, converted, keyed, restorer};
use super::copy::summary_json;
use super::location::{Input, Location, Passage, Staged, output_location, write_output};
use super::table::{TableOptions, format_of_rows};
use crate::commands::Command;
use crate::connect::{Client, Target, connect};
use crate::local::signals::interruptible;
use crate::local::user_file::UserFile;
use crate::output::advice::followed_by;
use crate::output::exit::{Code, Failure};
use crate::output::progress::bar;
use crate::output::render::{Output, note, quote};
use roundtable_client::datasets::Temporary;
use roundtable_client::jobs::SortStream;
use roundtable_client::report::plural::counted;
use roundtable_client::report::units;
use roundtable_client::{SortError, SortProgress, SortStage, SortSummary, jobs};
use roundtable_compute::sort::{Key, Order};
use roundtable_compute::table::{By, Compare, Converter, DateOrder, Purpose, Reading, Restorer};
use roundtable_core::dataset::{DatasetSummary, Format};
use roundtable_core::text::Encoding;
use roundtable_wire::WorkError;

/// Why a sort on the nodes begins anew.
const LOST: &str = "a node has failed or is full: sorting once more, with replicas of the temporary data";

/// Sort a dataset or a file, on all nodes at once
#[derive(Debug, Args)]
#[command(after_help = format!("\
Examples:
  roundtable sort words --output sorted-words
  roundtable sort big.txt --output sorted.txt
  roundtable sort people.csv --header --by 3 --numeric
  roundtable sort sales.csv --by city --by amount:nr
  roundtable sort orders.csv --by day:d

INPUT is a dataset or a file, and OUTPUT is of the same kind. If a name could be either, write ./NAME for the file, or \
dataset:NAME for the dataset. Lines are ordered as by Unix `sort` in the C locale. The input may be UTF-16 or \
gzip; the output keeps its encoding and line ends, and is gzip if its name ends with .gz. If the swarm has only one \
member, the command sorts from file to file locally, using a temporary file in {}.",
    roundtable_core::os::TEMPORARY_VARIABLE))]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of its own")]
pub(crate) struct Sort {
    /// Datasets or files; by default `-`, standard input
    #[arg(value_name = "INPUT", default_value = "-", hide_default_value = true)]
    inputs: Vec<OsString>,
    /// A dataset or a file; by default standard output
    #[arg(long, short)]
    output: Option<OsString>,
    /// Compare a field (2), fields (2-3) or bytes (bytes:1-10), counted from 1, or a column of the header (amount); by
    /// default the whole record. Repeatable; letters after a colon are options for this sort key only (amount:nr), and
    /// `d` compares dates and times (day:d)
    #[arg(long, value_name = "FIELDS")]
    by: Vec<By>,
    /// Compare as numbers; in a table, a cell that is not a number is an error
    #[arg(long, short)]
    numeric: bool,
    /// Compare as numbers that may have exponents; anything else comes first
    #[arg(long, short, conflicts_with = "numeric")]
    general_numeric: bool,
    /// Treat lowercase letters as uppercase
    #[arg(long, short = 'f')]
    ignore_case: bool,
    /// Sort in reverse
    #[arg(long, short)]
    reverse: bool,
    /// If records have equal keys, keep only the first
    #[arg(long, short)]
    unique: bool,
    /// Keep records with equal keys in the order of the input
    #[arg(long, short)]
    stable: bool,
    /// The order of day, month and year in dates such as 01/02/2024: dmy, mdy or ymd; detected by default
    #[arg(long, value_name = "ORDER")]
    date_order: Option<DateOrder>,
    #[command(flatten)]
    table: TableOptions,
}

impl Command for Sort {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        if self.date_order.is_some() && !self.by.iter().any(|by| matches!(by.compare, Compare::Dates(_))) {
            let why = "--date-order is for a key of dates, such as `--by day:d`: nothing was done";
            return Err(Failure::new(Code::Usage, why));
        }
        let session = connect(target).await?;
        let client = &session.client;
        let mut inputs = Vec::new();
        for name in &self.inputs {
            inputs.push(Input::find(client, name).await?);
        }
        if self.inputs == ["-"] && io::stdin().is_terminal() {
            note("reading lines from the terminal: Ctrl-D ends them");
        }
        let to = output_location(
            self.output.as_deref(),
            inputs.first().map_or(&Location::Pipe, |it| &it.location),
        )?;
        let reading = self.table.reading(&inputs, &self.by, true)?;
        let (order, converter) = self.plan(reading);
        let format = format_of_rows(reading, &inputs);
        let start = Instant::now();
        let sorted = Self::on_nodes(client, &inputs, &converter, format, &to).await?;
        let summary = if let Some(summary) = sorted {
            summary
        } else {
            let with = async |is_scratch| {
                let converter = converter.clone().into();
                let passage = Passage::Converted { inputs: &inputs, converter, are_rows: true, format };
                Self::through_command(client, is_scratch, passage, order, &to).await
            };
            let can_repeat = inputs.iter().all(|input| input.location.is_ordinary_file());
            let is_scratch = can_repeat && client.internal().allows_scratch().await;
            let (sorted, is_alone) = match &to {
                // Only a file stays hidden until its last record is verified.
                Location::File(file) if is_scratch && to.is_ordinary_file() => {
                    UserFile::check(file)?;
                    let converter = converter.clone();
                    let how = (order, format);
                    if client.view().await?.members.len() == 1 {
                        (Self::alone(client, &inputs, converter, how, &to).await, true)
                    } else {
                        (Self::merged_here(client, &inputs, converter, how, &to).await, false)
                    }
                }
                _ => (with(is_scratch).await, false),
            };
            match sorted {
                Err(failure) if is_scratch && failure.is_of_blocks => {
                    if is_alone {
                        note(&followed_by(&failure.message, "Now sorting once more, on the node."));
                    } else {
                        note(LOST);
                    }
                    with(false).await?
                }
                sorted => sorted?,
            }
        };
        let json = json(&summary, start.elapsed().as_secs_f64());
        Ok(output.beside_data(to == Location::Pipe).answer(|| text(&summary, start), || json)?)
    }
}

impl Sort {
    /// The order in which the nodes sort, and what makes their records.
    fn plan(&self, reading: Reading) -> (Order, Converter) {
        let Self { numeric, reverse, unique, stable, .. } = *self;
        let compare = match (self.general_numeric, numeric, self.ignore_case) {
            (true, ..) => Compare::General,
            (_, true, _) => Compare::Numbers,
            (.., true) => Compare::Folded,
            _ => Compare::Bytes,
        };
        let mut by = if self.by.is_empty() { vec![By::of(Key::Whole)] } else { self.by.clone() };
        for by in &mut by {
            match &mut by.compare {
                Compare::Bytes => by.compare = compare,
                Compare::Dates(notation) => notation.order = self.date_order,
                _ => {}
            }
        }
        if let [
            By {
                key: Some(key), compare: compare @ (Compare::Bytes | Compare::Numbers), reverse: false, ..
            },
        ] = by[..]
            && reading.is_plain()
        {
            let order = Order { key, numeric: compare == Compare::Numbers, reverse, unique, stable };
            return (order, Converter::new(reading, Purpose::Lines, by));
        }
        // Rows are compared as a whole anyway, after their keys.
        by.retain(|by| *by != By::of(Key::Whole) || unique || stable);
        for by in &mut by {
            by.reverse &= !reverse;
        }
        (
            Order { reverse, ..Order::default() },
            Converter::new(reading, Purpose::Sort { stable, unique, reverse }, by),
        )
    }

    /// Lets the nodes make the keys of a dataset. `None`: they cannot, and nothing was written.
    async fn on_nodes(
        client: &Client,
        inputs: &[Input],
        converter: &Converter,
        format: Format,
        to: &Location,
    ) -> Result<Option<SortSummary>, Failure> {
        let [Input { location: from @ Location::Dataset(name), .. }] = inputs else { return Ok(None) };
        let Some((rows, encoding, mut converter)) = keyed(client, name, converter, format).await else {
            return Ok(None);
        };
        let sort = async |temporary: &Temporary| {
            let staged =
                Staged::new(client, temporary, false, Passage::Direct(name.clone(), encoding), to).await?;
            let sort = client.sort(&*staged.from, &*staged.into, Order::default()).of_rows(rows);
            let mut summary = match Self::watched(&sort, async |progress| sort.run(progress).await).await? {
                Err(SortError::Task { error: WorkError::NoKeys, .. }) => return Ok(None),
                sorted => sorted?,
            };
            for text in converter.notes_of(summary.tally) {
                quote(&format!("{}: {text}", from.shown()));
            }
            staged.fetch(to).await?;
            if !matches!(to, Location::Dataset(_)) {
                summary.output.records = summary.records - summary.dropped;
            }
            Ok(Some(summary))
        };
        Temporary::during(client, "sort", sort).await
    }

    async fn through_command(
        client: &Client,
        is_scratch: bool,
        passage: Passage<'_>,
        order: Order,
        to: &Location,
    ) -> Result<SortSummary, Failure> {
        let sort = async |temporary: &Temporary| {
            let staged = Staged::new(client, temporary, is_scratch, passage, to).await?;
            let sort = client.sort(&*staged.from, &*staged.into, order);
            let summary = Self::watched(&sort, async |progress| sort.run(progress).await).await??;
            Ok(restored(summary, staged.fetch(to).await?))
        };
        Temporary::during(client, "sort", sort).await
    }

    /// Lets the nodes sort a scratch copy of the inputs into runs, and merges these into a file.
    async fn merged_here(
        client: &Client,
        inputs: &[Input],
        converter: Converter,
        (order, format): (Order, Format),
        to: &Location,
    ) -> Result<SortSummary, Failure> {
        let begin = async |temporary: &Temporary| {
            let (name, converter) =
                converted(client, inputs, converter, temporary.input.clone(), true).await?;
            let sort = client.sort(name, Vec::new(), order);
            let restorer = restorer(converter, true, format)?;
            let stream = Self::watched(&sort, async |progress| sort.stream(progress).await).await?;
            Ok::<_, Failure>((sort, stream, restorer))
        };
        let (sort, stream, restorer) = Temporary::during(client, "sort", begin).await?;
        let summary = async { written(client, stream?, restorer, to).await }.await;
        sort.cancel().await;
        summary
    }

    /// Sorts the inputs into a file without the nodes.
    async fn alone(
        client: &Client,
        inputs: &[Input],
        converter: Converter,
        (order, format): (Order, Format),
        to: &Location,
    ) -> Result<SortSummary, Failure> {
        let of_records = converter.format();
        let sort = async |pieces| Ok(SortStream::alone(order, of_records, pieces).await?);
        let (converter, stream) = convert(client, inputs, converter, sort).await?;
        written(client, stream, restorer(converter, true, format)?, to).await
    }

    /// Runs a sort with a progress bar. Fails if the user interrupts it.
    async fn watched<T>(
        sort: &jobs::Sort,
        run: impl AsyncFnOnce(&(dyn Fn(SortProgress) + Sync)) -> Result<T, SortError>,
    ) -> Result<Result<T, SortError>, Failure> {
        let bar = bar("{bar:40} {percent:>3}% {msg}, {bytes_per_sec}, {eta} left");
        let progress = |progress: SortProgress| {
            let (stage, before) = match progress.stage {
                SortStage::Sampling => ("sampling", 0),
                SortStage::Sorting => ("sorting", 0),
                SortStage::Merging => ("merging", progress.of),
            };
            bar.set_length(2 * progress.of);
            bar.set_position(before + progress.bytes);
            let again =
                if progress.again > 0 { format!(" ({} repeated)", progress.again) } else { String::new() };
            bar.set_message(format!("{stage}{again}"));
        };
        let summary = interruptible(run(&progress)).await;
        bar.finish_and_clear();
        if summary.is_err() {
            sort.cancel().await;
        }
        summary
    }
}

/// Writes the records of a stream into a file.
async fn written(
    client: &Client,
    mut stream: SortStream,
    restorer: Restorer,
    to: &Location,
) -> Result<SortSummary, Failure> {
    let result = (DatasetSummary { bytes: stream.input_bytes, ..stream.summary.output }, stream.blocks());
    let output = write_output(client, result, Some(restorer), Encoding::default(), to).await?;
    Ok(restored(stream.summary, output))
}

/// The summary after the command has restored the output, into this one with this number of rows.
fn restored(mut summary: SortSummary, restored: Option<(DatasetSummary, u64)>) -> SortSummary {
    if let Some((output, rows)) = restored {
        // The blocks of a stream were not counted when it began.
        let blocks = if output.blocks == 0 { summary.output.blocks } else { output.blocks };
        summary.output = DatasetSummary { blocks, ..output };
        summary.dropped = summary.records.saturating_sub(rows);
    }
    summary
}

fn text(summary: &SortSummary, start: Instant) -> String {
    let SortSummary { output, dropped, tasks, again, moved_bytes, .. } = summary;
    let mut parts = vec![format!("{}, {}", counted(output.records, "record"), units::bytes(output.bytes))];
    if *dropped > 0 {
        parts.push(format!("{} dropped", units::count(*dropped)));
    }
    parts.push(format!("{} and {}", counted(tasks.0, "task"), counted(tasks.1, "range")));
    parts.push(format!("{} between nodes", units::bytes(*moved_bytes)));
    if *again > 0 {
        parts.push(format!("{} repeated", counted(*again, "task")));
    }
    format!("{}: sorted in {}", parts.join(", "), units::duration(start.elapsed()))
}

#[derive(Serialize)]
struct SortJson {
    output: Value,
    records: u64,
    dropped: u64,
    tasks: usize,
    ranges: usize,
    again: u64,
    fetched_blocks: u64,
    moved_bytes: u64,
    seconds: f64,
}

fn json(summary: &SortSummary, seconds: f64) -> Value {
    json!(SortJson {
        output: summary_json(&summary.output),
        records: summary.records,
        dropped: summary.dropped,
        tasks: summary.tasks.0,
        ranges: summary.tasks.1,
        again: summary.again,
        fetched_blocks: summary.fetched_blocks,
        moved_bytes: summary.moved_bytes,
        seconds
    })
}

impl From<SortError> for Failure {
    fn from(error: SortError) -> Self {
        let code = match error {
            SortError::Dataset(error) => return error.into(),
            SortError::NoNode => Code::Unreachable,
            _ => Code::Failed,
        };
        let mut failure = match error {
            // The command only notes this, and sorts on the node instead.
            SortError::TemporaryFile(_) => Self::new(code, error.to_string()),
            _ => Self::new(code, format!("{error}: no output was written")),
        };
        failure.is_of_blocks =
            matches!(error, SortError::Lost(_) | SortError::Task { .. } | SortError::TemporaryFile(_));
        failure
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::parsed;

    #[test]
    fn whole_records_are_compared_unless_the_caller_says_otherwise() {
        let sort = parsed::<Sort>("words").expect("valid");
        assert_eq!((sort.plan(Reading::default()).0, sort.output), (Order::default(), None));
        let sort = parsed::<Sort>("people --by 3 -nru --output sorted").expect("valid");
        let key = Key::Fields { first: 3, last: 3 };
        let order = Order { key, numeric: true, reverse: true, unique: true, stable: false };
        assert_eq!((sort.plan(Reading::default()).0, sort.output), (order, Some("sorted".into())));
        assert!(parsed::<Sort>("words --by 0").expect_err("no key").contains("bytes:1-10"));
    }
}
