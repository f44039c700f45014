//! Keeps a commit for a deleted topic out of a new one with the same name, where it would pass over
//! unread messages. The evidence is the id of the topic that the connection has pulled from.

use std::time::Instant;

use proto::{
    classic::{Query, query::By, request::Operation},
    internal::topic_id_in,
};

use crate::{
    Caller,
    remoting::{
        connection::{Connection, CursorKey},
        server::Server,
    },
    status::remoting::Rejection,
};

/// Whether this node can tell without a leader that a commit belongs to the topic as it is now.
pub(super) fn is_current(server: &Server, connection: &Connection, key: &CursorKey) -> bool {
    let (origin, confirmed) = connection.cursor(key, |it| (it.topic_id, it.confirmed_route));
    let Some(origin) = origin else { return true };
    let (_, broker, queue) = key;
    match server.leaders.replica_of(broker) {
        Some(replica) => replica.topic_id(&queue.topic).is_none_or(|id| id == origin),
        None => confirmed.is_some() && confirmed == route_version(server, key),
    }
}

/// Refuses an offset of a deleted topic.
pub(super) async fn check(
    server: &Server,
    connection: &Connection,
    key: &CursorKey,
    offset: u64,
    deadline: Instant,
) -> Result<(), Rejection> {
    if offset == 0 || is_current(server, connection, key) {
        return Ok(());
    }
    let (origin, told) = connection.cursor(key, |it| (it.topic_id, it.told));
    // A pull has sent the client to this offset of the new topic.
    if told == Some(offset) {
        return Ok(());
    }
    let version = route_version(server, key);
    let (_, broker, queue) = key;
    let last_consumed = Query {
        topic: queue.topic.to_string(),
        by: Some(By::Offset(offset - 1)),
        queue_id: queue.id.0,
        from_ms: 0,
        until_ms: u64::MAX,
        max_messages: 1,
    };
    let caller = Caller::this_node(deadline);
    let found = server.leaders.call(&caller, broker, Operation::Query(last_consumed)).await?;
    // Without that message, the offset is beyond the queue's end or passes over nothing.
    let Some(id) = found.messages.first().and_then(|it| topic_id_in(it.ticket)) else {
        return Ok(());
    };
    if origin != Some(id) {
        return Err(Rejection::invalid(format!(
            "offset {offset} belongs to a deleted topic; pull from the new {} before committing",
            queue.topic
        )));
    }
    connection.cursor(key, |cursor| cursor.confirmed_route = version);
    Ok(())
}

/// A topic that is created again has another one.
fn route_version(server: &Server, (_, _, queue): &CursorKey) -> Option<u64> {
    server.leaders.view().topic(&queue.topic).map(|route| route.version)
}
