//! Pulls of classic consumers.

use std::sync::Arc;
use std::time::{Duration, Instant};

use gateway_core::local::pull::{ClassicPull, PulledRecords};
use proto::classic::{Response, Stored, Subscription};
use proto::hop_rpc::Reader;
use proto::v2::FilterExpression;
use proto::{Filter, Queue, QueueId, QueueOffset, TagFilter};
use tokio::time::timeout_at;

use super::PullOps;
use super::output::Format;
use super::request::{OpenPull, Pulled, Step};
use super::rollout::Puller;
use super::scan::InvalidPullOffset;
use super::source::Source;
use crate::operations::messages::Pull;
use crate::replica::guards::Consumer;
use crate::replica::{Error, RESPONSE_BYTES};

/// How long a pull waits for the heartbeat that carries its subscription.
const SUBSCRIPTION_TIMEOUT: Duration = Duration::from_secs(2);
/// Clients are not sent to a follower that has not responded for this long.
const FOLLOWER_TIMEOUT: Duration = Duration::from_secs(1);

/// An [`OpenPull`], and the checks of its filter that only a classic pull needs.
#[derive(Debug, Default)]
pub(crate) struct ClassicPullState {
    /// `None` until the leader has found its topic and its filter.
    open: Option<OpenPull>,
    /// The version of the registry of clients that its filter was checked against.
    registry_version: u64,
    has_waited: bool,
}

impl ClassicPullState {
    pub(crate) fn began_at_leader(&self) -> bool {
        self.open.as_ref().is_none_or(|open| open.source == Source::Leader)
    }
}

impl PullOps {
    /// Waits for messages, and reads them for another access point. Only on the leader.
    pub(crate) async fn classic_pull(
        self: &Arc<Self>,
        request: &ClassicPull,
    ) -> Result<Response, Error> {
        self.replica.replica_reads.note_use();
        let mut state = ClassicPullState::default();
        loop {
            // Boxed, so that a waiting pull is small.
            let waiter = match Box::pin(self.advance_classic_pull(
                request,
                &mut state,
                Format::ClassicMessages,
            ))
            .await?
            {
                Step::Done(pulled) => return Ok(pulled.response),
                Step::Wait(waiter) => waiter,
            };
            waiter.wait(request.wait_until).await;
        }
    }

    /// `None` if the pull must go to the leader. A follower does not know the members of groups, so
    /// it filters by the client's own `subscription`.
    pub(crate) fn begin_classic_pull(
        &self,
        request: &ClassicPull,
        subscription: &dyn Fn() -> Option<FilterExpression>,
    ) -> Option<ClassicPullState> {
        self.replica.replica_reads.note_use();
        let source = self.classic_source();
        let is_future =
            request.offset == QueueOffset(0) && self.catalog.is_future_queue(&request.queue);
        let open_with_own_filter = || {
            let queue = self.catalog.physical_queue(request.queue.clone()).ok()?;
            // The leader tracks the readers of closed topics, and knows which members broadcast.
            if !is_future && self.is_closed(&queue)?
                || self.catalog.has_option(&request.group, |options| options.broadcast_disabled)
                || self.has_conflict(request, source)
                || self.may_have_skipped(&request.group, &queue, request.offset)
            {
                return None;
            }
            let filter = request.filter.as_deref().cloned().or_else(subscription)?;
            self.open_classic(
                request,
                queue,
                self.clients.filters.filter(Some(&filter)).ok()?,
                source,
            )
            .ok()
        };
        let open = match source {
            Source::Leader => is_future.then(open_with_own_filter).flatten(),
            Source::Follower | Source::Unconfirmed => Some(open_with_own_filter()?),
        };
        if let Some(open) = open.as_ref().filter(|_| source != Source::Leader) {
            self.check_source(&open.pull, source).ok()?;
            self.served.note(&open.pull, |_| ());
        }
        Some(ClassicPullState {
            open,
            registry_version: self.clients.classic.version(),
            has_waited: false,
        })
    }

    /// Whether the group's filter, which the leader applies, may differ from the client's own.
    fn has_conflict(&self, request: &ClassicPull, source: Source) -> bool {
        source == Source::Follower
            && request.filter.is_none()
            && self.replica.replica_reads.has_conflict(&request.group, &request.queue.topic)
    }

    /// Runs a pull until it responds or must wait for messages.
    pub(crate) async fn advance_classic_pull(
        self: &Arc<Self>,
        request: &ClassicPull,
        state: &mut ClassicPullState,
        format: Format,
    ) -> Result<Step<Box<PulledRecords>>, Error> {
        let version = self.clients.classic.version();
        let has_announcements = std::mem::replace(&mut state.registry_version, version) != version;
        if request.filter.is_none() {
            self.clients.check_broadcasting(&request.group)?;
        }
        let open = match &mut state.open {
            // The new filter is no help: the client checks the response against its old tags.
            Some(open) if has_announcements && self.is_superseded(request, &open.pull.filter) => {
                let nothing = Pulled::nothing(request.offset);
                return Ok(Step::Done(self.classic_response(open, nothing, format)?));
            }
            Some(open) => open,
            None => {
                self.replica.leading()?;
                let queue = self.catalog.physical_queue(request.queue.clone())?;
                let is_closed = self.is_closed(&queue);
                if is_closed.is_none()
                    && let Some(step) = Box::pin(self.pull_missing_topic(request, &queue)).await?
                {
                    return Ok(step);
                }
                if is_closed == Some(true) {
                    self.note_pull_of_closed_topic(request, &queue);
                }
                let Some(filter) = self.filter_for(request).await? else {
                    self.replica.leading()?;
                    return Ok(Step::Done(without_records(Response {
                        no_subscription: true,
                        ..Response::default()
                    })));
                };

                let consumer = Consumer {
                    group: &request.group,
                    topic: Some(&queue.topic),
                    client: request.client.as_ref(),
                };
                self.quotas.await_quotas(consumer, request.deadline).await;
                let open = self.open_classic(request, queue.clone(), filter, Source::Leader)?;
                self.enter_lane(&open.pull, request.filter.is_some()).await?;
                let open = state.open.insert(open);
                if self.may_have_skipped(&request.group, &queue, request.offset) {
                    // A push consumer commits by itself, and may be an orderly one without its lock.
                    if !self.is_push_consumer(request) {
                        self.note_read(&open.pull);
                    }
                    Box::pin(self.note_skipped(&open.pull, queue)).await;
                }
                open
            }
        };
        let puller = Puller {
            protocol: format.protocol(),
            subscription_version: request.filter.is_none().then_some(request.subscription_version),
            may_be_gone: state.has_waited,
        };

        let reader = self.reader_of(request, &open.pull);
        let mut pulled = match self.advance_pull(open, &reader, format, puller).await? {
            Step::Done(pulled) => pulled,
            Step::Wait(_) if self.has_conflict(request, open.source) => {
                Pulled::nothing(request.offset)
            }
            Step::Wait(waiter) => {
                state.has_waited = true;
                return Ok(Step::Wait(waiter));
            }
        };
        let has_skipped =
            pulled.next.0.saturating_sub(request.offset.0) > pulled.delivered.len() as u64;
        if open.source == Source::Follower
            && has_skipped
            && relies_on_group_filter(request, &open.pull.filter)
        {
            self.confirm_pull(self.pull_ticket(open.source), request.deadline).await?;
        }
        if self.has_conflict(request, open.source) {
            if !state.has_waited {
                return Err(self.replica.not_leader());
            }
            // As for a superseded filter.
            pulled = Pulled::nothing(request.offset);
        }

        let mut done = self.classic_response(open, pulled, format)?;
        self.adapt_rewind(request, &mut done.response);
        Ok(Step::Done(done))
    }

    /// Adds the kind of consumer, which matters only after a fork.
    fn reader_of(&self, request: &ClassicPull, pull: &Pull) -> Reader {
        let mut reader = request.reader;
        if self.view.read(|state| state.may_have_forked(&pull.topic, pull.queue)) {
            reader.is_push |= self.is_push_consumer(request);
            reader.is_seeking = !reader.is_push;
            reader.shares_offsets &= !reader.is_push;
        }
        reader
    }

    /// Pull consumers always send their filter with a pull, and push consumers only as an option.
    pub(super) fn is_push_consumer(&self, request: &ClassicPull) -> bool {
        request.filter.is_none()
            || self.clients.classic.is_passive(&request.group, request.client.as_ref())
    }

    /// Whether a newer subscription than that of the pull was reported, with another filter.
    fn is_superseded(&self, request: &ClassicPull, filter: &Filter) -> bool {
        request.filter.is_none()
            && self.reported_subscription(request).is_some_and(|newest| {
                newest.version > request.subscription_version
                    && self.clients.filters.filter(newest.filter.as_ref()).ok().as_ref()
                        != Some(filter)
            })
    }

    /// Whether the queue's topic takes no more sends here; `None` if it is unknown.
    fn is_closed(&self, queue: &Queue) -> Option<bool> {
        self.view.read(|state| Some(state.topic(&queue.topic)?.config().queues == 0))
    }

    fn note_pull_of_closed_topic(&self, request: &ClassicPull, queue: &Queue) {
        let closed = self.view.read(|state| Some(state.topic(&queue.topic)?.queue_config().closed));
        let client = request.client.as_ref().map(ToString::to_string).unwrap_or_default();
        let reader = (request.group.to_string(), client, queue.clone());
        self.clients.classic_traffic.pulled(reader, closed.unwrap_or_default(), request.offset);
    }

    fn open_classic(
        &self,
        request: &ClassicPull,
        queue: Queue,
        filter: Filter,
        source: Source,
    ) -> Result<OpenPull, Error> {
        // A follower confirms the filter after its read.
        let confirms_filter = source == Source::Leader && relies_on_group_filter(request, &filter);
        let pull = Pull {
            client: request.client.clone(),
            group: request.group.clone(),
            topic: queue.topic,
            queue: queue.id,
            offset: request.offset,
            filter,
            batch: (request.max_messages as usize)
                .clamp(1, self.replica.tunables().max_pull_messages),
            wait_until: request.wait_until,
            deadline: request.deadline,
        };
        let max_bytes = match request.max_bytes {
            0 => RESPONSE_BYTES,
            max => max.min(RESPONSE_BYTES),
        };
        let mut open = self.open_pull(pull, max_bytes, source)?;
        open.trusts_backlog = !request.is_repositioned && !confirms_filter;
        Ok(open)
    }

    fn classic_response(
        &self,
        OpenPull { pull, source, .. }: &OpenPull,
        mut pulled: Pulled,
        format: Format,
    ) -> Result<Box<PulledRecords>, Error> {
        if pulled.needs_heartbeat {
            return Ok(without_records(Response { no_subscription: true, ..Response::default() }));
        }

        let Pull { group, topic, queue, .. } = pull;
        let held = match self.view.queue_range(topic, *queue) {
            // A retry topic that does not exist yet.
            Err(Error::TopicNotFound(_)) if pulled.next == QueueOffset(0) => {
                return Ok(without_records(Response { offset: Some(0), ..Response::default() }));
            }
            held => held?,
        };
        let committed = self.view.committed_offset(group, topic, *queue);
        if let Some(InvalidPullOffset::BeyondEnd { .. }) = pulled.misplaced {
            // The client commits the offset returned here. Its position is from another queue of
            // this name, so returning the end would skip messages that it has not seen.
            pulled.next = committed.unwrap_or(held.start);
        }
        let committed = committed.map_or(0, |at| at.0);
        if *source == Source::Leader {
            let queue = Queue { topic: topic.clone(), id: *queue };
            let delivered_end = pulled.delivered.last().map_or(0, |(offset, _)| offset.0 + 1);
            self.offsets.pulled.note(group.clone(), queue, pulled.next.0, committed, delivered_end);
        } else {
            self.served.note(pull, |report| {
                report.position = Some((pulled.next.0, committed));
                report.responses += 1;
            });
        }
        let mut done = without_records(Response {
            offset: Some(pulled.next.0),
            min_offset: held.start.0,
            max_offset: held.end.0,
            moved: pulled.misplaced.is_some(),
            committed,
            ..Response::default()
        });
        if format == Format::ClassicMessages {
            let ticket = self.view.read(|state| state.tickets(topic, *queue));
            let messages = pulled.messages.into_iter().zip(pulled.delivered);
            done.response.messages = messages
                .map(|(packed, (offset, _))| Stored {
                    message: packed.bytes,
                    ticket: ticket(offset),
                })
                .collect();
        } else if let Some(records) = pulled.messages.pop() {
            done.records = records.bytes;
            if pulled.is_cold && self.replica.tunables().follower_reads {
                done.follower = self.follower_for(*queue);
            }
        }
        Ok(done)
    }

    /// The follower that is to serve the old backlog of a queue: this node, or on the leader a
    /// healthy one.
    fn follower_for(&self, queue: QueueId) -> Option<u64> {
        let Some(replication) = self.replica.group.replication() else {
            let own = self.replica.group.status();
            return (!own.drained).then_some(own.node_id.0);
        };
        let healthy = replication.members.iter().filter(|replica| {
            let is_recent = replica.last_contact.is_some_and(|since| since < FOLLOWER_TIMEOUT);
            replica.member.voter
                && replica.connected
                && is_recent
                && !replica.drained
                && replica.snapshot.is_none()
        });
        let mut followers =
            healthy.map(|replica| replica.member.node_id).filter(|id| *id != replication.leader);
        let turn = (queue.0 as usize).checked_rem(followers.clone().count())?;
        followers.nth(turn).map(|id| id.0)
    }

    /// A retry or dead-letter topic that does not exist yet counts as empty. `None` if the topic
    /// exists after all.
    async fn pull_missing_topic(
        &self,
        request: &ClassicPull,
        queue: &Queue,
    ) -> Result<Option<Step<Box<PulledRecords>>>, Error> {
        if self.catalog.is_future_queue(queue) && Instant::now() < request.wait_until {
            let waiter = self.join_waiters(&queue.topic, queue.id)?;
            // Checked after joining, so that no wake-up is missed.
            self.replica.leading()?;
            if self.catalog.is_future_queue(queue) && !self.replica.is_stopping() {
                return Ok(Some(Step::Wait(waiter)));
            }
        }
        match self.catalog.existing_topic(&queue.topic, request.deadline).await {
            Err(Error::TopicNotFound(_)) if self.catalog.is_future_queue(queue) => {
                let moved = request.offset.0 > 0;
                Ok(Some(Step::Done(without_records(Response {
                    offset: Some(0),
                    moved,
                    ..Response::default()
                }))))
            }
            Err(Error::TopicNotFound(_)) if self.view.topic(&queue.topic).is_some() => Ok(None),
            found => found.map(|_| None),
        }
    }

    /// The pull's own filter, else its member's or its group's. Never an outdated one: what it skips
    /// is lost.
    ///
    /// A rebalance raises a subscription's version, and Java may not report that until its next
    /// heartbeat, 30 s later. Meanwhile a client that checks tags gets every message. No client
    /// checks SQL.
    async fn filter_for(&self, pull: &ClassicPull) -> Result<Option<Filter>, Error> {
        if pull.filter.is_some() {
            return Ok(Some(self.clients.filters.filter(pull.filter.as_deref())?));
        }
        let until = Instant::now() + SUBSCRIPTION_TIMEOUT;
        let mut changes = self.clients.classic.changes();
        loop {
            match self.reported_subscription(pull) {
                Some(newest) if newest.version >= pull.subscription_version => {
                    return Ok(Some(
                        self.clients.filters.filter(Some(&newest.filter.unwrap_or_default()))?,
                    ));
                }
                Some(_) if pull.checks_tags => return Ok(Some(Filter::Tags(TagFilter::ALL))),
                Some(_) | None => {}
            }
            if !matches!(timeout_at(until.into(), changes.changed()).await, Ok(Ok(()))) {
                return Ok(None);
            }
        }
    }

    /// The newest subscription of the pull's consumer group, or its member's own if they disagree.
    fn reported_subscription(&self, pull: &ClassicPull) -> Option<Subscription> {
        let registry = &self.clients.classic;
        let group = &pull.group;
        let topic = &pull.queue.topic;

        if registry.has_conflict(group.as_str(), topic.as_str())
            && let Some(own) = registry.subscription_of(group, topic, pull.client.as_ref())
        {
            return Some(own);
        }
        registry.subscription(group.as_str(), topic.as_str())
    }
}

/// Whether an outdated filter of the group could skip a message that the client would consume. A
/// client that checks tags drops those which it has not subscribed to anyway.
fn relies_on_group_filter(request: &ClassicPull, filter: &Filter) -> bool {
    request.filter.is_none() && !request.checks_tags && *filter != Filter::Tags(TagFilter::ALL)
}

pub(crate) fn without_records(response: Response) -> Box<PulledRecords> {
    let mut pulled = Box::<PulledRecords>::default();
    pulled.response = response;
    pulled
}
