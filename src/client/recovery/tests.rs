//! Surveys of a swarm of four members, some of which answer.

use serde_json::json;

use super::Action;
use super::survey::{Findings, Outage, Remains, Survey, learn};
use crate::report::testing::{self, joint_replica, node, replica};
use crate::report::view::name;
use roundtable_core::id::{NodeId, PartitionId, SwarmId};
use roundtable_core::member::MemberState;
use roundtable_core::vec_map::VecMap;
use roundtable_wire::{MemberView, NodeStatus, PartitionStatus, SwarmState, SwarmView};

fn member(number: u8) -> MemberView {
    MemberView { state: MemberState::Dead, since_ms: Some(182_000), ..testing::member(number) }
}

/// A survey of members 1 to 4 and four partitions. The members in `answers` have these replicas and are linked.
fn survey(answers: Vec<(u8, Vec<PartitionStatus>)>) -> Survey {
    let links: Vec<NodeId> = answers.iter().map(|(number, _)| node(*number)).collect();
    let statuses = answers.into_iter().map(|(number, replicas)| {
        let status = NodeStatus {
            state: SwarmState::Created { swarm: SwarmId(7), partitions: 4 },
            links: links.iter().copied().filter(|linked| *linked != node(number)).collect(),
            ..testing::status(number, replicas)
        };
        (node(number), status)
    });
    let members: Vec<MemberView> = (1..=4).map(member).collect();
    Survey {
        statuses: statuses.collect(),
        members: members.clone(),
        view: SwarmView {
            swarm: SwarmId(7),
            name: "default".to_owned(),
            partitions: 4,
            node: node(1),
            members,
            leaders: vec![None; 4],
        },
    }
}

fn find(survey: &Survey) -> Findings {
    survey.findings(&(0..4).map(PartitionId).collect())
}

fn remains(findings: &Findings, partition: u32) -> &Remains {
    match &findings[&PartitionId(partition)] {
        Outage::NoMajority(remains) => remains,
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_freshest_copy_is_chosen() {
    let damaged = |last| PartitionStatus { damaged: true, ..replica(2, &[1, 2, 3, 4], last) };
    let findings = find(&survey(vec![
        (
            1,
            vec![
                replica(0, &[1, 3, 4], (50, 3)),
                replica(1, &[1, 2, 3, 4], (50, 3)),
                damaged((50, 3)),
                replica(3, &[1, 2, 3, 4], (50, 3)),
            ],
        ),
        (
            2,
            vec![
                // Not a voter, but its copy counts as well.
                replica(0, &[1, 3, 4], (51, 3)),
                replica(1, &[1, 2, 3, 4], (40, 4)),
                replica(2, &[1, 2, 3, 4], (50, 3)),
                replica(3, &[1, 2, 3, 4], (50, 3)),
            ],
        ),
    ]));
    let chosen = |partition| remains(&findings, partition).survivors[0].node;
    assert_eq!([chosen(0), chosen(1), chosen(2)], [node(2); 3]);
    assert_eq!(chosen(3), node(1).min(node(2)));
    assert_eq!(remains(&findings, 0).missing.len(), 2);
}

#[test]
fn a_majority_that_answers_is_left_alone() {
    let third = |last| PartitionStatus { has_quorum: true, ..replica(2, &[1, 2, 3], last) };
    let findings = find(&survey(vec![
        (
            1,
            vec![
                replica(0, &[1, 2, 3], (50, 3)),
                replica(1, &[1, 2, 3], (9, 1)),
                replica(2, &[1, 2, 3], (9, 1)),
            ],
        ),
        (2, vec![replica(0, &[1, 2, 3], (50, 3)), replica(1, &[1, 2, 3], (0, 0)), third((9, 1))]),
    ]));
    assert_eq!(findings.get(&PartitionId(0)), Some(&Outage::Electing));
    // An empty replica does not count towards the majority.
    assert_eq!(remains(&findings, 1).survivors.len(), 1);
    assert_eq!(findings.get(&PartitionId(2)), None);
    // No replica of the last partition was found.
    assert!(matches!(findings[&PartitionId(3)], Outage::Lost { heir: Some(_) }));
}

#[test]
fn a_majority_that_cannot_elect_is_recovered() {
    let held = |last| {
        vec![
            joint_replica(0, &[1, 3], &[1, 2, 3], (50, 3)),
            joint_replica(1, &[1, 2], &[1, 2, 3], (50, 3)),
            joint_replica(2, &[1, 3, 4], &[1, 2, 3], (50, 3)),
            // Node 1 doesn't know yet that it has handed its vote to node 4.
            if last == 50 { replica(3, &[1, 2, 3], (50, 3)) } else { replica(3, &[2, 3, 4], (last, 3)) },
        ]
    };
    let findings = find(&survey(vec![(1, held(50)), (2, held(52))]));
    assert_eq!(findings[&PartitionId(1)], Outage::Electing);
    let lossless = |partition| remains(&findings, partition).lossless;
    assert_eq!([lossless(0), lossless(2), lossless(3)], [true, true, false]);
}

#[test]
fn a_leader_whose_quorum_does_not_answer_is_not_believed_yet() {
    let led = || vec![PartitionStatus { has_quorum: true, ..replica(0, &[1, 2, 3], (50, 3)) }];
    let is_unconfirmed = |answers| survey(answers).has_unconfirmed(&[PartitionId(0)].into());
    assert!(is_unconfirmed(vec![(1, led())]) && !is_unconfirmed(vec![(1, led()), (2, led())]));
}

#[test]
fn a_recovery_counts_once_no_member_offers_the_copy_of_an_ancestor() {
    let led = || vec![PartitionStatus { has_quorum: true, ..replica(0, &[1], (50, 3)) }];
    let is_unconfirmed = |applied| {
        let copy = PartitionStatus { damaged: true, applied, ..replica(0, &[2, 3, 4], (40, 1)) };
        survey(vec![(1, led()), (2, vec![copy])]).has_unconfirmed(&[PartitionId(0)].into())
    };
    assert!(is_unconfirmed(0) && !is_unconfirmed(5));
}

#[test]
fn members_that_may_have_the_last_copy_are_named() {
    let survey = survey(vec![(1, Vec::new()), (2, Vec::new())]);
    let findings = find(&survey);
    assert!(matches!(findings[&PartitionId(0)], Outage::Lost { .. }));
    let text = survey.text(&findings);
    for number in [3, 4] {
        let missing = format!("missing   {} at 10.0.0.{number}:7400 (down for 3m 2s)", name(node(number)));
        assert!(text.contains(&missing), "{text}");
    }
    assert!(!text.contains("10.0.0.2"), "{text}");
    assert_eq!(survey.json(&findings)["groups"][0]["missing"].as_array().map(Vec::len), Some(2));
}

#[test]
fn a_voter_that_others_see_is_not_missing() {
    let mut survey =
        survey(vec![(1, vec![replica(0, &[1, 2, 3], (50, 3)), replica(1, &[1, 3, 4], (50, 3))])]);
    survey.statuses.get_mut(&node(1)).expect("it answers").links.push(node(2));
    let findings = find(&survey);
    assert_eq!(findings[&PartitionId(0)], Outage::Doubtful(vec![node(2)]));
    assert!(matches!(findings[&PartitionId(1)], Outage::NoMajority(_)));
    // A node that this process cannot see may have the copies that seem lost.
    assert_eq!(findings[&PartitionId(2)], Outage::Doubtful(vec![node(2)]));
}

#[test]
fn of_two_voters_one_has_all_that_was_acknowledged() {
    let open = PartitionStatus { applied: 49, ..replica(2, &[1, 2], (50, 3)) };
    let damaged = PartitionStatus { damaged: true, ..replica(3, &[1, 2], (50, 3)) };
    let findings = find(&survey(vec![(
        1,
        vec![replica(0, &[1, 2], (50, 3)), replica(1, &[1, 2, 3], (50, 3)), open, damaged],
    )]));
    let lossless = |partition| remains(&findings, partition).lossless;
    assert_eq!([lossless(0), lossless(1), lossless(2), lossless(3)], [true, false, false, false]);
}

#[test]
fn the_report_names_a_voter_that_answers_without_a_copy() {
    let survey = survey(vec![(1, vec![replica(0, &[1, 2, 3], (50, 3))]), (2, vec![])]);
    let text = survey.text(&find(&survey));
    let is_named = |number| text.contains(&format!("no copy   {}", name(node(number))));
    assert_eq!([1, 2, 3].map(is_named), [false, true, false], "{text}");
}

#[test]
fn the_report_names_copies_missing_members_and_losses() {
    let survey = survey(vec![(1, vec![replica(0, &[1, 2, 3], (50, 3)), replica(1, &[1, 3, 2], (60, 3))])]);
    let findings = find(&survey);
    let text = survey.text(&findings);
    for part in [
        "4 of 4 partitions cannot serve (1 member answered)".to_owned(),
        "partitions 0, 1 (2): no quorum".to_owned(),
        format!("missing   {} at 10.0.0.2:7400 (down for 3m 2s)", name(node(2))),
        format!("survives  {}: 20 keys, 2.0 KiB; the freshest", name(node(1))),
        "never reached".to_owned(),
        "partitions 2, 3 (2): no member that answers has a copy".to_owned(),
        format!("start empty on {}", name(node(1))),
        "backup --stale FILE`\nThen try to bring the missing members back".to_owned(),
    ] {
        assert!(text.contains(&part), "{part}\n{text}");
    }
    let json = survey.json(&findings);
    let group = json["groups"].as_array().and_then(|groups| groups.first()).expect("a group");
    assert_eq!((&group["partitions"], &group["condition"]), (&json!([0, 1]), &json!("no_quorum")));
    assert_eq!(group["survivors"][0]["keys"], 20);
    assert_eq!(survey.text(&Findings::new()).matches("nothing to recover").count(), 1);
}

#[test]
fn only_requested_recoveries_are_carried_out() {
    let survey = survey(vec![(1, vec![replica(0, &[1, 2, 3], (50, 3))])]);
    let findings = find(&survey);
    let first = Action { partition: PartitionId(0), node: node(1), empty: false };
    assert_eq!(Action::all_for(&findings, false), [first]);
    let all = Action::all_for(&findings, true);
    assert_eq!(all.iter().filter(|action| action.empty && action.node == node(1)).count(), 3);
}

#[test]
fn the_view_of_a_node_that_sees_the_member_alive_wins() {
    let alive = MemberView { state: MemberState::Alive, since_ms: Some(5), ..member(2) };
    let unknown = MemberView { since_ms: None, ..member(2) };
    for order in [[0, 1, 2], [2, 1, 0], [1, 2, 0]] {
        let views = [unknown.clone(), member(2), alive.clone()];
        let mut members = VecMap::new();
        for at in order {
            learn(&mut members, vec![views[at].clone()]);
        }
        assert_eq!(members[&node(2)], alive);
    }
}
