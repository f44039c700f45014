//! A failure to show to the user, in the request's language.

use std::fmt::Display;

use axum::http::StatusCode;
use proto::admin::{
    self,
    error::{Cause, Fate},
};
use raftmq_admin::wording;

use crate::locale::{Language, Text, tr};

#[derive(Debug, Clone)]
pub(crate) struct Problem {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
    /// The broker groups whose leader has not responded.
    pub(crate) unreached: Vec<String>,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, message: impl Display) -> Self {
        Self { status, message: message.to_string(), unreached: Vec::new() }
    }

    pub(crate) fn invalid(message: impl Display) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    /// For the error of a parser or a check, which is in English.
    pub(crate) fn bad_value(error: impl Display) -> Self {
        Self::invalid(introduced(tr("a value in the form is not valid"), error))
    }
}

impl From<admin::Error> for Problem {
    fn from(error: admin::Error) -> Self {
        let status = match error.fate() {
            _ if error.cause() == Cause::PermissionDenied => StatusCode::FORBIDDEN,
            Fate::Rejected => StatusCode::BAD_REQUEST,
            Fate::NotDone => StatusCode::SERVICE_UNAVAILABLE,
            Fate::Unknown | Fate::Unspecified => StatusCode::GATEWAY_TIMEOUT,
        };
        let message = explained(error.cause(), &error.message);

        let is_unreached = |cause| matches!(cause, Cause::NoLeader | Cause::NoResponse);
        let unreached = error.failures.into_iter().filter(|failure| is_unreached(failure.cause()));
        Self { status, message, unreached: unreached.map(|failure| failure.broker_name).collect() }
    }
}

/// A server's message, with its cause.
pub(crate) fn explained(cause: Cause, message: &str) -> String {
    let cause = wording::cause(cause).map(|cause| Text(cause).to_string());
    introduced(cause.as_deref().unwrap_or(tr("the server reports an error")), message)
}

/// Another language puts its own words before a message in English.
fn introduced(words: &str, message: impl Display) -> String {
    if Language::current() == Language::English {
        return message.to_string();
    }
    format!("{words} ({message})")
}
