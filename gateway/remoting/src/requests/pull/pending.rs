//! A parsed pull, from its first read to its response.

use std::{
    sync::{Arc, atomic::Ordering},
    task::Waker,
    time::{Duration, Instant},
};

use gateway_core::{
    local::pull::{ClassicPull, LocalPull, PullStep, PulledRecords},
    remoting::RemotingRoute,
    status::{
        Refusal,
        remoting::{Rejection, ResponseStatus},
    },
};
use proto::{
    BrokerName,
    classic::{Response, request::Operation},
    remoting::Frame,
};
use tokio::time::timeout_at;

use crate::{
    call::{DetachedCall, Outcome, store_host},
    connection::Phase,
    cursor::CursorKey,
    leaders::checked,
    records,
    requests::members::filter,
};

/// Delay before a client that reads too slowly is asked to pull again.
const CONGESTION_DELAY: Duration = Duration::from_millis(100);
/// A pull that fails with less time left has been held as long as possible.
const DEADLINE_MARGIN: Duration = Duration::from_secs(1);
const SUGGESTED_BROKER: &str = "suggestWhichBrokerId";

/// Owns all state of one pull. The [parent module](super) has its state diagram.
pub(super) struct PendingPull {
    call: DetachedCall,
    request: ClassicPull,
    broker: BrokerName,
    may_wait: bool,
    /// The filter epoch of the connection in which the client built this pull.
    filter_epoch: u32,
    /// Set while this node's broker serves the pull.
    local: Option<Box<dyn LocalPull>>,
}

/// A waiting pull takes about 1 KiB, with its names and the broker's part.
const _: () = assert!(size_of::<PendingPull>() <= 360);

impl PendingPull {
    /// `commit` is the offset that it carried.
    pub(super) fn new(
        call: DetachedCall,
        broker: BrokerName,
        request: ClassicPull,
        commit: Option<u64>,
    ) -> Box<Self> {
        let may_wait = Instant::now() < request.wait_until;
        let filter_epoch = call.connection.filter_epoch();
        let mut pull =
            Box::new(Self { call, request, broker, may_wait, filter_epoch, local: None });
        let context = pull.call.connection.cursor(&pull.cursor_key(), |cursor| {
            cursor.begin_pull(&pull.request, commit, filter_epoch)
        });
        if context.is_first {
            pull.call.server.readers.add(&pull.request.group, &pull.call.connection);
        }

        // A heartbeat can overtake one pull of each queue.
        if context.last_filter_epoch != filter_epoch && pull.predates_heartbeat() {
            pull.filter_epoch = context.last_filter_epoch;
        }
        pull.request.is_repositioned = context.is_repositioned;
        pull.begin_locally();
        pull
    }

    fn predates_heartbeat(&self) -> bool {
        let Self { call, request, .. } = self;
        let own = call.server.clients.subscription(
            call.connection.id,
            &request.group,
            &request.queue.topic,
        );
        own.is_some_and(|own| match request.filter.as_deref() {
            Some(filter) => own.filter.as_ref() != Some(filter),
            None => request.subscription_version < own.version,
        })
    }

    /// An outdated pull must not advance: the broker or the client would skip messages with the old
    /// filter.
    fn is_outdated(&self) -> bool {
        self.filter_epoch != self.call.connection.filter_epoch()
    }

    fn cursor_key(&self) -> CursorKey {
        CursorKey::of_pull(&self.broker, &self.request)
    }

    fn begin_locally(&mut self) {
        let Self { call, request, .. } = &*self;
        let subscription = || {
            let own = call.server.clients.subscription(
                call.connection.id,
                &request.group,
                &request.queue.topic,
            )?;
            if own.version >= request.subscription_version {
                own.filter
            } else {
                // A rebalance raises the version, and the next heartbeat may be 30 s away.
                request.checks_tags.then(|| filter("TAG", "*"))
            }
        };
        let local = call.server.leaders.replica_of(&self.broker);
        self.local = local.and_then(|local| local.begin_classic_pull(request, &subscription));
    }

    /// Responds, or returns the pull if it must wait for messages at this node's broker.
    pub(super) async fn run(mut self: Box<Self>) -> Option<Box<Self>> {
        let connection = Arc::clone(&self.call.connection);
        if connection.is_congested() && connection.phase() == Phase::Open {
            self.call.respond(Ok(self.after_congestion().await));
            return None;
        }
        let read = tokio::select! {
            biased;
            read = self.read() => Some(read),
            () = connection.reached(Phase::Released) => None,
        };
        // A stop may end the pull's wait before the connection's task has learned of it.
        let is_open =
            connection.phase() == Phase::Open && !self.call.server.leaders.0.inner.is_closing();
        let Some(read) = read.filter(|_| is_open) else {
            self.cancel();
            return None;
        };
        let outcome = match read {
            Ok(None) if self.is_outdated() => Ok(self.nothing(ResponseStatus::PullAgain)),
            Ok(Some(pulled)) if self.is_outdated() && !pulled.response.moved => {
                Ok(self.nothing(ResponseStatus::PullAgain))
            }
            Ok(None) => {
                self.call.note_wait();
                self.call.permit.park(self.request.filter_bytes());
                return Some(self);
            }
            Ok(Some(pulled)) if !pulled.records.is_empty() && connection.is_congested() => {
                drop(pulled);
                Ok(self.after_congestion().await)
            }
            Ok(Some(pulled)) => self.response(*pulled),
            Err(rejection) if rejection.is_congestion() => Ok(self.after_congestion().await),
            // The pull waited for a leader until its deadline. An error would only make the client
            // pause.
            Err(rejection)
                if self.may_wait
                    && rejection.is_transient()
                    && !rejection.is_busy()
                    && Instant::now() + DEADLINE_MARGIN > self.request.deadline =>
            {
                Ok(self.nothing(ResponseStatus::NoNewMessage))
            }
            Err(rejection) => Err(rejection),
        };
        self.call.respond(outcome);
        None
    }

    async fn after_congestion(&self) -> Frame {
        tokio::time::sleep(CONGESTION_DELAY).await;
        self.nothing(ResponseStatus::PullAgain)
    }

    pub(super) fn wait_until(&self) -> Instant {
        self.request.wait_until
    }

    /// Responds with a refusal, and returns true, if the pull's user has lost the permission.
    pub(super) fn refuse_if_revoked(&self) -> bool {
        self.call.refuse_if_revoked()
    }

    /// See [`LocalPull::wake_on_change`].
    pub(super) fn wake_on_change(&mut self, waker: Waker) {
        self.local.as_mut().expect("only local pulls wait").wake_on_change(waker);
    }

    /// Responds without messages, because the connection ends.
    pub(super) fn cancel(&self) {
        // After any other response the client pulls again at once, and that pull could be lost.
        let outcome = if self.call.connection.follows_go_away.load(Ordering::Relaxed) {
            Ok(self.nothing(ResponseStatus::NoNewMessage))
        } else {
            Err(Rejection::unavailable("this node is closing the connection; pull again"))
        };
        self.call.respond(outcome);
    }

    /// `None` if the pull must wait at this node's broker, or is outdated.
    async fn read(&mut self) -> Result<Option<Box<PulledRecords>>, Rejection> {
        loop {
            let step = match &mut self.local {
                Some(local) => {
                    let host = store_host(&self.call.server, &self.call.connection, &self.broker);
                    let step = timeout_at(
                        self.request.deadline.into(),
                        local.advance(&self.request, host),
                    );
                    step.await.map_err(|_| Refusal::Timeout { group: self.broker.clone() })?
                }
                None => PullStep::Forward,
            };
            let mut pulled = match step {
                PullStep::Waiting => return Ok(None),
                PullStep::Done(pulled) => pulled,
                PullStep::Restart => {
                    self.begin_locally();
                    continue;
                }
                // `Forward`, or a step that this adapter does not know: the leader serves any pull.
                PullStep::Forward => {
                    if self.may_wait {
                        self.call.note_wait();
                    }
                    match Box::pin(self.forward()).await? {
                        Some(pulled) => pulled,
                        None => return Ok(None),
                    }
                }
            };
            Rejection::check(pulled.response.status.take())?;
            let Response { moved, offset, .. } = pulled.response;
            // The leader reports a reset even to a pull from its target, so that the client drops
            // the messages it has prefetched. A client that was just sent to that offset has none,
            // and Java 4 would pause for 10 s or more.
            if std::mem::take(&mut self.request.is_repositioned)
                && moved
                && offset == Some(self.request.offset.0)
            {
                self.begin_locally();
                continue;
            }
            self.call.connection.cursor(&self.cursor_key(), |cursor| {
                cursor.end_pull(self.request.offset.0, &pulled.response);
            });
            return Ok(Some(pulled));
        }
    }

    /// Runs the pull at the leader, its wait included. `None` once it is outdated.
    async fn forward(&self) -> Result<Option<Box<PulledRecords>>, Rejection> {
        let Self { call, broker, request, .. } = self;
        let caller = call.caller(request.deadline);
        let pull = Operation::Pull(request.to_wire());
        let mut response = tokio::select! {
            denial = caller.revoked() => return Err(denial.into()),
            () = call.connection.filter_changed(self.filter_epoch) => return Ok(None),
            response = call.server.leaders.call_as_reader(&caller, broker, pull, request.reader) => checked(response)?,
        };
        let host = store_host(&call.server, &call.connection, broker);
        let cluster = call.server.cluster_of(broker);
        let messages = std::mem::take(&mut response.messages);
        let (records, cut) = records::write(messages, &request.queue.topic, host, &cluster)?;
        response.offset = cut.map(|offset| offset.0).or(response.offset);

        Ok(Some(Box::new(PulledRecords { response, records: records.into(), follower: None })))
    }

    fn response(
        &self,
        PulledRecords { response, records, follower, .. }: PulledRecords,
    ) -> Outcome {
        if response.no_subscription {
            let remark = "the client or its group's current subscription is not known yet; it comes with a heartbeat";
            return Err(Rejection::unknown_subscription(remark));
        }
        let next = response.offset.unwrap_or(self.request.offset.0);
        let status = match (records.is_empty(), response.moved, next > self.request.offset.0) {
            (false, ..) => ResponseStatus::Success,
            (true, true, _) => ResponseStatus::OffsetMoved,
            (true, false, true) => ResponseStatus::PullAgain,
            (true, false, false) => ResponseStatus::NoNewMessage,
        };
        let frame = header(status, &response, next).with_body(records);
        let DetachedCall { server, connection, .. } = &self.call;
        let reaches_replicas = server.config.route == RemotingRoute::Broker
            && !server.is_balanced(connection.listener);
        Ok(match follower.filter(|_| reaches_replicas) {
            Some(id) => frame.with(SUGGESTED_BROKER, id),
            None => frame,
        })
    }

    fn nothing(&self, status: ResponseStatus) -> Frame {
        header(status, &Response::default(), self.request.offset.0)
    }
}

pub(super) fn header(status: ResponseStatus, pulled: &Response, next: u64) -> Frame {
    status
        .frame()
        .with(SUGGESTED_BROKER, 0)
        .with("nextBeginOffset", next)
        .with("minOffset", pulled.min_offset)
        .with("maxOffset", pulled.max_offset.max(next))
}
