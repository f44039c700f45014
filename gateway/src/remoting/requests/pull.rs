//! Pulls, and the commits piggybacked on them.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use proto::{
    ConsumerGroup,
    acl::Actions,
    classic::{self, Response, commit::Rewind, request::Operation},
    clock::millis,
    limits,
    remoting::Frame,
    users::Permission,
};

use super::members::{check_expression_type, filter};
use crate::{
    Caller,
    remoting::{
        call::{Call, Outcome, on_topic, wire},
        connection::{Change, CursorKey},
        records,
    },
    status::remoting::{
        PULL_NOT_FOUND, PULL_OFFSET_MOVED, PULL_RETRY_IMMEDIATELY, Rejection,
        SUBSCRIPTION_NOT_EXIST, SUCCESS,
    },
};

/// Bits of a pull's sysFlag.
const HAS_COMMIT: i32 = 1;
const MAY_SUSPEND: i32 = 2;
const HAS_SUBSCRIPTION: i32 = 4;
const CLASS_FILTER: i32 = 8;
/// The `requestSource` with which RocketMQ's proxy has the broker keep broadcast offsets.
const PROXY_FOR_BROADCAST: &str = "1";
/// At most one piggybacked commit per queue is applied in this interval. Clients send their latest
/// offset every 5 s, and when they release the queue.
const COMMIT_INTERVAL: Duration = Duration::from_millis(100);
/// Delay before a client that reads too slowly is asked to pull again.
const CONGESTION_DELAY: Duration = Duration::from_millis(100);
/// A pull that fails with less time left has been held as long as possible.
const DEADLINE_MARGIN: Duration = Duration::from_secs(1);

pub(in crate::remoting) async fn pull(call: &mut Call, change: Option<Change>) -> Outcome {
    let (group, queue): (ConsumerGroup, _) = (call.required("consumerGroup")?, call.queue()?);
    let permissions =
        [Permission::group(group.as_str(), Actions::SUB), on_topic(&queue.topic, Actions::SUB)];
    call.authorize("PullMessage", permissions)?;
    let key = (group, call.broker_group().await?, queue);
    let flags: i32 = call.required("sysFlag")?;
    refuse_unsupported(call, flags)?;
    let Ok(offset) = u64::try_from(call.required::<i64>("queueOffset")?) else {
        let bounds = classic::Bounds { queue: wire(&key.2), time_ms: None };
        let bounds = call.at(&key.1, Operation::Bounds(bounds)).await?;
        return Ok(header(PULL_OFFSET_MOVED, &bounds, bounds.min_offset));
    };
    let commit = call.optional::<i64>("commitOffset")?.filter(|_| flags & HAS_COMMIT != 0);
    spawn_commit(call, &key, commit.and_then(|offset| offset.try_into().ok()), change);

    let suspend = call.optional("suspendTimeoutMillis")?.filter(|_| flags & MAY_SUSPEND != 0);
    let wait = Duration::from_millis(suspend.unwrap_or(0)).min(limits::LONG_POLL_MAX);
    call.caller.deadline += wait;
    let max_bytes = call.optional::<i64>("maxMsgBytes")?.and_then(|max| max.try_into().ok());
    let inline = flags & HAS_SUBSCRIPTION != 0;
    let request = classic::Pull {
        group: key.0.to_string(),
        queue: wire(&key.2),
        offset,
        max_messages: call.required("maxMsgNums")?,
        wait_ms: millis(wait),
        filter: inline.then(|| filter(call.text("expressionType"), call.text("subscription"))),
        subscription_version: call.optional("subVersion")?.unwrap_or_default(),
        client_id: call.client_id(),
        checks_tags: call.text("expressionType") == "TAG",
        max_bytes: max_bytes.unwrap_or(0),
    };
    let nothing = |code| header(code, &Response::default(), offset);
    let pulled = tokio::select! {
        denial = call.caller.revoked() => return Err(denial.into()),
        pulled = at_leader(call, &key, request) => pulled,
        () = call.connection.closed() => return Ok(nothing(PULL_NOT_FOUND)),
    };
    let mut pulled = match pulled {
        Ok(pulled) if pulled.no_subscription => {
            let remark =
                "the group's current subscription is not known yet; it comes with a heartbeat";
            return Err(Rejection::new(SUBSCRIPTION_NOT_EXIST, remark));
        }
        // The pull waited for a leader until its deadline. An error would only make the client
        // pause.
        Err(rejection)
            if !wait.is_zero()
                && rejection.is_transient()
                && !rejection.is_busy()
                && is_near_deadline(&call.caller) =>
        {
            return Ok(nothing(PULL_NOT_FOUND));
        }
        pulled => pulled?,
    };
    let next = pulled.offset.unwrap_or(offset);
    if pulled.messages.is_empty() {
        let code = match (pulled.moved, next > offset) {
            (true, _) => PULL_OFFSET_MOVED,
            (false, true) => PULL_RETRY_IMMEDIATELY,
            (false, false) => PULL_NOT_FOUND,
        };
        return Ok(header(code, &pulled, next));
    }
    if call.connection.is_congested() {
        drop(pulled);
        tokio::time::sleep(CONGESTION_DELAY).await;
        return Ok(nothing(PULL_RETRY_IMMEDIATELY));
    }
    let (host, cluster) = (call.store_host(&key.1), call.server.cluster_of(&key.1));
    let (body, cut) = records::write(std::mem::take(&mut pulled.messages), host, &cluster)?;
    Ok(header(SUCCESS, &pulled, cut.map_or(next, i64::cast_unsigned)).with_body(body))
}

fn refuse_unsupported(call: &Call, flags: i32) -> Result<(), Rejection> {
    if flags & CLASS_FILTER != 0 {
        return Err(Rejection::invalid("class filters are not supported by RaftMQ; use SQL92"));
    }
    if call.text("requestSource") == PROXY_FOR_BROADCAST {
        call.refuse_field("requestSource")?;
    }
    call.refuse_field("liteTopic")?;
    check_expression_type(call.text("expressionType"))
}

/// The leader reports a reset even to a pull from its target, so that the client drops the messages
/// it has prefetched. A client that was just sent to that offset has none, and Java 4 would pause
/// for 10 s or more.
async fn at_leader(
    call: &Call,
    key: &CursorKey,
    request: classic::Pull,
) -> Result<Response, Rejection> {
    let told = call.connection.cursor(key, |cursor| cursor.told.take());
    let again = told.filter(|told| *told == request.offset).map(|_| request.clone());
    let mut pulled = call.at(&key.1, Operation::Pull(request)).await?;
    if let Some(again) = again.filter(|_| pulled.moved && pulled.offset == told) {
        pulled = call.at(&key.1, Operation::Pull(again)).await?;
    }
    call.connection.cursor(key, |cursor| {
        cursor.has_pulled = true;
        if pulled.moved {
            cursor.told = pulled.offset;
        }
    });
    Ok(pulled)
}

fn is_near_deadline(caller: &Caller) -> bool {
    caller.remaining(Instant::now()) < DEADLINE_MARGIN
}

fn header(code: i32, pulled: &Response, next: u64) -> Frame {
    Frame::new(code)
        .with("suggestWhichBrokerId", 0)
        .with("nextBeginOffset", next)
        .with("minOffset", pulled.min_offset)
        .with("maxOffset", pulled.max_offset.max(next))
}

/// Commits in the background; the pull neither waits for the commit nor fails with it. This only
/// advances the offset, since a pull may carry one from before a commit on another connection.
fn spawn_commit(call: &Call, key: &CursorKey, offset: Option<u64>, change: Option<Change>) {
    let Some(offset) = offset else { return };
    let is_due = call.connection.cursor(key, |cursor| {
        let is_due = cursor
            .last_commit
            .is_none_or(|(last, at)| last != offset && at.elapsed() >= COMMIT_INTERVAL);
        if is_due {
            cursor.last_commit = Some((offset, Instant::now()));
        }
        is_due
    });
    if !is_due {
        return;
    }
    let (group, queue, rewind) = (key.0.to_string(), wire(&key.2), Rewind::Never.into());
    let commit = Operation::Commit(classic::Commit { group, queue, offset, rewind });
    let (server, caller, broker) = (Arc::clone(&call.server), call.caller.clone(), key.1.clone());
    tokio::spawn(async move {
        if let Some(change) = &change {
            change.await_turn().await;
        }
        if let Err(rejection) = server.leaders.call(&caller, &broker, commit).await {
            tracing::debug!(?rejection, "failed to commit the offset of a pull");
        }
        drop(change);
    });
}
