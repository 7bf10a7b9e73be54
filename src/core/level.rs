//! Levels: which part of the protocol, and of the formats on disk, may be used.
//!
//! **Problem.** During a rolling upgrade, old and new binaries serve one swarm, and each node may be put back. An old
//! binary closes a link, halts a replica or reports damage if it meets what it doesn't know.
//!
//! **Method.** Everything in a message, a log or a snapshot belongs to a level. A released level never changes: what is
//! new is a variant at the end of an enum, and belongs to the next one. Four things have a level:
//!
//! - a *binary* has the highest that it knows;
//! - a *link* has the lower of its two binaries. Nothing above it is sent, and there is none below
//!   [`Level::FLOOR`];
//! - a *member* has the level of its swarm, on its disk. It rises to the floor by itself, and beyond that only with
//!   `roundtable upgrade finish`. From then on older binaries refuse the directory, and are no members;
//! - a *partition* has a level in its log. Its leader raises it once all replicas are on members of that level, and
//!   refuses operations above it.
//!
//! Each log entry and format states its own level, and so does each request above the floor. Stored data may have any
//! level. Code whose effect depends on that asks for a capability by name, as `capabilities!` below lists them.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A level of the protocol and of the formats on disk. A binary knows all levels up to its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Level(#[doc(hidden)] pub u8);

impl Level {
    /// What version 0.1.0 knows.
    pub const ONE: Self = Self(1);
    /// What came with version 0.1.1.
    pub const TWO: Self = Self(2);
    /// What came with version 0.1.2.
    pub const THREE: Self = Self(3);
    /// What came with version 0.1.3.
    pub const FOUR: Self = Self(4);
    /// What came with version 0.1.4.
    pub const FIVE: Self = Self(5);
    /// What came with version 0.1.5.
    pub const SIX: Self = Self(6);
    /// What came with version 0.2.0.
    pub const SEVEN: Self = Self(7);
    /// What came with version 0.3.0.
    pub const EIGHT: Self = Self(8);
    /// The level of this binary.
    pub const LATEST: Self = Self::EIGHT;

    /// The lowest level that this binary serves at. It has no link below it, and raises a swarm that is below it.
    #[doc(hidden)]
    pub const FLOOR: Self = Self::SEVEN;

    /// The level as a number.
    pub const fn get(self) -> u8 {
        self.0
    }
}

/// Gives [`Level`] a method for each capability, which is true from the level that has brought it.
macro_rules! capabilities {
    ($($level:ident { $($(#[$doc:meta])+ $name:ident,)+ })+) => {
        impl Level {$($(
            $(#[$doc])+
            #[doc(hidden)]
            pub const fn $name(self) -> bool {
                self.0 >= Self::$level.0
            }
        )+)+}
    };
}

capabilities! {
    TWO {
        /// Partitions split, and clients know of it.
        has_splits,
        /// Replicas and blocks are placed on different machines and zones.
        spreads_replicas,
        /// Lists, sets, sorted sets, streams and large hashes, with their edits and events.
        has_collections,
        /// Keys expire at dates, and age while the swarm is off.
        has_calendar,
        /// A backup reads the logs, to show one moment.
        has_log_readers,
        /// A restore may begin although scripts are stored.
        restores_beside_scripts,
        /// Asked early about a transaction that it has not seen, a partition records an abort, instead of saying "later".
        records_early_aborts,
        /// Members of a large swarm keep links only to a few neighbours.
        has_sparse_links,
    }
    THREE {
        /// A member may have the weight 0.
        has_members_without_data,
        /// One of two voters gives up its vote when it stops, so that the other serves alone.
        has_sole_voters,
        /// A split does not wait for a learner that is away or has no room.
        splits_past_stuck_learners,
        /// Operators remove nodes, and choose the number of replicas.
        has_policy,
        /// Keys that live as long as their client.
        has_registrations,
        /// A transaction's part may take several log entries.
        has_large_transactions,
    }
    FIVE {
        /// Members tell their labels, and count their stops.
        has_profiles,
        /// The log must have its end mark, so a lost tail is found.
        marks_log_end,
    }
    SIX {
        /// After a recovery or restore, new grants wait for the earlier leases.
        has_lock_delay,
        /// A leader that is short of memory forgets the fencing tokens of deleted keys.
        forgets_tokens,
        /// A member that can't dial another asks witnesses before it accuses it.
        has_witnesses,
        /// The lighter of two zones has a minority of each partition, so the swarm survives its loss.
        spares_lighter_zone,
        /// The lead stays away from a member with a slow disk.
        avoids_slow_disks,
        /// Snapshots have a faster checksum.
        has_xxh3_snapshots,
    }
    SEVEN {
        /// A new swarm records which swarms it continues, and a backup says where it comes from.
        records_ancestors,
        /// No member leads more than its share of the partitions, rounded up.
        leads_evenly,
        /// A dataset can have any bytes, and can be replaced.
        has_files,
        /// The replicas of a new block pass it on to each other.
        passes_blocks,
        /// A trim gives its list a new version, even if it removes nothing.
        counts_each_trim,
    }
}

impl Default for Level {
    fn default() -> Self {
        Self::ONE
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Why something above the floor is refused.
pub const UNFINISHED: &str = "this needs a newer level than the swarm has: start the new program on every node, \
                                     then run `roundtable upgrade finish`";
/// Why a request has waited in vain for its swarm to reach the floor.
pub const BELOW_FLOOR: &str =
    "the swarm is below level 7: upgrade its nodes to this version, or run `roundtable upgrade finish`";
