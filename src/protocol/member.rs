//! Handles the requests that are addressed to a node rather than to a partition, such as those for its status.

use std::net::SocketAddr;

use super::{LastCopies, Protocol, REQUESTED_STOP_LIMIT, Stage};
use roundtable_core::hidden::Hidden;
use roundtable_core::id::{NodeId, PartitionId, SwarmId};
use roundtable_core::level::Level;
use roundtable_core::time::Timestamp;
use roundtable_ring::{Growth, PlacementPolicy, PolicyChange};
use roundtable_wire::{
    ChangeLabels, Description, Diagnosis, ExportCopy, Labels, Lineage, MAX_SHOWN_MEMBERS, Member, MemberList,
    MemoryStatus, NodeLoad, NodeMetrics, NodeName, NodeReport, NodeStatus, PeerView, Refusal, ReplicaCopies,
    StartPhase, StorageStatus, SwarmState, SwarmView, Verification,
};

impl Member for Protocol {
    fn view(&self, now: Timestamp) -> Result<SwarmView, Refusal> {
        match &self.stage {
            Stage::Serving(swarm) if !swarm.is_undecided() => {
                let mut view = swarm.view(now);
                view.members.extend(swarm.members().listed_past());
                view.members.truncate(MAX_SHOWN_MEMBERS);
                Ok(view)
            }
            _ => Err(Refusal::NotServing),
        }
    }

    fn status(&self, now: Timestamp) -> NodeStatus {
        NodeStatus {
            node: self.me,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            name: self.config.name.clone(),
            state: match &self.stage {
                Stage::Serving(swarm) => {
                    SwarmState::Created { swarm: swarm.id(), partitions: swarm.partitions() }
                }
                Stage::Searching(search) => SwarmState::Searching { joining: !search.may_create() },
                Stage::Left => self.hello().state,
            },
            addresses: self.config.addresses.clone(),
            uptime_ms: u64::try_from(now.since(self.started).as_millis()).unwrap_or(u64::MAX),
            links: self.peers.keys().copied().collect(),
            leaving: match &self.stage {
                Stage::Serving(swarm) => swarm.is_leaving(),
                Stage::Searching(_) => false,
                Stage::Left => true,
            },
            replicas: self.replicas(),
            storage: self
                .storage
                .clone()
                .map(|storage| StorageStatus { full: storage.full || self.disk_hangs(), ..storage }),
            memory: match &self.stage {
                Stage::Serving(swarm) => swarm.memory(),
                Stage::Searching(_) | Stage::Left => {
                    MemoryStatus { limit: self.config.memory_limit, ..MemoryStatus::default() }
                }
            },
        }
    }

    fn metrics(&self, now: Timestamp) -> NodeMetrics {
        let swarm = match &self.stage {
            Stage::Serving(swarm) => Some(swarm),
            Stage::Searching(_) | Stage::Left => None,
        };
        NodeMetrics {
            status: self.status(now),
            requests: self.requests.clone(),
            elections: swarm.map_or(0, |swarm| swarm.elections()),
            locks: swarm.map_or(0, |swarm| swarm.claims()),
            watches: swarm.map_or(0, |swarm| swarm.watches()),
            jobs: self.jobs.clone(),
        }
    }

    fn report(&self) -> NodeReport {
        let most_datasets = match &self.stage {
            Stage::Serving(swarm) => Some(swarm.most_datasets() as u64),
            Stage::Searching(_) | Stage::Left => None,
        };
        NodeReport { most_datasets, ..NodeReport::default() }
    }

    fn ticket(&self) -> Hidden<String> {
        self.config.ticket.clone()
    }

    fn ask_to_leave(&mut self, discard: bool, now: Timestamp) -> Result<(), Refusal> {
        if !discard
            && let Stage::Serving(swarm) = &self.stage
            && !swarm.is_leaving()
        {
            let stuck = swarm.stuck();
            if stuck.without_quorum > 0 {
                // This may be an election: the client retries.
                return Err(Refusal::NoQuorum);
            }
            if !stuck.is_empty() {
                return Err(Refusal::BadRequest(stuck.to_string()));
            }
        }
        self.leave_with(if discard { LastCopies::Discard } else { LastCopies::Keep }, now);
        Ok(())
    }

    fn stop(&mut self, now: Timestamp) -> Result<(), Refusal> {
        if !self.config.durable {
            return Err(Refusal::BadRequest(
                "the node keeps nothing on disk, so it cannot come back: let it leave instead".to_owned(),
            ));
        }
        self.hand_over(now);
        // The program is told only after the handover, because its shutdown has the short time limit of a signal.
        self.stop_by.get_or_insert(now + REQUESTED_STOP_LIMIT);
        Ok(())
    }

    fn recover(
        &mut self,
        swarm: SwarmId,
        partition: PartitionId,
        empty: bool,
        now: Timestamp,
    ) -> Result<(), Refusal> {
        match &mut self.stage {
            Stage::Serving(ours) => {
                let depth = ours.id().depth_in(swarm).ok_or(Refusal::OtherSwarm)?;
                ours.recover((depth, partition), empty, now)?;
            }
            Stage::Searching(_) | Stage::Left => return Err(Refusal::NotServing),
        }
        // The partition's versions and tokens have jumped ahead. The other members should know that before they see one
        // of the new tokens.
        self.say_hello();
        Ok(())
    }

    fn copies(&self, swarm: SwarmId) -> Result<ReplicaCopies, Refusal> {
        match &self.stage {
            Stage::Serving(ours) if ours.id() == swarm => Ok(ours.copies()),
            _ => Err(Refusal::NotServing),
        }
    }

    fn export_copy(&mut self, request: ExportCopy, now: Timestamp) -> Result<u64, Refusal> {
        match &mut self.stage {
            Stage::Serving(ours) if ours.id() == request.swarm => ours.export_copy(&request, now),
            _ => Err(Refusal::NotServing),
        }
    }

    fn describe(&self) -> Result<Description, Refusal> {
        match &self.stage {
            Stage::Serving(swarm) => Ok(swarm.describe()),
            Stage::Searching(_) | Stage::Left => Err(Refusal::NotServing),
        }
    }

    fn diagnose(&self, now: Timestamp) -> Diagnosis {
        let expelled = self.expelled.iter().copied().take(MAX_SHOWN_MEMBERS).collect();
        Diagnosis { rivals: self.rivals(now), expelled }
    }

    fn reinstate(&mut self) -> bool {
        self.forget_twin()
    }

    fn peers(&self, now: Timestamp) -> Vec<PeerView> {
        match &self.stage {
            Stage::Serving(swarm) => swarm.peer_report(now),
            Stage::Searching(_) | Stage::Left => Vec::new(),
        }
    }

    fn members(&self, now: Timestamp) -> Result<MemberList, Refusal> {
        match &self.stage {
            Stage::Serving(swarm) if !swarm.is_undecided() => Ok(swarm.member_list(now)),
            _ => Err(Refusal::NotServing),
        }
    }

    fn change_labels(&mut self, change: &ChangeLabels, now: Timestamp) -> Result<Labels, Refusal> {
        let Stage::Serving(swarm) = &mut self.stage else { return Err(Refusal::NotServing) };
        let labels = change.applied_to(&self.config.labels)?;
        if labels != self.config.labels {
            swarm.set_labels(&labels, now)?;
            self.config.labels = labels.clone();
        }
        Ok(labels)
    }

    fn start_phase(&self) -> Result<StartPhase, Refusal> {
        match &self.stage {
            Stage::Serving(swarm) => Ok(swarm.start_phase()),
            Stage::Searching(_) | Stage::Left => Err(Refusal::NotServing),
        }
    }

    fn note_ready(&mut self) {
        if let Some(swarm) = self.serving() {
            swarm.note_ready();
        }
    }

    fn verify(&mut self, now: Timestamp) -> Result<(), Refusal> {
        self.serving().ok_or(Refusal::NotServing)?.verify(now);
        Ok(())
    }

    fn verification(&self) -> Verification {
        match &self.stage {
            Stage::Serving(swarm) => swarm.verification(),
            Stage::Searching(_) | Stage::Left => Verification::default(),
        }
    }

    fn load(&self, now: Timestamp) -> NodeLoad {
        match &self.stage {
            Stage::Serving(swarm) => swarm.load(now),
            Stage::Searching(_) | Stage::Left => NodeLoad::default(),
        }
    }

    fn names(&self) -> Vec<(NodeId, NodeName)> {
        match &self.stage {
            Stage::Serving(swarm) => swarm.names(),
            Stage::Searching(_) | Stage::Left => Vec::new(),
        }
    }

    fn redis_ports(&mut self, own: SocketAddr) -> Result<Vec<(NodeId, SocketAddr)>, Refusal> {
        match &mut self.stage {
            Stage::Serving(swarm) => Ok(swarm.redis_ports(own)),
            Stage::Searching(_) | Stage::Left => Err(Refusal::NotServing),
        }
    }

    fn policy(&self) -> Result<PlacementPolicy, Refusal> {
        match &self.stage {
            Stage::Serving(swarm) => Ok(swarm.members().policy().clone()),
            Stage::Searching(_) | Stage::Left => Err(Refusal::NotServing),
        }
    }

    fn change_policy(&mut self, swarm: SwarmId, change: PolicyChange, now: Timestamp) -> Result<(), Refusal> {
        let ours = self.serving().ok_or(Refusal::NotServing)?;
        if ours.id() == swarm { ours.change_policy(change, now) } else { Err(Refusal::OtherSwarm) }
    }

    fn lineage(&self) -> Result<Option<Lineage>, Refusal> {
        self.joined_swarm().ok_or(Refusal::NotServing)?;
        Ok(self.level().records_ancestors().then(|| self.lineage.clone()))
    }

    fn add_lineage(&mut self, swarm: SwarmId, lineage: &Lineage, now: Timestamp) -> Result<(), Refusal> {
        self.hear_lineage(swarm, lineage, now)
    }

    fn growth(&self) -> Growth {
        match &self.stage {
            Stage::Serving(swarm) => swarm.growth(),
            Stage::Searching(_) | Stage::Left => Growth::default(),
        }
    }

    fn grow(&mut self, swarm: SwarmId, depth: u8, now: Timestamp) -> Result<(), Refusal> {
        match &mut self.stage {
            // The members don't know this node, so it could not tell them.
            Stage::Serving(ours) if ours.members().is_listening() => Err(Refusal::NotServing),
            Stage::Serving(ours) if ours.id() == swarm => ours.grow(depth, now),
            Stage::Serving(_) => Err(Refusal::OtherSwarm),
            Stage::Searching(_) | Stage::Left => Err(Refusal::NotServing),
        }
    }

    fn finish(&mut self, swarm: SwarmId, level: Level) -> Result<(), Refusal> {
        let older = self.linked_members(swarm).into_iter().find(|node| self.link_level(*node) < level);
        if let Some(node) = older.or((self.config.binary < level).then_some(self.me)) {
            return Err(Refusal::BadRequest(format!("{node} runs a program below level {level}")));
        }
        match &mut self.stage {
            Stage::Serving(ours) if ours.members().is_listening() => return Err(Refusal::NotServing),
            Stage::Serving(ours) if ours.id() == swarm => ours.finish(level),
            Stage::Serving(_) => return Err(Refusal::OtherSwarm),
            Stage::Searching(_) | Stage::Left => return Err(Refusal::NotServing),
        }
        Ok(())
    }
}
