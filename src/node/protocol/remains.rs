//! What is left of a lost swarm gives way to the swarm that was restored from its backup.
//!
//! A node that is cut off asks each other swarm of its name whether that continues its own. If so, a member without data
//! moves there. A node with data keeps it, because it may be newer than the backup. But it no longer counts its members
//! against the restored swarm, and draws no new node away from it.
//!
//! A swarm that has run beside this one while this one served is a drill. It doesn't draw this node away in a later
//! outage, unless the node has restarted since.

use std::time::Duration;

use super::{Core, HELLO_INTERVAL, HeldData, Output, Seeds, Stage};
use roundtable_core::id::{NodeId, SwarmId};
use roundtable_core::log::warn;
use roundtable_core::time::Timestamp;
use roundtable_core::vec_map::VecMap;
use roundtable_core::wire::{Member as _, Rival, RivalKind};

/// Longer than a node needs to notice the loss of its swarm.
const DRILL_AFTER: Duration = HELLO_INTERVAL.saturating_mul(2);
/// How long a member stays cut off beside a successor before it moves. After a restart, it may meet a drill first.
const MOVE_AFTER: Duration = Duration::from_secs(20);
/// The most other swarms to remember.
const MAX_SWARMS: usize = 64;

/// What another swarm is to this one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Relation {
    /// It was met at this time, and has not answered yet.
    Unknown(Timestamp),
    /// It doesn't continue this swarm, or not yet.
    Unrelated,
    Drill,
    /// It was restored from a backup of this swarm, which has not served since this time.
    Successor(Timestamp),
}

impl Core {
    fn is_cut_off(&self, now: Timestamp) -> bool {
        self.view(now).is_ok_and(|view| view.is_cut_off(|_| false))
    }

    /// Decides what the linked swarms are to this one, or asks them.
    pub(super) fn look_for_successor(&mut self, now: Timestamp) {
        let Some(ours) = self.swarm_id() else { return };
        let linked = self.peers.iter().filter_map(|(node, hello)| Some((hello.as_ref()?.swarm()?, *node)));
        let others: VecMap<SwarmId, NodeId> = linked.filter(|(swarm, _)| *swarm != ours).collect();
        let has_room = self.relations.len() < MAX_SWARMS;
        self.relations.retain(|swarm, it| others.contains_key(swarm) || *it == Relation::Drill && has_room);
        let is_cut_off = !others.is_empty() && self.is_cut_off(now);
        for (theirs, node) in others {
            let relation = self.relations.entry(theirs).or_insert(Relation::Unknown(now));
            match *relation {
                Relation::Drill => {}
                _ if is_cut_off => self.outputs.push_back(Output::AskForOrigin { node, theirs, ours }),
                Relation::Unknown(since) if now.since(since) >= DRILL_AFTER => *relation = Relation::Drill,
                Relation::Unknown(_) => {}
                Relation::Unrelated | Relation::Successor(_) => *relation = Relation::Unknown(now),
            }
        }
    }

    /// The answer to [`Output::AskForOrigin`].
    pub(crate) fn note_origin(&mut self, theirs: SwarmId, continues_ours: bool, now: Timestamp) {
        if !self.is_cut_off(now) {
            return;
        }
        let Some(relation) = self.relations.get_mut(&theirs) else { return };
        let (since, is_news) = match *relation {
            Relation::Drill => return,
            Relation::Successor(since) => (since, false),
            Relation::Unknown(_) | Relation::Unrelated => (now, true),
        };
        *relation = if continues_ours { Relation::Successor(since) } else { Relation::Unrelated };
        if !continues_ours {
            return;
        }
        // A new node has no data either: it has joined the swarm that answered first.
        if self.serving().is_some_and(|swarm| !swarm.has_copies() && !swarm.is_leaving()) {
            if now.since(since) >= MOVE_AFTER {
                self.move_to(theirs, now);
            } else if is_news {
                self.say_hello();
            }
            return;
        }
        self.note_swarm_conflict(
            Rival { kind: RivalKind::Swarm(theirs), host: None, prevails: true },
            None,
            now,
        );
        if is_news {
            warn!(
                restored = %theirs,
                "this node's swarm has no quorum, and its backup was restored into another one. This node keeps its \
                 data, which may be newer. Save that with `roundtable backup --stale FILE`, then stop the node."
            );
            self.say_hello();
        }
    }

    fn move_to(&mut self, restored: SwarmId, now: Timestamp) {
        warn!(%restored, "this node's swarm has no quorum, so it moves to the one that was restored from its backup");
        if let Stage::Serving(swarm) = &mut self.stage {
            swarm.dissolve(&mut self.outputs, now);
        }
        self.config.seeds.add_swarm(restored);
        self.search(HeldData::Nothing, now);
        if let Stage::Searching(search) = &mut self.stage {
            search.seeds = Seeds::given([restored].into(), true, now);
            search.never_create();
        }
    }

    pub(super) fn has_successor(&self) -> bool {
        self.relations.values().any(|it| matches!(it, Relation::Successor(_)))
    }

    /// Whether this swarm's members don't count against another swarm, because that is or may be its successor.
    pub(super) fn yields_to(&self, theirs: SwarmId, now: Timestamp) -> bool {
        !matches!(self.relations.get(&theirs), Some(Relation::Unrelated | Relation::Drill))
            && self.is_cut_off(now)
    }
}
