//! Legacy encoding: parameters and results of the `Raft` service, as metadata.

/// Response of `Hello`: the node's stall score in milliseconds.
pub const STALL_MS: &str = "raftmq-stall-ms";
/// Response of `Hello`, present if the node has stored no entry since it was restored.
pub const NEWLY_RESTORED: &str = "raftmq-newly-restored";
/// Request of `Hello`: an index. Response: the fingerprint of that entry, or of the last applied one
/// if that is earlier.
pub const ENTRY: &str = "raftmq-entry";
/// Request of `TransferLeader`, present if an operator asked for the transfer.
pub const PINNED: &str = "raftmq-pinned";
