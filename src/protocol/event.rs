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
        /// New nodes that it is linked with, itself included.
        met: usize,
        /// How many there must be.
        expected: usize,
    },
    /// A member is linked from a host that it doesn't announce, and its addresses lead elsewhere. Probably it is behind a
    /// forwarded port, and needs `NodeBuilder::announce`.
    Unannounced {
        /// The member.
        node: NodeId,
        /// The IP address of its end of the link.
        host: String,
    },
    /// The node has no swarm and creates none, but was told to join only itself. It waits until a member finds it.
    JoinsItself {
        /// The address that it was given.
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
    /// The node's replicas of these partitions lost data on disk. They no longer take part, and their groups replace
    /// them.
    Damaged {
        /// The partitions.
        partitions: Vec<PartitionId>,
    },
    /// The disk is full. Other nodes take over the partitions that this node leads, if those with free disk space are
    /// a majority; else writes to them are refused. Reads continue, and so do a bounded number of deletions.
    StorageFull,
    /// The disk has free space again.
    StorageNotFull,
    /// The node has reached its memory limit: partitions with a replica on it refuse writes that need more memory.
    /// Reads, deletes and locks continue.
    MemoryFull,
    /// The node's memory use is below its limit again.
    MemoryNotFull,
    /// Another node has no room in its memory for a replica of a partition that this node leads. A third one takes the
    /// replica, if any has room.
    TooLarge {
        /// The partition.
        partition: PartitionId,
        /// The other node.
        node: NodeId,
        /// Size of keys and values, in bytes.
        bytes: u64,
    },
    /// The disk failed: the node cannot keep its guarantees, and has stopped as in a crash.
    StorageFailed {
        /// The reason, as text.
        reason: String,
    },
    /// A client requested a restart, and the node has handed over its leaderships and, as one of two voters, its vote.
    /// If that is not possible, the event comes 60 s after the request, or at once if the node's disk is full. The
    /// application should call `Node::shutdown` and end.
    Stopping,
    /// The swarm has a new secret: earlier tickets of members are void.
    SecretChanged,
    /// The other members have shut this node out. It keeps its data. The application should end.
    Expelled,
    /// This node holds no data, and was away when the swarm's secret changed, so the members refuse it. Its clients'
    /// calls fail. The application should end, and start again with the new ticket.
    LockedOut,
    /// A member's state changed, as this node sees it.
    Member {
        /// The member.
        node: NodeId,
        /// What happened.
        change: MemberChange,
        /// One of its addresses, if known.
        address: Option<String>,
        /// Members alive now, this node included.
        alive: usize,
    },
    /// An address could not be dialled; the node keeps trying.
    DialFailed {
        /// The address.
        address: String,
        /// The reason, as text.
        reason: String,
    },
    /// Multicast DNS has found a node that accepts no connection, as behind a firewall. It may be of any swarm. Only a
    /// few such nodes are reported, each once.
    Unreached {
        /// One of its addresses.
        address: String,
        /// The reason, as text.
        reason: String,
    },
    /// The link with a member has come back over another network than before, and stays there until it breaks.
    LinkMoved {
        /// The member.
        node: NodeId,
        /// The address of its end of the link.
        host: std::net::IpAddr,
        /// The address of its end of the link before.
        before: std::net::IpAddr,
    },
    /// A node of the swarm was found, but doesn't let this node in yet: it is full or too busy. This node keeps trying
    /// and creates no second swarm.
    Busy {
        /// The address of the node that was found.
        address: String,
        /// The reason, as text.
        reason: String,
    },
    /// A peer refused this node, or this node refused it (another secret, another protocol version, ...).
    Refused {
        /// Its address.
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
    /// Clients may take something else for this swarm: a second swarm of its name, or a process that runs on a copy of
    /// a node's directory. Each has its own keys and locks.
    Rival {
        /// What it is and what to do, as text.
        warning: String,
        /// Whether clients should use the other one. This node is not ready then, and may refuse writes and locks.
        prevails: bool,
    },
    /// This node's swarm was empty and dissolved into another of the same name.
    Dissolved {
        /// The dissolved swarm.
        from: SwarmId,
        /// The swarm that the node joins.
        into: SwarmId,
    },
    /// The node is leaving and still has data to hand over.
    Draining {
        /// The number of replicas and dataset blocks that it still holds.
        remaining: usize,
    },
    /// The node could not leave, because no other node can take over its data. If a client requested it, the node
    /// stays a member; after `Node::leave`, it stops and keeps its data directory.
    NotLeft {
        /// What it holds, as text.
        reason: String,
    },
    /// The node is leaving, and no other node could take over this data: this copy is gone.
    Lost {
        /// What is lost, as text.
        what: String,
    },
    /// The node has left its swarm and holds nothing.
    Left,
    /// The disk finishes no writes. Other nodes take over the partitions that this node leads, if they are a majority;
    /// else writes to them are refused. Reads continue.
    StorageHangs,
    /// The disk finishes writes again.
    StorageAnswers,
    /// The node holds no data in its swarm: see `NodeBuilder::weight`. It may end at
    /// any time.
    WithoutData,
    /// At least half of the members with data keep it in memory. If they end without leaving, the data on this node's
    /// disk has no quorum.
    DependsOnMemory {
        /// The members that keep their data in memory.
        nodes: Vec<NodeId>,
    },
    /// The other one of two nodes has stopped. This node goes on alone, and new writes are only on its disk.
    OnOneDisk {
        /// The other node, which gets the writes when it is back.
        until: NodeId,
    },
    /// An operator has removed this node while it was away. It has handed over what it held, and serves no more. The
    /// application should stop it and start it again: with the same data directory, it joins its swarm as a new node.
    Removed,
    /// A member is missing because of an orderly stop, not a crash. This precedes the [`Member`](Self::Member) events that
    /// report it as suspected and as dead.
    MemberStopped {
        /// The member.
        node: NodeId,
    },
    /// Members on other machines cannot dial this node, so clients there can't either. It needs an open or forwarded
    /// port, and perhaps `NodeBuilder::announce`.
    OnlyDialsOut,
    /// The node has ended instead of creating a swarm, because a stopped node of this user has the data of a swarm with
    /// that name. See `StartError::NameTaken`.
    NotCreated {
        /// The data directory of the stopped node.
        directory: std::path::PathBuf,
    },
    /// A swarm with the same name and secret has responded, but does not continue the swarm of the node's ticket. The node
    /// keeps waiting for that swarm.
    OtherSwarm {
        /// The swarm of the ticket.
        wanted: SwarmId,
        /// The swarm that has responded.
        found: SwarmId,
    },
}

/// How a member's state changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemberChange {
    /// It joined and is alive.
    Joined,
    /// It did not answer a probe.
    Suspected,
    /// It was suspect or dead and is alive again.
    Recovered,
    /// It is leaving and hands over its data.
    Draining,
    /// It did not refute the suspicion in time.
    Died,
    /// It left.
    Left,
}
