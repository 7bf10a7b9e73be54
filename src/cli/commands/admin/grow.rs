//! `grow`: doubles the partitions.

use clap::Args;
use serde_json::json;
use tokio::time::Instant;

use crate::commands::Command;
use crate::connect::{Client, Target, connect};
use crate::local::signals::interruptible;
use crate::output::exit::{Code, Failure, unlisted};
use crate::output::render::{Output, note};
use roundtable_client::GrowError;
use roundtable_client::report::units;
use roundtable_client::report::view::name;
use roundtable_core::id::NodeId;
use roundtable_ring::MAX_PARTITIONS;

/// Double the number of partitions while the swarm runs
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  roundtable grow            32 partitions become 64
  roundtable grow --to 256   double them until there are 256

Partitions can't be merged again, and more partitions make a small swarm somewhat slower. `roundtable members` says \
when the swarm needs more. If the command is interrupted, the members complete the doubling that has begun.")]
pub(crate) struct Grow {
    /// Double the partitions until there are at least N; does nothing if there are N already
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_PARTITIONS)))]
    to: Option<u32>,
}

impl Command for Grow {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let client = connect(target).await?.client;
        roundtable_client::report::names::learn(&client).await;
        let before = client.view().await?.partitions;
        let start = Instant::now();
        let wanted = self.to.unwrap_or(before + 1);
        if wanted.div_ceil(before).next_power_of_two() * before > MAX_PARTITIONS {
            let message = format!(
                "{before} partitions cannot double so often: {}; nothing was changed",
                GrowError::TooMany
            );
            return Err(Failure::new(Code::Usage, message));
        }
        let mut partitions = before;
        while partitions < wanted {
            partitions = Self::double(&client, partitions).await.map_err(|failure| {
                if partitions > before {
                    failure.after(1, &format!("growing from {before} to {partitions} partitions"))
                } else {
                    failure
                }
            })?;
        }
        let took = start.elapsed();
        let text = || match partitions - before {
            0 => format!("the swarm already has {}", units::partitions(before as usize)),
            _ => format!(
                "the swarm has grown from {before} to {partitions} partitions in {}",
                units::duration(took)
            ),
        };
        output.answer(
            text,
            || json!({"before": before, "partitions": partitions, "seconds": took.as_secs_f64()}),
        )?;
        Ok(())
    }
}

impl Grow {
    async fn double(client: &Client, partitions: u32) -> Result<u32, Failure> {
        let grown = client.internal().grow_from(Some(partitions));
        let reminder = async {
            tokio::time::sleep(2 * client.internal().deadline()).await;
            note(&format!(
                "still splitting {}; `roundtable members` shows whether a node is missing or full",
                units::partitions(partitions as usize)
            ));
            std::future::pending().await
        };
        let interrupted = |it: Failure| it.so("if the growth has begun, the members complete it").partly();
        tokio::select! {
            grown = interruptible(grown) => grown.map_err(interrupted)?.map_err(|error| failure(&error)),
            never = reminder => never,
        }
    }
}

#[deny(clippy::wildcard_enum_match_arm)]
fn failure(error: &GrowError) -> Failure {
    let named = |nodes: &[NodeId]| units::first_few(nodes.iter().copied().map(name)).join(", ");
    let advice = match error {
        GrowError::Client(error) => return error.clone().into(),
        GrowError::Interrupted(_) => return Failure::new(Code::Unknown, error.to_string()),
        GrowError::NotReady(away) if away.is_empty() => {
            "; `roundtable status` shows which has none".to_owned()
        }
        GrowError::NotReady(away) => {
            format!("; bring back {}, or wait until others have taken over", named(away))
        }
        GrowError::NoRoom(nodes) => {
            format!("; free disk space on {}, or raise --memory-limit there", named(nodes))
        }
        GrowError::TooMany | GrowError::Unfinished | GrowError::OlderClients(_) => String::new(),
        _ => unlisted(),
    };
    Failure::other(format!("nothing was changed: {error}{advice}"))
}
