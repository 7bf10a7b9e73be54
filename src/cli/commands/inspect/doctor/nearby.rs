//! Whether this machine or the local network has other swarms of this name, or nodes that this machine can't reach. Either
//! may be meant so, and is only a note.

use super::Finding;
use super::swarm::Reached;
use crate::connect::Target;
use crate::connect::cause::how_to_join;
use crate::connect::choice::Choice;
use crate::connect::known::Swarm;
use roundtable_client::invite::{LOOK_WINDOW, Neighbours, SwarmNearby, look_around};
use roundtable_client::report::{self, unreached};
use roundtable_core::multiaddr::is_loopback;
use roundtable_net::rendezvous::{Rendezvous, namesakes};

/// The most swarms to name, and the most unreached nodes.
const MAX_NAMED: usize = 3;

/// The swarms of this name on this machine that can't meet, because one has made up its secret.
pub(super) fn on_this_machine(target: &Target) -> Vec<Finding> {
    let name = target.choose().map_or_else(|_| target.swarm.clone(), |(choice, _)| choice.name);
    let nodes = Rendezvous::open(target.runtime_dir.clone()).map_or_default(|here| here.nodes(&name));
    let note = |pair| Finding::note("nearby", report::namesakes::text(pair), report::namesakes::advice(pair));
    namesakes(&nodes).into_iter().take(MAX_NAMED).map(note).collect()
}

/// Looks by multicast, unless the swarm's nodes here listen on this machine only. Other checks report a failure.
pub(super) async fn look(target: &Target) -> Option<(Choice, Neighbours)> {
    let (choice, _) = target.choose().ok()?;
    let nodes = choice.swarm.iter().flat_map(|swarm| &swarm.nodes);
    let mut addresses = nodes.flat_map(|node| &node.addresses).peekable();
    if addresses.peek().is_some() && addresses.all(|address| is_loopback(address)) {
        return None;
    }
    // One of the swarms may be ours.
    let found = look_around(&choice.name, LOOK_WINDOW, MAX_NAMED + 1).await.ok()?;
    Some((choice, found))
}

pub(super) fn judge(
    choice: &Choice,
    found: &Neighbours,
    Reached { view, has_rival }: &Reached,
) -> Vec<Finding> {
    let ours = view.as_ref().map(|view| view.swarm).or(choice.id);
    let join = match &choice.swarm {
        Some(swarm @ Swarm { nodes, .. }) if !nodes.is_empty() => how_to_join(swarm.live_service().is_some()),
        _ => "run `roundtable invite` there and `roundtable login CODE` here",
    };
    // A rival has a finding of its own, whose advice saves the keys first.
    let others = found.swarms.iter().filter(|it| Some(it.swarm) != ours && !has_rival);
    let others = others.take(MAX_NAMED).map(|SwarmNearby { swarm, host }| {
        let name = &choice.name;
        let text = match ours {
            Some(_) => format!(
                "another swarm `{name}` ({swarm}) runs on {host}, and each has its own keys and locks"
            ),
            None => format!("a swarm `{name}` ({swarm}) runs on {host}"),
        };
        Finding::note("nearby", text, format!("if this machine belongs in that one, {join}"))
    });
    // The check of the swarm names its members.
    let members = || view.iter().flat_map(|view| &view.members);
    let strangers =
        found.unreached.iter().filter(|it| members().all(|member| Some(member.node) != it.claimed));
    let strangers = strangers.take(MAX_NAMED).map(|it| {
        let fix = format!("if the two machines belong in one swarm, {}", unreached::open_port(&it.address));
        Finding::note("nearby", unreached::text(&it.address, &it.fault.to_string()), fix)
    });
    others.chain(strangers).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_client::invite::sightings::{Fault, Unreached};
    use roundtable_client::report::testing::{node, view};
    use roundtable_core::id::SwarmId;

    #[test]
    fn the_own_swarm_and_its_members_are_not_named() {
        let swarm = |id, host: &str| SwarmNearby { swarm: SwarmId(id), host: host.to_owned() };
        let silent = |number| Unreached {
            address: format!("/ip4/10.0.0.{number}/tcp/7400"),
            claimed: Some(node(number)),
            fault: Fault::Silent,
        };
        let found = Neighbours {
            swarms: vec![swarm(7, "oak"), swarm(8, "elm")],
            unreached: vec![silent(2), silent(9)],
        };
        let texts = |has_rival| -> Vec<String> {
            let findings = judge(&Choice::default(), &found, &Reached { view: Some(view(3)), has_rival });
            findings.into_iter().map(|finding| finding.text).collect()
        };
        let named = texts(false);
        assert!(
            matches!(&named[..], [one, other] if one.contains("elm") && other.contains("10.0.0.9:7400")),
            "{named:?}"
        );
        assert_eq!(texts(true), named[1..]);
    }
}
