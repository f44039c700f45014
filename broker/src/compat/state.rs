//! The deterministic state machine.

pub use crate::machine::apply::adapter::SharedState;
pub use crate::machine::apply::entries::Error;
pub use crate::machine::base::hasher::Digest;
pub use crate::machine::catalog::topics::TopicState;
pub use crate::machine::queues::entries::QueueEntry;
pub use crate::machine::state::replicated::State;
pub use crate::machine::views::delivery::{DueDelivery, QueueProgress, RenewalCandidate};
pub use crate::machine::views::in_flight::InFlightAt;
pub use crate::machine::views::offsets::{Backlog, Consumption};
pub use crate::machine::views::retention::{MessageLocation, ReferenceCursor, RetentionStats};
pub use crate::machine::views::timers::{PendingTimer, TimerPage};
pub use crate::machine::views::transactions::{Transaction, Unresolved};
pub use crate::state_compat::machine::{Applied, Machine};

#[doc(hidden)]
pub use self::{
    MessageLocation as Lying, ReferenceCursor as Walk, RenewalCandidate as Holding,
    RetentionStats as Kept,
};

pub mod limits {
    pub use crate::machine::base::limits::{
        CONSUMER_GROUPS, DEDUPE_SENDS, DEDUPE_WINDOW, IN_FLIGHT, IN_FLIGHT_PER_GROUP,
        IN_FLIGHT_PER_QUEUE, IN_FLIGHT_RESERVE, LITE_SUBSCRIPTIONS, LITE_SUBSCRIPTIONS_PER_GROUP,
        LITE_TOPICS, LIVE_SETTINGS, QUEUE_LOCK, QUEUE_LOCKS, QUEUES, QUOTAS, RECALL_WINDOW,
        RESOLUTION_WINDOW, RESOLUTIONS, TIMERS, TOPICS, TRANSACTIONS,
    };

    #[doc(hidden)]
    pub use self::RECALL_WINDOW as RECALL_KNOWN;
}
