//! `incr`: adds to a counter.

use clap::Args;
use serde_json::json;

use super::holding::Holding;
use crate::commands::Command;
use crate::connect::{Target, connect};
use crate::options::input::Key;
use crate::output::advice::quoted;
use crate::output::exit::Failure;
use crate::output::render::{Output, visible};
use roundtable_client::Error;

/// Add to a counter and print it
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  roundtable incr visits
  roundtable incr stock -5

A key that does not exist counts as 0. If a response is lost, the automatic retry does not count twice.")]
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
        let key = &self.key.0;
        let added = match self.holding.held(&session.client, self.token) {
            Some(held) => held.increment(key, self.by).await,
            None => session.client.increment(key, self.by).await,
        };
        if added == Err(Error::NotAnInteger)
            && let Ok(Some(entry)) = session.client.get(key).await
            && let Some(number) = number_before_line_end(&entry.value)
        {
            let version = entry.version;
            let key = quoted(&visible(key));
            let ttl = entry.ttl_ms.map_or_default(|ms| format!(" --ttl {}ms", ms.max(1)));
            let message = format!(
                "not added: the value has a line end after its number, as `echo` writes one. Store the number alone \
                 with `roundtable put --if-version {version}{ttl} -- {key} {number}`."
            );
            return Err(Failure::new(Failure::from(Error::NotAnInteger).code, message));
        }
        let value = added?;
        output.answer(|| value.to_string(), || json!({"value": value}))?;
        Ok(())
    }
}

fn number_before_line_end(value: &[u8]) -> Option<i64> {
    std::str::from_utf8(value).ok()?.strip_suffix(['\n', '\r'])?.trim_end_matches(['\n', '\r']).parse().ok()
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
