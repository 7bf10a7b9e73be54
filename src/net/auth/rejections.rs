//! Who has refused this process since its last link.
//!
//! A stranger fails the handshake, which says nothing about this process's secret: it may only have got a node's address. A
//! node of the process's own swarm passes the handshake, and then calls the secret outdated or unknown. Time is an argument.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use roundtable_core::id::NodeId;

/// A node that has not refused for this long may be gone, or have caught up. Dials are repeated several times as often.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(10);
/// The most nodes whose refusals are remembered.
const MAX_NODES: usize = 4096;

/// What a node says of a secret, after the handshake.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Objection {
    /// The swarm has a newer secret.
    Outdated,
    /// The ticket is lost, or the node has missed a change.
    Unknown,
}

/// The refusals that have lasted for some time, while this process has had no link.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Rejections {
    /// The nodes that have called the secret outdated all that time.
    pub outdated: usize,
    /// The same for "unknown".
    pub unknown: usize,
    /// Whether any dial has lately led to a process that doesn't accept this one.
    pub is_refused: bool,
}

#[derive(Debug, Default)]
pub(crate) struct RejectionLog {
    nodes: BTreeMap<NodeId, Streak>,
    refused_at: Option<Instant>,
}

/// The latest refusals of a node, as far as they had one reason.
#[derive(Debug, Clone, Copy)]
struct Streak {
    objection: Objection,
    first: Instant,
    last: Instant,
}

impl RejectionLog {
    /// A dial has led to a process that doesn't accept this one, for any reason.
    pub(crate) fn note_refusal(&mut self, now: Instant) {
        self.refused_at = Some(now);
    }

    pub(crate) fn note_objection(&mut self, node: NodeId, objection: Objection, now: Instant) {
        self.nodes.retain(|_, streak| is_recent(streak.last, now));
        let earlier = self.nodes.remove(&node).filter(|streak| streak.objection == objection);
        if self.nodes.len() < MAX_NODES {
            let first = earlier.map_or(now, |streak| streak.first);
            self.nodes.insert(node, Streak { objection, first, last: now });
        }
    }

    /// A link has ended. What was refused beside it doesn't count.
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    /// The refusals that have gone on for at least `time`.
    pub(crate) fn lasting(&self, time: Duration, now: Instant) -> Rejections {
        let counts = |streak: &&Streak| is_recent(streak.last, now) && streak.last - streak.first >= time;
        let count =
            |objection| self.nodes.values().filter(counts).filter(|it| it.objection == objection).count();
        Rejections {
            outdated: count(Objection::Outdated),
            unknown: count(Objection::Unknown),
            is_refused: self.refused_at.is_some_and(|at| is_recent(at, now)),
        }
    }
}

fn is_recent(then: Instant, now: Instant) -> bool {
    now < then + FORGOTTEN_AFTER
}

#[cfg(test)]
#[test]
fn only_an_unbroken_series_of_one_objection_counts() {
    use Objection::{Outdated, Unknown};
    let (start, mut log) = (Instant::now(), RejectionLog::default());
    let at = |seconds| start + Duration::from_secs(seconds);
    for (seconds, node, objection, expected) in [
        (0, 1, Unknown, (0, 0)),
        (4, 1, Unknown, (0, 0)),
        (4, 2, Unknown, (0, 0)),
        (6, 1, Unknown, (0, 1)),
        (9, 2, Unknown, (0, 2)),
        (10, 1, Outdated, (0, 1)),
        (15, 1, Outdated, (1, 1)),
        (20, 1, Outdated, (1, 0)),
        (40, 1, Outdated, (0, 0)),
        (45, 1, Outdated, (1, 0)),
    ] {
        log.note_objection(NodeId::from_public_key([node; 32]), objection, at(seconds));
        let Rejections { outdated, unknown, .. } = log.lasting(Duration::from_secs(5), at(seconds));
        assert_eq!((outdated, unknown), expected, "after {seconds} s");
    }
    log.clear();
    assert_eq!(log.lasting(Duration::ZERO, at(45)), Rejections::default());
}
