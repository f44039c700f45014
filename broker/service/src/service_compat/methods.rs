//! Released methods that were renamed.

use std::time::{Duration, Instant};

use broker_state::forward;
use proto::{
    ClientId, ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic, v2::TelemetryCommand,
};

use crate::machine::subscriptions::commands::RequeuedDelivery;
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
use crate::state_compat::outcome::Effect;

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

impl Signals {
    /// Dispatches the effects of an apply.
    pub fn notify(&self, effects: &[Effect]) {
        self.dispatch(&effects.iter().cloned().map(Into::into).collect::<Vec<_>>());
    }
}

forward!(Signals {
    tell(effects: &[Effect]) = notify;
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
