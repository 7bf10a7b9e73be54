//! `scan`: lists keys.

use std::ffi::OsString;
use std::num::NonZeroUsize;

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use serde_json::json;

use crate::commands::Command;
use crate::connect::{Client, Target, connect};
use crate::output::entry::{entry_json, entry_line, note_if_pattern};
use crate::output::exit::Failure;
use crate::output::render::{Output, printable};
use roundtable_client::Error;
use roundtable_client::internal::{ListOptions, ScanFailure, collect_listing};
use roundtable_client::report::json::NamedBytes;
use roundtable_core::state_machine::collection::AnyEntry;

/// List keys
#[derive(Debug, Args)]
#[command(after_help = "\
Prints key, version and value, separated by tabs; bytes that cannot be printed are escaped. Keys are \
sorted by their bytes. Without --atomic, this is not a snapshot: a key that is written meanwhile may be missing.

Examples:
  roundtable scan db/ --atomic
  roundtable scan shop/ --keys-only --separator /")]
#[command(group = ArgGroup::new("names").args(["keys_only", "count"]))]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct Scan {
    /// List only keys that begin with this
    #[arg(default_value = "", hide_default_value = true)]
    prefix: OsString,
    /// Stop after N keys
    #[arg(long, value_name = "N")]
    limit: Option<NonZeroUsize>,
    /// Print only the keys
    #[arg(long, conflicts_with = "count")]
    keys_only: bool,
    /// Print only the number of keys
    #[arg(long)]
    count: bool,
    /// Let any replica answer, also without a quorum; the list may be old
    #[arg(long)]
    stale: bool,
    /// List the keys as they were at one moment, up to 64 MiB. Exit code 4: they kept changing until --timeout
    #[arg(long, conflicts_with = "stale")]
    atomic: bool,
    /// With --keys-only or --count: list one level, by cutting each key after the first TEXT that follows the prefix
    #[arg(long, value_name = "TEXT", requires = "names", value_parser = NonEmptyStringValueParser::new())]
    separator: Option<String>,
}

type Listed = BoxStream<'static, Result<(Vec<u8>, AnyEntry), Error>>;

impl Command for Scan {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let client = if self.stale { session.client.stale() } else { session.client.clone() };
        let count = if self.count {
            self.print_count(&client, output).await?
        } else {
            self.print(&client, output).await?
        };
        if count == 0 {
            note_if_pattern(self.prefix());
        }
        Ok(())
    }
}

impl Scan {
    fn prefix(&self) -> &[u8] {
        self.prefix.as_encoded_bytes()
    }

    /// Returns the count.
    async fn print_count(&self, client: &Client, output: Output) -> Result<u64, Failure> {
        let count = |client: Client| {
            self.list(&client).err_into::<ScanFailure>().try_fold(0, async |count, _| Ok(count + 1))
        };
        let count = if self.atomic {
            client.at_one_moment(self.prefix(), count).await?
        } else {
            count(client.clone()).await?
        };
        output.answer(|| count.to_string(), || json!({"count": count}))?;
        Ok(count)
    }

    /// Returns the number of lines.
    async fn print(&self, client: &Client, output: Output) -> Result<u64, Failure> {
        let mut entries = if self.atomic {
            let list =
                |client: Client| collect_listing(self.list(&client), |entry: &AnyEntry| entry.value.len());
            stream::iter(client.at_one_moment(self.prefix(), list).await?).map(Ok).boxed()
        } else {
            self.list(client)
        };
        let mut lines = 0;
        while let Some((key, entry)) = entries.try_next().await? {
            lines += 1;
            if self.keys_only {
                output.answer(|| printable(&key), || json!(NamedBytes("key", &key)))?;
            } else {
                output.answer(|| entry_line(&key, &entry), || entry_json(&key, &entry))?;
            }
        }
        Ok(lines)
    }

    fn list(&self, client: &Client) -> Listed {
        let limit = self.limit.map_or(usize::MAX, NonZeroUsize::get);
        let options = |limit| ListOptions {
            limit: Some(limit),
            names_only: self.count || self.keys_only,
            ..ListOptions::default()
        };
        let Some(separator) = self.separator.clone() else {
            return client.list_keys(self.prefix(), options(limit));
        };
        // The keys of a folder are neighbours.
        let start = self.prefix().len();
        let mut last = None;
        let once = move |(mut key, entry): (Vec<u8>, _)| {
            key.truncate(level_end(&key, start, separator.as_bytes()));
            let is_new = last.replace(key.clone()).is_none_or(|last| last != key);
            std::future::ready(Ok(is_new.then_some((key, entry))))
        };
        client.list_keys(self.prefix(), options(usize::MAX)).try_filter_map(once).take(limit).boxed()
    }
}

/// The length of a key up to the end of the first separator from `start` on.
fn level_end(key: &[u8], start: usize, separator: &[u8]) -> usize {
    let found = key[start..].windows(separator.len()).position(|part| part == separator);
    found.map_or(key.len(), |at| start + at + separator.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::parsed;
    use roundtable_client::internal::testing::Net;

    #[tokio::test(start_paused = true)]
    async fn a_level_has_each_name_once_and_the_limit_counts_those() {
        let client = Net::new().client();
        for key in
            ["s/", "s/carts", "s/carts-old", "s/carts/", "s/carts/1", "s/carts/2/a", "s/web/a", "t::u::v"]
        {
            client.put(key, "").await.unwrap();
        }
        for (line, names) in [
            ("s/ --separator /", "s/ s/carts s/carts-old s/carts/ s/web/"),
            ("s/carts --separator / --limit 3", "s/carts s/carts-old s/carts/"),
            ("s/carts/ --separator /", "s/carts/ s/carts/1 s/carts/2/"),
            ("--separator /", "s/ t::u::v"),
            ("t: --separator ::", "t::u::"),
        ] {
            let listed = parsed::<Scan>(&format!("{line} --keys-only")).unwrap().list(&client);
            let listed: Vec<_> = listed.map_ok(|(key, _)| printable(&key)).try_collect().await.unwrap();
            assert_eq!(listed.join(" "), names, "{line}");
        }
        for wrong in ["--separator /", "--keys-only --separator=", "--atomic --stale"] {
            assert!(parsed::<Scan>(wrong).is_err(), "{wrong}");
        }
    }
}
