//! The deterministic state machine.

pub use crate::{
    delivery::state::{
        in_flight_view::InFlightAt,
        view::{DueDelivery, QueueProgress, RenewalCandidate},
    },
    engine::{
        machine::{Machine, SharedState},
        state::{
            apply::{Applied, Error},
            hasher::Digest,
            replicated::State,
        },
    },
    offsets::state::view::{Backlog, Consumption},
    retention::state::view::{MessageLocation, ReferenceCursor, RetentionStats},
    timers::state::view::{PendingTimer, TimerPage},
    topics::state::{entries::QueueEntry, topics::TopicState},
    transactions::state::view::{Transaction, Unresolved},
};

#[doc(hidden)]
pub use self::{
    MessageLocation as Lying, ReferenceCursor as Walk, RenewalCandidate as Holding,
    RetentionStats as Kept,
};

pub mod limits {
    pub use crate::engine::state::limits::{
        CONSUMER_GROUPS, DEDUPE_SENDS, DEDUPE_WINDOW, IN_FLIGHT, IN_FLIGHT_PER_GROUP,
        IN_FLIGHT_PER_QUEUE, IN_FLIGHT_RESERVE, LITE_SUBSCRIPTIONS, LITE_SUBSCRIPTIONS_PER_GROUP,
        LITE_TOPICS, LIVE_SETTINGS, QUEUE_LOCK, QUEUE_LOCKS, QUEUES, QUOTAS, RECALL_WINDOW,
        RESOLUTION_WINDOW, RESOLUTIONS, TIMERS, TOPICS, TRANSACTIONS,
    };

    #[doc(hidden)]
    pub use self::RECALL_WINDOW as RECALL_KNOWN;
}
