//! `export --from`: reads a backup without a swarm.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::json;

use super::export::Lines;
use crate::commands::admin::backup::{BackupDetailsJson, BackupJson, contents, warn_if_stale};
use crate::commands::admin::restore::note_expired;
use crate::local::backup_file::{open, unreadable, verified};
use crate::output::exit::Failure;
use crate::output::render::{Output, note, printable, visible};
use roundtable_client::backup::{BackupContents, BackupMethod, TimeOff};
use roundtable_client::internal::Shown;
use roundtable_client::report::plural::counted;
use roundtable_client::report::units::first_few;
use roundtable_core::dataset::SCRIPT_PREFIX;
use roundtable_state_machine::logged::Kind;
use roundtable_state_machine::{Database, Imported};

/// Prints the keys that have a prefix in these databases.
pub(super) async fn print(
    path: &Path,
    prefix: &[u8],
    databases: &[Database],
    ignore_time_off: bool,
    lines: &mut Lines,
) -> Result<(), Failure> {
    let mut file = open(path).await?;
    let mut reader = verified(&mut file).await.map_err(|error| unreadable(path, &error))?;
    warn_if_stale(reader.contents().method == BackupMethod::Stale, &reader.contents().missing);
    let mut pieces = Vec::new();
    let age = TimeOff::ignored_if(ignore_time_off).since(reader.contents());
    let mut expired = 0;
    while let Some(keys) = reader.next_keys(prefix).await.map_err(|error| unreadable(path, &error))? {
        let is_chosen =
            |item: &Imported| item.whole_key().is_some_and(|key| databases.contains(&key.database));
        for mut item in keys.imports().filter(is_chosen) {
            if age.count_against(&mut item) {
                print_item(item, &mut pieces, lines)?;
            } else {
                pieces.clear();
                expired += 1;
            }
        }
    }
    if !ignore_time_off {
        note_expired(reader.contents().taken_ms.map(|_| expired));
    }
    note_datasets(reader.dataset_names(prefix).await.map_err(|error| unreadable(path, &error))?);
    Ok(())
}

/// Whoever brings a prefix back must learn that its datasets are still missing.
fn note_datasets(mut names: Vec<Vec<u8>>) {
    names.retain(|name| !name.starts_with(SCRIPT_PREFIX.as_bytes()));
    names.sort();
    if !names.is_empty() {
        note(&format!(
            "an export has only keys, so it leaves out {} of the backup: {}. To read one, run `roundtable dataset get \
             NAME FILE --from BACKUP`.",
            counted(names.len(), "dataset"),
            first_few(names.iter().map(|name| format!("`{}`", printable(name)))).join(", ")
        ));
    }
}

/// The `pieces` of a large collection wait for its last item, which has the time to live.
fn print_item(item: Imported, pieces: &mut Vec<(Kind, Vec<u8>)>, lines: &mut Lines) -> Result<(), Failure> {
    match item {
        Imported::Key { key, value, ttl_ms } => {
            lines.print(&key.into(), Shown::whole(Kind::String, &value, ttl_ms))?;
        }
        Imported::TypedKey { key, kind, value, ttl_ms } => {
            lines.print(&key, Shown::whole(kind, &value, ttl_ms))?;
        }
        Imported::Piece { kind, flat, .. } => pieces.push((kind, flat)),
        Imported::Large { key, ttl_ms } => {
            let pieces = std::mem::take(pieces);
            let Some(first) = pieces.first().map(|(kind, flat)| Shown::whole(*kind, flat, ttl_ms)) else {
                return Ok(());
            };
            for (number, (_, value)) in (1..).zip(&pieces) {
                let piece =
                    if number == 1 { first } else { Shown { value, ttl_ms: None, continues: true, ..first } };
                lines.print(&key, Shown { head: first.head.filter(|_| number == pieces.len()), ..piece })?;
            }
        }
        Imported::Fence { .. }
        | Imported::Forgotten { .. }
        | Imported::End { .. }
        | Imported::Generation { .. } => {}
    }
    Ok(())
}

/// Reads all of a backup, and says what it holds. Counts only keys with the prefix.
pub(super) async fn summarize(path: &Path, prefix: &[u8], output: Output) -> Result<(), Failure> {
    let unreadable = |error| unreadable(path, &error);
    let mut file = open(path).await?;
    let mut reader = verified(&mut file).await.map_err(unreadable)?;
    let mut databases = BTreeMap::<_, u64>::new();
    let mut kinds = BTreeMap::<_, u64>::new();
    while let Some(keys) = reader.next_keys(prefix).await.map_err(unreadable)? {
        for item in keys.imports() {
            let (database, kind) = match item {
                Imported::Key { .. } => (Database::FIRST, Kind::String),
                Imported::TypedKey { key, kind, .. } | Imported::Piece { key, kind, is_first: true, .. } => {
                    (key.database, kind)
                }
                _ => continue,
            };
            *databases.entry(database.index()).or_default() += 1;
            *kinds.entry(kind.name()).or_default() += 1;
        }
    }
    let scripts = reader.dataset_names(SCRIPT_PREFIX.as_bytes()).await.map_err(unreadable)?.len() as u64;
    let keys = kinds.values().sum::<u64>();
    let datasets = reader.index.datasets.len() as u64 - scripts;
    let header = reader.header();
    let BackupContents { taken_ms: taken, method, missing, .. } = reader.contents().clone();
    let text = || {
        let mut lines = vec![
            format!("a sound backup of the swarm `{}` {}", visible(header.name.as_bytes()), header.swarm),
            taken
                .and_then(taken_at)
                .map_or("its format doesn't record when it was taken".to_owned(), |at| format!("taken {at}")),
            match method {
                BackupMethod::Moment => "all keys are of one moment",
                BackupMethod::Causes => "transactions are whole, but partitions may be of different moments",
                BackupMethod::Snapshots => {
                    "partitions are of different moments: it may hold half of a transaction"
                }
                BackupMethod::Stale => "made with --stale",
            }
            .to_owned(),
            contents(keys, datasets, scripts, 0),
        ];
        lines.extend(
            databases.iter().map(|(number, keys)| format!("  database {number}: {}", counted(*keys, "key"))),
        );
        lines.extend(kinds.iter().map(|(kind, keys)| format!("  {kind}: {}", counted(*keys, "key"))));
        lines.join("\n")
    };
    output.answer(text, || {
        let details = BackupDetailsJson::Read {
            taken_unix_ms: taken,
            databases: json!(databases),
            kinds: json!(kinds),
            one_moment: method == BackupMethod::Moment,
            whole_transactions: method.has_logs(),
        };
        json!(BackupJson {
            swarm: header.swarm.to_string(),
            name: &header.name,
            keys,
            datasets,
            scripts,
            stale: method == BackupMethod::Stale,
            missing_partitions: &missing,
            details
        })
    })?;
    warn_if_stale(method == BackupMethod::Stale, &missing);
    Ok(())
}

fn taken_at(unix_ms: u64) -> Option<chrono::DateTime<chrono::Utc>> {
    chrono::DateTime::from_timestamp(i64::try_from(unix_ms / 1000).ok()?, 0)
}
