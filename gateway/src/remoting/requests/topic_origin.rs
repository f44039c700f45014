//! Keeps a commit for a deleted topic out of a new one with the same name, where it would pass over
//! unread messages. The evidence is the id of the topic that the connection has pulled from.

use std::time::Instant;

use proto::{
    QueueOffset,
    classic::{Query, query::By, request::Operation},
    internal::topic_id_in,
};

use crate::{
    Caller,
    remoting::{
        call::Call,
        client_reset::client_reset,
        connection::Connection,
        cursor::{Cursor, CursorKey, Origin},
        server::Server,
    },
    status::remoting::Rejection,
};

/// Whether this node can tell without a leader that a commit belongs to the topic as it is now.
pub(super) fn is_current(server: &Server, connection: &Connection, key: &CursorKey) -> bool {
    let Origin { topic_id, confirmed_route, .. } = connection.cursor(key, |it| it.origin());
    let Some(origin) = topic_id else { return true };
    let CursorKey { broker, queue, .. } = key;
    match server.leaders.replica_of(broker) {
        Some(replica) => replica.topic_id(&queue.topic).is_none_or(|id| id == origin),
        None => confirmed_route.is_some() && confirmed_route == route_version(server, key),
    }
}

/// Refuses an offset of a deleted topic. A consumer with a full buffer does not pull, so it is sent
/// to the new queue's start by a request: the evidence would be lost if it dialled again.
pub(super) async fn check_commit(
    call: &Call,
    key: &CursorKey,
    offset: u64,
) -> Result<(), Rejection> {
    let Call { server, connection, caller, frame, .. } = call;
    if !is_stale(server, connection, key, offset, caller.deadline).await? {
        return Ok(());
    }
    let is_stuck = connection.cursor(key, Cursor::note_stale_commit);
    if is_stuck {
        let CursorKey { group, broker, queue } = key;
        let start = [(queue.id, QueueOffset(0))];
        connection
            .send(client_reset(&frame.language, group, broker, &queue.topic, &start).one_way());
    }
    Err(refusal(key, offset))
}

pub(super) fn refusal(key: &CursorKey, offset: u64) -> Rejection {
    Rejection::invalid(format!(
        "offset {offset} belongs to a deleted topic; pull from the new {} before committing",
        key.queue.topic
    ))
}

/// Whether an offset belongs to a deleted topic, whose name a topic with messages has taken.
pub(super) async fn is_stale(
    server: &Server,
    connection: &Connection,
    key: &CursorKey,
    offset: u64,
    deadline: Instant,
) -> Result<bool, Rejection> {
    if is_current(server, connection, key) {
        return Ok(false);
    }
    let Origin { topic_id: origin, told, .. } = connection.cursor(key, |it| it.origin());
    // The client was sent to this offset of the new topic.
    if told == Some(offset) {
        return Ok(false);
    }
    let version = route_version(server, key);
    let last_consumed = offset.saturating_sub(1);
    let mut id = topic_id_at(server, key, last_consumed, deadline).await?;
    if id.is_none() && last_consumed > 0 {
        // A new queue may not have grown that far yet.
        id = topic_id_at(server, key, 0, deadline).await?;
    }
    if id == origin {
        connection.cursor(key, |cursor| cursor.confirm_origin(version));
    }
    // Without a message, the offset is beyond the queue's end or passes over nothing.
    Ok(id.is_some() && id != origin)
}

/// Asks the leader which topic the message at an offset belongs to.
async fn topic_id_at(
    server: &Server,
    key: &CursorKey,
    offset: u64,
    deadline: Instant,
) -> Result<Option<u32>, Rejection> {
    let CursorKey { broker, queue, .. } = key;
    let query = Query {
        topic: queue.topic.to_string(),
        by: Some(By::Offset(offset)),
        queue_id: queue.id.0,
        from_ms: 0,
        until_ms: u64::MAX,
        max_messages: 1,
    };
    let caller = Caller::this_node(deadline);
    let found = server.leaders.call(&caller, broker, Operation::Query(query)).await?;
    Ok(found.messages.first().and_then(|it| topic_id_in(it.ticket)))
}

/// A topic that is created again has another one.
fn route_version(server: &Server, key: &CursorKey) -> Option<u64> {
    server.leaders.view().topic(&key.queue.topic).map(|route| route.version)
}
