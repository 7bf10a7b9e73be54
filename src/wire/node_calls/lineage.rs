//! The swarms that a swarm continues. A ticket names one swarm, and is good for the swarms that continue it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Member, NodeCall};
use crate::Refusal;
use roundtable_core::id::SwarmId;
use roundtable_core::level::Level;
use roundtable_core::time::Timestamp;

/// The most ancestors that a swarm remembers. With more, it can no longer tell which they are.
pub const MAX_ANCESTORS: usize = 1024;

/// A swarm's *ancestors*: the swarms that have dissolved into it, the swarm whose backup it has restored, and their
/// ancestors. Each member keeps a copy, and copies merge in any order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    /// The swarm was created at a level that records ancestors.
    is_recorded: bool,
    /// The ancestors of one of its ancestors are unknown, so the list is of no use and stays empty.
    has_gaps: bool,
    ancestors: BTreeSet<SwarmId>,
}

/// Whether a swarm continues the swarm of a ticket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ancestry {
    /// It is that swarm, or has it as an ancestor.
    Continues,
    /// It has nothing to do with that swarm.
    Stranger,
    /// It can't tell, so the secret decides.
    Unknown,
}

impl Lineage {
    /// The lineage of a swarm that is being created at this level.
    pub fn of_new_swarm(level: Level) -> Self {
        Self { is_recorded: level.records_ancestors(), ..Self::default() }
    }

    /// What a swarm with this lineage and this `id` adds to the lineage of a swarm that continues it.
    #[must_use]
    pub fn passed_on(&self, id: SwarmId) -> Self {
        let mut passed = Self { is_recorded: false, has_gaps: !self.is_recorded, ancestors: [id].into() };
        passed.merge(&Self { is_recorded: false, ..self.clone() });
        passed
    }

    /// Adds what another copy knows. Returns whether any of it was new.
    pub fn merge(&mut self, other: &Self) -> bool {
        let before = (self.is_recorded, self.has_gaps, self.ancestors.len());
        self.is_recorded |= other.is_recorded;
        self.ancestors.extend(&other.ancestors);
        self.has_gaps |= other.has_gaps || self.ancestors.len() > MAX_ANCESTORS;
        if self.has_gaps {
            self.ancestors.clear();
        }
        before != (self.is_recorded, self.has_gaps, self.ancestors.len())
    }

    /// Whether the swarm with this lineage and this `id` continues any of the `wanted` swarms.
    pub fn descent(&self, id: SwarmId, wanted: &BTreeSet<SwarmId>) -> Ancestry {
        if self.ancestors.iter().chain([&id]).any(|known| known.is_among(wanted)) {
            Ancestry::Continues
        } else if self.is_recorded && !self.has_gaps {
            Ancestry::Stranger
        } else {
            Ancestry::Unknown
        }
    }
}

/// Ask a member for the lineage of its swarm. It responds with `None` if the swarm is below the level that has lineages.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GetLineage;

impl NodeCall for GetLineage {
    type Output = Option<Lineage>;

    fn answer(self, member: &mut impl Member, _: Timestamp) -> Result<Self::Output, Refusal> {
        member.lineage()
    }
}

/// Add to the lineage of a swarm. The member saves the result, and passes it on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddLineage {
    /// The swarm.
    pub swarm: SwarmId,
    /// What to add.
    pub lineage: Box<Lineage>,
}

impl NodeCall for AddLineage {
    type Output = ();

    fn answer(self, member: &mut impl Member, now: Timestamp) -> Result<(), Refusal> {
        member.add_lineage(self.swarm, &self.lineage, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u128) -> SwarmId {
        SwarmId::new(number << 80)
    }

    /// The lineage of a new swarm that has restored a backup of the swarm `number`.
    fn copy_of(original: &Lineage, number: u128) -> Lineage {
        let mut copy = Lineage::of_new_swarm(Level::LATEST);
        assert!(copy.merge(&original.passed_on(id(number))));
        copy
    }

    #[test]
    fn a_swarm_knows_its_ancestors_after_several_restores_and_at_any_depth() {
        let third = copy_of(&copy_of(&Lineage::of_new_swarm(Level::LATEST), 1), 2);
        let descent = |wanted| third.descent(id(3), &[wanted].into());
        assert_eq!([id(1), id(2).at_depth(2), id(3).at_depth(1)].map(descent), [Ancestry::Continues; 3]);
        assert_eq!(descent(id(4)), Ancestry::Stranger);
    }

    #[test]
    fn a_swarm_of_a_lower_level_cannot_tell_and_neither_can_its_copies() {
        let old = Lineage::of_new_swarm(Level::SIX);
        for lineage in [old.clone(), copy_of(&old, 1), copy_of(&copy_of(&old, 1), 2)] {
            assert_eq!(lineage.descent(id(3), &[id(4)].into()), Ancestry::Unknown);
        }
    }

    #[test]
    fn too_many_ancestors_refuse_no_ticket_and_are_no_news_again() {
        let first = Lineage::of_new_swarm(Level::LATEST);
        let mut lineage = first.clone();
        for number in 0..=MAX_ANCESTORS as u128 {
            assert!(lineage.merge(&first.passed_on(id(number))));
        }
        assert!(!lineage.merge(&first.passed_on(id(0))));
        assert_eq!(lineage.descent(id(9999), &[id(0)].into()), Ancestry::Unknown);
    }
}
