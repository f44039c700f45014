//! Finds the message that a ticket names, so that a request can be authorized for its topic.

use gateway_core::status::remoting::Rejection;
use proto::{
    BrokerName, Queue, QueueId,
    classic::{Locate, request::Operation},
    users::Permission,
};

use crate::call::Call;

/// The queue of the message, and its offset unless it is a half message. `None` if there is no such
/// message. Tickets can be guessed, so continue with [`authorize_found`] or [`not_found`].
pub(crate) async fn locate(
    call: &Call,
    broker: &BrokerName,
    locate: Locate,
) -> Result<Option<(Queue, Option<u64>)>, Rejection> {
    let mut found = call.at(broker, Operation::Locate(locate)).await?;
    let Some(queue) = found.queues.pop() else { return Ok(None) };
    Ok(Some((Queue { topic: queue.topic.parse()?, id: QueueId(queue.id) }, found.offset)))
}

/// Like [`locate`], for a client that names the message by its unique key or by an offset id.
/// RocketMQ goes by the position alone. An offset id need not hold this ticket: a retried message
/// has had several.
pub(super) async fn locate_by_any_id(
    call: &Call,
    broker: &BrokerName,
    ticket: u64,
    id: &str,
) -> Result<Option<(Queue, Option<u64>)>, Rejection> {
    // The client may have made up a unique key of the same form.
    match locate_by_key(call, broker, ticket, id).await? {
        None if is_offset_id(id) => locate_by_key(call, broker, ticket, "").await,
        found => Ok(found),
    }
}

/// Like [`locate`], for a message with this unique key; with an empty one, for any.
pub(super) async fn locate_by_key(
    call: &Call,
    broker: &BrokerName,
    ticket: u64,
    key: &str,
) -> Result<Option<(Queue, Option<u64>)>, Rejection> {
    locate(call, broker, Locate { ticket, topic: String::new(), message_id: key.to_owned() }).await
}

/// An IPv4 or IPv6 address, a port in four bytes, and a ticket, in hexadecimal.
fn is_offset_id(id: &str) -> bool {
    matches!(id.len(), 32 | 56)
        && id.bytes().all(|digit| digit.is_ascii_hexdigit())
        && id[id.len() - 24..].starts_with("0000")
}

/// Authorizes a request for the message that was found. Only the audit log names its topic.
pub(crate) fn authorize_found(
    call: &mut Call,
    operation: &'static str,
    permissions: impl IntoIterator<Item = Permission>,
) -> Result<(), Rejection> {
    call.authorize(operation, permissions).map_err(|_| missing_or_forbidden())
}

/// `plain` for a caller that may access every message. Any other cannot tell a missing message from
/// one that is not its own.
pub(crate) fn not_found(call: &Call, plain: Rejection) -> Rejection {
    match &call.caller.access {
        Some(access) if !access.may(&Permission::super_user()) => missing_or_forbidden(),
        Some(_) | None => plain,
    }
}

fn missing_or_forbidden() -> Rejection {
    Rejection::forbidden("no message has this id, or the user has no permission for it")
}
