//! The file of one block: a header and the block's bytes.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use bytes::Bytes;

use crate::batch::dataset::MAX_BLOCK_BYTES;

/// A block file begins with these bytes, the checksum and the length: 32 bits each, little endian.
pub(super) const MAGIC: [u8; 4] = *b"RTB1";
pub(super) const HEADER_BYTES: usize = 12;

fn damaged(why: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

/// Opens a regular file, and refuses anything else.
fn open(path: &Path) -> io::Result<File> {
    if !fs::metadata(path)?.is_file() {
        return Err(damaged("it is not a regular file"));
    }
    crate::os::open(path)
}

pub(super) fn read_name(path: &Path) -> io::Result<Vec<u8>> {
    let mut name = Vec::new();
    open(path)?.read_to_end(&mut name)?;
    Ok(name)
}

/// Length and checksum from the header, if the file has this length.
pub(super) fn read_header(path: &Path) -> io::Result<(u32, u32)> {
    let mut file = open(path)?;
    let mut header = [0; HEADER_BYTES];
    file.read_exact(&mut header)?;
    let found = parse(&header)?;
    if file.metadata()?.len() != HEADER_BYTES as u64 + u64::from(found.0) {
        return Err(damaged("its length is wrong"));
    }
    Ok(found)
}

fn parse(header: &[u8; HEADER_BYTES]) -> io::Result<(u32, u32)> {
    let number = |at: usize| u32::from_le_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]]);
    let checksum = number(4);
    let length = number(8);
    if header[..4] != MAGIC || length as usize > MAX_BLOCK_BYTES {
        return Err(damaged("it has no valid header"));
    }
    Ok((length, checksum))
}

pub(super) fn read(path: &Path, known: (u32, u32)) -> io::Result<Bytes> {
    let mut file = open(path)?;
    let mut header = [0; HEADER_BYTES];
    file.read_exact(&mut header)?;
    let mut bytes = Vec::with_capacity(known.0 as usize + 1);
    file.take(u64::from(known.0) + 1).read_to_end(&mut bytes)?;
    if parse(&header)? != known || bytes.len() != known.0 as usize || crc32c::crc32c(&bytes) != known.1 {
        return Err(damaged("its checksum is wrong"));
    }
    Ok(bytes.into())
}
