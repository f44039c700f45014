//! The `Change` call, which updates or deletes settings on every broker.

use proto::admin::{ChangeRequest, change_request::Change};

use super::Session;
use crate::failure::Failure;

/// Applies a change on every broker that it concerns.
pub(crate) async fn change(session: &Session, change: Change) -> Result<(), Failure> {
    session.call(ChangeRequest { change: Some(change) }).await.map(drop)
}
