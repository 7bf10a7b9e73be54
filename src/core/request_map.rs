//! Maps whose keys are numbers that this process counts itself.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

/// A map by request id. Nobody else chooses its keys, so it does without a hash that withstands chosen ones: that would
/// be a noticeable part of what a small request costs.
pub type RequestMap<V> = HashMap<u64, V, BuildHasherDefault<RequestIdHasher>>;

/// Spreads successive numbers over all bits.
#[derive(Debug, Default)]
pub struct RequestIdHasher(u64);

/// 2^64 divided by the golden ratio.
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;

impl Hasher for RequestIdHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write_u64(&mut self, number: u64) {
        self.0 = (self.0 ^ number).wrapping_mul(SPREAD);
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u64(u64::from(*byte));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn successive_ids_differ_in_all_bits_that_a_map_uses() {
        let hash = |id: u64| {
            let mut hasher = RequestIdHasher::default();
            hasher.write_u64(id);
            hasher.finish()
        };
        let distinct = |part: fn(u64) -> u64| (0..128).map(hash).map(part).collect::<BTreeSet<_>>().len();
        assert_eq!(distinct(|hash| hash % 128), 128);
        assert!(distinct(|hash| hash >> 57) > 100);
    }
}
