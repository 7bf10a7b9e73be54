//! Frames: the encoding of requests, responses and messages in a byte stream.
//!
//! A frame is `u32 length, u8 kind, u64 correlation id, body`, little endian; the length excludes itself. The reader
//! checks the length before it allocates memory, and takes the memory for a large frame only once a part of it has arrived.
//!
//! A patch has a shorter header, since it has few bytes itself: `u16 length of the body, u8 id, u8 kind`. No other frame
//! is so long that the last byte of its length is that kind.

use bytes::{Buf, Bytes, BytesMut};

use roundtable_core::buffers;
use roundtable_core::codec::MAX_MESSAGE_BYTES;

/// Size of the length field.
const LENGTH_BYTES: usize = 4;
/// Size of kind and correlation id, which `length` includes.
const TAG_BYTES: usize = 9;
/// Size of a frame with an empty body.
pub(crate) const FRAME_OVERHEAD_BYTES: usize = LENGTH_BYTES + TAG_BYTES;
/// Maximum length of a body, in bytes.
pub(crate) const MAX_BODY_BYTES: usize = MAX_MESSAGE_BYTES;
/// Once so many bytes of an incomplete frame have arrived, it gets a buffer of its full size.
const LARGE_BYTES: usize = 64 * 1024;

/// What a frame carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FrameKind {
    /// A request; answered by exactly one frame with the same correlation id.
    Request = 1,
    /// The response to a request.
    Response = 2,
    /// The request got no response: its handler dropped it.
    NotServed = 3,
    /// The request was not handled: too many are unanswered.
    Overloaded = 4,
    /// A one-way message.
    Message = 5,
    /// Shows that the sender is alive. The id says whether it watches the link, see `heartbeat`.
    Heartbeat = 6,
    /// The sender closes the link. The body has the reason. From level 5 on, the id is above that of every request
    /// that the sender has handled or will; before, it is 0.
    Goodbye = 7,
    /// Level 2: the next bytes of frames that are sent in pieces, see `bulk`.
    Piece = 8,
    /// Level 2: asks for a confirmation.
    Mark = 9,
    /// Level 2: the oldest mark without a confirmation has arrived.
    Confirmation = 10,
    /// Level 2: the response to a request follows in pieces.
    Coming = 11,
    /// Level 4: a message, as its difference from an earlier one, see `patch`.
    Patch = 12,
}

impl FrameKind {
    fn from_byte(byte: u8) -> Option<Self> {
        Some(match byte {
            1 => Self::Request,
            2 => Self::Response,
            3 => Self::NotServed,
            4 => Self::Overloaded,
            5 => Self::Message,
            6 => Self::Heartbeat,
            7 => Self::Goodbye,
            8 => Self::Piece,
            9 => Self::Mark,
            10 => Self::Confirmation,
            11 => Self::Coming,
            _ => return None,
        })
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Frame {
    pub(crate) kind: FrameKind,
    pub(crate) id: u64,
    pub(crate) body: Bytes,
}

/// Appends a frame to `buffer`. The caller must check the body against [`MAX_BODY_BYTES`].
pub(crate) fn append(buffer: &mut Vec<u8>, kind: FrameKind, id: u64, body: &[u8]) {
    debug_assert!(body.len() <= MAX_BODY_BYTES);
    if kind == FrameKind::Patch {
        debug_assert!(u16::try_from(body.len()).is_ok() && u8::try_from(id).is_ok());
        let [low, high, ..] = body.len().to_le_bytes();
        let [id, ..] = id.to_le_bytes();
        buffer.extend_from_slice(&[low, high, id, kind as u8]);
        return buffer.extend_from_slice(body);
    }
    // A mark may follow a large frame. Without room for it, the buffer would be doubled and copied.
    buffer.reserve(2 * FRAME_OVERHEAD_BYTES + body.len());
    append_header(buffer, kind, id, body.len());
    buffer.extend_from_slice(body);
}

/// Appends the start of a frame that is no patch.
pub(crate) fn append_header(buffer: &mut Vec<u8>, kind: FrameKind, id: u64, body_bytes: usize) {
    let length = u32::try_from(TAG_BYTES + body_bytes).unwrap_or(u32::MAX);
    buffer.extend_from_slice(&length.to_le_bytes());
    buffer.push(kind as u8);
    buffer.extend_from_slice(&id.to_le_bytes());
}

/// Splits the received bytes into frames, and joins those that come in pieces. It copies most bytes only once.
#[derive(Debug, Default)]
pub(crate) struct FrameReader {
    stream: Splitter,
    /// The bodies of the pieces.
    pieces: Splitter,
    /// The bytes that the current piece still lacks. They go straight to `pieces`.
    rest_of_piece: usize,
}

impl FrameReader {
    /// Adds received bytes.
    pub(crate) fn feed(&mut self, bytes: &[u8]) {
        let (of_piece, others) = bytes.split_at(self.rest_of_piece.min(bytes.len()));
        self.rest_of_piece -= of_piece.len();
        self.pieces.feed(of_piece);
        self.stream.feed(others);
    }

    /// The next complete frame, if there is one. It is no piece.
    pub(crate) fn next(&mut self) -> Result<Option<Frame>, FrameError> {
        loop {
            match self.pieces.next()? {
                Some(Frame { kind: FrameKind::Piece, .. }) => return Err(FrameError::Malformed),
                Some(joined) => return Ok(Some(joined)),
                None => {}
            }
            let Some((start, lacking)) = self.stream.next_piece()? else { return self.stream.next() };
            self.pieces.feed(&start);
            self.rest_of_piece = lacking;
        }
    }
}

/// Splits bytes into frames.
#[derive(Debug, Default)]
struct Splitter {
    /// A large frame, and its full length. It comes before `buffer`, which is empty until this frame is complete.
    large: Option<(Vec<u8>, usize)>,
    buffer: BytesMut,
}

impl Splitter {
    fn feed(&mut self, mut bytes: &[u8]) {
        if let Some((frame, length)) = &mut self.large {
            let own;
            (own, bytes) = bytes.split_at((*length - frame.len()).min(bytes.len()));
            frame.extend_from_slice(own);
        }
        self.buffer.extend_from_slice(bytes);
    }

    fn next(&mut self) -> Result<Option<Frame>, FrameError> {
        if self.large.is_some() {
            let complete = self.large.take_if(|(frame, length)| frame.len() == *length);
            return complete.map(|(frame, _)| parse(buffers::share(frame))).transpose();
        }
        let Some(length) = first_length(&self.buffer)? else { return Ok(None) };
        if length <= self.buffer.len() {
            return parse(self.buffer.split_to(length).freeze()).map(Some);
        }
        if self.buffer.len() >= LARGE_BYTES {
            let mut frame = buffers::take(length);
            frame.extend_from_slice(&self.buffer);
            self.buffer.clear();
            self.large = Some((frame, length));
        }
        Ok(None)
    }

    /// If the next frame is a piece, takes what has arrived of its body. Also returns how many bytes that lacks.
    fn next_piece(&mut self) -> Result<Option<(BytesMut, usize)>, FrameError> {
        let is_piece = self.large.is_none()
            && self.buffer.len() >= FRAME_OVERHEAD_BYTES
            && !is_patch(&self.buffer)
            && self.buffer[LENGTH_BYTES] == FrameKind::Piece as u8;
        if !is_piece {
            return Ok(None);
        }
        Ok(first_length(&self.buffer)?.map(|length| {
            let arrived = length.min(self.buffer.len());
            self.buffer.advance(FRAME_OVERHEAD_BYTES);
            (self.buffer.split_to(arrived - FRAME_OVERHEAD_BYTES), length - arrived)
        }))
    }
}

fn is_patch(frame: &[u8]) -> bool {
    frame[LENGTH_BYTES - 1] == FrameKind::Patch as u8
}

/// The length of the first frame with its header, if that length has arrived.
fn first_length(bytes: &[u8]) -> Result<Option<usize>, FrameError> {
    let Some(length) = bytes.first_chunk::<LENGTH_BYTES>() else { return Ok(None) };
    if is_patch(length) {
        return Ok(Some(LENGTH_BYTES + usize::from(u16::from_le_bytes([length[0], length[1]]))));
    }
    match u32::from_le_bytes(*length) as usize {
        length if length > TAG_BYTES + MAX_BODY_BYTES => Err(FrameError::TooLong { bytes: length }),
        ..TAG_BYTES => Err(FrameError::Malformed),
        length => Ok(Some(LENGTH_BYTES + length)),
    }
}

/// Reads a complete frame.
fn parse(mut body: Bytes) -> Result<Frame, FrameError> {
    let patch_id = is_patch(&body).then(|| body[2]);
    body.advance(LENGTH_BYTES);
    if let Some(id) = patch_id {
        return Ok(Frame { kind: FrameKind::Patch, id: id.into(), body });
    }
    let kind = FrameKind::from_byte(body.get_u8()).ok_or(FrameError::Malformed)?;
    let id = body.get_u64_le();
    Ok(Frame { kind, id, body })
}

/// Invalid bytes, after which the link is closed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FrameError {
    #[error("a frame of {bytes} bytes was announced, at most {} are allowed", TAG_BYTES + MAX_BODY_BYTES)]
    TooLong { bytes: usize },
    #[error("a malformed frame was received")]
    Malformed,
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn frames_survive_any_cut_of_the_stream(
            bodies in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..300), 0..20),
            cut in 1..64usize,
        ) {
            let mut stream = Vec::new();
            for (id, body) in (0u64..).zip(&bodies) {
                let kind = if id % 3 == 0 { FrameKind::Patch } else { FrameKind::Request };
                append(&mut stream, kind, id, body);
            }
            let mut reader = FrameReader::default();
            let mut read = Vec::new();
            for piece in stream.chunks(cut) {
                reader.feed(piece);
                while let Some(frame) = reader.next().unwrap() {
                    prop_assert_eq!(frame.id, read.len() as u64);
                    read.push(frame.body.to_vec());
                }
            }
            prop_assert_eq!(read, bodies);
        }

        #[test]
        fn large_frames_arrive_whole_or_in_pieces_between_others(
            lengths in prop::collection::vec((0..4 * LARGE_BYTES, any::<bool>()), 0..4),
            piece_bytes in 1000..3 * LARGE_BYTES,
            cut in 1000..2 * LARGE_BYTES,
        ) {
            let (mut stream, mut sent) = (Vec::new(), Vec::new());
            for (id, (length, is_in_pieces)) in (1..).zip(lengths) {
                let mut body = vec![0; length];
                rand::fill(&mut body[..length.min(20)]);
                body.rotate_left(length.min(10));
                let mut whole = Vec::new();
                append(&mut whole, FrameKind::Response, id, &body);
                if is_in_pieces {
                    for piece in whole.chunks(piece_bytes) {
                        append(&mut stream, FrameKind::Mark, 0, &[]);
                        sent.push(Frame { kind: FrameKind::Mark, id: 0, body: Bytes::new() });
                        append(&mut stream, FrameKind::Piece, 0, piece);
                    }
                } else {
                    stream.extend_from_slice(&whole);
                }
                sent.push(Frame { kind: FrameKind::Response, id, body: body.into() });
            }
            let (mut reader, mut read) = (FrameReader::default(), Vec::new());
            for bytes in stream.chunks(cut) {
                reader.feed(bytes);
                read.extend(std::iter::from_fn(|| reader.next().unwrap()));
            }
            prop_assert!(read == sent);
        }

        #[test]
        fn garbage_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
            let mut reader = FrameReader::default();
            reader.feed(&bytes);
            while let Ok(Some(_)) = reader.next() {}
        }
    }

    #[test]
    fn an_excessive_length_is_refused_before_the_body_arrives() {
        let mut reader = FrameReader::default();
        reader.feed(&u32::MAX.to_le_bytes());
        assert!(matches!(reader.next(), Err(FrameError::TooLong { .. })));
    }

    #[test]
    fn pieces_hold_neither_pieces_nor_an_excessive_length() {
        let mut piece = Vec::new();
        append(&mut piece, FrameKind::Piece, 0, &[]);
        for body in [&piece[..], &u32::MAX.to_le_bytes()] {
            let (mut reader, mut stream) = (FrameReader::default(), Vec::new());
            append(&mut stream, FrameKind::Piece, 0, body);
            reader.feed(&stream);
            assert!(reader.next().is_err());
        }
    }

    #[test]
    fn an_unknown_kind_is_refused() {
        let mut reader = FrameReader::default();
        reader.feed(&9u32.to_le_bytes());
        reader.feed(&[99, 0, 0, 0, 0, 0, 0, 0, 0]);
        assert_eq!(reader.next(), Err(FrameError::Malformed));
    }
}
