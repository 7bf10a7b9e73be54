//! `incr`: adds to a counter.

use clap::Args;
use serde_json::json;

use super::holding::Holding;
use crate::commands::Command;
use crate::connect::{Target, connect};
use crate::options::input::Key;
use crate::output::exit::Failure;
use crate::output::render::Output;

/// Add to a counter and print it
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  roundtable incr visits
  roundtable incr stock -5

A key that does not exist counts as 0. A retry after a lost answer does not count twice.")]
pub(crate) struct Incr {
    /// The key
    key: Key,
    /// How much to add; may be negative
    #[arg(default_value_t = 1, allow_negative_numbers = true)]
    by: i64,
    /// The fencing token for --holding
    #[arg(long, value_name = "N", requires = "holding")]
    token: Option<u64>,
    #[command(flatten)]
    holding: Holding,
}

impl Command for Incr {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let value = match self.holding.held(&session.client, self.token) {
            Some(held) => held.increment(self.key.0, self.by).await?,
            None => session.client.increment(self.key.0, self.by).await?,
        };
        output.answer(|| value.to_string(), || json!({"value": value}))?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::parsed;

    #[test]
    fn a_counter_can_count_down() {
        assert_eq!(parsed::<Incr>("k").expect("valid").by, 1);
        assert_eq!(parsed::<Incr>("k -5").expect("valid").by, -5);
    }
}
