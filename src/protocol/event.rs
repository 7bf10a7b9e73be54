//! Events that a node reports to the application that runs it.

use roundtable_core::id::{NodeId, PartitionId, SwarmId};

/// Something that happened to a node or its swarm.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum NodeEvent {
    /// The node can be reached at this multiaddress.
    Listening(String),
    /// The node has no swarm yet and is looking for one.
    Looking,
    /// The node waits for other new nodes, to create a swarm with them.
    Expecting {
        /// The number of new nodes that this node is linked with, counting itself.
        met: usize,
        /// The number of new nodes that are needed to create the swarm.
        expected: usize,
    },
    /// A member has connected from an IP address that it doesn't announce, and its announced addresses lead elsewhere.
    /// The member is probably behind a forwarded port, and needs `NodeBuilder::announce`.
    Unannounced {
        /// The member whose announced addresses don't lead to it.
        node: NodeId,
        /// The IP address of the member's end of the link.
        host: String,
    },
    /// The node has no swarm and creates none, but the only addresses that it was told to join are its own. It waits
    /// until a member finds it.
    JoinsItself {
        /// The address that the node was told to join.
        address: String,
    },
    /// The node created a swarm.
    Created(SwarmId),
    /// The node joined a swarm.
    Joined(SwarmId),
    /// The node is back in its swarm after a restart.
    Resumed(SwarmId),
    /// The node found a problem on its disk.
    StorageFinding {
        /// What is wrong and where, as text.
        finding: String,
    },
    /// The node's replicas of these partitions lost data on disk. The replicas no longer vote or serve, and each
    /// partition replaces its damaged replica.
    Damaged {
        /// The partitions whose replicas on this node are damaged.
        partitions: Vec<PartitionId>,
    },
    /// The disk is full. Other nodes take over the partitions that this node leads, if the replicas with free disk
    /// space are a majority. Otherwise, writes to those partitions are refused. Reads continue, and so do a bounded
    /// number of deletions.
    StorageFull,
    /// The disk has free space again.
    StorageNotFull,
    /// The node has reached its memory limit: partitions with a replica on it refuse writes that need more memory.
    /// Reads, deletes and locks continue.
    MemoryFull,
    /// The node's memory use is below its limit again.
    MemoryNotFull,
    /// Another node has no room in its memory for a replica of a partition that this node leads. A third node takes the
    /// replica, if any has room.
    TooLarge {
        /// The partition whose replica doesn't fit into the other node's memory.
        partition: PartitionId,
        /// The node that has no room for the replica.
        node: NodeId,
        /// The size of the partition's keys and values, in bytes.
        bytes: u64,
    },
    /// The disk failed: the node cannot keep its guarantees, and has stopped as in a crash.
    StorageFailed {
        /// The reason, as text.
        reason: String,
    },
    /// A client asked the node to stop, and the node has handed over its leaderships and, if it is one of two voters,
    /// its vote. If the handover is not possible, the event comes 60 s after the request, or at once if the node's disk
    /// is full. The application should call `Node::shutdown` and exit.
    Stopping,
    /// The swarm has a new secret, so earlier tickets with member rights are no longer valid.
    SecretChanged,
    /// The other members have expelled this node. The node keeps its data. The application should exit.
    Expelled,
    /// This node holds no data, and was away when the swarm's secret changed, so the members refuse it. Its clients'
    /// calls fail. The application should end, and start again with the new ticket.
    LockedOut,
    /// A member's state changed, as this node sees it.
    Member {
        /// The member whose state changed.
        node: NodeId,
        /// How the member's state changed.
        change: MemberChange,
        /// One of the member's addresses, if any is known.
        address: Option<String>,
        /// The number of members that are alive now, including this node.
        alive: usize,
    },
    /// An address could not be dialled; the node keeps trying.
    DialFailed {
        /// The address that could not be dialled.
        address: String,
        /// The reason, as text.
        reason: String,
    },
    /// Multicast DNS has found a node that accepts no connection, for example because of a firewall. That node may
    /// belong to any swarm. Only a few unreachable nodes are reported, each once.
    Unreached {
        /// One of the addresses of the unreachable node.
        address: String,
        /// The reason, as text.
        reason: String,
    },
    /// The link with a member was restored over another network than before, and stays on that network until it breaks.
    LinkMoved {
        /// The member at the other end of the link.
        node: NodeId,
        /// The IP address of the member's end of the new link.
        host: std::net::IpAddr,
        /// The IP address of the member's end of the previous link.
        before: std::net::IpAddr,
    },
    /// This node has found another node of its swarm, but that node has too many links or is too busy to let this node
    /// join yet. This node keeps trying, and creates no second swarm.
    Busy {
        /// The address of the node that was found.
        address: String,
        /// The reason, as text.
        reason: String,
    },
    /// A peer refused this node, or this node refused it (another secret, another protocol version, ...).
    Refused {
        /// The peer's address.
        address: String,
        /// The reason, as text.
        reason: String,
    },
    /// The node met another swarm of the same name and secret. Both hold data, so they stay separate.
    Apart {
        /// This node's swarm.
        ours: SwarmId,
        /// The other swarm.
        theirs: SwarmId,
    },
    /// Clients may mistake something else for this swarm: a second swarm with the same name, or a process that runs on
    /// a copy of a node's data directory. That *rival* has its own keys and locks.
    Rival {
        /// What the rival is and what to do about it, as text.
        warning: String,
        /// Whether clients should use the rival instead of this node. This node is then not ready, and may refuse
        /// writes and locks.
        prevails: bool,
    },
    /// This node's swarm was empty, and has dissolved: its members join another swarm with the same name.
    Dissolved {
        /// The dissolved swarm.
        from: SwarmId,
        /// The swarm that the node joins.
        into: SwarmId,
    },
    /// The node is leaving and still has data to hand over.
    Draining {
        /// The number of replicas and dataset blocks that the node still holds.
        remaining: usize,
    },
    /// The node could not leave, because no other node can take over its data. If a client requested the leave, the
    /// node stays a member. After `Node::leave`, the node stops and keeps its data directory.
    NotLeft {
        /// The data that the node could not hand over, as text.
        reason: String,
    },
    /// The node is leaving, and no other node could take over some of its data. The node's copy of that data is gone.
    Lost {
        /// What is lost, as text.
        what: String,
    },
    /// The node has left its swarm and holds nothing.
    Left,
    /// The disk finishes no writes. Other nodes take over the partitions that this node leads, if the other replicas
    /// are a majority. Otherwise, writes to those partitions are refused. Reads continue.
    StorageHangs,
    /// The disk finishes writes again.
    StorageAnswers,
    /// The node holds no data in its swarm: see `NodeBuilder::weight`. So its process may exit at any time.
    WithoutData,
    /// At least half of the members with data keep their data in memory. If they exit without leaving, the partitions
    /// on this node's disk have no quorum.
    DependsOnMemory {
        /// The members that keep their data in memory.
        nodes: Vec<NodeId>,
    },
    /// The other node of a swarm of two has stopped. This node continues alone, so new writes are only on this node's
    /// disk.
    OnOneDisk {
        /// The stopped node. New writes are on only one disk until that node is back and has received them.
        until: NodeId,
    },
    /// An operator removed this node while it was away. The node has handed over its data, and no longer serves. The
    /// application should stop the node and start it again: with the same data directory, it joins its swarm as a new
    /// node.
    Removed,
    /// A member is missing because of an orderly stop, not a crash. This precedes the [`Member`](Self::Member) events
    /// that report the member as suspected and as dead.
    MemberStopped {
        /// The member that stopped.
        node: NodeId,
    },
    /// Members on other machines cannot dial this node, so clients on those machines can't either. The node needs an
    /// open or forwarded port, and perhaps `NodeBuilder::announce`.
    OnlyDialsOut,
    /// The node has stopped instead of creating a swarm, because another stopped node of this user has the data of a
    /// swarm with the same name. See `StartError::NameTaken`.
    NotCreated {
        /// The data directory of the stopped node.
        directory: std::path::PathBuf,
    },
    /// A swarm with the same name and secret has responded, but it is not the swarm that this node's ticket names, nor
    /// a restored copy of it, nor a swarm that it has dissolved into. The node keeps waiting for the ticket's swarm.
    OtherSwarm {
        /// The swarm that this node's ticket names, and for which the node keeps waiting.
        wanted: SwarmId,
        /// The swarm that has responded instead of the swarm that this node's ticket names.
        found: SwarmId,
    },
}

/// How a member's state changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemberChange {
    /// The member joined and is alive.
    Joined,
    /// The member did not respond to a probe, and is suspected of having failed.
    Suspected,
    /// The member was suspect or dead, and is alive again.
    Recovered,
    /// The member is handing over its data in order to leave.
    Draining,
    /// The member was suspect and did not refute the suspicion in time, so it counts as dead.
    Died,
    /// The member left the swarm.
    Left,
}
