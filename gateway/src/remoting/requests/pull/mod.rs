//! Pulls, and the commits piggybacked on them.

mod parked;
mod pending;

use std::{
    ops::ControlFlow,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::FutureExt;
use proto::{
    BrokerName, ConsumerGroup, QueueOffset,
    acl::Actions,
    classic::{self, commit::Rewind, request::Operation},
    limits,
    remoting::Frame,
    users::Permission,
};
use tokio::sync::OwnedSemaphorePermit;

use self::{
    parked::ParkedPulls,
    pending::{PendingPull, header},
};
use super::members::{check_expression_type, filter};
use crate::{
    local::pull::ClassicPull,
    remoting::{
        call::{Call, on_topic, wire},
        connection::Change,
    },
    status::remoting::{PULL_OFFSET_MOVED, Rejection},
};

/// Bits of a pull's sysFlag.
const HAS_COMMIT: i32 = 1;
const MAY_SUSPEND: i32 = 2;
const HAS_SUBSCRIPTION: i32 = 4;
const CLASS_FILTER: i32 = 8;
/// The `requestSource` with which RocketMQ's proxy has the broker keep broadcast offsets.
const PROXY_FOR_BROADCAST: &str = "1";
/// At most one piggybacked commit per queue is sent in this interval. Clients send their latest
/// offset every 5 s, and when they release the queue.
const COMMIT_INTERVAL: Duration = Duration::from_millis(100);

/// The pulls of one connection.
#[derive(Default)]
pub(in crate::remoting) struct Pulls(Option<ParkedPulls>);

impl Pulls {
    /// Starts a pull, which holds `permit` until it ends.
    pub(in crate::remoting) fn start(&mut self, mut call: Call, permit: OwnedSemaphorePermit) {
        let parked = self
            .0
            .get_or_insert_with(|| ParkedPulls::spawn(&call.server, &call.connection))
            .clone();
        let change = call.connection.begin_change(call.sequence, &call.frame);
        tokio::spawn(async move {
            let pull = match prepare(&mut call, change).await {
                Ok(ControlFlow::Continue((broker, request))) => {
                    PendingPull::new(call.detach(permit), broker, request)
                }
                Ok(ControlFlow::Break(response)) => return call.respond(Ok(response)),
                Err(rejection) => return call.respond(Err(rejection)),
            };
            parked.run(pull).await;
        });
    }
}

/// Parses and authorizes a pull, and starts its commit. Breaks with the response to a negative offset.
async fn prepare(
    call: &mut Call,
    change: Change,
) -> Result<ControlFlow<Frame, (BrokerName, ClassicPull)>, Rejection> {
    let (group, queue): (ConsumerGroup, _) = (call.required("consumerGroup")?, call.queue()?);
    let permissions =
        [Permission::group(group.as_str(), Actions::SUB), on_topic(&queue.topic, Actions::SUB)];
    call.authorize("PullMessage", permissions)?;
    let broker = call.broker_group().await?;
    let flags: i32 = call.required("sysFlag")?;
    refuse_unsupported(call, flags)?;
    let Ok(offset) = u64::try_from(call.required::<i64>("queueOffset")?) else {
        let bounds = classic::Bounds { queue: wire(&queue), time_ms: None };
        let bounds = call.at(&broker, Operation::Bounds(bounds)).await?;
        return Ok(ControlFlow::Break(header(PULL_OFFSET_MOVED, &bounds, bounds.min_offset)));
    };
    let commit = call.optional::<i64>("commitOffset")?.filter(|_| flags & HAS_COMMIT != 0);
    let suspend = call.optional("suspendTimeoutMillis")?.filter(|_| flags & MAY_SUSPEND != 0);
    let wait = Duration::from_millis(suspend.unwrap_or(0)).min(limits::LONG_POLL_MAX);
    let max_bytes = call.optional::<i64>("maxMsgBytes")?.and_then(|max| max.try_into().ok());
    let inline = flags & HAS_SUBSCRIPTION != 0;
    let request = ClassicPull {
        group,
        queue,
        offset: QueueOffset(offset),
        max_messages: call.required("maxMsgNums")?,
        max_bytes: max_bytes.unwrap_or(0),
        filter: inline
            .then(|| filter(call.text("expressionType"), call.text("subscription")).into()),
        subscription_version: call.optional("subVersion")?.unwrap_or_default(),
        checks_tags: call.text("expressionType") == "TAG",
        client: call.client_id().parse().ok(),
        wait_until: Instant::now() + wait,
        deadline: call.caller.deadline + wait,
    };
    if let Some(offset) = commit.and_then(|offset| offset.try_into().ok()) {
        start_commit(call, &broker, &request, offset, change);
    }
    Ok(ControlFlow::Continue((broker, request)))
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

/// Commits in the background; the pull neither waits for the commit nor fails with it. This only
/// advances the offset, since a pull may carry one from before a commit on another connection.
fn start_commit(call: &Call, broker: &BrokerName, pull: &ClassicPull, offset: u64, change: Change) {
    if let Some(local) = call.server.leaders.replica_of(broker)
        && change.await_turn().now_or_never().is_some()
        && local.defer_commit(pull, QueueOffset(offset))
    {
        return;
    }
    let key = (pull.group.clone(), broker.clone(), pull.queue.clone());
    let is_due = call.connection.cursor(&key, |cursor| {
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
        change.await_turn().await;
        if let Err(rejection) = server.leaders.call(&caller, &broker, commit).await {
            tracing::debug!(?rejection, "failed to commit the offset of a pull");
        }
        drop(change);
    });
}
