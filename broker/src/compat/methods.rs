//! Released methods that were renamed.

use std::{
    io,
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
};

use commitlog::position::LogOffset;
use proto::{
    ClientId, ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic, hop::CallId, session::Answer,
    v2::TelemetryCommand,
};
use raft::Term;
use tokio::sync::watch;

use crate::{
    Error,
    clients::ops::{
        channels::{ClientChannels, SessionId},
        registry::Clients,
    },
    delivery::{
        commands::in_flight::RequeuedDelivery,
        keys::in_flight::Delivery,
        ops::{
            reservations::ReservedOffsets,
            unconfirmed::{DeliveryBatch, ResponseOutcome},
        },
        polls::{
            long_poll::{LongPolls, SubscriptionKey, WaitId},
            pull_waiters::{PullWaiter, PullWaiters},
            receive_waiters::{ReceiveWaiter, ReceiveWaiters},
        },
        state::view::RenewalCandidate,
    },
    engine::{
        broker::{Broker, ReadConsistency},
        commands::outcome::Effect,
        error::ErrorOutcome,
        signals::Signals,
        state::replicated::State,
        store::{self, rocks::Rocks},
        view::View,
    },
    node::{
        data_dir::DataDir,
        metrics::{gauges::BrokerGroupStats, label::Rpc, rates::Rates, registry::Metrics},
    },
    retention::{
        commands::Retention,
        keys::LiveRefs,
        ops::Head,
        state::view::{MessageLocation, ReferenceCursor, RetentionStats},
    },
    settings::commands::SettingKind,
    topics::state::entries::QueueEntry,
    transactions::{ops::check::CheckResult, state::view::Transaction},
};

impl Broker {
    #[doc(hidden)]
    pub fn answered(self: &Arc<Self>, access_point: u64, answers: &[Answer]) {
        self.confirm_responses(access_point, answers);
    }

    #[doc(hidden)]
    pub fn answers_on_their_way(&self) -> usize {
        self.unconfirmed_responses()
    }

    #[doc(hidden)]
    pub async fn ask(&self, orphans: Vec<Transaction>) -> Result<CheckResult, Error> {
        self.check_transactions(orphans).await
    }

    #[doc(hidden)]
    pub fn doubt(&self, clients: impl IntoIterator<Item = ClientId>) {
        self.mark_unconfirmed(clients);
    }

    #[doc(hidden)]
    pub fn doubt_all(&self) {
        self.mark_all_unconfirmed();
    }

    #[doc(hidden)]
    pub async fn give_up(
        &self,
        group: ConsumerGroup,
        topic: Topic,
        handle: &str,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.dead_letter(group, topic, handle, deadline).await
    }

    #[doc(hidden)]
    pub fn meet_all(&self, term: Term) {
        self.start_announce_period(term);
    }

    #[doc(hidden)]
    pub async fn pulling(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
    ) -> Result<Vec<ClientId>, Error> {
        self.pull_members(group, topic).await
    }

    #[doc(hidden)]
    pub fn reading_as(&self, asked: Option<ReadConsistency>) -> Result<ReadConsistency, Error> {
        self.read_consistency_with(asked)
    }

    #[doc(hidden)]
    pub fn send_out(self: &Arc<Self>, call: CallId, batch: DeliveryBatch) {
        self.track_response(call, batch);
    }

    #[doc(hidden)]
    pub fn standing(&self) -> Result<Option<BrokerGroupStats>, Error> {
        self.group_stats()
    }

    #[doc(hidden)]
    pub fn take_back(self: &Arc<Self>, batch: DeliveryBatch, end: ResponseOutcome) {
        self.release_batch(batch, end);
    }
}

impl ClientChannels {
    #[doc(hidden)]
    pub async fn hand(&self, client: &ClientId, command: &TelemetryCommand) -> bool {
        self.deliver(client, command).await
    }

    #[doc(hidden)]
    pub fn left(&self, id: SessionId, client: &ClientId) {
        self.remove_client(id, client);
    }

    #[doc(hidden)]
    pub fn met(&self, id: SessionId, client: ClientId) {
        self.add_client(id, client);
    }
}

impl Clients {
    #[doc(hidden)]
    pub fn heard_of(&self, id: &ClientId, now: Instant) -> bool {
        self.is_alive(id, now)
    }

    #[doc(hidden)]
    pub fn pulling(&self, group: &ConsumerGroup, topic: &Topic, now: Instant) -> Vec<ClientId> {
        self.pull_members(group, topic, now)
    }
}

impl DataDir {
    #[doc(hidden)]
    pub fn condemn_state(&self) -> io::Result<()> {
        self.mark_state_corrupt()
    }

    #[doc(hidden)]
    pub fn state_is_condemned(&self) -> bool {
        self.is_state_marked_corrupt()
    }
}

impl Delivery {
    #[doc(hidden)]
    pub fn is_doubtful(&self, trusted_since: Timestamp) -> bool {
        self.is_unconfirmed(trusted_since)
    }
}

impl DeliveryBatch {
    #[doc(hidden)]
    pub fn left_by(&self, end: ResponseOutcome) -> Vec<RequeuedDelivery> {
        self.to_release(end)
    }
}

impl Error {
    #[doc(hidden)]
    pub fn fate(&self) -> ErrorOutcome {
        self.outcome()
    }
}

impl store::kv::Error {
    #[doc(hidden)]
    pub fn is_damage(&self) -> bool {
        self.is_corruption()
    }
}

impl LongPolls {
    #[doc(hidden)]
    pub fn call(&mut self, subscription: &SubscriptionKey) -> Option<WaitId> {
        self.wake(subscription)
    }

    #[doc(hidden)]
    pub fn call_all(&mut self) -> Vec<WaitId> {
        self.wake_all()
    }

    #[doc(hidden)]
    pub fn call_due(&mut self, now: Timestamp) -> Vec<WaitId> {
        self.wake_due(now)
    }

    #[doc(hidden)]
    pub fn call_topic(&mut self, topic: &Topic) -> Vec<WaitId> {
        self.wake_topic(topic)
    }

    #[doc(hidden)]
    pub fn has_line(&self, subscription: &SubscriptionKey) -> bool {
        self.has_waiters(subscription)
    }
}

impl Metrics {
    #[doc(hidden)]
    pub fn answered(&self, rpc: Rpc, code: i32, took: Duration) {
        self.rpc_completed(rpc, code, took);
    }
}

impl PullWaiter {
    #[doc(hidden)]
    pub async fn called(&mut self) {
        self.woken().await;
    }
}

impl PullWaiters {
    #[doc(hidden)]
    pub fn call(&self, topic: &Topic, queue: QueueId) {
        self.wake(topic, queue);
    }

    #[doc(hidden)]
    pub fn call_all(&self) {
        self.wake_all();
    }
}

impl Rates {
    #[doc(hidden)]
    pub fn look(&self) {
        self.sample();
    }
}

impl ReceiveWaiter {
    #[doc(hidden)]
    pub async fn called(self) {
        self.woken().await;
    }
}

impl ReceiveWaiters {
    #[doc(hidden)]
    pub fn call_all(&self) {
        self.wake_all();
    }

    #[doc(hidden)]
    pub fn has_line(&self, subscription: &SubscriptionKey) -> bool {
        self.has_waiters(subscription)
    }

    #[doc(hidden)]
    pub fn pass_on(&self, subscription: &SubscriptionKey) {
        self.wake_next(subscription);
    }
}

impl ReservedOffsets {
    #[doc(hidden)]
    pub fn again_count(&self) -> usize {
        self.redelivery_count()
    }

    #[doc(hidden)]
    pub fn is_marked_again(&self, queue: QueueId, offset: QueueOffset) -> bool {
        self.is_redelivery_reserved(queue, offset)
    }
}

impl Retention {
    #[doc(hidden)]
    pub const FOR_EVER: u64 = Self::FOREVER;
}

impl Rocks {
    #[doc(hidden)]
    pub fn damaged(&self) -> watch::Receiver<bool> {
        self.corruption_detected()
    }
}

impl SettingKind {
    #[doc(hidden)]
    pub fn numbered(number: u8) -> Option<Self> {
        Self::from_number(number)
    }
}

impl Signals {
    #[doc(hidden)]
    pub fn tell(&self, effects: &[Effect]) {
        self.notify(effects);
    }
}

impl State {
    #[doc(hidden)]
    pub fn has_anything(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        queue: Option<QueueId>,
        now: Timestamp,
    ) -> bool {
        self.has_available(group, topic, queue, now)
    }

    #[doc(hidden)]
    pub fn holdings(
        &self,
        until: Timestamp,
        limit: usize,
        trusted_since: impl Fn(&ClientId) -> Timestamp,
    ) -> Vec<RenewalCandidate> {
        self.renewal_candidates(until, limit, trusted_since)
    }

    #[doc(hidden)]
    pub fn kept(&self) -> RetentionStats {
        self.retention_stats()
    }

    #[doc(hidden)]
    pub fn kept_of(&self, topic: &Topic) -> LiveRefs {
        self.retained_of(topic)
    }

    #[doc(hidden)]
    pub fn lying_in(
        &self,
        base: LogOffset,
        from: ReferenceCursor,
        most: usize,
    ) -> Result<(Vec<MessageLocation>, ReferenceCursor), store::kv::Error> {
        self.references_in(base, from, most)
    }

    #[doc(hidden)]
    pub fn worth_carrying(&self, share: u64, pressed: bool) -> Option<(LogOffset, LiveRefs)> {
        self.relocation_candidate(share, pressed)
    }
}

impl View {
    #[doc(hidden)]
    pub fn has_anything(&self, group: &ConsumerGroup, topic: &Topic) -> bool {
        self.has_available(group, topic)
    }

    #[doc(hidden)]
    pub fn holdings(
        &self,
        until: Timestamp,
        most: usize,
        trusted_since: impl Fn(&ClientId) -> Timestamp,
    ) -> Vec<RenewalCandidate> {
        self.renewal_candidates(until, most, trusted_since)
    }

    #[doc(hidden)]
    pub fn kept(&self) -> RetentionStats {
        self.retention_stats()
    }

    #[doc(hidden)]
    pub fn kept_of(&self, topic: &Topic) -> LiveRefs {
        self.retained_of(topic)
    }

    #[doc(hidden)]
    pub fn lying_in(
        &self,
        base: LogOffset,
        from: ReferenceCursor,
        most: usize,
    ) -> Result<(Vec<MessageLocation>, ReferenceCursor), Error> {
        self.references_in(base, from, most)
    }

    #[doc(hidden)]
    pub fn overdue_in(
        &self,
        topic: &Topic,
        queues: Range<u32>,
        (since, before): (Timestamp, Timestamp),
        most: u64,
        heads: &mut Vec<Head>,
    ) -> Result<Vec<(QueueId, QueueOffset)>, Error> {
        self.expired_in(topic, queues, (since, before), most, heads)
    }

    #[doc(hidden)]
    pub fn stretch(
        &self,
        topic: &Topic,
        queue: QueueId,
        from: QueueOffset,
        most: usize,
    ) -> Result<(Range<QueueOffset>, Vec<QueueEntry>), Error> {
        self.queue_page(topic, queue, from, most)
    }

    #[doc(hidden)]
    pub fn topics_kept(&self) -> Vec<(Topic, Retention, u32)> {
        self.topic_retentions()
    }

    #[doc(hidden)]
    pub fn worth_carrying(&self, share: u64, over_limit: bool) -> Option<(LogOffset, LiveRefs)> {
        self.relocation_candidate(share, over_limit)
    }
}
