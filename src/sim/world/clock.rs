//! The clocks of simulated machines: each starts at another time and runs at its own rate.

use roundtable_core::time::Timestamp;

/// A machine's clock. No machine sees the world's time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MachineClock {
    /// What it showed at the start of the world, in microseconds.
    offset: u64,
    /// How much it gains, in millionths; negative: it loses time.
    gain_ppm: i64,
}

impl MachineClock {
    pub(crate) fn new(offset: u64, gain_ppm: i64) -> Self {
        Self { offset, gain_ppm }
    }

    /// What it shows at this world time.
    pub(crate) fn show(self, world: Timestamp) -> Timestamp {
        let passed = i128::from(world.as_micros());
        let gained = passed * i128::from(self.gain_ppm) / 1_000_000;
        let shown = u64::try_from(passed + gained).unwrap_or(0);
        Timestamp::from_micros(self.offset.saturating_add(shown))
    }

    /// The first world time at which it shows this.
    pub(crate) fn world_time(self, shown: Timestamp) -> Timestamp {
        if shown == Timestamp::NEVER {
            return Timestamp::NEVER;
        }
        let passed = i128::from(shown.as_micros().saturating_sub(self.offset));
        let world = passed * 1_000_000 / i128::from(1_000_000 + self.gain_ppm);
        let mut time = Timestamp::from_micros(u64::try_from(world).unwrap_or(0));
        // Division rounds: this takes a few steps at most.
        while self.show(time) < shown {
            time = Timestamp::from_micros(time.as_micros() + 1);
        }
        time
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn world_time_is_the_first_time_that_shows_it() {
        for gain in [-50_000, -17, 0, 3, 50_000] {
            let clock = MachineClock::new(7_000_000, gain);
            for shown in [7_000_000, 7_000_001, 7_123_456, 93_000_000] {
                let shown = Timestamp::from_micros(shown);
                let time = clock.world_time(shown);
                assert!(clock.show(time) >= shown, "{gain}");
                if time > Timestamp::ZERO {
                    let before = Timestamp::from_micros(time.as_micros() - 1);
                    assert!(clock.show(before) < shown, "{gain}");
                }
            }
        }
    }
}
