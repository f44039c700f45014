//! The response codes of the remoting protocol, named as in RocketMQ's `ResponseCode`, and the
//! mapping of errors to them.
//!
//! Producers retry a synchronous send on 1, 14, 16 and 17. Codes 10 to 12 are never used: clients
//! return them to the application as results.

use std::fmt::Display;

use proto::{
    InvalidName, admin,
    remoting::{Frame, send::InvalidSend},
    v2::{self, Code},
};

use super::Refusal;
use crate::auth::Denial;

const SUCCESS: i32 = 0;
/// The outcome is unknown.
const SYSTEM_ERROR: i32 = 1;
const SYSTEM_BUSY: i32 = 2;
const REQUEST_CODE_NOT_SUPPORTED: i32 = 3;
const MESSAGE_ILLEGAL: i32 = 13;
/// Not applied; retryable.
const SERVICE_NOT_AVAILABLE: i32 = 14;
const NO_PERMISSION: i32 = 16;
const TOPIC_NOT_EXIST: i32 = 17;
const PULL_NOT_FOUND: i32 = 19;
const PULL_RETRY_IMMEDIATELY: i32 = 20;
const PULL_OFFSET_MOVED: i32 = 21;
const QUERY_NOT_FOUND: i32 = 22;
const SUBSCRIPTION_PARSE_FAILED: i32 = 23;
const SUBSCRIPTION_NOT_EXIST: i32 = 24;
const SUBSCRIPTION_GROUP_NOT_EXIST: i32 = 26;
const INVALID_PARAMETER: i32 = 29;
const CONSUMER_NOT_ONLINE: i32 = 206;
const GO_AWAY: i32 = 1500;

/// A response code as RocketMQ's metrics name it.
pub(crate) fn name_of(code: i32) -> &'static str {
    const NAMES: [(i32, &str); 18] = [
        (SUCCESS, "success"),
        (SYSTEM_ERROR, "system_error"),
        (SYSTEM_BUSY, "system_busy"),
        (REQUEST_CODE_NOT_SUPPORTED, "request_code_not_supported"),
        (MESSAGE_ILLEGAL, "message_illegal"),
        (SERVICE_NOT_AVAILABLE, "service_not_available"),
        (NO_PERMISSION, "no_permission"),
        (TOPIC_NOT_EXIST, "topic_not_exist"),
        (PULL_NOT_FOUND, "pull_not_found"),
        (PULL_RETRY_IMMEDIATELY, "pull_retry_immediately"),
        (PULL_OFFSET_MOVED, "pull_offset_moved"),
        (QUERY_NOT_FOUND, "query_not_found"),
        (SUBSCRIPTION_PARSE_FAILED, "subscription_parse_failed"),
        (SUBSCRIPTION_NOT_EXIST, "subscription_not_exist"),
        (SUBSCRIPTION_GROUP_NOT_EXIST, "subscription_group_not_exist"),
        (INVALID_PARAMETER, "invalid_parameter"),
        (CONSUMER_NOT_ONLINE, "consumer_not_online"),
        (GO_AWAY, "go_away"),
    ];
    NAMES.into_iter().find(|(known, _)| *known == code).map_or("other", |(_, name)| name)
}

/// The response code that stands for a status code of the gRPC protocol.
pub(crate) fn of_grpc(code: i32) -> i32 {
    if code == i32::from(Code::MessageNotFound) {
        return PULL_NOT_FOUND;
    }
    let status = v2::Status { code, message: String::new() };
    Rejection::check(Some(status)).map_or_else(|rejection| rejection.code, |()| SUCCESS)
}

/// The status of a response that is no [`Rejection`].
#[derive(Debug, Clone, Copy)]
pub enum ResponseStatus {
    Success,
    /// A pull or a pop has reached the end of its queues.
    NoNewMessage,
    /// A pull returns no message, but the queue may have more.
    PullAgain,
    /// The client must drop the messages that it has prefetched, and continue at another offset.
    OffsetMoved,
    /// The client must dial again, and repeat its request.
    GoAway,
}

impl ResponseStatus {
    pub fn code(self) -> i32 {
        match self {
            Self::Success => SUCCESS,
            Self::NoNewMessage => PULL_NOT_FOUND,
            Self::PullAgain => PULL_RETRY_IMMEDIATELY,
            Self::OffsetMoved => PULL_OFFSET_MOVED,
            Self::GoAway => GO_AWAY,
        }
    }

    pub fn frame(self) -> Frame {
        Frame::new(self.code())
    }
}

/// A response that reports a failure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rejection {
    pub code: i32,
    pub remark: String,
}

impl Rejection {
    fn new(code: i32, remark: impl Display) -> Self {
        Self { code, remark: remark.to_string() }
    }

    pub fn invalid(remark: impl Display) -> Self {
        Self::new(INVALID_PARAMETER, remark)
    }

    pub fn busy(remark: impl Display) -> Self {
        Self::new(SYSTEM_BUSY, remark)
    }

    pub fn unavailable(remark: impl Display) -> Self {
        Self::new(SERVICE_NOT_AVAILABLE, remark)
    }

    pub fn forbidden(remark: impl Display) -> Self {
        Self::new(NO_PERMISSION, remark)
    }

    pub fn topic_not_found(remark: impl Display) -> Self {
        Self::new(TOPIC_NOT_EXIST, remark)
    }

    pub fn group_not_found(remark: impl Display) -> Self {
        Self::new(SUBSCRIPTION_GROUP_NOT_EXIST, remark)
    }

    /// A query has no result.
    pub fn not_found(remark: impl Display) -> Self {
        Self::new(QUERY_NOT_FOUND, remark)
    }

    pub fn consumer_offline(remark: impl Display) -> Self {
        Self::new(CONSUMER_NOT_ONLINE, remark)
    }

    pub fn invalid_subscription(remark: impl Display) -> Self {
        Self::new(SUBSCRIPTION_PARSE_FAILED, remark)
    }

    pub fn unknown_subscription(remark: impl Display) -> Self {
        Self::new(SUBSCRIPTION_NOT_EXIST, remark)
    }

    /// A generic failure, for which RocketMQ has no better code either.
    pub fn failed(remark: impl Display) -> Self {
        Self::new(SYSTEM_ERROR, remark)
    }

    pub fn unsupported(code: i32) -> Self {
        Self::new(
            REQUEST_CODE_NOT_SUPPORTED,
            format!("request code {code} is not supported by RaftMQ"),
        )
    }

    /// False for an outage, and for the responses that every healthy client gets now and then.
    pub fn is_worth_logging(&self) -> bool {
        let is_outage = matches!(self.code, SYSTEM_ERROR | SERVICE_NOT_AVAILABLE);
        let is_routine =
            matches!(self.code, QUERY_NOT_FOUND | CONSUMER_NOT_ONLINE | SUBSCRIPTION_NOT_EXIST);
        !is_outage && !is_routine
    }

    /// Whether the same request may succeed soon.
    pub fn is_transient(&self) -> bool {
        matches!(self.code, SYSTEM_ERROR | SYSTEM_BUSY | SERVICE_NOT_AVAILABLE)
    }

    pub fn is_unknown(&self) -> bool {
        self.code == SYSTEM_ERROR
    }

    pub fn is_unavailable(&self) -> bool {
        self.code == SERVICE_NOT_AVAILABLE
    }

    pub fn is_forbidden(&self) -> bool {
        self.code == NO_PERMISSION
    }

    pub fn is_not_found(&self) -> bool {
        self.code == QUERY_NOT_FOUND
    }

    pub fn is_busy(&self) -> bool {
        self.code == SYSTEM_BUSY
    }

    /// Whether a broker had no memory for the response. Its status is RocketMQ's, which has no field
    /// for a cause, so the message names the limit.
    pub fn is_congestion(&self) -> bool {
        self.is_busy() && self.remark.contains("limits.receive_bytes")
    }

    /// Like [`Self::check`], and names the setting behind a limit that a send exceeds.
    pub fn check_send(mut status: Option<v2::Status>) -> Result<(), Self> {
        if let Some(status) = &mut status {
            if status.code() == Code::MessageBodyTooLarge {
                status.message += " (remoting.max_message_size)";
            } else if status.code() == Code::IllegalDeliveryTime {
                status.message += " (max_delay)";
            }
        }
        Self::check(status)
    }

    /// `Ok` for a status that is absent or OK.
    pub fn check(status: Option<v2::Status>) -> Result<(), Self> {
        status
            .filter(|status| status.code() != Code::Ok)
            .map_or(Ok(()), |status| Err(status.into()))
    }
}

impl From<Rejection> for Frame {
    fn from(rejection: Rejection) -> Self {
        /// A remark may quote a field of the request, which may be as long as a whole header.
        const REMARK_CHARS: usize = 1024;
        let remark = rejection.remark.chars().take(REMARK_CHARS).collect();
        Self { remark, ..Self::new(rejection.code) }
    }
}

impl From<v2::Status> for Rejection {
    fn from(status: v2::Status) -> Self {
        const CODES: [(Code, i32); 16] = [
            (Code::HaNotAvailable, SERVICE_NOT_AVAILABLE),
            (Code::TooManyRequests, SYSTEM_BUSY),
            (Code::Unauthorized, NO_PERMISSION),
            (Code::Forbidden, NO_PERMISSION),
            (Code::TopicNotFound, TOPIC_NOT_EXIST),
            (Code::ConsumerGroupNotFound, SUBSCRIPTION_GROUP_NOT_EXIST),
            (Code::IllegalFilterExpression, SUBSCRIPTION_PARSE_FAILED),
            (Code::NotImplemented, REQUEST_CODE_NOT_SUPPORTED),
            (Code::MessageCorrupted, MESSAGE_ILLEGAL),
            (Code::MessageBodyTooLarge, MESSAGE_ILLEGAL),
            (Code::MessagePropertiesTooLarge, MESSAGE_ILLEGAL),
            (Code::MessagePropertyConflictWithType, MESSAGE_ILLEGAL),
            (Code::PayloadTooLarge, MESSAGE_ILLEGAL),
            (Code::IllegalMessageId, MESSAGE_ILLEGAL),
            (Code::IllegalMessageKey, MESSAGE_ILLEGAL),
            (Code::IllegalDeliveryTime, MESSAGE_ILLEGAL),
        ];
        let clients_fault = (40_000..50_000).contains(&status.code);
        let other = if clients_fault { INVALID_PARAMETER } else { SYSTEM_ERROR };
        let known = CODES.into_iter().find(|(code, _)| *code == status.code());
        Self { code: known.map_or(other, |(_, code)| code), remark: status.message }
    }
}

impl From<Refusal> for Rejection {
    fn from(refusal: Refusal) -> Self {
        refusal.to_payload().into()
    }
}

impl From<Denial> for Rejection {
    fn from(denial: Denial) -> Self {
        Refusal::from(denial).into()
    }
}

impl From<InvalidName> for Rejection {
    fn from(error: InvalidName) -> Self {
        Self::invalid(error)
    }
}

impl From<InvalidSend> for Rejection {
    fn from(error: InvalidSend) -> Self {
        Self::new(MESSAGE_ILLEGAL, error)
    }
}

impl From<admin::Error> for Rejection {
    fn from(error: admin::Error) -> Self {
        super::of_admin(&error).into()
    }
}

impl From<tonic::Status> for Rejection {
    fn from(status: tonic::Status) -> Self {
        let denied = status.code() == tonic::Code::Unauthenticated;
        Self::new(if denied { NO_PERMISSION } else { SYSTEM_ERROR }, status.message())
    }
}
