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
use crate::output::listing::naming_live;
use crate::output::render::{Output, printable};
use roundtable_client::internal::{ListOptions, Wanted};
use roundtable_client::report::json::NamedBytes;
use roundtable_state_machine::collection::AnyEntry;

/// List keys
#[derive(Debug, Args)]
#[command(after_help = "\
Prints key, version and value, separated by tabs; bytes that cannot be printed are escaped. The keys are a consistent \
snapshot, sorted by their bytes. The output therefore begins only when all keys are fetched, and a large listing is \
buffered in a temporary file. Exit code 4: the keys kept changing until --timeout.

Examples:
  roundtable scan db/
  roundtable scan shop/ --keys-only --separator /")]
#[command(group = ArgGroup::new("names").args(["keys_only", "count"]))]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct Scan {
    /// List only keys with this prefix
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
    /// Print keys as they arrive. The output may lack keys that are written while the command runs, and may show only
    /// part of a transaction
    #[arg(long)]
    live: bool,
    /// Read from any replica, even without a quorum; the list may be old. Implies --live
    #[arg(long)]
    stale: bool,
    /// List the keys of one moment, which is the default
    #[arg(long, hide = true, conflicts_with_all = ["live", "stale"])]
    atomic: bool,
    /// With --keys-only or --count: list one level, as in a directory, by cutting each key after the first TEXT that
    /// follows the prefix
    #[arg(long, value_name = "TEXT", requires = "names", value_parser = NonEmptyStringValueParser::new())]
    separator: Option<String>,
}

type Listed = BoxStream<'static, Result<(Vec<u8>, AnyEntry), Failure>>;

impl Command for Scan {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let client = if self.stale { session.client.stale() } else { session.client.clone() };
        let mut entries = self.list(&client).await?;
        let mut count = 0_u64;
        while let Some((key, entry)) = entries.try_next().await? {
            count += 1;
            if self.keys_only {
                output.answer(|| printable(&key), || json!(NamedBytes("key", &key)))?;
            } else if !self.count {
                output.answer(|| entry_line(&key, &entry), || entry_json(&key, &entry))?;
            }
        }
        if self.count {
            output.answer(|| count.to_string(), || json!({"count": count}))?;
        }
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

    async fn list(&self, client: &Client) -> Result<Listed, Failure> {
        let wanted = Wanted {
            limit: self.limit.map(NonZeroUsize::get),
            separator: self.separator.clone().map(String::into_bytes),
            names_only: self.count || self.keys_only,
            ..Wanted::prefix(self.prefix())
        };
        let limit = wanted.limit.unwrap_or(usize::MAX);
        let entries = if self.live || self.stale {
            let limit = Some(if wanted.separator.is_some() { usize::MAX } else { limit });
            let options = ListOptions { limit, names_only: wanted.names_only, ..ListOptions::default() };
            client.internal().list_keys(self.prefix(), options).err_into().boxed()
        } else {
            let listing =
                client.internal().list_spooled(&wanted).await.map_err(|it| naming_live(it.into()))?;
            stream::iter(listing).map_ok(|(key, entry)| (key.name, entry.into())).err_into().boxed()
        };
        if wanted.separator.is_none() {
            return Ok(entries.take(limit).boxed());
        }
        // The keys of a folder are neighbours.
        let mut last = None;
        let once = move |(mut key, entry): (Vec<u8>, _)| {
            key.truncate(wanted.level_of(&key).len());
            let is_new = last.replace(key.clone()).is_none_or(|last| last != key);
            std::future::ready(Ok(is_new.then_some((key, entry))))
        };
        Ok(entries.try_filter_map(once).take(limit).boxed())
    }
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
            for how in ["", " --live", " --atomic"] {
                let scan = parsed::<Scan>(&format!("{line} --keys-only{how}")).unwrap();
                let listed = scan.list(&client).await.unwrap();
                let listed: Vec<_> = listed.map_ok(|(key, _)| printable(&key)).try_collect().await.unwrap();
                assert_eq!(listed.join(" "), names, "{line}{how}");
            }
        }
        for wrong in ["--separator /", "--keys-only --separator=", "--atomic --stale", "--atomic --live"] {
            assert!(parsed::<Scan>(wrong).is_err(), "{wrong}");
        }
    }
}
