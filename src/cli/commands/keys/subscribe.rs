//! `subscribe`: prints the messages of channels, or runs a command for each.

use std::ffi::OsString;
use std::io::Write as _;
use std::num::NonZeroUsize;

use clap::{ArgMatches, Args};
use futures::{Stream, StreamExt as _};
use serde_json::json;
use tokio::sync::mpsc;

use crate::commands::Command;
use crate::connect::{Target, connect};
use crate::options::input::Key;
use crate::os::words::ON_COMMANDS;
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note, printable};
use crate::output::spool::{spool, unwritten};
use crate::supervisor::{Hook, HookRun, HookRuns, run_hook};
use roundtable_client::report::json::with_bytes;
use roundtable_client::{KeyError, KeyErrorKind, Message};

/// Print the messages that are published on channels, or run a command for each
#[derive(Debug, Args)]
#[command(after_help = format!("\
Examples:
  roundtable subscribe deploys alerts
  roundtable subscribe --pattern 'orders.*'
  roundtable subscribe deploys -- ./deploy.sh

Prints channel and message, separated by a tab. Stop it with Ctrl-C or --count. Messages may be lost when \
a node fails; `watch` never misses the latest state of a key.

A command runs once for each message, one run at a time. Its standard input has the message, and ROUNDTABLE_CHANNEL \
the channel. If it fails, the subscription continues with the next message. With --count 1, the exit code is that of the \
command.{ON_COMMANDS}"))]
pub(crate) struct Subscribe {
    /// The channels
    #[arg(value_name = "CHANNEL", required_unless_present = "command")]
    channels: Vec<Key>,
    /// Treat each CHANNEL as a pattern with `*`, `?` and `[a-z]`
    #[arg(long)]
    pattern: bool,
    /// Stop after N messages
    #[arg(long, value_name = "N")]
    count: Option<NonZeroUsize>,
    /// The command to run instead of printing, and its arguments
    #[arg(value_name = "COMMAND", last = true)]
    command: Vec<OsString>,
}

impl Subscribe {
    /// The channels and the command. As with `watch`, `--` may stand before the channels, and a command then follows a
    /// second one.
    fn words(&self) -> Result<(Vec<Key>, &[OsString]), String> {
        if !self.channels.is_empty() {
            return Ok((self.channels.clone(), &self.command));
        }
        let mut parts = self.command.splitn(2, |word| word == "--");
        let names = parts.next().filter(|names| !names.is_empty());
        let names =
            names.ok_or("give a channel before the command: roundtable subscribe CHANNEL -- COMMAND")?;
        let channels: Result<_, _> = names.iter().cloned().map(Key::of).collect();
        Ok((channels.map_err(|why| format!("invalid channel: {why}"))?, parts.next().unwrap_or_default()))
    }
}

impl Command for Subscribe {
    fn check(&self, _: &ArgMatches) -> Result<(), String> {
        self.words().map(drop)
    }

    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let (channels, command) = self.words().map_err(|mistake| Failure::new(Code::Usage, mistake))?;
        let session = connect(target).await?;
        let _telling = session.tell_of_outdated_secret();
        let first = session.client.subscribe(&channels[0].0).report_gaps();
        let all = channels[1..].iter().fold(first, |all, channel| all.and(&channel.0));
        let mut messages = if self.pattern { all.patterns() } else { all }.await?;
        if output.terminal {
            note("waiting for messages; Ctrl-C ends this");
        }
        let most = self.count.map_or(usize::MAX, NonZeroUsize::get);
        if !command.is_empty() {
            let (sender, queue) = mpsc::channel(1);
            let follow = prepare_runs(&mut messages, sender);
            return run_hook(
                Hook { words: command, most, retries: false },
                output,
                follow,
                Runs { queue, first: None },
            )
            .await;
        }
        for _ in 0..most {
            let Some(Message { channel, payload, .. }) = next(&mut messages).await? else { break };
            output.answer(
                || format!("{}\t{}", printable(&channel), printable(&payload)),
                || with_bytes(&with_bytes(&json!({}), "channel", &channel), "message", &payload),
            )?;
        }
        Ok(())
    }
}

trait Messages: Stream<Item = Result<Message, KeyError>> + Unpin {}
impl<S: Stream<Item = Result<Message, KeyError>> + Unpin> Messages for S {}

/// The next message. The user is told of lost ones.
async fn next(messages: &mut impl Messages) -> Result<Option<Message>, Failure> {
    loop {
        match messages.next().await {
            Some(Err(KeyError { kind: missed @ KeyErrorKind::Missed(_), .. })) => {
                note(&format!("roundtable: {missed}"));
            }
            message => return Ok(message.transpose()?),
        }
    }
}

/// Further messages wait in the subscription while the command runs.
async fn prepare_runs(messages: &mut impl Messages, runs: mpsc::Sender<HookRun>) -> Result<(), Failure> {
    while let Some(Message { channel, payload, .. }) = next(messages).await? {
        let mut file = spool()?;
        file.write_all(&payload).map_err(|error| unwritten(&error))?;
        let channel = printable(&channel);
        let cause = format!("a message on `{channel}`");
        if runs
            .send(HookRun { cause, variables: vec![("ROUNDTABLE_CHANNEL", channel)], input: Some(file) })
            .await
            .is_err()
        {
            break;
        }
    }
    Ok(())
}

struct Runs {
    queue: mpsc::Receiver<HookRun>,
    first: Option<HookRun>,
}

impl HookRuns for Runs {
    async fn changed(&mut self) {
        if self.first.is_none() {
            self.first = self.queue.recv().await;
        }
    }

    async fn next(&mut self) -> Option<HookRun> {
        self.changed().await;
        self.first.take()
    }
}

#[cfg(test)]
#[test]
fn a_command_follows_two_dashes_unless_they_stand_before_the_channels() {
    let counts = |line| {
        let subscribe = crate::commands::parsed::<Subscribe>(line).ok()?;
        subscribe.words().ok().map(|(channels, command)| (channels.len(), command.len()))
    };
    let lines = ["a b", "a b -- ./run x y", "-- -a b", "-- -a -- ./run", "-- -- ./run", "--pattern"];
    assert_eq!(lines.map(counts), [Some((2, 0)), Some((2, 3)), Some((2, 0)), Some((1, 1)), None, None]);
}
