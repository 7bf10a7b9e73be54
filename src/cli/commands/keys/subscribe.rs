//! `subscribe`: prints the messages of channels.

use std::num::NonZeroUsize;

use clap::Args;
use futures::StreamExt as _;
use serde_json::json;

use crate::commands::Command;
use crate::connect::{Target, connect};
use crate::options::input::Key;
use crate::output::exit::Failure;
use crate::output::render::{Output, note, printable};
use roundtable_client::report::json::with_bytes;
use roundtable_client::{KeyError, KeyErrorKind, Message};

/// Print the messages that are published on channels
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  roundtable subscribe deploys alerts
  roundtable subscribe --pattern 'orders.*'

Prints channel and message, separated by a tab. Stop it with Ctrl-C or --count. Messages may be lost when \
a node fails; `watch` never misses the latest state of a key.")]
pub(crate) struct Subscribe {
    /// The channels
    #[arg(value_name = "CHANNEL", required = true)]
    channels: Vec<Key>,
    /// Take each CHANNEL as a pattern with `*`, `?` and `[a-z]`
    #[arg(long)]
    pattern: bool,
    /// Stop after N messages
    #[arg(long, value_name = "N")]
    count: Option<NonZeroUsize>,
}

impl Command for Subscribe {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let _telling = session.tell_of_outdated_secret();
        let first = session.client.subscribe(&self.channels[0].0).report_gaps();
        let all = self.channels[1..].iter().fold(first, |all, channel| all.and(&channel.0));
        let mut messages = if self.pattern { all.patterns() } else { all }.await?;
        if output.terminal {
            note("waiting for messages; Ctrl-C ends this");
        }
        let mut left = self.count.map_or(usize::MAX, NonZeroUsize::get);
        while left > 0
            && let Some(message) = messages.next().await
        {
            if let Err(KeyError { kind: missed @ KeyErrorKind::Missed(_), .. }) = message {
                note(&format!("roundtable: {missed}"));
                continue;
            }
            let Message { channel, payload, .. } = message?;
            output.answer(
                || format!("{}\t{}", printable(&channel), printable(&payload)),
                || with_bytes(&with_bytes(&json!({}), "channel", &channel), "message", &payload),
            )?;
            left -= 1;
        }
        Ok(())
    }
}
