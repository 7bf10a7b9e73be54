//! Whether other machines can dial a member, and what to do if they can't.

use std::time::Duration;

use rand::seq::IteratorRandom as _;

use crate::client::Client;
use crate::net::ip_in;
use roundtable_core::future::join_all;
use roundtable_core::id::NodeId;
use roundtable_core::wire::{DialBack, Listed as _, MemberView, Rpc as _, SwarmView};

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
    let ips = |member: &MemberView| member.addresses.iter().filter_map(|it| ip_in(it)).collect::<Vec<_>>();
    let own = ips(view.members.iter().find(|member| member.node == node)?);
    let is_elsewhere =
        |member: &&MemberView| ips(member).iter().any(|ip| !ip.is_loopback() && !own.contains(ip));
    let others = view.members.iter().filter(|member| linked.contains(&member.node)).filter(is_elsewhere);
    let witnesses = others.map(|member| member.node).sample(&mut rand::rng(), WITNESSES);
    let asked = witnesses.into_iter().map(|to| client.rpc().call(to, DialBack { node }.into(), ANSWER_LIMIT));
    join_all(WITNESSES, asked).await.into_iter().flatten().filter_map(DialBack::answer_in).max()
}
