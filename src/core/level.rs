//! Levels: which part of the protocol, and of the formats on disk, may be used.
//!
//! **Problem.** During a rolling upgrade, old and new binaries serve one swarm, and each node may be put back. An old
//! binary closes a link, halts a replica or reports damage if it meets what it doesn't know.
//!
//! **Method.** Everything in a message, a log or a snapshot belongs to a level. A released level never changes: what is
//! new is a variant at the end of an enum, and belongs to the next one. Four things have a level:
//!
//! - a *binary* has the highest that it knows;
//! - a *link* has the lower of its two binaries. Nothing above it is sent;
//! - a *member* has the level of its swarm, on its disk. It rises only with `roundtable upgrade finish`. From then on
//!   older binaries refuse the directory, and are no members;
//! - a *partition* has a level in its log. Its leader raises it once all replicas are on members of that level, and
//!   refuses operations above it.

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
    /// The level of this binary.
    pub const LATEST: Self = Self::SIX;

    /// The level as a number.
    pub const fn get(self) -> u8 {
        self.0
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

/// Why something of a higher level is refused. Binaries of level 2 compare this sentence, so it never changes.
pub const UNFINISHED: &str = "this needs a newer level than the swarm has: start the new program on every node, \
                                     then run `roundtable upgrade finish`";
