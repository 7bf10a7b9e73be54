//! Counts and logs the connections that found their budget used up. Like the budgets, the counts belong to the process.

use std::sync::Mutex;
use std::time::Duration;

use roundtable_core::sync::lock;
use roundtable_core::time::{Clock, Timestamp};

/// Least time between two warnings about one port.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// For each port: its refusals, and the time of its last warning.
static REFUSALS: Mutex<[(u64, Option<Timestamp>); 3]> = Mutex::new([(0, None); 3]);

/// Where clients connect.
#[derive(Debug, Clone, Copy)]
#[doc(hidden)]
pub enum ClientPort {
    Swarm,
    Redis,
    Http,
}

impl ClientPort {
    pub const ALL: [Self; 3] = [Self::Swarm, Self::Redis, Self::Http];

    pub fn name(self) -> &'static str {
        match self {
            Self::Swarm => "swarm",
            Self::Redis => "redis",
            Self::Http => "http",
        }
    }

    pub fn refusals(self) -> u64 {
        lock(&REFUSALS)[self as usize].0
    }

    pub fn note_refusal(self) {
        let (refused, warned) = &mut lock(&REFUSALS)[self as usize];
        *refused += 1;
        if warned.is_none_or(|at| Clock.now().since(at) >= WARNING_INTERVAL) {
            *warned = Some(Clock.now());
            roundtable_core::log::warn!(
                "too many clients at the {} port, {refused} refused so far. Raise the limit of open files, or add \
                 nodes.",
                self.name()
            );
        }
    }
}
