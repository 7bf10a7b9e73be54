//! Saves a text in the form in which it came.

use std::borrow::Cow;
use std::io::{self, Write as _};

use flate2::Compression;
use flate2::write::GzEncoder;

use super::Encoding;

/// Encodes a text piece by piece. The default changes nothing.
#[derive(Debug, Default)]
pub struct Encoder {
    encoding: Encoding,
    /// The byte order mark, until it is written.
    mark: &'static [u8],
    packer: Option<GzEncoder<Vec<u8>>>,
}

impl Encoder {
    /// An encoder that also compresses with gzip if `is_packed`.
    pub fn new(encoding: Encoding, is_packed: bool) -> Self {
        let packer = is_packed.then(|| GzEncoder::new(Vec::new(), Compression::default()));
        Self { encoding, mark: encoding.mark(), packer }
    }

    /// The bytes for the next piece, which has whole characters.
    ///
    /// # Errors
    /// If the text must be converted and is not UTF-8, or the code page lacks one of its characters.
    pub fn encode<'a>(&mut self, text: &'a [u8]) -> io::Result<Cow<'a, [u8]>> {
        let utf8 = || str::from_utf8(text).map_err(io::Error::other);
        let wide = |unit: fn(u16) -> [u8; 2]| {
            io::Result::Ok(Cow::Owned(utf8()?.encode_utf16().flat_map(unit).collect()))
        };
        let mut bytes = match self.encoding {
            Encoding::Plain | Encoding::Marked => Cow::Borrowed(text),
            Encoding::Utf16Le => wide(u16::to_le_bytes)?,
            Encoding::Utf16Be => wide(u16::to_be_bytes)?,
            Encoding::CodePage(page) => match page.encode(utf8()?) {
                (bytes, _, false) => bytes,
                _ => {
                    return Err(io::Error::other(format!(
                        "the result has a character that {} lacks",
                        page.name()
                    )));
                }
            },
        };
        if !self.mark.is_empty() {
            bytes = Cow::Owned([std::mem::take(&mut self.mark), &bytes].concat());
        }
        let Some(packer) = &mut self.packer else { return Ok(bytes) };
        packer.write_all(&bytes)?;
        Ok(Cow::Owned(std::mem::take(packer.get_mut())))
    }

    /// The last bytes.
    ///
    /// # Errors
    /// If gzip fails.
    pub fn finish(self) -> io::Result<Vec<u8>> {
        self.packer.map_or(Ok(Vec::new()), GzEncoder::finish)
    }
}
