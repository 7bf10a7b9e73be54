//! Decides what a node does about one of its blocks.
//!
//! - The first holder, in the order of the block's replicas, copies it to the replicas that lack it. A node that is not a
//!   replica copies it only if no replica has it.
//! - A node that is not a replica drops its copy once all replicas have verified theirs. With a
//!   [partial handover](Handover::Partial), it doesn't wait for replicas that can't take the block.
//! - A replica whose copy has a flaw fetches another. The flawed copy stays until then.
//! - While missing members are awaited, a node copies a block only for a member that joins or leaves.

use std::collections::BTreeMap;

use super::peers::{Peer, Peers, RepairContext};
use roundtable_core::dataset::BlockId;
use roundtable_core::id::NodeId;
use roundtable_protocol::Handover;

/// What the members have said about a block: whether each holds it.
pub(super) type Responses = BTreeMap<NodeId, bool>;

/// A block of this node.
#[derive(Debug)]
pub(super) struct BlockFacts<'a> {
    pub(super) block: BlockId,
    /// Whether the node can send it: its last read succeeded, and the name of its dataset is known.
    pub(super) can_be_sent: bool,
    /// Otherwise its writer sends it to the replicas, and this node is only handing it over.
    pub(super) is_sealed: bool,
    pub(super) responses: &'a Responses,
}

/// The next step for a block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Step {
    Keep,
    /// Ask these members whether they hold it.
    Ask(Vec<NodeId>),
    /// Send it to these members.
    Copy(Vec<NodeId>),
    /// Replace the own copy by that of one of these members.
    Fetch(Vec<NodeId>),
    /// Drop it if all these members verify their copies. There is at least one.
    Drop(Vec<NodeId>),
}

/// What to do about a block, and what to report.
#[derive(Debug)]
pub(super) struct Decision {
    pub(super) step: Step,
    /// The other running members that hold it.
    pub(super) holders: Vec<NodeId>,
    /// The running replicas that are not known to hold it.
    pub(super) lacking: Vec<NodeId>,
    /// Those of them that this node will send it to.
    pub(super) awaiting: Vec<NodeId>,
    /// No other member has it or can get it.
    pub(super) is_stranded: bool,
}

pub(super) fn decide(facts: &BlockFacts<'_>, situation: &RepairContext, peers: &Peers) -> Decision {
    let RepairContext { me, placement, handover, .. } = situation;
    let replicas = placement.replicas(facts.block);
    let is_replica = replicas.contains(me);
    let is_such = |node: &NodeId, such: fn(&Peer) -> bool| peers.get(node).is_some_and(such);
    let holders = facts.responses.iter().filter(|(node, holds)| **holds && is_such(node, Peer::responds));
    let holders: Vec<NodeId> = holders.map(|(node, _)| *node).collect();
    let staying: Vec<NodeId> = holders.iter().copied().filter(|node| !placement.is_draining(*node)).collect();
    let lacking: Vec<NodeId> =
        replicas.iter().copied().filter(|node| node != me && !holders.contains(node)).collect();

    let is_handed_over = handover.is_some() || staying.len() < holders.len();
    let is_braked = |node: &NodeId| {
        !is_handed_over && situation.braked.as_ref().is_some_and(|braked| braked.contains(node))
    };
    let takers: Vec<NodeId> = lacking
        .iter()
        .copied()
        .filter(|node| is_such(node, Peer::takes_blocks) && !is_braked(node))
        .collect();
    let is_first_holder = !replicas.iter().take_while(|node| *node != me).any(|node| holders.contains(node));
    let is_sender = facts.can_be_sent && (is_first_holder || !facts.is_sealed);
    let awaiting = if is_sender { takers.clone() } else { Vec::new() };

    // A block of a scratch dataset has one replica, and needs no other copy.
    let needs_no_copy = is_replica && facts.block.dataset.is_scratch();
    let unasked =
        if needs_no_copy { Vec::new() } else { unasked(facts, situation, peers, staying.is_empty()) };
    let targets: Vec<NodeId> =
        awaiting.iter().copied().filter(|node| is_such(node, Peer::responds)).collect();
    let may_drop = match handover {
        Some(Handover::Partial) => takers.is_empty(),
        Some(Handover::Complete) | None => lacking.is_empty(),
    };
    let mut others =
        if is_replica { placement.members() } else { replicas }.iter().filter(|node| *node != me).peekable();
    let all_refuse =
        others.peek().is_some() && others.all(|node| is_such(node, |peer| peer.refusal.is_some()));
    let is_stranded = unasked.is_empty() && staying.is_empty() && (!facts.can_be_sent || all_refuse);

    let step = if !unasked.is_empty() {
        Step::Ask(unasked)
    } else if !targets.is_empty() {
        Step::Copy(targets)
    } else if is_replica && !facts.can_be_sent && !holders.is_empty() {
        Step::Fetch(holders.clone())
    } else if !is_replica && may_drop && !staying.is_empty() && !replicas.is_empty() {
        Step::Drop(if lacking.is_empty() { replicas.to_vec() } else { staying })
    } else {
        Step::Keep
    };
    let lacking = lacking.into_iter().filter(|node| peers.contains_key(node)).collect();
    Decision { step, holders, lacking, awaiting, is_stranded }
}

/// The members to ask about a block: its replicas and the leaving members; and all others if it has no other copy.
fn unasked(
    facts: &BlockFacts<'_>,
    situation: &RepairContext,
    peers: &Peers,
    has_no_copy: bool,
) -> Vec<NodeId> {
    let is_unasked = |node: &&NodeId| {
        peers.get(node).is_some_and(|peer| !peer.is_silent()) && !facts.responses.contains_key(node)
    };
    let placement = &situation.placement;
    let near = placement.replicas(facts.block).iter().chain(placement.draining());
    let near: Vec<NodeId> = near.filter(is_unasked).copied().collect();
    if near.is_empty() && has_no_copy { peers.keys().filter(is_unasked).copied().collect() } else { near }
}
