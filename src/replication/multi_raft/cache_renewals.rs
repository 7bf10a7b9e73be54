//! Renews cache leases: one request covers all partitions that this node leads.

use super::MultiRaft;
use crate::Refusal;
use roundtable_core::time::Timestamp;
use roundtable_state_machine::{CacheRenewal, QueryResult};

impl MultiRaft {
    /// Answered by [`QueryResult::CacheRenewed`] within [`CacheRenewal::INTERVAL`].
    pub fn renew_cache(&mut self, request: u64, renewal: CacheRenewal, now: Timestamp) {
        self.advance_to(now);
        let Some(tasks) = self.cx.caches.renew(request, renewal, self.cx.now) else {
            return self.cx.refuse(request, Refusal::NotLeader { leader: None });
        };
        if let Some(earlier) = tasks.replaced {
            self.cx.refuse(earlier, Refusal::Overloaded);
        }
        for partition in tasks.confirmed {
            self.touched.insert(partition);
        }
        for partition in tasks.leased {
            if self
                .groups
                .get_mut(partition)
                .is_some_and(|group| group.renew_leader_lease_early(&mut self.cx))
            {
                self.touched.insert(partition);
            }
        }
    }

    /// Call it after the passes, which may have invalidated keys.
    pub(super) fn answer_caches(&mut self) {
        let now = self.cx.now;
        while let Some((request, renewed)) = self
            .cx
            .caches
            .answer_due(now, |partition| self.groups.get_mut(partition)?.extend_cache_lease(now))
        {
            self.cx.answer(request, QueryResult::CacheRenewed(renewed));
        }
    }
}
