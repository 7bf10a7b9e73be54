//! The programs that machines run. All are this code, but each acts as a release with other levels.

use roundtable_core::level::Level;

/// The levels of a release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Program {
    /// The highest level that it knows.
    pub(crate) binary: Level,
    /// The level to which it raises a swarm by itself, and below which it has no link.
    pub(crate) floor: Level,
}

impl Program {
    /// This version.
    pub(crate) const CURRENT: Self = Self { binary: Level::LATEST, floor: Level::FLOOR };
}

/// The two programs of a rolling upgrade. The swarm begins at the floor of the old one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Upgrade {
    pub(crate) old: Program,
    pub(crate) new: Program,
}

impl Upgrade {
    /// All machines run this version.
    pub(crate) const NONE: Self = Self { old: Program::CURRENT, new: Program::CURRENT };

    /// The new program knows one more level, which the swarm uses only after a finish. These are the levels of 0.1.10 and
    /// 0.2.0, because no level above this version's floor adds an operation.
    pub(crate) const BETWEEN_LEVELS: Self = Self {
        old: Program { binary: Level::SIX, floor: Level::SIX },
        new: Program { binary: Level::SEVEN, floor: Level::SIX },
    };

    /// The old program knows the floor, but leaves its swarm at this level, as 0.2.0 does at level 6. This version raises
    /// the swarm by itself.
    pub(crate) const fn to_floor(level: Level) -> Self {
        Self { old: Program { binary: Level::FLOOR, floor: level }, new: Program::CURRENT }
    }

    /// The level that the swarm begins at. Without an upgrade, that is the highest.
    pub(crate) fn first_level(self) -> Level {
        if self.old == self.new { self.old.binary } else { self.old.floor }
    }
}
