//! The outcome of a failed call: rejected, not applied, or unknown.

use std::fmt;

use proto::v2;
use tonic::Status;

use crate::class::{Class, Failed, classify};

/// The metadata key in which a server reports the outcome of a call that fails with a gRPC error.
const OUTCOME_KEY: &str = "x-raftmq-fate";

/// The outcome of a failed call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failure {
    /// Not applied, and not retryable.
    Rejected { code: i32, message: String },
    /// Not applied, retryable.
    NotDone { code: i32, message: String },
    /// Indeterminate: it may have been applied.
    Unknown { code: i32, message: String },
}

impl Failure {
    /// The code of a payload status, or the negative of a gRPC code.
    #[must_use]
    pub fn code(&self) -> i32 {
        match self {
            Self::Rejected { code, .. }
            | Self::NotDone { code, .. }
            | Self::Unknown { code, .. } => *code,
        }
    }

    /// Classifies a payload status other than OK.
    #[must_use]
    pub fn of_status(status: Option<&v2::Status>) -> Self {
        let Some(status) = status else {
            return Self::Unknown { code: 0, message: "the response has no status".into() };
        };
        Self::classified(Failed::Status(status.code), status.code, status.message.clone())
    }

    /// Classifies a gRPC error. Unless the server reports the outcome, only a refused connection is
    /// a definite failure.
    #[must_use]
    pub fn of_error(error: &Status) -> Self {
        let code = error.code() as i32;
        let fate = error.metadata().get(OUTCOME_KEY).and_then(|f| f.to_str().ok());
        let failed = match fate {
            None if never_connected(error) => Failed::NeverConnected,
            fate => Failed::Grpc { code, fate },
        };
        Self::classified(failed, -code, format!("{error:?}"))
    }

    fn classified(failed: Failed<'_>, code: i32, message: String) -> Self {
        let retryable = match failed {
            Failed::Status(code) => {
                code == i32::from(v2::Code::HaNotAvailable)
                    || code == i32::from(v2::Code::TooManyRequests)
            }
            Failed::Grpc { fate, .. } => fate == Some("not-done"),
            Failed::NeverConnected => true,
            Failed::Interrupted => false,
        };
        match classify(failed) {
            Class::Info => Self::Unknown { code, message },
            Class::Fail if retryable => Self::NotDone { code, message },
            Class::Fail => Self::Rejected { code, message },
        }
    }

    /// The error message.
    #[must_use]
    pub fn message(&self) -> &str {
        match self {
            Self::Rejected { message, .. }
            | Self::NotDone { message, .. }
            | Self::Unknown { message, .. } => message,
        }
    }
}

fn never_connected(error: &Status) -> bool {
    let mut source = std::error::Error::source(error);
    while let Some(cause) = source {
        if let Some(io) = cause.downcast_ref::<std::io::Error>() {
            return io.kind() == std::io::ErrorKind::ConnectionRefused;
        }
        source = cause.source();
    }
    false
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rejected { code, message } => write!(f, "rejected ({code}): {message}"),
            Self::NotDone { code, message } => write!(f, "not applied ({code}): {message}"),
            Self::Unknown { code, message } => write!(f, "unknown ({code}): {message}"),
        }
    }
}

impl std::error::Error for Failure {}
