//! The file of one block: a header and the block's bytes.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use bytes::Bytes;

use super::index::{Flaw, Header};
use roundtable_core::buffers;
use roundtable_core::dataset::MAX_BLOCK_BYTES;

/// A block file begins with these bytes, the checksum and the length: 32 bits each, little endian.
const MAGIC: [u8; 4] = *b"RTB1";
pub(super) const HEADER_BYTES: usize = 12;

fn damaged(why: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

/// What a failed read says about a block. Only contents that were read and are wrong prove damage.
pub(super) fn flaw_of(error: &io::Error) -> Flaw {
    match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => Flaw::Damaged,
        _ => Flaw::Unreadable,
    }
}

/// Opens a regular file, and refuses anything else, since opening a pipe could block forever.
pub(super) fn open(path: &Path) -> io::Result<File> {
    if !fs::metadata(path)?.is_file() {
        return Err(damaged("it is not a regular file"));
    }
    roundtable_core::os::open(path)
}

pub(super) fn encode(Header { length, checksum }: Header) -> [u8; HEADER_BYTES] {
    let mut header = [0; HEADER_BYTES];
    header[..4].copy_from_slice(&MAGIC);
    header[4..8].copy_from_slice(&checksum.to_le_bytes());
    header[8..].copy_from_slice(&length.to_le_bytes());
    header
}

/// Opens a block whose file has the length that its header gives.
pub(super) fn open_block(path: &Path) -> io::Result<(Header, File)> {
    let mut file = open(path)?;
    let mut bytes = [0; HEADER_BYTES];
    file.read_exact(&mut bytes)?;
    let number = |at: usize| u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]]);
    let header = Header { checksum: number(4), length: number(8) };
    if bytes[..4] != MAGIC || header.length as usize > MAX_BLOCK_BYTES {
        return Err(damaged("it has no valid header"));
    }
    if file.metadata()?.len() != HEADER_BYTES as u64 + u64::from(header.length) {
        return Err(damaged("its length is wrong"));
    }
    Ok((header, file))
}

/// Reads a block, and checks it against its header and against the header that it is `known` to have.
pub(super) fn read(path: &Path, known: Option<Header>) -> io::Result<(Header, Bytes)> {
    let (header, file) = open_block(path)?;
    let mut bytes = buffers::take(header.length as usize);
    file.take(header.length.into()).read_to_end(&mut bytes)?;
    if Header::of(&bytes) != header || known.is_some_and(|known| known != header) {
        return Err(damaged("its checksum is wrong"));
    }
    Ok((header, buffers::share(bytes)))
}
