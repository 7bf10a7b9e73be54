//! Keeps a watch from going back in time when it changes nodes. Pure.
//!
//! Each node declares a death by itself, so the next node may still list a member that the last one saw end, or not yet
//! know one that has just joined. For as long as news may take, the watch keeps what it knew of those members.

use std::collections::BTreeMap;
use std::time::Duration;

use roundtable_core::id::NodeId;
use roundtable_core::time::Timestamp;
use roundtable_wire::{MemberInfo, MemberList, Presence};

/// How much later one node may see a change than another: a little more than a suspicion lasts.
const MAX_LAG: Duration = Duration::from_secs(6);

#[derive(Default)]
pub(super) struct NewestList {
    from: Option<NodeId>,
    /// Each member, and when it last changed.
    members: BTreeMap<NodeId, (MemberInfo, Timestamp)>,
    /// The members of which the present node may know less, with what it said at first.
    doubted: BTreeMap<NodeId, Option<Presence>>,
}

impl NewestList {
    pub(super) fn has_doubts(&self) -> bool {
        !self.doubted.is_empty()
    }

    /// Takes a node's list, and returns it without what may be outdated.
    pub(super) fn take(&mut self, from: Option<NodeId>, list: MemberList, now: Timestamp) -> MemberList {
        let mut members: BTreeMap<_, _> = list.members.into_iter().map(|it| (it.node, it)).collect();
        let said = |node: &NodeId| members.get(node).map(|member| member.presence);
        if std::mem::replace(&mut self.from, from) != from {
            let undoes = |known: &&MemberInfo| match said(&known.node) {
                Some(presence) => {
                    presence == Presence::Alive && known.presence != presence && Some(known.node) != from
                }
                None => known.presence == Presence::Alive,
            };
            let known = self.members.values().map(|(member, _)| member);
            self.doubted = known.filter(undoes).map(|member| (member.node, said(&member.node))).collect();
        }
        self.doubted.retain(|node, first| said(node) == *first && now.since(self.members[node].1) < MAX_LAG);
        members.extend(self.doubted.keys().map(|node| (*node, self.members[node].0.clone())));
        let before = std::mem::take(&mut self.members);
        for (node, member) in &members {
            let changed = before.get(node).filter(|(known, _)| known == member).map_or(now, |(_, at)| *at);
            self.members.insert(*node, (member.clone(), changed));
        }
        MemberList { members: members.into_values().collect(), ..list }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use roundtable_wire::Labels;

    #[test]
    fn a_node_that_lags_undoes_nothing() {
        use Presence::{Alive, Dead};
        let node = |number| NodeId::from_public_key([number; 32]);
        let mut newest = NewestList::default();
        for (second, from, said, expected) in [
            (0, 1, None, None),
            (1, 1, Some(Alive), Some(Alive)),
            (2, 2, None, Some(Alive)),
            (3, 2, Some(Alive), Some(Alive)),
            (20, 2, Some(Dead), Some(Dead)),
            (21, 1, Some(Alive), Some(Dead)),
            (22, 1, Some(Dead), Some(Dead)),
            (23, 2, Some(Alive), Some(Dead)),
            (26, 2, Some(Alive), Some(Alive)),
            (40, 1, None, None),
        ] {
            let member = said.map(|it| MemberInfo::new(node(9), None, Vec::new(), Labels::default(), it));
            let list = MemberList { members: Vec::from_iter(member), is_complete: true };
            let list = newest.take(Some(node(from)), list, Timestamp::ZERO + Duration::from_secs(second));
            assert_eq!(list.members.first().map(|it| it.presence), expected, "after {second} s");
        }
    }
}
