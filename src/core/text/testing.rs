//! Text as other applications save it.

use std::io::{self, Read, Write as _};

use flate2::Compression;
use flate2::write::GzEncoder;

pub(super) fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    packed.write_all(bytes).expect("a vector takes it");
    packed.finish().expect("a vector takes it")
}

pub(super) fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(unit).collect()
}

/// A text in each encoding with a mark, and compressed.
pub fn saved(text: &str) -> Vec<Vec<u8>> {
    let marked = format!("\u{feff}{text}");
    let (little, big) = (utf16(&marked, u16::to_le_bytes), utf16(&marked, u16::to_be_bytes));
    let (first, second) = text.as_bytes().split_at(text.len() / 2);
    vec![text.into(), marked.into(), gzip(&little), little, big, [gzip(first), gzip(second)].concat()]
}

/// Returns at most so many bytes at once.
#[derive(Debug)]
pub struct Trickle<'a>(pub &'a [u8], pub usize);

impl Read for Trickle<'_> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        (&mut self.0).take(self.1 as u64).read(bytes)
    }
}
