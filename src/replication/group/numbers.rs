//! Keeps the versions and fencing tokens of different partitions comparable, and within their range.
//!
//! **Problem.** Each partition counts its own versions and tokens, but a key may be written with the token of a lock in
//! any partition. So a partition cannot know whether a lock has issued a token. If it accepted any number, one that is
//! too high would shut out all later holders for ever.
//!
//! **Method.** Nodes tell each other the highest number that they know: issued by a partition, or accepted as a token.
//! - *A much higher token is refused.* [`MAX_AHEAD`] allows for numbers that were issued since the last message. After
//!   a recovery, a partition's numbers leap, and others may refuse its tokens for some seconds; clients retry the
//!   write. There is one exception. The preview release (protocol 6) accepted any number as a token, such as a
//!   timestamp, and a key that still has such a token accepts any new one.
//! - *A grant continues above that number.* So the next holder of a lock can write what earlier tokens have written, no
//!   matter which lock those were from, or whether they were invented.
//!
//! **The range is not used up.** Invented tokens move the numbers by [`MAX_AHEAD`] in each interval between two
//! messages at most. A client may raise them up to the clock floor (see `recovery`) and [`MAX_RAISE`]: numbers that
//! are issued normally grow slower than that floor, and a restore by an earlier release adds 2^40 to them. A
//! restore into an empty swarm may go up to the floor of any date, because a clock of the lost swarm may have been ahead.

use super::recovery::{MAX_FLOOR, version_beyond};
use super::{Group, GroupContext, Refusal};
use roundtable_core::id::{FencingToken, Version};
use roundtable_state_machine::{Imported, Operation};

/// How far a token may be above all known numbers: a partition with 100,000 writes per second issues as many in 40 s.
const MAX_AHEAD: u64 = 1 << 22;
/// How far a client may raise versions above the clock floor: 256 restores, one after the other. The floor grows by as
/// much in half a year.
const MAX_RAISE: u64 = 1 << 48;

impl Group {
    /// The highest version or token that this partition has issued, or accepted as a token if that is plausible.
    pub(crate) fn highest_number(&self, known: Version) -> Version {
        let issued = self.machine.highest();
        let FencingToken(accepted) = self.machine.highest_fence();
        if accepted <= Self::highest_token(issued.max(known)) {
            issued.max(Version(accepted))
        } else {
            issued
        }
    }

    fn highest_token(known: Version) -> u64 {
        known.0.saturating_add(MAX_AHEAD)
    }

    /// Checks the numbers in a client's operation, and sets those that the leader decides.
    pub(super) fn settle_numbers(&self, operation: &mut Operation, cx: &GroupContext) -> Result<(), Refusal> {
        let known = Self::highest_token(cx.issued.max(self.machine.highest()));
        let is_beyond = |token: FencingToken| token.0 > known;
        if operation
            .tokens()
            .any(|(key, token)| is_beyond(token) && !self.machine.fence(&key).is_some_and(is_beyond))
        {
            return Err(Refusal::UnknownToken);
        }
        let is_too_high = |above: Version, floor: u64| {
            above > self.machine.highest() && above.0 > floor.saturating_add(MAX_RAISE)
        };
        match operation {
            Operation::RaiseVersions { above } if is_too_high(*above, cx.clock_floor) => {
                return Err(Refusal::TooFarAhead);
            }
            // A token that no lock has issued fails later, at the check of its grant.
            Operation::Transact { part }
            | Operation::Stage { part, .. }
            | Operation::Prepare { part, .. }
            | Operation::Commit { part, .. } => part.limit_fence(FencingToken(known)),
            Operation::Import { number: 0, items, .. } if self.machine.level().has_lock_delay() => {
                // A released client knows no generations.
                if !items.iter().any(|item| matches!(item, Imported::Generation { .. })) {
                    items.push(Imported::Generation { above: Version(0), longest_lease_ms: 0 });
                }
                for item in items {
                    if let Imported::Generation { above, .. } = item {
                        *above = version_beyond(*above, cx.clock_floor);
                        if is_too_high(*above, MAX_FLOOR) {
                            return Err(Refusal::TooFarAhead);
                        }
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Before a lock is granted: lets the partition continue above all known numbers.
    pub(super) fn raise_before_grant(&mut self, operation: &Operation, cx: &mut GroupContext) {
        if matches!(operation, Operation::Acquire { .. } | Operation::AcquireQueued { .. })
            && self.machine.highest() < cx.issued
        {
            let above = cx.issued;
            // If this fails, the lock is still granted.
            let _ = self.enqueue(None, None, Operation::RaiseVersions { above }, cx);
        }
    }
}
