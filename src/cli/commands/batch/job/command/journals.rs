//! Where the journals of jobs are kept.
//!
//! A journal's name begins with checksums of the command's name, the input, the swarm's name and the current directory.
//! So `--resume` finds it whatever the output is. A run without `--resume` begins a file of its own, and so destroys
//! no results.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use crate::local::state;
use crate::os;
use crate::output::advice::quoted;
use crate::output::exit::{Code, Failure};
use crate::output::render::{Output, note};
use roundtable_client::jobs::Journal;
use roundtable_core::private;
use roundtable_net::future::spawn_blocking;

/// Most journals of a user's unfinished jobs.
const MAX_JOURNALS: usize = 100;
const SUFFIX: &str = ".journal";

/// The journals of one command with one input.
pub(super) struct Journals {
    subject: String,
    location: JournalLocation,
}

enum JournalLocation {
    /// The user has named the file.
    File(PathBuf),
    Directory {
        path: PathBuf,
        prefix: String,
    },
}

impl Journals {
    pub(super) fn new(file: Option<PathBuf>, swarm: &str, subject: String) -> Result<Self, Failure> {
        if let Some(file) = file {
            return Ok(Self { subject, location: JournalLocation::File(file) });
        }
        let here = std::env::current_dir().unwrap_or_default();
        let here =
            crc32c::crc32c_append(crc32c::crc32c(swarm.as_bytes()), here.as_os_str().as_encoded_bytes());
        let path = directory()
            .ok_or_else(|| Failure::other("not run: no directory takes the journal; give --journal"))?;
        Ok(Self {
            location: JournalLocation::Directory { path, prefix: format!("{subject}{here:08x}") },
            subject,
        })
    }

    /// Begins a new journal.
    pub(super) fn create(&self, output: Output) -> Result<(Journal, PathBuf), Failure> {
        let path = match &self.location {
            JournalLocation::File(file) => file.clone(),
            JournalLocation::Directory { path, prefix } => {
                for old in make_room(path) {
                    let old = old.display();
                    note(&format!(
                        "deleted {old}, the results of an old unfinished job: only {MAX_JOURNALS} are kept"
                    ));
                }
                path.join(format!("{prefix}-{:08x}{SUFFIX}", rand::random::<u32>()))
            }
        };
        // Otherwise a power cut could lose the name of a journal whose results are synced.
        let created = Journal::create(&path, &self.subject);
        let journal =
            created.and_then(|journal| os::sync_name(&path).map(|()| journal)).map_err(|error| {
                let or = if error.kind() == io::ErrorKind::AlreadyExists { "give --resume, or " } else { "" };
                Failure::other(format!(
                    "not run: the journal {}: {error}; {or}name another with --journal",
                    path.display()
                ))
            })?;
        self.mention_longer(&path, output);
        Ok((journal, path))
    }

    /// Opens the newest journal.
    pub(super) async fn resume(&self, output: Output) -> Result<(Journal, PathBuf), Failure> {
        let none = "not resumed: no unfinished job in this directory has this command and this input; to run all \
                    records, leave out --resume";
        let path = self.all().into_iter().next().ok_or_else(|| Failure::new(Code::Conflict, none))?;
        let file = path.clone();
        let subject = self.subject.clone();
        let opened = async { spawn_blocking(move || Journal::resume(&file, &subject)).await? }.await;
        let failure =
            |error| Failure::new(Code::Conflict, format!("not resumed: {}: {error}", path.display()));
        let journal = opened.map_err(failure)?;
        self.mention_longer(&path, output);
        Ok((journal, path))
    }

    /// Deletes the journal of a job that has succeeded, and those of its earlier runs.
    pub(super) fn remove(&self, own: &Path) {
        for path in self.all().iter().filter(|path| *path == own || is_idle(path)) {
            // A journal that stays costs only space.
            drop(fs::remove_file(path));
        }
    }

    /// The user may have forgotten `--resume`.
    fn mention_longer(&self, own: &Path, output: Output) {
        let length = |path: &Path| path.metadata().map_or(0, |file| file.len());
        // The first lines of two journals may differ by some digits.
        let is_longer = |path: &PathBuf| length(path) > length(own) + 40 && is_idle(path);
        let longest = self.all().into_iter().filter(is_longer).max_by_key(|path| length(path));
        if let Some(path) = longest.filter(|_| !output.json()) {
            note(&format!(
                "an earlier run of this job got further: `--resume --journal {}` continues it",
                quoted(&path.to_string_lossy())
            ));
        }
    }

    fn all(&self) -> Vec<PathBuf> {
        match &self.location {
            JournalLocation::File(file) => vec![file.clone()],
            JournalLocation::Directory { path, prefix } => newest_first(path, prefix),
        }
    }
}

/// The user's directory of journals. Without a home that can be written, it is a temporary one.
fn directory() -> Option<PathBuf> {
    let user = os::user();
    let temporary = std::env::temp_dir().join(format!("roundtable-jobs-{}", user.unwrap_or_default()));
    state::directory().map(|path| path.join("jobs")).into_iter().chain([temporary]).find(|path| {
        private::make_directory(path).is_ok()
            && path.symlink_metadata().is_ok_and(|found| os::owner(&found) == user)
            && os::may_write(path)
    })
}

/// Deletes journals until a new one fits, and returns them. The shortest of the older half go first, so that a job that
/// keeps failing doesn't push out the results of another.
fn make_room(directory: &Path) -> Vec<PathBuf> {
    let mut older: Vec<_> = newest_first(directory, "").into_iter().skip(MAX_JOURNALS / 2).collect();
    older.sort_by_cached_key(|path| std::cmp::Reverse(path.metadata().map_or(0, |file| file.len())));
    let surplus = older.into_iter().skip(MAX_JOURNALS / 2 - 1);
    surplus.filter(|path| is_idle(path) && fs::remove_file(path).is_ok()).collect()
}

fn newest_first(directory: &Path, prefix: &str) -> Vec<PathBuf> {
    let is_wanted = |name: &str| name.starts_with(prefix) && is_generated(name);
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let mut paths: Vec<_> =
        entries.filter(|it| it.file_name().to_str().is_some_and(is_wanted)).map(|it| it.path()).collect();
    paths.sort_by_cached_key(|path| std::cmp::Reverse(path.metadata().and_then(|it| it.modified()).ok()));
    paths
}

/// Whether a job has chosen this name. The user may keep a journal of `--journal` in the same directory.
fn is_generated(name: &str) -> bool {
    let parts = name.strip_suffix(SUFFIX).and_then(|name| name.split_once('-'));
    parts.is_some_and(|(prefix, run)| state::is_hex(prefix, 32) && state::is_hex(run, 8))
}

/// Whether a job has begun a journal, and no longer runs.
fn is_idle(path: &Path) -> bool {
    File::open(path)
        .is_ok_and(|file| file.metadata().is_ok_and(|it| it.len() > 0) && file.try_lock_shared().is_ok())
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    #[test]
    fn only_old_and_short_journals_go_and_none_of_a_running_job() {
        let directory = tempfile::tempdir().unwrap();
        let path = |number: usize| directory.path().join(format!("{number:032x}-00000000{SUFFIX}"));
        let written_at = |number: usize| {
            let file = File::options().write(true).open(path(number)).unwrap();
            file.set_modified(UNIX_EPOCH + Duration::from_secs(number as u64)).unwrap();
        };
        let _running = Journal::create(&path(0), "it").unwrap();
        // That of the running job is the oldest and the shortest.
        for number in 1..=MAX_JOURNALS {
            fs::write(path(number), "results".repeat(if number == 1 { 200 } else { 100 })).unwrap();
        }
        (0..=MAX_JOURNALS).for_each(written_at);
        assert_eq!(make_room(directory.path()), [path(2)]);
        assert_eq!(newest_first(directory.path(), "").len(), MAX_JOURNALS);
    }
}
