//! Cuts a stream of bytes into blocks of whole records.

use memchr::{memchr_iter, memrchr};

use super::MAX_BLOCK_BYTES;
use super::format::{Format, RecordError, Search};
use crate::buffers;

/// Bytes that are added to the buffer at once, so that little is left to copy when a block is cut off.
const PIECE_BYTES: usize = 16 * 1024;
/// A stream that is longer than this is likely to fill a block, so its buffer gets the full size at once.
const SHORT_BYTES: usize = 128 * 1024;

/// A full block, or the last one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Block {
    /// Whole records, at most [`MAX_BLOCK_BYTES`].
    pub bytes: Vec<u8>,
    /// The number of records.
    pub records: u32,
}

/// Why a stream cannot be cut into blocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("record {record}: {error}")]
pub struct CutError {
    /// The invalid record, counted from 1.
    pub record: u64,
    /// What is wrong with it.
    #[source]
    pub error: RecordError,
}

/// Cuts a stream into blocks. Holds at most one block and the beginning of the next.
#[derive(Debug)]
pub struct Cutter {
    format: Format,
    /// Whether a record that is too long changes the format to [`Format::Bytes`].
    falls_back: bool,
    buffer: Vec<u8>,
    /// The end of the last complete record in `buffer`.
    // Invariant: whole <= MAX_BLOCK_BYTES, and `records` records end there. Bytes have no records.
    whole: usize,
    records: u32,
    /// How far the end of the next record was searched for.
    search: Search,
    /// Records in earlier blocks.
    before: u64,
}

impl Cutter {
    /// A cutter for a new stream.
    pub fn new(format: Format) -> Self {
        let search = Search::default();
        Self { format, falls_back: false, buffer: Vec::new(), whole: 0, records: 0, search, before: 0 }
    }

    /// From now on, a record that is too long is no error: the stream becomes [`Format::Bytes`].
    pub fn fall_back_to_bytes(&mut self) {
        self.falls_back = true;
    }

    /// The format of the stream so far.
    pub fn format(&self) -> Format {
        self.format
    }

    /// Adds bytes to the stream, and full blocks to `full`.
    ///
    /// # Errors
    /// If a record is too long. Earlier blocks are valid.
    pub fn push(&mut self, bytes: &[u8], full: &mut Vec<Block>) -> Result<(), CutError> {
        bytes.chunks(PIECE_BYTES).try_for_each(|piece| self.push_piece(piece, full))
    }

    fn push_piece(&mut self, bytes: &[u8], full: &mut Vec<Block>) -> Result<(), CutError> {
        if self.buffer.len() + bytes.len() > SHORT_BYTES && self.buffer.capacity() < MAX_BLOCK_BYTES {
            self.buffer = block_buffer(&self.buffer);
        }
        self.buffer.extend_from_slice(bytes);
        if self.format == Format::Lines && self.buffer.len() <= MAX_BLOCK_BYTES {
            self.count_lines(bytes);
            return Ok(());
        }
        if self.format != Format::Bytes {
            match self.cut_records(full) {
                Err(_) if self.falls_back => (self.format, self.records) = (Format::Bytes, 0),
                result => return result,
            }
        }
        while self.buffer.len() > MAX_BLOCK_BYTES {
            self.whole = MAX_BLOCK_BYTES;
            full.push(self.cut());
        }
        self.whole = self.buffer.len();
        Ok(())
    }

    /// Counts the lines that end in the last piece, which can't fill the block. That is faster than finding each end.
    fn count_lines(&mut self, piece: &[u8]) {
        if let Some(last) = memrchr(b'\n', piece) {
            self.whole = self.buffer.len() - piece.len() + last + 1;
            self.records += u32::try_from(memchr_iter(b'\n', piece).count()).unwrap_or(u32::MAX);
            self.search = Search::default();
        }
    }

    fn cut_records(&mut self, full: &mut Vec<Block>) -> Result<(), CutError> {
        loop {
            let found = self.format.end(&self.buffer[self.whole..], &mut self.search);
            let length = match found.map_err(|error| self.error(error))? {
                Some(length) => length,
                None if self.buffer.len() - self.whole > MAX_BLOCK_BYTES => {
                    return Err(self.error(RecordError::TooLong));
                }
                None => return Ok(()),
            };
            if length > MAX_BLOCK_BYTES {
                return Err(self.error(RecordError::TooLong));
            }
            if self.whole + length > MAX_BLOCK_BYTES {
                full.push(self.cut());
            }
            self.whole += length;
            self.records += 1;
        }
    }

    /// Bytes that are not in a full block yet.
    pub fn waiting(&self) -> usize {
        self.buffer.len()
    }

    /// Ends the stream, and adds the last block to `full`, if any.
    ///
    /// # Errors
    /// If the stream ends in the middle of a record.
    pub fn finish(mut self, full: &mut Vec<Block>) -> Result<(), CutError> {
        if self.buffer.len() > self.whole {
            // The last line may lack its line end.
            if self.format == Format::Records {
                return Err(self.error(RecordError::CutShort));
            }
            let length = self.buffer.len() - self.whole;
            if self.buffer.len() > MAX_BLOCK_BYTES {
                full.push(self.cut());
            }
            self.whole += length;
            self.records += 1;
        }
        if self.whole > 0 {
            full.push(self.cut());
        }
        Ok(())
    }

    fn cut(&mut self) -> Block {
        // A stream that has filled one block is likely to fill the next, and a buffer that grows is copied.
        let goes_on = self.buffer.len() > self.whole;
        let rest = if goes_on { block_buffer(&self.buffer[self.whole..]) } else { Vec::new() };
        self.buffer.truncate(self.whole);
        let bytes = std::mem::replace(&mut self.buffer, rest);
        self.before += u64::from(self.records);
        self.whole = 0;
        Block { bytes, records: std::mem::take(&mut self.records) }
    }

    fn error(&self, error: RecordError) -> CutError {
        CutError { record: self.before + u64::from(self.records) + 1, error }
    }
}

/// A buffer with room for a whole block, which begins with these bytes.
fn block_buffer(start: &[u8]) -> Vec<u8> {
    let mut buffer = buffers::take(MAX_BLOCK_BYTES + PIECE_BYTES);
    buffer.extend_from_slice(start);
    buffer
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn cut(format: Format, pieces: &[&[u8]]) -> Result<Vec<Block>, CutError> {
        let mut blocks = Vec::new();
        let mut cutter = Cutter::new(format);
        for piece in pieces {
            cutter.push(piece, &mut blocks)?;
        }
        cutter.finish(&mut blocks)?;
        Ok(blocks)
    }

    fn whole(blocks: &[Block]) -> Vec<u8> {
        blocks.iter().flat_map(|block| block.bytes.clone()).collect()
    }

    #[test]
    fn only_a_line_that_is_too_long_turns_a_stream_into_bytes() {
        for (zeros, format) in
            [(MAX_BLOCK_BYTES - 1, Format::Lines), (MAX_BLOCK_BYTES, Format::Bytes), (3 << 20, Format::Bytes)]
        {
            let stream = [b"line\n".repeat(1000), vec![0; zeros], b"\nend".to_vec()].concat();
            let (mut cutter, mut blocks) = (Cutter::new(Format::Lines), Vec::new());
            cutter.fall_back_to_bytes();
            cutter.push(&stream, &mut blocks).unwrap();
            assert_eq!(cutter.format(), format);
            cutter.finish(&mut blocks).unwrap();
            assert!(whole(&blocks) == stream && blocks.iter().all(|it| it.bytes.len() <= MAX_BLOCK_BYTES));
            assert_eq!(cut(Format::Lines, &[&stream]).is_ok(), format == Format::Lines);
            assert_eq!(cut(Format::Bytes, &[&stream]).unwrap().len(), stream.len().div_ceil(MAX_BLOCK_BYTES));
        }
    }

    proptest! {
        // Each case has megabytes.
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        #[ignore = "slow"]
        fn blocks_contain_the_pushed_stream(
            lengths in prop::collection::vec(0..300_000usize, 0..12),
            piece in 1..400_000usize,
            format in prop::sample::select(vec![Format::Lines, Format::Records, Format::Csv]),
            open_end in any::<bool>(),
        ) {
            let mut stream = Vec::new();
            for (at, length) in lengths.iter().enumerate() {
                let mut content = vec![b'a' + u8::try_from(at).unwrap(); *length];
                if format == Format::Csv && *length > 4 {
                    content[..5].copy_from_slice(b"\"\n\"a\"");
                }
                format.append(&mut stream, &content);
            }
            if open_end && format != Format::Records {
                stream.pop();
            }
            let pieces: Vec<&[u8]> = stream.chunks(piece).collect();
            let blocks = cut(format, &pieces).unwrap();
            prop_assert_eq!(whole(&blocks), stream.clone());
            let mut found = Vec::new();
            for block in &blocks {
                prop_assert!(block.bytes.len() <= MAX_BLOCK_BYTES && !block.bytes.is_empty());
                let records: Vec<_> = format.records(&block.bytes).map(<[u8]>::len).collect();
                prop_assert_eq!(records.len(), block.records as usize);
                found.extend(records);
            }
            // An empty last line without its line end is not a record.
            let mut expected = lengths.clone();
            if open_end && format != Format::Records && expected.last() == Some(&0) {
                expected.pop();
            }
            prop_assert_eq!(found, expected);
        }

        #[test]
        fn garbage_never_panics(
            bytes in prop::collection::vec(any::<u8>(), 0..400),
            format in prop::sample::select(vec![Format::Lines, Format::Records, Format::Csv]),
        ) {
            drop(cut(format, &[&bytes]));
            let _ = format.records(&bytes).count();
        }
    }

    #[test]
    fn a_quote_in_the_middle_of_a_cell_is_text() {
        let rows =
            ["\u{feff}\"a\nb\",c", "tv 55\" wide;\"x\"\"\n\"", "5\"\"\t\"\n\"", "\"a\"b\"|\"\n\"", "z"];
        let text = rows.join("\n");
        let blocks = cut(Format::Csv, &text.as_bytes().chunks(1).collect::<Vec<_>>()).unwrap();
        assert_eq!(blocks[0].records, 5);
        assert!(Format::Csv.counted(&blocks[0].bytes, 5_u32).eq(rows.map(str::as_bytes)));
    }

    #[test]
    fn a_block_that_was_cut_by_every_quote_keeps_its_records() {
        let records = ["55\" tv\n12\" pan", "\"a\nb\"", "c"];
        let block = records.join("\n");
        assert!(Format::Csv.counted(block.as_bytes(), 3_u32).eq(records.map(str::as_bytes)));
        assert_eq!(Format::Csv.counted(block.as_bytes(), 4_u32).count(), 4);
    }

    #[test]
    fn blocks_are_as_full_as_records_allow() {
        let line = [&[b'x'; 99][..], b"\n"].concat();
        let stream = line.repeat(3 * (MAX_BLOCK_BYTES / 100));
        let blocks = cut(Format::Lines, &[&stream]).unwrap();
        assert_eq!(blocks.len(), 3);
        assert!(blocks[..2].iter().all(|block| block.bytes.len() + 100 > MAX_BLOCK_BYTES));
    }

    #[test]
    fn an_invalid_record_is_named() {
        let long = vec![b'x'; MAX_BLOCK_BYTES + 1];
        let error = cut(Format::Lines, &[b"first\n", &long]).unwrap_err();
        assert_eq!(error, CutError { record: 2, error: RecordError::TooLong });
        let error = cut(Format::Records, &[b"\x02\0\0\0ab\x03\0\0\0ab"]).unwrap_err();
        assert_eq!(error, CutError { record: 2, error: RecordError::CutShort });
        let error = cut(Format::Records, &[&u32::MAX.to_le_bytes()]).unwrap_err();
        assert_eq!(error, CutError { record: 1, error: RecordError::TooLong });
        assert_eq!(cut(Format::Lines, &[]).unwrap(), []);
    }
}
