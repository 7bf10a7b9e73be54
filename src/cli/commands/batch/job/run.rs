//! `job run`: runs a program over a dataset, a file or keys, on all nodes at once.

use std::ffi::OsString;
use std::fs::File;
use std::io::Read;
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use indicatif::ProgressBar;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::builtin::Call;
use super::command::{CommandOptions, CommandRun};
use super::failed::{self, InputForm};
use crate::commands::Command;
use crate::commands::batch::copy::summary_json;
use crate::commands::batch::location::{Input, Location, Passage, Staged, output_location};
use crate::commands::batch::table::TableOptions;
use crate::connect::{Target, connect};
use crate::local::signals::interruptible;
use crate::local::user_file::{UserFile, is_stdout};
use crate::output::exit::{Code, Failure};
use crate::output::progress::bar;
use crate::output::render::Output;
use roundtable_client::datasets::Temporary;
use roundtable_client::report::json::ids;
use roundtable_client::report::plural::counted;
use roundtable_client::report::units::{self, parse_bytes, parse_positive_duration};
use roundtable_client::{
    FailedRecord, Job, JobError, JobProgress, JobStage, JobSummary, ScanError, UploadError,
};
use roundtable_compute::programs::{Limits, MAX_COMPONENT_BYTES, ProgramName};
use roundtable_core::dataset::Format;
use roundtable_core::os::HAS_SERVICE_AND_OFFERS;
use roundtable_core::text::Encoding;

const OFFER_IT: &str = if HAS_SERVICE_AND_OFFERS {
    "To run a script, offer it on each machine with `roundtable up --program NAME=./SCRIPT`, and give `job run` that name"
} else {
    "To run a script, let nodes on Linux or macOS offer it, and give `job run` that name"
};
const HOW_TO_OFFER: &str =
    if HAS_SERVICE_AND_OFFERS { "`roundtable up --program thumb=./thumb.sh`" } else { "on Linux or macOS" };
const WHO_OFFERS: &str =
    if HAS_SERVICE_AND_OFFERS { "`up --program`" } else { "only a node on Linux or macOS" };
const NOT_RUN_AT_ONE_MOMENT: &str =
    "not run. With --live, the job needs no copy, but doesn't see one moment.";

/// Run a program over data, on all nodes at once
#[derive(Debug, Args)]
#[command(after_help = format!("\
Examples:
  roundtable job run word-count --input text --output counts
  roundtable job run top --arg 10 --arg 2 --input counts    ten most frequent
  roundtable job run grep --arg error --input log.txt
  roundtable job run frequency --arg 2 --keys user/         by the second field
  roundtable job run frequency --arg city --input people.csv
  roundtable job run ./job.wasm --input text --output counts
  roundtable job run thumb --input photos.txt --keep-going

Every node has these programs: count; word-count [unicode]; frequency [FIELD]; top N [FIELD]; distinct; grep TEXT. \
FIELD is a number, or a name in the header. `unicode` finds words by Unicode's rules, even in text without spaces. A \
process that embeds a node can register others (NodeBuilder::program). A WebAssembly component is uploaded as the \
dataset .program/HASH; it can only read its input and write its output.

A command that nodes offer ({HOW_TO_OFFER}) runs once for each record, and its output \
keeps the order of the input. A record may run up to three times, if its node is lost or may be broken.

INPUT and OUTPUT are as in `roundtable sort`. Exit code 3: no such input, or no node has the program. Exit code 10: \
some records failed, and the output has the others."))]
pub(super) struct Run {
    /// The program's name, or name@version; or a WebAssembly file: FILE.wasm, or a path with a slash
    #[arg(value_parser = parse_program)]
    program: Program,
    /// A dataset, a file, or `-`
    #[arg(long, short, required_unless_present = "keys")]
    input: Option<OsString>,
    /// Read all keys that begin with PREFIX instead, as they were at one moment; a record is key, tab, value
    #[arg(long, value_name = "PREFIX", conflicts_with_all = ["input", "separator", "header", "no_header", "ragged", "decimal", "encoding"])]
    keys: Option<OsString>,
    /// With --keys: read the keys where they are, which is faster. The job may miss keys that are written while it runs,
    /// and may see only part of a transaction
    #[arg(long, requires = "keys", conflicts_with = "input")]
    live: bool,
    /// A dataset or a file; by default standard output
    #[arg(long, short)]
    output: Option<OsString>,
    /// An argument for the program (repeatable)
    #[arg(long = "arg", value_name = "TEXT", allow_hyphen_values = true)]
    arguments: Vec<OsString>,
    #[command(flatten)]
    table: TableOptions,
    /// The kind of records in the output; by default the same as in the input, or lines with --keys
    #[arg(long = "output-as", value_name = "RECORDS")]
    output_records: Option<Format>,
    /// Continue if your program or command fails on a record; list the failed records, and save them as input for
    /// another run
    #[arg(long, conflicts_with = "keys")]
    keep_going: bool,
    /// The file for the failed records; by default a new one in this directory
    #[arg(long, value_name = "FILE", requires = "keep_going")]
    failed: Option<PathBuf>,
    #[command(flatten)]
    command: CommandOptions,
    /// Number of records per task; by default each processor of each node gets several tasks
    #[arg(long, value_name = "N", conflicts_with = "keys")]
    per_task: Option<NonZeroU32>,
    /// Time limit of a call of your program, or of a task; at most 10m, and 24h for a command
    #[arg(long, value_name = "TIME", value_parser = parse_positive_duration, default_value = "120s")]
    task_time: Duration,
    /// Memory limit of a WebAssembly task; at most 1GiB
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes, default_value = "256MiB")]
    task_memory: u64,
    /// Approximate instruction limit of a WebAssembly call or task
    #[arg(long, value_name = "FUEL", default_value_t = Limits::default().fuel)]
    task_fuel: u64,
    /// Output limit of a task
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes, default_value = "2GiB")]
    task_output: u64,
}

/// The program to run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Program {
    /// A program that the nodes have, with or without a version.
    Named(String),
    /// A WebAssembly component in a file.
    File(PathBuf),
}

impl Program {
    /// Reads the component if the program is a file.
    fn find(&self) -> Result<Found, Failure> {
        let file = match self {
            Self::Named(name) => return Ok(Found::Named(name.clone())),
            Self::File(file) => file,
        };
        let failed = |text: String| Failure::other(format!("not run: the program {} {text}", file.display()));
        let opened = File::open(file).map_err(|error| failed(format!("cannot be read: {error}")))?;
        // One byte more than allowed shows that the file is too long.
        let mut component = Vec::new();
        let limit = MAX_COMPONENT_BYTES as u64;
        let read = opened.take(limit + 1).read_to_end(&mut component);
        read.map_err(|error| failed(format!("cannot be read: {error}")))?;
        if !component.starts_with(b"\0asm") {
            return Err(failed(format!("is not a WebAssembly component. {OFFER_IT}")));
        } else if component.len() as u64 > limit {
            return Err(failed(format!(
                "has more than {limit} bytes, as those of Python and JavaScript do. {OFFER_IT}"
            )));
        }
        Ok(Found::Component(component))
    }
}

/// A program's name, or the component that was read.
enum Found {
    Named(String),
    Component(Vec<u8>),
}

fn parse_program(text: &str) -> Result<Program, String> {
    let is_file = text.contains(std::path::is_separator)
        || Path::new(text).extension().is_some_and(|ending| ending == "wasm");
    if is_file {
        return Ok(Program::File(text.into()));
    }
    let name = text.parse::<ProgramName>().map_err(|error| error.to_string())?;
    Ok(Program::Named(name.to_string()))
}

impl Command for Run {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let program = self.program.find()?;
        let session = connect(target).await?;
        let client = &session.client;
        let inputs = match &self.input {
            Some(input) => vec![Input::find(client, input).await?],
            None => Vec::new(),
        };
        // Keys are in the swarm, as a dataset is.
        let keys = Location::Dataset(Vec::new());
        let to =
            output_location(self.output.as_deref(), inputs.first().map_or(&keys, |input| &input.location))?;
        self.check_files(&to)?;
        let name = if let Found::Named(name) = &program { name.as_str() } else { "" };
        let mut call = Call::new(name, &self.arguments);
        let passage = match &self.keys {
            Some(prefix) if self.output_records.is_none_or(|format| format == Format::Lines) => {
                Passage::Keys(prefix.clone().into_encoded_bytes())
            }
            Some(prefix) => Passage::Direct(prefix.clone().into_encoded_bytes(), Encoding::Plain),
            None => call.passage(&self.table, &inputs, self.output_records)?,
        };
        let start = Instant::now();
        let job = match program {
            Found::Named(name) => client.job(&name),
            Found::Component(component) => client.job_of(client.upload(component).await?),
        };
        let job = self.limited(call.arguments.into_iter().fold(job, Job::argument));
        let command = if self.keys.is_some() { None } else { job.command().await? };
        let format = self.table.reading(&inputs, &[], command.is_some())?.kind.format();
        let (summary, converter) = if let Some(job) = command {
            let options = &self.command;
            let output_as = self.output_records;
            let command = CommandRun { job, client, inputs: &inputs, options, to: &to, output_as, output };
            Box::pin(command.run(&target.swarm, &self.table)).await?
        } else if self.command != CommandOptions::default() {
            return Err(Failure::new(
                Code::Usage,
                "--resume, --journal and --exact are for offered commands: not run",
            ));
        } else {
            let compute = async |temporary: &Temporary| {
                // The input has replicas: a job may take hours.
                let mut staged = Staged::new(client, temporary, false, passage, &to).await?;
                let mut summary = self.compute(job, &staged).await?;
                let converter = staged.converter.take();
                let to = failed::output(&to, &inputs, !summary.failed.is_empty()).await?;
                summary.output = staged.fetch(&to).await?.map(|(output, _)| output).or(summary.output);
                Ok::<_, Failure>((summary, converter))
            };
            Temporary::during(client, "run", compute).await?
        };
        let json = json(&summary, start.elapsed().as_secs_f64());
        if !output.json() {
            failed::list(&summary);
        }
        let file = inputs.first().and_then(|input| match &input.location {
            Location::File(file) => Some(file.as_path()),
            _ => None,
        });
        let saved =
            failed::save(&summary, self.failed.as_deref(), &inputs, InputForm { file, format, converter })
                .await;
        let output =
            output.beside_data(to == Location::Pipe || self.failed.as_deref().is_some_and(is_stdout));
        output.answer(|| text(&summary, start), || json)?;
        saved
    }
}

impl Run {
    /// Fails if the file of failed records cannot be written, or one of the job's files would replace another.
    fn check_files(&self, to: &Location) -> Result<(), Failure> {
        // The file need not exist yet, but its directory does.
        let real = |file: &PathBuf| {
            let file = file.canonicalize().or_else(|_| std::path::absolute(file)).ok()?;
            Some(file.parent()?.canonicalize().ok()?.join(file.file_name()?))
        };
        let to = if let Location::File(file) = to { real(file) } else { None };
        let [failed, journal] =
            [&self.failed, &self.command.journal].map(|file| file.as_ref().and_then(real));
        if failed.is_some() && failed == to {
            return Err(Failure::new(Code::Usage, "--failed would replace the output: not run"));
        } else if journal.is_some() && [to, failed].contains(&journal) {
            return Err(Failure::new(Code::Usage, "--journal needs a file of its own: not run"));
        }
        self.failed.as_deref().map_or(Ok(()), UserFile::check)
    }

    fn limits(&self) -> Limits {
        Limits {
            fuel: self.task_fuel,
            memory_bytes: self.task_memory,
            time_ms: u64::try_from(self.task_time.as_millis()).unwrap_or(u64::MAX),
            output_bytes: self.task_output,
        }
    }

    /// The job with its limits.
    fn limited(&self, job: Job) -> Job {
        let job = self.per_task.into_iter().fold(job.limits(self.limits()), Job::records_per_task);
        if self.keep_going { job.keep_going() } else { job }
    }

    /// The job with its input and output.
    fn described(&self, job: Job, Staged { from, into, restorer, .. }: &Staged<'_>) -> Job {
        let job = job.output(into.clone());
        let from = from.clone();
        let job = if self.keys.is_some() { job.keys(from) } else { job.input(from) };
        let job = if self.live { job.live() } else { job };
        let format = restorer.as_ref().map(|restorer| restorer.formats().0);
        format.or(self.output_records).into_iter().fold(job, Job::format)
    }

    async fn compute(&self, job: Job, staged: &Staged<'_>) -> Result<JobSummary, Failure> {
        let bar = bar("{bar:40} {percent:>3}% {msg}");
        bar.set_message("asking for the program");
        let start = Instant::now();
        let job = self.described(job, staged);
        let summary = interruptible(job.run(|progress| show(&bar, &progress, start))).await;
        bar.finish_and_clear();
        if summary.is_err() {
            job.cancel().await;
        }
        Ok(summary??)
    }
}

/// Shows the progress of a job: half of the bar for each stage.
fn show(bar: &ProgressBar, progress: &JobProgress, start: Instant) {
    let JobProgress { stage, bytes, of, tasks, local, ranges, again, second_attempts, .. } = *progress;
    let whole = 1000;
    let share = |(done, of): (usize, usize)| (done * whole / of.max(1)) as u64;
    bar.set_length(2 * whole as u64);
    bar.set_position(share(tasks) + if stage == JobStage::Reducing { share(ranges) } else { 0 });
    let mut parts = vec![match stage {
        JobStage::Mapping => {
            format!("mapping: {} of {}, {local} where their data is", tasks.0, counted(tasks.1, "task"))
        }
        JobStage::Reducing => format!("reducing: {} of {}", ranges.0, counted(ranges.1, "range")),
    }];
    if of > 0 && stage == JobStage::Mapping {
        #[expect(
            clippy::cast_precision_loss,
            clippy::cast_sign_loss,
            clippy::cast_possible_truncation,
            reason = "a rate for people"
        )]
        let rate = (bytes as f64 / start.elapsed().as_secs_f64().max(0.001)) as u64;
        parts.push(format!("{}/s", units::bytes(rate)));
    }
    if again > 0 {
        parts.push(format!("{again} repeated"));
    }
    if second_attempts > 0 {
        parts.push(counted(second_attempts, "second attempt"));
    }
    bar.set_message(parts.join(", "));
}

fn text(summary: &JobSummary, start: Instant) -> String {
    let JobSummary { input_records, records, tasks, local, again, second_attempts, moved_bytes, .. } =
        summary;
    let mut parts = if summary.is_command {
        let all = counted(*input_records, "record");
        let nodes = counted(summary.members.len(), "node");
        vec![format!("{all} on {nodes}, {} of output", counted(*records, "line"))]
    } else {
        vec![
            format!("{} of {}", counted(*records, "record"), units::count(*input_records)),
            format!("{}, {local} where their data is", counted(tasks.0, "task")),
            format!("{} between nodes", units::bytes(*moved_bytes)),
        ]
    };
    if *again > 0 {
        let twice = if summary.is_command { " (they may have run twice)" } else { "" };
        parts.push(format!("{again} repeated{twice}"));
    }
    if *second_attempts > 0 {
        parts.push(counted(*second_attempts, "second attempt"));
    }
    if !summary.without.is_empty() {
        parts.push(format!("the program is missing on {}", counted(summary.without.len(), "node")));
    }
    format!("{}: in {}", parts.join(", "), units::duration(start.elapsed()))
}

#[derive(Serialize)]
struct JobJson {
    output: Option<Value>,
    input_records: u64,
    records: u64,
    pairs: u64,
    combined_pairs: u64,
    tasks: usize,
    local: usize,
    ranges: usize,
    again: u64,
    second_attempts: u64,
    fetched_blocks: u64,
    moved_bytes: u64,
    without: Vec<String>,
    members: Vec<String>,
    failed: Vec<Value>,
    seconds: f64,
}

fn json(summary: &JobSummary, seconds: f64) -> Value {
    let failed =
        |it: &FailedRecord| json!({"record": String::from_utf8_lossy(&it.record), "error": it.error});
    json!(JobJson {
        output: summary.output.as_ref().map(summary_json),
        input_records: summary.input_records,
        records: summary.records,
        pairs: summary.pairs,
        combined_pairs: summary.combined_pairs,
        tasks: summary.tasks.0,
        local: summary.local,
        ranges: summary.tasks.1,
        again: summary.again,
        second_attempts: summary.second_attempts,
        fetched_blocks: summary.fetched_blocks,
        moved_bytes: summary.moved_bytes,
        without: ids(&summary.without),
        members: ids(&summary.members),
        failed: summary.failed.iter().map(failed).collect(),
        seconds
    })
}

impl From<JobError> for Failure {
    fn from(error: JobError) -> Self {
        let (code, advice) = match error {
            JobError::Dataset(error) => return error.into(),
            JobError::Name(_)
            | JobError::NoInput
            | JobError::NoOutput
            | JobError::Limit(_)
            | JobError::Limits
            | JobError::Unsupported(_)
            | JobError::TooManyTasks
            | JobError::Versions { .. } => (Code::Usage, "not run"),
            JobError::NoNode => (Code::Unreachable, "no output was written"),
            JobError::NoProgram { .. } => {
                let advice = format!(
                    "not run ({WHO_OFFERS} offers a command; a WebAssembly program needs nodes that were built with \
                     `--features full`)"
                );
                return Self::new(Code::NotFound, format!("{error}: {advice}"));
            }
            JobError::Program(_) => (Code::Failed, "not run"),
            JobError::Scan(ScanError::KeptChanging) => (Code::Conflict, NOT_RUN_AT_ONE_MOMENT),
            JobError::Scan(_) | JobError::Snapshot(_) => (Code::Failed, NOT_RUN_AT_ONE_MOMENT),
            _ => (Code::Failed, "no output was written"),
        };
        Self::new(code, format!("{error}: {advice}"))
    }
}

impl From<UploadError> for Failure {
    fn from(error: UploadError) -> Self {
        match error {
            UploadError::Dataset(error) => error.into(),
            error => Self::other(format!("{error}: not run")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::parsed;

    #[test]
    fn a_program_runs_over_data_or_keys() {
        let run = parsed::<Run>("top@1 --arg 10 --arg -2 --input counts -o best").expect("valid");
        assert_eq!(run.program, Program::Named("top@1".to_owned()));
        assert_eq!(run.arguments, ["10", "-2"]);
        assert_eq!((run.input.clone(), run.output.clone()), (Some("counts".into()), Some("best".into())));
        assert_eq!(run.limits(), Limits::default());
        let run = parsed::<Run>("count --keys user/ --task-time 5s").expect("valid");
        assert_eq!((run.keys.clone(), run.limits().time_ms), (Some("user/".into()), 5000));
        let run = parsed::<Run>("job.wasm -i x --task-memory 1MiB --task-fuel 7").expect("valid");
        assert_eq!(run.program, Program::File("job.wasm".into()));
        assert_eq!(run.limits(), Limits { memory_bytes: 1 << 20, fuel: 7, ..Limits::default() });
        assert!(parsed::<Run>("count").expect_err("no input").contains("--input"));
        assert!(parsed::<Run>("a@b --keys x").expect_err("no name").contains("name@version"));
        assert!(parsed::<Run>("count --keys x --input y").is_err());
    }
}
