//! Turns a shortage of space into offloads, as far as topics are tiered.

use proto::{QueueOffset, Timestamp};

use super::limits::TopicLimits;
use crate::replica::{Error, View, error::store};

impl TopicLimits {
    pub(super) fn is_tiered(&self, view: &View) -> bool {
        view.is_tiered(&self.topic, Some(self.retention.ms))
    }
}

/// Asks for the tiered messages before a time to be offloaded. Returns that time once they are,
/// for the eviction of other messages: until then it would free no segment.
pub(super) async fn offload_first(
    view: &View,
    topics: &[TopicLimits],
    before: Option<Timestamp>,
) -> Result<Option<Timestamp>, Error> {
    // The previous segment may have messages of the millisecond in which the next one began.
    let pressure = before.map(|time| Timestamp(time.0 + 1));
    if let Some(tier) = &view.tier {
        tier.set_pressure(pressure);
    }
    for limits in topics {
        if before.is_some() && limits.is_tiered(view) {
            let oldest =
                view.read(|state| state.oldest_local_time(&limits.topic, |_| QueueOffset(0)));
            if oldest.map_err(|error| store(&error))?.is_some_and(|time| Some(time) < pressure) {
                return Ok(None);
            }
            tokio::task::consume_budget().await;
        }
    }
    Ok(before)
}
