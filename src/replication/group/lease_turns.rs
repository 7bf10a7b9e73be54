//! The time that a leader gives to prefix leases, and how the readers share it.
//!
//! **Limit.** The leader saves a tenth of the time, and spends its balance while any lease runs. Leases that overlap cost
//! no more than one.
//!
//! **Problem.** A reader asks for a lease after a response has offered one. If an offer depended on the length of the
//! lease, short leases would keep the balance too low for long ones. If offers ended as soon as the balance is spent, the
//! nearest reader would spend it each time before a distant one had seen an offer.
//!
//! **Method.** Readers get their leases together, in *turns*. The leader offers the longest lease while its balance is
//! positive, and for [`OFFER_GRACE`] afterwards. It grants the requests that follow on credit. The next turn begins when
//! that debt is repaid. All leaders see the same readers, so their turns coincide.

use std::time::Duration;

use roundtable_core::time::Timestamp;

/// Leases may run for one part in so many of the time.
const SHARE: u32 = 10;
/// The most time that a leader saves for leases.
const MAX_SAVED: Duration = Duration::from_millis(450);
/// The most time that it grants on credit. It repays that in 4 s, which is within a client's default deadline.
const MAX_DEBT: Duration = Duration::from_millis(400);
/// How long offers continue after the balance is spent. A waiting reader asks once per round trip plus 50 ms.
const OFFER_GRACE: Duration = Duration::from_millis(150);
/// The longest time for which leases run without a gap: half of the time after which a client retries its write.
const MAX_HOLD: Duration = Duration::from_millis(450);
/// The shortest part of a lease that is granted. Less would delay writers, and end before the reader is done.
const MIN_PART: Duration = Duration::from_millis(50);

/// One leader's account of the time for prefix leases.
#[derive(Debug, Default)]
pub(super) struct LeaseTurns {
    /// The balance was [`MAX_SAVED`] less this at the time `counted`.
    spent: Duration,
    counted: Timestamp,
    /// When the offers of the latest turn end.
    offers_until: Timestamp,
    /// The latest time at which leases held nothing back.
    // Invariant: free_at <= counted.
    free_at: Timestamp,
}

impl LeaseTurns {
    /// Counts the time since the previous call, during which leases were holding writers back or not.
    pub(super) fn count(&mut self, was_holding: bool, now: Timestamp) {
        let passed = now.since(std::mem::replace(&mut self.counted, now));
        if was_holding {
            self.spent += passed;
        } else {
            self.free_at = now;
        }
        self.spent = self.spent.saturating_sub(passed / SHARE);
        if self.spent < MAX_SAVED {
            self.offers_until = now + OFFER_GRACE;
        }
    }

    /// The lease that a reader may ask for at the time of the last count. It is zero between two turns.
    pub(super) fn offer(&self) -> Duration {
        if self.counted < self.offers_until { MAX_HOLD } else { Duration::ZERO }
    }

    /// How much of a requested lease the leader grants at the time of the last count.
    pub(super) fn grant(&self, requested: Duration) -> Duration {
        let credit = (MAX_SAVED + MAX_DEBT).saturating_sub(self.spent);
        let longest = credit.min(MAX_HOLD.saturating_sub(self.counted.since(self.free_at)));
        if longest < MIN_PART.min(requested) { Duration::ZERO } else { longest.min(requested) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    /// Lets time pass in steps of 10 ms, and returns whether the leader offers a lease afterwards.
    fn offers_after(turns: &mut LeaseTurns, is_holding: bool, duration_ms: u64) -> bool {
        for _ in 0..duration_ms / 10 {
            turns.count(is_holding, turns.counted + ms(10));
        }
        !turns.offer().is_zero()
    }

    #[test]
    fn a_reader_that_takes_less_than_a_tenth_of_the_time_never_waits() {
        let turns = &mut LeaseTurns::default();
        assert!((0..100).all(|_| offers_after(turns, true, 20) && offers_after(turns, false, 190)));
    }

    #[test]
    fn a_distant_reader_gets_a_long_lease_after_short_ones_have_spent_the_balance() {
        let turns = &mut LeaseTurns::default();
        while turns.spent < MAX_SAVED {
            offers_after(turns, false, 10);
            offers_after(turns, true, 30);
        }
        assert!(offers_after(turns, false, 100), "it sees the offer");
        offers_after(turns, false, 70);
        assert_eq!(turns.grant(ms(330)), ms(330));
        assert!(
            !offers_after(turns, true, 330) && !offers_after(turns, false, 2500),
            "the debt is repaid first"
        );
        assert!(offers_after(turns, false, 600));
    }
}
