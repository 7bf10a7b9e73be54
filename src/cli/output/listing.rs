//! Keeps a listing until it is of one moment: a small one in memory, and the rest of a large one in a temporary file.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};

use super::exit::Failure;
use super::spool::{spool, unwritten};
use roundtable_client::internal::{Item, Storage};
use roundtable_core::codec;

/// The bytes of a listing that stay in memory.
const MEMORY_BYTES: usize = 32 * 1024 * 1024;

/// The place of one listing.
#[derive(Debug, Default)]
pub(crate) struct ListingSpool {
    bytes: usize,
    file: Option<File>,
}

/// A part of a listing.
#[derive(Debug)]
pub(crate) enum Block {
    InMemory(Vec<Item>),
    InFile { offset: u64, length: usize },
}

impl ListingSpool {
    fn file(&mut self) -> Result<&mut File, Failure> {
        let file = self.file.take().map_or_else(spool, Ok)?;
        Ok(self.file.insert(file))
    }
}

impl Storage for ListingSpool {
    type Block = Block;
    type Error = Failure;

    fn keep(&mut self, items: Vec<Item>, bytes: usize) -> Result<Block, Failure> {
        self.bytes += bytes;
        if self.bytes <= MEMORY_BYTES {
            return Ok(Block::InMemory(items));
        }
        let encoded = codec::encode(&items);
        let file = self.file()?;
        let written =
            file.seek(SeekFrom::End(0)).and_then(|offset| file.write_all(&encoded).map(|()| offset));
        Ok(Block::InFile { offset: written.map_err(|error| unwritten(&error))?, length: encoded.len() })
    }

    fn take(&mut self, block: Block) -> Result<Vec<Item>, Failure> {
        let (offset, length) = match block {
            Block::InMemory(items) => return Ok(items),
            Block::InFile { offset, length } => (offset, length),
        };
        let mut encoded = vec![0; length];
        let file = self.file()?;
        let read = file.seek(SeekFrom::Start(offset)).and_then(|_| file.read_exact(&mut encoded));
        read.and_then(|()| codec::decode(&encoded).map_err(io::Error::other)).map_err(|error| {
            Failure::other(format!("cannot read the listing from its temporary file: {error}"))
        })
    }
}

/// Adds the way out to the failure of a listing of one moment.
pub(crate) fn naming_live(mut failure: Failure) -> Failure {
    let cause = failure.message.replace("nothing was changed", "nothing was printed");
    let advice = "With --live, keys are printed as they arrive, but not as of one moment.";
    failure.message = format!("{}. {advice}", cause.trim_end_matches('.'));
    failure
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
