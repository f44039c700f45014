//! Errors, and the outcome that each implies.

use std::time::Duration;

use proto::{InvalidFilter, InvalidMessage, InvalidName, hop, v2};
use thiserror::Error;

pub use proto::v2::Code;

/// Whether a failed call was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Not applied, and not retryable.
    Rejected,
    /// Not applied; retryable.
    NotDone,
    /// It may have been applied, or may still be.
    Unknown,
}

/// The error of a failed call. [`Error::outcome`] tells whether the call was applied.
#[derive(Clone, Debug, Error)]
pub enum Error {
    /// A client setting is invalid.
    #[error("{0}")]
    Config(#[from] ConfigError),
    /// A topic name, consumer group name or client id is invalid.
    #[error("{0}")]
    Name(#[from] InvalidName),
    /// The message failed validation in the client. Nothing was sent.
    #[error("{0}")]
    Message(#[from] InvalidMessage),
    /// The filter expression is invalid.
    #[error("{0}")]
    Filter(#[from] InvalidFilter),
    /// The server responded with an error code.
    #[error("{message} ({}, {})", code.as_str_name(), *code as i32)]
    Refused {
        /// RocketMQ's status code.
        code: Code,
        /// The server's error message.
        message: String,
    },
    /// The server responded with a code that this client does not know.
    #[error("{message} (unknown code {code})")]
    UnknownCode {
        /// The numeric code.
        code: i32,
        /// The server's error message.
        message: String,
    },
    /// The connection could not be established, or was lost.
    #[error("{address}: {}", status.message())]
    Transport {
        /// The server's address.
        address: String,
        /// The gRPC status.
        status: Box<tonic::Status>,
    },
    /// The call timed out.
    #[error("no response from {address} within {} ms", waited.as_millis())]
    Timeout {
        /// The server's address.
        address: String,
        /// The timeout that elapsed.
        waited: Duration,
    },
    /// The response violates the protocol.
    #[error("the response of {address} lacks {missing}")]
    Malformed {
        /// The server's address.
        address: String,
        /// The missing part.
        missing: &'static str,
    },
    /// The server does not support produce streams. Used internally: the client falls back to
    /// `SendMessage`.
    #[error("{address} has no produce streams")]
    NoStreams {
        /// The server's address.
        address: String,
    },
    /// No access point is known.
    #[error("no access point is known")]
    NoAccessPoint,
    /// The topic has no suitable queue.
    #[error("topic {topic} has no {what} queue")]
    NoQueue {
        /// The topic.
        topic: String,
        /// `readable` or `writable`.
        what: &'static str,
    },
    /// The queue selector returned an index out of range.
    #[error("the queue selector chose queue {chosen} of {count}")]
    Selector {
        /// The index that it returned.
        chosen: usize,
        /// The number of queues.
        count: usize,
    },
    /// The producer's in-flight limit is reached, and it is set to fail fast.
    #[error("{in_flight} messages are in flight, which is this client's limit")]
    Overloaded {
        /// The limit on in-flight messages.
        in_flight: usize,
    },
    /// The client was closed.
    #[error("the client is closed")]
    Closed,
    /// The application's listener, checker or store panicked or failed.
    #[error("{what} of the application ended without a result")]
    Application {
        /// The component that failed.
        what: &'static str,
    },
    /// A body does not match its checksum, or cannot be decompressed.
    #[error("the body of message {message_id} is corrupt")]
    Corrupt {
        /// The id of the message.
        message_id: String,
    },
    /// The last attempt failed, but an earlier one may have succeeded.
    #[error("{last}; the outcome of an earlier attempt is unknown")]
    AfterUnknown {
        /// The error of the last attempt.
        last: Box<Self>,
    },
}

/// An invalid client setting.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ConfigError {
    /// An address is not `host:port`.
    #[error("{text:?} is not an address such as 127.0.0.1:9876")]
    Address {
        /// The invalid value.
        text: String,
    },
    /// No access point is configured.
    #[error("no access point: give one, or set NAMESRV_ADDR")]
    NoAccessPoint,
    /// The URL of a discovery endpoint is not `http://host[:port]/path`.
    #[error("{url:?} is not a URL such as http://host:8080/rocketmq/nsaddr")]
    Url {
        /// The invalid value.
        url: String,
    },
    /// A duration or limit is zero.
    #[error("{setting} must not be zero")]
    Zero {
        /// The name of the setting.
        setting: &'static str,
    },
    /// The consumer has no subscription.
    #[error("the consumer has no subscription")]
    NoSubscription,
    /// The TLS configuration is invalid.
    #[error("TLS cannot be set up: {reason}")]
    Tls {
        /// The cause.
        reason: String,
    },
}

impl Error {
    /// Whether the failed call was applied, and whether a retry can help.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Config(_)
            | Self::Name(_)
            | Self::Message(_)
            | Self::Filter(_)
            | Self::NoQueue { .. }
            | Self::Selector { .. }
            | Self::Corrupt { .. } => Outcome::Rejected,
            Self::NoStreams { .. }
            | Self::NoAccessPoint
            | Self::Overloaded { .. }
            | Self::Closed => Outcome::NotDone,
            Self::Refused { code, .. } => outcome_of_code(*code),
            Self::Transport { status, .. } => outcome_of_status(status),
            Self::UnknownCode { .. }
            | Self::Timeout { .. }
            | Self::Malformed { .. }
            | Self::Application { .. }
            | Self::AfterUnknown { .. } => Outcome::Unknown,
        }
    }

    /// The server's status code, if it sent one.
    #[must_use]
    pub fn code(&self) -> Option<Code> {
        match self {
            Self::Refused { code, .. } => Some(*code),
            Self::AfterUnknown { last } => last.code(),
            _ => None,
        }
    }

    /// Whether the server refused the credentials, or the user lacks a permission.
    #[must_use]
    pub fn is_access_denied(&self) -> bool {
        match self {
            // Not `Forbidden`, which means that a topic or group is closed to all users.
            Self::Refused { code, .. } => *code == Code::Unauthorized,
            Self::Transport { status, .. } => matches!(
                status.code(),
                tonic::Code::Unauthenticated | tonic::Code::PermissionDenied
            ),
            Self::AfterUnknown { last } => last.is_access_denied(),
            _ => false,
        }
    }

    /// Whether the fault lies with the address rather than the request, so that another address may
    /// succeed.
    pub(crate) fn is_address_fault(&self) -> bool {
        match self {
            Self::Transport { .. } => !self.is_access_denied(),
            Self::Timeout { .. } | Self::Malformed { .. } => true,
            Self::Refused { code, .. } => matches!(
                code,
                Code::HaNotAvailable | Code::InternalServerError | Code::ProxyTimeout
            ),
            _ => false,
        }
    }

    pub(crate) fn transport(address: &str, status: tonic::Status) -> Self {
        Self::Transport { address: address.to_owned(), status: Box::new(status) }
    }
}

/// Converts a response's status to a result. A missing status has an unknown outcome.
pub(crate) fn check(address: &str, status: Option<&v2::Status>) -> Result<(), Error> {
    let Some(status) = status else {
        return Err(Error::Malformed { address: address.to_owned(), missing: "a status" });
    };
    let message = || status.message.clone();
    match Code::try_from(status.code) {
        Ok(Code::Ok) => Ok(()),
        Ok(code) => Err(Error::Refused { code, message: message() }),
        Err(_) => Err(Error::UnknownCode { code: status.code, message: message() }),
    }
}

/// The outcome that a RocketMQ status code implies.
fn outcome_of_code(code: Code) -> Outcome {
    match code {
        Code::HaNotAvailable | Code::TooManyRequests => Outcome::NotDone,
        Code::Unspecified
        | Code::Ok
        | Code::MultipleResults
        | Code::RequestTimeout
        | Code::InternalError
        | Code::InternalServerError
        | Code::ProxyTimeout
        | Code::MasterPersistenceTimeout
        | Code::SlavePersistenceTimeout
        | Code::FailedToConsumeMessage => Outcome::Unknown,
        _ => Outcome::Rejected,
    }
}

/// The outcome that a gRPC error implies. Unless the server reports one, the call is certainly not
/// applied only if the connection was never established.
fn outcome_of_status(status: &tonic::Status) -> Outcome {
    match hop::outcome(status) {
        Some(hop::Outcome::NotDone) => return Outcome::NotDone,
        Some(hop::Outcome::Unknown) => return Outcome::Unknown,
        None => {}
    }
    if never_connected(status) {
        return Outcome::NotDone;
    }
    if std::error::Error::source(status).is_some() {
        return Outcome::Unknown;
    }
    match status.code() {
        tonic::Code::InvalidArgument
        | tonic::Code::Unimplemented
        | tonic::Code::Unauthenticated
        | tonic::Code::PermissionDenied
        | tonic::Code::OutOfRange => Outcome::Rejected,
        tonic::Code::ResourceExhausted => Outcome::NotDone,
        _ => Outcome::Unknown,
    }
}

fn never_connected(status: &tonic::Status) -> bool {
    let mut source = std::error::Error::source(status);
    while let Some(cause) = source {
        if cause.is::<tonic::ConnectError>() {
            return true;
        }
        source = cause.source();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(code: Code) -> Error {
        Error::Refused { code, message: String::new() }
    }

    #[test]
    fn codes_have_the_fates_that_the_server_means() {
        assert_eq!(refused(Code::HaNotAvailable).outcome(), Outcome::NotDone);
        assert_eq!(refused(Code::TooManyRequests).outcome(), Outcome::NotDone);
        assert_eq!(refused(Code::InternalServerError).outcome(), Outcome::Unknown);
        assert_eq!(refused(Code::ProxyTimeout).outcome(), Outcome::Unknown);
        assert_eq!(refused(Code::TopicNotFound).outcome(), Outcome::Rejected);
        assert_eq!(refused(Code::NotImplemented).outcome(), Outcome::Rejected);
    }

    #[test]
    fn a_connection_that_broke_leaves_the_outcome_open() {
        let broken = Error::transport("a:1", tonic::Status::unavailable("reset"));
        assert_eq!(broken.outcome(), Outcome::Unknown);
        let reported = Error::transport("a:1", hop::not_applied("not the leader", None));
        assert_eq!(reported.outcome(), Outcome::NotDone);
    }

    #[test]
    fn a_missing_or_odd_status_is_no_success() {
        assert_eq!(check("a:1", None).unwrap_err().outcome(), Outcome::Unknown);
        let odd = v2::Status { code: 12345, message: String::new() };
        assert_eq!(check("a:1", Some(&odd)).unwrap_err().outcome(), Outcome::Unknown);
    }

    #[test]
    fn an_earlier_unknown_attempt_outlives_a_later_definite_one() {
        let last = Box::new(refused(Code::TopicNotFound));
        assert_eq!(Error::AfterUnknown { last }.outcome(), Outcome::Unknown);
    }
}
