//! The single mapping from the gateway's own errors to status codes.
//!
//! Clients get RocketMQ's codes in the payload, with gRPC OK. Between nodes, errors are gRPC
//! UNAVAILABLE with the outcome in the metadata; see [`proto::hop`].
#![deny(clippy::wildcard_enum_match_arm)]

pub mod batch;
pub mod refusals;
pub mod remoting;
pub mod verification;

use std::time::Duration;

use proto::{
    BrokerName, InvalidFilter, InvalidName, InvalidRecallHandle, InvalidTransactionId, NameKind,
    Topic,
    admin::{
        self,
        error::{Cause, Fate},
    },
    hop,
    v2::{self, Code},
};
use tonic::Status;

use crate::{LeaderError, auth::Denial};

/// An error that the gateway itself returns to a client.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("client id cannot be empty")]
    ClientIdRequired,
    #[error("{0}")]
    InvalidName(#[from] InvalidName),
    #[error(transparent)]
    Filter(#[from] InvalidFilter),
    #[error("no message in the request")]
    NoMessage,
    #[error("message cannot be decoded: {0}")]
    Undecodable(String),
    #[error("INVALID_RECEIPT_HANDLE: the receipt handle cannot be read")]
    ReceiptHandle,
    #[error(transparent)]
    TransactionId(#[from] InvalidTransactionId),
    #[error("recall handle is invalid: {0}")]
    RecallHandle(#[from] InvalidRecallHandle),
    #[error("no receipt handle in the request")]
    NoReceiptHandle,
    #[error("topic {0} does not exist{hint}", hint = .0.namespace_hint())]
    TopicNotFound(Topic),
    #[error("a lite consumer needs a topic with message.type=LITE, which topic {0} does not have")]
    NotLite(Topic),
    #[error("no readable queue")]
    NoReadableQueue,
    #[error("the topic has no such queue")]
    NoSuchQueue,
    #[error(
        "more than {max} clients at this access point, or a user's share of them: limits.clients reached"
    )]
    TooManyClients { max: usize },
    /// The poll's leader was lost; the client sees an empty poll.
    #[error("no message arrived before the poll timed out")]
    PollEnded,
    #[error("{rpc} is not implemented")]
    NotImplemented { rpc: &'static str },
    /// Not applied; retryable.
    #[error("broker group {group} has no leader after {} ms", waited.as_millis())]
    NoLeader { group: BrokerName, waited: Duration },
    /// Not applied; retryable.
    #[error("no broker group is known after {} ms", waited.as_millis())]
    NoGroup { waited: Duration },
    /// Outcome unknown.
    #[error(
        "the leader of broker group {group} was lost after it got the request; outcome unknown"
    )]
    Lost { group: BrokerName },
    /// Outcome unknown.
    #[error("no response from broker group {group} in time; outcome unknown")]
    Timeout { group: BrokerName },
    /// This node refuses the caller.
    #[error(transparent)]
    Denied(#[from] Denial),
    /// The leader refuses the caller.
    #[error("broker group {group}: {message}")]
    Unauthenticated { group: BrokerName, message: String },
    #[error("the leader of broker group {group} runs an earlier release; finish the upgrade")]
    EarlierRelease { group: BrokerName },
    /// Outcome unknown, as far as the gateway can tell.
    #[error("broker group {group} answered: {message}")]
    Upstream { group: BrokerName, message: String },
}

impl Refusal {
    /// RocketMQ's code.
    pub fn code(&self) -> Code {
        match self {
            Self::ClientIdRequired => Code::ClientIdRequired,
            Self::InvalidName(name) => name_code(name.word),
            Self::Filter(_) => Code::IllegalFilterExpression,
            Self::NoMessage | Self::Undecodable(_) => Code::MessageCorrupted,
            Self::ReceiptHandle | Self::NoReceiptHandle => Code::InvalidReceiptHandle,
            Self::TransactionId(_) => Code::InvalidTransactionId,
            Self::RecallHandle(_) => Code::BadRequest,
            Self::TopicNotFound(_) => Code::TopicNotFound,
            Self::NotLite(_) => Code::IllegalTopic,
            Self::NoReadableQueue => Code::Forbidden,
            Self::Denied(Denial::NoUsers) => Code::HaNotAvailable,
            Self::Unauthenticated { .. } | Self::Denied(_) => Code::Unauthorized,
            Self::NoSuchQueue => Code::BadRequest,
            Self::TooManyClients { .. } => Code::TooManyRequests,
            Self::PollEnded => Code::MessageNotFound,
            Self::NotImplemented { .. } => Code::NotImplemented,
            Self::NoLeader { .. } | Self::NoGroup { .. } => Code::HaNotAvailable,
            Self::Lost { .. } | Self::Upstream { .. } | Self::EarlierRelease { .. } => {
                Code::InternalServerError
            }
            Self::Timeout { .. } => Code::ProxyTimeout,
        }
    }

    /// The status for a response's payload.
    pub fn to_payload(&self) -> v2::Status {
        v2::Status { code: self.code().into(), message: self.to_string() }
    }

    /// The outcome of the request.
    fn outcome(&self) -> Fate {
        match self {
            Self::Denied(Denial::NoUsers) => Fate::NotDone,
            Self::ClientIdRequired
            | Self::Denied(_)
            | Self::InvalidName(_)
            | Self::Filter(_)
            | Self::NoMessage
            | Self::Undecodable(_)
            | Self::ReceiptHandle
            | Self::NoReceiptHandle
            | Self::TransactionId(_)
            | Self::RecallHandle(_)
            | Self::TopicNotFound(_)
            | Self::NotLite(_)
            | Self::NoReadableQueue
            | Self::NoSuchQueue
            | Self::Unauthenticated { .. }
            | Self::EarlierRelease { .. }
            | Self::NotImplemented { .. } => Fate::Rejected,
            Self::TooManyClients { .. }
            | Self::PollEnded
            | Self::NoLeader { .. }
            | Self::NoGroup { .. } => Fate::NotDone,
            Self::Lost { .. } | Self::Timeout { .. } | Self::Upstream { .. } => Fate::Unknown,
        }
    }

    /// The error for an admin response.
    pub(crate) fn to_admin(&self) -> admin::Error {
        admin::Error::new(self.outcome(), self.cause(), self.to_string())
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the others are not about admin calls")]
    fn cause(&self) -> Cause {
        match self {
            Self::TopicNotFound(_) => Cause::TopicNotFound,
            Self::NoSuchQueue => Cause::OutOfRange,
            Self::InvalidName(_) => Cause::InvalidName,
            Self::Filter(_) => Cause::InvalidFilter,
            Self::NoLeader { .. } | Self::NoGroup { .. } => Cause::NoLeader,
            Self::Lost { .. } | Self::Timeout { .. } => Cause::NoResponse,
            Self::Denied(_) | Self::Unauthenticated { .. } => Cause::PermissionDenied,
            Self::EarlierRelease { .. } => Cause::UpgradeUnfinished,
            _ => Cause::Unspecified,
        }
    }

    /// The status for a Telemetry stream, which has no payload for it.
    pub(crate) fn to_stream_error(&self) -> Status {
        let code = match self.code() as i32 {
            40_000..50_000 => tonic::Code::InvalidArgument,
            _ => tonic::Code::Internal,
        };
        Status::new(code, self.to_string())
    }
}

impl From<Refusal> for v2::Status {
    fn from(refusal: Refusal) -> Self {
        refusal.to_payload()
    }
}

/// A limit of this node that refuses a request. Not applied; retryable.
#[derive(Debug, Clone, Copy, thiserror::Error)]
pub enum Overload {
    #[error(
        "the requests in progress at this access point have reached twice limits.send_bytes, or this connection's share of it"
    )]
    Requests,
    #[error(
        "limits.receive_bytes reached by unread responses at this access point, or this connection's share of it"
    )]
    Responses,
    #[error("polling full: limits.long_polls reached at this access point")]
    Polls,
    #[error("polling full: limits.long_polls reached, or this user's share of it")]
    PollShare,
}

impl From<Overload> for v2::Status {
    fn from(overload: Overload) -> Self {
        Self { code: Code::TooManyRequests.into(), message: overload.to_string() }
    }
}

fn name_code(kind: NameKind) -> Code {
    match kind {
        NameKind::Topic => Code::IllegalTopic,
        NameKind::ConsumerGroup => Code::IllegalConsumerGroup,
        NameKind::BrokerName => Code::BadRequest,
        NameKind::ClientId => Code::ClientIdRequired,
        NameKind::MessageGroup => Code::IllegalMessageGroup,
        NameKind::MessageId => Code::IllegalMessageId,
    }
}

/// Converts an admin error to the official protocol, which encodes the outcome in the code.
pub(crate) fn of_admin(error: &admin::Error) -> v2::Status {
    let code = match error.fate() {
        Fate::Rejected => Code::BadRequest,
        Fate::NotDone => Code::HaNotAvailable,
        Fate::Unknown | Fate::Unspecified => Code::InternalServerError,
    };
    v2::Status { code: code.into(), message: error.message.clone() }
}

/// A denial as a gRPC error, for a call whose response has no status field.
pub(crate) fn denied(denial: &Denial) -> Status {
    if *denial == Denial::NoUsers {
        hop::not_applied(&denial.to_string(), None)
    } else {
        Status::unauthenticated(denial.to_string())
    }
}

/// The gRPC error that a node returns to the node that forwarded a request it could not serve.
pub fn refusal(error: &LeaderError) -> Status {
    match error {
        LeaderError::NotLeader { leader } => hop::not_applied("not the leader", leader.as_deref()),
        LeaderError::NotDone => hop::not_applied("not done", None),
        LeaderError::Unknown => hop::unknown("outcome unknown"),
    }
}

/// Whether the status only reports that the leader cannot take the request now.
pub(crate) fn is_busy(status: Option<&v2::Status>) -> bool {
    status
        .is_some_and(|status| matches!(status.code(), Code::TooManyRequests | Code::HaNotAvailable))
}

/// Whether nothing was applied, and the same request may succeed soon or at another broker group.
pub fn is_unavailable(status: Option<&v2::Status>) -> bool {
    status.is_some_and(|status| status.code() == Code::HaNotAvailable)
}

/// The common status, or `MultipleResults` if the codes differ.
pub(crate) fn common(statuses: &[v2::Status]) -> v2::Status {
    match statuses {
        [first, rest @ ..] if rest.iter().all(|status| status.code == first.code) => first.clone(),
        _ => v2::Status {
            code: Code::MultipleResults.into(),
            message: "the entries have different results".to_owned(),
        },
    }
}

/// OK, with RocketMQ's text for it.
pub fn ok() -> v2::Status {
    v2::Status { code: Code::Ok.into(), message: "OK".to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fates_have_their_own_codes() {
        let group: BrokerName = "broker-a".parse().expect("valid");
        let waited = Duration::from_millis(2500);
        let cases = [
            (Refusal::NoLeader { group: group.clone(), waited }, 50002),
            (Refusal::NoGroup { waited }, 50002),
            (Refusal::Lost { group: group.clone() }, 50001),
            (Refusal::Timeout { group }, 50400),
            (Refusal::NotImplemented { rpc: "PullMessage" }, 50100),
            (Refusal::TopicNotFound("orders".parse().expect("valid")), 40402),
        ];
        for (refusal, code) in cases {
            assert_eq!(refusal.to_payload().code, code, "{refusal}");
        }
    }

    #[test]
    fn a_telemetry_stream_tells_the_clients_fault_from_the_servers() {
        assert_eq!(
            Refusal::ClientIdRequired.to_stream_error().code(),
            tonic::Code::InvalidArgument
        );
        let server = Refusal::NoGroup { waited: Duration::ZERO };
        assert_eq!(server.to_stream_error().code(), tonic::Code::Internal);
    }
}
