//! What a recovery may still do if the swarm turns out to have grown after the examination.
//!
//! The survivors may learn of a split only while they recover: for example, a member without data has heard of a child,
//! and the recovery lets it complete the growth. That child had no action, because its keys counted as its parent's. So
//! the parent's action also applies to the child. Nothing else is added, since nobody has confirmed its loss.

use super::{Action, Findings};
use roundtable_core::id::PartitionId;
use roundtable_core::vec_map::VecMap;
use roundtable_ring::{Division, Span};

/// The action of each partition that an examination has seen, by the partition's id, which no growth changes.
#[derive(Debug)]
pub(super) struct Plan(VecMap<PartitionId, Option<Action>>);

impl Plan {
    /// The `seen` partitions and the actions are numbered by `division`.
    pub(super) fn new(
        division: Division,
        seen: impl IntoIterator<Item = PartitionId>,
        actions: &[Action],
    ) -> Self {
        let action_of = |number| actions.iter().copied().find(|action| action.partition == number);
        let planned = |number| Some((span_of(division, number)?.id(), action_of(number)));
        Self(seen.into_iter().filter_map(planned).collect())
    }

    /// The actions for the findings of a later division, as far as this plan covers their keys. A partition starts empty
    /// only if its keys were given up in this plan.
    pub(super) fn continued(&self, division: Division, findings: &Findings) -> Vec<Action> {
        let is_covered = |action: &Action| {
            let earlier = span_of(division, action.partition).and_then(|span| self.action_for(span));
            earlier.is_some_and(|earlier| earlier.empty || !action.empty)
        };
        Action::all_for(findings, true).into_iter().filter(is_covered).collect()
    }

    /// The action of the partition that had these keys at the examination.
    fn action_for(&self, span: Span) -> Option<Action> {
        *(0..=span.depth()).rev().find_map(|depth| self.0.get(&span.before(depth).id()))?
    }
}

/// While the swarm grows, the number of a child is its parent's, plus the number of partitions.
fn span_of(division: Division, number: PartitionId) -> Option<Span> {
    match number.0.checked_sub(division.count().get()) {
        None => division.numbered(number),
        Some(parent) => division.numbered(PartitionId(parent))?.halves().map(|[_, child]| child),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recovery::Outage;
    use crate::report::testing::node;

    /// Two partitions have become four, and all are lost. Returns those that start empty.
    fn abandoned(seen: u32, actions: &[(u32, bool)]) -> Vec<u32> {
        let action = |&(number, empty)| Action { partition: PartitionId(number), node: node(1), empty };
        let actions: Vec<Action> = actions.iter().map(action).collect();
        let plan = Plan::new(Division::of(2, 0).unwrap(), (0..seen).map(PartitionId), &actions);
        let lost = (0..4).map(|number| (PartitionId(number), Outage::Lost { heir: Some(node(1)) }));
        let continued = plan.continued(Division::of(4, 1).unwrap(), &lost.collect());
        continued.iter().map(|action| action.partition.0).collect()
    }

    #[test]
    fn only_keys_that_were_given_up_start_empty() {
        assert_eq!(abandoned(2, &[(0, true), (1, true)]), [0, 1, 2, 3]);
        assert_eq!(abandoned(2, &[(1, true)]), [2, 3]);
        assert_eq!(abandoned(2, &[(0, true), (1, false)]), [0, 1]);
        assert_eq!(abandoned(3, &[(0, true)]), [0], "the child was seen, and had no action");
        assert_eq!(abandoned(3, &[(2, true)]), [1]);
    }
}
