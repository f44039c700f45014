//! The `Change` call, which updates or deletes settings on every broker.

use std::fmt;

use proto::admin::{ChangeRequest, ChangeResponse, change_request::Change};

use super::Session;
use crate::failure::Failure;

/// Applies a change on every broker that it concerns.
pub(crate) async fn change(session: &Session, change: Change) -> Result<(), Failure> {
    apply(session, change).await.map(drop)
}

/// The result of a deletion. `Absent` is not a failure, because the response to an earlier attempt
/// may have been lost.
pub(crate) enum Deleted {
    Now,
    Absent,
}

impl Deleted {
    /// The value in JSON output.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Now => "deleted",
            Self::Absent => "absent",
        }
    }
}

impl fmt::Display for Deleted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Now => "deleted",
            Self::Absent => "does not exist",
        })
    }
}

pub(crate) async fn delete(session: &Session, change: Change) -> Result<Deleted, Failure> {
    let response = apply(session, change).await?;
    Ok(if response.absent { Deleted::Absent } else { Deleted::Now })
}

async fn apply(session: &Session, change: Change) -> Result<ChangeResponse, Failure> {
    let request = ChangeRequest { change: Some(change) };
    let response = session.call(request, |mut c, r| async move { c.change(r).await }).await?;
    Failure::of(response.error.clone())?;
    Ok(response)
}
