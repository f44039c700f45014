//! The outcomes of applied commands, and the effects that the leader reacts to.

use commitlog::position::{LogIndex, LogOffset};
use proto::{ClientId, ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic, lite::LiteTopic};

use super::trace;

/// The result of applying a command, equal on all replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// Result of `PutTopic`.
    TopicPut {
        /// The topic is new.
        created: bool,
        /// The current version.
        version: u64,
    },
    /// Result of `Append`: one item per message, in order.
    Appended {
        /// Log time of the entry that contains the command.
        stamp: Timestamp,
        messages: Vec<AppendResult>,
    },
    /// Result of `Pop`: the granted messages by pick, redeliveries first, then by ascending offset.
    Popped { granted: Vec<Granted> },
    /// Result of `Ack`: one item per handle, in order.
    Acked(Vec<AckOutcome>),
    /// Result of `ChangeInvisible`.
    InvisibleChanged { due: Timestamp },
    /// Result of `Renew`.
    Renewed {
        /// Deliveries that were extended.
        count: u32,
    },
    /// Result of `Release`.
    Released {
        /// Deliveries that were released.
        count: u32,
    },
    /// Result of `Mark`.
    Marked {
        /// Index of the entry that contains the command.
        index: LogIndex,
    },
    /// Result of `Requeue`.
    GivenBack {
        /// Deliveries that were requeued.
        count: u32,
    },
    /// Result of `AppendDelayed`: one item per message, in order.
    Delayed {
        /// Log time of the entry that contains the command.
        stamp: Timestamp,
        messages: Vec<ScheduleResult>,
    },
    /// Result of `Fire`.
    Fired {
        /// Log time of the entry that contains the command, at which the messages became visible.
        stamp: Timestamp,
        /// When each message was due, in the order in which they entered their queues.
        due: Vec<Timestamp>,
        /// Messages dropped because their topic was deleted.
        dropped: u32,
    },
    /// Result of `Recall`.
    Recalled(RecallOutcome),
    /// Result of `CommitOffset`.
    OffsetCommitted {
        /// The committed offset. Higher than the requested one if the commit was stale.
        offset: QueueOffset,
    },
    /// Result of `ResetOffsets`: one item per queue, in order.
    OffsetsReset { queues: Vec<QueueReset> },
    /// Result of `DeadLetter`: the message was dead-lettered by this or an earlier command, or was
    /// already acknowledged.
    DeadLettered,
    /// Result of `Redrive`.
    Redriven {
        /// Messages that were redriven.
        count: u32,
        /// The offset at which the next redrive starts.
        next: QueueOffset,
    },
    /// Result of `AppendHalf`.
    HalfAppended {
        /// Log time of the entry that contains the command.
        stamp: Timestamp,
        /// Identifies the transaction within the broker group. Never reused.
        transaction: u64,
        /// An earlier attempt of the same send had already appended the message.
        repeated: bool,
    },
    /// Result of `EndTransaction`.
    TransactionEnded {
        /// The transaction had already ended with the same verdict.
        repeated: bool,
    },
    /// Result of an `EndTransaction` that committed a repeat, which was not enqueued.
    CommittedRepeat { is_conflict: bool },
    /// Result of `CheckTransactions`.
    TransactionsChecked {
        /// Checks that were recorded.
        count: u32,
    },
    /// Result of `ParkTransactions`.
    TransactionsParked {
        /// Transactions that were parked.
        count: u32,
    },
    /// Result of `Relocate`.
    Carried {
        /// References that now point to the new position.
        references: u32,
        /// Total size of the messages that those references point to.
        bytes: u64,
    },
    /// Result of `ExpireTransactions`.
    TransactionsExpired {
        /// Transactions that were deleted.
        count: u32,
    },
    /// Result of `SyncLite`.
    LiteSynced {
        /// Exclusive subscriptions that these clients no longer have.
        revoked: Vec<(ClientId, LiteTopic)>,
    },
    /// Result of `KeyedSend`, and of a `PlacedSend` with keys: one item per message, in order.
    Deduplicated(Vec<StoredOnce>),
    /// Result of commands that return no data, such as `PutGroup` and `FollowReset`.
    Done,
    /// Result of any command that was rejected and changed nothing.
    Rejected(Rejection),
}

impl Outcome {
    /// The result for each message of a command that stores messages.
    pub fn into_stored(self) -> Result<Vec<StoredOnce>, Rejection> {
        let queued =
            |place: AppendResult| StoredOnce::new(Location::Queue(place.queue, place.offset));
        let scheduled = |result| match result {
            ScheduleResult::Waits { timer, .. } => StoredOnce::new(Location::Timer(timer)),
            ScheduleResult::Queued(place) => queued(place),
        };

        match self {
            Self::Appended { messages, .. } => Ok(messages.into_iter().map(queued).collect()),
            Self::Delayed { messages, .. } => Ok(messages.into_iter().map(scheduled).collect()),
            Self::HalfAppended { transaction, .. } => {
                Ok(vec![StoredOnce::new(Location::Half(transaction))])
            }
            Self::Deduplicated(results) => Ok(results),
            Self::Rejected(rejection) => Err(rejection),
            other => unreachable!("{other:?} is no outcome of a send"),
        }
    }
}

/// The queue and offset assigned to a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AppendResult {
    pub queue: QueueId,
    pub offset: QueueOffset,
    /// An earlier attempt of the same send had already appended the message, at this queue and
    /// offset.
    pub repeated: bool,
}

/// The result for one message of an `AppendDelayed`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScheduleResult {
    /// The message has a timer.
    Waits {
        timer: TimerId,
        /// An earlier attempt of the same send had stored it. It may have been delivered since.
        repeated: bool,
    },
    /// The message was already due, and entered its queue.
    Queued(AppendResult),
}

/// The result for one message of a topic that stores each key once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredOnce {
    /// Of the first message with its key.
    pub location: Location,
    /// Set if the message is a repeat, and was not stored.
    pub first_message_id: Option<bytes::Bytes>,
    pub is_conflict: bool,
}

impl StoredOnce {
    /// The result for a message that is no repeat.
    pub(crate) fn new(location: Location) -> Self {
        Self { location, first_message_id: None, is_conflict: false }
    }
}

/// What became of the first message with a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Location {
    Queue(QueueId, QueueOffset),
    Timer(TimerId),
    Half(u64),
}

/// The result of a recall.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecallOutcome {
    /// The message was recalled, by this or an earlier command, and will never be delivered.
    Done,
    /// The message had already entered its queue.
    Delivered,
    /// The topic has no timer with this id, or the timer was due so long ago that its record has
    /// expired.
    Unknown,
}

/// One message delivered to the client of a `Pop`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Granted {
    pub queue: QueueId,
    pub offset: QueueOffset,
    /// Position of the `v2.Message` in the log.
    pub position: LogOffset,
    pub len: u32,
    /// 1 for the first delivery.
    pub attempt: u32,
    /// Number of earlier attempts. Equals `attempt` if this delivery does not count as one.
    pub before: u32,
    /// An earlier response to the same call also contained the message, and may have arrived.
    pub repeated: bool,
    /// The delivery time. Differs each time the same delivery is granted.
    pub since: Timestamp,
    /// The delivery id, which is part of the receipt handle.
    pub delivery: u64,
    /// The deadline in log time, from which the message may be redelivered.
    pub due: Timestamp,
}

/// The result of an offset reset in one queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueueReset {
    pub queue: QueueId,
    /// The committed offset before the reset.
    pub from: QueueOffset,
    /// The offset at which the group continues.
    pub to: QueueOffset,
    /// In-flight deliveries that the reset ended.
    pub ended: u32,
}

/// The result of one ack.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AckOutcome {
    /// Consumed, now or by an earlier ack.
    Acked,
    /// The invisible duration has expired, the message has been redelivered, or it was never
    /// delivered.
    InvalidHandle,
}

/// Why a command was rejected. A rejected command changes nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    #[error("no such topic")]
    TopicNotFound,
    #[error("the topic has {queues} queues")]
    QueueNotFound { queues: u32 },
    #[error("the topic does not permit sending")]
    TopicNotWritable,
    #[error("the topic does not permit receiving")]
    TopicNotReadable,
    #[error("the topic is still writable on this broker: close its queues first")]
    TopicOpen,
    #[error(
        "the topic is not drained on this broker: {messages} messages are unconsumed, and there \
         are {delayed} delayed messages and {half} half messages"
    )]
    TopicNotDrained { messages: u64, delayed: u64, half: u64 },
    #[error("version conflict: the current version is {current}")]
    StaleVersion { current: u64 },
    #[error("more than {max} queues in this broker group")]
    TooManyQueues { max: u32 },
    #[error("more than {max} topics in this broker group")]
    TooManyTopics { max: u32 },
    #[error("more than {max} consumer groups in this broker group")]
    TooManyGroups { max: u32 },
    #[error("more than {max} quotas in this broker group")]
    TooManyQuotas { max: u32 },
    #[error("more than {max} settings were changed at run time in this broker group")]
    TooManyLiveSettings { max: u32 },
    #[error("no such consumer group")]
    GroupNotFound,
    #[error("the consumer group may not consume")]
    GroupDisabled,
    #[error("the lane is closed, so it has no offsets in this topic")]
    LaneClosed,
    #[error("the lane's unfinished messages must go to its base; stop its members, or delete it")]
    LaneNotClosed,
    #[error("more than {max} delayed messages in this broker group")]
    TooManyTimers { max: u64 },
    #[error("the receipt handle is not valid any more")]
    InvalidHandle,
    #[error("the queue holds the offsets from {min} to {max}")]
    OffsetOutOfRange { min: QueueOffset, max: QueueOffset },
    #[error("the consumer group was reset to offset {to}: pull from there first")]
    OffsetReset { to: QueueOffset },
    #[error("dead letters up to {next} were already redriven")]
    StaleRedrive { next: QueueOffset },
    #[error("no such transaction, or it ended long ago")]
    TransactionNotFound,
    #[error("the transaction was committed before")]
    TransactionCommitted,
    #[error("the transaction was rolled back before")]
    TransactionRolledBack,
    #[error("the transaction was parked after its last check; an administrator must resolve it")]
    TransactionParked,
    #[error("this broker group has reached its limit of {max} unresolved transactions")]
    TooManyTransactions { max: u32 },
    #[error(
        "the topic has {held} unresolved transactions, and may not have more than are left of this \
         broker group's limit of {max}"
    )]
    TransactionShare { held: u32, max: u32 },
    #[error("the offsets to deliver are not ascending within their range")]
    BadPick,
    /// The command must be proposed again as a `WithMessage`.
    #[error("the message is offloaded, and the command has no copy of it")]
    NeedsMessage,
    #[error("the topic changed while the message was sent; it was not stored")]
    TopicChanged,
    #[error("dedup_max_keys reached: the topic has {max} keys in its window on this broker group")]
    TooManyKeys { max: u64 },
    #[error("the key belongs to a transaction or a send that is not resolved yet")]
    KeyInTransaction,
    #[error("message {position} has a known key and other content")]
    KeyConflict { position: usize },
    #[error("the users of this cluster exceed {max_bytes} bytes")]
    TooManyUsers { max_bytes: usize },
    #[error("{0}")]
    Lite(LiteRejection),
}

impl From<LiteRejection> for Rejection {
    fn from(rejection: LiteRejection) -> Self {
        Self::Lite(rejection)
    }
}

/// A state change that the leader reacts to outside the state machine. Followers ignore it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Messages were appended to a queue.
    Appended { topic: Topic, queue: QueueId },
    /// A delivery to this consumer group expires at `at` unless it is acknowledged.
    Visible { group: ConsumerGroup, topic: Topic, queue: QueueId, at: Timestamp },
    /// A consumer group's offset in a queue was reset.
    Reset { group: ConsumerGroup, topic: Topic, queue: QueueId, at: Timestamp },
    /// A transaction check is due at `at` unless the transaction has ended by then.
    Orphaned { at: Timestamp },
    /// A timer was set for `due`.
    Scheduled { due: Timestamp },
    /// A topic was created, changed or deleted.
    TopicChanged { topic: Topic },
    /// A consumer group was created, changed or deleted.
    GroupChanged { group: ConsumerGroup },
    /// A live setting was changed. Followers handle this too.
    LiveSettingChanged,
    /// A user was changed, or a snapshot replaced all users. Followers handle this too.
    UsersChanged,
    /// A lite topic that this client subscribes to may have messages for it.
    LiteChanged { group: ConsumerGroup, client: ClientId, queue: QueueId },
    /// Something happened to messages that are traced.
    Traced(Box<trace::Event>),
    /// A topic is no longer traced.
    TracingEnded { topic: Topic, at: Timestamp },
}

/// Identifies one timer of a broker group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TimerId {
    /// When the timer fires, in log time. The first field, so that ids sort in firing order.
    pub due: Timestamp,
    /// Unique within the broker group, ascending in send order.
    pub number: u64,
}

/// Why a lite topic command was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum LiteRejection {
    #[error("the topic's message.type is not LITE")]
    NotLite,
    #[error(
        "the consumer group is not bound to this topic: run updateSubGroup -g GROUP --attributes \
         +lite.bind.topic=TOPIC"
    )]
    NotBound,
    #[error("lite.topic.quota reached: the topic has {max} lite topics in this broker group")]
    TopicQuota { max: u32 },
    #[error("this broker group has reached its limit of {max} lite topics")]
    TooManyTopics { max: usize },
    #[error("lite.sub.client.quota exceeded: a client may subscribe to {max} lite topics")]
    ClientQuota { max: u32 },
    #[error("the consumer group has reached its limit of {max} lite subscriptions")]
    GroupLimit { max: usize },
    #[error("this broker group has reached its limit of {max} lite subscriptions")]
    TooManySubscriptions { max: usize },
}
