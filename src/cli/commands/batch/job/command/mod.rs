//! `job run` of a command that members offer.
//!
//! Results go into a journal on this machine (`journals`), and from there into the output (`results`). So whatever ends
//! the job, `--resume` goes on from where it was.

mod journals;
mod results;

use std::path::PathBuf;

use clap::Args;
use indicatif::{HumanDuration, ProgressBar};
use serde_json::json;
use tokio::sync::mpsc;

use crate::commands::batch::convert::convert;
use crate::commands::batch::copy::{Destination, visible_lines};
use crate::commands::batch::location::{Input, Location};
use crate::commands::batch::table::TableOptions;
use crate::connect::Client;
use crate::local::signals::interruptible;
use crate::output::exit::{Code, Failure};
use crate::output::progress::bar;
use crate::output::render::{Output, visible, write_error_line};
use journals::Journals;
use results::{Joiner, LineEnds};
use roundtable_client::jobs::{CommandInput, CommandJob, CommandNotice, Journal};
use roundtable_client::report::plural::counted;
use roundtable_client::report::{names, units, view};
use roundtable_client::{JobError, JobProgress, JobSummary};
use roundtable_compute::table::{Converter, InputKind, Purpose};
use roundtable_core::dataset::{DatasetSummary, Format};
use roundtable_core::text::Encoding;
use roundtable_net::future::spawn_blocking;

/// Notices that wait for standard error. Then the job waits.
const WAITING_NOTICES: usize = 64;

// No doc comment: clap would show it as the command's description.
#[derive(Debug, Default, PartialEq, Eq, Args)]
pub(super) struct CommandOptions {
    /// Continue an earlier job that ran an offered command: run only the missing and failed records, and write the
    /// whole output
    #[arg(long)]
    resume: bool,
    /// Resume even if the command has changed
    #[arg(long, requires = "resume")]
    force: bool,
    /// The file that keeps a command's results until the job has succeeded; by default one in
    /// ~/.local/state/roundtable/jobs
    #[arg(long, value_name = "FILE")]
    pub(super) journal: Option<PathBuf>,
    /// Don't add a newline to a command's output; by default, text that lacks a final newline gets one
    #[arg(long, conflicts_with = "output_records")]
    exact: bool,
}

/// A job of a command, as the user has asked for it.
pub(super) struct CommandRun<'a> {
    pub(super) job: CommandJob,
    pub(super) client: &'a Client,
    pub(super) inputs: &'a [Input],
    pub(super) options: &'a CommandOptions,
    pub(super) to: &'a Location,
    pub(super) output_as: Option<Format>,
    pub(super) output: Output,
}

impl CommandRun<'_> {
    /// Runs the job and writes its output. Also returns what has converted the input.
    pub(super) async fn run(
        &self,
        swarm: &str,
        table: &TableOptions,
    ) -> Result<(JobSummary, Option<Converter>), Failure> {
        self.to.check_output(self.client).await?;
        let (input, converter) = self.read(table).await?;
        let joiner = self.joiner(table.reading(self.inputs, &[], true)?.kind);
        let records = input.records;
        let journals = Journals::new(self.options.journal.clone(), swarm, self.job.subject(&input))?;
        let (journal, path) =
            if self.options.resume { self.resume(&journals).await? } else { journals.create(self.output)? };
        let bar = bar("{bar:40} {percent:>3}% {msg}");
        let ended = async {
            let (mut summary, written) = interruptible(self.work(input, &journal, joiner, &bar)).await??;
            if let Some((destination, written)) = written {
                summary.records = summary.output.insert(destination.finish(Ok(written)).await?).records;
            }
            Ok(summary)
        };
        let ended: Result<_, Failure> = ended.await;
        bar.finish_and_clear();
        self.job.end(&journal).await;
        if ended.as_ref().is_ok_and(|summary| summary.failed.is_empty()) {
            journals.remove(&path);
        } else {
            // If the disk fails, `--resume` runs what the journal has lost.
            drop(journal.sync().await);
        }
        let summary = ended.map_err(|mut failure| {
            let results = journal.results();
let failures = journal.failures();
            failure.message = format!(
                "{}\n{} of {} ran to the end, and {} failed; the results are in {}: to continue, run the job again \
                 with --resume",
                cause(&failure),
                units::count(results + failures),
                counted(records, "command"),
                units::count(failures),
                path.display(),
            );
            failure.partly()
        })?;
        Ok((summary, converter))
    }

    /// Reads a table as `sort` does, and lines as their bytes.
    async fn read(&self, table: &TableOptions) -> Result<(CommandInput, Option<Converter>), Failure> {
        let mut reading = table.reading(self.inputs, &[], true)?;
        if !reading.kind.is_table() {
            if let [Input { location: Location::Dataset(name), .. }] = self.inputs
                && *table == TableOptions::default()
            {
                return Ok((self.job.dataset(name).await?, None));
            }
            reading.encoding.get_or_insert(Encoding::Plain);
        }
        let converter = Converter::new(reading, Purpose::Rows, Vec::new());
        let format = converter.format();
        let failure = |error| {
            Failure::other(format!("the temporary directory cannot keep the input: {error}: not run"))
        };
        let copy = async |pieces| CommandInput::copy(format, pieces).await.map_err(failure);
        let (converter, mut input) = convert(self.client, self.inputs, converter, copy).await?;
        input.cells = converter.cells();
        Ok((input, Some(converter)))
    }

    fn joiner(&self, input: InputKind) -> Joiner {
        match self.output_as {
            Some(format) => Joiner::new(format, LineEnds::Always),
            None if self.options.exact => Joiner::new(Format::Lines, LineEnds::Never),
            None if input == InputKind::Records => Joiner::new(Format::Records, LineEnds::OfText),
            None => Joiner::new(Format::Lines, LineEnds::OfText),
        }
    }

    async fn resume(&self, journals: &Journals) -> Result<(Journal, PathBuf), Failure> {
        let (journal, path) = journals.resume(self.output).await?;
        if !self.options.force && self.job.has_changed(&journal).await? {
            let results = counted(journal.results(), "result");
            return Err(Failure::new(
                Code::Conflict,
                format!(
                    "not resumed: the command, or a file that it names, has changed; add --force to keep the {results} \
                     so far, or leave out --resume"
                ),
            ));
        }
        self.job.end(&journal).await;
        Ok((journal, path))
    }

    /// Runs the records, and meanwhile writes the notices and the output, which the caller commits.
    async fn work(
        &self,
        input: CommandInput,
        journal: &Journal,
        joiner: Joiner,
        bar: &ProgressBar,
    ) -> Result<(JobSummary, Option<(Destination, DatasetSummary)>), Failure> {
        names::learn(self.client).await;
        let records = input.records;
        let resumed = journal.results();
        let (notices, mut told) = mpsc::channel(WAITING_NOTICES);
        let mut progress = |progress| show(bar, &progress, resumed);
        // If the job fails, the two others still write what they have got.
        let running = async { Ok(self.job.run(input, journal, notices, &mut progress).await) };
        let writing = results::write(self, journal, records, joiner, bar);
        let telling = async {
            while let Some(notice) = told.recv().await {
                let line = shown(&notice, self.output);
                let bar = bar.clone();
                // A slow reader must not stall the links.
                drop(spawn_blocking(move || bar.suspend(|| write_error_line(&line))).await);
            }
            Ok(())
        };
        let (summary, written, ()) = tokio::try_join!(running, writing, telling)?;
        Ok((summary.map_err(ended_early)?, written))
    }
}

fn ended_early(error: JobError) -> Failure {
    match error {
        JobError::Record(_) => {
            Failure::other(format!("{error}: --keep-going keeps the job running after a failure"))
        }
        JobError::Spool(error) => Failure::other(format!("the journal cannot be written: {error}")),
        JobError::NoNode => Failure::new(Code::Unreachable, error.to_string()),
        error => error.into(),
    }
}

/// Why a job has ended early. The failure speaks only of one operation, but commands have run before it.
fn cause(failure: &Failure) -> String {
    match &*failure.message {
        "" => "the output was closed".to_owned(),
        message => message.replace("nothing was changed", "the job has stopped"),
    }
}

fn show(bar: &ProgressBar, progress: &JobProgress, resumed: u64) {
    let JobProgress { tasks: (done, all), failed, again, .. } = *progress;
    bar.set_length(all as u64);
    bar.set_position(done as u64);
    let count = |records: u64| u32::try_from(records).unwrap_or(u32::MAX);
    let each = bar.elapsed().checked_div(count((done as u64).saturating_sub(resumed)));
    let left = each.map(|each| format!(", {} left", HumanDuration(each * count((all - done) as u64))));
    let all = counted(all, "record");
    let left = left.unwrap_or_default();
    bar.set_message(format!("{done} of {all}, {failed} failed, {again} repeated{left}"));
}

/// A notice for standard error, without its last line end.
fn shown(notice: &CommandNotice, output: Output) -> String {
    match notice {
        CommandNotice::Said { node, record, text } if output.json() => {
            let [record, text] = [record, text].map(|bytes| String::from_utf8_lossy(bytes));
            json!({"node": node.to_string(), "record": record, "stderr": text}).to_string()
        }
        CommandNotice::Said { text, .. } => visible_lines(text.strip_suffix(b"\n").unwrap_or(text)),
        CommandNotice::Rests { node, error } if output.json() => {
            json!({"node": node.to_string(), "rests": error}).to_string()
        }
        CommandNotice::Rests { node, error } => format!(
            "roundtable: {} fails where others succeed, so it rests and its records run elsewhere: {}",
            view::name(*node),
            visible(error.as_bytes())
        ),
        CommandNotice::Differs { node, first } if output.json() => {
            json!({"node": node.to_string(), "differs_from": first.to_string()}).to_string()
        }
        CommandNotice::Differs { node, first } => format!(
            "roundtable: the command, or a file that it names, differs between {} and {}: the output has results of \
             both, and `roundtable job offers` shows who has which",
            view::name(*first),
            view::name(*node)
        ),
    }
}
