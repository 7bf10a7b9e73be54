//! `import`: writes the keys of a file or of a Redis server.
//!
//! A file is read twice, so that a bad line anywhere changes nothing. A pipe or a server is read only once.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{ArgMatches, Args};
use serde_json::json;

use super::queue::{ImportQueue, Sink, SourceItem};
use super::redis::{RedisAddress, RedisSource};
use super::writer::{ImportTally, ImportWriter, named};
use crate::commands::Command;
use crate::connect::{Target, connect};
use crate::local::input_file::InputFile;
use crate::output::advice::followed_by;
use crate::output::exit::Failure;
use crate::output::progress::counting;
use crate::output::render::{Output, note};
use roundtable_client::backup::TimeOff;
use roundtable_client::report::plural::counted;
use roundtable_net::future::spawn_blocking;

/// Import keys from a file or from a Redis server
#[derive(Debug, Args)]
#[command(after_help = r#"Examples:
  roundtable import users.jsonl
  echo '{"key":"a","value":"1","ttl_ms":60000}' | roundtable import -
  roundtable import redis://10.0.0.5:6379 --password-file redis.txt
  consul kv export | roundtable import -
  etcdctl get --prefix '' -w json | roundtable import -

Replaces keys with the same name, and leaves all other keys unchanged. Times to live count from the date of the export, so keys that have expired since are not imported. In a line without that date, they count from now. If a line of a file is invalid, nothing is written. If a line from a pipe is invalid, the lines before it are written. After an interruption, import again.

From a Redis or Valkey server, the command copies all databases, or the one in the address, and changes nothing there. Each key is copied atomically, but the copy is not a snapshot of all keys. Use rediss:// for TLS.

The command names each key that it leaves out, and then exits with 1. It also exits with 1 if the source says that it is incomplete, or has consumer groups or hash fields that expire."#)]
pub(crate) struct Import {
    #[arg(
        help = "JSON objects or an array of them, `-` for standard input, or redis://[USER@]HOST[:PORT][/DATABASE]"
    )]
    file: PathBuf,
    /// Keep keys that exist
    #[arg(long)]
    if_absent: bool,
    /// Don't subtract the time since the export from the keys' times to live
    #[arg(long)]
    ignore_time_off: bool,
    /// File with the Redis server's password
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// PEM file with the certificates to trust for rediss://; by default the system's certificates
    #[arg(long, value_name = "FILE")]
    cacert: Option<PathBuf>,
}

impl Command for Import {
    fn check(&self, _: &ArgMatches) -> Result<(), String> {
        match self.address()? {
            None if self.password_file.is_some() => {
                Err("--password-file needs an address: redis://HOST:PORT".to_owned())
            }
            None | Some(RedisAddress { has_tls: false, .. }) if self.cacert.is_some() => {
                Err("--cacert needs an address with TLS: rediss://HOST:PORT".to_owned())
            }
            _ => Ok(()),
        }
    }

    async fn run(self, target: &Target, output: Output) -> Result<(), Failure> {
        let session = connect(target).await?;
        let if_absent = self.if_absent;
        let timeout = target.timeout;
        let opened = spawn_blocking(move || self.open(timeout)).await.map_err(io::Error::from)?;
        let (queue, total) = opened.map_err(|why| Failure::other(format!("not imported: {why}")))?;
        let writer = ImportWriter::new(&session.client, if_absent, counting("imported", total));
        let ImportTally { written, kept, left_out, expired, lacking, incomplete, failure } =
            writer.write_all(queue).await;
        let keys = counted(written, "key");
        if let Some(mut failure) = failure {
            if !incomplete.is_empty() {
                let names = incomplete.iter().map(named).collect::<Vec<_>>().join(", ");
                let incomplete = format!("{names} may lack elements until you import again.");
                failure.message = followed_by(&failure.message, &incomplete);
            }
            return Err(failure.after(written, &format!("importing {keys}")));
        }
        let beside =
            if kept > 0 { format!(", kept {} that existed", counted(kept, "key")) } else { String::new() };
        output.answer(
            || format!("imported {keys}{beside}"),
            || json!({"imported": written, "kept": kept, "left_out": left_out, "expired": expired}),
        )?;
        if expired > 0 {
            let keys = counted(expired, "key");
            note(&format!(
                "left out {keys} that expired after the export. --ignore-time-off keeps such keys."
            ));
        }
        let lacking = lacking.into_iter().reduce(|all, why| format!("{all}; {why}"));
        let named = format!("left out {}, named above", counted(left_out, "key"));
        let message = match (left_out, lacking) {
            (0, None) => return Ok(()),
            (0, Some(why)) => format!("incomplete: {why}"),
            (_, None) => format!("{named}; all others are imported"),
            (_, Some(why)) => format!("{named}; also incomplete: {why}"),
        };
        Err(if written > 0 { Failure::other(message).partly() } else { Failure::other(message) })
    }
}

impl Import {
    fn address(&self) -> Result<Option<RedisAddress>, String> {
        self.file.to_str().map_or(Ok(None), RedisAddress::parse)
    }

    /// Checks the source, and starts to read it. Returns the number of its keys, if that is known.
    fn open(self, timeout: Duration) -> Result<(ImportQueue, Option<u64>), String> {
        let (total, queue) = if let Some(address) = self.address()? {
            let redis =
                RedisSource::open(&address, self.password_file.as_deref(), self.cacert.as_deref(), timeout)?;
            (Some(redis.keys()), ImportQueue::of(move |sink| redis.read(sink)))
        } else {
            let time_off = TimeOff::ignored_if(self.ignore_time_off);
            (check(&self.file, time_off)?, ImportQueue::of(move |sink| read(&self.file, time_off, sink)))
        };
        Ok((queue.map_err(|error| error.to_string())?, total))
    }
}

/// Checks all of a regular file, and counts its keys; `None` for a pipe.
fn check(path: &Path, time_off: TimeOff) -> Result<Option<u64>, String> {
    if path == Path::new("-") || path.metadata().is_ok_and(|it| !it.is_file() && !it.is_dir()) {
        return Ok(None);
    }
    let bar = counting("checked", None);
    read(path, time_off, &mut |found| {
        bar.inc(matches!(found, SourceItem::Write(write) if write.is_first()).into());
        Ok(())
    })?;
    Ok(Some(bar.position()))
}

fn read(path: &Path, time_off: TimeOff, sink: Sink<'_>) -> Result<(), String> {
    let (name, input) = if path == Path::new("-") {
        ("standard input".into(), InputFile::stdin())
    } else {
        (path.to_string_lossy(), InputFile::open(path))
    };
    super::json::read(&name, input.map_err(|error| format!("{name}: {error}"))?, time_off, sink)
}
