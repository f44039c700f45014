//! Maps errors to RocketMQ status codes. No other module of this crate names a code.
#![deny(clippy::wildcard_enum_match_arm)]

use gateway_core::LeaderError;
use proto::ErrorChain;
use proto::v2::{self, Code};
use proto::{InvalidMessage, NameKind};
use tracing::error;

use crate::machine::{LiteRejection, Rejection};
use crate::operations::offsets::Doubt;
use crate::operations::pull::scan;
use crate::replica::{Error, ErrorOutcome, LiteError};

/// The status for the client. Returns `Err` for errors that the gateway handles, by trying another
/// node or reporting an unknown outcome.
pub(crate) fn for_client(error: &Error) -> Result<v2::Status, LeaderError> {
    if let Error::NotLeader { leader } = error {
        return Err(LeaderError::NotLeader { leader: leader.clone() });
    }
    if matches!(error, Error::Stopped | Error::PlacedElsewhere(_) | Error::ClosedHere) {
        return Err(LeaderError::NotDone);
    }
    if *error == Error::Unknown {
        return Err(LeaderError::Unknown);
    }
    Ok(of(error))
}

/// Like [`for_client`], but with a status for every error.
pub fn of(error: &Error) -> v2::Status {
    v2::Status { code: code(error).into(), message: error.to_string() }
}

/// Converts the error of a lookup to a [`LeaderError`]. A lookup is not expected to be rejected.
pub(crate) fn leader_error(error: &Error) -> LeaderError {
    match for_client(error) {
        Err(leader_error) => leader_error,
        Ok(_) => match error.outcome() {
            ErrorOutcome::NotDone => LeaderError::NotDone,
            ErrorOutcome::Rejected | ErrorOutcome::Unknown => {
                error!(error = %ErrorChain(&error), "query failed");
                LeaderError::NotDone
            }
        },
    }
}

/// The success status.
pub fn ok() -> v2::Status {
    v2::Status { code: Code::Ok.into(), message: "OK".to_owned() }
}

/// The success status of one entry. It has no text, because the response's own status has that.
pub(crate) fn entry_ok() -> v2::Status {
    v2::Status { code: Code::Ok.into(), message: String::new() }
}

/// The code that metrics record for an admin query, whose response has none.
pub(crate) fn query_code(has_failed: bool) -> i32 {
    if has_failed { Code::BadRequest.into() } else { Code::Ok.into() }
}

/// The status of a poll that ended without a message.
pub(crate) fn no_new_message() -> v2::Status {
    v2::Status { code: Code::MessageNotFound.into(), message: "no new message".to_owned() }
}

/// The status of a pull from an illegal offset.
pub fn misplaced(why: scan::InvalidPullOffset) -> v2::Status {
    v2::Status { code: Code::IllegalOffset.into(), message: why.to_string() }
}

/// The status of a commit that may be from another history.
pub(crate) fn doubted(why: Doubt) -> v2::Status {
    v2::Status { code: Code::IllegalOffset.into(), message: why.to_string() }
}

/// The overall status of a request: that of its entries if they all have the same code.
pub fn common(entries: &[v2::Status]) -> v2::Status {
    let make_status =
        |code: Code, message: &str| v2::Status { code: code.into(), message: message.into() };
    match entries {
        [] => make_status(Code::InternalServerError, "the request has no entries"),
        [first, rest @ ..] if rest.iter().all(|other| other.code == first.code) => first.clone(),
        _ => make_status(Code::MultipleResults, "multiple results"),
    }
}

fn code(error: &Error) -> Code {
    match error {
        Error::Name(name) => name_code(name.word),
        Error::Message(message) => message_code(message),
        Error::Filter(_) => Code::IllegalFilterExpression,
        Error::Handle(_) | Error::ForeignHandle(_) | Error::StaleHandle => {
            Code::InvalidReceiptHandle
        }
        Error::TransactionId(_) | Error::ForeignTransaction(_) => Code::InvalidTransactionId,
        Error::RecallHandle(_) | Error::ForeignRecallHandle(_) => Code::BadRequest,
        Error::AlreadyDelivered => Code::PreconditionFailed,
        Error::NothingToRecall => Code::MessageNotFound,
        Error::NoClientId => Code::ClientIdRequired,
        Error::TopicNotFound(_) => Code::TopicNotFound,
        Error::NoDedupKey { .. } | Error::KeyConflict { .. } => Code::IllegalMessageKey,
        Error::MixedMessageGroups => Code::IllegalMessageGroup,
        Error::NotWritable(_)
        | Error::NotReadable(_)
        | Error::LaneRefused { .. }
        | Error::BroadcastDisabled(_)
        | Error::LogicalQueueElsewhere(_)
        | Error::QueueBeingAdded(_) => Code::Forbidden,
        Error::NotDrained(_) | Error::NotForgettable { .. } => Code::BadRequest,
        Error::Unsupported(_) => Code::NotImplemented,
        Error::InvisibleTooSmall { .. } | Error::InvisibleTooLarge { .. } => {
            Code::IllegalInvisibleTime
        }
        Error::NoTimeToPoll { .. } => Code::IllegalPollingTime,
        Error::TooManyEntries { .. } | Error::TooLarge { .. } => Code::PayloadTooLarge,
        Error::IllegalOffset(_) => Code::IllegalOffset,
        Error::NoOffset => Code::OffsetNotFound,
        Error::Rejected(rejection) | Error::TransactionLimit { limit: rejection, .. } => {
            rejection_code(*rejection)
        }
        Error::Lite(LiteError::LiteGroup(_)) => Code::IllegalConsumerGroup,
        Error::Lite(LiteError::LiteTopic(_)) => Code::IllegalTopic,
        Error::Lite(LiteError::MixedLiteTopics) => Code::IllegalLiteTopic,
        Error::Lite(LiteError::Attribute(_))
        | Error::BadSetting { .. }
        | Error::TooManyQueuesToScan
        | Error::TierNotSet
        | Error::LiveSetting { .. } => Code::BadRequest,
        Error::Overloaded(_) | Error::NoSpace(_) | Error::QuotaExceeded(_) => Code::TooManyRequests,
        Error::NotLeader { .. }
        | Error::Stopped
        | Error::PlacedElsewhere(_)
        | Error::Placement(_)
        | Error::Level { .. }
        | Error::ClosedHere => Code::HaNotAvailable,
        Error::Unknown
        | Error::Unreadable { .. }
        | Error::Store { .. }
        | Error::Tier(_)
        | Error::NotCached(_) => Code::InternalServerError,
    }
}

fn name_code(word: NameKind) -> Code {
    match word {
        NameKind::Topic => Code::IllegalTopic,
        NameKind::ConsumerGroup => Code::IllegalConsumerGroup,
        NameKind::BrokerName => Code::BadRequest,
        NameKind::ClientId => Code::ClientIdRequired,
        NameKind::MessageGroup => Code::IllegalMessageGroup,
        NameKind::MessageId => Code::IllegalMessageId,
    }
}

fn message_code(message: &InvalidMessage) -> Code {
    match message {
        InvalidMessage::NoMessage
        | InvalidMessage::Undecodable { .. }
        | InvalidMessage::MixedTopics { .. }
        | InvalidMessage::TransactionNotAlone
        | InvalidMessage::NoSystemProperties => Code::MessageCorrupted,
        InvalidMessage::TooManyMessages { .. } | InvalidMessage::RequestTooLarge { .. } => {
            Code::PayloadTooLarge
        }
        InvalidMessage::Topic(_) => Code::IllegalTopic,
        InvalidMessage::BodyEmpty => Code::MessageBodyEmpty,
        InvalidMessage::BodyTooLarge { .. } => Code::MessageBodyTooLarge,
        InvalidMessage::TooManyProperties { .. } | InvalidMessage::PropertiesTooLarge { .. } => {
            Code::MessagePropertiesTooLarge
        }
        InvalidMessage::ReservedKey { .. }
        | InvalidMessage::PropertyKey { .. }
        | InvalidMessage::PropertyValue { .. } => Code::IllegalMessagePropertyKey,
        InvalidMessage::Tag(_) => Code::IllegalMessageTag,
        InvalidMessage::Key(_) => Code::IllegalMessageKey,
        InvalidMessage::MessageGroup(_) => Code::IllegalMessageGroup,
        InvalidMessage::MessageId(_) => Code::IllegalMessageId,
        InvalidMessage::LiteTopic(_) => Code::IllegalLiteTopic,
        InvalidMessage::DeliveryTime { .. } => Code::IllegalDeliveryTime,
        InvalidMessage::TransactionRecovery { .. } => Code::BadRequest,
        InvalidMessage::Type { .. } => Code::MessagePropertyConflictWithType,
    }
}

fn rejection_code(rejection: Rejection) -> Code {
    match rejection {
        Rejection::TopicNotFound => Code::TopicNotFound,
        Rejection::TopicNotWritable
        | Rejection::TopicNotReadable
        | Rejection::GroupDisabled
        | Rejection::LaneClosed
        | Rejection::LaneNotClosed => Code::Forbidden,
        Rejection::GroupNotFound => Code::ConsumerGroupNotFound,
        Rejection::InvalidHandle => Code::InvalidReceiptHandle,
        Rejection::OffsetOutOfRange { .. } | Rejection::OffsetReset { .. } => Code::IllegalOffset,
        Rejection::QueueNotFound { .. }
        | Rejection::StaleVersion { .. }
        | Rejection::TopicOpen
        | Rejection::TopicNotDrained { .. }
        | Rejection::StaleRedrive { .. } => Code::BadRequest,
        Rejection::TooManyQueues { .. }
        | Rejection::TooManyTopics { .. }
        | Rejection::TooManyGroups { .. }
        | Rejection::TooManyQuotas { .. }
        | Rejection::TooManyUsers { .. }
        | Rejection::TooManyLiveSettings { .. } => Code::Forbidden,
        Rejection::TransactionNotFound
        | Rejection::TransactionCommitted
        | Rejection::TransactionRolledBack
        | Rejection::TransactionParked => Code::InvalidTransactionId,
        Rejection::TooManyTransactions { .. } | Rejection::TransactionShare { .. } => {
            Code::TooManyRequests
        }
        // Transient: capacity frees up as timers fire.
        Rejection::TooManyTimers { .. } => Code::TooManyRequests,
        Rejection::TooManyKeys { .. } => Code::TooManyRequests,
        Rejection::KeyConflict { .. } => Code::IllegalMessageKey,
        // Access points send these again.
        Rejection::TopicChanged | Rejection::KeyInTransaction => Code::HaNotAvailable,
        Rejection::Lite(LiteRejection::NotLite) => Code::IllegalTopic,
        Rejection::Lite(LiteRejection::NotBound) => Code::IllegalConsumerGroup,
        Rejection::Lite(LiteRejection::TopicQuota { .. } | LiteRejection::TooManyTopics { .. }) => {
            Code::LiteTopicQuotaExceeded
        }
        Rejection::Lite(
            LiteRejection::ClientQuota { .. }
            | LiteRejection::GroupLimit { .. }
            | LiteRejection::TooManySubscriptions { .. },
        ) => Code::LiteSubscriptionQuotaExceeded,
        // The leader built the command, so this is not a client error.
        Rejection::BadPick | Rejection::NeedsMessage => Code::InternalServerError,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proto::InvalidRecallHandle;

    use super::*;
    use crate::replica::{Bound, ErrorOutcome};

    fn make_status(error: &Error) -> i32 {
        for_client(error).expect("an answer").code
    }

    #[test]
    fn each_rule_has_its_documented_code() {
        let topic = || "t".parse().expect("a topic");
        let wait = Duration::from_secs(1);
        let cases = [
            (Error::TopicNotFound(topic()), 40402),
            (Error::NotWritable(topic()), 40300),
            (Error::NotReadable(topic()), 40300),
            (Error::NoClientId, 40017),
            (Error::StaleHandle, 40013),
            (Error::RecallHandle(InvalidRecallHandle::Empty), 40000),
            (Error::ForeignRecallHandle("topic"), 40000),
            (Error::AlreadyDelivered, 42800),
            (Error::NothingToRecall, 40401),
            (Error::ForeignHandle("topic"), 40013),
            (Error::InvisibleTooSmall { asked: wait, min: wait }, 40011),
            (Error::InvisibleTooLarge { asked: wait, max: wait }, 40011),
            (Error::IllegalOffset(-1), 40019),
            (Error::NoOffset, 40404),
            (Error::NoTimeToPoll { left: wait, min: wait }, 40018),
            (Error::Filter("||".parse::<proto::TagFilter>().expect_err("no tag")), 40010),
            (Error::Overloaded(Bound::LongPolls), 42900),
            (Error::TooLarge { bytes: 1, max: 0 }, 41300),
            (Error::Unsupported("x"), 50100),
            (Error::Message(InvalidMessage::BodyEmpty), 41302),
            (Error::Message(InvalidMessage::BodyTooLarge { found: 1, max: 0 }), 41301),
            (Error::Message(InvalidMessage::NoMessage), 40016),
            (Error::Message(InvalidMessage::TooManyProperties { found: 1, max: 0 }), 43101),
            (Error::Message(InvalidMessage::ReservedKey { key: "KEYS".into() }), 40007),
            (Error::Message(InvalidMessage::Type { found: v2::MessageType::Fifo }), 40014),
            (Error::Message(InvalidMessage::DeliveryTime { ahead: wait, max: wait }), 40012),
        ];
        for (error, code) in cases {
            assert_eq!(make_status(&error), code, "{error}");
        }
    }

    #[test]
    fn what_the_gateway_can_mend_is_not_told_to_the_client() {
        let leader = Some("h:1".to_owned());
        let elsewhere = Error::NotLeader { leader: leader.clone() };
        assert_eq!(for_client(&elsewhere), Err(LeaderError::NotLeader { leader }));
        assert_eq!(for_client(&Error::Stopped), Err(LeaderError::NotDone));
        assert_eq!(for_client(&Error::Unknown), Err(LeaderError::Unknown));
    }

    #[test]
    fn overload_is_not_done_and_a_lost_proposal_is_unknown() {
        assert_eq!(Error::Overloaded(Bound::Proposals).outcome(), ErrorOutcome::NotDone);
        assert_eq!(Error::Unknown.outcome(), ErrorOutcome::Unknown);
        assert_eq!(Error::StaleHandle.outcome(), ErrorOutcome::Rejected);
    }

    #[test]
    fn a_request_ends_as_its_entries_do() {
        let ok = ok();
        let stale = of(&Error::StaleHandle);
        assert_eq!(common(std::slice::from_ref(&stale)), stale);
        assert_eq!(common(&[ok.clone(), ok.clone()]), ok);
        assert_eq!(common(&[ok, stale]).code, 30000);
        assert_eq!(common(&[]).code, 50001);
    }

    #[test]
    fn the_texts_that_test_suites_look_for_are_there() {
        let wait = Duration::from_secs(1);
        let small = of(&Error::InvisibleTooSmall { asked: wait, min: wait });
        assert!(small.message.contains("the invisibleTime is too small"));
        let large = of(&Error::InvisibleTooLarge { asked: wait, max: wait });
        assert!(large.message.contains("the invisibleTime is too large"));
        assert!(of(&Error::StaleHandle).message.contains("INVALID_RECEIPT_HANDLE"));
    }
}
