//! Saves the replicas that a recovery has replaced, as backup files in the data directory.
//!
//! The node can't tell which of their writes the recovered partition lacks, so it keeps all. The batch that deletes a
//! replica waits until its file is on the disk.

use std::io;
use std::path::{Path, PathBuf};

use tokio::fs::{self, File};
use tokio::task::JoinSet;

use roundtable_client::backup::{Header, write_copies};
use roundtable_client::report::units;
use roundtable_core::os;
use roundtable_net::future::{boxed, spawn_blocking};
use roundtable_state_machine::LocalCopy;

#[derive(Debug, Default)]
pub(super) struct SupersededCopies {
    waiting: Vec<LocalCopy>,
    /// At most one file at a time.
    writing: JoinSet<io::Result<()>>,
}

impl SupersededCopies {
    pub(super) fn add(&mut self, copy: LocalCopy) {
        self.waiting.push(copy);
    }

    /// Whether all copies are on the disk.
    pub(super) fn are_saved(&self) -> bool {
        self.waiting.is_empty() && self.writing.is_empty()
    }

    /// Starts to write the waiting copies into one file, unless another is being written.
    pub(super) fn start(&mut self, dir: &Path, header: impl FnOnce() -> Header) {
        if !self.waiting.is_empty() && self.writing.is_empty() {
            self.writing.spawn(boxed(save(dir.to_owned(), header(), std::mem::take(&mut self.waiting))));
        }
    }

    /// Waits for the file that is being written, if any.
    pub(super) async fn next_saved(&mut self) -> Option<io::Result<()>> {
        let saved = self.writing.join_next().await?.map_err(io::Error::other).flatten();
        Some(saved.map_err(|error| {
            io::Error::other(format!(
                "replicas that a recovery has replaced can't be set aside, and stay as they are: {error}"
            ))
        }))
    }
}

async fn save(dir: PathBuf, header: Header, copies: Vec<LocalCopy>) -> io::Result<()> {
    let mut numbers: Vec<_> = copies.iter().map(|copy| copy.number).collect();
    numbers.sort_unstable();
    let unfinished = dir.join("before-recovery.tmp");
    let create =
        |path: &Path| os::PATIENCE.retry(path, || os::private_file().create(true).truncate(true).open(path));
    let (file, unfinished) = spawn_blocking(move || (create(&unfinished), unfinished)).await?;
    let mut file = File::from_std(file?);
    write_copies(&mut file, &header, copies).await?;
    file.sync_all().await?;
    let mut path = PathBuf::new();
    for number in 1_u64.. {
        path = dir.join(format!("before-recovery-{number}.rtb"));
        if !fs::try_exists(&path).await? {
            break;
        }
    }
    let commit = move || os::rename(&unfinished, &path).and_then(|()| os::sync_dir(&dir)).map(|()| path);
    let path = spawn_blocking(commit).await??;
    tracing::warn!(
        "partitions {} were recovered from other copies, so this node gives up its own, which may have newer \
         writes. They are set aside in {}. Read that file with `roundtable export --from FILE`, and delete it \
         when you don't need it.",
        units::ranges(&numbers),
        path.display()
    );
    Ok(())
}
