//! What a member counts, in the text format of Prometheus.
//!
//! Names follow its conventions: the unit at the end, `_total` for what only grows.

use std::fmt::{Display, Write as _};

use roundtable_client::health::problems::{Problem, ProblemKind};
use roundtable_client::health::verdict::Health;
use roundtable_client::report::members::MemberDetails;
use roundtable_client::{CacheStats, Owner, PoolMember};
use roundtable_net::ClientPort;
use roundtable_state_machine::MAX_DATASETS;
use roundtable_wire::{
    DatasetTally, LATENCY_BOUNDS_US, Labels, Latency, LeaderPenalty, MemberView, NodeLoad, NodeMetrics,
    NodeReport, PartitionStatus, PeerView, RequestMetrics, RequestOutcome,
};

/// The type of the body.
pub(super) const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Metrics as text. Writing to a `String` cannot fail.
#[derive(Default)]
struct MetricsText(String);

impl MetricsText {
    /// The lines before the samples of a metric.
    fn describe(&mut self, name: &str, kind: &str, help: &str) {
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    fn sample(&mut self, name: &str, labels: &str, value: impl Display) {
        let _ = writeln!(self.0, "{name}{labels} {value}");
    }

    /// A metric that may fall.
    fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        self.describe(name, "gauge", help);
        self.sample(name, "", value);
    }

    /// A metric that grows until the node restarts.
    fn counter(&mut self, name: &str, help: &str, value: u64) {
        self.describe(name, "counter", help);
        self.sample(name, "", value);
    }

    fn requests(&mut self, requests: &[RequestMetrics]) {
        let name = "roundtable_requests_total";
        self.describe(name, "counter", "Requests about keys and locks that the node received.");
        for request in requests {
            for (outcome, count) in RequestOutcome::ALL.iter().zip(request.outcomes) {
                let labels = format!("{{kind=\"{}\",outcome=\"{}\"}}", request.kind.name(), outcome.name());
                self.sample(name, &labels, count);
            }
        }
        let name = "roundtable_request_duration_seconds";
        self.describe(name, "histogram", "Time from the arrival of a request to its answer by this node.");
        for request in requests {
            self.histogram(name, Some(&format!("kind=\"{}\"", request.kind.name())), &request.latency);
        }
    }

    fn histogram(&mut self, name: &str, label: Option<&str>, latency: &Latency) {
        let before = label.map_or_default(|label| format!("{label},"));
        let mut count = 0;
        let bounds = LATENCY_BOUNDS_US.iter().map(|bound| seconds(*bound)).chain(["+Inf".to_owned()]);
        for (bound, bucket) in bounds.zip(latency.buckets) {
            count += bucket;
            self.sample(&format!("{name}_bucket"), &format!("{{{before}le=\"{bound}\"}}"), count);
        }
        let labels = label.map_or_default(|label| format!("{{{label}}}"));
        self.sample(&format!("{name}_sum"), &labels, seconds(latency.sum_us));
        self.sample(&format!("{name}_count"), &labels, count);
    }
}

/// Microseconds as seconds, without rounding.
fn seconds(micros: u64) -> String {
    let text = format!("{}.{:06}", micros / 1_000_000, micros % 1_000_000);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// The metrics of a node, and the health of its swarm if it has one.
pub(super) fn text(metrics: &NodeMetrics, cache: CacheStats, health: Option<&Health>) -> String {
    let mut page = MetricsText(of_node(metrics, cache));
    let node = health.is_some_and(|health| health.node.at_once() > 0);
    let machine = health.is_some_and(|health| health.machine.may_stop == Some(true));
    page.gauge("roundtable_node_may_stop", "1 while any one node of the swarm may stop.", u8::from(node));
    page.gauge("roundtable_machine_may_stop", "1 while any one machine may stop.", u8::from(machine));
    if let Some(zone) = health.and_then(|health| health.zone.as_ref()) {
        page.gauge(
            "roundtable_zone_may_stop",
            "1 while any one zone may stop.",
            u8::from(zone.may_stop == Some(true)),
        );
    }
    page.0
}

/// The problems of the swarm, by their kinds. The metrics of peers stand for the other kinds.
pub(super) fn of_problems(problems: &[Problem]) -> String {
    use ProblemKind::{Blocks, Differing, Disk, LostDataset, Memory, Missing, NoQuorum, Rival, Unlinked};
    let mut page = MetricsText::default();
    let name = "roundtable_problem";
    page.describe(
        name,
        "gauge",
        "1 while the node sees a problem of this kind. `roundtable members` describes it.",
    );
    for kind in [Rival, NoQuorum, Differing, LostDataset, Disk, Memory, Blocks, Missing, Unlinked] {
        let exists = problems.iter().any(|problem| problem.kind == kind);
        page.sample(name, &format!("{{kind=\"{}\"}}", <&str>::from(kind)), u8::from(exists));
    }
    page.0
}

/// The metrics of the swarm's datasets.
pub(super) fn of_datasets(tally: DatasetTally) -> String {
    let mut page = MetricsText::default();
    let help = "Datasets of the swarm with a block that no running node has.";
    page.gauge("roundtable_datasets_unreadable", help, tally.unreadable);
    let help = "Other datasets of the swarm with a block that has too few copies.";
    page.gauge("roundtable_datasets_lacking_copies", help, tally.lacking_copies);
    page.0
}

/// The metrics of the node's room for datasets.
pub(super) fn of_space(report: &NodeReport) -> String {
    let mut page = MetricsText::default();
    let space = report.block_space.unwrap_or_default();
    page.gauge("roundtable_dataset_used_bytes", "Size of the node's blocks of datasets.", space.used);
    page.gauge("roundtable_dataset_limit_bytes", "The limit for that size.", space.limit);
    let help = "What the node can still store, within that limit and on its disk.";
    page.gauge("roundtable_dataset_free_bytes", help, space.free);
    let help = format!("Datasets in the node's fullest partition, which takes at most {MAX_DATASETS}.");
    page.gauge("roundtable_partition_datasets_max", &help, report.most_datasets.unwrap_or(0));
    page.0
}

/// The metric of the partitions that serve no client at all.
pub(super) fn of_outage(without_leader: usize) -> String {
    let mut page = MetricsText::default();
    let help = "Partitions held here of which no member that answers knows a leader with a quorum.";
    page.gauge("roundtable_partitions_without_leader", help, without_leader);
    page.0
}

/// The metrics of a pool of shards.
pub(super) fn of_pool(name: &[u8], owners: &[Option<Owner>], members: &[PoolMember]) -> String {
    let mut page = MetricsText::default();
    let pool = escaped(&String::from_utf8_lossy(name));
    let unowned = owners.iter().filter(|owner| owner.is_none()).count();
    for (name, help, value) in [
        ("roundtable_pool_shards", "Shards of the pool.", owners.len()),
        ("roundtable_pool_shards_without_owner", "Shards that no member owns.", unowned),
    ] {
        page.describe(name, "gauge", help);
        page.sample(name, &format!("{{pool=\"{pool}\"}}"), value);
    }
    let mut by_member = |name: &str, help: &str, value: fn(&PoolMember) -> u64| {
        page.describe(name, if name.ends_with("_total") { "counter" } else { "gauge" }, help);
        for member in members {
            let member_name = escaped(&member.name);
            let id = member.id >> 96;
            page.sample(
                name,
                &format!("{{pool=\"{pool}\",member=\"{member_name}\",id=\"{id:08x}\"}}"),
                value(member),
            );
        }
    };
    by_member("roundtable_pool_handovers_total", "Shards that the member took over.", |it| it.handovers);
    by_member("roundtable_pool_failures_total", "Functions that failed or were cancelled.", |it| it.failures);
    by_member("roundtable_pool_shards_failing", "Shards that keep failing there.", |it| {
        it.failing.len() as u64
    });
    by_member("roundtable_pool_requests_waiting", "Requests that wait for its functions.", |it| it.waiting);
    by_member("roundtable_pool_member_out", "1 while the member has stepped out.", |it| it.is_out.into());
    page.0
}

/// The metric of the comparisons of replicas.
pub(super) fn of_differences(count: usize) -> String {
    let mut page = MetricsText::default();
    page.gauge(
        "roundtable_partitions_differing",
        "Partitions held here whose replicas were found to differ.",
        count,
    );
    page.0
}

/// The metrics of overload.
pub(super) fn of_load(load: &NodeLoad) -> String {
    let mut page = MetricsText::default();
    let name = "roundtable_write_queue_delay_seconds";
    let help = "1 while writes wait long for their turn, or requests are refused as overloaded.";
    page.gauge("roundtable_overloaded", help, u8::from(load.is_overloaded));
    page.counter("roundtable_overload_refusals_total", "Requests refused as overloaded.", load.refused);
    page.gauge("roundtable_writes_waiting", "Writes that wait for their turn.", load.waiting);
    page.describe(name, "histogram", "Time that a write waited until the node proposed or refused it.");
    page.histogram(name, None, &load.delays);
    page.0
}

/// The metrics of a node alone.
pub(super) fn of_node(metrics: &NodeMetrics, cache: CacheStats) -> String {
    let mut page = MetricsText::default();
    let status = &metrics.status;
    let replicas = &status.replicas;
    let count = |which: fn(&&PartitionStatus) -> bool| replicas.iter().filter(which).count();
    let sum = |what: fn(&PartitionStatus) -> u64| replicas.iter().map(what).sum::<u64>();

    page.describe("roundtable_build_info", "gauge", "The program's version, as a label.");
    page.sample("roundtable_build_info", &format!("{{version=\"{}\"}}", status.version), 1);
    page.gauge("roundtable_uptime_seconds", "Time since the start.", seconds(status.uptime_ms * 1000));
    page.requests(&metrics.requests);
    page.counter("roundtable_cache_hits_total", "Reads that the cache of the ports answered.", cache.hits);
    page.counter("roundtable_cache_misses_total", "Reads that it passed to a leader.", cache.misses);
    page.counter(
        "roundtable_cache_recalls_total",
        "How often leaders took keys back from it.",
        cache.recalls,
    );
    page.gauge("roundtable_cache_bytes", "Memory that the cache of the ports uses.", cache.bytes);

    let led = replicas.iter().filter(|replica| replica.leader == Some(status.node)).count();
    page.gauge("roundtable_partitions_led", "Partitions that the node leads.", led);
    page.gauge("roundtable_partitions_held", "Partitions that the node has a replica of.", replicas.len());
    page.gauge(
        "roundtable_partitions_without_quorum",
        "Partitions held here that serve no requests, because too many other replicas are missing.",
        count(|replica| !replica.has_quorum && !replica.damaged),
    );
    page.gauge(
        "roundtable_partitions_damaged",
        "Replicas that lost data on this node's disk and are not rebuilt yet.",
        count(|replica| replica.damaged),
    );
    page.counter("roundtable_elections_total", "How often the node became a leader.", metrics.elections);
    page.gauge(
        "roundtable_replication_lag_entries",
        "Entries that the slowest replica lacks, of the partitions that the node leads.",
        replicas.iter().map(|replica| replica.lag).max().unwrap_or_default(),
    );
    page.gauge("roundtable_log_entries", "Entries in the logs.", sum(|replica| replica.log_entries));
    page.gauge("roundtable_keys", "Keys on this node, replicas included.", sum(|replica| replica.keys));
    page.gauge("roundtable_data_bytes", "Size of these keys and values.", sum(|replica| replica.bytes));

    if let Some(disk) = &status.storage {
        page.counter("roundtable_disk_syncs_total", "Writes that waited for the disk.", disk.fsyncs);
        page.counter("roundtable_disk_written_bytes_total", "Bytes written to disk.", disk.bytes_written);
        page.gauge("roundtable_disk_log_bytes", "Size of the log on disk.", disk.log_bytes);
        page.gauge("roundtable_disk_snapshot_bytes", "Size of the snapshots on disk.", disk.snapshot_bytes);
        page.gauge("roundtable_disk_full", "1 while the disk is full or hangs.", u8::from(disk.full));
    }
    page.gauge("roundtable_memory_used_bytes", "Memory for the data of the node.", status.memory.used);
    page.gauge("roundtable_memory_limit_bytes", "The most that it may use.", status.memory.limit);
    let full = u8::from(status.memory.full);
    page.gauge("roundtable_memory_full", "1 while the node refuses writes that need more.", full);

    let name = "roundtable_connections_refused_total";
    page.describe(name, "counter", "Connections that were refused because a port had too many.");
    for port in ClientPort::ALL {
        page.sample(name, &format!("{{port=\"{}\"}}", port.name()), port.refusals());
    }
    page.gauge("roundtable_links", "Members that the node is connected with.", status.links.len());
    page.gauge("roundtable_locks", "Holders and waiters of locks, where this node leads.", metrics.locks);
    page.gauge("roundtable_watches", "Requests that wait here for a change.", metrics.watches);
    page.counter(
        "roundtable_scripts_over_limit_total",
        "Redis scripts that failed for their size or time.",
        crate::redis::scripts_over_limit(),
    );
    page.gauge("roundtable_jobs", "Jobs that the node works for.", metrics.jobs.len());
    let tasks: u32 = metrics.jobs.iter().map(|job| job.running).sum();
    page.gauge("roundtable_job_tasks", "Tasks of jobs that run or wait here.", tasks);
    page.0
}

/// What a node has seen of other members, and the states that gossip gives them.
pub(super) fn of_peers(peers: &[PeerView], members: &[MemberView], details: &MemberDetails) -> String {
    let mut page = MetricsText::default();
    let name = "roundtable_members";
    page.describe(name, "gauge", "Members by their state, as this node sees them.");
    for state in ["alive", "leaving", "suspect", "stopped", "dead", "unknown", "left"] {
        let count = members.iter().filter(|member| details.standing(member) == state).count();
        page.sample(name, &format!("{{state=\"{state}\"}}"), count);
    }
    let name = "roundtable_peer_round_trip_seconds";
    page.describe(name, "gauge", "The shortest recent round trip to a linked member.");
    for (node, micros) in peers.iter().filter_map(|peer| Some((peer.node, peer.round_trip_us?))) {
        page.sample(name, &format!("{{peer=\"{node}\"}}"), seconds(micros.into()));
    }
    let name = "roundtable_peer_unsteady";
    page.describe(name, "gauge", "1 while the link with a member that shares a partition stalls or breaks.");
    for (node, is_unsteady) in peers.iter().filter_map(|peer| Some((peer.node, peer.is_unsteady?))) {
        page.sample(name, &format!("{{peer=\"{node}\"}}"), u8::from(is_unsteady));
    }
    let name = "roundtable_peer_passed_over";
    page.describe(name, "gauge", "1 while this node leads in place of a member that is unsteady or far.");
    for (node, handicap) in peers.iter().filter_map(|peer| Some((peer.node, peer.passed_over?))) {
        let reason = match handicap {
            LeaderPenalty::Unsteady => "unsteady",
            LeaderPenalty::Far => "far",
        };
        page.sample(name, &format!("{{peer=\"{node}\",reason=\"{reason}\"}}"), 1);
    }
    page.0
}

/// A user's text as the value of a label.
fn escaped(text: &str) -> String {
    text.replace('\\', r"\\").replace('"', "\\\"").replace(char::is_control, " ")
}

/// The labels of a node.
pub(super) fn of_labels(labels: &Labels) -> String {
    let mut page = MetricsText::default();
    page.describe("roundtable_label_info", "gauge", "1 for each label of the node.");
    for (name, value) in labels.iter() {
        let value = escaped(value);
        page.sample("roundtable_label_info", &format!("{{name=\"{name}\",value=\"{value}\"}}"), 1);
    }
    page.0
}

/// The metric of a certificate that expires at this time, in seconds since 1970.
pub(super) fn of_certificate(expiry: u64) -> String {
    let mut page = MetricsText::default();
    let name = "roundtable_certificate_expiry_timestamp_seconds";
    page.gauge(name, "When the TLS certificate of the ports expires.", expiry);
    page.0
}

/// A node with a little of everything.
#[cfg(test)]
pub(super) fn example() -> NodeMetrics {
    use roundtable_client::report::testing::{node, replica, status};
    use roundtable_core::id::JobId;
    use roundtable_wire::{JobMetrics, Latency, RequestKind, StorageStatus};

    let mut buckets = [0; LATENCY_BOUNDS_US.len() + 1];
    (buckets[0], buckets[3]) = (2, 1);
    let requests = |kind| RequestMetrics {
        kind,
        outcomes: [3, 0, 0, 0, 4],
        latency: Latency { buckets, sum_us: 1_250 },
    };
    let led =
        PartitionStatus { leader: Some(node(1)), has_quorum: true, lag: 5, ..replica(0, &[1, 2], (9, 1)) };
    let mut status = status(1, vec![led, replica(1, &[1, 2], (9, 1))]);
    status.storage = Some(StorageStatus::default());
    NodeMetrics {
        status,
        requests: RequestKind::ALL.into_iter().map(requests).collect(),
        elections: 7,
        locks: 2,
        watches: 1,
        jobs: vec![JobMetrics { job: JobId(1), running: 2, done: 8 }],
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::process::{Command, Stdio};

    use super::*;
    use roundtable_client::report::testing::{member, node};

    #[test]
    fn requests_are_counted_by_kind_and_outcome_and_timed() {
        let text = text(&example(), CacheStats::default(), None);
        for line in [
            "roundtable_requests_total{kind=\"put\",outcome=\"forwarded\"} 4",
            "roundtable_request_duration_seconds_bucket{kind=\"get\",le=\"0.0005\"} 2",
            "roundtable_request_duration_seconds_bucket{kind=\"get\",le=\"0.001\"} 3",
            "roundtable_request_duration_seconds_bucket{kind=\"get\",le=\"+Inf\"} 3",
            "roundtable_request_duration_seconds_sum{kind=\"get\"} 0.00125",
            "roundtable_partitions_led 1",
            "roundtable_partitions_without_quorum 1",
            "roundtable_replication_lag_entries 5",
            "roundtable_uptime_seconds 5",
        ] {
            assert!(text.lines().any(|written| written == line), "no `{line}` in\n{text}");
        }
    }

    fn of_a_far_peer() -> String {
        let (round_trip_us, passed_over) = (Some(80_500), Some(LeaderPenalty::Far));
        let peer = PeerView {
            node: node(2),
            round_trip_us,
            is_unsteady: Some(false),
            can_be_dialled: None,
            passed_over,
        };
        of_peers(&[peer], &[member(1), member(2)], &MemberDetails::default())
    }

    #[test]
    fn peers_have_their_round_trip_and_the_reason_why_they_do_not_lead() {
        let text = of_a_far_peer().replace(&node(2).to_string(), "ID");
        for line in [
            "roundtable_members{state=\"alive\"} 2",
            "roundtable_peer_round_trip_seconds{peer=\"ID\"} 0.0805",
            "roundtable_peer_unsteady{peer=\"ID\"} 0",
            "roundtable_peer_passed_over{peer=\"ID\",reason=\"far\"} 1",
        ] {
            assert!(text.lines().any(|written| written == line), "no `{line}` in\n{text}");
        }
    }

    /// Prometheus' own judgement, where its tool is installed (Debian's package `prometheus`).
    #[test]
    fn promtool_finds_nothing() {
        let promtool = |arguments: [&str; 3]| {
            let mut command = Command::new("promtool");
            let arguments = arguments.into_iter().filter(|argument| !argument.is_empty());
            let command = command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped());
            command.stderr(Stdio::piped()).spawn()
        };
        let judged = |mut check: std::process::Child, input: &str| {
            check.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
            let output = check.wait_with_output().unwrap();
            assert!(output.status.success(), "{output:?}");
        };
        let Ok(check) = promtool(["check", "metrics", ""]) else {
            return crate::skip::skip("promtool is not installed");
        };
        judged(
            check,
            &(text(&example(), CacheStats::default(), None)
                + &of_problems(&[])
                + &of_outage(0)
                + &of_certificate(1)
                + &of_differences(0)
                + &of_load(&NodeLoad::default())
                + &of_space(&NodeReport::default())
                + &of_a_far_peer()),
        );
        let config = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/monitoring/prometheus.yml");
        judged(promtool(["check", "config", config]).unwrap(), "");
    }

    #[test]
    fn the_examples_name_metrics_that_exist() {
        let text = text(&example(), CacheStats::default(), None) + &of_certificate(1) + &of_differences(0);
        let text = text + &of_load(&NodeLoad::default()) + &of_outage(0) + &of_problems(&[]);
        let text = text + &of_datasets(DatasetTally::default()) + &of_space(&NodeReport::default());
        let known = |name: &str| {
            text.lines()
                .any(|line| line.starts_with(&format!("{name}{{")) || line.starts_with(&format!("{name} ")))
        };
        let alerts = include_str!("../../../examples/monitoring/alerts.yml");
        let dashboard = include_str!("../../../examples/monitoring/dashboard.json");
        let mut count = 0;
        for rest in [alerts, dashboard].iter().flat_map(|file| file.split("roundtable_").skip(1)) {
            let end = rest.find(|letter: char| !letter.is_ascii_lowercase() && letter != '_').unwrap();
            let name = format!("roundtable_{}", &rest[..end]);
            assert!(known(&name), "there is no {name}");
            count += 1;
        }
        assert!(count > 20, "{count}");
        let dashboard: serde_json::Value = serde_json::from_str(dashboard).unwrap();
        let panels = dashboard["panels"].as_array().unwrap();
        let ids: std::collections::BTreeSet<_> =
            panels.iter().map(|panel| panel["id"].as_u64().unwrap()).collect();
        assert_eq!(ids.len(), panels.len());
        assert!(panels.iter().all(|panel| panel["targets"][0]["expr"].is_string()));
    }
}
