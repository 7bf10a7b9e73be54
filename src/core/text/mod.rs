//! Text as people's applications save it: with a byte order mark, as UTF-16, compressed, with the line ends of Windows.
//!
//! Everything that reads a user's text reads it through a [`Reader`], and so gets the same bytes for all these forms.
//! Text in a code page passes unchanged: its line ends, separators and digits are those of ASCII. A caller that knows
//! or guesses the code page adds a `TextDecoder`.

mod decoder;
mod encoder;
mod encoding;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::path::Path;

use flate2::read::MultiGzDecoder;

pub use decoder::TextDecoder;
pub use encoder::Encoder;
pub use encoding::guess;
pub use encoding::{CodePage, Encoding};

/// Bytes read at once.
const READ_BYTES: usize = 8 * 1024;
/// The number of first bytes that show the encoding or compression of a text.
const MARK_BYTES: usize = 4;
const GZIP: &[u8] = b"\x1f\x8b\x08";
/// The first bytes of files that users may take for text, and what to do with them.
const NO_TEXT: [(&[u8], &str); 7] = [
    (b"PK\x03\x04", "a workbook or a zip archive: save it as CSV, or unpack it"),
    (b"\xd0\xcf\x11\xe0", "a workbook or a document: save it as CSV or as text"),
    (b"\x28\xb5\x2f\xfd", "compressed with zstd: unpack it"),
    (b"\xfd7zX", "compressed with xz: unpack it"),
    (b"BZh91AY&SY", "compressed with bzip2: unpack it"),
    (b"\xff\xfe\0\0", "UTF-32: save it as UTF-8"),
    (b"\0\0\xfe\xff", "UTF-32: save it as UTF-8"),
];

const WITHOUT_MARK: &str = "this is not text, or it is UTF-16 without a byte order mark: save it as UTF-8";
/// The advice of callers that let the user name an encoding.
const OR_NAME_IT: &str = ", or give `--encoding utf-16le` or `--encoding utf-16be`";

/// Unpacks and decodes a text while it is read. Never waits for more than the line that it is asked for.
#[expect(missing_debug_implementations, reason = "its source has none")]
pub struct Reader<'a> {
    decoded: BufReader<Box<dyn Read + Send + 'a>>,
    encoding: Encoding,
    is_packed: bool,
}

impl<'a> Reader<'a> {
    /// Reads the first bytes, which tell the form.
    ///
    /// # Errors
    /// If the source fails, or is a kind of file that is no text.
    pub fn new(source: impl Read + Send + 'a) -> io::Result<Self> {
        Self::open(source, None, "")
    }

    /// As [`Reader::new`], for a text that is in the `named` form of UTF-16 unless it has a byte order mark.
    ///
    /// # Errors
    /// If the source fails, or is a kind of file that is not text.
    pub fn with_encoding(source: impl Read + Send + 'a, named: Option<Encoding>) -> io::Result<Self> {
        Self::open(source, named, OR_NAME_IT)
    }

    /// `advice` is appended to the error for UTF-16 without a byte order mark.
    fn open(source: impl Read + Send + 'a, named: Option<Encoding>, advice: &str) -> io::Result<Self> {
        let mut source: Box<dyn Read + Send + 'a> = Box::new(source);
        let mut head = first_bytes(&mut source)?;
        let is_packed = head.starts_with(GZIP);
        if is_packed {
            source = Box::new(Unpacked(MultiGzDecoder::new(Cursor::new(head).chain(source))));
            head = first_bytes(&mut source)?;
        }
        if let Some((_, what)) = NO_TEXT.iter().find(|(mark, _)| head.starts_with(mark)) {
            return Err(invalid(format!("this is {what}")));
        }
        let named = named.filter(|named| matches!(named, Encoding::Utf16Le | Encoding::Utf16Be));
        let encoding = match Encoding::of_mark(&head).or(named) {
            None if has_wide_line_end(&head) => return Err(invalid(format!("{WITHOUT_MARK}{advice}"))),
            encoding => encoding.unwrap_or_default(),
        };
        let head = head.strip_prefix(encoding.mark()).unwrap_or(&head).to_vec();
        let text = Cursor::new(head).chain(source);
        let decoded: Box<dyn Read + Send + 'a> = match encoding {
            Encoding::Utf16Le => Box::new(TextDecoder::new(text, encoding_rs::UTF_16LE)),
            Encoding::Utf16Be => Box::new(TextDecoder::new(text, encoding_rs::UTF_16BE)),
            _ => Box::new(text),
        };
        Ok(Self { decoded: BufReader::with_capacity(READ_BYTES, decoded), encoding, is_packed })
    }

    /// The encoding of the source: that of its byte order mark, or else the named form of UTF-16, or else the default.
    pub fn encoding(&self) -> Encoding {
        self.encoding
    }

    /// The length of the byte order mark, if the text is the rest of its source byte for byte.
    pub fn mark_bytes(&self) -> Option<usize> {
        let is_as_read = !self.is_packed && matches!(self.encoding, Encoding::Plain | Encoding::Marked);
        is_as_read.then_some(self.encoding.mark().len())
    }

    /// The next line, without its LF or CRLF; `None` at the end.
    ///
    /// # Errors
    /// If the source fails, or the line is not UTF-8 or has more than `limit` bytes.
    pub fn line(&mut self, limit: usize) -> io::Result<Option<String>> {
        let mut line = Vec::new();
        if (&mut self.decoded).take(limit as u64 + 2).read_until(b'\n', &mut line)? == 0 {
            return Ok(None);
        }
        line.pop_if(|end| *end == b'\n');
        line.pop_if(|end| *end == b'\r');
        if line.len() > limit {
            return Err(too_long(limit));
        }
        utf8(line).map(Some)
    }

    /// The rest of the text.
    ///
    /// # Errors
    /// If the source fails, or the text has more than `limit` bytes.
    pub fn bytes(self, limit: usize) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        if self.take(limit as u64 + 1).read_to_end(&mut bytes)? > limit {
            return Err(too_long(limit));
        }
        Ok(bytes)
    }
}

impl Read for Reader<'_> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.decoded.read(bytes)
    }
}

/// The text of a small file.
///
/// # Errors
/// If the file cannot be read, is not UTF-8 or UTF-16, or has more than `limit` bytes of text.
pub fn from_file(path: &Path, limit: usize) -> io::Result<String> {
    utf8(Reader::new(File::open(path)?)?.bytes(limit)?)
}

/// A secret or a ticket without the quotes around it, and without the spaces and line ends that a mail or `od` has put in.
pub fn unwrapped(text: &str) -> String {
    text.trim().trim_matches(['"', '\'', '`', '“', '”', '‘', '’']).split_whitespace().collect()
}

/// Reads the first line of a source, and leaves the rest for the caller.
///
/// # Errors
/// As [`Reader::line`].
pub fn first_line(source: &mut impl BufRead, limit: usize) -> io::Result<String> {
    let mut line = Vec::new();
    source.take(2 * limit as u64).read_until(b'\n', &mut line)?;
    if line.starts_with(Encoding::Utf16Le.mark()) && line.len() % 2 == 1 {
        // The second half of the line end.
        source.take(1).read_to_end(&mut line)?;
    }
    Ok(Reader::new(line.as_slice())?.line(limit)?.unwrap_or_default())
}

/// Converts a character to what an English keyboard types: Chinese and Japanese keyboards have wide letters, digits and
/// spaces, and word processors have dashes.
pub fn narrow(character: char) -> char {
    match character {
        '\u{ff01}'..='\u{ff5e}' => char::from_u32(u32::from(character) - 0xfee0).unwrap_or(character),
        '\u{2010}'..='\u{2015}' | '\u{2212}' | '\u{30fc}' | '\u{fe58}' | '\u{fe63}' => '-',
        '\u{3002}' => '.',
        _ if character.is_whitespace() => ' ',
        _ => character,
    }
}

/// Reads at least [`MARK_BYTES`], unless the text or a line ends before.
fn first_bytes(source: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut head = vec![0; READ_BYTES];
    let mut length = 0;
    while length < MARK_BYTES && !head[..length].contains(&b'\n') {
        match source.read(&mut head[length..]) {
            Ok(0) => break,
            Ok(count) => length += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    head.truncate(length);
    Ok(head)
}

/// Whether these bytes have a line end of UTF-16, and are no text in UTF-8 with a stray NUL.
fn has_wide_line_end(head: &[u8]) -> bool {
    let (units, _) = head.as_chunks::<2>();
    let is_utf8 = str::from_utf8(head).err().is_none_or(|error| error.error_len().is_none());
    let is_latin = |high: usize| 2 * units.iter().filter(|unit| unit[high] == 0).count() > units.len();
    let has = |line_end, high| units.contains(line_end) && (is_latin(high) || !is_utf8);
    (has(b"\n\0", 1) || has(b"\0\n", 0)) && !units.contains(&[0, 0])
}

/// A gzip decoder whose errors say that they come from gzip.
struct Unpacked<R>(MultiGzDecoder<R>);

impl<R: Read> Read for Unpacked<R> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.0.read(bytes).map_err(|error| match error.kind() {
            io::ErrorKind::InvalidInput | io::ErrorKind::UnexpectedEof => {
                invalid(format!("the gzip data is damaged or cut short ({error})"))
            }
            _ => error,
        })
    }
}

fn utf8(bytes: Vec<u8>) -> io::Result<String> {
    String::from_utf8(bytes).map_err(|_| invalid("this is neither UTF-8 nor UTF-16: save it as UTF-8"))
}

fn too_long(limit: usize) -> io::Error {
    io::Error::new(io::ErrorKind::FileTooLarge, format!("too long: more than {limit} bytes"))
}

fn invalid(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.into())
}
