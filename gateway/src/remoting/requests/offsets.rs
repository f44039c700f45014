//! Offsets of consumer groups and of queues.

use proto::{
    ConsumerGroup, Queue, QueueId, QueueOffset,
    acl::Actions,
    classic::{self, Response, commit::Rewind, request::Operation},
    remoting::{self, Frame, Header},
    users::Permission,
};

use super::{commit_audit, topic_origin};
use crate::{
    remoting::{
        call::{Call, Outcome, on_topic, success, wire},
        connection::{Change, Phase},
        cursor::CursorKey,
    },
    status::remoting::Rejection,
};

const READ: Actions = Actions::SUB.or(Actions::GET);

pub(in crate::remoting) async fn query(call: &mut Call) -> Outcome {
    let group: ConsumerGroup = call.required("consumerGroup")?;
    let queue = call.queue()?;
    call.authorize(
        "QueryConsumerOffset",
        [Permission::group(group.as_str(), READ), on_topic(&queue.topic, READ)],
    )?;
    call.earlier_changes().await;
    let zero_if_young =
        call.frame.field("setZeroIfNotFound").is_none_or(|it| it.eq_ignore_ascii_case("true"));
    let query =
        classic::QueryOffset { group: group.to_string(), queue: wire(&queue), zero_if_young };
    let key = CursorKey { group, broker: call.broker_group().await?, queue };
    let offset =
        call.at(&key.broker, Operation::QueryOffset(query)).await?.offset.ok_or_else(|| {
            Rejection::not_found("the consumer group has no offset in this queue")
        })?;
    call.connection.cursor(&key, |cursor| cursor.note_query(offset));
    Ok(success().with("offset", offset))
}

/// Go waits for no response to a commit, but does not mark it as one-way.
fn is_awaited(commit: &Frame) -> bool {
    !commit.is_one_way() && commit.language != "GO"
}

fn authorize_update(
    call: &mut Call,
    group: &ConsumerGroup,
    queue: &Queue,
) -> Result<(), Rejection> {
    let on_group = || Permission::group(group.as_str(), Actions::SUB.or(Actions::UPDATE));
    let permissions = std::iter::once_with(|| [on_group(), on_topic(&queue.topic, READ)]);
    call.authorize("UpdateConsumerOffset", permissions.flatten())
}

/// Completes a commit that no client waits for, if it repeats an offset that the leader confirmed
/// on this connection and that this replica still has. Consumers repeat each offset every 5 s, which
/// also corrects an outdated comparison. `None` if it needs [`update`].
pub(in crate::remoting) fn repeated_update(call: &mut Call, header: &Header) -> Option<Outcome> {
    let broker = call.own_group(header).filter(|_| !is_awaited(&call.frame))?;
    let offset = header.field("commitOffset")?.parse().ok()?;
    let topic = remoting::topic(header.field("topic")?).ok()?;
    let queue = Queue { topic, id: QueueId(header.field("queueId")?.parse().ok()?) };
    let group = header.field("consumerGroup")?.parse().ok()?;
    let key = CursorKey { group, broker: broker.clone(), queue };
    let is_repeated = !call.connection.has_change(header)
        && call.server.leaders.replica_of(broker)?.is_committed(
            &key.group,
            &key.queue,
            QueueOffset(offset),
        )
        && call.connection.cursor(&key, |cursor| cursor.is_stored(offset));
    is_repeated.then(|| authorize_update(call, &key.group, &key.queue).map(|()| success()))
}

/// Stores an offset, whether it is ahead of the group's or behind it, or responds why not.
pub(in crate::remoting) async fn update(call: &mut Call, change: Option<Change>) -> Outcome {
    let group: ConsumerGroup = call.required("consumerGroup")?;
    let queue = call.queue()?;
    authorize_update(call, &group, &queue)?;
    let offset: u64 = call.required("commitOffset")?;
    let key = CursorKey { group, broker: call.broker_group().await?, queue };
    if let Some(change) = &change {
        change.await_turn().await;
    }
    topic_origin::check_commit(call, &key, offset).await?;
    let has_pulled = call.connection.cursor(&key, |cursor| {
        cursor.begin_commit();
        cursor.has_pulled()
    });
    let is_consumer =
        has_pulled || call.server.clients.is_member(call.connection.id, key.group.as_str());
    if is_awaited(&call.frame) && !is_consumer {
        let commit = Box::pin(store(call, &key, offset, is_consumer));
        return Box::pin(commit_audit::audited(call, &key, offset, commit)).await;
    }
    store(call, &key, offset, is_consumer).await
}

/// The first call to the leader can only advance the offset, so it is harmless if it is repeated or
/// arrives late. A second call moves the offset back.
async fn store(call: &Call, key: &CursorKey, offset: u64, is_consumer: bool) -> Outcome {
    let is_awaited = is_awaited(&call.frame);
    let commit = |rewind: Rewind| {
        let group = key.group.to_string();
        let queue = wire(&key.queue);
        let commit = classic::Commit { group, queue, offset, rewind: rewind.into() };
        call.at(&key.broker, Operation::Commit(commit))
    };
    let mut stored = commit(Rewind::Never).await?;
    // A tool may replace a reset, and a consumer must follow it. A leader of an older release
    // reports no offset.
    let needs_rewind = match stored.moved {
        true => is_awaited && !is_consumer,
        false => stored.offset.is_none_or(|stored| stored > offset),
    };
    if needs_rewind {
        if is_awaited && call.connection.phase() == Phase::Closed {
            // The client has given up, and may have committed more over another connection.
            return Err(Rejection::failed("the connection closed before the offset went back"));
        }
        stored = commit(if is_consumer { Rewind::Always } else { Rewind::IfIdle }).await?;
    }
    if stored.moved {
        return Err(Rejection::invalid(format!(
            "the consumer group was reset or restored; pull from offset {} before committing",
            stored.offset()
        )));
    }
    call.connection.cursor(key, |cursor| cursor.end_commit(offset));
    Ok(success())
}

pub(in crate::remoting) async fn min(call: &mut Call) -> Outcome {
    Ok(success().with("offset", bounds(call, None).await?.min_offset))
}

pub(in crate::remoting) async fn max(call: &mut Call) -> Outcome {
    Ok(success().with("offset", bounds(call, None).await?.max_offset))
}

/// The first offset stored at the time or later; for an upper boundary, the last one stored at the
/// time or earlier.
pub(in crate::remoting) async fn search(call: &mut Call) -> Outcome {
    call.refuse_field("liteTopic")?;
    let time = u64::try_from(call.required::<i64>("timestamp")?).unwrap_or_default();
    let upper = u64::from(call.text("boundaryType").eq_ignore_ascii_case("upper"));
    let found = bounds(call, Some(time + upper)).await?;
    Ok(success().with("offset", found.offset().saturating_sub(upper).max(found.min_offset)))
}

async fn bounds(call: &mut Call, time_ms: Option<u64>) -> Result<Response, Rejection> {
    let queue = call.queue()?;
    call.authorize("QueryOffset", [on_topic(&queue.topic, READ)])?;
    call.at_leader(Operation::Bounds(classic::Bounds { queue: wire(&queue), time_ms })).await
}
