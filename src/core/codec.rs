//! Encoding of messages: bincode with a limit. A length that a peer claims is checked before memory is reserved for it.
//!
//! **A short message must not become a large one in memory.** bincode counts each number with its full size towards the
//! limit, but an absent value as one byte, whatever it takes in memory. So each sequence in a message has a limit of
//! its own, which `at_most` checks.

use std::cell::RefCell;
use std::fmt;
use std::marker::PhantomData;

use ::bytes::Bytes;
use bincode::config::{self, Configuration, Limit, LittleEndian, Varint};
use serde::de::{DeserializeOwned, Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

/// Longest encoded request, response or message, in bytes. Above the longest value plus key plus overhead.
pub const MAX_MESSAGE_BYTES: usize = 4 * 1024 * 1024;

/// Initial capacity for an encoded value. Most values fit, so the buffer does not grow.
const USUAL_BYTES: usize = 256;
/// Elements of a sequence for which memory is reserved before they are read. Longer sequences grow as they arrive.
const RESERVED_ELEMENTS: usize = 64;
/// Shorter blocks are copied into their messages and out of them, which costs less than sharing them.
const SHARED_BYTES: usize = 64 * 1024;

thread_local! {
    /// The message that [`decode_sharing`] is decoding. Serde has no other way to pass it to a field.
    static MESSAGE: RefCell<Bytes> = const { RefCell::new(Bytes::new()) };
}

/// Part of the protocol version: little endian, variable-length integers.
const CONFIG: Configuration<LittleEndian, Varint, Limit<MAX_MESSAGE_BYTES>> =
    config::standard().with_limit::<MAX_MESSAGE_BYTES>();

/// The contents of a variant that no supported release sends. It can't be made or decoded. The variant stays, because
/// bincode numbers variants by their position.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Retired {}

/// Encodes a value.
///
/// # Panics
/// Never for the types of this crate: all their parts can be encoded, and their size is checked on entry (keys, values,
/// pages, batches).
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(USUAL_BYTES);
    encode_into(value, &mut bytes);
    bytes
}

/// Adds an encoded value to `bytes`.
///
/// # Panics
/// As [`encode`]: never.
pub fn encode_into<T: Serialize>(value: &T, bytes: &mut Vec<u8>) {
    Appender { bytes, gap: None }.append(value);
}

/// An encoded value, whose block has not been copied.
#[derive(Debug, Default)]
pub struct Encoded {
    /// The bytes without the block.
    pub bytes: Vec<u8>,
    /// The block, and its position in those bytes.
    pub block: Option<(usize, Bytes)>,
}

impl Encoded {
    /// Encodes a value. `block` is one of its fields.
    pub fn around<T: Serialize>(value: &T, block: Option<&Bytes>) -> Self {
        let block = block.filter(|block| block.len() >= SHARED_BYTES);
        let (mut bytes, mut position) = (Vec::with_capacity(USUAL_BYTES), None);
        Appender { bytes: &mut bytes, gap: block.map(|block| (&block[..], &mut position)) }.append(value);
        Self { bytes, block: position.zip(block.cloned()) }
    }

    /// All bytes in one buffer.
    pub fn joined(self) -> Vec<u8> {
        match self.block {
            Some((at, block)) => [&self.bytes[..at], &block, &self.bytes[at..]].concat(),
            None => self.bytes,
        }
    }
}

impl From<Vec<u8>> for Encoded {
    fn from(bytes: Vec<u8>) -> Self {
        Self { bytes, block: None }
    }
}

/// Unlike bincode's writer for `std::io`, it counts nothing and cannot fail.
struct Appender<'a> {
    bytes: &'a mut Vec<u8>,
    /// A field to leave out, and where to note its position.
    gap: Option<(&'a [u8], &'a mut Option<usize>)>,
}

impl Appender<'_> {
    fn append<T: Serialize>(self, value: &T) {
        bincode::serde::encode_into_writer(value, self, config::standard()).expect("our own types encode");
    }
}

impl bincode::enc::write::Writer for Appender<'_> {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> Result<(), bincode::error::EncodeError> {
        if bytes.len() > USUAL_BYTES {
            if let Some((_, position)) = self.gap.take_if(|(field, _)| std::ptr::eq(*field, bytes)) {
                *position = Some(self.bytes.len());
                return Ok(());
            }
            // Without room for the fields that follow, the buffer would be doubled and copied for them.
            self.bytes.reserve(bytes.len() + USUAL_BYTES);
        }
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }
}

/// The encoded length of a value, in bytes.
///
/// # Panics
/// As [`encode`]: never.
pub fn encoded_bytes<T: Serialize>(value: &T) -> usize {
    bincode::serde::encode_into_std_write(value, &mut std::io::sink(), config::standard())
        .expect("our own types encode")
}

/// Decodes exactly one value from all of `bytes`.
///
/// # Errors
/// If the bytes are not a `T`, claim to be longer than [`MAX_MESSAGE_BYTES`], or continue after the value.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    let (value, read) = bincode::serde::borrow_decode_from_slice(bytes, CONFIG)?;
    if read != bytes.len() {
        return Err(DecodeError::TrailingBytes(bytes.len() - read));
    }
    Ok(value)
}

/// As [`decode`], but a large [`block`] in the value shares the memory of the message.
///
/// # Errors
/// As [`decode`].
pub fn decode_sharing<T: DeserializeOwned>(message: &Bytes) -> Result<T, DecodeError> {
    if message.len() < SHARED_BYTES {
        return decode(message);
    }
    MESSAGE.set(message.clone());
    let value = decode(message);
    MESSAGE.take();
    value
}

/// Reads a sequence of at most `MAX` elements: a few bytes of a message may take a hundred times as much memory. For
/// `#[serde(deserialize_with = "...")]`.
///
/// # Errors
/// If the sequence is longer; before any element is read.
pub fn at_most<'de, D, T, const MAX: usize>(deserializer: D) -> Result<Vec<T>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de>,
{
    struct Elements<T, const MAX: usize>(PhantomData<T>);

    impl<'de, T: Deserialize<'de>, const MAX: usize> Visitor<'de> for Elements<T, MAX> {
        type Value = Vec<T>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(f, "at most {MAX} elements")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut sequence: A) -> Result<Vec<T>, A::Error> {
            let claimed = sequence.size_hint().unwrap_or(0);
            if claimed > MAX {
                return Err(A::Error::custom(format_args!("{claimed} elements, at most {MAX} are allowed")));
            }
            let mut elements = Vec::with_capacity(claimed.min(RESERVED_ELEMENTS));
            while let Some(element) = sequence.next_element()? {
                elements.push(element);
            }
            Ok(elements)
        }
    }

    deserializer.deserialize_seq(Elements::<T, MAX>(PhantomData))
}

/// Byte strings, encoded as `serde_bytes` does it. For `#[serde(with = "...")]`.
///
/// Decoding copies them out of the received message. bincode's own way allocates zeroed memory first; with glibc that
/// is never memory that was just freed, and every key and value that passes through a node would pay for it.
pub mod bytes {
    use std::fmt;
    use std::marker::PhantomData;

    use serde::de::{Error, Visitor};
    use serde::{Deserializer, Serializer};

    /// Writes the value as one byte string.
    ///
    /// # Errors
    /// If the serializer fails.
    pub fn serialize<S: Serializer>(bytes: &impl AsRef<[u8]>, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(bytes.as_ref())
    }

    /// Reads one byte string.
    ///
    /// # Errors
    /// If the input has none here.
    pub fn deserialize<'de, D, T>(deserializer: D) -> Result<T, D::Error>
    where
        D: Deserializer<'de>,
        T: From<Vec<u8>>,
    {
        struct Copied<T>(PhantomData<T>);

        impl<T: From<Vec<u8>>> Visitor<'_> for Copied<T> {
            type Value = T;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "a byte string")
            }

            fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<T, E> {
                Ok(bytes.to_vec().into())
            }
        }

        deserializer.deserialize_bytes(Copied(PhantomData))
    }
}

/// The bytes of a block, encoded as [`mod@bytes`] does it. For `#[serde(with = "...")]`.
pub mod block {
    use bytes::Bytes;
    use serde::{Deserialize as _, Deserializer};

    pub use super::bytes::serialize;

    /// Reads one block. Only within [`decode_sharing`](super::decode_sharing) is it not copied.
    ///
    /// # Errors
    /// If the input has no byte string here.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
        let block = <&[u8]>::deserialize(deserializer)?;
        Ok(super::MESSAGE.with_borrow(|message| {
            let is_inside = message.as_ptr_range().contains(&block.as_ptr());
            if is_inside { message.slice_ref(block) } else { Bytes::copy_from_slice(block) }
        }))
    }
}

/// Why bytes could not be decoded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// Not a value of the expected type, or too long.
    #[error("malformed: {0}")]
    Malformed(#[from] bincode::error::DecodeError),
    /// The input continues after the value.
    #[error("{0} bytes after the end")]
    TrailingBytes(usize),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_after_a_large_string_does_not_double_the_buffer() {
        let encoded = encode(&("x".repeat(1 << 20), 7_u8));
        assert!(encoded.capacity() <= encoded.len() + USUAL_BYTES, "{}", encoded.capacity());
    }

    #[test]
    fn a_large_block_is_copied_neither_into_its_message_nor_out_of_it() {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct Message(String, #[serde(with = "block")] Bytes, u8);
        for length in [0, 1000, SHARED_BYTES] {
            let sent = Message("x".repeat(1000), vec![7; length].into(), 9);
            let encoded = Encoded::around(&sent, Some(&sent.1));
            assert_eq!(encoded.block.is_some(), length == SHARED_BYTES);
            let message = Bytes::from(encoded.joined());
            assert_eq!(message, encode(&sent));
            let received: Message = decode_sharing(&message).unwrap();
            assert_eq!(received, sent);
            assert_eq!(message.as_ptr_range().contains(&received.1.as_ptr()), length == SHARED_BYTES);
            drop(received);
            assert!(message.is_unique());
        }
    }

    #[test]
    fn a_claimed_length_beyond_the_limit_is_refused_before_allocation() {
        let mut bytes = vec![253];
        bytes.extend_from_slice(&u64::MAX.to_le_bytes());
        assert!(decode::<Vec<u8>>(&bytes).is_err());
    }

    #[test]
    fn more_elements_than_allowed_are_refused() {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct Few(#[serde(deserialize_with = "at_most::<_, _, 3>")] Vec<u64>);
        assert_eq!(decode::<Few>(&encode(&vec![1_u64, 2, 3])).unwrap(), Few(vec![1, 2, 3]));
        let refused = decode::<Few>(&encode(&vec![1_u64, 2, 3, 4])).unwrap_err().to_string();
        assert!(refused.contains("4 elements, at most 3 are allowed"), "{refused}");
    }

    #[test]
    fn trailing_bytes_are_refused() {
        let mut bytes = encode(&7u32);
        bytes.push(0);
        assert!(matches!(decode::<u32>(&bytes), Err(DecodeError::TrailingBytes(1))));
    }
}
