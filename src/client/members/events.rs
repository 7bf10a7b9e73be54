//! Turns successive lists of members into events. Pure.

use std::collections::BTreeMap;

use roundtable_core::id::NodeId;
use roundtable_wire::{MemberInfo, MemberList, Presence};

/// What a watch of the members reports. Each change has the member as it is afterwards.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemberEvent {
    /// The members at the start: the first event.
    Listed(Vec<MemberInfo>),
    /// A member is new, or has got the labels that the watch asks for.
    Joined(MemberInfo),
    /// A member has announced its stop.
    Stopped(MemberInfo),
    /// A member has crashed, or is cut off.
    Died(MemberInfo),
    /// A member that had stopped or died is back.
    Returned(MemberInfo),
    /// A member has left for good, or has lost the labels that the watch asks for.
    Left(MemberInfo),
    /// A living member has another name, other addresses or other labels.
    Updated(MemberInfo),
}

impl MemberEvent {
    /// The variant's name in lower case.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Listed(_) => "listed",
            Self::Joined(_) => "joined",
            Self::Stopped(_) => "stopped",
            Self::Died(_) => "died",
            Self::Returned(_) => "returned",
            Self::Left(_) => "left",
            Self::Updated(_) => "updated",
        }
    }

    /// The members that the event is about: all for [`Listed`](Self::Listed), otherwise one.
    pub fn members(&self) -> &[MemberInfo] {
        match self {
            Self::Listed(members) => members,
            Self::Joined(member)
            | Self::Stopped(member)
            | Self::Died(member)
            | Self::Returned(member)
            | Self::Left(member)
            | Self::Updated(member) => std::slice::from_ref(member),
        }
    }

    fn between(before: Option<&MemberInfo>, after: &MemberInfo) -> Option<Self> {
        let event = match (before.map(|it| it.presence), after.presence) {
            _ if before == Some(after) => return None,
            (None | Some(Presence::Left), Presence::Alive) => Self::Joined,
            (None | Some(Presence::Left), _) => return None,
            (Some(Presence::Alive), Presence::Alive) => Self::Updated,
            (_, Presence::Alive) => Self::Returned,
            (_, Presence::Left) => Self::Left,
            (Some(Presence::Alive), Presence::Stopped) => Self::Stopped,
            (Some(Presence::Alive), _) => Self::Died,
            _ => return None,
        };
        Some(event(after.clone()))
    }
}

/// The members that a watch has reported; `None` before its first list.
#[derive(Default)]
pub(super) struct KnownMembers(Option<BTreeMap<NodeId, MemberInfo>>);

impl KnownMembers {
    /// The events that lead to the wanted members of this list.
    pub(super) fn update(
        &mut self,
        list: MemberList,
        wants: impl Fn(&MemberInfo) -> bool,
    ) -> Vec<MemberEvent> {
        let (mut wanted, others): (BTreeMap<_, _>, BTreeMap<_, _>) =
            list.members.into_iter().map(|member| (member.node, member)).partition(|(_, it)| wants(it));
        let Some(mut before) = self.0.take() else {
            return vec![MemberEvent::Listed(self.0.insert(wanted).values().cloned().collect())];
        };
        let mut events: Vec<_> = wanted
            .values()
            .filter_map(|it| MemberEvent::between(before.remove(&it.node).as_ref(), it))
            .collect();
        for (node, missing) in before {
            let mut after = missing.clone();
            after.presence = match others.get(&node).map(|it| it.presence) {
                Some(Presence::Alive) => Presence::Left,
                // A node that has restarted may not know the labels of an absent member.
                Some(absent) => absent,
                None if list.is_complete => Presence::Dead,
                None => missing.presence,
            };
            events.extend(MemberEvent::between(Some(&missing), &after));
            if others.contains_key(&node) || !list.is_complete {
                wanted.insert(node, after);
            }
        }
        self.0 = Some(wanted);
        events
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_of_a_wanted_member_is_reported_once() {
        use Presence::{Alive, Dead, Left, Stopped};
        let mut known = KnownMembers::default();
        for (step, (member, is_complete, expected)) in [
            (None, true, "listed"),
            (Some((Alive, "role=db")), true, ""),
            (Some((Alive, "role=web")), true, "joined"),
            (Some((Alive, "role=web")), true, ""),
            (Some((Stopped, "role=web")), true, "stopped"),
            (Some((Dead, "role=web")), true, ""),
            (Some((Alive, "role=web")), true, "returned"),
            (None, false, ""),
            (Some((Alive, "role=web,v=2")), true, "updated"),
            (Some((Dead, "")), true, "died"),
            (Some((Alive, "role=web")), true, "returned"),
            (Some((Alive, "role=db")), true, "left"),
            (Some((Alive, "role=db")), true, ""),
            (Some((Alive, "role=web")), true, "joined"),
            (None, true, "died"),
            (Some((Alive, "role=web")), true, "joined"),
            (Some((Left, "role=web")), true, "left"),
            (None, true, ""),
        ]
        .into_iter()
        .enumerate()
        {
            let node = NodeId::from_public_key([1; 32]);
            let member = member.map(|(presence, labels)| {
                MemberInfo::new(node, None, Vec::new(), labels.parse().unwrap(), presence)
            });
            let list = MemberList { members: Vec::from_iter(member), is_complete };
            let events = known.update(list, |member| member.labels.get("role") == Some("web"));
            assert_eq!(events.iter().map(MemberEvent::name).collect::<String>(), expected, "step {step}");
        }
    }
}
