use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;
use crate::hidden::testing::{SECRET, assert_hidden};
use crate::id::NodeId;

fn node(number: u8) -> NodeId {
    NodeId::from_public_key([number; 32])
}

fn members() -> BTreeSet<NodeId> {
    (1..=4).map(node).collect()
}

fn peer(number: u8, secret: &Secret) -> Credentials {
    Credentials { node: node(number), ticket: secret.id(), knows: None, at_ms: 0 }
}

fn issue(list: &mut AccessList, secret: &Secret, rights: Rights) -> Result<(), ListError> {
    list.issue(secret.id(), secret.check_key(), Grant { rights, note: String::new() })
}

#[test]
fn the_old_secret_lets_only_members_in_and_only_for_a_week() {
    let mut list = AccessList::new(SECRET);
    list.rotate(members(), Some(node(4)), 0, [1; 16]).unwrap();
    let week = u64::try_from(RETURN_LIMIT.as_millis()).unwrap();
    assert_eq!(list.judge(&Credentials { at_ms: week, ..peer(1, &SECRET) }), Ok(Rights::Member));
    assert_eq!(list.judge(&Credentials { at_ms: week + 1, ..peer(1, &SECRET) }), Err(Rejection::Outdated));
    assert_eq!(list.judge(&peer(9, &SECRET)), Err(Rejection::Outdated));
    assert_eq!(list.judge(&peer(4, list.secret())), Err(Rejection::Expelled));
    // It connected before the rotation, and claimed to have a newer secret.
    let boaster = Credentials { knows: Some(SECRET.id()), ..peer(9, &SECRET.sibling([2; 16])) };
    assert_eq!(list.judge(&boaster), Err(Rejection::Unknown));
}

#[test]
fn two_sides_that_expel_different_nodes_keep_neither_secret() {
    let [mut left, mut right] = [SECRET, SECRET].map(AccessList::new);
    left.rotate(members(), Some(node(3)), 0, [1; 16]).unwrap();
    right.rotate(members(), Some(node(4)), 0, [2; 16]).unwrap();
    assert_eq!(left.judge(&peer(2, right.secret())), Ok(Rights::Member), "the sides can meet again");
    let known = [left.secret().clone(), right.secret().clone()];
    left.merge(right, &[node(5)].into(), [3; 16]).unwrap();
    assert_eq!(left.judge(&peer(5, &known[0])), Ok(Rights::Member), "it has joined meanwhile");
    for secret in known {
        assert_eq!(left.judge(&peer(9, &secret)), Err(Rejection::Outdated));
    }
}

#[test]
fn a_later_rotation_ends_a_secret_that_its_node_has_never_seen() {
    let [mut left, mut right] = [SECRET, SECRET].map(AccessList::new);
    left.rotate(members(), Some(node(3)), 1, [1; 16]).unwrap();
    right.rotate(members(), None, 2, [2; 16]).unwrap();
    let leaked = left.secret().clone();
    left.merge(right, &members(), [3; 16]).unwrap();
    assert_eq!(left.judge(&peer(9, &leaked)), Err(Rejection::Outdated));
}

#[test]
fn a_member_that_is_given_the_new_secret_brings_its_revocations_along() {
    let (mut others, ticket) = (AccessList::new(SECRET), SECRET.sibling([1; 16]));
    issue(&mut others, &ticket, Rights::Admin).unwrap();
    let mut away = others.clone();
    away.revoke(ticket.id()).unwrap();
    others.rotate(BTreeSet::new(), None, 1, [2; 16]).unwrap();
    others.merge(away.resume(others.secret()), &members(), [3; 16]).unwrap();
    assert_eq!(others.judge(&peer(9, &ticket)), Err(Rejection::Revoked));
}

#[test]
fn the_changes_of_a_list_are_short_and_merge_as_the_whole_list_does() {
    let mut list = AccessList::new(SECRET);
    for number in 1..100 {
        issue(&mut list, &SECRET.sibling([number; 16]), Rights::Admin).unwrap();
    }
    list.revoke(SECRET.sibling([1; 16]).id()).unwrap();
    let mut other = list.clone();
    issue(&mut list, &SECRET.sibling([100; 16]), Rights::Admin).unwrap();
    list.revoke(SECRET.sibling([2; 16]).id()).unwrap();
    list.rotate(members(), Some(node(4)), 1, [101; 16]).unwrap();
    let changes = list.beyond(&other);
    assert_eq!(changes.grants().len(), 1);
    other.merge(changes, &members(), [102; 16]).unwrap();
    assert_eq!(other, list);
}

#[test]
fn tickets_have_limits_and_none_makes_a_member() {
    let mut list = AccessList::new(SECRET);
    let secret = |number: usize| SECRET.sibling((number as u128).to_le_bytes());
    assert_eq!(issue(&mut list, &secret(0), Rights::Member), Err(ListError::OfMembers));
    let long = Rights::Read(vec![0; MAX_PREFIX_BYTES + 1].into());
    assert_eq!(issue(&mut list, &secret(0), long), Err(ListError::TooLong));
    for number in 0..MAX_TICKETS {
        issue(&mut list, &secret(number), Rights::Admin).unwrap();
    }
    assert_eq!(issue(&mut list, &secret(MAX_TICKETS), Rights::Admin), Err(ListError::TooManyTickets));
    list.revoke(secret(0).id()).unwrap();
    assert_eq!(issue(&mut list, &secret(MAX_TICKETS), Rights::Admin), Ok(()));
    assert_eq!(list.revoke(SECRET.id()), Err(ListError::OfMembers));
    assert_eq!(list.merge(AccessList::new(Secret::random()), &members(), [0; 16]), Err(ListError::Invalid));
}

#[test]
fn logs_show_no_secret() {
    assert_hidden(&AccessList::new(SECRET));
}

proptest! {
    #[test]
    fn copies_agree_in_the_end_and_let_back_in_none(steps in prop::collection::vec((0..5, 0..3_usize, 0..3_u8), 0..24)) {
        let mut lists = [SECRET, SECRET, SECRET].map(AccessList::new);
        let mut draws = (1000_u128..).map(u128::to_le_bytes);
        let mut draw = || draws.next().unwrap();
        let mut out = Vec::new();
        for (step, at, other) in steps {
            let (ticket, copy) = (SECRET.sibling([other; 16]), lists[usize::from(other)].clone());
            let list = &mut lists[at];
            match step {
                0 => issue(list, &ticket, Rights::Admin).unwrap(),
                1 => out.extend(list.revoke(ticket.id()).ok().map(|()| ticket)),
                2 | 3 => {
                    out.push(list.secret().clone());
                    list.rotate(members(), (step == 3).then(|| node(other)), other.into(), draw()).unwrap();
                }
                _ => list.merge(copy, &members(), draw()).unwrap(),
            }
        }
        for (to, from) in [(0, 1), (0, 2), (1, 0), (2, 0)] {
            let copy = lists[from].clone();
            lists[to].merge(copy, &members(), draw()).unwrap();
        }
        prop_assert!(lists.iter().all(|list| *list == lists[0]));
        prop_assert!(out.iter().all(|secret| lists[0].judge(&peer(9, secret)).is_err()));
    }
}
