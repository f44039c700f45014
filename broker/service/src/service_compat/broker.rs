//! The released methods of `Broker` and `View`, which call those of the features.

use parking_lot::MutexGuard;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use broker_state::forward;
use bytes::Bytes;
use commitlog::position::LogOffset;
use proto::hop::CallId;
use proto::session::{Answer, GroupSettings};
use proto::{
    ClientId, ConsumerGroup, QueueId, QueueOffset, SendMessageRequest, Timestamp, Topic, v2,
};
use raft::{Group, Term};
use tokio::sync::{broadcast, watch};

use crate::machine::base::outcome::{QueueReset, TimerId};
use crate::machine::catalog::commands::groups::GroupConfig;
use crate::machine::catalog::commands::quotas::{Quota, QuotaTarget};
use crate::machine::catalog::commands::retention::Retention;
use crate::machine::catalog::commands::topics::TopicConfig;
use crate::machine::offsets::commands::CommitOffset;
use crate::machine::queues::entries::{MessageRef, QueueEntry};
use crate::machine::queues::keys::retained::LiveRefs;
use crate::machine::transactions::commands::Verdict;
use crate::machine::views::delivery::RenewalCandidate;
use crate::machine::views::in_flight::InFlightAt;
use crate::machine::views::offsets::Backlog;
use crate::machine::views::retention::{
    ExpiryBounds, MessageLocation, ReferenceCursor, RetentionStats,
};
use crate::machine::views::timers::TimerPage;
use crate::machine::views::transactions::Transaction;
use crate::monitoring::gauges::BrokerGroupStats;
use crate::monitoring::rates::Rates;
use crate::monitoring::registry::Metrics;
use crate::operations::broker::Broker;
use crate::operations::catalog::groups::GroupSpec;
use crate::operations::catalog::topics::{QueueRange, TopicSpec};
use crate::operations::clients::channels::SessionId;
use crate::operations::clients::registry::Clients;
use crate::operations::delivery::in_flight::unconfirmed::{DeliveryBatch, ResponseOutcome};
use crate::operations::delivery::pop::receive::{Delivery, PendingPop};
use crate::operations::messages::request::{Pull, ReceiveRequest, Sent};
use crate::operations::offsets::commit::OffsetSpec;
use crate::operations::pull::request::Pulled;
use crate::operations::queries::query::{Query, QueryResult, Track};
use crate::operations::timers::list::{ListedTimers, TimerSpan};
use crate::operations::transactions::check::CheckResult;
use crate::operations::transactions::end::ListedTransaction;
use crate::replica::disk::Disk;
use crate::replica::tunables::Tunables;
use crate::replica::view::log::View;
use crate::replica::view::retention::Head;
use crate::replica::{ReadConsistency, ReceiveWaiters, Settings};
use crate::service_compat::error::Error;
use crate::settings::Entry;
use crate::state_compat::outcome::Outcome;

/// One result for each receipt handle of an ack.
pub type Acknowledged = Vec<Result<(), Error>>;

forward!(Broker {
    group_changes() -> broadcast::Receiver<ConsumerGroup> = catalog.group_changes;
    group_settings(group: &ConsumerGroup) -> GroupSettings = catalog.group_settings;
    clients() -> MutexGuard<'_, Clients> = clients.registry;
    meet_all(term: Term) = clients.start_announce_period;
    release(client: ClientId, group: ConsumerGroup) = clients.release;
    start_announce_period(term: Term) = clients.start_announce_period;
    access_point_closed(access_point: u64, session: SessionId) = delivery.access_point_closed;
    access_point_opened(access_point: u64, session: SessionId) = delivery.access_point_opened;
    answered(access_point: u64, answers: &[Answer]) = delivery.confirm_responses;
    answers_on_their_way() -> usize = delivery.unconfirmed_responses;
    confirm_responses(access_point: u64, answers: &[Answer]) = delivery.confirm_responses;
    doubt(clients: impl IntoIterator<Item = ClientId>) = delivery.mark_unconfirmed;
    doubt_all() = delivery.mark_all_unconfirmed;
    mark_all_unconfirmed() = delivery.mark_all_unconfirmed;
    mark_unconfirmed(clients: impl IntoIterator<Item = ClientId>) = delivery.mark_unconfirmed;
    release_batch(batch: DeliveryBatch, end: ResponseOutcome) = delivery.release_batch;
    send_out(call: CallId, batch: DeliveryBatch) = delivery.track_response;
    take_back(batch: DeliveryBatch, end: ResponseOutcome) = delivery.release_batch;
    track_response(call: CallId, batch: DeliveryBatch) = delivery.track_response;
    trusted_since(client: &ClientId) -> Timestamp = delivery.trusted_since;
    unconfirmed_responses() -> usize = delivery.unconfirmed_responses;
    config_entries() -> Vec<Entry> = replica.config_entries;
    disk() -> &Disk = replica.disk;
    end_waits() = replica.end_waits;
    rates() -> &Rates = replica.metrics.rates;
    stopping() -> watch::Receiver<bool> = replica.stopping;
    tunables() -> Arc<Tunables> = replica.tunables;
});

forward!(try Broker {
    leading() -> () = replica.leading;
    read_consistency_with(asked: Option<ReadConsistency>)
        -> ReadConsistency = replica.read_consistency_with;
    reading() -> ReadConsistency = replica.reading;
    reading_as(asked: Option<ReadConsistency>) -> ReadConsistency = replica.read_consistency_with;
});

forward!(try async Broker {
    delete_group(group: ConsumerGroup, deadline: Instant) -> () = catalog.delete_group;
    delete_topic(topic: Topic, deadline: Instant) -> () = catalog.delete_topic;
    describe_topic(topic: &Topic, deadline: Instant)
        -> (TopicConfig, Vec<QueueRange>) = catalog.describe_topic;
    find_topic(topic: &Topic, deadline: Instant) -> Option<TopicConfig> = catalog.find_topic;
    list_groups(deadline: Instant) -> Vec<(ConsumerGroup, GroupConfig)> = catalog.list_groups;
    list_topics(deadline: Instant) -> Vec<(Topic, TopicConfig)> = catalog.list_topics;
    look_up_topic(topic: &Topic, deadline: Instant) -> Option<TopicConfig> = catalog.look_up_topic;
    put_group(spec: GroupSpec, deadline: Instant) -> () = catalog.put_group;
    put_retention(topic: Topic, retention: Retention, version: u64, deadline: Instant)
        -> () = catalog.put_retention;
    put_topic(spec: TopicSpec, deadline: Instant) -> TopicConfig = catalog.put_topic;
    retire_topic(topic: Topic, deadline: Instant) -> () = remove_drained_topic;
    switch_group(group: ConsumerGroup, enabled: bool, version: u64, deadline: Instant)
        -> () = catalog.switch_group;
    topic(topic: &Topic, deadline: Instant) -> TopicConfig = catalog.topic;
    pull_members(group: &ConsumerGroup, topic: &Topic) -> Vec<ClientId> = clients.pull_members;
    pulling(group: &ConsumerGroup, topic: &Topic) -> Vec<ClientId> = clients.pull_members;
    dead_letter(group: ConsumerGroup, topic: Topic, handle: &str, deadline: Instant)
        -> () = dead_letters.dead_letter;
    give_up(group: ConsumerGroup, topic: Topic, handle: &str, deadline: Instant)
        -> () = dead_letters.dead_letter;
    redrive(group: &ConsumerGroup, max: u64, deadline: Instant) -> u64 = dead_letters.redrive;
    change_invisible(group: ConsumerGroup, topic: Topic, handle: &str, invisible: Duration,
        deadline: Instant) -> () = delivery.change_invisible;
    find(poll: &ReceiveRequest) -> Option<PendingPop> = delivery.find;
    in_flight(group: &ConsumerGroup, topic: Option<&Topic>, most: usize, deadline: Instant)
        -> (Vec<InFlightAt>, bool) = delivery.in_flight;
    take(poll: &ReceiveRequest, pending_pop: PendingPop) -> Delivery = delivery.take;
    commit_offset(commit: CommitOffset, deadline: Instant) -> QueueOffset = offsets.commit_offset;
    committed_offset(group: &ConsumerGroup, topic: &Topic, queue: QueueId, deadline: Instant)
        -> QueueOffset = offsets.committed_offset;
    find_offset(topic: &Topic, queue: QueueId, spot: OffsetSpec, deadline: Instant)
        -> QueueOffset = offsets.find_offset;
    reset_offsets(group: ConsumerGroup, topic: Topic, queue: Option<QueueId>, spot: OffsetSpec,
        deadline: Instant) -> Vec<QueueReset> = offsets.reset_offsets;
    pull(pull: Pull) -> Pulled = pull.pull;
    backlog(group: &ConsumerGroup, topic: Option<&Topic>, deadline: Instant)
        -> Vec<(Topic, Backlog)> = queries.backlog;
    query(query: &Query, deadline: Instant) -> QueryResult = queries.query;
    track(topic: &Topic, queue: QueueId, offset: QueueOffset, deadline: Instant)
        -> Vec<Track> = queries.track;
    list_quotas(deadline: Instant) -> Vec<(QuotaTarget, Quota)> = quotas.list_quotas;
    put_quota(of: QuotaTarget, quota: Quota, version: u64, deadline: Instant)
        -> () = quotas.put_quota;
    put_live_setting(key: String, value: Option<String>, version: u64, deadline: Instant)
        -> () = replica.put_live_setting;
    send(client: Option<&ClientId>, request: SendMessageRequest, deadline: Instant)
        -> Vec<Sent> = send.send;
    list_timers(topic: &Topic, span: &TimerSpan, deadline: Instant)
        -> ListedTimers = timers.list_timers;
    recall(topic: &Topic, handle: &str, deadline: Instant) -> String = timers.recall;
    ask(orphans: Vec<Transaction>) -> CheckResult = transactions.check_transactions;
    check_transactions(orphans: Vec<Transaction>) -> CheckResult = transactions.check_transactions;
    end_transaction(topic: &Topic, id: &str, verdict: Option<Verdict>, deadline: Instant)
        -> () = transactions.end_transaction;
    list_transactions(topic: Option<&Topic>, parked_only: bool, after: u64, deadline: Instant)
        -> Vec<ListedTransaction> = transactions.list_transactions;
    park(orphans: &[Transaction]) -> () = transactions.park;
    resolve_transaction(id: &str, verdict: Verdict, deadline: Instant)
        -> () = transactions.resolve_transaction;
});

forward!(View {
    has_anything(group: &ConsumerGroup, topic: &Topic) -> bool = has_available;
    holdings(until: Timestamp, most: usize, trusted_since: impl Fn(&ClientId) -> Timestamp)
        -> Vec<RenewalCandidate> = renewal_candidates;
    kept() -> RetentionStats = retention_stats;
    kept_of(topic: &Topic) -> LiveRefs = retained_of;
    topics_kept() -> Vec<(Topic, Retention, u32)> = topic_retentions;
    worth_carrying(share: u64, over_limit: bool)
        -> Option<(LogOffset, LiveRefs)> = relocation_candidate;
});

forward!(try View {
    backlog(group: &ConsumerGroup, topic: Option<&Topic>) -> Vec<(Topic, Backlog)> = backlogs;
    entry(topic: &Topic, queue: QueueId, offset: QueueOffset) -> Option<QueueEntry> = queue_entry;
    find_by_key(topic: &Topic, hash: u64, most: usize)
        -> Vec<(QueueId, QueueEntry)> = entries_by_key;
    lying_in(base: LogOffset, from: ReferenceCursor, most: usize)
        -> (Vec<MessageLocation>, ReferenceCursor) = segment_references;
    message(position: LogOffset, len: u32) -> v2::Message = decode_message;
    offset_at(topic: &Topic, queue: QueueId, time: Timestamp) -> QueueOffset = local_offset_at;
    oldest_of(topic: &Topic, excess: u64, most: usize)
        -> Vec<(QueueId, QueueOffset)> = oldest_entries;
    queue(topic: &Topic, queue: QueueId) -> Range<QueueOffset> = queue_range;
    queue_page(topic: &Topic, queue: QueueId, from: QueueOffset, most: usize)
        -> (Range<QueueOffset>, Vec<QueueEntry>) = queue_entries;
    references_in(base: LogOffset, from: ReferenceCursor, most: usize)
        -> (Vec<MessageLocation>, ReferenceCursor) = segment_references;
    stored_at(position: LogOffset, len: u32) -> Bytes = read_bytes;
    stretch(topic: &Topic, queue: QueueId, from: QueueOffset, most: usize)
        -> (Range<QueueOffset>, Vec<QueueEntry>) = queue_entries;
    timer_page(topic: &Topic, from: TimerId, most: usize, looked_at: usize)
        -> (u64, TimerPage) = list_timers;
    visible_at(topic: &Topic, queue: QueueId, offset: QueueOffset)
        -> Option<Timestamp> = entry_time;
});

impl Broker {
    /// Creates a broker from its dependencies.
    pub fn new(
        settings: Settings,
        group: Group<Outcome>,
        view: View,
        waiting: Arc<ReceiveWaiters>,
        metrics: Arc<Metrics>,
    ) -> Arc<Self> {
        Self::assemble(settings, raft::internal::convert_outcomes(group), view, waiting, metrics)
    }

    #[doc(hidden)]
    pub fn standing(&self) -> Result<Option<BrokerGroupStats>, Error> {
        self.group_stats()
    }

    /// The group's statistics from this node's applied state; `None` unless it is the leader.
    pub fn group_stats(&self) -> Result<Option<BrokerGroupStats>, Error> {
        Ok(self.leader_stats()?.map(|(stats, _)| stats))
    }

    /// Acknowledges deliveries, with one result for each receipt handle.
    pub async fn ack(
        &self,
        group: ConsumerGroup,
        topic: Topic,
        handles: &[&str],
        deadline: Instant,
    ) -> Result<Acknowledged, Error> {
        let results = self.delivery.ack(group, topic, handles, deadline).await?;
        Ok(results.into_iter().map(|result| Ok(result?)).collect())
    }

    /// Applies changes of the live settings. Runs until dropped.
    pub async fn follow_live_settings(self: Arc<Self>) {
        Arc::clone(&self.replica).follow_live_settings().await;
    }
}

// These were released with tuples as parameters.
impl View {
    pub fn expired_in(
        &self,
        topic: &Topic,
        queues: Range<u32>,
        span: (Timestamp, Timestamp),
        most: u64,
        heads: &mut Vec<Head>,
    ) -> Result<Vec<(QueueId, QueueOffset)>, Error> {
        let (keep_since, first_before) = span;
        let bounds = ExpiryBounds { keep_since, first_before };
        Ok(self.find_expired(topic, queues, bounds, most, heads)?)
    }

    pub fn overdue_in(
        &self,
        topic: &Topic,
        queues: Range<u32>,
        span: (Timestamp, Timestamp),
        most: u64,
        heads: &mut Vec<Head>,
    ) -> Result<Vec<(QueueId, QueueOffset)>, Error> {
        self.expired_in(topic, queues, span, most, heads)
    }

    pub fn message_of(
        &self,
        entry: (&Topic, QueueId, QueueOffset),
        location: (LogOffset, u32),
    ) -> Result<Option<Bytes>, Error> {
        let (topic, queue, offset) = entry;
        let (position, len) = location;
        Ok(self.read_message(topic, MessageRef { queue, offset, position, len })?)
    }
}
