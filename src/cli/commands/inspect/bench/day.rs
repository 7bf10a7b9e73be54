//! A mixed day: mostly reads, a few popular keys, mostly small values. `benches/peers` includes this file, so that all
//! stores get the same load.

use rand::{Rng, RngExt as _};

/// Whether the next operation writes: one in ten does.
pub(super) fn writes(rng: &mut impl Rng) -> bool {
    rng.random_ratio(1, 10)
}

/// The number of the next key, below `keys`. By Zipf's law, the key at rank n has a share of 1/n.
pub(super) fn key(rng: &mut impl Rng, keys: usize) -> usize {
    // Ranks from one power of two to the next have about the same share together; rejection makes it exact.
    loop {
        let first = 1_usize << rng.random_range(0..=keys.ilog2());
        let rank = first + rng.random_range(0..first);
        if rank <= keys && rng.random_range(0..rank) < first {
            return rank - 1;
        }
    }
}

/// The size of a key's value: 16 bytes for every second key, four times as much for half of the rest, and so on up to
/// 64 KiB.
pub(super) fn value_bytes(key: usize) -> usize {
    16 << (2 * key.trailing_ones().min(6))
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;
    use rand::rngs::StdRng;

    use super::*;

    #[test]
    fn the_key_at_rank_n_has_a_share_of_one_nth() {
        let (mut rng, mut counts) = (StdRng::seed_from_u64(0), [0_usize; 10]);
        (0..30_000).for_each(|_| counts[key(&mut rng, 10)] += 1);
        for (rank, count) in (1..).zip(counts) {
            assert!((count * rank).abs_diff(counts[0]) < counts[0] / 8, "{counts:?}");
        }
    }

    #[test]
    fn values_have_16_bytes_to_64_kib() {
        assert_eq!([0, 1, 2, 3, 63, 127].map(value_bytes), [16, 64, 16, 256, 65_536, 65_536]);
    }
}
