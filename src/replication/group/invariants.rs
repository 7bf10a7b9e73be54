//! Checks the invariants of a replica's parts. The larger a part is, the more rarely it is checked.

use super::{Group, GroupContext, LeaderState};
use roundtable_core::invariant::{CheckBudget, Checked, ENTRY_BYTES, ensure};

#[derive(Debug, Default)]
pub(super) struct CheckSchedule {
    requests: CheckBudget,
    state: CheckBudget,
    /// The applied index at the last check of the state.
    checked: u64,
}

impl Group {
    /// Call it after a pass.
    pub(crate) fn check_invariants(&mut self, cx: &GroupContext) -> Checked {
        let committed = self.raw.raft.raft_log.committed;
        ensure!(self.applied() <= committed, committed <= self.last_index());
        ensure!(self.initialised == self.replicas.are_known());
        self.replicas.check_invariants()?;
        if let Some(lead) = &self.lead {
            lead.lease.check_invariants()?;
            lead.notices.check_invariants(committed)?;
            lead.offers.check_invariants(self.id, cx.now)?;
        }
        self.contact.check_invariants(cx.now)?;
        self.election.check_invariants(&self.replicas, &cx.config)?;
        self.snapshots.check_invariants()?;
        let requests = self.proposals.len() + self.lead.as_ref().map_or(0, LeaderState::table_entries);
        if self.checks.requests.allows(requests * ENTRY_BYTES) {
            self.proposals.check_invariants()?;
            self.lead.iter().try_for_each(|lead| lead.check_invariants(&self.machine))?;
        }
        if self.checks.checked != self.applied() && self.checks.state.allows(self.machine.memory()) {
            self.checks.checked = self.applied();
            self.machine.check_invariants()?;
        }
        Ok(())
    }
}
