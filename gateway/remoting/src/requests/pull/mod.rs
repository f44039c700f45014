//! Classic pulls, and the commits piggybacked on them.
//!
//! A replica serves the pulls of its own clients from its own log, also as a follower (decision 31).
//! A pull that this node cannot serve is forwarded to the leader.
//!
//! # Ownership
//!
//! One [`PendingPull`] owns all state of a pull, so dropping it cancels the pull. It is never
//! shared: it moves between the future that runs it and the connection's [`ParkedPulls`].
//!
//! ```text
//! PendingPull                 the request, its permit, and the address of its response
//! └─ BrokerPull               its place among the queue's waiters (a `dyn LocalPull`)
//!    └─ ClassicPullState      whether the consumer group's filter is still current
//!       └─ OpenPull           the scan position, the replica's role, the confirmation
//! ```
//!
//! The last three are in the `broker` crate, whose `operations::pull` describes the read itself.
//!
//! The connection's [`Cursor`](crate::cursor::Cursor) is no part of a pull: it links one
//! pull to the next. A pull copies its context from the cursor when it begins, and reports to the
//! cursor when it has read.
//!
//! # States
//!
//! ```text
//!             parsed and authorized
//!                      │
//!                      ▼        no replica here may serve it
//!         ┌───────▶ Beginning ────────────────────────────────┐
//! Restart │            │                                      │
//!         │            ▼              Forward                 ▼
//!         └──────── Reading ────────────────────────────▶ Forwarded
//!                   │  ▲  │                                   │
//!           Waiting │  │  └────────── Done ────────────┐      │ the leader
//!                   ▼  │ woken, or its wait has ended  ▼      │ responds
//!                   Parked ──────────────────────▶ Responded ◀┘
//!                          its permission is revoked
//! ```
//!
//! `Restart`, `Forward`, `Waiting` and `Done` are the broker's
//! [`PullStep`](gateway_core::local::pull::PullStep)s. A pull restarts when this node gains or loses the
//! leadership. It also begins again, once, if the leader sends the client to the offset that it was
//! just sent to. A parked pull has no task. A forwarded pull keeps its task, and waits at the leader.
//!
//! Three events end a pull without messages:
//!
//! - The connection is released. This ends a pull in any state.
//! - A heartbeat replaces a filter of the connection. The old filter could skip messages, so the
//!   client is told to pull again. A parked pull notices the change when it next runs.
//! - The client reads its responses too slowly. It is told to pull again after a delay.

mod parked;
mod pending;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures::FutureExt;
use gateway_core::{
    capacity::{PollKind, PollShare},
    local::pull::ClassicPull,
    status::remoting::{Rejection, ResponseStatus},
};
use proto::{
    BrokerName, ConsumerGroup, Queue, QueueId, QueueOffset,
    acl::Actions,
    classic::{self, request::Operation},
    limits,
    remoting::{self, Header},
    users::Permission,
};

use self::{
    parked::{PULLS_PER_TURN, ParkedPulls},
    pending::PendingPull,
};
use super::members::{check_expression_type, filter};
use crate::{
    call::{Call, Outcome, on_topic, wire},
    connection::Change,
    cursor::CursorKey,
    field::Field,
    leaders::checked,
    permit::Permit,
};

/// Bits of a pull's sysFlag.
const HAS_COMMIT: i32 = 1;
const MAY_SUSPEND: i32 = 2;
const HAS_SUBSCRIPTION: i32 = 4;
const CLASS_FILTER: i32 = 8;
const LITE_PULL: i32 = 16;
/// The `requestSource` with which RocketMQ's proxy has the broker keep broadcast offsets.
const PROXY_FOR_BROADCAST: &str = "1";
/// Responses of this size are written before the next pull is read, so that the client decodes one
/// while this node builds the next.
const WRITE_AFTER_BYTES: usize = 16 << 10;

/// The pulls of one connection.
#[derive(Default)]
pub(crate) struct Pulls {
    parked: Option<ParkedPulls>,
    started: usize,
}

/// A pull that is authorized.
struct Parsed {
    request: ClassicPull,
    /// Its offset is negative.
    is_negative: bool,
    commit: Option<u64>,
    share: Option<Box<PollShare>>,
}

/// A piggybacked commit, with its place among the connection's commits.
struct Commit {
    offset: u64,
    change: Change,
}

impl Pulls {
    /// Starts a pull, which holds `permit` until it ends. Most respond or are parked before this
    /// returns. The frame of `call` has no fields: they are read from `header`.
    pub(crate) async fn start(&mut self, mut call: Call, header: &Header, mut permit: Permit) {
        self.started += 1;
        if self.started.is_multiple_of(PULLS_PER_TURN)
            || call.connection.unwritten() > WRITE_AFTER_BYTES
        {
            tokio::task::yield_now().await;
        }
        let Parsed { request, is_negative, commit, share } = match parse(&mut call, header) {
            Ok(parsed) => parsed,
            Err(rejection) => return call.respond(Err(rejection)),
        };
        permit.begin_poll(request.filter_bytes());
        let parked =
            self.parked.get_or_insert_with(|| ParkedPulls::spawn(&call.server, &call.connection));
        let with_change =
            |offset| Commit { offset, change: call.connection.begin_change(call.sequence, header) };
        if let Some(broker) = call.own_group(header).filter(|_| !is_negative).cloned() {
            let is_deferred = |offset| {
                !call.connection.has_change(header)
                    && defer_commit(&call, &broker, &request, offset)
            };
            if let Some(commit) = commit.filter(|offset| !is_deferred(*offset)).map(with_change) {
                start_commit(&call, &broker, &request, commit);
            }
            parked.start(PendingPull::new(call.detach(permit, share), broker, request, commit));
        } else {
            let parked = parked.clone();
            let change = commit.map(with_change);
            call.frame.fields = header.to_fields();
            tokio::spawn(async move {
                let broker = match call.broker_group().await {
                    Ok(broker) if is_negative => {
                        return call.respond(to_start(&call, &broker, &request.queue).await);
                    }
                    Ok(broker) => broker,
                    Err(rejection) => return call.respond(Err(rejection)),
                };
                if let Some(commit) = change {
                    start_commit(&call, &broker, &request, commit);
                }
                parked.start(PendingPull::new(call.detach(permit, share), broker, request, commit));
            });
        }
    }
}

fn parse(call: &mut Call, header: &Header) -> Result<Parsed, Rejection> {
    let field = |name| Field { name, value: header.field(name) };
    let text = |name| header.field(name).unwrap_or_default();
    let group: ConsumerGroup = field("consumerGroup").required()?;
    let topic = remoting::topic(text("topic"))?;
    let queue = Queue { topic, id: QueueId(field("queueId").required()?) };
    let permissions =
        || [Permission::group(group.as_str(), Actions::SUB), on_topic(&queue.topic, Actions::SUB)];
    call.authorize("PullMessage", std::iter::once_with(permissions).flatten())?;
    let flags: i32 = field("sysFlag").required()?;
    if flags & CLASS_FILTER != 0 {
        return Err(Rejection::invalid("class filters are not supported by RaftMQ; use SQL92"));
    }
    if text("requestSource") == PROXY_FOR_BROADCAST {
        field("requestSource").refuse()?;
    }
    field("liteTopic").refuse()?;
    let expression_type = text("expressionType");
    check_expression_type(expression_type)?;
    let offset: i64 = field("queueOffset").required()?;
    let unsigned = |name| field(name).optional::<i64>().map(|number| u64::try_from(number?).ok());
    let commit = unsigned("commitOffset")?.filter(|_| flags & HAS_COMMIT != 0);
    let suspend = field("suspendTimeoutMillis").optional()?.filter(|_| flags & MAY_SUSPEND != 0);
    let wait = Duration::from_millis(suspend.unwrap_or(0)).min(limits::LONG_POLL_MAX);
    let inline = flags & HAS_SUBSCRIPTION != 0;

    // A short job may never send a heartbeat, but its pulls bring their own filter. A lite pull
    // consumer keeps its own position, and looks up the queue's start before a seek.
    let mut reader = call.connection.identity.reader(&group);
    reader.shares_offsets |= reader.client == 0 && inline;
    reader.shares_offsets &= flags & LITE_PULL == 0;

    let request = ClassicPull {
        group,
        queue,
        offset: QueueOffset(offset.try_into().unwrap_or(0)),
        max_messages: field("maxMsgNums").required()?,
        max_bytes: unsigned("maxMsgBytes")?.unwrap_or(0),
        filter: inline.then(|| filter(expression_type, text("subscription")).into()),
        subscription_version: field("subVersion").optional()?.unwrap_or_default(),
        checks_tags: expression_type == "TAG",
        is_repositioned: false,
        client: call.client_id().parse().ok(),
        reader,
        wait_until: Instant::now() + wait,
        deadline: call.caller.deadline + wait,
    };

    Ok(Parsed { request, is_negative: offset < 0, commit, share: call.admit_poll(PollKind::Pull)? })
}

/// Sends the client to the first offset of the queue.
async fn to_start(call: &Call, broker: &BrokerName, queue: &Queue) -> Outcome {
    let bounds = classic::Bounds { queue: wire(queue), time_ms: None };
    let bounds = call.at(broker, Operation::Bounds(bounds)).await?;
    Ok(pending::header(ResponseStatus::OffsetMoved, &bounds, bounds.min_offset))
}

/// See [`gateway_core::Local::defer_commit`].
fn defer_commit(call: &Call, broker: &BrokerName, pull: &ClassicPull, offset: u64) -> bool {
    let local = call.server.leaders.replica_of(broker);
    local.is_some_and(|local| local.defer_commit(pull, QueueOffset(offset)))
}

/// Commits in the background; the pull neither waits for the commit nor fails with it. This only
/// advances the offset, since a pull may carry one from before a commit on another connection.
fn start_commit(call: &Call, broker: &BrokerName, pull: &ClassicPull, commit: Commit) {
    let Commit { offset, change } = commit;
    if change.await_turn().now_or_never().is_some() && defer_commit(call, broker, pull, offset) {
        return;
    }
    let key = CursorKey::of_pull(broker, pull);
    if !call.connection.cursor(&key, |cursor| cursor.admit_piggybacked_commit(offset)) {
        return;
    }
    let group = key.group.to_string();
    let queue = wire(&key.queue);
    let rewind = classic::commit::Rewind::Carried.into();
    let commit = Operation::Commit(classic::Commit { group, queue, offset, rewind });
    let server = Arc::clone(&call.server);
    let reader = pull.reader;
    let caller = call.caller.clone();
    tokio::spawn(async move {
        change.await_turn().await;
        let committed = server.leaders.call_as_reader(&caller, &key.broker, commit, reader);
        if let Err(rejection) = checked(committed.await) {
            tracing::debug!(?rejection, "failed to commit the offset of a pull");
        }
        drop(change);
    });
}
