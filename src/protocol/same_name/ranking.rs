//! Ranks two swarms with the same name that both hold data.
//!
//! The swarm with more members *prevails*. Age only breaks a tie, because a machine that boots with a new disk often has
//! a wrong clock, and must not stop a whole swarm. In a tie, a restored copy beats its original, whose keys are older.

use std::cmp::Reverse;

use roundtable_core::id::SwarmId;

/// The size that a swarm reports if it doesn't compete: it has no quorum, or a copy has replaced it.
pub(crate) const NO_MEMBERS: u32 = 0;

/// A swarm, and the number of its members with data, including absent ones.
#[derive(Debug, Clone, Copy)]
pub(super) struct Contender {
    pub(super) swarm: SwarmId,
    pub(super) size: u32,
}

/// How a node's own swarm compares with another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Standing {
    Prevails,
    Outranked,
    /// The own swarm loses only because the other one is its copy. The copy doesn't know that, and ranks by age.
    Replaced,
}

impl Contender {
    /// `is_copy`: the other swarm was restored from a backup of this one.
    pub(super) fn against(self, other: Self, is_copy: bool) -> Standing {
        let rank = |it: Self| (Reverse(it.size), it.swarm.date(), it.swarm);
        if rank(other) < rank(self) {
            Standing::Outranked
        } else if is_copy && other.size == self.size {
            Standing::Replaced
        } else {
            Standing::Prevails
        }
    }
}

#[cfg(test)]
#[test]
fn the_larger_swarm_prevails_then_a_copy_and_then_the_older() {
    use Standing::{Outranked, Prevails, Replaced};
    let old = Contender { swarm: SwarmId::new(u128::MAX).dated(1_000), size: 2 };
    let new = |size| Contender { swarm: SwarmId::new(0).dated(2_000), size };
    let sizes = [NO_MEMBERS, 1, 2, 3];
    assert_eq!(sizes.map(|size| old.against(new(size), false)), [Prevails, Prevails, Prevails, Outranked]);
    assert_eq!(sizes.map(|size| old.against(new(size), true)), [Prevails, Prevails, Replaced, Outranked]);
    assert_eq!([1, 2, 3].map(|size| new(size).against(old, false)), [Outranked, Outranked, Prevails]);
    let undated = Contender { swarm: SwarmId::new(u128::MAX), size: 2 };
    assert_eq!(old.against(undated, false), Outranked, "a swarm without a date is from an early release");
}
