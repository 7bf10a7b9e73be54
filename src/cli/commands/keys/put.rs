//! `put`: sets a key, optionally under a condition.

use std::time::Duration;

use clap::Args;
use serde_json::json;

use super::holding::Holding;
use crate::commands::Command;
use crate::connect::{Target, connect};
use crate::options::input::{Key, Source};
use crate::output::entry::written;
use crate::output::exit::Failure;
use crate::output::render::Output;
use roundtable_client::report::units::parse_positive_duration;
use roundtable_core::id::{FencingToken, Version};

/// Set a key
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  roundtable put greeting hello
  roundtable put session abc --ttl 30m
  roundtable put picture - < picture.png
  roundtable put leader node-7 --if-absent
  roundtable put leader node-8 --if-version 12
  roundtable put report done --token \"$ROUNDTABLE_LOCK_TOKEN\" --holding nightly

Exit code 4: not written, because the key is at another version or was written with a higher token.")]
pub(crate) struct Put {
    /// The key, up to 4 KiB
    key: Key,
    /// The value, up to 1 MiB; `-` reads it from standard input
    #[arg(allow_hyphen_values = true)]
    value: Source,
    /// Remove the key after this time
    #[arg(long, value_name = "TIME", value_parser = parse_positive_duration)]
    ttl: Option<Duration>,
    /// Write only if the key is at this version; `put` and `scan` print versions
    #[arg(long, value_name = "N", conflicts_with_all = ["if_absent", "token", "holding"])]
    if_version: Option<u64>,
    /// Write only if the key does not exist
    #[arg(long, conflicts_with_all = ["token", "holding"])]
    if_absent: bool,
    /// A lock's fencing token. Without --holding: write only if the key was never written with a higher token
    #[arg(long, value_name = "N")]
    token: Option<u64>,
    #[command(flatten)]
    holding: Holding,
}

impl Command for Put {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let value = self.value.read()?;
        let session = connect(target).await?;
        let client = &session.client;
        let key = self.key.0;
        if let Some(held) = self.holding.held(client, self.token) {
            match self.ttl {
                Some(ttl) => held.put_with_ttl(key, value, ttl).await?,
                None => held.put(key, value).await?,
            }
            return Ok(output.answer(|| "written".to_owned(), || json!({"written": true}))?);
        }
        let version = if self.if_absent || self.if_version.is_some() {
            let expected = self.if_version.map(Version);
            match self.ttl {
                Some(ttl) => client.compare_and_swap_with_ttl(key, expected, value, ttl).await,
                None => client.compare_and_swap(key, expected, value).await,
            }
        } else {
            match (self.token.map(FencingToken), self.ttl) {
                (None, None) => client.put(key, value).await,
                (None, Some(ttl)) => client.put_with_ttl(key, value, ttl).await,
                (Some(token), None) => client.put_fenced(key, value, token).await,
                (Some(token), Some(ttl)) => client.put_fenced_with_ttl(key, value, ttl, token).await,
            }
        };
        written(version?, output)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::parsed;

    #[test]
    fn a_dash_reads_standard_input_and_values_may_look_like_flags() {
        assert_eq!(parsed::<Put>("k -").expect("valid").value, Source::Stdin);
        assert_eq!(parsed::<Put>("k -5").expect("valid").value, Source::Given(b"-5".to_vec()));
    }

    #[test]
    fn a_write_has_conditions_only_if_they_are_given() {
        let put = parsed::<Put>("k v").expect("valid");
        assert_eq!((put.token, put.if_version, put.if_absent), (None, None, false));
        let put = parsed::<Put>("k v --ttl 1m --token 17").expect("valid");
        assert_eq!((put.token, put.ttl), (Some(17), Some(Duration::from_secs(60))));
        assert_eq!(parsed::<Put>("k v --if-version 12").expect("valid").if_version, Some(12));
        assert!(parsed::<Put>("k v --if-absent").expect("valid").if_absent);
        for line in ["k v --if-version 1 --if-absent", "k v --token 1 --if-absent", "k v --if-version"] {
            assert!(parsed::<Put>(line).expect_err(line).contains("--if-"), "{line}");
        }
        for line in ["k v --holding l", "k v --holding l --if-absent", "k v --holding l --if-version 1"] {
            assert!(parsed::<Put>(line).is_err(), "{line}");
        }
        // An empty variable is a mistake, not a write without a token.
        assert!(parsed::<Put>("k v --token=").is_err());
    }
}
