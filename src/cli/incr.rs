//! `incr`: adds to a counter.

use clap::Args;
use serde_json::json;

use super::command::Command;
use super::connect::{Target, connect};
use super::exit::Failure;
use super::input::Key;
use super::render::Output;

/// Add to a counter and print it
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  roundtable incr visits
  roundtable incr stock -5

A key that does not exist counts as 0. A retry after a lost answer does not count twice.")]
pub(super) struct Incr {
    /// The key
    key: Key,
    /// How much to add; may be negative
    #[arg(default_value_t = 1, allow_negative_numbers = true)]
    by: i64,
}

impl Command for Incr {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let value = session.client.increment(self.key.0, self.by).await?;
        output.answer(|| value.to_string(), || json!({"value": value}))?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::parsed;

    #[test]
    fn a_counter_can_count_down() {
        assert_eq!(parsed::<Incr>("k").expect("valid").by, 1);
        assert_eq!(parsed::<Incr>("k -5").expect("valid").by, -5);
    }
}
