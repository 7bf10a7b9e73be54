//! Compares keys by a number, where that is enough.

/// The first eight bytes of a key as a number, with shorter keys padded with zeros: a lower prefix means a lower key;
/// if equal, compare the keys.
pub fn prefix(key: &[u8]) -> u64 {
    if let Some(bytes) = key.first_chunk::<8>() {
        u64::from_be_bytes(*bytes)
    } else {
        // Not by a copy: that is a call, and the processor then waits for the bytes.
        key.iter().zip((0..8).rev()).fold(0, |prefix, (byte, at)| prefix | u64::from(*byte) << (8 * at))
    }
}
