//! Every limit that is visible to clients.
//!
//! Where the official clients or their test suites assume a value, it is used here.

use std::time::Duration;

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

// Names.

/// Characters of a topic's full name, its namespace included.
pub const TOPIC_CHARS: usize = 127;
/// The same for the topics that belong to a consumer group: `%RETRY%...` and `%DLQ%...`.
pub const GROUP_TOPIC_CHARS: usize = 255;
/// Characters of a consumer group's full name.
pub const CONSUMER_GROUP_CHARS: usize = 120;
/// Characters of a broker's name.
pub const BROKER_NAME_CHARS: usize = 127;
/// Bytes of a client's id.
pub const CLIENT_ID_BYTES: usize = 512;
/// Bytes of a message's id. Those of the official clients have 34.
pub const MESSAGE_ID_BYTES: usize = 255;
/// Bytes of a message group.
pub const MESSAGE_GROUP_BYTES: usize = 63;
/// Lite topics on one page of a listing.
pub const LITE_TOPICS_LISTED: usize = 1000;
/// Lite topics of all parent topics in one broker group.
pub const LITE_TOPICS: usize = 2_000_000;
/// Bytes of a lite topic's name.
pub const LITE_TOPIC_BYTES: usize = 64;

// Messages.

/// Bytes of a body as sent on the wire. Clients receive this limit and enforce it themselves.
pub const BODY_BYTES: usize = 4 * MIB;
/// User properties of one message.
pub const USER_PROPERTIES: usize = 128;
/// Bytes of the user properties' keys and values, the tag and the keys of one message together.
pub const PROPERTIES_BYTES: usize = 16 * KIB;
/// Bytes of one encoded message. The remaining fields (names, ids, times) are small.
pub const MESSAGE_BYTES: usize = BODY_BYTES + PROPERTIES_BYTES + 64 * KIB;
/// Messages in one SendMessage.
pub const MESSAGES_PER_SEND: usize = 4096;
/// Bytes of all messages in one SendMessage: they become one command of the log.
pub const SEND_BYTES: usize = 6 * MIB;
/// Messages in one batch of a classic producer: they become one command of the log.
pub(crate) const CLASSIC_BATCH: usize = u16::MAX as usize;
/// Bytes of a body that still fits a frame of the remoting protocol with everything else. It bounds
/// `remoting.max_message_size`, and the decompression for a reader of the other protocol.
pub const CLASSIC_BODY_BYTES: usize = 15 * MIB;
/// Bytes of one gRPC message that a server accepts. Far above [`SEND_BYTES`], so that an oversized
/// send gets a RocketMQ status instead of a transport error.
pub const GRPC_BYTES: usize = 64 * MIB;
/// One in this many of a process's file descriptors is for connections between nodes.
pub const PEER_DESCRIPTOR_SHARE: u64 = 8;
/// Maximum delay of a message, unless the broker is configured otherwise.
pub const DELAY: Duration = Duration::from_hours(24);
/// Maximum time that a half message may request before its first transaction check.
pub const TRANSACTION_RECOVERY: Duration = Duration::from_hours(1);
/// Bytes of a recall handle as text.
pub const RECALL_HANDLE_BYTES: usize = 1024;
/// Bytes of a transaction id as text.
pub const TRANSACTION_ID_BYTES: usize = 256;

// Consuming.

/// Messages in one ReceiveMessage response; larger requests are capped.
pub const RECEIVE_BATCH: usize = 32;
/// The same for a client that sends [`crate::header::BULK_RECEIVE`].
pub const BULK_RECEIVE_BATCH: usize = 1024;
/// Messages in one PullMessage response; larger requests are capped.
pub const PULL_BATCH: usize = 1024;
/// Entries of one AckMessage.
pub const ACK_ENTRIES: usize = 4096;
/// The shortest invisible duration that a ReceiveMessage may ask for.
pub const INVISIBLE_MIN: Duration = Duration::from_secs(10);
/// The longest one, for ReceiveMessage and ChangeInvisibleDuration.
pub const INVISIBLE_MAX: Duration = Duration::from_hours(12);
/// The invisible duration of a delivery that the server renews itself.
pub const AUTO_RENEW_INVISIBLE: Duration = Duration::from_secs(60);
/// Maximum total time for which the server renews one delivery.
pub const AUTO_RENEW_TOTAL: Duration = Duration::from_hours(3);
/// A shorter long poll is not worth its round trip. Also the minimum time that a deadline must
/// leave.
pub const LONG_POLL_MIN: Duration = Duration::from_secs(5);
/// Maximum duration of a long poll.
pub const LONG_POLL_MAX: Duration = Duration::from_secs(20);
/// A deadline may fall short of [`LONG_POLL_MIN`] by this much: a client that sets exactly the
/// minimum has used some of it when the request arrives.
pub const LONG_POLL_SLACK: Duration = Duration::from_millis(500);
/// Bytes of a filter expression.
pub const FILTER_BYTES: usize = 64 * KIB;
/// Tags in one filter expression.
pub const FILTER_TAGS: usize = 1024;
/// Nesting depth of an SQL filter expression, by operators or parentheses.
pub const FILTER_DEPTH: usize = 64;
/// Bytes of a receipt handle as text.
pub const RECEIPT_HANDLE_BYTES: usize = 1024;

// Users.

/// Characters of a user's name, its access key.
pub const USER_NAME_CHARS: usize = 128;
/// Bytes of a user's secret key.
pub const SECRET_KEY_BYTES: usize = 1024;
/// Bytes of one user with its policies: about 25,000 of them.
pub const USER_BYTES: usize = MIB;
/// Bytes of all users of a cluster, the names of deleted ones included.
pub const ALL_USERS_BYTES: usize = 16 * MIB;

// The longest names, numbers and checksum must fit a handle, which Base64 makes a third larger.
const _: () = assert!((BROKER_NAME_CHARS + GROUP_TOPIC_CHARS + 64) * 4 / 3 < RECEIPT_HANDLE_BYTES);
const _: () = assert!(
    (BROKER_NAME_CHARS + GROUP_TOPIC_CHARS + MESSAGE_ID_BYTES + 32) * 4 / 3 < RECALL_HANDLE_BYTES
);
const _: () = assert!((BROKER_NAME_CHARS + 16) * 4 / 3 < TRANSACTION_ID_BYTES);
const _: () = assert!(TOPIC_CHARS <= GROUP_TOPIC_CHARS);
// `%RETRY%` or `%DLQ%` before any consumer group is a topic.
const _: () = assert!(CONSUMER_GROUP_CHARS + "%RETRY%".len() <= GROUP_TOPIC_CHARS);
const _: () = assert!(BODY_BYTES + PROPERTIES_BYTES < MESSAGE_BYTES);
// Any message that is legal alone can be sent alone.
const _: () = assert!(MESSAGE_BYTES < SEND_BYTES);
const _: () = assert!(SEND_BYTES < GRPC_BYTES);
// Clients receive the body limit as an int32.
const _: () = assert!(BODY_BYTES <= i32::MAX as usize);
// The longest tag must fit a filter.
const _: () = assert!(PROPERTIES_BYTES <= FILTER_BYTES);
const _: () = assert!(INVISIBLE_MIN.as_millis() <= AUTO_RENEW_INVISIBLE.as_millis());
const _: () = assert!(AUTO_RENEW_INVISIBLE.as_millis() <= AUTO_RENEW_TOTAL.as_millis());
const _: () = assert!(AUTO_RENEW_TOTAL.as_millis() <= INVISIBLE_MAX.as_millis());
const _: () = assert!(LONG_POLL_MIN.as_millis() <= LONG_POLL_MAX.as_millis());
// A consumer must be able to acknowledge one response in one request.
const _: () = assert!(BULK_RECEIVE_BATCH <= ACK_ENTRIES);
