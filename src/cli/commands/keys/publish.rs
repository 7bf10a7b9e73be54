//! `publish`: sends a message to the subscribers of a channel.

use clap::Args;
use serde_json::json;

use crate::commands::Command;
use crate::connect::{Target, connect};
use crate::options::input::{Key, Source};
use crate::output::exit::{Code, Failure};
use crate::output::render::Output;
use roundtable_client::Outcome;

/// Send a message to the subscribers of a channel
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  roundtable publish deploys 'version 7 is out'

Each current subscriber, including Redis clients, gets the message at most once. Nothing is stored.")]
pub(crate) struct Publish {
    /// The channel
    channel: Key,
    /// The message, up to 1 MiB with the channel's name; `-` reads it from standard input
    #[arg(allow_hyphen_values = true)]
    message: Source,
}

impl Command for Publish {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let message = self.message.read()?;
        let session = connect(target).await?;
        session.client.publish(self.channel.0, message).await.map_err(|error| match error.outcome() {
            Outcome::MayBeApplied => {
                Failure::new(Code::Unknown, "unknown: no answer came in time, the message may have been sent")
            }
            Outcome::NotApplied => error.into(),
        })?;
        Ok(output.answer(|| "published".to_owned(), || json!({"published": true}))?)
    }
}
