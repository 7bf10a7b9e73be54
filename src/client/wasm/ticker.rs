//! The clock for running programs: a thread that advances the engine's epoch while any program runs.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{io, thread};

use wasmtime::Engine;

use roundtable_core::sync::lock;

/// Time between two epochs, and the resolution of time limits.
const TICK: Duration = Duration::from_millis(10);

/// Advances the epoch once per tick while a program runs, and sleeps otherwise. Its thread ends at most one tick after
/// it is dropped.
#[derive(Debug)]
pub(super) struct Ticker {
    shared: Arc<TickerShared>,
}

#[derive(Debug, Default)]
struct TickerShared {
    ticks: AtomicU64,
    state: Mutex<TickerState>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct TickerState {
    /// Number of running calls into programs.
    running: usize,
    ended: bool,
}

impl TickerShared {
    fn state(&self) -> MutexGuard<'_, TickerState> {
        lock(&self.state)
    }

    /// Waits until a program runs; `false`: the ticker was dropped.
    fn wait(&self) -> bool {
        let state = self.state();
        let is_idle = |state: &mut TickerState| state.running == 0 && !state.ended;
        !self.changed.wait_while(state, is_idle).unwrap_or_else(PoisonError::into_inner).ended
    }
}

impl Ticker {
    /// # Errors
    /// If the thread cannot be created.
    pub(super) fn start(engine: Engine) -> io::Result<Self> {
        let shared = Arc::<TickerShared>::default();
        let ticking = Arc::clone(&shared);
        thread::Builder::new().name("roundtable-epoch".to_owned()).spawn(move || {
            while ticking.wait() {
                thread::sleep(TICK);
                engine.increment_epoch();
                ticking.ticks.fetch_add(1, Ordering::Relaxed);
            }
        })?;
        Ok(Self { shared })
    }

    /// Lets time advance until the result is dropped.
    pub(super) fn watch(&self) -> Watch<'_> {
        self.shared.state().running += 1;
        self.shared.changed.notify_one();
        Watch { shared: &self.shared, from: self.shared.ticks.load(Ordering::Relaxed) }
    }

    /// The number of ticks that take at least this long.
    pub(super) fn ticks(milliseconds: u64) -> u64 {
        let tick = TICK.as_millis().try_into().unwrap_or(u64::MAX);
        // The first tick may be nearly over.
        milliseconds.div_ceil(tick).saturating_add(1)
    }
}

impl Drop for Ticker {
    fn drop(&mut self) {
        self.shared.state().ended = true;
        self.shared.changed.notify_one();
    }
}

/// A running program.
#[derive(Debug)]
pub(super) struct Watch<'a> {
    shared: &'a TickerShared,
    from: u64,
}

impl Watch<'_> {
    /// Ticks since the watch began.
    pub(super) fn ticks(&self) -> u64 {
        self.shared.ticks.load(Ordering::Relaxed) - self.from
    }
}

impl Drop for Watch<'_> {
    fn drop(&mut self) {
        self.shared.state().running -= 1;
    }
}
