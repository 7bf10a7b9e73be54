//! Reads a user's input, and fails at its end if it is a file that has changed meanwhile.
//!
//! A file that is emptied or rewritten during a long upload ends early, or yields a mix of two contents, and no read
//! reports that. So if its size or time has changed when the end is reached, the same range is read again through the same
//! handle, and compared by its hash. A file that has only grown, such as a log, passes. So does one that was replaced by a
//! rename, because the handle still leads to the old file.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek as _, SeekFrom};
use std::path::Path;
use std::time::SystemTime;

use xxhash_rust::xxh3::Xxh3Default;

use crate::os;

/// Bytes that are read at once for the comparison.
const REREAD_BYTES: usize = 256 * 1024;

/// An open file, or standard input. Its reads block the thread.
pub(crate) struct InputFile {
    source: Box<dyn Read + Send>,
    /// `None`: it is a pipe or a device.
    check: Option<Box<ChangeCheck>>,
}

impl InputFile {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        if file.metadata().is_ok_and(|it| it.is_dir()) {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        let check = ChangeCheck::of(&file)?;
        Ok(Self { source: Box::new(file), check })
    }

    /// The rest of standard input, with what `std` has buffered of it.
    pub(crate) fn stdin() -> io::Result<Self> {
        Ok(Self { source: Box::new(io::stdin()), check: ChangeCheck::of(io::stdin())? })
    }

    /// The size of an ordinary file.
    pub(crate) fn length(&self) -> Option<u64> {
        self.check.as_ref().map(|check| check.known.length)
    }
}

impl Read for InputFile {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let count = self.source.read(bytes)?;
        if let Some(check) = &mut self.check {
            check.hash.update(&bytes[..count]);
            check.count += count as u64;
            if count == 0 && !bytes.is_empty() {
                check.at_end()?;
            }
        }
        Ok(count)
    }
}

/// What shows that a file was written to.
#[derive(PartialEq, Eq)]
struct Stamp {
    length: u64,
    modified: Option<SystemTime>,
}

impl Stamp {
    fn of(file: &File) -> io::Result<Self> {
        file.metadata().map(|it| Self { length: it.len(), modified: it.modified().ok() })
    }
}

/// What has been read of an ordinary file.
struct ChangeCheck {
    /// It shares its position with the handle that is read.
    file: File,
    /// The stamp at the opening, or at the last check.
    known: Stamp,
    count: u64,
    hash: Xxh3Default,
}

impl ChangeCheck {
    fn of(file: impl os::AsOpenFile) -> io::Result<Option<Box<Self>>> {
        if !os::is_ordinary(&file) {
            return Ok(None);
        }
        let file = os::duplicate(file)?;
        Ok(Some(Box::new(Self { known: Stamp::of(&file)?, file, count: 0, hash: Xxh3Default::new() })))
    }

    fn at_end(&mut self) -> io::Result<()> {
        let now = Stamp::of(&self.file)?;
        if now == self.known || now.length >= self.known.length && self.reads_the_same()? {
            self.known = now;
            return Ok(());
        }
        Err(io::Error::other("the file changed while it was being read; try again when it is complete"))
    }

    fn reads_the_same(&mut self) -> io::Result<bool> {
        // Standard input may have begun in the middle of its file.
        let Some(start) = self.file.stream_position()?.checked_sub(self.count) else { return Ok(false) };
        self.file.seek(SeekFrom::Start(start))?;
        let mut again = Xxh3Default::new();
        io::copy(&mut BufReader::with_capacity(REREAD_BYTES, (&self.file).take(self.count)), &mut again)?;
        Ok(again.digest128() == self.hash.digest128())
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, OpenOptions};
    use std::io::Write as _;

    use super::*;

    /// Reads four bytes of `0123456789`, lets `change` work on the file, and reads the rest.
    fn read_during(change: impl FnOnce(&Path)) -> io::Result<String> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("input");
        fs::write(&path, "0123456789").unwrap();
        // The clock of a file system may not tick during this test.
        OpenOptions::new().write(true).open(&path).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        let mut input = InputFile::open(&path).unwrap();
        assert_eq!(input.length(), Some(10));
        let mut text = String::new();
        input.by_ref().take(4).read_to_string(&mut text).unwrap();
        change(&path);
        input.read_to_string(&mut text).map(|_| text)
    }

    #[test]
    fn a_file_that_shrinks_or_is_rewritten_fails_at_its_end() {
        for content in ["", "0123", "012345", "abcdefghij", "abcdefghijklm", "x123456789"] {
            let error = read_during(|path| fs::write(path, content).unwrap()).expect_err(content);
            assert!(error.to_string().contains("changed while"), "{error}");
        }
    }

    #[test]
    fn a_file_that_keeps_the_bytes_that_were_read_is_whole() {
        let append = |path: &Path| OpenOptions::new().append(true).open(path)?.write_all(b"more");
        assert_eq!(read_during(|path| append(path).unwrap()).unwrap(), "0123456789more");
        assert_eq!(read_during(|path| fs::write(path, "0123456789").unwrap()).unwrap(), "0123456789");
        assert_eq!(read_during(|_| ()).unwrap(), "0123456789");
        let replace = |path: &Path| {
            fs::rename(path, path.with_extension("old")).unwrap();
            fs::write(path, "new").unwrap();
        };
        assert_eq!(read_during(replace).unwrap(), "0123456789");
    }
}
