//! The swarm at one moment, as the page shows it. Pure.

use std::collections::{BTreeSet, VecDeque};

use serde::Serialize;
use serde_json::{Value, json};

use super::headline::headline;
use super::history::{Event, History, Point};
use super::lists::List;
use roundtable_client::health::HealthReport;
use roundtable_client::health::peers::MemberHealth;
use roundtable_client::layout::Layout;
use roundtable_client::report::json::ids;
use roundtable_client::report::members::{MemberDetails, labels_json};
use roundtable_client::report::units;
use roundtable_client::report::view::{name, plain_address, standing};
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::member::MemberState;
use roundtable_core::vec_map::VecMap;
use roundtable_wire::{
    BlockSpace, EncodedReport, MemberView, MemoryStatus, NodeMetrics, NodeStatus, PartitionStatus, SwarmView,
};

/// What the page shows beside view and metrics; `None`: not known at the moment.
#[derive(Debug, Default)]
pub(super) struct Contents {
    pub(super) details: MemberDetails,
    /// The reads that the caches of each member have answered.
    pub(super) cache_hits: VecMap<NodeId, u64>,
    pub(super) reports: VecMap<NodeId, EncodedReport>,
    pub(super) locks: Option<List>,
    pub(super) datasets: Option<List>,
}

/// The answer of `/v1/swarm`, to which the health report is added.
#[derive(Serialize)]
struct SnapshotJson<'a> {
    at: u64,
    swarm: SwarmJson<'a>,
    answered_by: String,
    level: &'static str,
    sentence: String,
    members: Vec<MemberJson<'a>>,
    ring: Vec<PartitionJson>,
    jobs: Vec<JobJson>,
    locks: Option<&'a List>,
    datasets: Option<&'a List>,
    copies_wanted: usize,
    events: Vec<&'a Event>,
    points: &'a VecDeque<Point>,
}

#[derive(Serialize)]
struct SwarmJson<'a> {
    name: &'a str,
    id: String,
    partitions: u32,
}

#[derive(Serialize)]
struct MemberJson<'a> {
    id: String,
    name: String,
    order: Option<usize>,
    state: &'static str,
    stopped: bool,
    labels: Value,
    #[serde(flatten)]
    health: MemberHealth,
    answers: bool,
    since_ms: Option<u64>,
    address: Option<String>,
    version: Option<&'a str>,
    uptime_ms: Option<u64>,
    memory: Option<MemoryStatus>,
    disk: Option<DiskJson<'a>>,
    dataset_space: Option<BlockSpace>,
    leads: usize,
    holds: Option<usize>,
}

#[derive(Serialize)]
struct DiskJson<'a> {
    path: &'a str,
    bytes: u64,
    full: bool,
}

#[derive(Serialize)]
struct PartitionJson {
    leader: Option<String>,
    voters: Vec<String>,
    learners: Vec<String>,
    damaged: Vec<String>,
    wanted: Option<Vec<String>>,
    keys: u64,
}

#[derive(Serialize)]
struct JobJson {
    id: String,
    nodes: u32,
    running: u32,
    done: String,
}

/// Combines a node's view with what all members tell of themselves.
pub(super) fn snapshot(
    checkup: &HealthReport,
    metrics: &[NodeMetrics],
    contents: &Contents,
    history: &mut History,
    now_ms: u64,
) -> Value {
    let HealthReport { view, layout, .. } = checkup;
    let statuses: Vec<NodeStatus> = metrics.iter().map(|metrics| metrics.status.clone()).collect();
    let groups = groups(view, &statuses);
    let leaders = groups.iter().filter_map(|(partition, group)| Some((*partition, group.leader?)));
    history.note_members(view, &contents.details, now_ms);
    history.note_leaders(leaders.collect(), now_ms);
    history.note_requests(metrics, &contents.cache_hits, now_ms);
    let answering: BTreeSet<NodeId> = statuses.iter().map(|status| status.node).collect();
    let voters = groups.values().flat_map(|group| &group.voters).copied();
    let (level, sentence) = headline(checkup, &voters.filter(|node| !answering.contains(node)).collect());
    let is_placed = |member: &&MemberView| member.holds_data() && member.state != MemberState::Left;
    checkup.beside(json!(SnapshotJson {
        at: now_ms,
        swarm: SwarmJson { name: &view.name, id: view.swarm.to_string(), partitions: view.partitions },
        answered_by: view.node.to_string(),
        level,
        sentence,
        members: members(checkup, metrics, contents, &groups, history),
        ring: ring(view, layout, &groups),
        jobs: jobs(metrics),
        // Without a quorum, no lease ends, so a replica's copy may name holders that are long dead.
        locks: contents.locks.as_ref().filter(|_| groups.values().all(|group| group.leader.is_some())),
        datasets: contents.datasets.as_ref(),
        copies_wanted: view.members.iter().filter(is_placed).count().min(layout.replicas.get()),
        events: history.events(),
        points: history.points(),
    }))
}

/// A partition, as its most recent replica that has a quorum knows it.
#[derive(Debug, Clone)]
struct PartitionState {
    /// `None`: there is no quorum.
    leader: Option<NodeId>,
    voters: Vec<NodeId>,
    learners: Vec<NodeId>,
    /// Replicas that lost data on their disk.
    damaged: Vec<NodeId>,
    keys: u64,
}

fn groups(view: &SwarmView, statuses: &[NodeStatus]) -> VecMap<PartitionId, PartitionState> {
    let mut held: VecMap<PartitionId, Vec<(NodeId, &PartitionStatus)>> = VecMap::new();
    for status in statuses {
        for replica in &status.replicas {
            held.entry(replica.partition).or_default().push((status.node, replica));
        }
    }
    let group = |partition: PartitionId| {
        let replicas = held.get(&partition).map_or(&[][..], Vec::as_slice);
        // With a quorum the latest term counts; without one, it still tells who votes.
        let latest = replicas.iter().max_by_key(|(_, replica)| (replica.has_quorum, replica.term));
        // A follower may be far behind.
        let furthest = replicas.iter().max_by_key(|(_, replica)| (replica.has_quorum, replica.applied));
        let damaged = replicas.iter().filter(|(_, replica)| replica.damaged).map(|(node, _)| *node).collect();
        match latest {
            Some((_, replica)) => PartitionState {
                leader: replica.leader.filter(|_| replica.has_quorum),
                voters: replica.voters.clone(),
                learners: replica.learners.clone(),
                damaged,
                keys: furthest.map_or(0, |(_, replica)| replica.keys),
            },
            None => {
                PartitionState { leader: None, voters: Vec::new(), learners: Vec::new(), damaged, keys: 0 }
            }
        }
    };
    NodeStatus::partitions(view.partitions, statuses)
        .into_iter()
        .map(|partition| (partition, group(partition)))
        .collect()
}

fn members<'a>(
    checkup: &HealthReport,
    metrics: &'a [NodeMetrics],
    contents: &Contents,
    groups: &VecMap<PartitionId, PartitionState>,
    history: &History,
) -> Vec<MemberJson<'a>> {
    let led = |node: NodeId| groups.values().filter(|group| group.leader == Some(node)).count();
    let mut members = Vec::new();
    for member in &checkup.view.members {
        let counted = metrics.iter().find(|metrics| metrics.status.node == member.node);
        let status = counted.map(|metrics| &metrics.status);
        let disk = status.and_then(|status| status.storage.as_ref()).map(|disk| DiskJson {
            path: &disk.path,
            bytes: disk.log_bytes + disk.snapshot_bytes,
            full: disk.full,
        });
        members.push(MemberJson {
            id: member.node.to_string(),
            name: name(member.node),
            order: history.order(member.node),
            state: standing(member),
            stopped: contents.details.has_stopped(member.node),
            labels: labels_json(&contents.details.labels(member.node)),
            health: checkup.peers.of(member.node),
            answers: status.is_some(),
            since_ms: member.since_ms,
            address: member.addresses.first().map(|address| plain_address(address)),
            version: status.map(|status| status.version.as_str()),
            uptime_ms: status.map(|status| status.uptime_ms),
            memory: status.map(|status| status.memory),
            disk,
            dataset_space: contents.reports.get(&member.node).and_then(|report| report.0.block_space),
            leads: led(member.node),
            holds: status.map(|status| status.replicas.len()),
        });
    }
    members.sort_by_key(|member| member.order);
    members
}

/// The partitions in their order on the circle.
fn ring(
    view: &SwarmView,
    layout: &Layout,
    groups: &VecMap<PartitionId, PartitionState>,
) -> Vec<PartitionJson> {
    let ring = layout.ring(view);
    let partition = |(partition, group): (&PartitionId, &PartitionState)| {
        // While the swarm grows, a child is a part of its parent's arc.
        let child = groups.get(&PartitionId(partition.0 + view.partitions));
        PartitionJson {
            leader: group.leader.map(|leader| leader.to_string()),
            voters: ids(&group.voters),
            learners: ids(&group.learners),
            damaged: ids(&group.damaged),
            wanted: ring.as_ref().map(|ring| ids(ring.replicas(*partition))),
            keys: group.keys + child.map_or(0, |child| child.keys),
        }
    };
    groups.iter().take_while(|(id, _)| id.0 < view.partitions).map(partition).collect()
}

/// Jobs that run on any member.
fn jobs(metrics: &[NodeMetrics]) -> Vec<JobJson> {
    let mut jobs: VecMap<_, (u32, u32, u32)> = VecMap::new();
    for job in metrics.iter().flat_map(|metrics| &metrics.jobs) {
        let (nodes, running, done) = jobs.entry(job.job).or_default();
        *nodes += 1;
        *running += job.running;
        *done += job.done;
    }
    // A job whose client has vanished runs nowhere.
    let running = jobs.into_iter().filter(|(_, (_, running, _))| *running > 0);
    running
        .map(|(job, (nodes, running, done))| {
            let done = units::count(u64::from(done));
            JobJson { id: format!("{:08x}", job.0 >> 96), nodes, running, done }
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::metrics::example;
    use roundtable_client::health::differences::Differences;
    use roundtable_client::report::testing::{node, replica, status, view};
    use roundtable_wire::StorageStatus;

    /// Three members with one partition on each of them.
    fn swarm() -> (SwarmView, Vec<NodeMetrics>) {
        let view = SwarmView { partitions: 1, ..view(3) };
        let replica =
            PartitionStatus { leader: Some(node(1)), has_quorum: true, ..replica(0, &[1, 2, 3], (9, 1)) };
        let links = [1, 2, 3].map(node).to_vec();
        let status = |number| NodeStatus { links: links.clone(), ..status(number, vec![replica.clone()]) };
        let metrics = |number| NodeMetrics { status: status(number), ..example() };
        (view, (1..=3).map(metrics).collect())
    }

    fn look((view, metrics): &(SwarmView, Vec<NodeMetrics>)) -> Value {
        let statuses = metrics.iter().map(|metrics| metrics.status.clone()).collect();
        let checkup = HealthReport::of(view.clone(), statuses, Layout::default(), Differences::default());
        snapshot(&checkup, metrics, &Contents::default(), &mut History::default(), 1_000)
    }

    #[test]
    fn a_healthy_swarm_is_said_to_be_healthy() {
        let look = look(&swarm());
        assert_eq!(
            (&look["level"], &look["ring"][0]["leader"]),
            (&json!("good"), &json!(node(1).to_string()))
        );
        assert_eq!(look["sentence"], "Healthy: any one node may stop now");
        assert_eq!(look["members"].as_array().unwrap().len(), 3);
        assert_eq!((&look["members"][0]["leads"], &look["members"][1]["leads"]), (&json!(1), &json!(0)));
        assert_eq!((&look["jobs"][0]["nodes"], &look["jobs"][0]["running"]), (&json!(3), &json!(6)));
        assert_eq!(look["locks"], Value::Null);
    }

    #[test]
    fn the_sentence_names_the_nodes_to_start_again() {
        let mut swarm = swarm();
        swarm.1.truncate(1);
        swarm.1[0].status.replicas[0].has_quorum = false;
        swarm.1[0].status.links.clear();
        for member in &mut swarm.0.members[1..] {
            member.state = MemberState::Dead;
        }
        let look = look(&swarm);
        let missing = [name(node(2)), name(node(3))];
        let sentence = look["sentence"].as_str().unwrap();
        assert!(
            sentence.starts_with(
                "Keys can't be read or written. 1 partition has no quorum: check the network, or start .."
            ),
            "{sentence}"
        );
        assert!(missing.iter().all(|name| sentence.contains(name)), "{sentence}");
        assert_eq!((&look["level"], &look["ring"][0]["leader"]), (&json!("bad"), &Value::Null));
    }

    #[test]
    fn a_lost_majority_is_bad_before_gossip_knows_of_it_and_an_election_is_not() {
        for (answering, level) in [(1, "bad"), (2, "care")] {
            let mut swarm = swarm();
            swarm.1.truncate(answering);
            swarm.0.members[2].state = MemberState::Dead;
            swarm.0.members[1].state = MemberState::Suspect;
            for metrics in &mut swarm.1 {
                metrics.status.replicas[0].has_quorum = false;
            }
            if answering == 2 {
                swarm.0.members[2].state = MemberState::Suspect;
            }
            let look = look(&swarm);
            assert_eq!(look["level"], level, "{look}");
            assert_eq!(look["sentence"].as_str().unwrap().ends_with(" do not answer"), answering == 1);
            assert!(!look["problems"].to_string().contains("roundtable remove"), "{look}");
        }
    }

    #[test]
    fn a_follower_that_is_behind_changes_no_count_and_holds_up_writes_only_if_it_is_needed() {
        let mut swarm = swarm();
        for (metrics, (last, keys)) in swarm.1.iter_mut().zip([(900, 100), (900, 100), (9, 6)]) {
            let replica = &mut metrics.status.replicas[0];
            (replica.last, replica.applied, replica.keys, replica.lag) = ((last, 1), last, keys, 891);
        }
        let spare = look(&swarm);
        assert_eq!((&spare["level"], &spare["ring"][0]["keys"]), (&json!("care"), &json!(100)));
        swarm.1.remove(1);
        swarm.0.members[1].state = MemberState::Dead;
        let needed = look(&swarm);
        assert_eq!(needed["sentence"], format!("Writes wait until {} has caught up", name(node(3))));
    }

    #[test]
    fn no_firewall_is_blamed_for_a_member_that_has_just_ended() {
        let mut swarm = swarm();
        swarm.1.pop();
        swarm.1[0].status.links.pop();
        assert_eq!(look(&swarm)["problems"][0]["kind"], "unlinked");
        swarm.1[1].status.links.pop();
        assert_eq!(look(&swarm)["problems"], json!([]));
    }

    #[test]
    fn a_full_disk_needs_care_and_a_majority_of_them_is_bad() {
        let mut swarm = swarm();
        for (at, level, words) in [(2, "care", "is full"), (1, "bad", "No writes in 1 partition")] {
            swarm.1[at].status.storage = Some(StorageStatus { full: true, ..StorageStatus::default() });
            let look = look(&swarm);
            assert_eq!(look["level"], level);
            assert!(look["sentence"].as_str().unwrap().contains(words), "{look}");
            assert_eq!(look["problems"].as_array().unwrap().len(), 3 - at);
        }
    }

    #[test]
    fn a_member_that_does_not_answer_is_not_shown_with_old_numbers() {
        let mut swarm = swarm();
        swarm.1.pop();
        let look = look(&swarm);
        assert_eq!((&look["level"], &look["members"][2]["answers"]), (&json!("care"), &json!(false)));
        assert_eq!(look["members"][2]["memory"], Value::Null);
    }
}
