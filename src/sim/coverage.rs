//! Counts in how many runs each feature, and each pair of features, has really occurred.

use std::collections::BTreeMap;
use std::fmt;

use super::features::{Feature, Scenario};
use super::run::Report;

/// The features and pairs that have occurred in some runs. It displays as a table.
#[derive(Debug, Clone, Default)]
pub struct Coverage {
    /// The runs with both features. A feature paired with itself counts the runs with that feature.
    // Invariant: in each key, the first <= the second.
    runs: BTreeMap<(Feature, Feature), u64>,
}

impl Coverage {
    /// Counts a run.
    pub fn add(&mut self, report: &Report) {
        self.count(|feature| feature.occurred_in(report));
    }

    fn count(&mut self, occurred: impl Fn(Feature) -> bool) {
        for pair in pairs().filter(|(a, b)| occurred(*a) && occurred(*b)) {
            *self.runs.entry(pair).or_default() += 1;
        }
    }

    /// The pairs that can occur, but never did.
    pub fn missing_pairs(&self) -> Vec<(Feature, Feature)> {
        let possible = pairs().filter(|(a, b)| a != b && a.conflict_with(*b).is_none());
        possible.filter(|pair| !self.runs.contains_key(pair)).collect()
    }

    /// The scenario of this seed, with as many missing pairs forced as fit together. `None`: no pair is missing.
    pub fn next_scenario(&self, seed: u64) -> Option<Scenario> {
        let mut forced: Vec<Feature> = Vec::new();
        for (a, b) in self.missing_pairs() {
            if forced.iter().all(|it| it.conflict_with(a).or(it.conflict_with(b)).is_none()) {
                forced.extend([a, b]);
            }
        }
        (!forced.is_empty()).then(|| Scenario::of(seed).with(&forced))
    }
}

/// Each pair once, and each feature with itself.
fn pairs() -> impl Iterator<Item = (Feature, Feature)> {
    Feature::ALL.into_iter().flat_map(|a| Feature::ALL.map(|b| (a, b))).filter(|(a, b)| a <= b)
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = self.runs.values().max().map_or(0, |most| most.to_string().len()).max(2) + 1;
        writeln!(f, "runs in which both features occurred (diagonal: one feature; -: impossible)")?;
        write!(f, "{:17}", "")?;
        (1..=Feature::ALL.len()).try_for_each(|number| write!(f, "{number:width$}"))?;
        for (number, row) in (1..).zip(Feature::ALL) {
            write!(f, "\n{number:2} {row:14}")?;
            for column in Feature::ALL.into_iter().take(number) {
                match row.conflict_with(column) {
                    Some(_) => write!(f, "{:>width$}", "-")?,
                    None => write!(f, "{:width$}", self.runs.get(&(column, row)).unwrap_or(&0))?,
                }
            }
        }
        let missing: Vec<_> = self.missing_pairs().iter().map(|(a, b)| format!("{a} + {b}")).collect();
        if missing.is_empty() {
            write!(f, "\nevery possible pair occurred")
        } else {
            write!(f, "\npairs that never occurred: {}", missing.join(", "))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::features::UPGRADES;

    #[test]
    fn a_pair_is_missing_until_one_run_has_both() {
        let (mut coverage, pair) = (Coverage::default(), (Feature::Growth, Feature::Queue));
        coverage.count(|feature| feature == pair.0);
        coverage.count(|feature| feature == pair.1);
        assert!(coverage.missing_pairs().contains(&pair));
        assert!(coverage.to_string().contains("growth + queue"), "{coverage}");
        coverage.count(|feature| feature == pair.0 || feature == pair.1);
        assert!(!coverage.missing_pairs().contains(&pair));
        assert_eq!((coverage.runs[&pair], coverage.runs[&(pair.0, pair.0)]), (1, 2));
    }

    #[test]
    fn a_thousand_seeds_draw_every_possible_pair() {
        let mut coverage = Coverage::default();
        for scenario in (0..1000).map(Scenario::of) {
            coverage.count(|feature| scenario.has(feature));
        }
        assert_eq!(coverage.missing_pairs(), []);
    }

    #[test]
    fn two_forced_scenarios_for_each_upgrade_have_every_possible_pair() {
        let mut coverage = Coverage::default();
        for seed in 0..2 * UPGRADES.len() as u64 {
            let scenario = coverage.next_scenario(seed).unwrap();
            coverage.count(|feature| scenario.has(feature));
        }
        assert_eq!(coverage.next_scenario(0), None);
    }
}
