//! Keeps the [`Lineage`] of the node's swarm. After that swarm has dissolved, the node brings it into the next one.

use super::Topic;
use crate::{Output, Protocol};
use roundtable_core::id::SwarmId;
use roundtable_core::time::Timestamp;
use roundtable_wire::{AddLineage, Lineage, Refusal, Request};

impl Protocol {
    /// Adds what a client or a member knows, and passes on what is new.
    pub(crate) fn hear_lineage(
        &mut self,
        swarm: SwarmId,
        heard: &Lineage,
        now: Timestamp,
    ) -> Result<(), Refusal> {
        let ours = self.swarm_id().filter(|ours| ours.is_among([&swarm])).ok_or(Refusal::OtherSwarm)?;
        if self.lineage.merge(heard) {
            self.save_lineage(ours);
            self.tell_members(Topic::Lineage, now);
        }
        Ok(())
    }

    pub(crate) fn save_lineage(&mut self, swarm: SwarmId) {
        if self.config.durable && self.lineage != Lineage::default() {
            self.outputs.push_back(Output::SaveLineage { swarm, lineage: self.lineage.clone() });
        }
    }

    /// The request that gives a member the lineage, unless that is empty.
    pub(super) fn lineage_news(&self) -> Option<Request> {
        let swarm = self.swarm_id().filter(|_| self.lineage != Lineage::default())?;
        Some(AddLineage { swarm, lineage: self.lineage.clone().into() }.into())
    }
}
