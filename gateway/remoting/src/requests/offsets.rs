//! Offsets of consumer groups and of queues.

use gateway_core::status::remoting::Rejection;
use proto::{
    BrokerName, ConsumerGroup, Queue, QueueId, QueueOffset,
    acl::Actions,
    classic::{self, OffsetBefore, Response, commit::Rewind, request::Operation},
    hop_rpc::Reader,
    remoting::{self, Frame, Header},
    users::Permission,
};

use super::{commit_audit, stuck_consumers};
use crate::{
    call::{Call, Outcome, on_topic, success, wire},
    connection::{Change, Phase},
    cursor::CursorKey,
    leaders::checked,
    lost_pulls::recovery,
};

const READ: Actions = Actions::SUB.or(Actions::GET);

pub(crate) async fn query(call: &mut Call) -> Outcome {
    let group: ConsumerGroup = call.required("consumerGroup")?;
    let queue = call.queue()?;
    call.authorize(
        "QueryConsumerOffset",
        [Permission::group(group.as_str(), READ), on_topic(&queue.topic, READ)],
    )?;
    call.earlier_changes().await;
    let zero_if_young = call
        .frame
        .field("setZeroIfNotFound")
        .is_none_or(|value| value.eq_ignore_ascii_case("true"));
    let query =
        classic::QueryOffset { group: group.to_string(), queue: wire(&queue), zero_if_young };
    let key = CursorKey { group, broker: call.broker_group().await?, queue };
    let reader = call.connection.identity.lookup_reader();
    let found = call.server.leaders.call_as_reader(
        &call.caller,
        &key.broker,
        Operation::QueryOffset(query),
        reader,
    );
    let Some(offset) = checked(found.await)?.offset else {
        return Err(no_offset(call, &key.group));
    };

    call.connection.cursor(&key, |cursor| cursor.note_query(offset));
    recovery::note_offset_query(call, &key);
    Ok(success().with("offset", offset))
}

/// A client that is told so starts at the queue's end. One whose rebalance was forced has started
/// earlier, and the leader can tell where only once it has its heartbeat.
fn no_offset(call: &Call, group: &ConsumerGroup) -> Rejection {
    let is_member = call.server.clients.is_member(call.connection.id, group.as_str());
    if !is_member && call.connection.lost_pull_checks.was_omitted() {
        return Rejection::unavailable("the consumer's start is unknown until its next heartbeat");
    }
    Rejection::not_found("the consumer group has no offset in this queue")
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
pub(crate) fn repeated_update(call: &mut Call, header: &Header) -> Option<Outcome> {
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
pub(crate) async fn update(call: &mut Call, change: Option<Change>) -> Outcome {
    let group: ConsumerGroup = call.required("consumerGroup")?;
    let queue = call.queue()?;
    authorize_update(call, &group, &queue)?;
    let key = CursorKey { group, broker: call.broker_group().await?, queue };
    if !is_awaited(&call.frame) {
        recovery::start_after_commit(call, &key);
    }

    let offset: u64 = call.required("commitOffset")?;
    if let Some(change) = &change {
        change.await_turn().await;
    }
    let has_pulled = call.connection.cursor(&key, |cursor| {
        cursor.begin_commit();
        cursor.has_pulled()
    });
    let is_consumer =
        has_pulled || call.server.clients.is_member(call.connection.id, key.group.as_str());

    let call = &*call;
    let commit = async {
        let mut before = None;
        let outcome = store(call, &key, offset, is_consumer, &mut before).await;
        (outcome, before)
    };
    if is_awaited(&call.frame) && !is_consumer {
        return Box::pin(commit_audit::audited(call, &key, offset, commit)).await;
    }
    commit.await.0
}

/// The first call to the leader can only advance the offset, so it is harmless if it is repeated or
/// arrives late. A second call moves the offset back. For a tool, `before` gets the former offset.
async fn store(
    call: &Call,
    key: &CursorKey,
    offset: u64,
    is_consumer: bool,
    before: &mut Option<OffsetBefore>,
) -> Outcome {
    let is_awaited = is_awaited(&call.frame);
    let mut reader = call.connection.identity.reader(&key.group);
    reader.is_tool = is_awaited && !is_consumer;
    // A pull shows whether the application chooses its offsets, and a commit does not.
    reader.shares_offsets = false;
    call.connection.cursor(key, |cursor| {
        reader.has_pulled = cursor.has_pulled() && !cursor.was_told(offset);
        reader.commits_unread = cursor.is_unread(offset);
    });

    let commit = |rewind| commit_at_leader(call, key, offset, rewind, reader);
    let response = commit(Rewind::Never).await?;
    *before = response.offset_before;
    let mut stored = check_commit(call, key, response, reader)?;

    // A tool may replace a reset, and a consumer must follow it.
    let needs_rewind =
        if stored.moved { is_awaited && !is_consumer } else { stored.offset() > offset };
    if needs_rewind {
        if is_awaited && call.connection.phase() == Phase::Closed {
            // The client has given up, and may have committed more over another connection.
            return Err(Rejection::failed("the connection closed before the offset went back"));
        }
        let response = commit(if is_consumer { Rewind::Always } else { Rewind::IfIdle }).await?;
        stored = check_commit(call, key, response, reader)?;
    }
    if stored.moved {
        return Err(Rejection::invalid(format!(
            "the consumer group was reset; pull from offset {} before committing",
            stored.offset()
        )));
    }
    call.connection.cursor(key, |cursor| cursor.end_commit(offset));
    Ok(success())
}

async fn commit_at_leader(
    call: &Call,
    key: &CursorKey,
    offset: u64,
    rewind: Rewind,
    reader: Reader,
) -> Result<Response, Rejection> {
    let CursorKey { group, broker, queue } = key;
    let commit = Operation::Commit(classic::Commit {
        group: group.to_string(),
        queue: wire(queue),
        offset,
        rewind: rewind.into(),
    });
    call.server.leaders.call_as_reader(&call.caller, broker, commit, reader).await
}

/// Turns the leader's refusal into a rejection.
fn check_commit(
    call: &Call,
    key: &CursorKey,
    mut response: Response,
    reader: Reader,
) -> Result<Response, Rejection> {
    let Err(rejection) = Rejection::check(response.status.take()) else { return Ok(response) };

    // A consumer with a full buffer does not pull, so only a request can send it back.
    if let Some(resume_at) = response.offset.filter(|_| !reader.is_tool)
        && call.connection.cursor(key, |cursor| cursor.note_stale_commit(resume_at))
    {
        stuck_consumers::send_back(call, key, QueueOffset(resume_at));
    }
    Err(rejection)
}

pub(crate) async fn min(call: &mut Call) -> Outcome {
    Ok(success().with("offset", bounds(call, Wanted::Start).await?.min_offset))
}

pub(crate) async fn max(call: &mut Call) -> Outcome {
    let found = bounds(call, Wanted::End).await?;
    Ok(success().with("offset", found.offset.unwrap_or(found.max_offset)))
}

/// A broadcasting consumer starts a queue at the end that it is told. It finds an added queue only with
/// its next route, so it is told the end as of its subscription, until it has pulled from the queue.
fn broadcast_start(call: &Call, broker: &BrokerName, queue: &Queue) -> Option<u64> {
    let unstarted = call.connection.identity.broadcasts(&queue.topic).into_iter();
    let unstarted = unstarted.filter_map(|(group, since)| {
        let key = CursorKey { group, broker: broker.clone(), queue: queue.clone() };
        let state = call.connection.pull_state(&key);
        (!state.is_open && !state.is_served).then_some(since.0 + 1)
    });
    unstarted.min()
}

/// The first offset stored at the time or later; for an upper boundary, the last one stored at the
/// time or earlier.
pub(crate) async fn search(call: &mut Call) -> Outcome {
    call.refuse_field("liteTopic")?;
    let time = u64::try_from(call.required::<i64>("timestamp")?).unwrap_or_default();
    let upper = u64::from(call.text("boundaryType").eq_ignore_ascii_case("upper"));
    let found = bounds(call, Wanted::Time(time + upper)).await?;
    Ok(success().with("offset", found.offset().saturating_sub(upper).max(found.min_offset)))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted {
    Start,
    End,
    Time(u64),
}

async fn bounds(call: &mut Call, wanted: Wanted) -> Result<Response, Rejection> {
    let queue = call.queue()?;
    call.authorize("QueryOffset", [on_topic(&queue.topic, READ)])?;

    // Applications also ask for the end to measure their lag.
    let mut reader = call.connection.identity.lookup_reader();
    reader.is_seeking = wanted != Wanted::End;

    let broker = call.broker_group().await?;
    let time_ms = match wanted {
        Wanted::Start => None,
        Wanted::End => broadcast_start(call, &broker, &queue),
        Wanted::Time(time) => Some(time),
    };
    let bounds = Operation::Bounds(classic::Bounds { queue: wire(&queue), time_ms });
    checked(call.server.leaders.call_as_reader(&call.caller, &broker, bounds, reader).await)
}
