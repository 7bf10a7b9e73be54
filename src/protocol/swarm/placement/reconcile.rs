//! Moves a partition's replicas to where the ring wants them, one safe step at a time.
//!
//! Only a group's leader takes steps. Each step is a Raft membership change that is refused unless it is based on the
//! group's current configuration, so two nodes that both believe that they lead cannot undo each other's changes.
//!
//! The order keeps every intermediate configuration at least as safe as the one before. First, add new replicas as
//! learners, which costs no quorum. Once they have caught up and are linked, promote them and remove unwanted
//! replicas in one joint change. Then transfer leadership to the owner. A leader that is to be removed transfers
//! leadership first, and its successor removes it.
//!
//! **No removal lowers the number of failures that a group survives**, except to the number that the ring asks for.
//! For example, five voters with one away survive another failure. They stay five if the ring wants three that include
//! the absent one. Only a voter that leaves the swarm goes regardless: waiting would not keep it.
//!
//! **A death never leaves two voters.** Three voters with a dead one need the same two nodes as two voters do, but the
//! dead one may return and form a majority with either of them. So it keeps its vote until a successor has one. The
//! same holds for a dead fifth voter next to four living ones.

use std::cmp::Reverse;

use roundtable_core::id::NodeId;

/// The replicas of a Raft group as its leader sees them. This is the input for choosing the next move.
#[derive(Debug, Clone, Default)]
pub(crate) struct GroupView {
    /// The nodes whose replicas vote.
    pub(crate) voters: Vec<NodeId>,
    /// The nodes whose replicas are learners, and whether each has caught up.
    pub(crate) learners: Vec<(NodeId, bool)>,
    /// The voters that cannot be reached, and may return with their replicas.
    pub(crate) away: Vec<NodeId>,
    /// The replicas that have lost their data. Their nodes get no new replica until the lost one is removed from the
    /// group.
    pub(crate) lost: Vec<NodeId>,
    /// The voters that are leaving the swarm, or that an operator has removed.
    pub(crate) leaving: Vec<NodeId>,
    /// The learners that may fail together with the leader, because they are on its machine or in its zone.
    pub(crate) beside: Vec<NodeId>,
    /// The learners that stay in the Raft group even if the ring doesn't want a replica on their nodes, such as a
    /// stopped voter that is expected to return.
    pub(crate) kept: Vec<NodeId>,
}

/// The next change that moves a Raft group's replicas or leader towards what the ring wants.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PlacementStep {
    /// Add learners on these nodes.
    AddLearners(Vec<NodeId>),
    /// Promote these learners and remove these replicas, in one change.
    Replace { promote: Vec<NodeId>, remove: Vec<NodeId> },
    /// Transfer leadership to this voter.
    Transfer(NodeId),
}

/// The step that brings the group led by `me` closer to `targets` (the ring's replica set, the wanted leader
/// first). `None`: there is nothing to do, or no safe step now.
pub(crate) fn next_step(
    me: NodeId,
    group: &GroupView,
    targets: &[NodeId],
    linked: impl Fn(NodeId) -> bool,
) -> Option<PlacementStep> {
    let linked = |node: NodeId| node == me || linked(node);
    let is_voter = |node: &NodeId| group.voters.contains(node);
    let is_learner = |node: &NodeId| group.learners.iter().any(|(learner, _)| learner == node);
    // A node that lost its replica gets another one, once the lost one is removed.
    let targets: &[NodeId] =
        &targets.iter().copied().filter(|node| !group.lost.contains(node)).collect::<Vec<_>>();

    if !is_voter(&me) {
        // A change from before its election has taken this leader's vote. Only another leader can give it back.
        let mut heirs = targets.iter().chain(&group.voters).copied();
        return heirs.find(|node| is_voter(node) && linked(*node)).map(PlacementStep::Transfer);
    }

    let missing: Vec<NodeId> = targets
        .iter()
        .copied()
        .filter(|node| !is_voter(node) && !is_learner(node) && linked(*node))
        .collect();
    if !missing.is_empty() {
        return Some(PlacementStep::AddLearners(missing));
    }

    let still_catching_up =
        group.learners.iter().any(|(node, caught_up)| !caught_up && targets.contains(node) && linked(*node));
    let heir = targets.iter().copied().find(|node| is_voter(node) && linked(*node));
    if !still_catching_up && let Some(step) = replacement(me, group, targets, &linked) {
        // A leader cannot remove itself. If its successor got a vote on the same machine, that machine would have half
        // of the votes.
        let crowds = matches!(&step, PlacementStep::Replace { promote, .. } if promote.iter().any(|node| group.beside.contains(node)));
        return Some(heir.filter(|_| crowds && !targets.contains(&me)).map_or(step, PlacementStep::Transfer));
    }

    let owner = *targets.first()?;
    if owner != me && is_voter(&owner) && linked(owner) {
        return Some(PlacementStep::Transfer(owner));
    }
    heir.filter(|_| !targets.contains(&me)).map(PlacementStep::Transfer)
}

/// Promotes the learners that have caught up and removes unwanted replicas, as long as that leaves no fewer voters
/// than the ring asks for, and a linked majority among them.
fn replacement(
    me: NodeId,
    group: &GroupView,
    targets: &[NodeId],
    linked: &impl Fn(NodeId) -> bool,
) -> Option<PlacementStep> {
    let promote: Vec<NodeId> = group
        .learners
        .iter()
        .filter(|(node, caught_up)| *caught_up && targets.contains(node) && linked(*node))
        .map(|(node, _)| *node)
        .collect();
    let unwanted_learners =
        group.learners.iter().map(|(node, _)| *node).filter(|node| {
            group.lost.contains(node) || !targets.contains(node) && !group.kept.contains(node)
        });
    let mut unwanted_voters: Vec<NodeId> =
        group.voters.iter().copied().filter(|node| *node != me && !targets.contains(node)).collect();
    // Remove unreachable voters first: they weigh on the quorum.
    unwanted_voters
        .sort_by_key(|node| (linked(*node), !group.lost.contains(node), !group.leaving.contains(node)));
    let voters: Vec<NodeId> = group.voters.iter().chain(&promote).copied().collect();
    unwanted_voters.truncate(voters.len().saturating_sub(targets.len()));
    unwanted_voters.truncate(safe_removals(group, &voters, &unwanted_voters, targets, linked));
    let remaining = voters.len() - unwanted_voters.len();
    // A leader that is no target goes with the next step, so it doesn't stand in for the voter that is away.
    let goes_next = !targets.contains(&me)
        && remaining == targets.len() + 1
        && group.lost.is_empty()
        && targets.iter().all(|node| linked(*node));
    if (remaining == 2 || matches!(targets.len(), 2 | 4) && (goes_next || remaining == targets.len()))
        && let Some(kept) = unwanted_voters.iter().position(|node| group.away.contains(node))
    {
        unwanted_voters.remove(kept);
    }

    let voters_after: Vec<NodeId> =
        voters.into_iter().filter(|node| !unwanted_voters.contains(node)).collect();
    let linked_after = voters_after.iter().filter(|node| linked(**node)).count();
    if linked_after * 2 <= voters_after.len() {
        return None;
    }
    let remove: Vec<NodeId> = unwanted_voters.into_iter().chain(unwanted_learners).collect();
    (!promote.is_empty() || !remove.is_empty()).then_some(PlacementStep::Replace { promote, remove })
}

/// How many of the `unwanted` voters go, counted from the first. All go, unless the group survives more failures with
/// some of them: now, or else when those that are away return.
fn safe_removals(
    group: &GroupView,
    voters: &[NodeId],
    unwanted: &[NodeId],
    targets: &[NodeId],
    linked: &impl Fn(NodeId) -> bool,
) -> usize {
    // The ring asks for no more than this. Lost replicas count, because they are rebuilt.
    let enough = (targets.len() + group.lost.len()).div_ceil(2);
    let failures_to_stop = |removals: usize, after_return: bool| {
        let returns = |node: &NodeId| after_return && unwanted.contains(node) && group.away.contains(node);
        let works = |node: &NodeId| (linked(*node) || returns(node)) && !group.lost.contains(node);
        let working =
            voters.iter().filter(|node| !unwanted[..removals].contains(node) && works(node)).count();
        working.saturating_sub((voters.len() - removals) / 2).min(enough)
    };
    let must_go = |node| group.lost.contains(node) || group.leaving.contains(node);
    let least = unwanted.iter().rposition(must_go).map_or(0, |last| last + 1);
    let rank = |&removals: &usize| {
        let is_all = removals == unwanted.len();
        (failures_to_stop(removals, false), failures_to_stop(removals, true), is_all, Reverse(removals))
    };
    (least..=unwanted.len()).max_by_key(rank).unwrap_or(least)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(n: u8) -> NodeId {
        NodeId::from_public_key([n; 32])
    }

    fn nodes(ns: &[u8]) -> Vec<NodeId> {
        ns.iter().map(|n| node(*n)).collect()
    }

    fn group(voters: &[u8], learners: &[(u8, bool)]) -> GroupView {
        GroupView {
            voters: nodes(voters),
            learners: learners.iter().map(|(n, caught_up)| (node(*n), *caught_up)).collect(),
            ..GroupView::default()
        }
    }

    fn step(group: &GroupView, targets: &[u8], unlinked: &[u8]) -> Option<PlacementStep> {
        next_step(node(1), group, &nodes(targets), |node| !nodes(unlinked).contains(&node))
    }

    #[test]
    fn a_leader_without_a_vote_hands_over() {
        let waiting = group(&[2, 3, 4], &[(1, false), (5, true)]);
        assert_eq!(step(&waiting, &[1, 5, 3], &[]), Some(PlacementStep::Transfer(node(3))));
        assert_eq!(step(&waiting, &[1, 5, 3], &[3]), Some(PlacementStep::Transfer(node(2))));
        assert_eq!(step(&waiting, &[1, 5, 3], &[2, 3, 4]), None);
    }

    #[test]
    fn newcomers_start_as_learners_and_vote_when_they_have_caught_up() {
        assert_eq!(
            step(&group(&[1], &[]), &[1, 2, 3], &[]),
            Some(PlacementStep::AddLearners(nodes(&[2, 3])))
        );
        assert_eq!(step(&group(&[1], &[(2, true), (3, false)]), &[1, 2, 3], &[]), None);
        assert_eq!(
            step(&group(&[1], &[(2, true), (3, true)]), &[1, 2, 3], &[]),
            Some(PlacementStep::Replace { promote: nodes(&[2, 3]), remove: vec![] })
        );
    }

    #[test]
    fn a_learner_that_died_does_not_hold_up_the_others() {
        assert_eq!(
            step(&group(&[1], &[(2, true), (3, false)]), &[1, 2, 3], &[3]),
            Some(PlacementStep::Replace { promote: nodes(&[2]), remove: vec![] })
        );
    }

    #[test]
    fn a_replica_goes_only_when_its_successor_votes() {
        let moving = group(&[1, 2, 3], &[(4, false)]);
        assert_eq!(step(&moving, &[1, 2, 4], &[]), None);
        let ready = group(&[1, 2, 3], &[(4, true)]);
        assert_eq!(
            step(&ready, &[1, 2, 4], &[]),
            Some(PlacementStep::Replace { promote: nodes(&[4]), remove: nodes(&[3]) })
        );
    }

    #[test]
    fn a_dead_voter_goes_before_a_live_one() {
        let group = group(&[1, 2, 3], &[(4, true)]);
        assert_eq!(
            step(&group, &[1, 4, 5], &[3, 5]),
            Some(PlacementStep::Replace { promote: nodes(&[4]), remove: nodes(&[3]) })
        );
    }

    #[test]
    fn nothing_changes_without_a_linked_majority_afterwards() {
        assert_eq!(step(&group(&[1, 2, 3, 4], &[]), &[1, 2, 3], &[2, 3]), None);
    }

    #[test]
    fn when_members_leave_the_group_shrinks() {
        assert_eq!(
            step(&group(&[1, 2, 3], &[]), &[1, 2], &[]),
            Some(PlacementStep::Replace { promote: vec![], remove: nodes(&[3]) })
        );
        assert_eq!(
            step(&group(&[1, 2], &[]), &[1], &[]),
            Some(PlacementStep::Replace { promote: vec![], remove: nodes(&[2]) })
        );
    }

    #[test]
    fn a_voter_that_may_return_stays_if_two_would_remain() {
        let without_3 = |learners| GroupView { away: nodes(&[3]), ..group(&[1, 2, 3], learners) };
        let replace =
            |promote, remove| Some(PlacementStep::Replace { promote: nodes(promote), remove: nodes(remove) });
        assert_eq!(step(&without_3(&[]), &[1, 2], &[3]), None);
        assert_eq!(step(&without_3(&[(4, true)]), &[1, 2, 4], &[3]), replace(&[4], &[3]));
        // Node 2 leaves.
        assert_eq!(step(&without_3(&[(4, true)]), &[1, 4], &[3]), replace(&[4], &[2]));
        assert_eq!(step(&without_3(&[]), &[1], &[3]), replace(&[], &[3, 2]));
    }

    #[test]
    fn a_leader_that_is_about_to_go_does_not_replace_a_voter_that_may_return() {
        let group = GroupView { away: nodes(&[3]), ..group(&[1, 2, 3, 4, 5], &[]) };
        assert_eq!(
            step(&group, &[2, 4], &[3]),
            Some(PlacementStep::Replace { promote: vec![], remove: nodes(&[5]) })
        );
    }

    #[test]
    fn a_fifth_voter_that_may_return_stays_unless_two_are_away() {
        let without = |away| GroupView { away: nodes(away), ..group(&[1, 2, 3, 4, 5], &[]) };
        assert_eq!(step(&without(&[5]), &[1, 2, 3, 4], &[5]), None);
        assert_eq!(
            step(&without(&[4, 5]), &[1, 2, 3], &[4, 5]),
            Some(PlacementStep::Replace { promote: vec![], remove: nodes(&[4, 5]) })
        );
    }

    #[test]
    fn five_voters_become_three_only_when_those_three_are_present() {
        let without = |away| GroupView { away: nodes(away), ..group(&[1, 2, 3, 4, 5], &[]) };
        assert_eq!(step(&without(&[3]), &[1, 2, 3], &[3]), None);
        assert_eq!(
            step(&without(&[]), &[1, 2, 3], &[]),
            Some(PlacementStep::Replace { promote: vec![], remove: nodes(&[4, 5]) })
        );
    }

    #[test]
    fn five_voters_do_not_become_two_when_one_of_three_is_lost() {
        for group in [group(&[1, 2, 3, 4, 5], &[]), group(&[1, 2, 4, 5], &[(3, false)])] {
            assert_eq!(
                step(&GroupView { lost: nodes(&[3]), ..group }, &[1, 2], &[]),
                Some(PlacementStep::Replace { promote: vec![], remove: nodes(&[3]) })
            );
        }
    }

    #[test]
    fn an_unwanted_voter_that_may_return_stays_while_a_target_is_away() {
        let group = GroupView { away: nodes(&[3, 5]), ..group(&[1, 2, 3, 4, 5], &[]) };
        assert_eq!(step(&group, &[1, 2, 3], &[3, 5]), None);
    }

    #[test]
    fn a_voter_that_leaves_does_not_wait_for_one_that_is_away() {
        for (targets, leaving) in [(&[1, 2, 3, 4][..], &[5][..]), (&[1, 2, 3], &[4, 5])] {
            let group =
                GroupView { away: nodes(&[3]), leaving: nodes(leaving), ..group(&[1, 2, 3, 4, 5], &[]) };
            assert_eq!(
                step(&group, targets, &[3]),
                Some(PlacementStep::Replace { promote: vec![], remove: nodes(leaving) })
            );
        }
    }

    #[derive(Debug, Clone, Copy, PartialEq)]
    enum State {
        Sound,
        Away,
        Lost,
        Leaving,
        /// Unreachable for good.
        Gone,
        /// A learner that has caught up.
        Ready,
    }

    /// All groups of up to seven replicas: the state of each, and whether it is a target. The first one leads.
    fn small_groups() -> Vec<Vec<(State, bool)>> {
        let either = [State::Sound, State::Away, State::Lost].map(|state| [(state, true), (state, false)]);
        let others = [(State::Leaving, false), (State::Gone, false), (State::Ready, true)];
        let mut groups = vec![vec![(State::Sound, true)], vec![(State::Sound, false)]];
        for replica in either.into_iter().flatten().chain(others) {
            let extend =
                |group: Vec<_>| (0..=7 - group.len()).map(move |n| [&group[..], &vec![replica; n]].concat());
            groups = groups.into_iter().flat_map(extend).collect();
        }
        groups
    }

    #[test]
    fn no_removal_lowers_the_failures_survived_below_what_the_ring_asks_for() {
        for replicas in small_groups() {
            let select = |test: &dyn Fn(State, bool) -> bool| -> Vec<u8> {
                (1..).zip(&replicas).filter(|(_, it)| test(it.0, it.1)).map(|(n, _)| n).collect()
            };
            let all = |states: &[State]| select(&|state, _| states.contains(&state));
            let targets = select(&|_, is_target| is_target);
            let learners: Vec<_> = all(&[State::Ready]).into_iter().map(|n| (n, true)).collect();
            let view = GroupView {
                away: nodes(&all(&[State::Away])),
                lost: nodes(&all(&[State::Lost])),
                leaving: nodes(&all(&[State::Leaving])),
                ..group(&select(&|state, _| state != State::Ready), &learners)
            };
            let (promote, remove) = match step(&view, &targets, &all(&[State::Away, State::Gone])) {
                Some(PlacementStep::Replace { promote, remove }) => (promote, remove),
                _ => (vec![], vec![]),
            };
            let before = [&view.voters[..], &promote].concat();
            let after: Vec<_> = before.iter().copied().filter(|node| !remove.contains(node)).collect();

            let working = nodes(&all(&[State::Sound, State::Leaving, State::Ready]));
            // `None`: there is no quorum.
            let survives = |voters: &[NodeId]| {
                voters.iter().filter(|node| working.contains(node)).count().checked_sub(voters.len() / 2 + 1)
            };
            let asked = Some(targets.len().saturating_sub(1) / 2);
            if !view.leaving.iter().any(|node| remove.contains(node)) {
                assert!(survives(&after) >= survives(&before).min(asked), "{replicas:?}");
            }

            // The rule holds up no group whose targets all work.
            let targets = nodes(&targets);
            if view.lost.is_empty() && targets.iter().all(|node| working.contains(node)) {
                let extra: Vec<_> = after[1..].iter().filter(|node| !targets.contains(node)).collect();
                assert!(
                    extra.len() <= 1 && extra.iter().all(|node| view.away.contains(node)),
                    "{replicas:?}"
                );
                assert!(targets.iter().all(|node| after.contains(node)), "{replicas:?}");
            }
        }
    }

    #[test]
    fn leadership_goes_to_the_owner_or_away_from_a_leader_that_is_removed() {
        assert_eq!(step(&group(&[1, 2, 3], &[]), &[2, 1, 3], &[]), Some(PlacementStep::Transfer(node(2))));
        assert_eq!(step(&group(&[1, 2, 3], &[]), &[2, 1, 3], &[2]), None);
        // 1 leads and is to be removed: its successors vote, so it transfers leadership; 4 then removes 1.
        assert_eq!(step(&group(&[1, 2, 3, 4], &[]), &[4, 2, 3], &[]), Some(PlacementStep::Transfer(node(4))));
        assert_eq!(
            step(&group(&[1, 2, 3, 4], &[]), &[4, 2, 3], &[4]),
            Some(PlacementStep::Transfer(node(2)))
        );
    }

    #[test]
    fn a_leader_hands_over_before_a_successor_on_its_machine_votes() {
        let group = GroupView { beside: nodes(&[4]), ..group(&[1, 2, 3], &[(4, true)]) };
        assert_eq!(step(&group, &[4, 2, 3], &[]), Some(PlacementStep::Transfer(node(2))));
    }

    #[test]
    fn an_unwanted_learner_is_removed() {
        assert_eq!(
            step(&group(&[1, 2, 3], &[(4, false)]), &[1, 2, 3], &[4]),
            Some(PlacementStep::Replace { promote: vec![], remove: nodes(&[4]) })
        );
    }

    #[test]
    fn a_group_that_matches_the_ring_takes_no_step() {
        assert_eq!(step(&group(&[1, 2, 3], &[]), &[1, 3, 2], &[]), None);
    }
}
