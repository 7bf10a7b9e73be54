//! How much of a node's memory limit its replicas may fill. The node keeps to these rules, and health reports apply them too.

/// A full node accepts writes again when it needs less than this many sixteenths of its limit. Otherwise it would
/// switch between full and not full with every other write.
pub const RESUME_SIXTEENTHS: usize = 15;

/// How much of a memory limit new replicas may fill. A node that `is_light`, that is, has a lower weight than another
/// one, keeps more for writes: once it is full, the room of the larger nodes is of no use.
pub const fn room_for_replicas(limit: usize, is_light: bool) -> usize {
    if is_light { limit / 4 * 3 } else { limit / 16 * RESUME_SIXTEENTHS }
}
