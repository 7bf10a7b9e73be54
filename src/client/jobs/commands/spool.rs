//! The output of a command for each record, in a temporary file until all records have run.
//!
//! Results come in any order, and perhaps hours apart: nodes would give up a dataset that is written so slowly.

use std::io::{self, SeekFrom};

use tokio::fs::{self, File};
use tokio::io::{AsyncReadExt as _, AsyncSeekExt as _, AsyncWriteExt as _};

/// Outputs by the number of their record.
pub(in crate::jobs) struct Spool {
    file: File,
    /// For each record, the start and the length of its output in the file.
    places: Vec<(u64, usize)>,
    bytes: u64,
    max_bytes: u64,
}

impl Spool {
    /// An empty spool. Its file has no name, so the operating system deletes it when the process ends.
    pub(in crate::jobs) async fn create(max_bytes: u64) -> io::Result<Self> {
        let path = std::env::temp_dir().join(format!("roundtable-{:032x}", rand::random::<u128>()));
        let mut options = File::options();
        options.mode(0o600);
        let file = options.read(true).write(true).create_new(true).open(&path).await?;
        fs::remove_file(path).await?;
        Ok(Self { file, places: Vec::new(), bytes: 0, max_bytes })
    }

    /// Keeps the output of a record. Call this only before the first [`get`](Self::get).
    pub(super) async fn put(&mut self, number: usize, output: &[u8]) -> io::Result<()> {
        self.places.resize(self.places.len().max(number + 1), (0, 0));
        self.places[number] = (self.bytes, output.len());
        self.bytes += output.len() as u64;
        if self.bytes > self.max_bytes {
            return Err(io::Error::other(format!("it is longer than {} bytes", self.max_bytes)));
        }
        self.file.write_all(output).await?;
        self.file.flush().await
    }

    /// The output of a record, which is empty if it has failed; `None`: no later record has any.
    pub(in crate::jobs) async fn get(&mut self, number: usize) -> io::Result<Option<Vec<u8>>> {
        let Some(&(start, length)) = self.places.get(number) else { return Ok(None) };
        let mut output = vec![0; length];
        self.file.seek(SeekFrom::Start(start)).await?;
        self.file.read_exact(&mut output).await?;
        Ok(Some(output))
    }
}
