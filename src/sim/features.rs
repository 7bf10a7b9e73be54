//! The features that only some runs have, such as five replicas or an upgrade.
//!
//! **Problem.** Many bugs need two features at once. If features depend on each other, as bits of small seeds do, some
//! pairs never meet.
//!
//! **Method.** Each feature is drawn from a hash of the seed and its own name, so a new feature changes no other draw. A
//! [`Scenario`] can force features on or off. A feature that was drawn may still not occur: a registration fails until
//! an upgrade is finished. So `coverage` counts only what a run has seen.

use std::collections::BTreeSet;
use std::fmt::{self, Write as _};
use std::str::FromStr;

use sha2::{Digest as _, Sha256};

use super::run::{Options, Report};
use crate::world::program::Upgrade;
use roundtable_core::level::Level;
#[cfg(any(test, feature = "mutations"))]
use roundtable_core::mutation::Mutation;

/// Something that only some runs have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Feature {
    /// The swarm begins with two durable nodes, which often stop.
    TwoNodes,
    /// The swarm has so many nodes that they link on need.
    LargeSwarm,
    /// The nodes are spread over four machines, instead of sharing one.
    Machines,
    /// The swarm has five replicas: from its creation, or as soon as its upgrade is finished.
    FiveReplicas,
    /// The swarm begins below the floor, and the new binary raises it during the faults.
    UpgradeBelowFloor,
    /// The swarm begins with a quarter of its partitions, and grows.
    Growth,
    /// An operator removes nodes. With five replicas, the operator also changes their number.
    Removals,
    /// Members without data come and go.
    Visitors,
    /// Transactions take leases and go in pieces, and clients of the transaction engine are cancelled.
    Stages,
    /// Clients push and pop jobs.
    Queue,
    /// Servers register keys and die, while mirrors follow them.
    Registry,
    /// Members of a pool come, go and lose their locks, while callers send requests to its shards.
    Shards,
    /// All clients rest for minutes or hours, in the middle of the faults.
    Rest,
    /// The swarm begins with a binary of level 6, and is upgraded and finished during the faults.
    UpgradeFromSix,
}

/// The kinds of upgrade.
pub(crate) const UPGRADES: [Feature; 2] = [Feature::UpgradeBelowFloor, Feature::UpgradeFromSix];

struct Definition {
    name: &'static str,
    /// One of so many seeds draws the feature.
    one_in: u64,
    /// The feature has occurred if this count of a [`Report`] is above zero.
    evidence: &'static str,
}

impl Feature {
    /// All features.
    pub const ALL: [Self; 14] = [
        Self::TwoNodes,
        Self::LargeSwarm,
        Self::Machines,
        Self::FiveReplicas,
        Self::UpgradeBelowFloor,
        Self::Growth,
        Self::Removals,
        Self::Visitors,
        Self::Stages,
        Self::Queue,
        Self::Registry,
        Self::Shards,
        Self::Rest,
        Self::UpgradeFromSix,
    ];

    const fn definition(self) -> Definition {
        let (name, one_in, evidence) = match self {
            Self::TwoNodes => ("two-nodes", 4, "stops in a swarm of two"),
            Self::LargeSwarm => ("large-swarm", 4, "large swarms"),
            Self::Machines => ("machines", 2, "swarms on several machines"),
            Self::FiveReplicas => ("five-replicas", 2, "swarms with five replicas"),
            Self::UpgradeBelowFloor => {
                ("upgrade-below-floor", 5, "programs of a swarm below the floor replaced")
            }
            Self::UpgradeFromSix => ("upgrade-from-6", 3, "programs of level 6 replaced"),
            Self::Growth => ("growth", 2, "splits"),
            Self::Removals => ("removals", 4, "removals"),
            Self::Visitors => ("visitors", 2, "visitors"),
            Self::Stages => ("stages", 2, "staged transactions committed"),
            Self::Queue => ("queue", 2, "jobs popped"),
            Self::Registry => ("registry", 4, "registrations lapsed"),
            Self::Shards => ("shards", 4, "requests to shards answered"),
            Self::Rest => ("rest", 15, "rests of minutes or hours"),
        };
        Definition { name, one_in, evidence }
    }

    /// Its name on the command line.
    pub const fn name(self) -> &'static str {
        self.definition().name
    }

    /// The name of the count that shows that the feature has occurred.
    pub(crate) const fn evidence(self) -> &'static str {
        self.definition().evidence
    }

    /// Whether the feature has really occurred in a run.
    pub fn occurred_in(self, report: &Report) -> bool {
        report.counts.get(self.evidence()).is_some_and(|count| *count > 0)
    }

    /// Why no run can have both features; `None` if a run can.
    pub fn conflict_with(self, other: Self) -> Option<&'static str> {
        match (self.min(other), self.max(other)) {
            (Self::TwoNodes, Self::LargeSwarm) => Some("a swarm begins with one number of nodes"),
            (a, b) if a != b && UPGRADES.contains(&a) && UPGRADES.contains(&b) => {
                Some("a swarm begins with one program")
            }
            _ => None,
        }
    }

    fn is_drawn_by(self, seed: u64) -> bool {
        let hash = Sha256::new().chain_update(seed.to_le_bytes()).chain_update(self.name()).finalize();
        u64::from_le_bytes(std::array::from_fn(|at| hash[at])).is_multiple_of(self.definition().one_in)
    }
}

impl fmt::Display for Feature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// No feature has this name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the features are {}", Feature::ALL.map(Feature::name).join(", "))]
#[non_exhaustive]
pub struct UnknownFeature;

impl FromStr for Feature {
    type Err = UnknownFeature;

    fn from_str(name: &str) -> Result<Self, UnknownFeature> {
        Self::ALL.into_iter().find(|feature| feature.name() == name).ok_or(UnknownFeature)
    }
}

/// A seed and the features of its run. The same scenario gives the same run, bit for bit.
///
/// It displays as the arguments of `sim` that select it: `--seed 7 --with growth`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Scenario {
    pub(crate) seed: u64,
    // Invariant: no two of them conflict.
    features: BTreeSet<Feature>,
}

impl Scenario {
    /// The scenario with the features that the seed draws. Of two that conflict, it keeps the first.
    pub fn of(seed: u64) -> Self {
        let drawn: Vec<_> = Feature::ALL.into_iter().rev().filter(|it| it.is_drawn_by(seed)).collect();
        Self { seed, features: BTreeSet::new() }.with(&drawn)
    }

    /// The scenario of this seed, with the features that a planted fault needs.
    #[cfg(any(test, feature = "mutations"))]
    pub fn for_finding(mutation: Mutation, seed: u64) -> Self {
        // Large swarms, pools and rests take the most time.
        let quick = Self::of(seed).without(&[Feature::LargeSwarm, Feature::Shards, Feature::Rest]);
        let plain = Self::of(seed).without(&Feature::ALL);
        match mutation {
            Mutation::IdleCloseIsBreak => quick.with(&[Feature::LargeSwarm]),
            Mutation::EntryBeforeFinish => quick.with(&[Feature::UpgradeFromSix]),
            Mutation::RegisteredKeyStays | Mutation::ListingMissesDeletes => quick.with(&[Feature::Registry]),
            Mutation::WriteBehindSplit | Mutation::ChildCountsAnew | Mutation::LocksStayBehind => {
                quick.with(&[Feature::Growth])
            }
            // Such a swarm has disks, and begins at a level whose logs have no dates.
            Mutation::IdleTimeForgotten | Mutation::WipedNodeVotes => {
                plain.with(&[Feature::UpgradeBelowFloor])
            }
            // These need many transactions and backups, which other features hold up.
            Mutation::ConditionsNotLocked
            | Mutation::RefusalNotRecorded
            | Mutation::AbortNotRecorded
            | Mutation::CutIgnoresCauses
            | Mutation::EndedWaitReleases
            | Mutation::LostHolderWrites
            | Mutation::EachAtItsOwnMoment => plain,
            _ => quick,
        }
    }

    /// Forces features on. Each replaces those that it conflicts with.
    #[must_use]
    pub fn with(mut self, features: &[Feature]) -> Self {
        for feature in features {
            self.features.retain(|other| feature.conflict_with(*other).is_none());
            self.features.insert(*feature);
        }
        self
    }

    /// Forces features off.
    #[must_use]
    pub fn without(mut self, features: &[Feature]) -> Self {
        self.features.retain(|feature| !features.contains(feature));
        self
    }

    /// Whether the run has the feature.
    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    /// The upgrade, if the swarm begins with an old binary.
    pub(crate) fn upgrade(&self) -> Option<Upgrade> {
        let below_floor = Level(1 + u8::try_from(self.seed % u64::from(Level::FLOOR.get() - 1)).ok()?);
        self.features().find_map(|feature| match feature {
            Feature::UpgradeBelowFloor => Some(Upgrade::to_floor(below_floor)),
            Feature::UpgradeFromSix => Some(Upgrade::BETWEEN_LEVELS),
            _ => None,
        })
    }

    /// The features of the run.
    pub fn features(&self) -> impl Iterator<Item = Feature> {
        self.features.iter().copied()
    }

    /// The command that repeats the run, and prints its steps.
    pub fn replay_command(&self, options: &Options) -> String {
        let mut command = format!("cargo run --profile sim --features sim --bin sim -- {self}");
        if options.operations != Options::default().operations {
            _ = write!(command, " --operations {}", options.operations);
        }
        command + " --trace"
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let drawn = Self::of(self.seed).features;
        write!(f, "--seed {}", self.seed)?;
        self.features.difference(&drawn).try_for_each(|feature| write!(f, " --with {feature}"))?;
        drawn.difference(&self.features).try_for_each(|feature| write!(f, " --without {feature}"))
    }
}

/// The first seeds that draw the features that a planted fault needs. [`Scenario::for_finding`] forces them instead.
#[cfg(feature = "mutations")]
pub fn seeds_for(mutation: Mutation, count: u64) -> impl Iterator<Item = u64> {
    let fits = move |seed: &u64| {
        let drawn = Scenario::of(*seed);
        Scenario::for_finding(mutation, *seed).features().all(|feature| drawn.has(feature))
    };
    (0..).filter(fits).zip(0..count).map(|(seed, _)| seed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn features_are_drawn_independently() {
        const SEEDS: u32 = 4_000;
        let draws = Feature::ALL.map(|feature| {
            let seeds: BTreeSet<_> =
                (0..u64::from(SEEDS)).filter(|seed| feature.is_drawn_by(*seed)).collect();
            (feature, 1.0 / f64::from(u32::try_from(feature.definition().one_in).unwrap()), seeds)
        });
        for (at, (a, chance_a, seeds_a)) in draws.iter().enumerate() {
            for (b, chance_b, seeds_b) in &draws[..at] {
                let both = f64::from(u32::try_from(seeds_a.intersection(seeds_b).count()).unwrap());
                let expected = f64::from(SEEDS) * chance_a * chance_b;
                assert!((both - expected).abs() < 4.0 * expected.sqrt(), "{a}, {b}: {both}, not {expected}");
            }
        }
    }

    #[test]
    fn a_forced_feature_replaces_those_that_it_conflicts_with() {
        let pairs = Feature::ALL.into_iter().flat_map(|first| Feature::ALL.map(|second| (first, second)));
        for (first, second) in pairs.filter(|(first, second)| first.conflict_with(*second).is_some()) {
            for scenario in (0..200).map(Scenario::of) {
                assert!(!(scenario.has(first) && scenario.has(second)), "{scenario}");
                let forced = scenario.with(&[second]);
                assert!(forced.has(second) && !forced.has(first), "{forced}");
            }
        }
    }

    #[test]
    fn the_arguments_of_a_scenario_select_it_again() {
        for seed in 0..50 {
            let scenario = Scenario::of(seed).with(&[Feature::LargeSwarm]).without(&[Feature::Queue]);
            let arguments = scenario.to_string();
            let words: Vec<_> = arguments.split(' ').collect();
            let named = |option: &str| -> Vec<Feature> {
                words.chunks(2).filter(|it| it[0] == option).map(|it| it[1].parse().unwrap()).collect()
            };
            let again = Scenario::of(words[1].parse().unwrap());
            assert_eq!(again.with(&named("--with")).without(&named("--without")), scenario);
        }
    }
}
