//! Whether a dataset with blocks on this node is sealed, still being written, or gone.
//!
//! The partition of a dataset's name tells whether it exists, but not whether it ever did. So a dataset that doesn't
//! exist loses its blocks only on further evidence: the node has seen it sealed, a client has given it up, or its writer
//! has been silent for [`UNSEALED_TTL`]. A name from the disk may be wrong, so only a listing of all datasets proves that
//! such a dataset doesn't exist. A node that gets no response deletes nothing.
//!
//! A dataset that another has replaced keeps its blocks for a while, so that reads can finish.

use std::time::Duration;

use roundtable_core::backoff::Backoff;
use roundtable_core::dataset::UNSEALED_TTL;
use roundtable_core::time::Timestamp;
use roundtable_storage::StoredDataset;

/// The time from a writer's request to the next lookup, and after a failed one. It doubles up to the maximum.
const LOOKUP_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));
/// For how long after a dataset was given up its blocks may still arrive. Later ones belong to a new attempt.
pub(super) const LATE_BLOCKS: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum DatasetLiveness {
    /// It was found on the disk, and has not been looked up.
    Unknown,
    Unsealed,
    /// With the numbers of its blocks, in ascending order.
    Sealed(Vec<u32>),
    /// It was removed or given up.
    Removed,
    /// Since this time, the node knows that another dataset has replaced it.
    Replaced(Timestamp),
    /// Its writer has been silent since it had had so many uses.
    Expired(u64),
}

/// How to look a dataset up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lookup {
    /// By its name, with the numbers of its blocks.
    Manifest,
    /// By its name.
    Existence,
    /// By its id, in a listing of all datasets.
    Listing,
}

/// The result of a lookup.
#[derive(Debug, Clone)]
pub(super) enum Found {
    Manifest(Vec<u32>),
    /// It exists under this name.
    Name(Vec<u8>),
    Absent,
    /// Another dataset has its name.
    Other,
    Failed,
}

/// What a node knows about the existence of a dataset, and when it looks again.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Existence {
    pub(super) fate: DatasetLiveness,
    pub(super) name: Option<Vec<u8>>,
    was_sealed: bool,
    /// A client has given it up, and no lookup has contradicted that.
    pub(super) is_given_up: bool,
    /// Another dataset seems to have its name.
    has_successor: bool,
    needs_listing: bool,
    /// The dataset's uses, and when the node saw them change. A restart begins the timer again.
    uses: u64,
    used_at: Timestamp,
    /// `None`: only a routine check or a notice leads to the next lookup.
    due: Option<Timestamp>,
    backoff: Backoff,
    /// While a lookup is in flight, the dataset's liveness that follows if it finds nothing. That is decided before the
    /// lookup, because evidence from later doesn't show what its result means.
    asked: Option<DatasetLiveness>,
    /// It may have been sealed before the current count began, since no lookup from after that has ended.
    pub(super) is_doubted: bool,
}

impl Existence {
    pub(super) fn new(stored: &StoredDataset, now: Timestamp) -> Self {
        let is_from_disk = stored.uses == 0 || stored.was_sealed;
        Self {
            fate: if is_from_disk { DatasetLiveness::Unknown } else { DatasetLiveness::Unsealed },
            name: stored.name.clone(),
            was_sealed: stored.was_sealed,
            is_given_up: false,
            has_successor: false,
            needs_listing: false,
            uses: stored.uses,
            used_at: now,
            due: Some(now),
            backoff: LOOKUP_BACKOFF,
            asked: None,
            is_doubted: false,
        }
    }

    pub(super) fn is_sealed(&self) -> bool {
        matches!(self.fate, DatasetLiveness::Sealed(_))
    }

    pub(super) fn is_gone(&self) -> bool {
        matches!(
            self.fate,
            DatasetLiveness::Removed | DatasetLiveness::Replaced(_) | DatasetLiveness::Expired(_)
        )
    }

    /// Whether it may be sealed although the node has not seen that. A writer can return until its blocks are deleted.
    pub(super) fn may_be_sealed(&self) -> bool {
        self.fate == DatasetLiveness::Unknown
            || matches!(self.fate, DatasetLiveness::Unsealed | DatasetLiveness::Expired(_)) && self.is_doubted
    }

    /// Whether a count should wait for a lookup or a deletion. It doesn't wait for the retry of a failed lookup.
    pub(super) fn holds_up_count(&self, now: Timestamp) -> bool {
        let is_looked_up = self.asked.is_some() || self.due.is_some_and(|due| due <= now);
        let is_in_doubt = self.may_be_sealed() || self.is_given_up || self.was_sealed && self.has_successor;
        !matches!(self.fate, DatasetLiveness::Replaced(_)) && (self.is_gone() || is_in_doubt && is_looked_up)
    }

    /// Notes a change of the dataset in the store.
    pub(super) fn note_change(&mut self, stored: &StoredDataset, now: Timestamp) {
        if std::mem::replace(&mut self.uses, stored.uses) == stored.uses {
            return;
        }
        self.used_at = now;
        if self.fate == DatasetLiveness::Unsealed {
            self.name.clone_from(&stored.name);
            self.backoff.reset();
            self.look_up_by(now + self.backoff.pause());
        }
    }

    /// Notes that a client gave the dataset up so long ago. The partition of its name has the last word.
    pub(super) fn note_given_up(&mut self, age: Duration, now: Timestamp) {
        let is_of_later_attempt = self.uses > 0 && now.since(self.used_at) + LATE_BLOCKS < age;
        if !is_of_later_attempt {
            self.is_given_up = true;
            self.look_up_by(now);
            if matches!(self.fate, DatasetLiveness::Replaced(_)) {
                self.fate = DatasetLiveness::Removed;
            }
        }
    }

    /// Notes that a client has replaced the dataset, which therefore was sealed.
    pub(super) fn note_retired(&mut self, now: Timestamp) {
        (self.was_sealed, self.has_successor) = (true, true);
        self.look_up_by(now);
    }

    /// A count begins, which must not miss a dataset that has been sealed by now.
    pub(super) fn doubt(&mut self, now: Timestamp) {
        if matches!(
            self.fate,
            DatasetLiveness::Unknown | DatasetLiveness::Unsealed | DatasetLiveness::Expired(_)
        ) {
            self.is_doubted = true;
            self.look_up_by(now);
        }
    }

    /// Checks that a sealed dataset still exists, in case no notice of its removal has arrived.
    pub(super) fn check_routinely(&mut self, by_listing: bool, now: Timestamp) {
        self.needs_listing |= by_listing;
        self.look_up_by(now);
    }

    /// The lookup that is due.
    pub(super) fn lookup(&self, now: Timestamp) -> Option<Lookup> {
        self.due.filter(|due| *due <= now && self.asked.is_none() && !self.is_gone())?;
        Some(if self.needs_listing || self.name.is_none() || self.has_expired(now) {
            Lookup::Listing
        } else if self.is_sealed() {
            Lookup::Existence
        } else {
            Lookup::Manifest
        })
    }

    pub(super) fn begin(&mut self, lookup: Lookup, now: Timestamp) {
        let is_conclusive = lookup == Lookup::Listing || self.fate != DatasetLiveness::Unknown;
        let if_absent = if self.is_given_up || self.was_sealed && is_conclusive {
            DatasetLiveness::Removed
        } else if !is_conclusive {
            DatasetLiveness::Unknown
        } else if lookup == Lookup::Listing && self.has_expired(now) {
            DatasetLiveness::Expired(self.uses)
        } else {
            DatasetLiveness::Unsealed
        };
        self.asked = Some(if_absent);
        self.due = None;
    }

    /// Notes the result of the lookup in flight.
    pub(super) fn end(&mut self, found: Found, now: Timestamp) {
        let Some(if_absent) = self.asked.take() else { return };
        // Otherwise a notice or a count has come meanwhile, and needs a later lookup.
        let is_latest = self.due.is_none_or(|due| due > now);
        match found {
            Found::Failed => {
                let retry_at = now + self.backoff.advance();
                return self.look_up_by(retry_at);
            }
            Found::Manifest(numbers) => self.fate = DatasetLiveness::Sealed(numbers),
            Found::Name(name) => {
                self.name = Some(name);
                self.used_at = now;
                if !self.is_sealed() {
                    self.fate = DatasetLiveness::Unknown;
                    self.look_up_by(now);
                }
            }
            Found::Absent | Found::Other => {
                self.has_successor |= matches!(found, Found::Other);
                let is_replaced =
                    if_absent == DatasetLiveness::Removed && self.has_successor && !self.is_given_up;
                self.fate = if is_replaced { DatasetLiveness::Replaced(now) } else { if_absent };
                self.needs_listing = self.fate == DatasetLiveness::Unknown;
                self.is_doubted &= !is_latest;
                let pause = if self.needs_listing { Duration::ZERO } else { self.backoff.advance() };
                return self.look_up_by(now + pause);
            }
        }
        self.was_sealed = true;
        self.needs_listing = false;
        self.is_given_up &= !is_latest;
        self.has_successor &= !is_latest;
        self.backoff.reset();
    }

    /// The store still has the dataset after its deletion, because a writer has used it meanwhile.
    pub(super) fn revive(&mut self, now: Timestamp) {
        self.fate = DatasetLiveness::Unsealed;
        self.look_up_by(now);
    }

    fn has_expired(&self, now: Timestamp) -> bool {
        self.fate == DatasetLiveness::Unsealed && now.since(self.used_at) >= UNSEALED_TTL
    }

    fn look_up_by(&mut self, time: Timestamp) {
        self.due = Some(self.due.map_or(time, |due| due.min(time)));
    }
}
