//! Requests about one node, or about the swarm as it sees it. The node answers them itself.
//!
//! Each request is a struct in its own file, with its answer type and the function by which a [`Member`] answers it. To
//! add one, write its file and add it to the list below; `Client::ask` sends it. A mere fact about a node needs no request:
//! it becomes a field of [`NodeReport`].

mod block_count;
mod copies;
mod diagnose;
mod grow;
mod labels;
mod leave;
mod lineage;
mod load;
mod members;
mod metrics;
mod names;
mod peers;
mod policy;
mod ready;
mod recover;
mod redis;
mod report;
mod status;
mod stop;
mod ticket;
mod upgrade;
mod verify;
mod view;

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

pub use block_count::{BlockCount, CopyGroup, DatasetTally, MAX_COPY_GROUPS, PeerBlocks};
pub use copies::ReplicaCopies;
pub use diagnose::{ConflictKind, Diagnosis, MAX_RIVALS, SwarmConflict};
pub use labels::{LabelError, Labels, MAX_LABELS_BYTES};
pub use lineage::{Ancestry, Lineage, MAX_ANCESTORS};
pub use load::NodeLoad;
pub use members::{MAX_PROFILES, MemberInfo, MemberList, Presence, Profile};
pub use metrics::{
    JobMetrics, LATENCY_BOUNDS_US, Latency, NodeMetrics, RequestKind, RequestMetrics, RequestOutcome,
};
pub use names::{MemberNames, NodeName, NodeNameError};
pub use peers::{LeaderPenalty, LinkQuality, MAX_POOR_LINKS, PeerReport, PeerView, Ping};
pub use ready::StartPhase;
pub use redis::RedisPorts;
pub use report::{BlockSpace, EncodedReport, NodeReport};
pub use status::{MemoryStatus, NodeStatus, PartitionStatus, StorageStatus};
pub use upgrade::{Description, MemberMetadata};
pub use verify::{ReplicaDigests, Verification, VerifyStep};
pub use view::{MAX_SHOWN_MEMBERS, MemberView, SwarmView};

use super::{Refusal, Request, Response};
use roundtable_core::hidden::Hidden;
use roundtable_core::id::{NodeId, PartitionId, SwarmId};
use roundtable_core::level::Level;
use roundtable_core::time::Timestamp;
use roundtable_ring::{Growth, PlacementPolicy, PolicyChange};

/// A request that one node answers itself.
pub trait NodeCall {
    /// The type of the answer.
    type Output;

    /// Whether the request changes anything. If its answer is lost, the change may have happened.
    const CHANGES: bool = false;

    /// The level that the request belongs to: binaries below it are not asked.
    const LEVEL: Level = Level::FLOOR;

    /// Lets a member answer the request.
    ///
    /// # Errors
    /// If the member refuses.
    fn answer(self, member: &mut impl Member, now: Timestamp) -> Result<Self::Output, Refusal>;
}

/// The functions of a member that answer requests.
pub trait Member {
    /// The swarm as this node sees it.
    ///
    /// # Errors
    /// If the node has no swarm.
    fn view(&self, now: Timestamp) -> Result<SwarmView, Refusal>;

    /// The status of the node.
    fn status(&self, now: Timestamp) -> NodeStatus;

    /// What the node has counted since its start.
    fn metrics(&self, now: Timestamp) -> NodeMetrics;

    /// The ticket, with which another machine can join.
    fn ticket(&self) -> Hidden<String>;

    /// Starts to move all data to other nodes and to leave the swarm. With `discard`, deletes the data that no other
    /// node takes.
    ///
    /// # Errors
    /// Without `discard`: if data would be lost.
    fn ask_to_leave(&mut self, discard: bool, now: Timestamp) -> Result<(), Refusal>;

    /// Starts to transfer its leaderships and to stop. The node can restart with the data on its disk.
    ///
    /// # Errors
    /// If the node stores nothing on disk.
    fn stop(&mut self, now: Timestamp) -> Result<(), Refusal>;

    /// Starts a new generation of a partition with this node's replica or, if `empty`, without data.
    ///
    /// # Errors
    /// If the partition has a quorum, or there is no replica to start with.
    fn recover(
        &mut self,
        swarm: SwarmId,
        partition: PartitionId,
        empty: bool,
        now: Timestamp,
    ) -> Result<(), Refusal>;

    /// The node's replicas.
    ///
    /// # Errors
    /// If the node is not in this swarm.
    fn copies(&self, _swarm: SwarmId) -> Result<ReplicaCopies, Refusal> {
        Err(Refusal::NotServing)
    }

    /// Exports one of them, and returns the number of the export.
    ///
    /// # Errors
    /// If the node has no such replica, or no room for another export.
    fn export_copy(&mut self, _request: ExportCopy, _now: Timestamp) -> Result<u64, Refusal> {
        Err(Refusal::NotServing)
    }

    /// The levels of the node and of its replicas.
    ///
    /// # Errors
    /// If the node has no swarm.
    fn describe(&self) -> Result<Description, Refusal> {
        Err(Refusal::NotServing)
    }

    /// What the node knows to be wrong.
    fn diagnose(&self, _now: Timestamp) -> Diagnosis {
        Diagnosis::default()
    }

    /// Forgets that the node has given way to a twin. Returns whether it had.
    fn reinstate(&mut self) -> bool {
        false
    }

    /// What the node has seen of other members.
    fn peers(&self, _now: Timestamp) -> Vec<PeerView> {
        Vec::new()
    }

    /// The members, with their names and labels.
    ///
    /// # Errors
    /// If the node has no swarm.
    fn members(&self, _now: Timestamp) -> Result<MemberList, Refusal> {
        Err(Refusal::NotServing)
    }

    /// Changes the node's labels, and returns them.
    ///
    /// # Errors
    /// If the node has no swarm, or the labels are too long.
    fn change_labels(&mut self, _change: &ChangeLabels, _now: Timestamp) -> Result<Labels, Refusal> {
        Err(Refusal::NotServing)
    }

    /// How far the node has come since its start.
    ///
    /// # Errors
    /// If the node has no swarm.
    fn start_phase(&self) -> Result<StartPhase, Refusal> {
        Err(Refusal::NotServing)
    }

    /// The node was found ready.
    fn note_ready(&mut self) {}

    /// Starts to compare the replicas of the partitions that the node leads.
    ///
    /// # Errors
    /// If the swarm lacks the level for it.
    fn verify(&mut self, _now: Timestamp) -> Result<(), Refusal> {
        Err(Refusal::NotServing)
    }

    /// What the node knows from comparisons of replicas.
    fn verification(&self) -> Verification {
        Verification::default()
    }

    /// How long writes wait at the node, and what it refuses.
    fn load(&self, _now: Timestamp) -> NodeLoad {
        NodeLoad::default()
    }

    /// The part of the node's report that the protocol knows.
    fn report(&self) -> NodeReport {
        NodeReport::default()
    }

    /// The members that have a name.
    fn names(&self) -> Vec<(NodeId, NodeName)> {
        Vec::new()
    }

    /// Tells other members the node's own Redis port, and returns theirs.
    ///
    /// # Errors
    /// If the node has no swarm.
    fn redis_ports(&mut self, _own: SocketAddr) -> Result<Vec<(NodeId, SocketAddr)>, Refusal> {
        Err(Refusal::NotServing)
    }

    /// Starts to raise the level of the swarm.
    ///
    /// # Errors
    /// If the node, or a member that it is linked with, runs a binary below that level.
    fn finish(&mut self, _swarm: SwarmId, _level: Level) -> Result<(), Refusal> {
        Err(Refusal::NotServing)
    }

    /// The placement policy, as far as the node knows it.
    ///
    /// # Errors
    /// If the node has no swarm.
    fn policy(&self) -> Result<PlacementPolicy, Refusal> {
        Err(Refusal::NotServing)
    }

    /// Changes the placement policy.
    ///
    /// # Errors
    /// If the swarm lacks the level for it.
    fn change_policy(
        &mut self,
        _swarm: SwarmId,
        _change: PolicyChange,
        _now: Timestamp,
    ) -> Result<(), Refusal> {
        Err(Refusal::NotServing)
    }

    /// The lineage of the swarm; `None` if its level has no lineages.
    ///
    /// # Errors
    /// If the node is in no swarm.
    fn lineage(&self) -> Result<Option<Lineage>, Refusal> {
        Err(Refusal::NotServing)
    }

    /// Adds to the lineage of the swarm.
    ///
    /// # Errors
    /// If the node is not in that swarm.
    fn add_lineage(&mut self, _swarm: SwarmId, _lineage: &Lineage, _now: Timestamp) -> Result<(), Refusal> {
        Err(Refusal::OtherSwarm)
    }

    /// How far the swarm has grown, as far as the node knows.
    fn growth(&self) -> Growth {
        Growth::default()
    }

    /// Starts to split all partitions.
    ///
    /// # Errors
    /// If the swarm lacks the level for it, is not at the depth before, or would have too many partitions.
    fn grow(&mut self, _swarm: SwarmId, _depth: u8, _now: Timestamp) -> Result<(), Refusal> {
        Err(Refusal::NotServing)
    }
}

/// An [`NodeCall`] in the list of requests, which can therefore be sent.
pub trait Listed: NodeCall + Into<Request> {
    /// Takes the answer from a response; `None`: it answers another request.
    fn answer_in(response: Response) -> Option<Self::Output>;
}

/// Generates the request and response enums and their conversions.
macro_rules! requests {
    ($($(#[$doc:meta])* $file:ident::$name:ident,)*) => {
        $(pub use $file::$name;)*

        /// A request that one node answers itself.
        #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
        pub enum NodeRequest {
            $($(#[$doc])* $name($name),)*
        }

        /// The answer to the [`NodeRequest`] of the same name.
        #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
        pub enum NodeResponse {
            $($(#[$doc])* $name(<$name as NodeCall>::Output),)*
        }

        impl NodeRequest {
            /// The level that the request and its answer belong to.
            pub fn level(&self) -> Level {
                match self {
                    $(Self::$name(_) => <$name as NodeCall>::LEVEL,)*
                }
            }

            /// Lets a member answer the request.
            pub fn answer(self, member: &mut impl Member, now: Timestamp) -> Response {
                match self {
                    $(Self::$name(request) => match request.answer(member, now) {
                        Ok(answer) => Response::Node(NodeResponse::$name(answer)),
                        Err(refusal) => Response::Refused(refusal),
                    },)*
                }
            }
        }

        $(
            impl From<$name> for Request {
                fn from(request: $name) -> Self {
                    Self::Node(NodeRequest::$name(request))
                }
            }

            impl Listed for $name {
                fn answer_in(response: Response) -> Option<<Self as NodeCall>::Output> {
                    match response {
                        Response::Node(NodeResponse::$name(answer)) => Some(answer),
                        _ => None,
                    }
                }
            }
        )*
    };
}

// The order determines the encoding: append new requests at the end.
requests! {
    /// The members of the swarm, and the leaders of its partitions.
    view::View,
    /// The status of the node.
    status::Status,
    /// The ticket, with which another machine can join.
    ticket::JoinTicket,
    /// Leave the swarm if no data is lost.
    leave::Leave,
    /// Leave the swarm, and delete the data that no other node takes.
    leave::Discard,
    /// Stop the node; it can restart.
    stop::Stop,
    /// Continue a partition without its majority.
    recover::Recover,
    /// What the node has counted since its start.
    metrics::Metrics,
    /// The node's levels and metadata.
    upgrade::Describe,
    /// Raise the level of the swarm.
    upgrade::Finish,
    /// The names of the members.
    names::Names,
    /// The Redis ports of members.
    redis::RedisPort,
    /// The view, and how far the swarm has grown.
    grow::Routes,
    /// Split all partitions.
    grow::Grow,
    /// What the node knows to be wrong.
    diagnose::Diagnose,
    /// The node's replicas, and how fresh they are.
    copies::ListCopies,
    /// Export one of the node's replicas, without a quorum.
    copies::ExportCopy,
    /// The number of replicas, and the removed nodes.
    policy::GetPolicy,
    /// Change the number of replicas, or remove a node.
    policy::ChangePolicy,
    /// What the node has seen of other members.
    peers::ListPeers,
    /// The members with their labels, now or after a change.
    members::ListMembers,
    /// Whether the node can dial a member.
    members::DialBack,
    /// Whether the node has been ready since its start.
    ready::GetStartPhase,
    /// The node was found ready.
    ready::NoteReady,
    /// Compare the replicas of the partitions that the node leads.
    verify::Verify,
    /// The results of such comparisons.
    verify::GetVerification,
    /// How long writes wait at the node, and what it refuses.
    load::GetLoad,
    /// Which other members have copies of the node's blocks.
    block_count::CountBlocks,
    /// The swarms that the node's swarm continues.
    lineage::GetLineage,
    /// Add to those swarms.
    lineage::AddLineage,
    /// Serve again, although the node has given way to a twin.
    diagnose::Reinstate,
    /// Change the node's labels.
    members::ChangeLabels,
    /// How many reads the caches of the node's own clients have answered.
    metrics::CountCacheHits,
    /// The node's other facts, by their names.
    report::GetReport,
}
