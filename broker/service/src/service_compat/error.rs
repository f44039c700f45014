//! The errors of operations.

use std::{fmt, time::Duration};

use broker_state::released_enum;
use proto::admin::Pending;
use proto::admin::pending::Kind;
use proto::{
    BrokerName, InvalidFilter, InvalidMessage, InvalidName, InvalidRecallHandle,
    InvalidReceiptHandle, InvalidTransactionId, Topic, v2,
};
use raft::ProposeError;

use crate::machine;
use crate::machine::catalog::commands::quotas::QuotaTarget;
use crate::replica::error::Error as Current;
use crate::state_compat::outcome::Rejection;

pub use crate::replica::error::{Bound, ErrorOutcome, LiteError};

#[doc(hidden)]
pub use self::ErrorOutcome as Fate;

released_enum! {
    /// An operation's failure.
    Error = Current {
        Name(value: InvalidName),
        Message(value: InvalidMessage),
        Filter(value: InvalidFilter),
        Handle(value: InvalidReceiptHandle),
        ForeignHandle(value: &'static str),
        StaleHandle,
        TransactionId(value: InvalidTransactionId),
        ForeignTransaction(value: &'static str),
        RecallHandle(value: InvalidRecallHandle),
        ForeignRecallHandle(value: &'static str),
        AlreadyDelivered,
        NothingToRecall,
        NoClientId,
        TopicNotFound(value: Topic),
        NotWritable(value: Topic),
        NotReadable(value: Topic),
        MixedMessageGroups,
        PlacedElsewhere(value: BrokerName),
        ClosedHere,
        Level { needed: u32, level: u32 },
        Unsupported(value: &'static str),
        InvisibleTooSmall { asked: Duration, min: Duration },
        InvisibleTooLarge { asked: Duration, max: Duration },
        NoTimeToPoll { left: Duration, min: Duration },
        TooManyEntries { found: usize, max: usize },
        TooLarge { bytes: usize, max: usize },
        Lite(value: LiteError),
        Rejected(value: Rejection),
        BadSetting { field: &'static str, why: &'static str },
        LiveSetting { why: String },
        IllegalOffset(value: i64),
        NoOffset,
        Overloaded(value: Bound),
        QuotaExceeded(value: QuotaTarget),
        NotLeader { leader: Option<String> },
        Stopped,
        Unknown,
        Store { reason: String },
        Unreadable { position: u64, len: u32, reason: String },
    }
    newer {
        Current::BroadcastDisabled(_) => Self::Rejected(Rejection::GroupDisabled),
        Current::LogicalQueueElsewhere(queue) | Current::QueueBeingAdded(queue) => Self::NotWritable(queue.topic),
        Current::Placement(_) => Self::ClosedHere,
        Current::NoDedupKey { .. } => Self::BadSetting { field: "message", why: "has no dedup key" },
        Current::KeyConflict { .. } => Self::BadSetting { field: "message", why: "has a known key and another body" },
        Current::NotDrained(pending) => Self::Rejected(not_drained(&pending)),
        error @ (Current::Tier(_) | Current::NotCached(_)) => Self::Store { reason: error.to_string() },
    }
}

macro_rules! from {
    ($($type:ty),*) => {$(
        impl From<$type> for Error {
            fn from(error: $type) -> Self {
                Current::from(error).into()
            }
        }
    )*};
}

from! {
    InvalidName, InvalidMessage, InvalidFilter, InvalidReceiptHandle, InvalidTransactionId,
    InvalidRecallHandle, LiteError, ProposeError
}

impl From<Rejection> for Error {
    fn from(rejection: Rejection) -> Self {
        Current::from(machine::Rejection::from(rejection)).into()
    }
}

fn not_drained(pending: &[Pending]) -> Rejection {
    let most = |kinds: &[Kind]| {
        let of_kind = pending.iter().filter(|pending| kinds.contains(&pending.kind()));
        of_kind.map(|pending| pending.count).max().unwrap_or(0)
    };
    Rejection::TopicNotDrained {
        messages: most(&[Kind::Unconsumed, Kind::Unpulled]),
        delayed: most(&[Kind::Delayed]),
        half: most(&[Kind::Half]),
    }
}

impl Error {
    fn to_current(&self) -> Current {
        self.clone().into()
    }

    /// The outcome that this error implies.
    pub fn outcome(&self) -> ErrorOutcome {
        self.to_current().outcome()
    }

    #[doc(hidden)]
    pub fn fate(&self) -> ErrorOutcome {
        self.outcome()
    }

    /// The error for an unsupported message type.
    pub fn unsupported_type(kind: v2::MessageType) -> Error {
        Error::Unsupported(match kind {
            v2::MessageType::Fifo => "sending FIFO messages",
            v2::MessageType::Delay => "sending delayed messages",
            v2::MessageType::Transaction => "sending transactional messages",
            v2::MessageType::Lite => "sending to lite topics",
            v2::MessageType::Priority => "sending messages with a priority",
            v2::MessageType::Normal | v2::MessageType::Unspecified => "this type of message",
        })
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_current().fmt(f)
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Handle(source) => Some(source),
            Self::RecallHandle(source) => Some(source),
            _ => None,
        }
    }
}
