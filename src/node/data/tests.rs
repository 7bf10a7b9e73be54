use std::fs;

use tempfile::TempDir;

use super::*;
use roundtable_core::id::ReplicaId;
use roundtable_replication::HardState;
use roundtable_ring::{DomainName, Host};

const OURS: SwarmId = SwarmId(1);
const NEXT: SwarmId = SwarmId(2);

fn open(home: &TempDir) -> Result<OpenedData, DataError> {
    NodeDirectory::open(home.path(), StoreConfig::default(), |_| {})
}

fn begin(data: &mut NodeDirectory, swarm: SwarmId) {
    data.begin("test", None, swarm, PartitionCount::new(1).unwrap(), Level::LATEST).unwrap();
}

/// Persists a replica's vote.
async fn vote(data: &mut NodeDirectory) {
    let (partition, replica) = (PartitionId(0), ReplicaId(1));
    let state = HardState { term: 5, vote: 1, commit: 0 };
    data.persist(1, vec![Write::HardState { partition, replica, state }]);
    while !matches!(data.next_event().await, Event::Persisted(1)) {}
}

/// A stopped node that has voted in our swarm.
async fn voted(home: &TempDir) -> NodeId {
    let OpenedData { mut data, identity, swarm } = open(home).unwrap();
    assert!(swarm.is_none());
    begin(&mut data, OURS);
    vote(&mut data).await;
    data.close().await;
    identity.node_id()
}

fn swarm_of(found: &OpenedData) -> Option<SwarmId> {
    found.swarm.as_ref().map(|swarm| swarm.resume.swarm)
}

fn names(home: &TempDir) -> Vec<String> {
    let names = fs::read_dir(home.path()).unwrap();
    let mut names: Vec<_> = names.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

#[tokio::test]
async fn a_damaged_file_of_the_node_or_its_swarm_comes_with_advice_and_stays() {
    for file in [SWARM_FILE, IDENTITY_FILE] {
        let home = TempDir::new().unwrap();
        voted(&home).await;
        fs::write(home.path().join(file), "").unwrap();
        let before = names(&home);
        let error = open(&home).expect_err(file);
        assert!(
            matches!(&error, DataError::File(FileError::Damaged { path }) if path.ends_with(file)),
            "{error}"
        );
        assert!(error.to_string().contains("aside, and keep it"), "{error}");
        assert_eq!(names(&home), before);
    }
    let other = DataError::from(FileError::Damaged { path: "level".into() });
    assert_eq!(other.to_string(), "level is damaged");
}

#[tokio::test]
async fn a_missing_part_is_reported_and_nothing_is_lost() {
    for part in [OURS.to_string(), SWARM_FILE.to_owned(), IDENTITY_FILE.to_owned()] {
        let (home, elsewhere) = (TempDir::new().unwrap(), TempDir::new().unwrap());
        let node = voted(&home).await;
        let (path, away) = (home.path().join(&part), elsewhere.path().join(&part));
        fs::rename(&path, &away).unwrap();
        for _ in 0..2 {
            match open(&home) {
                Err(DataError::Missing { path: missing }) => assert_eq!(missing, path),
                other => panic!("without {part}: {other:?}"),
            }
        }
        fs::rename(&away, &path).unwrap();
        let found = open(&home).unwrap();
        assert_eq!((found.identity.node_id(), swarm_of(&found)), (node, Some(OURS)));
        assert_eq!(found.swarm.unwrap().resume.stored.replicas.len(), 1);
    }
}

#[tokio::test]
async fn a_missing_log_is_reported() {
    let home = TempDir::new().unwrap();
    voted(&home).await;
    let swarm = home.path().join(OURS.to_string());
    for file in fs::read_dir(&swarm).unwrap() {
        fs::remove_file(file.unwrap().path()).unwrap();
    }
    assert!(matches!(open(&home), Err(DataError::Missing { path }) if path == swarm));
}

#[tokio::test]
async fn a_node_that_stopped_while_entering_a_swarm_starts_without_one() {
    let home = TempDir::new().unwrap();
    let found = open(&home).unwrap();
    drop(Store::open(&found.data.dir, OURS, StoreConfig::default(), |_| {}).unwrap());
    let node = found.identity.node_id();
    drop(found.data);
    let found = open(&home).unwrap();
    assert_eq!((found.identity.node_id(), swarm_of(&found)), (node, None));
    assert!(!names(&home).contains(&OURS.to_string()));
}

#[tokio::test]
async fn a_pending_save_does_not_bring_back_the_previous_swarm() {
    for left in [false, true] {
        let home = TempDir::new().unwrap();
        let mut data = open(&home).unwrap().data;
        begin(&mut data, OURS);
        for life in 0..20 {
            let node = NodeId::from_public_key([life; 32]);
            data.remember(
                vec![RememberedMember { node, weight: 1, addresses: vec!["x".repeat(1 << 20)] }],
                Hosts::new(),
                MemberNotes::default(),
            );
            let unfinished = home.path().join(format!("{SWARM_FILE}.tmp"));
            while !unfinished.exists() && !data.saving.is_empty() {
                let _ended = data.saving.try_join_next();
                tokio::task::yield_now().await;
            }
            data.abandon(left, HeldData::Nothing).unwrap();
            if !left {
                begin(&mut data, OURS);
            }
            assert!(data.saving.is_empty() && data.save_at.is_none());
            let file = data.load_swarm().unwrap();
            assert_eq!(file.map(|file| file.members.len()), (!left).then_some(0), "life {life}");
            if left {
                begin(&mut data, OURS);
            }
        }
    }
}

#[tokio::test]
async fn a_dissolved_swarm_is_kept_until_the_node_enters_another() {
    let home = TempDir::new().unwrap();
    let node = voted(&home).await;
    let mut data = open(&home).unwrap().data;
    data.abandon(false, HeldData::EmptyReplicas).unwrap();
    drop(data);
    let found = open(&home).unwrap();
    assert_eq!((found.identity.node_id(), swarm_of(&found)), (node, Some(OURS)));
    let mut data = found.data;
    data.abandon(false, HeldData::EmptyReplicas).unwrap();
    begin(&mut data, NEXT);
    vote(&mut data).await;
    data.close().await;
    assert_eq!(names(&home), [&NEXT.to_string(), "format", "lock", "node", "swarm"]);
    let found = open(&home).unwrap();
    assert_eq!((found.identity.node_id(), swarm_of(&found)), (node, Some(NEXT)));
}

#[tokio::test]
async fn a_possible_last_copy_is_set_aside_and_can_be_restored() {
    for left in [false, true] {
        let home = TempDir::new().unwrap();
        let node = voted(&home).await;
        let mut data = open(&home).unwrap().data;
        data.abandon(left, HeldData::Data).unwrap();
        if !left {
            begin(&mut data, NEXT);
            vote(&mut data).await;
        }
        data.close().await;
        let found = open(&home).unwrap();
        assert_eq!(swarm_of(&found), (!left).then_some(NEXT));
        assert_eq!(found.identity.node_id() == node, !left);
        drop(found);

        let ours = home.path().join(OURS.to_string());
        fs::rename(home.path().join(format!("{OURS}.kept")), &ours).unwrap();
        for file in [SWARM_FILE, IDENTITY_FILE] {
            let moved = fs::rename(ours.join(file), home.path().join(file));
            assert_eq!(moved.is_ok(), left || file == SWARM_FILE);
        }
        let found = open(&home).unwrap();
        assert_eq!((found.identity.node_id(), swarm_of(&found)), (node, Some(OURS)));
        assert_eq!(names(&home).contains(&format!("{NEXT}.kept")), !left);
    }
}

#[tokio::test]
async fn only_a_program_notes_a_swarm_that_goes_on_elsewhere() {
    const FAR: &str = "/ip4/192.0.2.7/tcp/7400";
    const NEAR: &str = "/ip4/127.0.0.1/tcp/7400";
    let host = |boot| Host { machine: Some(DomainName::of_machine(OURS, boot)), ..Host::default() };
    let other = NodeId::from_public_key([7; 32]);
    let home = TempDir::new().unwrap();
    // In this order, each leave must also replace the note of the one before.
    for (is_program, member, holds, is_noted) in [
        (true, Some(("other boot", NEAR)), HeldData::Nothing, true),
        (true, Some(("this boot", NEAR)), HeldData::Nothing, false),
        (true, Some(("last boot", NEAR)), HeldData::Nothing, false),
        (true, Some(("this boot", FAR)), HeldData::Nothing, true),
        (true, None, HeldData::Nothing, false),
        (true, Some(("other boot", FAR)), HeldData::EmptyReplicas, false),
        (true, Some(("other boot", FAR)), HeldData::Data, true),
        (false, Some(("other boot", FAR)), HeldData::Nothing, false),
    ] {
        let OpenedData { mut data, identity, .. } = open(&home).unwrap();
        let me = identity.node_id();
        if is_program {
            data.note_leave_of(me);
        }
        begin(&mut data, OURS);
        assert!(data.former_swarm().unwrap().is_none(), "the node is in a swarm");
        if let Some((boot, address)) = member {
            let ours = Host { previous_machine: host("last boot").machine, ..host("this boot") };
            let members =
                vec![RememberedMember { node: other, weight: 1, addresses: vec![address.to_owned()] }];
            data.remember(members, [(me, ours), (other, host(boot))].into(), MemberNotes::default());
        }
        data.abandon(true, holds).unwrap();
        // A node that leaves while it waits has no swarm, and keeps its note.
        data.abandon(true, HeldData::Nothing).unwrap();
        let holding = data.holding();
        data.close().await;
        holding.close();
        holding.wait().await;
        let former = open(&home).unwrap().data.former_swarm().unwrap();
        assert_eq!(former.is_some(), is_noted, "{is_program} {member:?} {holds:?}");
    }
}

#[test]
fn debug_shows_no_secret() {
    use roundtable_net::testing::{SECRET, assert_hidden};

    assert_hidden(&SwarmFile {
        access: None,
        name: "test".to_owned(),
        swarm: OURS,
        partitions: 1,
        secret: Some(Hidden(*SECRET.as_bytes())),
        starts: 1,
        members: Vec::new(),
    });
}
