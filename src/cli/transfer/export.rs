//! `export`: prints keys as JSON Lines.

use std::ffi::OsString;
use std::io::{self, Write as _};

use clap::Args;
use futures::TryStreamExt as _;

use super::record::{self, Shown};
use crate::cli::command::Command;
use crate::cli::connect::{Client, Target, connect};
use crate::cli::exit::Failure;
use crate::cli::progress::counting;
use crate::cli::render::{Output, printable};
use crate::report::plural::counted;
use crate::state_machine::collection::{Action, AnyEntry, Head, MAX_NAMED, Span};
use crate::state_machine::logged::Kind;
use crate::state_machine::{Edits, strings};

/// Print keys as JSON Lines, for `import`
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  roundtable export user/ > users.jsonl

Each line has a key, its value and the time that it has left to live. Bytes that are not UTF-8 are in \
Base64. This is not a snapshot, and has no versions and fencing tokens: for those, use `backup`.")]
pub(in crate::cli) struct Export {
    /// Print only keys that begin with this
    #[arg(default_value = "", hide_default_value = true)]
    prefix: OsString,
}

impl Command for Export {
    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let mut entries = session.client.scan_any(self.prefix.as_encoded_bytes(), &[]);
        let mut lines = io::BufWriter::new(io::stdout().lock());
        let bar = if output.terminal { indicatif::ProgressBar::hidden() } else { counting("exported", None) };
        let incomplete = |Failure { code, message, .. }, keys| {
            Failure::new(code, format!("the export is incomplete after {}: {message}", counted(keys, "key")))
        };
        while let Some((key, entry)) =
            entries.try_next().await.map_err(|error| incomplete(error.into(), bar.position()))?
        {
            let mut print = |shown: Shown<'_>| writeln!(lines, "{}", record::line(&key, shown)?);
            match entry {
                AnyEntry { kind, value, ttl_ms, length: None, .. } => {
                    print(Shown::whole(kind, &value, ttl_ms))?;
                }
                _ => large(&session.client, &key, print)
                    .await
                    .map_err(|failure| incomplete(failure, bar.position()))?,
            }
            bar.inc(1);
        }
        Ok(lines.flush()?)
    }
}

/// Prints a collection page by page, all at one version.
async fn large(
    client: &Client,
    key: &[u8],
    mut print: impl FnMut(Shown<'_>) -> io::Result<()>,
) -> Result<(), Failure> {
    let Some(found) = client.get_any(key).await? else { return Ok(()) };
    let AnyEntry { kind, version, ttl_ms, .. } = found;
    let Some(length) = found.length else { return Ok(print(Shown::whole(kind, &found.value, ttl_ms))?) };
    let ask = async |action| {
        let each = vec![Edits::of(kind, action)];
        let mut tried = client.try_edits(key.into(), Some(version), Edits::default(), each).await?;
        tried.pop().and_then(|tried| tried.result.ok()).ok_or_else(|| {
            Failure::other(format!(
                "the large {} `{}` has changed meanwhile: use `backup`",
                kind.name(),
                printable(key)
            ))
        })
    };
    let head = if kind == Kind::Stream { ask(Action::Head).await?.strings } else { Vec::new() };
    let (head, mut skip) = (strings(&head).next().and_then(Head::decode), 0);
    while skip < length {
        // As many as `import` can add at once, with a head.
        let limit = MAX_NAMED as u64 - 1;
        let page = ask(Action::Range { span: Span::ALL, reverse: false, skip, limit }).await?.strings;
        let next = skip + strings(&page).count().max(1) as u64;
        let value = &if kind == Kind::Hash { strings(&page).flatten().copied().collect() } else { page };
        let (head, ttl_ms) = (head.filter(|_| next >= length), ttl_ms.filter(|_| skip == 0));
        print(Shown { kind, value, head, ttl_ms, continues: skip > 0 })?;
        skip = next;
    }
    Ok(())
}
