//! The one way to write a file that a user has named.
//!
//! An ordinary file gets its content only when that is complete, and no signal has come. It keeps its links, owner, mode
//! and ACL. Standard output, a pipe or a device is written as it is.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use tokio::io::AsyncWriteExt as _;

use super::console_text::ConsoleText;
use super::signals::{self, interruptible};
use crate::os::places::STDOUT;
use crate::os::{self, is_at, sync_name, take_rights};
use crate::output::exit::Failure;
use roundtable_core::access::Secret;
use roundtable_core::os::{or_plain_sync, rename};
use roundtable_core::{private, text};
use roundtable_net::Ticket;
use roundtable_net::future::spawn_blocking;

/// Suffix of the file's name until the file is complete. The next writer deletes such a file, so no file of a user may
/// have this name.
const PARTIAL: &str = ".roundtable.partial";
/// Longest name of a file, in bytes.
pub(crate) const MAX_NAME_BYTES: usize = 255;
/// The longest file with a ticket, also in UTF-16.
pub(crate) const MAX_TICKET_BYTES: usize = 16 << 10;
/// Most links in a row, as in Linux.
const MAX_LINKS: usize = 40;

/// Who may read a file afterwards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Readers {
    AsBefore,
    /// Only this user. Hard links keep the old content, because others may have it open.
    Owner,
    /// As [`Self::Owner`], for a ticket. It replaces a write-protected ticket or secret, as those often have the mode 0400.
    OwnerOfTicket,
}

/// A file that is being written. Dropping it leaves an ordinary file as it was.
#[derive(Debug)]
pub(crate) struct UserFile {
    pub(crate) file: tokio::fs::File,
    path: PathBuf,
    /// Where the bytes wait. `None`: it is a stream.
    partial: Option<PathBuf>,
    /// The file whose rights and links stay.
    replaced: Option<File>,
    /// `Some` if it is a console that takes only text.
    console: Option<ConsoleText>,
}

impl UserFile {
    /// Waits for a reader if the file is a pipe.
    pub(crate) async fn create(path: &Path, readers: Readers) -> Result<Self, Failure> {
        let owned = path.to_owned();
        let opened = interruptible(async { spawn_blocking(move || Self::open(owned, readers)).await? });
        opened.await?.map_err(|error| unchanged(path, &error))
    }

    /// Writes a whole file.
    pub(crate) async fn save(path: &Path, readers: Readers, bytes: &[u8]) -> Result<(), Failure> {
        let mut file = Self::create(path, readers).await?;
        interruptible(file.write(bytes)).await??;
        file.finish().await
    }

    /// Fails if a file cannot be written, before any work is done for it. It opens no stream, whose reader would end.
    pub(crate) fn check(path: &Path) -> Result<(), Failure> {
        Self::check_for(path, Readers::Owner)
    }

    /// [`Self::check`] for a file with these readers.
    pub(crate) fn check_for(path: &Path, readers: Readers) -> Result<(), Failure> {
        let checked = if path.is_dir() || path.to_string_lossy().ends_with(std::path::is_separator) {
            Err(io::ErrorKind::IsADirectory.into())
        } else if is_stream(path) || is_stdout(path) {
            Ok(0)
        } else {
            // A full disk still takes an empty file.
            Self::open(path.into(), readers).and_then(|it| os::duplicate(&it.file)?.write(b"\n"))
        };
        checked.map(drop).map_err(|error| unchanged(path, &error))
    }

    fn open(path: PathBuf, readers: Readers) -> io::Result<Self> {
        let Some(path) = followed(&path).filter(|_| !is_stream(&path) && !is_stdout(&path)) else {
            let file = if is_stdout(&path) {
                os::duplicate(io::stdout())?
            } else {
                File::options().append(true).open(&path)?
            };
            if readers != Readers::AsBefore && os::is_ordinary(&file) {
                os::make_private(&file);
            }
            let console = os::is_console(&file).then(ConsoleText::default);
            return Ok(Self { file: file.into(), path, partial: None, replaced: None, console });
        };
        // A rename would replace a write-protected file too.
        let replaced = match File::options().write(true).open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            // A program that runs may be replaced, but not overwritten.
            Err(error) if error.kind() == io::ErrorKind::ExecutableFileBusy => {
                (readers == Readers::AsBefore).then_some(File::open(&path)?)
            }
            Err(_) if readers == Readers::OwnerOfTicket && holds_ticket(&path) => None,
            found => (readers == Readers::AsBefore).then_some(found?),
        };
        let created = create_partial(&path, readers != Readers::AsBefore || replaced.is_some());
        let (file, partial) = created.map_err(|error| match error.kind() {
            io::ErrorKind::PermissionDenied => io::Error::other(format!("{error} in its directory")),
            _ => error,
        })?;
        Ok(Self { file: file.into(), path, partial: Some(partial), replaced, console: None })
    }

    /// Whether it takes each write at once, and cannot be synced.
    pub(crate) fn is_stream(&self) -> bool {
        self.partial.is_none()
    }

    /// The path, after any links, that [`Self::finish`] replaces; `None` for a stream.
    pub(crate) fn destination(&self) -> Option<&Path> {
        self.partial.as_ref().map(|_| self.path.as_path())
    }

    pub(crate) async fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        let written = match &mut self.console {
            Some(console) => show(&console.next(bytes)).await,
            None => self.file.write_all(bytes).await,
        };
        written.map_err(|error| self.failure(&error))
    }

    /// As [`write`](Self::write), but without the copy that tokio makes for its thread.
    pub(crate) async fn write_block(&mut self, block: Bytes) -> Result<(), Failure> {
        if self.console.is_some() {
            return self.write(&block).await;
        }
        self.flush().await?;
        let mut file = os::duplicate(&self.file).map_err(|error| self.failure(&error))?;
        let written = spawn_blocking(move || file.write_all(&block)).await;
        written.map_err(io::Error::other).flatten().map_err(|error| self.failure(&error))
    }

    /// Waits until all that was written has reached the system.
    pub(crate) async fn flush(&mut self) -> Result<(), Failure> {
        self.file.flush().await.map_err(|error| self.failure(&error))
    }

    pub(crate) fn failure(&self, error: &io::Error) -> Failure {
        match error.kind() {
            kind @ io::ErrorKind::BrokenPipe if is_stdout(&self.path) => io::Error::from(kind).into(),
            _ if self.is_stream() => {
                Failure::other(format!("{}: {error}: the output is incomplete", self.path.display()))
            }
            _ => unchanged(&self.path, error),
        }
    }

    /// Syncs the content, and commits it unless a signal has come.
    pub(crate) async fn finish(mut self) -> Result<(), Failure> {
        interruptible(self.flush()).await??;
        if let Some(console) = self.console.take() {
            show(&console.end()).await.map_err(|error| self.failure(&error))?;
        }
        let Some(partial) = self.partial.clone() else { return Ok(()) };
        let new = self.file.try_clone().await.map_err(|error| self.failure(&error))?.into_std().await;
        // A new file could lose a link or a right of the old one.
        let kept = self.replaced.take().filter(|old| !take_rights(&new, old).unwrap_or(false));
        // This fails for a program that runs, before anything has changed.
        let kept = kept.map(|_| File::options().write(true).open(&self.path)).transpose();
        let kept = kept.map_err(|error| self.failure(&error))?;
        or_plain_sync(&new, self.file.sync_all().await).map_err(|error| self.failure(&error))?;
        signals::check()?;
        // Nothing is awaited from here on, so the commit cannot be cancelled halfway. While an old file is overwritten,
        // the new one is the only complete copy, and needs a name that no later writer deletes.
        let spare =
            kept.is_some().then(|| with_suffix(&self.path, &format!(".{:08x}", rand::random::<u32>())));
        let whole = spare.unwrap_or_else(|| self.path.clone());
        rename(&partial, &whole).map_err(|error| self.failure(&error))?;
        self.partial = None;
        let commit = || {
            sync_name(&whole)?;
            kept.map_or(Ok(()), |old| overwrite(&old, &new).and_then(|()| fs::remove_file(&whole)))
        };
        let path = self.path.display();
        let whole = whole.display();
        commit().map_err(|error| {
            Failure::other(format!("{path}: {error}: it may be incomplete; {whole} has the whole output"))
                .partly()
        })
    }
}

impl Drop for UserFile {
    fn drop(&mut self) {
        // If this fails, the next writer deletes the file.
        drop(self.partial.as_ref().map(fs::remove_file));
    }
}

/// Writes to a console through the standard stream, which converts the text.
async fn show(text: &str) -> io::Result<()> {
    let mut console = tokio::io::stdout();
    console.write_all(text.as_bytes()).await?;
    console.flush().await
}

fn holds_ticket(path: &Path) -> bool {
    let text = text::from_file(path, MAX_TICKET_BYTES);
    text.is_ok_and(|it| text::unwrapped(&it).parse::<Ticket>().is_ok() || it.parse::<Secret>().is_ok())
}

fn unchanged(path: &Path, error: &io::Error) -> Failure {
    Failure::other(format!("{}: {error}: the file was not changed", path.display())).caused_by(error)
}

pub(crate) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    path.with_file_name(format!(
        "{}{suffix}",
        &name[..name.floor_char_boundary(MAX_NAME_BYTES - suffix.len())]
    ))
}

/// A name for a copy of a file. It is hidden, so that a loop over the directory leaves it out.
pub(crate) fn hidden_beside(path: &Path, suffix: &str) -> PathBuf {
    let hidden = format!(".{}", path.file_name().unwrap_or_default().display());
    with_suffix(&path.with_file_name(hidden), suffix)
}

/// The file of an argument for which `-` means standard output.
pub(crate) fn or_stdout(path: &Path) -> &Path {
    if path.as_os_str() == "-" { STDOUT.as_ref() } else { path }
}

/// Whether a path leads to standard output.
pub(crate) fn is_stdout(path: &Path) -> bool {
    path == STDOUT || os::leads_to_stdout(path)
}

/// Whether a path is no ordinary file but a pipe, a device or an open file: its bytes pass only once.
pub(crate) fn is_stream(path: &Path) -> bool {
    followed(path).is_none() || fs::metadata(path).is_ok_and(|found| !found.is_file())
}

/// The path at the end of any links, which need not exist; `None`: it is an open file of a process, as `/dev/fd/3` is.
pub(crate) fn followed(path: &Path) -> Option<PathBuf> {
    let mut path = path.to_owned();
    for _ in 0..MAX_LINKS {
        if os::is_open_file(&path) {
            return None;
        }
        let Ok(target) = fs::read_link(&path) else { break };
        path = path.parent()?.join(target);
    }
    Some(path)
}

/// Copies a file over another. What makes that longer comes first, so that a full disk leaves it as it was.
fn overwrite(old: &File, new: &File) -> io::Result<()> {
    let before = old.metadata()?.len();
    let after = new.metadata()?.len();
    let copy = |mut old: &File, mut new: &File, from, bytes| {
        old.seek(SeekFrom::Start(new.seek(SeekFrom::Start(from))?))?;
        io::copy(&mut new.take(bytes), &mut old)
    };
    copy(old, new, before, after).inspect_err(|_| drop(old.set_len(before)))?;
    copy(old, new, 0, before)?;
    old.set_len(after)?;
    or_plain_sync(old, old.sync_all())
}

/// Creates the file in which the bytes for `path` wait, and returns its name too. It deletes the one that a killed writer
/// has left.
fn create_partial(path: &Path, is_private: bool) -> io::Result<(File, PathBuf)> {
    let create = |path: &Path| {
        let mut options = if is_private { private::file() } else { File::options() };
        options.read(true).write(true).create_new(true).open(path)
    };
    let partial = with_suffix(path, PARTIAL);
    loop {
        let (file, is_new) = match create(&partial) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                (os::open_unfollowed(&partial)?, false)
            }
            created => (created?, true),
        };
        match file.try_lock() {
            // Before it was locked, another process has renamed or deleted it.
            Ok(()) if !is_at(&file, &partial) => {}
            Ok(()) if is_new => return Ok((file, partial)),
            Ok(()) => fs::remove_file(&partial)?,
            Err(TryLockError::WouldBlock) => return Err(io::Error::other("another process writes to it")),
            // Some network file systems have no locks. There, a name of its own keeps each writer apart from the others.
            Err(TryLockError::Error(_)) => {
                drop(file);
                if is_new {
                    fs::remove_file(&partial)?;
                }
                let own = with_suffix(path, &format!(".{:08x}{PARTIAL}", rand::random::<u32>()));
                return Ok((create(&own)?, own));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_file_has_its_name_only_when_it_is_whole() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        let state = || (fs::read_dir(&directory).unwrap().count(), fs::read_to_string(path("file")).unwrap());
        fs::write(path("file"), "before").unwrap();
        fs::write(path("file.partial"), "a user's").unwrap();
        let are_writable = ["file", "new", "none/new"].map(|name| UserFile::check(&path(name)).is_ok());
        assert_eq!(are_writable, [true, true, false]);

        let mut failing = UserFile::create(&path("file"), Readers::AsBefore).await.unwrap();
        failing.write(b"half").await.unwrap();
        assert!(UserFile::check(&path("file")).unwrap_err().message.contains("another process"));
        drop(failing);
        assert_eq!(state(), (2, "before".to_owned()));

        fs::write(with_suffix(&path("file"), PARTIAL), "of a killed process, and readable by all").unwrap();
        UserFile::save(&path("file"), Readers::Owner, b"whole").await.unwrap();
        assert_eq!(state(), (2, "whole".to_owned()));
        assert!(os::is_private(&path("file")));
        assert_eq!(fs::read(path("file.partial")).unwrap(), b"a user's");
        UserFile::save(&path(&"é".repeat(127)), Readers::AsBefore, b"").await.unwrap();
    }
}
