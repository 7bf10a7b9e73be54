//! Tells how many nodes, machines or zones may stop now.
//!
//! A machine or zone may stop if no partition has more voters there than nodes may stop ([`MayStop`]), and no block has all
//! its copies there. Where a node can't tell its machine, the zones answer for the machines.

use std::collections::BTreeSet;

use serde::Serialize;
use serde_json::{Value, json};

use super::blocks::BlockHealth;
use super::may_stop::{MayStop, MayStopJson, Obstacle, names, one_or_two, which_count};
use super::{Asked, HealthReport, room};
use crate::layout::Layout;
use crate::report::units;
use crate::report::view::name;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_core::vec_map::VecMap;
use roundtable_ring::{Domain, DomainName};
use roundtable_wire::{NodeStatus, SwarmView};

/// What may stop now.
#[derive(Debug, Clone)]
pub struct Health {
    pub node: MayStop,
    pub machine: DomainVerdict,
    /// `None`: no member names a zone.
    pub zone: Option<DomainVerdict>,
    /// A warning if the others lack the memory to rebuild a node that is lost.
    pub no_room: Option<String>,
    /// Whether each machine has only one node with data.
    has_node_per_machine: bool,
}

/// Whether any one machine, or any one zone, may stop.
#[derive(Debug, Clone)]
pub struct DomainVerdict {
    /// `None`: not known.
    pub may_stop: Option<bool>,
    /// How many machines or zones are known to be free to stop at once.
    pub at_once: usize,
    pub text: String,
    /// How many machines or zones there are, as far as known.
    pub count: usize,
    /// Of two zones, the one that may stop, although the other may not.
    pub only: Option<DomainName>,
}

impl HealthReport {
    /// The verdict. While replicas differ, no node may stop: it may have the only right copy.
    pub fn health(&self) -> Health {
        let Self { view, statuses, layout, differences, blocks, .. } = self;
        let mut node = match self.asked {
            Asked::All => MayStop::judge(view, &self.votes(), layout.replicas).with_blocks(blocks),
            Asked::Voters | Asked::OwnNode => {
                MayStop::judge_alone(statuses.iter().find(|it| it.node == view.node))
            }
        };
        if differences.count() > 0 && !matches!(node, MayStop::Needed(Obstacle::NoQuorum(_))) {
            node = MayStop::Needed(Obstacle::Differing(differences.count()));
        }
        let reports = Reports { view, statuses, layout, blocks, node: &node };
        let has_zones = reports.present().any(|node| Domain::Zone.of(node, &layout.hosts).is_some());
        let zone = has_zones.then(|| reports.verdict(Domain::Zone));
        let by_zones = zone.as_ref().and_then(|zone| reports.machines_by_zones(zone));
        let machine = by_zones.unwrap_or_else(|| reports.verdict(Domain::Machine));
        let no_room =
            room::warning(statuses, layout.replicas.get()).filter(|_| matches!(node, MayStop::Any(_)));
        let has_node_per_machine = machine.count == reports.present().count();
        Health { node, machine, zone, no_room, has_node_per_machine }
    }
}

impl Health {
    /// Lines of text; the last is about nodes. It stands alone if no node may stop, and machines get a line only if
    /// their verdict adds something to it.
    pub fn text(&self) -> String {
        let is_same = self.has_node_per_machine && self.machine.at_once == self.node.at_once();
        let machine = (!is_same).then_some(&self.machine);
        let domains = self.zone.iter().chain(machine).filter(|_| self.node.at_once() > 0);
        let lines = self.no_room.iter().chain(domains.map(|verdict| &verdict.text));
        lines.flat_map(|line| [line.as_str(), "\n"]).collect::<String>() + &self.node.text()
    }

    /// Adds the answers to a JSON report.
    pub fn beside(&self, mut report: Value) -> Value {
        let json = |verdict: &DomainVerdict| {
            json!(MayStopJson { may_stop: verdict.may_stop, reason: &verdict.text })
        };
        report["any_one_node"] = self.node.json();
        report["no_room_to_rebuild"] = json!(self.no_room);
        report["any_one_machine"] = json(&self.machine);
        report["any_one_zone"] = self.zone.as_ref().map_or(Value::Null, json);
        report["only_zone_that_may_stop"] = json!(self.zone.as_ref().and_then(|zone| zone.only.as_ref()));
        report["may_stop_at_once"] = json!(AtOnceJson {
            nodes: self.node.at_once(),
            machines: self.machine.at_once,
            zones: self.zone.as_ref().map(|zone| zone.at_once),
        });
        report
    }
}

/// How many nodes, machines or zones may stop at the same time.
#[derive(Serialize)]
struct AtOnceJson {
    nodes: usize,
    machines: usize,
    zones: Option<usize>,
}

struct Reports<'a> {
    view: &'a SwarmView,
    statuses: &'a [NodeStatus],
    layout: &'a Layout,
    blocks: &'a BlockHealth,
    node: &'a MayStop,
}

impl Reports<'_> {
    fn present(&self) -> impl Iterator<Item = NodeId> {
        self.view.holders().map(|member| member.node)
    }

    fn verdict(&self, kind: Domain) -> DomainVerdict {
        let word = kind.word();
        let hosts = &self.layout.hosts;
        let count = self.count(kind);
        let refusal = |may_stop, why: &str| DomainVerdict {
            may_stop,
            at_once: 0,
            text: format!("do not stop a {word} now: {why}"),
            count,
            only: None,
        };
        if self.node.at_once() == 0 {
            let may_stop = matches!(self.node, MayStop::Needed(_)).then_some(false);
            return refusal(may_stop, "not even any one node may stop");
        }
        if let Some(node) = self.present().find(|node| kind.of(*node, hosts).is_none()) {
            let why = match kind {
                _ if !hosts.contains_key(&node) => "has not told where it runs",
                Domain::Zone => "names none; start every node with --zone",
                Domain::Machine => "cannot tell its machine; start every node with --zone",
            };
            return refusal(None, &format!("{} {why}", name(node)));
        }
        let led = self.statuses.iter().flat_map(NodeStatus::led);
        let together: Vec<_> = led.map(|it| (it.partition, self.most_together(kind, &it.voters))).collect();
        let at_once = self.node.at_once() / together.iter().map(|(_, most)| *most).fold(1, usize::max);
        if at_once > 0 {
            let at_risk = |at_once| self.blocks.at_risk(at_once, |node| kind.of(node, hosts));
            let Some(at_once) = (1..=at_once).rev().find(|at_once| at_risk(*at_once).is_empty()) else {
                let nodes = names(at_risk(1).into_iter().map(|(node, _)| node));
                let why = format!("blocks of datasets on {nodes} have no copy in another {word} yet");
                return refusal(Some(false), &why);
            };
            let text = format!("any {} may stop now", one_or_two(at_once, word));
            return DomainVerdict { may_stop: Some(true), at_once, text, count, only: None };
        }
        if let Some(zone) = self.spare_zone().filter(|_| kind == Domain::Zone && count == 2) {
            let text =
                format!("the zone {zone} may stop now, but not the other; with 3 zones, any one may stop");
            return DomainVerdict {
                may_stop: Some(false),
                at_once: 0,
                text,
                count,
                only: Some(zone.clone()),
            };
        }
        let crowded: BTreeSet<PartitionId> = together
            .iter()
            .filter(|(_, most)| *most > self.node.at_once())
            .map(|(partition, _)| *partition)
            .collect();
        let which = which_count(self.view);
        let why = match count {
            1 => format!("there is only one{which}; with 3 {word}s, any one may stop"),
            2 => format!("there are only 2{which}; with 3 {word}s, any one may stop"),
            _ => format!("{} would lose the quorum; {}", units::partitions(crowded.len()), self.advice(kind)),
        };
        refusal(Some(false), &why)
    }

    /// The verdict for machines that follows from that for zones, as long as each machine lies within one zone. `None`:
    /// all nodes tell their machines, some name no zone, or not even a node may stop.
    fn machines_by_zones(&self, zone: &DomainVerdict) -> Option<DomainVerdict> {
        let hosts = &self.layout.hosts;
        let unknown = self.present().find(|node| Domain::Machine.of(*node, hosts).is_none())?;
        let may_stop = zone.may_stop.filter(|_| self.node.at_once() > 0)?;
        let mut firsts: VecMap<&DomainName, NodeId> = VecMap::new();
        let split = self.present().find_map(|node| {
            let first = *firsts.entry(Domain::Machine.of(node, hosts)?).or_insert(node);
            (Domain::Zone.of(first, hosts) != Domain::Zone.of(node, hosts)).then_some([first, node])
        });
        let why = match split {
            None if may_stop => {
                let text = format!("any {} may stop now", one_or_two(zone.at_once, "machine"));
                return Some(DomainVerdict { text, ..zone.clone() });
            }
            None => "not every zone may stop".to_owned(),
            Some([one, other]) => format!(
                "{} and {} name different zones on one machine; give them the same --zone",
                name(one),
                name(other)
            ),
        };
        let text = format!("do not stop a machine now: {} cannot tell its machine, and {why}", name(unknown));
        Some(DomainVerdict {
            may_stop: None,
            at_once: 0,
            text,
            count: self.count(Domain::Machine),
            only: None,
        })
    }

    /// How many machines or zones are known.
    fn count(&self, kind: Domain) -> usize {
        self.present().filter_map(|node| kind.of(node, &self.layout.hosts)).collect::<BTreeSet<_>>().len()
    }

    /// A zone in which no partition has more voters than nodes may stop, and no block has all its copies.
    fn spare_zone(&self) -> Option<&DomainName> {
        let zone_of = |node: &NodeId| Domain::Zone.of(*node, &self.layout.hosts);
        let at_risk = self.blocks.at_risk(1, |node| zone_of(&node));
        self.present().filter_map(|node| zone_of(&node)).find(|zone| {
            let mut led = self.statuses.iter().flat_map(NodeStatus::led);
            at_risk.iter().all(|(node, _)| zone_of(node) != Some(zone))
                && led.all(|it| {
                    it.voters.iter().filter(|node| zone_of(node) == Some(zone)).count() <= self.node.at_once()
                })
        })
    }

    /// The most of these nodes that are in one domain.
    fn most_together(&self, kind: Domain, nodes: &[NodeId]) -> usize {
        let domains = || nodes.iter().map(|node| kind.of(*node, &self.layout.hosts));
        domains().map(|one| domains().filter(|other| *other == one).count()).max().unwrap_or(0)
    }

    /// What keeps replicas apart, if there are enough domains.
    fn advice(&self, kind: Domain) -> String {
        if !self.layout.spreads() {
            return "replicas move apart after `roundtable upgrade finish`".to_owned();
        }
        if matches!(self.node, MayStop::OnlyOne(_)) {
            return format!("they have several replicas in one {}, and only one node may stop", kind.word());
        }
        let is_meant = self.layout.ring(self.view).is_some_and(|ring| {
            ring.partitions()
                .iter()
                .any(|partition| self.most_together(kind, ring.replicas(partition)) > self.node.at_once())
        });
        let mut weights: VecMap<Option<&DomainName>, (u64, NodeId)> = VecMap::new();
        for member in self.view.members.iter().filter(|member| member.on_ring) {
            let domain = weights.entry(kind.of(member.node, &self.layout.hosts));
            domain.or_insert((0, member.node)).0 += u64::from(member.weight);
        }
        match weights.into_values().min().filter(|_| is_meant) {
            Some((_, lightest)) => {
                format!(
                    "the {0}s are very unequal: start another node in the {0} of {1}",
                    kind.word(),
                    name(lightest)
                )
            }
            None => "wait until their replicas have moved".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::differences::Differences;
    use crate::report::testing::{node, replica, status, view};
    use roundtable_core::level::Level;
    use roundtable_ring::Host;
    use roundtable_wire::PartitionStatus;

    /// The health of a swarm whose members are on these machines, and whose only partition is on the first three.
    fn health(machines: &str, zones: &str, spreads: bool) -> Health {
        let numbers = 1..=u8::try_from(machines.len()).unwrap();
        let view = SwarmView { partitions: 1, ..view(*numbers.end()) };
        let held =
            PartitionStatus { leader: Some(node(1)), has_quorum: true, ..replica(0, &[1, 2, 3], (9, 1)) };
        let status = |number| NodeStatus {
            links: numbers.clone().map(node).collect(),
            ..status(number, if number <= 3 { vec![held.clone()] } else { Vec::new() })
        };
        let named = |names: &str, at: usize| names.get(at..=at)?.to_owned().try_into().ok();
        let host = |at| Host { machine: named(machines, at), zone: named(zones, at), ..Host::default() };
        let hosts = numbers.clone().enumerate().map(|(at, number)| (node(number), host(at))).collect();
        let statuses: Vec<_> = numbers.clone().map(status).collect();
        let level = if spreads { Level::TWO } else { Level::ONE };
        HealthReport::of(view, statuses, Layout { hosts, level, ..Layout::default() }, Differences::default())
            .health()
    }

    #[test]
    fn a_machine_may_stop_if_no_partition_has_two_voters_there() {
        for (machines, spreads, may_stop, text) in [
            ("abcabc", true, Some(true), "any one machine may stop now"),
            ("aaa", true, Some(false), "there is only one"),
            ("abab", true, Some(false), "there are only 2"),
            ("aabbcc", true, Some(false), "1 partition would lose the quorum; wait until"),
            ("aabbcc", false, Some(false), "upgrade finish"),
            ("ab c", true, None, "cannot tell its machine"),
        ] {
            let health = health(machines, "", spreads);
            assert_eq!(health.machine.may_stop, may_stop, "{machines}");
            assert!(
                health.text().contains(text) && health.text().ends_with("keeps a quorum"),
                "{}",
                health.text()
            );
            assert_eq!(health.beside(json!({}))["any_one_zone"], Value::Null);
        }
    }

    #[test]
    fn machines_with_one_node_each_need_no_line_of_their_own() {
        let health = health("abc", "", true);
        assert_eq!(health.text(), "any one node may stop now: every partition keeps a quorum");
        assert_eq!(health.beside(json!({}))["any_one_machine"]["reason"], "any one machine may stop now");
    }

    #[test]
    fn zones_answer_for_a_node_that_cannot_tell_its_machine() {
        for (machines, zones, may_stop, text) in [
            ("ab ", "xyz", Some(true), "any one machine may stop now"),
            ("    ", "xyzx", Some(true), "any one machine may stop now"),
            ("ab ", "xy", None, "start every node with --zone"),
            ("ab ", "xyy", None, "not every zone may stop"),
            ("aa ", "xyz", None, "name different zones on one machine"),
            ("aab", "xyz", Some(false), "there are only 2"),
        ] {
            let machine = health(machines, zones, true).machine;
            assert_eq!(machine.may_stop, may_stop, "`{machines}` in {zones}");
            assert!(machine.text.contains(text), "{}", machine.text);
            assert_eq!(machine.at_once, usize::from(may_stop == Some(true)));
        }
    }

    #[test]
    fn of_two_zones_the_one_without_a_majority_is_named() {
        let health = health("abcde", "xyxxy", true);
        assert!(health.text().starts_with("the zone y may stop now, but not the other"), "{}", health.text());
        let json = health.beside(json!({}));
        assert_eq!(
            [&json["only_zone_that_may_stop"], &json["any_one_zone"]["may_stop"]],
            [&json!("y"), &json!(false)]
        );
    }

    #[test]
    fn zones_are_judged_like_machines() {
        let zone =
            |zones| health("abcdef", zones, true).beside(json!({}))["any_one_zone"]["may_stop"].clone();
        assert_eq!([zone("xyzxyz"), zone("xxyyzz"), zone("xyz")], [json!(true), json!(false), Value::Null]);
    }
}
