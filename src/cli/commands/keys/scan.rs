//! `scan`: lists keys.

use std::ffi::OsString;
use std::num::NonZeroUsize;

use clap::Args;
use futures::TryStreamExt as _;
use serde_json::json;

use crate::commands::Command;
use crate::connect::{Target, connect};
use crate::output::entry::{entry_json, entry_line};
use crate::output::exit::Failure;
use crate::output::render::{Output, note, printable};
use roundtable_client::client::ListOptions;
use roundtable_client::report::json::NamedBytes;

/// List keys
#[derive(Debug, Args)]
#[command(after_help = "\
Prints key, version and value, separated by tabs; bytes that cannot be printed are escaped. Keys are \
sorted by their bytes. This is not a snapshot: a key that is written meanwhile may be missing.")]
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
}

impl Command for Scan {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let client = if self.stale { session.client.stale() } else { session.client.clone() };
        let limit = self.limit.map_or(usize::MAX, NonZeroUsize::get);
        let options = ListOptions {
            limit: Some(limit),
            names_only: self.count || self.keys_only,
            ..ListOptions::default()
        };
        let mut entries = client.list_keys(self.prefix.as_encoded_bytes(), options);
        if self.count {
            let count = entries.try_fold(0_u64, async |count, _| Ok(count + 1)).await?;
            self.hint(count == 0);
            return Ok(output.answer(|| count.to_string(), || json!({"count": count}))?);
        }
        let mut is_empty = true;
        while let Some((key, entry)) = entries.try_next().await? {
            is_empty = false;
            if self.keys_only {
                output.answer(|| printable(&key), || json!(NamedBytes("key", &key)))?;
            } else {
                output.answer(|| entry_line(&key, &entry), || entry_json(&key, &entry))?;
            }
        }
        self.hint(is_empty);
        Ok(())
    }
}

impl Scan {
    /// Explains an empty list if the prefix looks like a pattern.
    fn hint(&self, is_empty: bool) {
        let typed = self.prefix.to_string_lossy();
        if let Some((prefix, _)) = typed.split_once('*').filter(|_| is_empty) {
            let meant = if prefix.is_empty() { String::new() } else { format!(" '{prefix}'") };
            note(&format!(
                "no key begins with `{typed}`: this is a prefix, not a pattern; try `roundtable scan{meant}`"
            ));
        }
    }
}
