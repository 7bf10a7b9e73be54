//! Checks of the invariants that are written at the fields in the crates of replication, the state machine, the
//! protocol and storage.
//!
//! A type's `check_invariants` reads all of it. Debug builds panic if that fails, and the simulator reports the seed.
//! An invariant must hold for any input, also a forged one: only a bug in Roundtable can break it.

/// `Err`: the source location and the text of the condition that is false.
pub type Checked = Result<(), &'static str>;

/// Returns from a check unless all conditions hold.
#[doc(hidden)]
#[macro_export]
macro_rules! ensure {
    ($($holds:expr),+ $(,)?) => {$(
        $holds.then_some(()).ok_or(concat!(file!(), ":", line!(), ": ", stringify!($holds)))?;
    )+};
}
pub use ensure;

/// The bytes that a check is charged for each entry of a table that doesn't count its own size.
pub const ENTRY_BYTES: usize = 128;
/// Checks read this many bytes per step, on average.
const BYTES_PER_STEP: usize = 4096;
/// One check reads at most this many bytes: a few milliseconds of a debug build.
const MAX_BYTES: usize = 256 * 1024;

/// Checks a small structure at each step, a larger one less often, and a large one never.
#[derive(Debug, Default)]
pub struct CheckBudget(usize);

impl CheckBudget {
    /// Counts a step. Returns whether to check a structure of this size now.
    pub fn allows(&mut self, bytes: usize) -> bool {
        let earned = (self.0 + BYTES_PER_STEP).min(MAX_BYTES);
        self.0 = if bytes <= earned { 0 } else { earned };
        bytes <= earned
    }
}
