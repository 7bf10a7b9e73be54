//! Whether other machines can dial a member, and what to do if they can't.

use std::time::Duration;

use rand::seq::IteratorRandom as _;

use crate::handle::Client;
use roundtable_core::id::NodeId;
use roundtable_core::multiaddr::ip_in;
use roundtable_net::Rpc as _;
use roundtable_net::future::{ALL_AT_ONCE, join_all};
use roundtable_wire::{DialBack, Listed as _, MemberView, NodeStatus, SwarmView};

/// How many members are asked.
const WITNESSES: usize = 2;
/// Time for a member to connect, shake hands and answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);

pub const CURE: &str = "allow its TCP port in the firewall. Behind NAT, as in WSL or a container, forward the \
    port and give --announce the address at which others reach it";

/// Lets some of the members that `node` is `linked` with dial it. `None`: no member on another machine has answered.
pub async fn can_be_dialled(
    client: &Client,
    view: &SwarmView,
    node: NodeId,
    linked: &[NodeId],
) -> Option<bool> {
    let others = elsewhere(view, node).filter(|other| linked.contains(other));
    let witnesses = others.sample(&mut rand::rng(), WITNESSES);
    let asked = witnesses
        .into_iter()
        .map(|to| client.internal().rpc().call(to, DialBack { node }.into(), ANSWER_LIMIT));
    join_all(WITNESSES, asked).await.into_iter().flatten().filter_map(DialBack::answer_in).max()
}

/// [`can_be_dialled`] for each of the nodes that run `here`, as far as members elsewhere can tell.
pub(super) async fn dials(
    client: &Client,
    view: &SwarmView,
    statuses: &[&NodeStatus],
    here: &[NodeId],
) -> Vec<(NodeId, bool)> {
    let checks = statuses.iter().filter(|status| here.contains(&status.node)).map(|status| async {
        let linked: Vec<_> = status.links.iter().copied().filter(|node| !here.contains(node)).collect();
        Some((status.node, can_be_dialled(client, view, status.node, &linked).await?))
    });
    join_all(ALL_AT_ONCE, checks).await.into_iter().flatten().collect()
}

/// The members on other machines than that of the member `node`.
pub(super) fn elsewhere(view: &SwarmView, node: NodeId) -> impl Iterator<Item = NodeId> {
    let ips = |member: &MemberView| member.addresses.iter().filter_map(|it| ip_in(it)).collect::<Vec<_>>();
    let own = view.members.iter().find(|member| member.node == node).map(ips);
    let is_elsewhere = move |member: &&MemberView| {
        own.as_ref().is_some_and(|own| ips(member).iter().any(|ip| !ip.is_loopback() && !own.contains(ip)))
    };
    view.members.iter().filter(is_elsewhere).map(|member| member.node)
}
