//! The released outcomes, rejections and effects of commands.

use std::fmt;

use commitlog::position::LogIndex;
use proto::{ClientId, ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic, lite::LiteTopic};

use crate::machine::{
    AckOutcome, AppendResult, Effect as CurrentEffect, Granted, LiteRejection,
    Outcome as CurrentOutcome, QueueReset, RecallOutcome, Rejection as CurrentRejection,
    ScheduleResult,
};

released_enum! {
    /// The result of applying a command, equal on all replicas.
    Outcome = CurrentOutcome {
        TopicPut { created: bool, version: u64 },
        Appended { stamp: Timestamp, messages: Vec<AppendResult> },
        Popped { granted: Vec<Granted> },
        Acked(value: Vec<AckOutcome>),
        InvisibleChanged { due: Timestamp },
        Renewed { count: u32 },
        Released { count: u32 },
        Marked { index: LogIndex },
        GivenBack { count: u32 },
        Delayed { stamp: Timestamp, messages: Vec<ScheduleResult> },
        Fired { stamp: Timestamp, due: Vec<Timestamp>, dropped: u32 },
        Recalled(value: RecallOutcome),
        OffsetCommitted { offset: QueueOffset },
        OffsetsReset { queues: Vec<QueueReset> },
        DeadLettered,
        Redriven { count: u32, next: QueueOffset },
        HalfAppended { stamp: Timestamp, transaction: u64, repeated: bool },
        TransactionEnded { repeated: bool },
        TransactionsChecked { count: u32 },
        TransactionsParked { count: u32 },
        Carried { references: u32, bytes: u64 },
        TransactionsExpired { count: u32 },
        LiteSynced { revoked: Vec<(ClientId, LiteTopic)> },
        Done,
        Rejected(value: Rejection),
    }
    newer {
        CurrentOutcome::Deduplicated(_) => Self::Done,
        CurrentOutcome::CommittedRepeat { .. } => Self::TransactionEnded { repeated: false },
    }
}

released_enum! {
    /// Why a command was rejected. A rejected command changes nothing.
    #[derive(Copy)]
    Rejection = CurrentRejection {
        TopicNotFound,
        QueueNotFound { queues: u32 },
        TopicNotWritable,
        TopicNotReadable,
        TopicOpen,
        TopicNotDrained { messages: u64, delayed: u64, half: u64 },
        StaleVersion { current: u64 },
        TooManyQueues { max: u32 },
        TooManyTopics { max: u32 },
        TooManyGroups { max: u32 },
        TooManyQuotas { max: u32 },
        TooManyLiveSettings { max: u32 },
        GroupNotFound,
        GroupDisabled,
        TooManyTimers { max: u64 },
        InvalidHandle,
        OffsetOutOfRange { min: QueueOffset, max: QueueOffset },
        OffsetReset { to: QueueOffset },
        StaleRedrive { next: QueueOffset },
        TransactionNotFound,
        TransactionCommitted,
        TransactionRolledBack,
        TransactionParked,
        TooManyTransactions { max: u32 },
        BadPick,
        TooManyUsers { max_bytes: usize },
        Lite(value: LiteRejection),
    }
    newer {
        CurrentRejection::NeedsMessage => Self::BadPick,
        CurrentRejection::TopicChanged
        | CurrentRejection::TooManyKeys { .. }
        | CurrentRejection::KeyConflict { .. }
        | CurrentRejection::KeyInTransaction => Self::TopicNotWritable,
    }
}

released_enum! {
    /// A state change that the leader reacts to outside the state machine.
    Effect = CurrentEffect {
        Appended { topic: Topic, queue: QueueId },
        Visible { group: ConsumerGroup, topic: Topic, queue: QueueId, at: Timestamp },
        Reset { group: ConsumerGroup, topic: Topic, queue: QueueId, at: Timestamp },
        Orphaned { at: Timestamp },
        Scheduled { due: Timestamp },
        TopicChanged { topic: Topic },
        GroupChanged { group: ConsumerGroup },
        LiveSettingChanged,
        UsersChanged,
        LiteChanged { group: ConsumerGroup, client: ClientId, queue: QueueId },
    }
    newer {
        CurrentEffect::Traced(event) => Self::TopicChanged { topic: event.topic },
        CurrentEffect::TracingEnded { topic, .. } => Self::TopicChanged { topic },
    }
}

impl From<LiteRejection> for Rejection {
    fn from(rejection: LiteRejection) -> Self {
        Self::Lite(rejection)
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        CurrentRejection::from(*self).fmt(f)
    }
}

impl std::error::Error for Rejection {}
