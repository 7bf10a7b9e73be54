//! Counts and logs the connections that found their budget used up. Like the budgets, the counts belong to the process.

use std::sync::Mutex;
use std::time::Duration;

use crate::LinkBudget;
use roundtable_core::sync::lock;
use roundtable_core::time::{Clock, Timestamp};

/// Least time between two warnings about one port.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// For each port: its refusals, and the time of its last warning.
static REFUSALS: Mutex<[(u64, Option<Timestamp>); 3]> = Mutex::new([(0, None); 3]);

/// Where clients connect.
#[derive(Debug, Clone, Copy)]
pub enum ClientPort {
    /// The port of nodes and of our own clients.
    Swarm,
    /// The port of Redis clients.
    Redis,
    /// The port of HTTP clients.
    Http,
}

impl ClientPort {
    /// All three ports.
    pub const ALL: [Self; 3] = [Self::Swarm, Self::Redis, Self::Http];

    /// Its name in logs and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Swarm => "swarm",
            Self::Redis => "redis",
            Self::Http => "http",
        }
    }

    /// How many connections it has refused in this process.
    pub fn refusals(self) -> u64 {
        lock(&REFUSALS)[self as usize].0
    }

    /// Counts a refused connection, and warns of refusals now and then.
    pub fn note_refusal(self) {
        let (refused, warned) = &mut lock(&REFUSALS)[self as usize];
        *refused += 1;
        if warned.is_none_or(|at| Clock.now().since(at) >= WARNING_INTERVAL) {
            *warned = Some(Clock.now());
            let name = self.name();
            let advice = self.advice(LinkBudget::of_this_process());
            tracing::warn!("too many clients at the {name} port, {refused} refused so far. {advice}");
        }
    }

    /// What the port takes with this budget, and how to serve more.
    fn advice(self, budget: LinkBudget) -> String {
        let of = |budget: LinkBudget| match self {
            Self::Swarm => budget.clients,
            Self::Redis => budget.redis,
            Self::Http => budget.http,
        };
        let share = if let Self::Http = self { ", and a quarter of them from one address" } else { "" };
        let cure = if of(budget) < of(LinkBudget::of(u64::MAX)) {
            "Raise the hard limit of open files (`ulimit -Hn`) and restart the node"
        } else {
            "Let the clients keep fewer connections"
        };
        format!("It takes {} connections{share}. {cure}, or send some clients to other nodes.", of(budget))
    }
}

#[cfg(test)]
#[test]
fn more_files_are_advised_only_where_they_give_more_connections() {
    for port in ClientPort::ALL {
        let advises_files = |files| port.advice(LinkBudget::of(files)).contains("open files");
        assert_eq!([1024, 1 << 19].map(advises_files), [true, false]);
    }
}
