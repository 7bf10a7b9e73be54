//! Turns blocks of bytes into the UTF-8 that a console of Windows demands.

use crate::output::render::as_utf8;

/// Escapes the bytes that are no UTF-8. A character may span two blocks.
#[derive(Debug, Default)]
pub(super) struct ConsoleText {
    /// The start of a character at the end of the last block: at most three bytes.
    unfinished: Vec<u8>,
}

impl ConsoleText {
    pub(super) fn next(&mut self, block: &[u8]) -> String {
        let mut bytes = [&self.unfinished, block].concat();
        let tail = bytes.utf8_chunks().last().map_or(&[][..], |chunk| chunk.invalid());
        let may_go_on = std::str::from_utf8(tail).is_err_and(|error| error.error_len().is_none());
        self.unfinished = bytes.split_off(bytes.len() - if may_go_on { tail.len() } else { 0 });
        as_utf8(&bytes)
    }

    /// What is left after the last block.
    pub(super) fn end(self) -> String {
        as_utf8(&self.unfinished)
    }
}

#[cfg(test)]
#[test]
fn the_text_does_not_depend_on_where_blocks_end() {
    let bytes = [b"M\xfcller;K\xf6ln\r\n\\".as_slice(), "ü北😀".as_bytes(), b"\xe4;\xf0\x9f"].concat();
    for size in 1..=bytes.len() {
        let mut console = ConsoleText::default();
        let text: String = bytes.chunks(size).map(|block| console.next(block)).collect();
        assert_eq!(text + &console.end(), "M\\xfcller;K\\xf6ln\r\n\\ü北😀\\xe4;\\xf0\\x9f", "{size}");
    }
}
