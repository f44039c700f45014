//! The operations that a client invokes.

use serde::{Deserialize, Serialize};

use crate::accounting::Message;

/// A queue of a topic, as an index into [`crate::history::Plan::keys`].
pub type Key = u32;

/// The outcome of a transaction, or a producer's response to a transaction check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Resolution {
    Commit,
    Rollback,
    /// Only in a response to a check.
    Undecided,
}

/// A membership change of a consumer group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    Join,
    Leave,
    /// Stops without deregistering: its leases expire, and its queues must be reassigned.
    Crash,
}

/// The way in which a user's permission is revoked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Revocation {
    DeleteUser,
    DisableUser,
    DeletePolicies,
    ChangeSecret,
}

/// One request. Clients never retry implicitly: a retry is a separate operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "f", content = "value", rename_all = "snake_case")]
pub enum Call {
    /// Sends one message, or a batch that must be stored atomically.
    Send {
        key: Key,
        ids: Vec<Message>,
        /// Messages of one message group are delivered in order.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        message_group: Option<String>,
        /// The earliest delivery time by the wall clock, in ms since the epoch.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        deliver_at: Option<u64>,
    },
    /// Recalls a delayed message.
    Recall { id: Message },
    /// Reads a queue by offset, without leasing. Without `from`, the reader continues after its
    /// previous poll.
    Poll {
        key: Key,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        from: Option<u64>,
        /// The consumer group on whose behalf it reads, if any.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        group: Option<String>,
    },
    /// Reads the offset of the queue's next message.
    MaxOffset { key: Key },
    /// Reads the lowest retained offset.
    MinOffset { key: Key },
    /// Looks one message up by its id or its key.
    Lookup { key: Key, id: Message },
    /// Receives up to a batch of messages, which are then invisible to the group for
    /// `invisible_ms`.
    Receive {
        group: String,
        key: Key,
        invisible_ms: u64,
        /// How long the server may wait for a message.
        wait_ms: u64,
        /// Identifies a receive of a FIFO group, so that its retry gets the same messages.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        attempt_id: Option<String>,
    },
    /// Acknowledges a delivery.
    Ack { group: String, id: Message, handle: u64 },
    /// Changes a delivery's invisible duration; 0 releases the message at once.
    ChangeInvisible { group: String, id: Message, handle: u64, invisible_ms: u64 },
    /// Reads the dead-letter queue of a group to its end.
    DeadLetters { group: String },
    /// Sets the consumer offset.
    Commit { group: String, key: Key, offset: u64 },
    /// Reads the consumer offset.
    Query { group: String, key: Key },
    /// Reads the offset at which a restarted consumer resumes.
    Resume { group: String, key: Key },
    /// Stores a half message: a transfer of `amount` between two accounts.
    Prepare { tx: Message, key: Key, from: u32, to: u32, amount: u64 },
    /// Records the outcome in the producer's local ledger; no request is sent.
    Decide { tx: Message, resolution: Resolution },
    /// Commits or rolls back a transaction.
    End { tx: Message, resolution: Resolution },
    /// A transaction check by the cluster; the completion holds the producer's response.
    Check { tx: Message },
    /// Lists the transactions that the cluster has stopped checking.
    Parked {},
    /// Changes a group's membership.
    Member { group: String, member: String, change: Change },
    /// Reads a member's queue assignment.
    Assignment { group: String, member: String },
    /// Adds the queues with ids `from..to` to the topic of `key`.
    Extend { key: Key, from: u32, to: u32 },
    /// Writes a metadata register.
    Write { register: String, value: u64 },
    /// Writes the register if it has the expected value.
    Cas { register: String, expected: u64, value: u64 },
    /// Reads the register.
    Read { register: String },
    /// Adds an element, such as a topic, to a set.
    Add { set: String, element: u64 },
    /// Removes an element from the set. It is never added again.
    Remove { set: String, element: u64 },
    /// Lists the set.
    List { set: String },
    /// Queries the leader of a topic's queues.
    Route { topic: String },
    /// Creates or replaces a user, with permission to send.
    Grant { user: String },
    /// Revokes that permission.
    Revoke { user: String, by: Revocation },
    /// A request as that user: a route query, or else a send that no checker tracks.
    Probe { user: String, route: bool },
}

impl Call {
    /// The operation's name: the `f` of its line.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Send { .. } => "send",
            Self::Recall { .. } => "recall",
            Self::Poll { .. } => "poll",
            Self::MaxOffset { .. } => "max_offset",
            Self::MinOffset { .. } => "min_offset",
            Self::Lookup { .. } => "lookup",
            Self::Receive { .. } => "receive",
            Self::Ack { .. } => "ack",
            Self::ChangeInvisible { .. } => "change_invisible",
            Self::DeadLetters { .. } => "dead_letters",
            Self::Commit { .. } => "commit",
            Self::Query { .. } => "query",
            Self::Resume { .. } => "resume",
            Self::Prepare { .. } => "prepare",
            Self::Decide { .. } => "decide",
            Self::End { .. } => "end",
            Self::Check { .. } => "check",
            Self::Parked {} => "parked",
            Self::Member { .. } => "member",
            Self::Assignment { .. } => "assignment",
            Self::Extend { .. } => "extend",
            Self::Write { .. } => "write",
            Self::Cas { .. } => "cas",
            Self::Read { .. } => "read",
            Self::Add { .. } => "add",
            Self::Remove { .. } => "remove",
            Self::List { .. } => "list",
            Self::Route { .. } => "route",
            Self::Grant { .. } => "grant",
            Self::Revoke { .. } => "revoke",
            Self::Probe { .. } => "probe",
        }
    }

    /// Whether the operation has no side effects, so that any error is definite.
    #[must_use]
    pub fn is_read(&self) -> bool {
        match self {
            Self::Poll { .. }
            | Self::MaxOffset { .. }
            | Self::MinOffset { .. }
            | Self::Lookup { .. }
            | Self::DeadLetters { .. }
            | Self::Query { .. }
            | Self::Resume { .. }
            | Self::Parked {}
            | Self::Assignment { .. }
            | Self::Read { .. }
            | Self::List { .. }
            | Self::Probe { .. } | Self::Route { .. } => true,
            Self::Send { .. }
            | Self::Recall { .. }
            // Messages in a lost response stay invisible for a while.
            | Self::Receive { .. }
            | Self::Ack { .. }
            | Self::ChangeInvisible { .. }
            | Self::Commit { .. }
            | Self::Prepare { .. }
            | Self::Decide { .. }
            | Self::End { .. }
            | Self::Check { .. }
            | Self::Member { .. }
            | Self::Extend { .. }
            | Self::Write { .. }
            | Self::Cas { .. }
            | Self::Add { .. }
            | Self::Remove { .. } | Self::Grant { .. } | Self::Revoke { .. } => false,
        }
    }

    /// The queue that the operation targets, if any.
    #[must_use]
    pub fn key(&self) -> Option<Key> {
        match self {
            Self::Send { key, .. }
            | Self::Poll { key, .. }
            | Self::MaxOffset { key }
            | Self::MinOffset { key }
            | Self::Lookup { key, .. }
            | Self::Receive { key, .. }
            | Self::Commit { key, .. }
            | Self::Query { key, .. }
            | Self::Resume { key, .. }
            | Self::Prepare { key, .. }
            | Self::Extend { key, .. } => Some(*key),
            Self::Recall { .. }
            | Self::Ack { .. }
            | Self::ChangeInvisible { .. }
            | Self::DeadLetters { .. }
            | Self::Decide { .. }
            | Self::End { .. }
            | Self::Check { .. }
            | Self::Parked {}
            | Self::Member { .. }
            | Self::Assignment { .. }
            | Self::Write { .. }
            | Self::Cas { .. }
            | Self::Read { .. }
            | Self::Add { .. }
            | Self::Remove { .. }
            | Self::List { .. }
            | Self::Route { .. }
            | Self::Grant { .. }
            | Self::Revoke { .. }
            | Self::Probe { .. } => None,
        }
    }
}
