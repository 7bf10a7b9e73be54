//! `get`: writes a key's value to standard output.

use clap::Args;

use crate::commands::Command;
use crate::commands::admin::import_export::whole;
use crate::connect::{Target, connect};
use crate::options::input::Key;
use crate::output::advice::followed_by;
use crate::output::entry::{entry_json, not_found, readable};
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note, printable};
use roundtable_state_machine::logged::Kind;

/// Print a key's value
#[derive(Debug, Args)]
#[command(after_help = "\
Prints the value's bytes unchanged. On a terminal, it escapes control characters other than tabs and line breaks, and \
adds a final newline. With --format json, it prints the value, its encoding (utf8 or base64), its version and its time \
to live. A Redis collection, such as a list, is printed as JSON. Exit code 3: no such key.")]
pub(crate) struct Get {
    /// The key
    key: Key,
    /// Read from any replica, even without a quorum; the value may be old
    #[arg(long)]
    stale: bool,
}

impl Command for Get {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let client = if self.stale { session.client.stale() } else { session.client.clone() };
        let key = self.key.0;
        let entry = client.internal().get_any(&key).await.map_err(|error| match Failure::from(error) {
            failure if failure.code == Code::NoQuorum && !self.stale => Failure::new(
                failure.code,
                followed_by(&failure.message, "`get --stale` reads without a quorum."),
            ),
            failure => failure,
        })?;
        let entry = entry.ok_or_else(|| not_found(&key))?;
        let entry = whole(&client, &key, entry).await?.ok_or_else(|| not_found(&key))?;
        if output.json() {
            output.json_line(&entry_json(&key, &entry))?;
        } else {
            if entry.kind != Kind::String {
                note(&format!("`{}` is a {} of a Redis client", printable(&key), entry.kind.name()));
            }
            output.value(&readable(&entry))?;
        }
        Ok(())
    }
}
