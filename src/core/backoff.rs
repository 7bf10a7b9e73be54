//! Exponential backoff. It neither sleeps nor draws random numbers: a caller adds its own jitter.

use std::time::Duration;

/// A pause that doubles after each failure, up to a limit.
#[derive(Debug, Clone, Copy)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    pause: Duration,
}

impl Backoff {
    /// A backoff that begins with `first`, and doubles up to `max`.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max, pause: first }
    }

    /// The pause that is due.
    pub fn pause(&self) -> Duration {
        self.pause
    }

    /// The pause after so many more doublings, for a caller that counts its failures anyway.
    pub fn after(&self, doublings: u32) -> Duration {
        self.pause.saturating_mul(2_u32.saturating_pow(doublings)).min(self.max)
    }

    /// Returns the pause that is due, and doubles the next one.
    pub fn advance(&mut self) -> Duration {
        let next = self.after(1);
        std::mem::replace(&mut self.pause, next)
    }

    /// Begins again with the first pause.
    pub fn reset(&mut self) {
        self.pause = self.first;
    }

    /// Replaces the pause that is due, also by one above the limit.
    pub fn set_pause(&mut self, pause: Duration) {
        self.pause = pause;
    }

    /// Changes the limit, for the pauses after the one that is due.
    pub fn set_max(&mut self, max: Duration) {
        self.max = max;
    }
}

#[cfg(test)]
#[test]
fn pauses_double_up_to_their_limit_and_begin_again() {
    let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5));
    assert_eq!([0, 2, u32::MAX].map(|doublings| backoff.after(doublings).as_secs()), [1, 4, 5]);
    assert_eq!([(); 5].map(|()| backoff.advance().as_secs()), [1, 2, 4, 5, 5]);
    backoff.set_pause(Duration::from_secs(9));
    assert_eq!([(); 2].map(|()| backoff.advance().as_secs()), [9, 5]);
    backoff.reset();
    assert_eq!(backoff.pause().as_secs(), 1);
}
