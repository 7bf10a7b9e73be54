//! `watch -- COMMAND`: gives a command the present state after each change.
//!
//! **Guarantee.** The last run sees the last state. Changes during a run cause one more.
//!
//! **Method.** The watch keeps the one key's entry, or only the names of the keys with a prefix. Those are exported for each
//! run, so their values need no memory. An export may have a key of which the watch hasn't heard yet. If that key is
//! deleted at once, the watch may never hear of it. So another run follows such an export, also without news.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::Write as _;
use std::time::Duration;

use tokio::sync::Notify;

use super::file::KeptFile;
use super::{Steps, Watched};
use crate::commands::admin::import_export::{export_to_file, whole};
use crate::connect::Session;
use crate::output::entry::readable;
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note, printable};
use crate::output::spool::{spool, unwritten};
use crate::supervisor::{HookRun, HookRuns, run_hook};
use roundtable_client::Client;
use roundtable_client::internal::AnyChange;
use roundtable_core::backoff::Backoff;
use roundtable_state_machine::collection::AnyEntry;

/// Pause before the input of a run is written again: after a failure, or if the watch is behind it.
const RETRY: Duration = Duration::from_secs(1);
/// The pauses after a failure that is no outage, such as a full disk. Each try may download everything again.
const LOCAL_BACKOFF: Backoff = Backoff::new(RETRY, Duration::from_secs(60));

/// What the watch has told so far.
#[derive(Default)]
struct Seen {
    /// Without `--prefix`: the key, unless it is missing.
    entry: Option<AnyEntry>,
    /// With `--prefix`: the keys.
    names: BTreeSet<Vec<u8>>,
    /// Whether the first list is complete.
    is_listed: bool,
    /// The number of changes so far.
    changes: u64,
    /// How many of them the last input has.
    written: u64,
    /// Whether the last export had a key that was not among the names.
    is_behind: bool,
}

/// What the watch tells the runs.
#[derive(Default)]
struct News {
    seen: RefCell<Seen>,
    changed: Notify,
}

/// The inputs of the runs.
struct Inputs<'a> {
    watch: &'a Watched,
    /// With `--output`: where the key's value goes instead.
    file: Option<&'a KeptFile>,
    news: &'a News,
    client: &'a Client,
}

pub(super) async fn run(
    watch: &Watched,
    file: Option<&KeptFile>,
    session: &Session,
    output: Output,
) -> Result<(), Failure> {
    let news = News::default();
    let mut steps = Steps::new(watch, session);
    let follow = async {
        loop {
            for change in steps.next().await? {
                news.seen.borrow_mut().apply(change.into(), watch.prefix);
                news.changed.notify_one();
            }
        }
    };
    run_hook(watch.hook(), output, follow, Inputs { watch, file, news: &news, client: &session.client }).await
}

impl News {
    /// An input begins, which has all changes so far.
    fn begin(&self) {
        let mut seen = self.seen.borrow_mut();
        seen.written = seen.changes;
        seen.is_behind = false;
    }

    /// The input has this key.
    fn note_key(&self, name: &[u8]) {
        let mut seen = self.seen.borrow_mut();
        seen.is_behind |= !seen.names.contains(name);
    }
}

impl HookRuns for Inputs<'_> {
    async fn changed(&mut self) {
        while !self.news.seen.borrow().is_due() {
            self.news.changed.notified().await;
        }
    }

    /// Waits for a change, and then until the whole input is written.
    async fn next(&mut self) -> Option<HookRun> {
        loop {
            let is_behind = self.news.seen.borrow().is_behind;
            if is_behind {
                drop(tokio::time::timeout(RETRY, self.changed()).await);
            } else {
                self.changed().await;
            }
            if let Some(run) = patiently(async || self.prepare().await).await {
                return Some(run);
            }
        }
    }

    fn repeat(&mut self, failed: HookRun) -> Option<HookRun> {
        (!self.news.seen.borrow().is_behind).then_some(failed)
    }
}

/// Prepares the input of a run until that succeeds, and says each new reason why it doesn't.
pub(super) async fn patiently<T>(mut prepare: impl AsyncFnMut() -> Result<T, Failure>) -> T {
    let mut said = String::new();
    let mut backoff = LOCAL_BACKOFF;
    loop {
        let failure = match prepare().await {
            Ok(prepared) => return prepared,
            Err(failure) => failure,
        };
        let pause = if failure.code == Code::Failed { backoff.advance() } else { RETRY };
        if failure.message != said {
            note(&format!(
                "roundtable: the new content is not ready, so the watch tries again: {}",
                failure.text()
            ));
            said = failure.message;
        }
        tokio::time::sleep(pause).await;
    }
}

impl Inputs<'_> {
    /// `None`: the key of a file is missing.
    async fn prepare(&self) -> Result<Option<HookRun>, Failure> {
        self.news.begin();
        let cause = format!("`{}`", printable(&self.watch.key));
        if self.watch.prefix {
            let file = export_to_file(self.client, &self.watch.key, |name| self.news.note_key(name)).await?;
            let variables = vec![("ROUNDTABLE_ATOMIC", "1".to_owned())];
            return Ok(Some(HookRun { cause, variables, input: Some(file) }));
        }
        let entry = self.entry().await?;
        let version = entry.as_ref().map_or_default(|entry| entry.version.to_string());
        let input = match (self.file, entry) {
            (Some(file), Some(entry)) => {
                let mut new = file.begin().await?;
                new.write(&readable(&entry)).await?;
                new.finish().await?;
                file.report(entry.version);
                None
            }
            (Some(file), None) => {
                file.report_missing(&cause);
                return Ok(None);
            }
            (None, entry) => {
                let mut input = spool()?;
                input
                    .write_all(&entry.as_ref().map_or_default(readable))
                    .map_err(|error| unwritten(&error))?;
                Some(input)
            }
        };
        Ok(Some(HookRun { cause, variables: vec![("ROUNDTABLE_KEY_VERSION", version)], input }))
    }

    /// The one key, with all its elements.
    async fn entry(&self) -> Result<Option<AnyEntry>, Failure> {
        let Some(entry) = self.news.seen.borrow().entry.clone() else { return Ok(None) };
        whole(self.client, &self.watch.key, entry).await
    }
}

impl Seen {
    fn apply(&mut self, change: AnyChange, is_prefix: bool) {
        match change {
            AnyChange::Put { key, .. } if is_prefix => drop(self.names.insert(key)),
            AnyChange::Put { entry, .. } => self.entry = Some(entry),
            AnyChange::Deleted { key, .. } => {
                self.names.remove(&key);
                self.entry = None;
            }
            AnyChange::Listed => self.is_listed = true,
        }
        self.changes += 1;
    }

    fn is_due(&self) -> bool {
        self.is_listed && self.changes > self.written
    }
}

#[cfg(test)]
mod tests {
    use std::io::Seek as _;

    use super::*;
    use roundtable_client::internal::testing::Net;

    fn prefix() -> Watched {
        Watched {
            key: b"a/".to_vec(),
            prefix: true,
            most: 0,
            reconnects: true,
            retries: true,
            command: Vec::new(),
        }
    }

    /// The number of keys of the next run, and its `ROUNDTABLE_ATOMIC`.
    async fn next(inputs: &mut Inputs<'_>) -> Option<(usize, String)> {
        let mut run = tokio::time::timeout(600 * RETRY, inputs.next()).await.ok()??;
        let mut input = run.input.unwrap();
        input.rewind().unwrap();
        let keys = std::io::read_to_string(input).unwrap().lines().count();
        Some((keys, run.variables.remove(0).1))
    }

    fn atomic(keys: usize) -> (usize, String) {
        (keys, "1".to_owned())
    }

    #[tokio::test(start_paused = true)]
    async fn a_run_gets_a_key_of_which_the_watch_never_hears_and_another_follows() {
        let (client, watch, news) = (Net::new().client(), prefix(), News::default());
        let mut inputs = Inputs { watch: &watch, file: None, news: &news, client: &client };
        client.put("a/1", "brief").await.unwrap();
        assert_eq!(next(&mut inputs).await, None, "the first list is not complete");
        news.seen.borrow_mut().apply(AnyChange::Listed, true);
        assert_eq!(next(&mut inputs).await, Some(atomic(1)));
        client.delete("a/1").await.unwrap();
        assert_eq!([next(&mut inputs).await, next(&mut inputs).await], [Some(atomic(0)), None]);
    }
}
