//! Members as text and as JSON, shared by several commands.

use std::net::IpAddr;
use std::time::Duration;

use serde::Serialize;
use serde_json::{Value, json};

use super::units;
use roundtable_core::id::NodeId;
use roundtable_core::member::MemberState;
use roundtable_core::vec_map::VecMap;
use roundtable_wire::{MemberView, MemoryStatus, SwarmView};

/// A node for people: its name if that is known, and the end of its id, as in `kitchen..9fK2aQ`.
pub fn name(node: NodeId) -> String {
    node.with_name(&super::names::of(node).unwrap_or_default())
}

/// A short address: `192.168.1.7:7400` instead of `/ip4/192.168.1.7/tcp/7400`.
pub fn plain_address(address: &str) -> String {
    let parts: Vec<&str> = address.split('/').collect();
    match parts.as_slice() {
        ["", "ip6", host, "tcp", port, ..] => format!("[{host}]:{port}"),
        ["", _, host, "tcp", port, ..] => format!("{host}:{port}"),
        ["", _, host] => (*host).to_owned(),
        _ => address.to_owned(),
    }
}

/// The line for a link that has come back over another network.
pub fn link_moved_text(node: NodeId, host: IpAddr, before: IpAddr) -> String {
    format!("the link with {} now runs over another network: {host} instead of {before}", name(node))
}

/// The word for a member's state.
pub fn standing(member: &MemberView) -> &'static str {
    match member.state {
        MemberState::Alive if member.draining => "leaving",
        MemberState::Alive => "alive",
        MemberState::Suspect => "suspect",
        MemberState::Dead if member.since_ms.is_none() => "unknown",
        MemberState::Dead => "dead",
        MemberState::Left => "left",
    }
}

/// A missing member: its name, its address, and how long it has been away, as far as that is known.
pub fn missing_text(node: NodeId, members: &[MemberView]) -> String {
    let Some(member) = members.iter().find(|member| member.node == node) else {
        return format!("{} (address unknown)", name(node));
    };
    let at = member.addresses.first().map_or_else(String::new, |at| format!(" at {}", plain_address(at)));
    let state = match (member.state, member.since_ms) {
        (MemberState::Dead, None) => "not seen since this node started".to_owned(),
        (MemberState::Alive, _) => "not linked".to_owned(),
        (_, Some(ms)) => {
            // A view doesn't tell an orderly stop from a death.
            let word = if member.state == MemberState::Dead { "down" } else { standing(member) };
            format!("{word} for {}", units::duration(Duration::from_millis(ms)))
        }
        (_, None) => standing(member).to_owned(),
    };
    format!("{}{at} ({state})", name(node))
}

#[derive(Serialize)]
struct MissingJson<'a> {
    node: String,
    addresses: Option<&'a [String]>,
    state: Option<&'a str>,
    since_ms: Option<u64>,
}

/// A missing member as JSON.
pub fn missing_json(node: NodeId, members: &[MemberView]) -> Value {
    let member = members.iter().find(|member| member.node == node);
    json!(MissingJson {
        node: node.to_string(),
        addresses: member.map(|member| &member.addresses[..]),
        state: member.map(standing),
        since_ms: member.and_then(|member| member.since_ms)
    })
}

/// How many members are alive or suspected.
pub fn alive(view: &SwarmView) -> usize {
    let counts = |member: &&MemberView| matches!(member.state, MemberState::Alive | MemberState::Suspect);
    view.members.iter().filter(counts).count()
}

/// How many partitions each node leads.
pub fn leads(view: &SwarmView) -> VecMap<NodeId, usize> {
    let mut leads = VecMap::new();
    for leader in view.leaders.iter().flatten() {
        *leads.entry(*leader).or_insert(0) += 1;
    }
    leads
}

/// `1.2 GiB of 4.0 GiB`, and whether the memory is full.
pub fn memory_text(memory: &MemoryStatus) -> String {
    let full = if memory.full { ", FULL" } else { "" };
    format!("{} of {}{full}", units::bytes(memory.used), units::bytes(memory.limit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_shown_as_people_write_them() {
        assert_eq!(plain_address("/ip4/192.168.1.7/tcp/7400"), "192.168.1.7:7400");
        assert_eq!(plain_address("/ip6/::1/tcp/7400"), "[::1]:7400");
        assert_eq!(plain_address("/dns4/host/tcp/1/p2p/x"), "host:1");
        assert_eq!(plain_address("/ip4/10.0.0.7"), "10.0.0.7");
        assert_eq!(plain_address("nonsense"), "nonsense");
    }
}
