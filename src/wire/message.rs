//! Requests, responses and messages. What is released never changes: a new variant goes to the end of its enum, and
//! belongs to the next [`Level`].

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::access::{AccessRequest, AccessResponse};
use super::blocks::{BlockRequest, BlockResponse};
use super::channels::{ChannelRequest, ChannelResponse};
use super::invite::{InvitationView, InviteRequest};
use super::node_calls::{
    MAX_PROFILES, MAX_SHOWN_MEMBERS, MemberMetadata, NodeName, NodeRequest, NodeResponse, Ping, Profile,
};
use super::shards::{ShardMessage, ShardResponse};
use super::work::{WorkRequest, WorkResponse};
use crate::raft::{GroupMessage, MAX_FRAME_MESSAGES};
use roundtable_core::access::Rights;
use roundtable_core::codec::{Encoded, Retired, at_most};
use roundtable_core::id::{NodeId, PartitionId, SwarmId, Version};
use roundtable_core::level::{Level, UNFINISHED};
use roundtable_ring::{Host, MAX_PARTITIONS, PlacementPolicy};
use roundtable_state_machine::{
    CacheRenewal, Decision, Key, MAX_RENEWED, Operation, Origin, Query, QueryResult, Reply, TransactionId,
    Watch,
};

/// The protocol version of this build. Peers of this version agree on a [`Level`].
pub const PROTOCOL_VERSION: u8 = 16;

/// Maximum duration of a [`Request::Wait`], in milliseconds: the longest that a vanished client occupies the leader.
pub const MAX_WAIT_MS: u32 = 30_000;
/// Maximum number of partitions in a [`Request::Renew`]. Even with the longest names and the most claims, it fits into
/// a message.
pub const MAX_RENEWALS: usize = 128;

/// Maximum number of keys in a [`Request::ReadBatch`].
pub const MAX_BATCH_READS: usize = 256;

/// Maximum number of notices in a [`Message::Transactions`].
pub const MAX_NOTICES: usize = 1024;
/// Maximum length of a [`Response::Piece`].
pub const MAX_PIECE_BYTES: usize = 1024 * 1024;

/// Consistency of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Consistency {
    /// Sees every write that was acknowledged before the read began. Answered by the partition's leader, which needs a
    /// quorum.
    #[default]
    Linearizable,
    /// Answered by any replica, even without a quorum. May return an old value.
    Stale,
}

/// A request to a node.
///
/// In a swarm that has grown, a request about a partition names the swarm at that partition's depth, and the partition
/// by its id: see [`Growth`](roundtable_ring::Growth).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Change a partition. Answered by [`Response::Reply`].
    Write {
        /// The client's swarm, to which the partition and the write's number belong.
        swarm: SwarmId,
        /// The partition that the operation's key belongs to.
        partition: PartitionId,
        /// Identifies the write, so that a retry is applied only once.
        origin: Origin,
        /// The client's id as a holder of key leases, if it repeats what it has read and computed until the write
        /// succeeds; otherwise 0.
        turn: u32,
        /// The operation.
        operation: Operation,
        /// Forwarded by a node that is not the leader. Must not be forwarded again.
        forwarded: bool,
    },
    /// Read from a partition. Answered by [`Response::Answer`].
    Read {
        /// The client's swarm, to which the partition belongs.
        swarm: SwarmId,
        /// The partition.
        partition: PartitionId,
        /// The required consistency.
        consistency: Consistency,
        /// The query.
        query: Query,
        /// Forwarded by a node that cannot answer. Must not be forwarded again.
        forwarded: bool,
    },
    /// Renew a client's locks and waiting requests in several partitions that the node leads, in one message. Each
    /// renewal is its own write, as if sent as [`Request::Write`]. Answered by [`Response::Renewals`].
    Renew {
        /// The client's swarm, to which the partitions and the writes' numbers belong.
        swarm: SwarmId,
        /// At most [`MAX_RENEWALS`].
        #[serde(deserialize_with = "at_most::<_, _, MAX_RENEWALS>")]
        renewals: Vec<Renewal>,
    },
    /// Wait for a change. Linearizable. Answered by [`Response::Answer`] or [`Response::Unchanged`].
    Wait {
        /// The client's swarm, to which the partition belongs.
        swarm: SwarmId,
        /// The partition that the key or lock belongs to.
        partition: PartitionId,
        /// The change to wait for.
        watch: Watch,
        /// Timeout in milliseconds, at most [`MAX_WAIT_MS`]. Then the answer is [`Response::Unchanged`].
        timeout_ms: u32,
        /// Forwarded by a node that is not the leader. Must not be forwarded again.
        forwarded: bool,
    },
    /// A placeholder.
    Export(Retired),
    /// Fetch the next bytes of an export. Answered by [`Response::Piece`], or refused with [`Refusal::NoExport`].
    Piece {
        /// The node that has the export: [`Response::Exported::node`].
        node: NodeId,
        /// The export's number: [`Response::Exported::export`].
        export: u64,
        /// Number of bytes already fetched: the node has the next piece, and the last one again. At the end of the
        /// export, it deletes it.
        offset: u64,
        /// Forwarded by a node that does not have the export. Must not be forwarded again.
        forwarded: bool,
    },
    /// A request that the receiving node answers itself. Answered by [`Response::Node`].
    Node(NodeRequest),
    /// A request about blocks of datasets. Answered by [`Response::Blocks`], outside the node's protocol task.
    Blocks {
        /// The client's swarm.
        swarm: SwarmId,
        /// The request.
        request: BlockRequest,
    },
    /// A task of a job. Answered by [`Response::Work`], outside the node's protocol task.
    Work {
        /// The client's swarm.
        swarm: SwarmId,
        /// The request.
        request: WorkRequest,
    },
    /// A request about channels. Answered by [`Response::Channels`], outside the node's protocol task.
    Channels(ChannelRequest),
    /// Keep an invitation open. Answered by [`Response::Invitation`], outside the node's protocol task.
    Invite(InviteRequest),
    /// A request about who may connect. Answered by [`Response::Access`], outside the node's protocol task.
    Access(Box<AccessRequest>),
    /// Take a snapshot of a partition and keep it for a while, to be fetched with [`Request::Piece`]. Linearizable.
    /// Answered by [`Response::Exported`].
    ExportAll {
        /// The client's swarm, to which the partition belongs.
        swarm: SwarmId,
        /// The partition.
        partition: PartitionId,
        /// Forwarded by a node that is not the leader. Must not be forwarded again.
        forwarded: bool,
    },
    /// Read keys of several partitions that the node leads. Each read is linearizable. Answered by [`Response::BatchResults`].
    ReadBatch {
        /// The client's swarm.
        swarm: SwarmId,
        /// At most [`MAX_BATCH_READS`].
        #[serde(deserialize_with = "at_most::<_, _, MAX_BATCH_READS>")]
        keys: Vec<Key>,
        /// Whether to answer as to [`Query::GetIn`], or else as to [`Query::Stamps`].
        with_values: bool,
    },
    /// Pass a request on to a member that the client can't reach. Answered by that member's response, by
    /// [`Refusal::NotLeader`] if it was not sent, or by [`Response::Unknown`] if the response was lost.
    Relay {
        /// The member.
        to: NodeId,
        /// How long the client waits, in milliseconds.
        timeout_ms: u32,
        /// An encoded [`Request::Node`], [`Request::Blocks`], [`Request::Channels`] or [`Request::Shards`].
        #[serde(with = "roundtable_core::codec::bytes")]
        request: Vec<u8>,
    },
    /// Renew cache leases. Answered by [`QueryResult::CacheRenewed`].
    RenewCache {
        /// The node that has granted them.
        node: NodeId,
        /// What the cache asks for.
        renewal: Box<CacheRenewal>,
        /// Forwarded by another node. Must not be forwarded again.
        forwarded: bool,
    },
    /// A request to a member of a pool, or from one. Answered by [`Response::Shards`], outside the node's protocol
    /// task.
    Shards {
        /// How the pool's key and locks begin.
        pool: Bytes,
        /// The request.
        message: ShardMessage,
    },
}

/// The node that answers a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recipient {
    /// The node that receives it.
    ThisNode,
    /// The leader of a partition.
    Leader(SwarmId, PartitionId),
    /// Any replica of a partition.
    Replica(SwarmId, PartitionId),
    /// The node that has an export, or that granted a cache's leases.
    Exporter(NodeId),
}

impl Request {
    /// The node that answers this request. Any other node forwards it, once.
    pub fn recipient(&self) -> Recipient {
        match self {
            Self::Read { swarm, partition, consistency: Consistency::Stale, .. } => {
                Recipient::Replica(*swarm, *partition)
            }
            Self::Write { swarm, partition, .. }
            | Self::Read { swarm, partition, .. }
            | Self::Wait { swarm, partition, .. }
            | Self::ExportAll { swarm, partition, .. } => Recipient::Leader(*swarm, *partition),
            Self::Piece { node, .. } | Self::RenewCache { node, .. } => Recipient::Exporter(*node),
            // The receiving node forwards each renewal by itself.
            Self::Renew { .. }
            | Self::Export(_)
            | Self::ReadBatch { .. }
            | Self::Node(_)
            | Self::Blocks { .. }
            | Self::Work { .. }
            | Self::Channels(_)
            | Self::Shards { .. }
            | Self::Invite(_)
            | Self::Relay { .. }
            | Self::Access(_) => Recipient::ThisNode,
        }
    }

    /// The level that a link needs for the request. The response belongs to no higher one.
    pub fn level(&self) -> Level {
        match self {
            Self::Write { operation, .. } => operation.level().max(Level::FLOOR),
            Self::Node(request) => request.level(),
            _ => Level::FLOOR,
        }
    }

    /// Encodes the request without copying its block.
    pub fn encoded(&self) -> Encoded {
        let block = match self {
            Self::Blocks { request: BlockRequest::Put { bytes, .. }, .. } => Some(bytes),
            Self::Blocks { request: BlockRequest::Pass { copy, .. }, .. } => Some(&copy.bytes),
            _ => None,
        };
        Encoded::around(self, block)
    }

    /// Estimated memory for a received request, where it may be far more than its encoded length.
    pub fn held_bytes(&self) -> usize {
        match self {
            Self::Write { operation, .. } => operation.held_bytes(),
            Self::Renew { renewals, .. } => {
                let numbers = renewals.iter().map(|renewal| size_of_val(renewal.numbers.as_slice()));
                size_of_val(renewals.as_slice()) + numbers.sum::<usize>()
            }
            Self::Read { query: Query::Try { each, .. }, .. } => size_of_val(each.as_slice()),
            Self::RenewCache { renewal, .. } => renewal.held_bytes(),
            Self::Wait { watch: Watch::Lease(lease), .. } => size_of_val(lease.keys()),
            Self::Read { query: Query::GetMany { keys }, .. } | Self::ReadBatch { keys, .. } => {
                size_of_val(keys.as_slice())
            }
            Self::Read { .. }
            | Self::Wait { .. }
            | Self::Export(_)
            | Self::ExportAll { .. }
            | Self::Piece { .. }
            | Self::Node(_)
            | Self::Blocks { .. }
            | Self::Work { .. }
            | Self::Channels(_)
            | Self::Shards { .. }
            | Self::Invite(_)
            | Self::Relay { .. }
            | Self::Access(_) => 0,
        }
    }

    /// Whether it may travel in a [`Request::Relay`]. Any node serves or forwards the other requests.
    pub fn may_be_relayed(&self) -> bool {
        matches!(self, Self::Node(_) | Self::Blocks { .. } | Self::Channels(_) | Self::Shards { .. })
    }

    /// Marks the request as forwarded. `false`: it must not be forwarded, or already was.
    pub fn mark_forwarded(&mut self) -> bool {
        match self {
            Self::Write { forwarded, .. }
            | Self::Read { forwarded, .. }
            | Self::Wait { forwarded, .. }
            | Self::ExportAll { forwarded, .. }
            | Self::RenewCache { forwarded, .. }
            | Self::Piece { forwarded, .. } => !std::mem::replace(forwarded, true),
            Self::Renew { .. }
            | Self::Export(_)
            | Self::ReadBatch { .. }
            | Self::Node(_)
            | Self::Blocks { .. }
            | Self::Work { .. }
            | Self::Channels(_)
            | Self::Shards { .. }
            | Self::Invite(_)
            | Self::Relay { .. }
            | Self::Access(_) => false,
        }
    }
}

/// An [`Operation::Renew`], sent together with others.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renewal {
    /// The partition that the locks belong to.
    pub partition: PartitionId,
    /// Identifies the write for retries, and the session of the locks.
    pub origin: Origin,
    /// The name of any of the locks.
    #[serde(with = "roundtable_core::codec::bytes")]
    pub name: Vec<u8>,
    /// The numbers of the claims. At most [`MAX_RENEWED`].
    #[serde(deserialize_with = "at_most::<_, _, MAX_RENEWED>")]
    pub numbers: Vec<u64>,
}

impl Renewal {
    /// The swarm and the renewal, if the request is one that can be sent together with others.
    #[must_use]
    pub fn of(request: &Request) -> Option<(SwarmId, Self)> {
        match request {
            Request::Write {
                swarm,
                partition,
                origin,
                turn: 0,
                operation: Operation::Renew { name, session, numbers },
                forwarded: false,
            } if *session == origin.session.of_claims() => {
                let name = name.clone();
                let numbers = numbers.clone();
                Some((*swarm, Self { partition: *partition, origin: *origin, name, numbers }))
            }
            _ => None,
        }
    }

    /// The request that sends this renewal alone.
    #[must_use]
    pub fn alone(self, swarm: SwarmId) -> Request {
        let Self { partition, origin, name, numbers } = self;
        let operation = Operation::Renew { name, session: origin.session.of_claims(), numbers };
        Request::Write { swarm, partition, origin, turn: 0, operation, forwarded: false }
    }
}

/// A response from a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// The write was applied, by this attempt or an earlier one, or the reply says why not.
    Reply(Reply),
    /// The result of a read.
    Answer {
        /// The answer.
        answer: QueryResult,
        /// Whether the result may be old, because the request was for a stale read.
        stale: bool,
    },
    /// The result of each renewal, in the order of the request.
    Renewals(#[serde(deserialize_with = "at_most::<_, _, MAX_RENEWALS>")] Vec<Renewed>),
    /// A [`Request::Wait`] timed out without a change.
    Unchanged,
    /// The node has the export.
    Exported {
        /// The node.
        node: NodeId,
        /// Its number on that node.
        export: u64,
    },
    /// The next bytes of an export, at most [`MAX_PIECE_BYTES`]; none: this is the end.
    Piece(#[serde(with = "roundtable_core::codec::bytes")] Vec<u8>),
    /// The response to a [`Request::Node`].
    Node(NodeResponse),
    /// The node did nothing.
    Refused(Refusal),
    /// The write was proposed, but the leader lost its leadership before it was committed: it may or may not be
    /// applied. A retry with the same origin is safe.
    Unknown,
    /// The response to a [`Request::Blocks`].
    Blocks(BlockResponse),
    /// The response to a [`Request::Work`].
    Work(WorkResponse),
    /// The response to a [`Request::Channels`].
    Channels(ChannelResponse),
    /// The response to a [`Request::Invite`].
    Invitation(InvitationView),
    /// The response to a [`Request::Access`].
    Access(AccessResponse),
    /// For each key of a [`Request::ReadBatch`]. `None`: the node cannot tell at once, or the response is long enough.
    BatchResults(#[serde(deserialize_with = "at_most::<_, _, MAX_BATCH_READS>")] Vec<Option<QueryResult>>),
    /// The response to a [`Request::Shards`].
    Shards(ShardResponse),
}

impl Response {
    /// Encodes the response without copying its block.
    pub fn encoded(&self) -> Encoded {
        let block =
            if let Self::Blocks(BlockResponse::Block { bytes, .. }) = self { Some(bytes) } else { None };
        Encoded::around(self, block)
    }
}

/// The result of one renewal; each variant is like the [`Response`] of the same name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Renewed {
    /// [`Response::Reply`].
    Reply(Reply),
    /// [`Response::Refused`].
    Refused(Refusal),
    /// [`Response::Unknown`].
    Unknown,
}

impl From<Response> for Renewed {
    fn from(response: Response) -> Self {
        match response {
            Response::Reply(reply) => Self::Reply(reply),
            Response::Refused(refusal) => Self::Refused(refusal),
            // No other response answers a write.
            _ => Self::Unknown,
        }
    }
}

impl From<Renewed> for Response {
    fn from(renewed: Renewed) -> Self {
        match renewed {
            Renewed::Reply(reply) => Self::Reply(reply),
            Renewed::Refused(refusal) => Self::Refused(refusal),
            Renewed::Unknown => Self::Unknown,
        }
    }
}

/// Why a node refused a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// Another replica leads the partition.
    #[error("not the leader")]
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// The node can reach no quorum of the partition.
    #[error("no quorum")]
    NoQuorum,
    /// The node's queue is full.
    #[error("overloaded")]
    Overloaded,
    /// The disk of the partition's leader is full, or those of too many followers are.
    #[error("storage full")]
    StorageFull,
    /// The node has no swarm yet, or is leaving it.
    #[error("not serving")]
    NotServing,
    /// The request is for another swarm.
    #[error("the node is in another swarm")]
    OtherSwarm,
    /// The node does not have this export, or no longer.
    #[error("the export is gone")]
    NoExport,
    /// The request contradicts itself or exceeds a limit.
    #[error("bad request: {0}")]
    BadRequest(String),
    /// The write needs memory, but a node with a replica of the partition has reached its limit.
    #[error("memory full")]
    MemoryFull,
    /// A transaction that is being decided holds the key.
    #[error("locked by a transaction")]
    Locked,
    /// Another client has a key lease on the key, see [`Watch::Lease`]. Nothing has happened.
    #[error("another client's turn")]
    OthersTurn,
    /// The write has a higher fencing token than any lock is known to have issued. The node may learn of it later.
    #[error("no lock has issued this token")]
    UnknownToken,
    /// The sender has only these rights.
    #[error("not allowed: the ticket has {0}")]
    Denied(Rights),
    /// The partition has been split since the depth that the request names. No attempt of a write was applied, or will be.
    #[error("the partition has been split")]
    Split,
    /// The request needs a higher level than the link, the swarm or the partition has.
    #[error("bad request: {UNFINISHED}")]
    Unfinished,
}

/// A one-way message between members. It may be lost.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// The sender's swarm: the first message on every link, sent again after a change.
    Hello(Hello),
    /// Membership gossip of the swarm.
    Gossip {
        /// Members of other swarms ignore the message.
        swarm: SwarmId,
        /// A packet of the membership protocol.
        #[serde(with = "roundtable_core::codec::bytes")]
        bytes: Vec<u8>,
    },
    /// Raft messages: those of all groups in one pass, in one message.
    Groups {
        /// Members of other swarms ignore the message.
        swarm: SwarmId,
        /// In the order in which they must be handled. At most [`MAX_FRAME_MESSAGES`].
        #[serde(deserialize_with = "at_most::<_, _, MAX_FRAME_MESSAGES>")]
        messages: Vec<GroupMessage>,
    },
    /// The partitions that the sender now leads, each with its term. From these messages, nodes learn where to route
    /// requests in one hop.
    Leading {
        /// Members of other swarms ignore the message.
        swarm: SwarmId,
        /// Partition and term; each partition once.
        #[serde(deserialize_with = "at_most::<_, _, { MAX_PARTITIONS as usize }>")]
        leads: Vec<(PartitionId, u64)>,
    },
    /// The sender is stopping and will restart: transfer no leadership to it while its link is up.
    Stopping {
        /// Members of other swarms ignore the message.
        swarm: SwarmId,
    },
    /// The sender's swarm has dissolved into another: every partition was empty and is sealed.
    Dissolved {
        /// The dissolved swarm.
        from: SwarmId,
        /// The swarm to join.
        into: SwarmId,
    },
    /// What the leaders of partitions tell each other about transactions, until they are settled.
    Transactions {
        /// Members of other swarms ignore the message.
        swarm: SwarmId,
        /// In any order.
        #[serde(deserialize_with = "at_most::<_, _, MAX_NOTICES>")]
        notices: Vec<TransactionNotice>,
        /// Passed on by a member between two leaders that have no link. Must not be passed on again.
        forwarded: bool,
    },
    /// What the sender tells about itself: on each new link, after a change, and with every hello.
    Metadata {
        /// Members of other swarms ignore the message.
        swarm: SwarmId,
        /// The sender's level, name, Redis port, host and growth.
        metadata: MemberMetadata,
    },
    /// Where members run, and their names, as far as the sender knows.
    Hosts {
        /// Members of other swarms ignore the message.
        swarm: SwarmId,
        /// At most [`MAX_SHOWN_MEMBERS`].
        #[serde(deserialize_with = "at_most::<_, _, MAX_SHOWN_MEMBERS>")]
        hosts: Vec<(NodeId, Host, Option<NodeName>)>,
    },
    /// Who leads, as far as the sender knows: in a large swarm, few members hear it from the leader.
    Leaders {
        /// Members of other swarms ignore the message.
        swarm: SwarmId,
        /// Partition, term and leader; each partition once.
        #[serde(deserialize_with = "at_most::<_, _, { MAX_PARTITIONS as usize }>")]
        leaders: Vec<(PartitionId, u64, NodeId)>,
    },
    /// Asks for [`Message::Leaders`] and [`Message::Hosts`], where the receiver knows something else.
    Compare {
        /// Members of other swarms ignore the message.
        swarm: SwarmId,
        /// Checksums of what the sender knows.
        checksums: Checksums,
        /// Whether the receiver should then ask as well.
        reply: bool,
    },
    /// The sender doesn't need this link. The receiver may close it.
    Spare {
        /// Members of other swarms ignore the message.
        swarm: SwarmId,
    },
    /// A member cannot dial another one, and asks to be dialled. A neighbour of that one passes it on.
    CallBack {
        /// Members of other swarms ignore the message.
        swarm: SwarmId,
        /// The member whose dial failed.
        caller: NodeId,
        /// The member that should dial it.
        called: NodeId,
    },
    /// The answer to [`Message::Stopping`] from the other one of two voters: it needs the receiver's vote no more.
    GoesOn {
        /// Members of other swarms ignore the message.
        swarm: SwarmId,
    },
    /// Another swarm holds data. Its members say so to linked nodes of other swarms, which tell their own members.
    OtherSwarm {
        /// The swarm that holds data. If this is the receiver's own swarm, the message is a *claim*: the other swarm has a
        /// quorum and prevails, so the receiver should refuse writes. Version 0.2.0 ignores claims.
        swarm: SwarmId,
        /// The number of the other swarm's members with data, including absent ones. 0: that swarm doesn't compete, for
        /// example because the sender is cut off from it. In a claim, 0 withdraws the sender's last claim.
        size: u32,
        /// Where one of the other swarm's members runs.
        host: Option<std::net::IpAddr>,
    },
    /// What operators have decided about placement, if anything. It precedes each [`Message::Metadata`].
    Policy {
        /// Members of other swarms ignore the message.
        swarm: SwarmId,
        /// The policy as far as the sender knows it.
        policy: PlacementPolicy,
    },
    /// Measures the link.
    Ping {
        /// Members of other swarms ignore the message.
        swarm: SwarmId,
        /// The question or its answer.
        ping: Ping,
    },
    /// The labels and stops of members that have any. It precedes [`Message::Metadata`] and [`Message::Hosts`].
    Profiles {
        /// Members of other swarms ignore the message.
        swarm: SwarmId,
        /// At most [`MAX_PROFILES`].
        #[serde(deserialize_with = "at_most::<_, _, MAX_PROFILES>")]
        profiles: Vec<(NodeId, Profile)>,
    },
    /// The sender has lost its link with a member, whose machine now refuses connections.
    PortClosed {
        /// Members of other swarms ignore the message.
        swarm: SwarmId,
        /// The member.
        node: NodeId,
    },
    /// Compares the replicas of a partition.
    Verify {
        /// Members of other swarms ignore the message.
        swarm: SwarmId,
        /// The partition.
        partition: PartitionId,
        /// The content.
        step: super::VerifyStep,
    },
}

/// Checksums of the leaders and hosts that a member knows. Two members compare them to find out whether they differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checksums {
    /// The checksum of the leaders.
    pub leaders: u32,
    /// The checksum of the hosts.
    pub hosts: u32,
}

/// A message about one transaction to the leader of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TransactionNotice {
    /// To a participant: what the home has decided.
    Decided {
        /// The participant.
        to: PartitionId,
        /// The decision.
        decision: Decision,
    },
    /// To the home: the participant has made its changes.
    Confirmed {
        /// The transaction.
        id: TransactionId,
        /// The participant.
        from: PartitionId,
    },
    /// To the home: the participant holds the transaction's keys, and has heard no decision.
    Undecided {
        /// The transaction.
        id: TransactionId,
        /// The participant.
        from: PartitionId,
    },
}

impl TransactionNotice {
    /// The partition whose leader it is for.
    pub fn to(&self) -> PartitionId {
        match self {
            Self::Decided { to, .. } => *to,
            Self::Confirmed { id, .. } | Self::Undecided { id, .. } => id.home,
        }
    }
}

/// A node's swarm, if any.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SwarmState {
    /// The node is looking for a swarm, and creates one if it finds none.
    Searching {
        /// The node was told to join, and never creates a swarm.
        joining: bool,
    },
    /// The node is a member.
    Created {
        /// Its swarm.
        swarm: SwarmId,
        /// The number of partitions.
        partitions: u32,
    },
    /// The process is only a client. In a hello: a node that looks for a swarm, and will hold no data.
    Client,
}

/// The first message of a node on a new link.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The node's swarm, if any.
    pub state: SwarmState,
    /// Whether the node knows that its swarm has no keys: an empty swarm dissolves into one with data.
    pub empty: bool,
    /// The highest version or fencing token that the node knows from any partition of its swarm; 0 without a swarm.
    pub issued: Version,
}

impl Message {
    fn of_groups(&self) -> &[GroupMessage] {
        if let Self::Groups { messages, .. } = self { messages } else { &[] }
    }

    /// Whether it appends to a log.
    pub fn has_appends(&self) -> bool {
        self.of_groups().iter().any(GroupMessage::is_append)
    }

    /// No less than its encoded size, if it is for groups.
    pub fn weight(&self) -> usize {
        const HEADER_BYTES: usize = 96;
        self.of_groups().iter().map(|message| HEADER_BYTES + message.weight()).sum()
    }

    /// Splits a message for groups: first one message with everything but the appends, then one for each append, with
    /// its partition.
    pub fn into_flows(self) -> impl Iterator<Item = (Option<PartitionId>, Self)> {
        let Self::Groups { swarm, messages } = self else { return vec![(None, self)].into_iter() };
        let (appends, others): (Vec<_>, Vec<_>) = messages.into_iter().partition(GroupMessage::is_append);
        let others = (!others.is_empty()).then_some((None, Self::Groups { swarm, messages: others }));
        let alone =
            |append: GroupMessage| (Some(append.partition), Self::Groups { swarm, messages: vec![append] });
        others.into_iter().chain(appends.into_iter().map(alone)).collect::<Vec<_>>().into_iter()
    }

    /// The level that a link needs for the message. Entries and snapshots have the level of their partition, which all
    /// its replicas know.
    pub fn level(&self) -> Level {
        Level::FLOOR
    }

    /// Estimated memory for a received message, where it may be far more than its encoded length.
    pub fn held_bytes(&self) -> usize {
        match self {
            Self::Groups { messages, .. } => messages.iter().map(GroupMessage::held_bytes).sum(),
            Self::Leading { leads, .. } => size_of_val(leads.as_slice()),
            Self::Ping { ping, .. } => size_of_val(ping.poor_links.as_slice()),
            Self::Leaders { leaders, .. } => size_of_val(leaders.as_slice()),
            Self::Hosts { hosts, .. } => size_of_val(hosts.as_slice()),
            Self::Transactions { notices, .. } => size_of_val(notices.as_slice()),
            Self::Hello(_)
            | Self::Gossip { .. }
            | Self::Stopping { .. }
            | Self::OtherSwarm { .. }
            | Self::Dissolved { .. }
            | Self::Metadata { .. }
            | Self::Compare { .. }
            | Self::Spare { .. }
            | Self::Profiles { .. }
            | Self::PortClosed { .. }
            | Self::CallBack { .. }
            | Self::Policy { .. }
            | Self::Verify { .. }
            | Self::GoesOn { .. } => 0,
        }
    }
}

impl Hello {
    /// The node's swarm, if it is a member.
    pub fn swarm(&self) -> Option<SwarmId> {
        match self.state {
            SwarmState::Created { swarm, .. } => Some(swarm),
            SwarmState::Searching { .. } | SwarmState::Client => None,
        }
    }
}
