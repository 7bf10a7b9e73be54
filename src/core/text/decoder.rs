//! Reads UTF-16 and code pages as UTF-8.

use std::io::{self, Cursor, Read};

use memchr::memchr_iter;

use super::{READ_BYTES, invalid};

/// Fails on what [`Encoder`](super::Encoder) would not write back byte for byte.
#[expect(missing_debug_implementations, reason = "the decoder of `encoding_rs` has none")]
pub struct TextDecoder<R> {
    source: R,
    has_ended: bool,
    state: encoding_rs::Decoder,
    decoded: Cursor<String>,
    /// In a code page: the bytes that are read but not yet compared with their characters, and their line.
    waiting: Vec<u8>,
    line: usize,
}

impl<R: Read> TextDecoder<R> {
    /// A reader that decodes `source` from `encoding` into UTF-8. It gives a byte order mark no special treatment.
    pub fn new(source: R, encoding: &'static encoding_rs::Encoding) -> Self {
        let state = encoding.new_decoder_without_bom_handling();
        Self { source, has_ended: false, state, decoded: Cursor::default(), waiting: Vec::new(), line: 1 }
    }

    fn decode(&mut self, bytes: &[u8]) -> io::Result<String> {
        let mut text = String::with_capacity(self.state.max_utf8_buffer_length(bytes.len()).unwrap_or(0));
        let (_, _, is_damaged) = self.state.decode_to_string(bytes, &mut text, self.has_ended);
        let encoding = self.state.encoding();
        if !encoding.is_ascii_compatible() {
            return if is_damaged {
                Err(invalid("the UTF-16 text is damaged or cut short"))
            } else {
                Ok(text)
            };
        }
        // Some code pages have two codes for one character, and write only one of them.
        self.waiting.extend_from_slice(bytes);
        let again = encoding.encode(&text).0;
        let same = again.iter().zip(&self.waiting).take_while(|(again, read)| again == read).count();
        self.line += memchr_iter(b'\n', &again[..same]).count();
        if same < again.len() {
            return Err(invalid(format!(
                "line {} is not in {}: name the encoding with --encoding, or give `--encoding bytes`",
                self.line,
                encoding.name()
            )));
        }
        self.waiting.drain(..same);
        Ok(text)
    }
}

impl<R: Read> Read for TextDecoder<R> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.decoded.read(bytes)?;
            if count > 0 || bytes.is_empty() || self.has_ended {
                return Ok(count);
            }
            let mut more = [0; READ_BYTES];
            let count = self.source.read(&mut more)?;
            self.has_ended = count == 0;
            self.decoded = Cursor::new(self.decode(&more[..count])?);
        }
    }
}
