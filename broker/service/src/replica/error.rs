//! Errors of broker operations, and the outcome that each implies.

use std::sync::Arc;
use std::time::Duration;

use proto::admin::{Pending, error::Cause};
use proto::{
    BrokerName, ConsumerGroup, InvalidFilter, InvalidMessage, InvalidName, InvalidRecallHandle,
    InvalidReceiptHandle, InvalidTransactionId, Topic,
};
use raft::{LogOffset, ProposeError};

use crate::machine::queues::EntryKey;
use crate::machine::{QuotaTarget, Rejection};
use crate::store;
use crate::tier::TierError;

/// The outcome of a failed operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ErrorOutcome {
    /// Not applied. The same request would fail again.
    Rejected,
    /// Not applied. The request can be retried.
    NotDone,
    /// Proposed, and may or may not be applied.
    Unknown,
}

/// An operation's failure.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum Error {
    /// An invalid name.
    #[error(transparent)]
    Name(#[from] InvalidName),
    /// An invalid message.
    #[error(transparent)]
    Message(#[from] InvalidMessage),
    /// A filter that does not parse.
    #[error(transparent)]
    Filter(#[from] InvalidFilter),
    /// A malformed receipt handle.
    #[error("INVALID_RECEIPT_HANDLE: {0}")]
    Handle(#[from] InvalidReceiptHandle),
    /// A handle of another group, topic or broker.
    #[error("INVALID_RECEIPT_HANDLE: the receipt handle is for another {0}")]
    ForeignHandle(&'static str),
    /// The delivery has ended: its invisible duration expired, or the message was acknowledged.
    #[error("INVALID_RECEIPT_HANDLE: the delivery has ended")]
    StaleHandle,
    /// A malformed transaction id.
    #[error(transparent)]
    TransactionId(#[from] InvalidTransactionId),
    /// A transaction of another topic or broker.
    #[error("the transaction belongs to another {0}")]
    ForeignTransaction(&'static str),
    /// A malformed recall handle.
    #[error("recall handle is invalid: {0}")]
    RecallHandle(#[from] InvalidRecallHandle),
    /// A recall handle of another broker or topic.
    #[error("recall handle is invalid: it is for another {0}")]
    ForeignRecallHandle(&'static str),
    /// The message to recall has already entered its queue.
    #[error("the message was delivered already")]
    AlreadyDelivered,
    /// The delayed message does not exist, or was due so long ago that its record is gone.
    #[error("there is no such delayed message")]
    NothingToRecall,
    /// The request has no client id.
    #[error("client id cannot be empty")]
    NoClientId,
    /// The topic does not exist.
    #[error("topic {} does not exist{}", .0, .0.namespace_hint())]
    TopicNotFound(Topic),
    /// The topic does not permit sending.
    #[error("no writable queue: topic {0} does not permit sending")]
    NotWritable(Topic),
    /// The topic does not permit receiving.
    #[error("no readable queue: topic {0} does not permit receiving")]
    NotReadable(Topic),
    /// A member of a lane asks for messages that the lane cannot take.
    #[error("lane {lane} gets no messages: {why}")]
    LaneRefused { lane: ConsumerGroup, why: String },
    /// Messages of several message groups in one request.
    #[error("the messages of one request must be of one message group")]
    MixedMessageGroups,
    /// The message group's queue is in another broker group: the topic's placement is changing.
    #[error("the queue of the message group is on {0}")]
    PlacedElsewhere(BrokerName),
    /// The topic or the chosen queue no longer accepts messages in this broker group; another queue
    /// or group does.
    #[error("not writable in this broker group")]
    ClosedHere,
    /// The command needs a feature level that not all replicas support yet.
    #[error(
        "this needs feature level {needed}, and the group stays at {level} until all its replicas \
         run the newer release"
    )]
    Level {
        /// The command's feature level.
        needed: u32,
        /// The group's feature level.
        level: u32,
    },
    /// A feature that this version does not support.
    #[error("{0} is not available in this version")]
    Unsupported(&'static str),
    /// The invisible duration is below the minimum.
    #[error("the invisibleTime is too small: {asked:?} is less than {min:?}")]
    InvisibleTooSmall {
        /// The requested duration.
        asked: Duration,
        /// The limit.
        min: Duration,
    },
    /// The invisible duration is above the maximum.
    #[error("the invisibleTime is too large: {asked:?} is more than {max:?}")]
    InvisibleTooLarge {
        /// The requested duration.
        asked: Duration,
        /// The limit.
        max: Duration,
    },
    /// A receive call whose deadline leaves no time to wait.
    #[error("the deadline leaves {left:?} for polling, less than {min:?}")]
    NoTimeToPoll {
        /// Time left until the deadline.
        left: Duration,
        /// The limit.
        min: Duration,
    },
    /// The request has too many entries.
    #[error("the request holds {found} entries, over the limit of {max}")]
    TooManyEntries {
        /// Number of entries in the request.
        found: usize,
        /// The limit.
        max: usize,
    },
    /// The command exceeds the size limit.
    #[error("the request becomes {bytes} bytes in the log, over the limit of {max}")]
    TooLarge {
        /// Size of the command.
        bytes: usize,
        /// The limit.
        max: usize,
    },
    /// A request that does not fit lite topics, or an invalid attribute.
    #[error(transparent)]
    Lite(#[from] LiteError),
    /// The state machine rejected the command.
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// An invalid setting or request field.
    #[error("{field}: {why}")]
    BadSetting {
        /// Its identifier.
        field: &'static str,
        /// A description of the problem.
        why: &'static str,
    },
    /// A scan names no queue, and its topic has too many.
    #[error("queue: is required for a topic with more than 4,096 queues or lite topics")]
    TooManyQueuesToScan,
    #[error("tier.url is not set on the leader")]
    TierNotSet,
    /// An invalid change of a setting at run time.
    #[error("{why}")]
    LiveSetting {
        /// The problem and its remedy.
        why: String,
    },
    /// An offset outside the valid range.
    #[error("{0} is not an offset")]
    IllegalOffset(i64),
    /// The group has no offset in the queue.
    #[error("the consumer group has committed no offset in this queue")]
    NoOffset,
    /// A limit is reached; nothing was proposed.
    #[error("too many requests: {0}")]
    Overloaded(Bound),
    /// A size limit or the disk has no room for a send; nothing was proposed.
    #[error("too many requests: no space: {0}")]
    NoSpace(Arc<str>),
    /// A quota is exhausted; nothing was proposed.
    #[error("too many requests: the quota of {0} is exceeded")]
    QuotaExceeded(QuotaTarget),
    /// This node is not the leader. There may be none.
    #[error("this node is not the leader")]
    NotLeader {
        /// Client address of the leader, if known.
        leader: Option<String>,
    },
    /// The node is stopping.
    #[error("this node is stopping")]
    Stopped,
    /// The command was proposed, and its outcome is unknown.
    #[error("proposed, outcome unknown")]
    Unknown,
    /// The state store failed. The node is about to stop.
    #[error("read the state: {reason}")]
    Store {
        /// The underlying error.
        reason: String,
    },
    /// A read from the log failed.
    #[error("read {len} bytes at {position} of the log: {reason}")]
    Unreadable {
        /// Log offset.
        position: u64,
        /// Bytes requested.
        len: u32,
        /// The underlying error.
        reason: String,
    },
    #[error("consumer group {group} cannot forget topic {topic}: {why}")]
    NotForgettable { group: ConsumerGroup, topic: Topic, why: String },
    /// Removing the topic would lose this pending work.
    #[error("the topic is not drained on this broker: {}", listed(.0))]
    NotDrained(Vec<Pending>),
    #[error("consumer group {0} may not broadcast: its consumeBroadcastEnable is false")]
    BroadcastDisabled(ConsumerGroup),
    #[error("queue {} of the static topic {} is on another broker", .0.id, .0.topic)]
    LogicalQueueElsewhere(proto::Queue),
    #[error("queue {} of topic {} is being added: send to another queue, or try again", .0.id, .0.topic)]
    QueueBeingAdded(proto::Queue),
    #[error("tiered storage: {0}")]
    Tier(#[from] TierError),
    /// The read needs the block of this offloaded message; see `View::fetching`.
    #[error("tiered storage: offset {} of queue {} is not fetched yet", .0.2, .0.1)]
    NotCached(EntryKey),
    #[error(transparent)]
    Placement(#[from] PlacementError),
    #[error("topic {topic} deduplicates by {key}, which the message does not have")]
    NoDedupKey { topic: Topic, key: String },
    #[error(
        "message {message_id} was not stored: topic {topic} knows its key with other content. Give \
         each event a key of its own, or set dedup_refuse_conflicts to false to drop such messages"
    )]
    KeyConflict { topic: Topic, message_id: String },
    #[error(
        "the half message for topic {topic} was not stored: {limit}. List them with `mqadmin \
         txList`, and decide them with `mqadmin txResolve`; a producer that responds to transaction \
         checks decides those that are not parked"
    )]
    TransactionLimit { topic: Topic, limit: Rejection },
}

/// Why this broker group cannot take a send now. An access point sends it again, to its owner.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PlacementError {
    #[error("the message belongs to another broker group; it was not stored")]
    Elsewhere,
    #[error("the topic's new placement has not reached all its broker groups; nothing was stored")]
    Unconfirmed,
    /// A round of classic sends waits for nothing.
    #[error("the key was not looked for at its previous owner; the message was not stored")]
    Unchecked,
    #[error(
        "broker group {host} may have the key, and was not reached ({why}); nothing was stored"
    )]
    Unreachable { host: BrokerName, why: String },
}

fn listed(pending: &[Pending]) -> String {
    /// A topic may have thousands of consumer groups.
    const MAX_LISTED: usize = 20;
    let mut texts: Vec<_> = pending.iter().take(MAX_LISTED).map(Pending::to_string).collect();
    if pending.len() > MAX_LISTED {
        texts.push(format!("and {} more", pending.len() - MAX_LISTED));
    }
    texts.join("; ")
}

/// A request that does not fit lite topics, or an invalid attribute.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LiteError {
    /// Another kind of consumer, or another topic, for a consumer group with `lite.bind.topic`.
    #[error(
        "the consumer group has lite.bind.topic={0}: it takes only lite consumers of that topic"
    )]
    LiteGroup(Topic),
    /// A client without lite topic support used a LITE topic.
    #[error(
        "topic {0} has message.type=LITE: it takes only lite producers and consumers, over gRPC"
    )]
    LiteTopic(Topic),
    /// Messages of several lite topics in one request.
    #[error("the messages of one request must be of one lite topic")]
    MixedLiteTopics,
    /// An invalid attribute of a topic or consumer group.
    #[error(transparent)]
    Attribute(#[from] proto::lite::InvalidAttribute),
}

/// The limit that was reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Bound {
    /// Commands accepted and not yet applied.
    #[error("the log's proposal queue is full")]
    Proposals,
    /// The leader's disk, or a disk that the quorum needs.
    #[error("the disk of the leader is full, or that of a replica which the quorum needs")]
    Disk,
    /// Bytes of sends in progress.
    #[error("limits.send_bytes reached")]
    SendBytes,
    /// Bytes of deliveries in progress.
    #[error("limits.receive_bytes reached")]
    ReceiveBytes,
    /// Waiting long polls.
    #[error("polling full: limits.long_polls reached")]
    LongPolls,
    /// Responses that consumers have not read yet.
    #[error("too many responses to consumers are in flight")]
    Answers,
}

pub(crate) fn store(error: &store::Error) -> Error {
    Error::Store { reason: error.to_string() }
}

impl Error {
    /// The outcome that this error implies.
    pub(crate) fn outcome(&self) -> ErrorOutcome {
        match self {
            Error::Name(_)
            | Error::Message(_)
            | Error::Filter(_)
            | Error::Handle(_)
            | Error::ForeignHandle(_)
            | Error::StaleHandle
            | Error::TransactionId(_)
            | Error::ForeignTransaction(_)
            | Error::RecallHandle(_)
            | Error::ForeignRecallHandle(_)
            | Error::AlreadyDelivered
            | Error::NothingToRecall
            | Error::NoClientId
            | Error::TopicNotFound(_)
            | Error::NotWritable(_)
            | Error::NotReadable(_)
            | Error::LaneRefused { .. }
            | Error::MixedMessageGroups
            | Error::Unsupported(_)
            | Error::InvisibleTooSmall { .. }
            | Error::InvisibleTooLarge { .. }
            | Error::NoTimeToPoll { .. }
            | Error::TooManyEntries { .. }
            | Error::TooLarge { .. }
            | Error::Rejected(_)
            | Error::Lite(_)
            | Error::IllegalOffset(_)
            | Error::NoOffset
            | Error::NotDrained(_)
            | Error::NotForgettable { .. }
            | Error::BroadcastDisabled(_)
            | Error::LogicalQueueElsewhere(_)
            | Error::QueueBeingAdded(_)
            | Error::NoDedupKey { .. }
            | Error::KeyConflict { .. }
            | Error::TransactionLimit { .. }
            | Error::BadSetting { .. }
            | Error::TooManyQueuesToScan
            | Error::TierNotSet
            | Error::LiveSetting { .. } => ErrorOutcome::Rejected,
            Error::Overloaded(_)
            | Error::NoSpace(_)
            | Error::PlacedElsewhere(_)
            | Error::Placement(_)
            | Error::ClosedHere
            | Error::Level { .. }
            | Error::QuotaExceeded(_)
            | Error::NotLeader { .. }
            | Error::Stopped
            | Error::Tier(_)
            | Error::NotCached(_)
            | Error::Store { .. } => ErrorOutcome::NotDone,
            Error::Unknown | Error::Unreadable { .. } => ErrorOutcome::Unknown,
        }
    }

    /// The cause that tools act on.
    pub(crate) fn cause(&self) -> Cause {
        match self {
            Error::TopicNotFound(_) | Error::Rejected(Rejection::TopicNotFound) => {
                Cause::TopicNotFound
            }
            Error::Rejected(Rejection::GroupNotFound) => Cause::GroupNotFound,
            Error::Rejected(
                Rejection::QueueNotFound { .. } | Rejection::OffsetOutOfRange { .. },
            ) => Cause::OutOfRange,
            Error::Name(_) => Cause::InvalidName,
            Error::Filter(_) => Cause::InvalidFilter,
            Error::Level { .. } => Cause::UpgradeUnfinished,
            Error::NotLeader { .. } | Error::Stopped => Cause::NoLeader,
            Error::Unknown => Cause::NoResponse,
            Error::Overloaded(_)
            | Error::NoSpace(_)
            | Error::QuotaExceeded(_)
            | Error::Rejected(
                Rejection::TooManyQueues { .. }
                | Rejection::TooManyTopics { .. }
                | Rejection::TooManyGroups { .. }
                | Rejection::TooManyQuotas { .. }
                | Rejection::TooManyUsers { .. },
            ) => Cause::LimitReached,
            Error::TooManyQueuesToScan => Cause::TooManyQueuesToScan,
            Error::TierNotSet => Cause::TierNotSet,
            Error::Tier(_) | Error::NotCached(_) => Cause::TieredStorage,
            _ => Cause::Unspecified,
        }
    }

    /// The bytes at a log position cannot be read, or are not a message.
    pub(crate) fn unreadable(position: LogOffset, len: u32, why: &dyn std::fmt::Display) -> Error {
        Error::Unreadable { position: position.0, len, reason: why.to_string() }
    }
}

impl From<ProposeError> for Error {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::NotLeader { leader } => Error::NotLeader {
                leader: leader.map(|member| member.client_addr).filter(|addr| !addr.is_empty()),
            },
            ProposeError::Overloaded => Error::Overloaded(Bound::Proposals),
            ProposeError::DiskFull => Error::Overloaded(Bound::Disk),
            ProposeError::Stopped => Error::Stopped,
            ProposeError::TooLarge { bytes, max } => Error::TooLarge { bytes, max },
            ProposeError::Unknown => Error::Unknown,
        }
    }
}
