//! Keeps a listing until it is of one moment: a small one in memory, and the rest of a large one in a temporary file.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};

use super::{Item, Listing, ScanError, Storage, Wanted};
use crate::handle::{Error, InternalClient};
use roundtable_core::codec;

/// The bytes of a listing that stay in memory.
const MEMORY_BYTES: usize = 32 * 1024 * 1024;

/// Why a listing of any size has failed.
#[derive(Debug, thiserror::Error)]
pub enum ListingError {
    /// The keys were not listed.
    #[error(transparent)]
    Scan(#[from] ScanError),
    /// The temporary file can't be written or read.
    #[error(transparent)]
    File(#[from] io::Error),
}

impl From<Error> for ListingError {
    fn from(error: Error) -> Self {
        Self::Scan(error.into())
    }
}

/// The place of one listing.
#[derive(Debug, Default)]
pub struct ListingSpool {
    bytes: usize,
    file: Option<File>,
}

/// A part of a listing.
#[derive(Debug)]
#[expect(unnameable_types, reason = "only a listing holds it")]
pub enum Block {
    InMemory(Vec<Item>),
    InFile { offset: u64, length: usize },
}

#[doc(hidden)]
impl InternalClient<'_> {
    /// Lists keys of all kinds at one moment, with no limit of size.
    pub async fn list_spooled(self, wanted: &Wanted) -> Result<Listing<ListingSpool>, ListingError> {
        self.of_all_kinds().internal().list_at_one_moment(wanted, ListingSpool::default).await
    }
}

impl ListingSpool {
    fn file(&mut self) -> io::Result<&mut File> {
        let file = self.file.take().map_or_else(tempfile::tempfile, Ok)?;
        Ok(self.file.insert(file))
    }
}

impl Storage for ListingSpool {
    type Block = Block;
    type Error = ListingError;

    fn keep(&mut self, items: Vec<Item>, bytes: usize) -> Result<Block, ListingError> {
        self.bytes += bytes;
        if self.bytes <= MEMORY_BYTES {
            return Ok(Block::InMemory(items));
        }
        let encoded = codec::encode(&items);
        let file = self.file()?;
        let offset = file.seek(SeekFrom::End(0))?;
        file.write_all(&encoded)?;
        Ok(Block::InFile { offset, length: encoded.len() })
    }

    fn take(&mut self, block: Block) -> Result<Vec<Item>, ListingError> {
        let (offset, length) = match block {
            Block::InMemory(items) => return Ok(items),
            Block::InFile { offset, length } => (offset, length),
        };
        let mut encoded = vec![0; length];
        let file = self.file()?;
        file.seek(SeekFrom::Start(offset))?;
        file.read_exact(&mut encoded)?;
        Ok(codec::decode(&encoded).map_err(io::Error::other)?)
    }
}

#[cfg(test)]
#[test]
fn only_a_large_listing_needs_a_file() {
    let mut spool = ListingSpool::default();
    let items = |name: &str| vec![(name.into(), None)];
    let first = spool.keep(items("a"), MEMORY_BYTES).unwrap();
    assert!(spool.file.is_none());
    let [second, third] = ["b", "c"].map(|name| spool.keep(items(name), 1).unwrap());
    assert!(matches!(third, Block::InFile { .. }));
    assert_eq!([third, first, second].map(|block| spool.take(block).unwrap()), ["c", "a", "b"].map(items));
}
