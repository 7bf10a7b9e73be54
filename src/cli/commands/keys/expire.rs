//! `expire`: sets or clears a key's time to live.

use std::time::Duration;

use clap::Args;

use crate::commands::Command;
use crate::connect::{Target, connect};
use crate::options::input::Key;
use crate::output::entry::{not_found, written};
use crate::output::exit::Failure;
use crate::output::render::Output;
use roundtable_client::Error;
use roundtable_client::report::units::{AmountError, parse_positive_duration};

/// Set or clear a key's time to live
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  roundtable expire session 30m
  roundtable expire session never

`roundtable ttl KEY` shows the time that is left. Exit code 3: no such key.")]
pub(crate) struct Expire {
    /// The key
    key: Key,
    /// Remove the key after this time, for example 30m; `never` keeps it
    #[arg(value_name = "TIME", value_parser = parse_ttl)]
    ttl: Ttl,
}

/// A key's time to live; `None` keeps the key. Not a plain `Option`: clap takes that for an optional argument.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Ttl(Option<Duration>);

fn parse_ttl(text: &str) -> Result<Ttl, AmountError> {
    if text == "never" {
        return Ok(Ttl(None));
    }
    parse_positive_duration(text).map(|duration| Ttl(Some(duration)))
}

impl Command for Expire {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let key = self.key.0;
        match session.client.expire(key.as_slice(), self.ttl.0).await {
            Ok(version) => written(version, output),
            Err(Error::NotFound) => Err(not_found(&key)),
            Err(error) => Err(error.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::parsed;

    #[test]
    fn never_keeps_the_key() {
        assert_eq!(parsed::<Expire>("k never").expect("valid").ttl, Ttl(None));
        assert_eq!(parsed::<Expire>("k 30m").expect("valid").ttl, Ttl(Some(Duration::from_secs(1_800))));
        assert!(parsed::<Expire>("k").expect_err("no time").contains("TIME"));
    }
}
