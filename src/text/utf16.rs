//! Reads UTF-16 as UTF-8.

use std::io::{self, Cursor, Read};

use super::{Encoding, READ_BYTES, invalid};

/// High surrogates: the first code unit of a character that has two.
const HIGH_SURROGATES: std::ops::Range<u16> = 0xd800..0xdc00;

pub(super) struct Utf16<R> {
    source: R,
    unit: fn([u8; 2]) -> u16,
    /// The beginning of a character whose end is not read yet.
    waiting: Vec<u8>,
    decoded: Cursor<String>,
}

impl<R: Read> Utf16<R> {
    pub(super) fn new(source: R, unit: fn([u8; 2]) -> u16) -> Self {
        Self { source, unit, waiting: Vec::new(), decoded: Cursor::default() }
    }
}

impl<R: Read> Read for Utf16<R> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let damaged = || invalid("the UTF-16 text is damaged or cut short");
        loop {
            let count = self.decoded.read(bytes)?;
            if count > 0 || bytes.is_empty() {
                return Ok(count);
            }
            let mut more = [0; READ_BYTES];
            match self.source.read(&mut more)? {
                0 if self.waiting.is_empty() => return Ok(0),
                0 => return Err(damaged()),
                count => self.waiting.extend_from_slice(&more[..count]),
            }
            let mut units: Vec<u16> = self.waiting.as_chunks().0.iter().copied().map(self.unit).collect();
            units.pop_if(|last| HIGH_SURROGATES.contains(last));
            self.waiting.drain(..2 * units.len());
            self.decoded = Cursor::new(String::from_utf16(&units).map_err(|_| damaged())?);
        }
    }
}

/// Recognises UTF-16 without a byte order mark: it has a line end, no NUL, and mostly Latin characters.
pub(super) fn without_mark(head: &[u8]) -> Option<Encoding> {
    let (units, _) = head.as_chunks::<2>();
    let is = |line_end: [u8; 2], high: usize| {
        let latin = units.iter().filter(|unit| unit[high] == 0).count();
        units.contains(&line_end) && !units.contains(&[0, 0]) && 2 * latin > units.len()
    };
    if is(*b"\n\0", 1) { Some(Encoding::Utf16Le) } else { is(*b"\0\n", 0).then_some(Encoding::Utf16Be) }
}
