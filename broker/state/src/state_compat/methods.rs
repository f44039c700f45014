//! Released methods that were renamed.

use std::io;

use commitlog::position::LogOffset;
use proto::{ClientId, ConsumerGroup, QueueId, Timestamp, Topic};
use tokio::sync::watch;

use crate::machine::catalog::commands::retention::Retention;
use crate::machine::catalog::commands::settings::SettingKind;
use crate::machine::queues::keys::retained::LiveRefs;
use crate::machine::state::replicated::State;
use crate::machine::subscriptions::keys::in_flight::Delivery;
use crate::machine::views::delivery::RenewalCandidate;
use crate::machine::views::retention::{MessageLocation, ReferenceCursor, RetentionStats};
use crate::store;
use crate::store::data_dir::DataDir;
use crate::store::rocks::Rocks;

forward!(DataDir {
    condemn_state() -> io::Result<()> = mark_state_corrupt;
    state_is_condemned() -> bool = is_state_marked_corrupt;
});

forward!(Delivery {
    is_doubtful(trusted_since: Timestamp) -> bool = is_unconfirmed;
});

forward!(Rocks {
    damaged() -> watch::Receiver<bool> = corruption_detected;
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
