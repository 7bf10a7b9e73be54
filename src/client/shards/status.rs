//! What the members of a pool report about themselves.
//!
//! Each keeps its figures in its note on the shared lock `reports`. No member watches that lock, so a change costs one write.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::sleep;

use super::member::Member;
use super::plan::{MAX_NOTED_TEXT_BYTES, list_shards, parse_shards};
use super::{ShardError, Shards, shortened};
use crate::locks::LockGuard;
use roundtable_core::sync::lock;
use roundtable_net::future::boxed;

/// How often a member checks whether its report has changed.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// A member of a pool, from [`Shards::members`]. Its figures count from its start, and are about a second old. Those of a
/// member of version 0.1.3 are 0.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PoolMember {
    /// A random number, which tells members of the same name apart.
    pub id: u128,
    /// The first 400 bytes of its [name](super::Serve::name).
    pub name: String,
    /// Whether it has stepped out for a while, because all its functions keep failing.
    pub is_out: bool,
    /// The shards whose functions keep failing at this member; at most 100.
    pub failing: Vec<u32>,
    /// The last error of a function, with its shard.
    pub error: Option<String>,
    /// How often it has taken a shard over.
    pub handovers: u64,
    /// How often a function has failed, panicked or was cancelled.
    pub failures: u64,
    /// The requests that wait for its functions.
    pub waiting: u64,
}

impl PoolMember {
    /// Reads what [`Member::report`] writes.
    fn parse(report: &[u8]) -> Option<Self> {
        let mut words = str::from_utf8(report).ok()?.splitn(6, ' ');
        Some(Self {
            id: u128::from_str_radix(words.next()?, 16).ok()?,
            handovers: words.next()?.parse().ok()?,
            failures: words.next()?.parse().ok()?,
            waiting: words.next()?.parse().ok()?,
            failing: parse_shards(words.next()?)?.into_iter().collect(),
            error: words.next().filter(|error| !error.is_empty()).map(str::to_owned),
            ..Self::default()
        })
    }
}

impl Shards {
    /// The members of the pool with their metrics, in the order in which they have joined.
    ///
    /// # Errors
    /// If no answer came before the deadline.
    pub async fn members(&self) -> Result<Vec<PoolMember>, ShardError> {
        let memberships = self.pool.memberships().await?;
        let reports = self.pool.client.lock_state(self.pool.reports_lock()).await?;
        let reports =
            reports.iter().flat_map(|lock| &lock.holders).filter_map(|claim| PoolMember::parse(&claim.note));
        let mut reports: BTreeMap<_, _> = reports.map(|report| (report.id, report)).collect();
        let members = memberships.into_iter().map(|membership| {
            let id = membership.note.member;
            let name = membership.note.name;
            PoolMember { id, name, is_out: membership.is_out, ..reports.remove(&id).unwrap_or_default() }
        });
        Ok(members.collect())
    }
}

impl Member {
    fn report(&self) -> String {
        let handovers = self.handovers.load(Ordering::Relaxed);
        let waiting = self.inbox.waiting();
        let failures = lock(&self.failures);
        let failing = list_shards(failures.failing());
        let error = shortened(&failures.last, MAX_NOTED_TEXT_BYTES);
        format!("{:032x} {handovers} {} {waiting} {failing} {error}", self.note.member, failures.total)
    }

    /// Keeps this member's report current. `claim` is its hold on the lock.
    pub(super) async fn keep_report(&self, claim: &mut Option<LockGuard>) -> Infallible {
        let mut told = None;
        loop {
            let report = self.report();
            match claim.as_ref().filter(|claim| claim.is_held()) {
                Some(_) if told.as_ref() == Some(&report) => {}
                Some(claim) => {
                    told = boxed(claim.set_note(report.clone().into())).await.ok().map(|()| report);
                }
                None => {
                    let name = self.pool.reports_lock();
                    let wait = self.pool.client.internal().deadline();
                    *claim = boxed(self.share(name, report.clone(), wait)).await.ok();
                    told = Some(report);
                }
            }
            sleep(REPORT_INTERVAL).await;
        }
    }
}
