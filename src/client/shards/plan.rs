//! Which member should own which shard. Every member computes that from the same list of memberships.
//!
//! The ring gives each shard to a member. If that one *declines* the shard, because its function keeps failing, another
//! stands in. If all decline it, it stays with the ring's choice. A member that declines its whole share *steps out* of the
//! ring, unless all have.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::pool::Note;
use super::rules::member_of;
use super::shortened;
use roundtable_core::id::{NodeId, PartitionId};
use roundtable_ring::Ring;
use roundtable_state_machine::LockView;

/// The most shards that a note lists. With [`MAX_NOTED_TEXT_BYTES`] beside them, it still fits a lock.
const MAX_NOTED_SHARDS: usize = 100;
pub(super) const MAX_NOTED_TEXT_BYTES: usize = 400;
/// Begins the note of a member that has stepped out. Members of 0.1.3 can't read that, so they leave it out too.
const OUT: &str = "out ";

/// A member's note on the lock `members`: a [`Note`] that has the declined shards in place of the node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Membership {
    pub(super) note: Note,
    /// `None`: a member of 0.1.3, which never stands in.
    pub(super) declined: Option<BTreeSet<u32>>,
    pub(super) is_out: bool,
}

impl Membership {
    /// The memberships of all members, in the order in which they have joined.
    pub(super) fn all(members: Option<&LockView>) -> Vec<Self> {
        let holders = members.into_iter().flat_map(|lock| &lock.holders);
        let memberships = holders.rev().filter_map(|claim| Self::parse(str::from_utf8(&claim.note).ok()?));
        // A member that has lost its membership may have the next one before the lease of the first has ended.
        let mut seen = BTreeSet::new();
        let mut memberships: Vec<_> =
            memberships.filter(|membership| seen.insert(membership.note.member)).collect();
        memberships.reverse();
        memberships
    }

    pub(super) fn parse(whole: &str) -> Option<Self> {
        let text = whole.strip_prefix(OUT).unwrap_or(whole);
        let declined = parse_shards(text.split(' ').nth(2)?);
        Some(Self { note: Note::parse(text)?, declined, is_out: whole.starts_with(OUT) })
    }

    fn declines(&self, shard: u32) -> Option<bool> {
        self.declined.as_ref().map(|declined| declined.contains(&shard))
    }
}

impl fmt::Display for Membership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let out = if self.is_out { OUT } else { "" };
        let Note { member, count, name, .. } = &self.note;
        let declined = list_shards(self.declined.iter().flatten());
        write!(f, "{out}{member:032x} {count} {declined} {}", shortened(name, MAX_NOTED_TEXT_BYTES))
    }
}

/// Shards as one word of a note: `[3,7]`.
pub(super) fn list_shards<'a>(shards: impl IntoIterator<Item = &'a u32>) -> String {
    format!(
        "[{}]",
        shards.into_iter().take(MAX_NOTED_SHARDS).map(u32::to_string).collect::<Vec<_>>().join(",")
    )
}

pub(super) fn parse_shards(word: &str) -> Option<BTreeSet<u32>> {
    word.strip_prefix('[')?.strip_suffix(']')?.split_terminator(',').map(|shard| shard.parse().ok()).collect()
}

/// The choice of an owner for each shard.
pub(super) struct Plan {
    ring: Ring,
    stand_ins: BTreeMap<u32, NodeId>,
    /// The shards that the ring gives this member while it has not stepped out.
    share: BTreeSet<u32>,
}

impl Plan {
    /// The plan as the member with the note `own` sees it.
    pub(super) fn new(memberships: &[Membership], own: &Note) -> Self {
        let ring_of = |is_in: &dyn Fn(&&Membership) -> bool| {
            Ring::new(
                memberships.iter().filter(is_in).map(|membership| (ring_id(&membership.note), 1)),
                own.count,
                1,
            )
        };
        let are_all_out = memberships.iter().all(|membership| membership.is_out);
        let is_in = |membership: &&Membership| !membership.is_out || are_all_out;
        let is_own = |membership: &Membership| membership.note.member == own.member;
        let ring = ring_of(&is_in);
        let is_out = memberships.iter().any(|membership| is_own(membership) && membership.is_out);
        let with_own = is_out.then(|| ring_of(&|membership| is_in(membership) || is_own(membership)));
        let share =
            (0..own.count.get()).filter(|shard| ring_gives(with_own.as_ref().unwrap_or(&ring), *shard, own));
        let share = share.collect();

        let mut stand_ins = BTreeMap::new();
        for membership in memberships {
            let declined = membership.declined.iter().flat_map(|declined| declined.range(..own.count.get()));
            for &shard in declined.filter(|shard| ring_gives(&ring, **shard, &membership.note)) {
                let willing = memberships.iter().filter(|it| !it.is_out && it.declines(shard) == Some(false));
                // By a hash, so that the shards of one member spread over the others.
                let chosen = willing.max_by_key(|it| member_of(it.note.member ^ u128::from(shard)));
                stand_ins.extend(chosen.map(|chosen| (shard, ring_id(&chosen.note))));
            }
        }
        Self { ring, stand_ins, share }
    }

    /// Whether the member with this note should own the shard.
    pub(super) fn gives(&self, shard: u32, to: &Note) -> bool {
        self.stand_ins.get(&shard).map_or_else(|| ring_gives(&self.ring, shard, to), |it| *it == ring_id(to))
    }

    /// Whether this member steps out if it declines these shards. A single shard may itself be the cause.
    pub(super) fn steps_out(&self, declined: &BTreeSet<u32>) -> bool {
        declined.len() > 1 && !self.share.is_empty() && self.share.is_subset(declined)
    }

    pub(super) fn has_members(&self) -> bool {
        !self.ring.is_empty()
    }
}

fn ring_gives(ring: &Ring, shard: u32, to: &Note) -> bool {
    ring.owner(PartitionId(shard)) == Some(ring_id(to))
}

/// A member as the ring knows it.
fn ring_id(note: &Note) -> NodeId {
    NodeId::from_public_key(std::array::from_fn(|at| note.member.to_be_bytes()[at % 16]))
}
