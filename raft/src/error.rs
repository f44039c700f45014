//! Errors of proposals and of the node.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use commitlog::position::{LogId, LogIndex};

use crate::{ApplyError, GroupId, Member, NodeId};

/// Why a proposal failed. Each variant states whether the command may have been applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Not applied: this node is not the leader. `leader` is the current leader, if known.
    #[error("not the leader")]
    NotLeader { leader: Option<Member> },
    /// Not applied: too many proposals are pending, or the deadline passed while it was queued.
    #[error("overloaded")]
    Overloaded,
    /// Not applied: the leader's disk is full, or that of a follower which the quorum needs.
    #[error("disk full")]
    DiskFull,
    /// Not applied: the node is stopping.
    #[error("stopped")]
    Stopped,
    /// Rejected: the command exceeds the size limit.
    #[error("command of {bytes} bytes is larger than {max}")]
    TooLarge { bytes: usize, max: usize },
    /// The command was proposed, and may or may not be applied.
    #[error("proposed, outcome unknown")]
    Unknown,
}

/// Why a node does not start, or has stopped.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{}", not_in_peers(*.node))]
    NotInPeers { node: NodeId },
    #[error("a node that joins a group has no list of initial voters")]
    JoinWithPeers,
    #[error("a node that joins a group needs an address at which its peers reach it")]
    JoinWithoutAddress,
    #[error(
        "heartbeat {heartbeat:?} < election_min {election_min:?} < election_max {election_max:?} \
         must hold"
    )]
    Timing { heartbeat: Duration, election_min: Duration, election_max: Duration },
    #[error("segment size {segment_size} is below {needed}, the largest entry with its headers")]
    SegmentTooSmall { segment_size: u64, needed: u64 },
    #[error(
        "limits must be positive and unacked_bytes {unacked_bytes} >= command_bytes {command_bytes}"
    )]
    Limits { unacked_bytes: usize, command_bytes: usize },
    #[error("snapshot_rate {rate} bytes per second is below {min}")]
    SnapshotRate { rate: u64, min: u64 },
    #[error("broker name {name:?} is empty or holds other than visible ASCII characters")]
    BrokerName { name: String },
    #[error("a secret of {bytes} bytes is shorter than {min}")]
    ShortSecret { bytes: usize, min: usize },
    #[error("{action} {path}")]
    Io { action: &'static str, path: PathBuf, source: io::Error },
    /// The port is in use, or the address is not local.
    #[error("listen on {addr}{}", port_hint(.source))]
    Listen { addr: String, source: io::Error },
    /// The data directory or a peer shows that this node must not participate.
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error("replicated log")]
    Log(#[from] commitlog::Error),
    /// The stored state is corrupt. Once it is moved away, the next start fetches the state of
    /// another replica.
    #[error("the state is corrupt")]
    StateDamaged { source: ApplyError },
    /// The log is corrupt, and no peer could repair it.
    #[error("the log is corrupt and was not repaired: {last}")]
    Unrepaired { source: commitlog::Error, last: String },
    /// The state is newer than the log: a power cut lost the end of an asynchronously flushed log,
    /// including bodies that the state refers to.
    #[error(
        "the state machine has applied {applied:?}, but the log ends at {last:?}: its end was \
         lost, and this replica must be replaced"
    )]
    LogBehindState { applied: Option<LogId>, last: Option<LogId> },
    /// Both the state and its snapshot were lost.
    #[error(
        "the state machine has applied {applied:?}, but the log begins behind {purged:?} and there \
         is no snapshot: this replica must be replaced"
    )]
    StateBehindLog { applied: Option<LogId>, purged: Option<LogIndex> },
    /// A snapshot was being installed when the node stopped, and cannot be finished.
    #[error("finish the snapshot in {path}")]
    Snapshot { path: PathBuf, source: Box<crate::snapshot::Error> },
    #[error("the vote in the log's hard state cannot be read")]
    Vote,
    #[error(transparent)]
    Apply(#[from] ApplyError),
    /// An essential background task panicked.
    #[error("a task has ended: {reason}")]
    Task { reason: String },
    /// Raft stopped unexpectedly; `reason` is its error message.
    #[error("consensus stopped: {reason}")]
    Consensus { reason: String },
}

fn not_in_peers(node: NodeId) -> String {
    match node {
        NodeId::UNASSIGNED => "cannot tell which entry of raft_peers is this node: set node_id, \
             or set raft_advertise to that entry's address"
            .to_owned(),
        node => format!("node {node} is not in its own peer list"),
    }
}

/// A hint for a port that is in use: the Raft port is in the range of Linux's ephemeral ports.
fn port_hint(source: &io::Error) -> &'static str {
    if source.kind() == io::ErrorKind::AddrInUse {
        ": another process listens there, or an outgoing connection has the port, which \
         net.ipv4.ip_local_reserved_ports prevents"
    } else {
        ""
    }
}

/// Why a node must not participate in a group.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("{path} belongs to broker {found}, not to {expected}")]
    OtherBroker { path: PathBuf, found: String, expected: String },
    #[error("{path} belongs to node {found}, not to node {expected}")]
    OtherNode { path: PathBuf, found: NodeId, expected: NodeId },
    #[error(
        "{path} is corrupt, and so is its copy: {reason}; remove this node from the group, and \
         let it join under a new id with an empty data directory"
    )]
    DamagedIdentity { path: PathBuf, reason: &'static str },
    #[error(
        "{path} has format version {found}, this release reads up to {supported}: start the release \
         that wrote it, or a newer one; nothing was changed"
    )]
    NewerIdentity { path: PathBuf, found: u32, supported: u32 },
    #[error("{path} holds a log without the identity of its group; the directory is incomplete")]
    LogWithoutIdentity { path: PathBuf },
    #[error(
        "the log that was in {path} is gone; a node that lost its data must come back under a new id"
    )]
    LogGone { path: PathBuf },
    #[error("peer {peer} starts with another peer list: {theirs}; ours is {ours}")]
    PeerListsDiffer { peer: NodeId, ours: String, theirs: String },
    #[error(
        "this node's data directory is empty, but peer {peer} knows node {node} as a member of \
         group {group}; a node that lost its data must come back under a new id: set \
         raft.auto_replace, or use --join"
    )]
    Wiped { node: NodeId, peer: NodeId, group: GroupId },
    #[error(
        "peer {peer} already belongs to group {group}, which this node is not a member of; \
         a second group cannot form under the name {broker_name}"
    )]
    SecondGroup { peer: NodeId, group: GroupId, broker_name: String },
    #[error("the data directory belongs to group {ours}, but the peers form group {theirs}")]
    OtherGroup { ours: GroupId, theirs: GroupId },
    #[error("{addr} responds as node {found}, not as node {expected}: check the peer list")]
    WrongAddress { addr: String, expected: NodeId, found: NodeId },
    #[error("{addr} belongs to broker {found}, not to {expected}: check the peer list")]
    WrongBroker { addr: String, expected: String, found: String },
    #[error("peer {peer} at {addr} has another secret, or none; check raft_secret_file")]
    WrongSecret { peer: NodeId, addr: String },
    #[error("{addr} has another secret, or none")]
    WrongSecretToJoin { addr: String },
    #[error("{addr} rejected this node's request to join: {reason}")]
    MustNotJoin { addr: String, reason: String },
    #[error(
        "node {node} was permanently removed from the group; to bring this machine back, delete \
         its data directory and start it with raft.auto_replace, or with --join and a node id \
         that was never used; then add it with mqadmin addLearner"
    )]
    Removed { node: NodeId },
}
