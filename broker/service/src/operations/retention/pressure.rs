//! Turns a shortage of space into offloads, as far as topics are tiered.

use proto::{QueueOffset, Timestamp};

use super::limits::TopicLimits;
use crate::replica::{Error, View, error::store};

impl TopicLimits {
    pub(super) fn is_tiered(&self, view: &View) -> bool {
        view.is_tiered(&self.topic, Some(self.retention.ms))
    }
}

/// Asks for the tiered messages before `evict_before` to be offloaded. Returns that time once they
/// are, for the eviction of other messages: until then it would free no segment.
pub(super) async fn offload_first(
    view: &View,
    topics: &[TopicLimits],
    evict_before: Option<Timestamp>,
) -> Result<Option<Timestamp>, Error> {
    // The previous segment may have messages of the millisecond in which the next one began.
    let offload_before = evict_before.map(|time| Timestamp(time.0 + 1));

    // `None` is passed on too, since it ends the request of an earlier round.
    if let Some(tier) = &view.tier {
        tier.set_pressure(offload_before);
    }
    let Some(offload_before) = offload_before else { return Ok(None) };

    for limits in topics {
        if !limits.is_tiered(view) {
            continue;
        }

        let oldest_local = view
            .read(|state| state.oldest_local_time(&limits.topic, |_| QueueOffset(0)))
            .map_err(|error| store(&error))?;
        let awaits_offload = oldest_local.is_some_and(|time| time < offload_before);
        if awaits_offload {
            return Ok(None);
        }
        tokio::task::consume_budget().await;
    }

    Ok(evict_before)
}
