//! Command failures and their exit codes.

use std::{error::Error as StdError, io, process::ExitCode};

use proto::{
    admin::{
        self,
        error::{Cause, Fate},
    },
    hop,
};
use thiserror::Error;
use tonic::{Code, Status};

/// A request that failed at the cluster.
///
/// Each message tells the user what to do next; scripts use the exit code instead.
#[derive(Debug, Error)]
pub(crate) enum Failure {
    /// Not applied, and not retryable.
    #[error("refused: {0}")]
    Rejected(String),
    /// Not applied; retryable.
    #[error("not applied: {}{}", .0, retry_advice(.0))]
    NotDone(String),
    #[error("outcome unknown: {0}; it may or may not have happened, check before trying again")]
    Unknown(String),
    /// Some broker groups have applied it. The error has the outcome in each.
    #[error("partly applied: {}", .0.message)]
    Partial(Box<admin::Error>),
}

/// Marks a broker's refusal for lack of space. RocketMQ's status has only a code and a text, and this
/// refusal shares its code with those that end by themselves.
const NO_SPACE: &str = "no space: ";

/// Waiting does not end a refusal for lack of space, whose text has the remedies.
fn retry_advice(reason: &str) -> &'static str {
    if reason.contains(NO_SPACE) { "" } else { "; try again" }
}

impl From<admin::Error> for Failure {
    fn from(error: admin::Error) -> Self {
        match error.fate() {
            _ if !error.done_on.is_empty() => Self::Partial(Box::new(error)),
            Fate::Rejected => Self::Rejected(error.message),
            Fate::NotDone => Self::NotDone(error.message),
            // If the server reports no outcome, assume that it is unknown.
            Fate::Unknown | Fate::Unspecified => Self::Unknown(error.message),
        }
    }
}

impl Failure {
    /// Converts the optional error of a response.
    pub(crate) fn of(error: Option<admin::Error>) -> Result<(), Self> {
        error.map_or(Ok(()), |error| Err(error.into()))
    }

    /// The worst outcome among the broker groups.
    pub(crate) fn fate(&self) -> Fate {
        match self {
            Self::Rejected(_) => Fate::Rejected,
            Self::NotDone(_) => Fate::NotDone,
            Self::Unknown(_) => Fate::Unknown,
            Self::Partial(error) => error.fate(),
        }
    }

    pub(crate) fn into_error(self) -> admin::Error {
        admin::Error::new(self.fate(), Cause::Unspecified, self.reason())
    }

    /// Converts a gRPC error from the server at `address`.
    pub(crate) fn of_status(status: &Status, address: &str) -> Self {
        let text = if status.message().is_empty() { "no text" } else { status.message() };
        let text = format!("{address}: {text}");
        match (status.code(), hop::outcome(status)) {
            (_, Some(hop::Outcome::NotDone)) => Self::NotDone(text),
            (_, Some(hop::Outcome::Unknown)) => Self::Unknown(text),
            (Code::Unimplemented, None) => Self::Rejected(format!(
                "{address} does not serve this; name a NameServer or a broker's client port, and if it runs an earlier release, finish the upgrade"
            )),
            (
                Code::InvalidArgument
                | Code::NotFound
                | Code::FailedPrecondition
                | Code::PermissionDenied
                | Code::Unauthenticated,
                None,
            ) => Self::Rejected(text),
            _ if is_connection_refused(status) => Self::NotDone(text),
            _ => Self::Unknown(format!("{text} ({:?}){}", status.code(), connection_error(status))),
        }
    }

    /// The cause, without the outcome and the advice.
    pub(crate) fn reason(&self) -> &str {
        match self {
            Self::Rejected(reason) | Self::NotDone(reason) | Self::Unknown(reason) => reason,
            Self::Partial(error) => &error.message,
        }
    }

    /// The same failure of a request that changes nothing, whose outcome cannot be unknown.
    pub(crate) fn for_read(self) -> Self {
        match self {
            Self::Unknown(reason) => Self::NotDone(reason),
            known => known,
        }
    }
}

/// A failure with the cause that the server has named, for a caller that acts on the cause.
///
/// It is no `Error`, so that it cannot reach [`Kind::of`], which would miss its exit code.
#[derive(Debug)]
pub(crate) struct CausedFailure {
    pub(crate) failure: Failure,
    cause: Cause,
}

impl CausedFailure {
    /// Converts the optional error of a response.
    pub(crate) fn of(error: Option<admin::Error>) -> Result<(), Self> {
        let cause = error.as_ref().map_or(Cause::Unspecified, admin::Error::cause);
        Failure::of(error).map_err(|failure| Self { failure, cause })
    }

    pub(crate) fn is_rejected(&self, cause: Cause) -> bool {
        self.cause == cause && matches!(self.failure, Failure::Rejected(_))
    }

    pub(crate) fn is_not_done(&self, cause: Cause) -> bool {
        self.cause == cause && matches!(self.failure, Failure::NotDone(_))
    }
}

impl From<Failure> for CausedFailure {
    fn from(failure: Failure) -> Self {
        Self { failure, cause: Cause::Unspecified }
    }
}

impl From<CausedFailure> for Failure {
    fn from(caused: CausedFailure) -> Self {
        caused.failure
    }
}

fn causes(status: &Status) -> impl Iterator<Item = &(dyn StdError + 'static)> {
    std::iter::successors(status.source(), |&cause| cause.source())
}

/// If so, the request was never sent.
fn is_connection_refused(status: &Status) -> bool {
    causes(status)
        .filter_map(|cause| cause.downcast_ref::<io::Error>())
        .any(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}

/// The cause of a broken connection. A server that requires TLS, or a client certificate, shows it
/// only by closing the connection.
fn connection_error(status: &Status) -> String {
    match causes(status).last() {
        Some(cause) if !cause.is::<tonic::TimeoutExpired>() => {
            format!(": {cause} (if the server requires TLS, check the --tls flags)")
        }
        _ => String::new(),
    }
}

/// The exit code of `apply --dryRun` if the cluster differs from the files.
pub(crate) const DRIFT: u8 = 5;

/// The kind of an error under `--json`, and its exit code.
#[derive(Clone, Copy)]
pub(crate) struct Kind {
    pub(crate) name: &'static str,
    pub(crate) exit_code: u8,
}

impl Kind {
    pub(crate) const USAGE: Self = Self { name: "usage", exit_code: 2 };

    pub(crate) fn of(error: &anyhow::Error) -> Self {
        let (name, exit_code) = match error.downcast_ref().map(Failure::fate) {
            None => ("failed", 1),
            Some(Fate::Rejected) => ("rejected", 1),
            Some(Fate::NotDone) => ("not_applied", 3),
            Some(Fate::Unknown | Fate::Unspecified) => ("outcome_unknown", 4),
        };
        Self { name, exit_code }
    }
}

/// 1: rejected, or a local error. 3: not applied. 4: unknown outcome. (2 is for usage errors.)
pub(crate) fn exit_code(error: &anyhow::Error) -> ExitCode {
    ExitCode::from(Kind::of(error).exit_code)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(fate: Fate) -> Option<admin::Error> {
        Some(admin::Error { fate: fate as i32, message: "no leader".into(), ..Default::default() })
    }

    #[test]
    fn an_answer_without_an_error_is_no_failure() {
        assert!(Failure::of(None).is_ok());
    }

    #[test]
    fn a_cause_counts_only_if_it_is_named_and_the_outcome_is_known() {
        let user_exists = |fate: Fate, cause: Cause| {
            let error = admin::Error::new(fate, cause, "the user exists");
            CausedFailure::of(Some(error)).unwrap_err().is_rejected(Cause::UserExists)
        };

        assert!(user_exists(Fate::Rejected, Cause::UserExists));
        assert!(!user_exists(Fate::Rejected, Cause::Unspecified));
        assert!(!user_exists(Fate::Unknown, Cause::UserExists));
    }

    #[test]
    fn a_change_that_some_broker_groups_have_applied_says_so() {
        let down = error(Fate::NotDone).unwrap();
        let failure = Failure::of(admin::Error::of_brokers([("b", &down)], vec!["a".into()]));
        let failure = failure.unwrap_err();

        assert_eq!(failure.to_string(), "partly applied: done on a; not done on b: no leader");
        assert_eq!(Kind::of(&failure.into()).exit_code, 3);
    }

    #[test]
    fn a_refused_connection_is_not_an_unknown_outcome() {
        let failure = |kind: io::ErrorKind| {
            Failure::of_status(&Status::from_error(Box::new(io::Error::from(kind))), "a:1")
        };
        assert!(matches!(failure(io::ErrorKind::ConnectionRefused), Failure::NotDone(_)));
        assert!(matches!(failure(io::ErrorKind::ConnectionReset), Failure::Unknown(_)));
    }

    #[test]
    fn a_failure_keeps_its_fate() {
        assert!(matches!(Failure::of(error(Fate::Rejected)), Err(Failure::Rejected(_))));
        assert!(matches!(Failure::of(error(Fate::NotDone)), Err(Failure::NotDone(_))));
        assert!(matches!(Failure::of(error(Fate::Unknown)), Err(Failure::Unknown(_))));
        assert!(matches!(Failure::of(error(Fate::Unspecified)), Err(Failure::Unknown(_))));
        let refused = hop::not_applied("not the leader", None);
        assert!(matches!(Failure::of_status(&refused, "a:1"), Failure::NotDone(_)));
        let broken = Status::unavailable("connection reset");
        assert!(matches!(Failure::of_status(&broken, "a:1"), Failure::Unknown(_)));
        let foreign = Status::unimplemented("");
        assert!(Failure::of_status(&foreign, "a:1").to_string().contains("NameServer"));
    }
}
