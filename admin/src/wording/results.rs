//! Words the counts of a plan, the outcome in a broker group, and the cause of an error.

use proto::admin::{
    MessageCount,
    error::{Cause, Fate},
    message_count::Kind,
    operation,
};

use super::{Text, text};
use crate::PendingMatch;

/// Whether the effects of an operation are messages that no consumer will get.
pub fn is_loss(operation: &operation::Kind) -> bool {
    use operation::Kind::{DeleteGroup, DeleteTopic, ForgetTopic, PurgeMessages, SkipRetries};

    matches!(
        operation,
        DeleteTopic(_) | DeleteGroup(_) | PurgeMessages(_) | ForgetTopic(_) | SkipRetries(_)
    )
}

/// It fits a plan as well as an outcome.
pub fn count(item: &MessageCount) -> Text {
    let MessageCount { topic, group, count, .. } = item;

    match item.kind() {
        Kind::Stored => text("{0} stored messages of {1}", &[count, topic]),
        Kind::UnreadBySlowest => {
            text("{0} messages that the slowest consumer group has not consumed", &[count])
        }
        Kind::Unread if group.is_empty() => {
            text("{0} messages that no consumer group reads", &[count])
        }
        Kind::Unread => {
            text("{0} messages of {1} that {2} has not consumed", &[count, topic, group])
        }
        Kind::Broadcast => {
            text("{0} messages that the broadcasting {1} may not have read", &[count, group])
        }
        Kind::Delayed => text("{0} delayed messages of {1}", &[count, topic]),
        Kind::Half => text("{0} half messages of {1}", &[count, topic]),
        Kind::Retries if topic.is_empty() => {
            text("{0} retries of {1} (from any of its topics)", &[count, group])
        }
        Kind::Retries => text("{0} retries of {1} from {2}", &[count, group, topic]),
        Kind::DeadLetters => text("{0} dead letters of {1}", &[count, group]),
        Kind::Copies => text("{0} resent messages", &[count]),
        Kind::Objects => {
            text("{0} tiered objects (each stays for backup.keep after its last message)", &[count])
        }
        Kind::Skipped => text("{0} unread messages skipped", &[count]),
        Kind::Replayed => text("{0} consumed messages delivered again", &[count]),
        Kind::Resent => text("{0} messages of {1} delivered again to {2}", &[count, topic, group]),
        Kind::Stranded => text(
            "{0} dead letters whose topic {1} or lite topic was deleted (they can return once their broker group has the topic again and {2} reads it)",
            &[count, topic, group],
        ),
        Kind::Unwanted => text(
            "{0} messages of {1} that the filter of {2} rejects (they are not delivered again)",
            &[count, topic, group],
        ),
        Kind::HeldBack => text("{0} held messages of {1} released", &[count, topic]),
        Kind::Unspecified => text("{0} other messages", &[count]),
    }
}

/// The outcome in one broker group; `failure` is `None` if it is done.
pub fn outcome(failure: Option<Fate>) -> Text {
    match failure {
        None => text("done", &[]),
        Some(Fate::Rejected | Fate::NotDone) => text("not done", &[]),
        Some(Fate::Unknown | Fate::Unspecified) => text("unknown", &[]),
    }
}

/// For a reader who does not understand the error's own message, which is in English.
pub fn cause(cause: Cause) -> Option<Text> {
    Some(match cause {
        Cause::Unspecified => return None,
        Cause::TopicNotFound => text("the topic does not exist", &[]),
        Cause::GroupNotFound => text("there is no such consumer group", &[]),
        Cause::OutOfRange => text("there is no such queue or offset", &[]),
        Cause::NameTaken | Cause::UserExists => text("the name is taken", &[]),
        Cause::TooManyQueuesToScan => {
            text("the topic has too many queues for a search; name one", &[])
        }
        Cause::TieredStorage => text("tiered storage cannot be read now", &[]),
        Cause::TierNotSet => text("tiered storage is not set up", &[]),
        Cause::HidesUnread => text("fewer queues would hide unread messages", &[]),
        Cause::NoLeader => text("a broker group has no leader", &[]),
        Cause::NoResponse => text("a broker group has not responded in time", &[]),
        Cause::PermissionDenied => text("a permission is missing", &[]),
        Cause::UpgradeUnfinished => text("a node runs an earlier release; finish the upgrade", &[]),
        Cause::LimitReached => text("a limit is reached", &[]),
        Cause::InvalidName => text("the name is invalid", &[]),
        Cause::InvalidFilter => text("the filter is invalid", &[]),
    })
}

/// `time` formats milliseconds since 1970.
pub fn pending(found: &PendingMatch, time: impl Fn(u64) -> String) -> Text {
    match found {
        PendingMatch::Delayed { message_id, broker_name, due_ms } => text(
            "message {0} is delayed, and enters its queue on {1} at {2}",
            &[message_id, broker_name, &time(*due_ms)],
        ),
        PendingMatch::Half { message_id, transaction_id } => text(
            "message {0} is a half message, and waits for the end of transaction {1}",
            &[message_id, transaction_id],
        ),
    }
}
