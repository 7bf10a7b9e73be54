//! Frames in the order in which they are written. Small parts are copied into one buffer, and large ones are shared.

use std::collections::VecDeque;

use bytes::Bytes;

use super::frame::{self, FrameKind};
use roundtable_core::codec::Encoded;
use roundtable_core::congestion::SMALL_BYTES;

/// A larger buffer is freed when it is empty.
const RETAINED_BYTES: usize = 256 * 1024;

/// The body of a frame.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Body<'a> {
    bytes: &'a [u8],
    /// As [`Encoded::block`].
    block: Option<&'a (usize, Bytes)>,
}

impl Body<'_> {
    pub(crate) const EMPTY: Self = Self { bytes: &[], block: None };

    pub(crate) fn len(self) -> usize {
        self.bytes.len() + self.block.map_or(0, |(_, block)| block.len())
    }
}

impl<'a> From<&'a [u8]> for Body<'a> {
    fn from(bytes: &'a [u8]) -> Self {
        Self { bytes, block: None }
    }
}

impl<'a> From<&'a Encoded> for Body<'a> {
    fn from(encoded: &'a Encoded) -> Self {
        Self { bytes: &encoded.bytes, block: encoded.block.as_ref() }
    }
}

/// Encoded frames.
#[derive(Debug, Default)]
pub(crate) struct FramesOut {
    copied: Vec<u8>,
    /// Parts above [`SMALL_BYTES`], each with its position in `copied`.
    shared: Vec<(usize, Bytes)>,
    // Invariant: the sum of the lengths in `shared`.
    shared_bytes: usize,
}

impl FramesOut {
    pub(crate) fn len(&self) -> usize {
        self.copied.len() + self.shared_bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Appends a frame. The caller must check the body against [`MAX_BODY_BYTES`](frame::MAX_BODY_BYTES).
    pub(crate) fn append(&mut self, kind: FrameKind, id: u64, body: Body<'_>) {
        let Some((at, block)) = body.block else {
            return frame::append(&mut self.copied, kind, id, body.bytes);
        };
        frame::append_header(&mut self.copied, kind, id, body.len());
        self.copied.extend_from_slice(&body.bytes[..*at]);
        self.append_part(block.clone());
        self.copied.extend_from_slice(&body.bytes[*at..]);
    }

    /// Moves the first `length` bytes of `parts` into a piece.
    pub(crate) fn append_piece(&mut self, parts: &mut VecDeque<Bytes>, mut length: usize) {
        frame::append_header(&mut self.copied, FrameKind::Piece, 0, length);
        while let Some(part) = parts.pop_front_if(|part| part.len() <= length) {
            length -= part.len();
            self.append_part(part);
        }
        if let Some(part) = parts.front_mut() {
            self.append_part(part.split_to(length));
        }
    }

    fn append_part(&mut self, part: Bytes) {
        if part.len() <= SMALL_BYTES {
            return self.copied.extend_from_slice(&part);
        }
        self.shared_bytes += part.len();
        self.shared.push((self.copied.len(), part));
    }

    /// The buffer with all bytes, if they are at most [`SMALL_BYTES`].
    pub(crate) fn if_small(&mut self) -> Option<&mut Vec<u8>> {
        (self.len() <= SMALL_BYTES).then_some(&mut self.copied)
    }

    /// All bytes, in order.
    pub(crate) fn parts(&self) -> impl Iterator<Item = &[u8]> {
        let last = self.shared.last().map_or(0, |(at, _)| *at);
        let mut start = 0;
        let pairs = self
            .shared
            .iter()
            .flat_map(move |(at, part)| [&self.copied[std::mem::replace(&mut start, *at)..*at], &part[..]]);
        pairs.chain([&self.copied[last..]])
    }

    /// As [`parts`](Self::parts), for a frame that is sent in pieces.
    pub(crate) fn into_parts(self) -> VecDeque<Bytes> {
        let (mut copied, mut parts) = (Bytes::from(self.copied), VecDeque::new());
        for (at, part) in self.shared.into_iter().rev() {
            parts.push_front(copied.split_off(at));
            parts.push_front(part);
        }
        parts.push_front(copied);
        parts
    }

    pub(crate) fn clear(&mut self) {
        self.copied.clear();
        self.shared.clear();
        self.shared_bytes = 0;
        if self.copied.capacity() > RETAINED_BYTES {
            self.copied = Vec::new();
        }
    }
}

#[cfg(test)]
#[test]
fn a_shared_block_gives_the_same_bytes_as_a_copied_one_also_in_pieces() {
    let block: Bytes = (0..40_000_u32).flat_map(u32::to_le_bytes).collect();
    let encoded = Encoded { bytes: b"headtail".to_vec(), block: Some((4, block)) };
    let mut whole = FramesOut::default();
    whole.append(FrameKind::Request, 1, (&encoded).into());
    whole.append(FrameKind::Request, 2, (&encoded).into());
    let (mut expected, body) = (Vec::new(), encoded.joined());
    for id in [1, 2] {
        frame::append(&mut expected, FrameKind::Request, id, &body);
    }
    assert!(whole.parts().flatten().eq(&expected) && whole.len() == expected.len());

    let parts = whole.into_parts();
    for piece_bytes in [17, SMALL_BYTES, 100_000, expected.len()] {
        let (mut parts, mut pieces, mut copied) = (parts.clone(), FramesOut::default(), Vec::new());
        for piece in expected.chunks(piece_bytes) {
            pieces.append_piece(&mut parts, piece.len());
            frame::append(&mut copied, FrameKind::Piece, 0, piece);
        }
        assert!(pieces.parts().flatten().eq(&copied) && parts.is_empty());
    }
}
