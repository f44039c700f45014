//! Released methods that were renamed.

use std::io;
use std::time::{Duration, Instant};

use commitlog::position::LogOffset;
use proto::{
    ClientId, ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic, v2::TelemetryCommand,
};
use tokio::sync::watch;

use crate::compat::outcome::Effect;
use crate::machine::catalog::commands::retention::Retention;
use crate::machine::catalog::commands::settings::SettingKind;
use crate::machine::queues::keys::retained::LiveRefs;
use crate::machine::state::replicated::State;
use crate::machine::subscriptions::commands::RequeuedDelivery;
use crate::machine::subscriptions::keys::in_flight::Delivery;
use crate::machine::views::delivery::RenewalCandidate;
use crate::machine::views::retention::{MessageLocation, ReferenceCursor, RetentionStats};
use crate::monitoring::label::Rpc;
use crate::monitoring::rates::Rates;
use crate::monitoring::registry::Metrics;
use crate::operations::clients::channels::{ClientChannels, SessionId};
use crate::operations::clients::registry::Clients;
use crate::operations::delivery::in_flight::unconfirmed::{DeliveryBatch, ResponseOutcome};
use crate::operations::delivery::pop::reservations::ReservedOffsets;
use crate::replica::signals::dispatch::Signals;
use crate::replica::signals::long_poll::{LongPolls, SubscriptionKey, WaitId};
use crate::replica::signals::pull_waiters::{PullWaiter, PullWaiters};
use crate::replica::signals::receive_waiters::{ReceiveWaiter, ReceiveWaiters};
use crate::store;
use crate::store::data_dir::DataDir;
use crate::store::rocks::Rocks;

forward!(ClientChannels {
    left(id: SessionId, client: &ClientId) = remove_client;
    met(id: SessionId, client: ClientId) = add_client;
});

impl ClientChannels {
    #[doc(hidden)]
    pub async fn hand(&self, client: &ClientId, command: &TelemetryCommand) -> bool {
        self.deliver(client, command).await
    }
}

forward!(Clients {
    heard_of(id: &ClientId, now: Instant) -> bool = is_alive;
    pulling(group: &ConsumerGroup, topic: &Topic, now: Instant) -> Vec<ClientId> = pull_members;
});

forward!(DataDir {
    condemn_state() -> io::Result<()> = mark_state_corrupt;
    state_is_condemned() -> bool = is_state_marked_corrupt;
});

forward!(Delivery {
    is_doubtful(trusted_since: Timestamp) -> bool = is_unconfirmed;
});

forward!(DeliveryBatch {
    left_by(end: ResponseOutcome) -> Vec<RequeuedDelivery> = to_release;
});

forward!(LongPolls {
    has_line(subscription: &SubscriptionKey) -> bool = has_waiters;
});

forward!(Metrics {
    answered(rpc: Rpc, code: i32, took: Duration) = rpc_completed;
});

forward!(PullWaiters {
    call(topic: &Topic, queue: QueueId) = wake;
    call_all() = wake_all;
});

forward!(Rates {
    look() = sample;
});

forward!(ReceiveWaiters {
    call_all() = wake_all;
    has_line(subscription: &SubscriptionKey) -> bool = has_waiters;
    pass_on(subscription: &SubscriptionKey) = wake_next;
});

forward!(ReservedOffsets {
    again_count() -> usize = redelivery_count;
    is_marked_again(queue: QueueId, offset: QueueOffset) -> bool = is_redelivery_reserved;
});

forward!(Rocks {
    damaged() -> watch::Receiver<bool> = corruption_detected;
});

impl Signals {
    /// Dispatches the effects of an apply.
    pub fn notify(&self, effects: &[Effect]) {
        self.dispatch(&effects.iter().cloned().map(Into::into).collect::<Vec<_>>());
    }
}

forward!(Signals {
    tell(effects: &[Effect]) = notify;
});

forward!(State {
    has_anything(group: &ConsumerGroup, topic: &Topic, queue: Option<QueueId>, now: Timestamp)
        -> bool = has_available;
    holdings(until: Timestamp, limit: usize, trusted_since: impl Fn(&ClientId) -> Timestamp)
        -> Vec<RenewalCandidate> = renewal_candidates;
    kept() -> RetentionStats = retention_stats;
    kept_of(topic: &Topic) -> LiveRefs = retained_of;
    lying_in(base: LogOffset, from: ReferenceCursor, most: usize)
        -> Result<(Vec<MessageLocation>, ReferenceCursor), store::kv::Error> = references_in;
    worth_carrying(share: u64, pressed: bool)
        -> Option<(LogOffset, LiveRefs)> = relocation_candidate;
});

forward!(store::kv::Error {
    is_damage() -> bool = is_corruption;
});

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
}

impl PullWaiter {
    #[doc(hidden)]
    pub async fn called(&mut self) {
        self.woken().await;
    }
}

impl ReceiveWaiter {
    #[doc(hidden)]
    pub async fn called(self) {
        self.woken().await;
    }
}

impl SettingKind {
    #[doc(hidden)]
    pub fn numbered(number: u8) -> Option<Self> {
        Self::from_number(number)
    }
}

impl Retention {
    #[doc(hidden)]
    pub const FOR_EVER: u64 = Self::FOREVER;
}
