//! What helps when voters are missing.

use std::collections::BTreeSet;

use super::layout::Layout;
use super::units::first_few;
use super::view::name;
use crate::id::NodeId;
use crate::wire::NodeStatus;

/// The voters that a node has no link with, in its partitions without a quorum.
pub(crate) fn voters(status: &NodeStatus) -> BTreeSet<NodeId> {
    let stuck = status.replicas.iter().filter(|replica| !replica.has_quorum);
    let voters = stuck.flat_map(|replica| replica.voters.iter().copied());
    voters.filter(|node| *node != status.node && !status.links.contains(node)).collect()
}

/// The next step without these voters. It never advises to restart a node in memory: that would be a new one.
pub(crate) fn advice(missing: &BTreeSet<NodeId>, layout: &Layout) -> String {
    let names = |nodes: Vec<&NodeId>| first_few(nodes.into_iter().map(|node| name(*node))).join(", ");
    let (returning, in_memory): (Vec<_>, Vec<_>) = missing.iter().partition(|node| layout.may_return(**node));
    match (names(returning).as_str(), names(in_memory).as_str()) {
        ("", "") => "a new leader is being elected".to_owned(),
        ("", in_memory) => format!(
            "{in_memory} kept the data in memory, and can't return from a crash: unless only the network has failed, \
             `roundtable recover` shows what is left"
        ),
        (returning, _) => {
            format!("start {returning} again; if that is impossible, `roundtable recover` shows what is left")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::testing::node;
    use crate::ring::Host;

    #[test]
    fn only_nodes_with_a_disk_are_to_be_started_again() {
        let hosts = [(node(1), Host { durable: true, ..Host::default() }), (node(2), Host::default())].into();
        let layout = Layout { hosts, ..Layout::default() };
        let both = advice(&[node(1), node(2)].into(), &layout);
        assert!(both.starts_with(&format!("start {} again;", name(node(1)))), "{both}");
        let in_memory = advice(&[node(2)].into(), &layout);
        assert!(!in_memory.contains("start") && in_memory.contains("roundtable recover"), "{in_memory}");
    }
}
