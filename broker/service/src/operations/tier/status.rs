//! The local and tiered sizes of topics, and the lag of their uploads.

use proto::admin::{TierStatusResponse, TopicTierStatus};
use proto::clock::millis;
use proto::{QueueId, Topic};

use super::plan::{Pending, Policy};
use crate::operations::retention::rules::retention_time;
use crate::replica::{Error, Replica, error::store};
use crate::tier::TierError;

fn retention_ms(replica: &Replica, topic: &Topic) -> Option<u64> {
    retention_time(&replica.tunables().retention, topic, replica.view.retention(topic).ms)
}

/// The messages of a topic that are to be uploaded, now or later.
pub(super) fn pending(replica: &Replica, topic: &Topic) -> Result<Option<Pending>, Error> {
    let view = &replica.view;
    let ms = retention_ms(replica, topic);
    // A topic that is no longer uploaded cannot be evicted while it has objects.
    let is_uploaded = view.tier.as_ref().is_some_and(|tier| {
        view.uploads(topic, ms) || tier.pressure().0 > 0 && view.is_tiered(topic, ms)
    });
    if !is_uploaded {
        return Ok(None);
    }
    let policy = Policy::new(ms, view.retention(topic).bytes, view.local_time_ms(topic));
    view.read(|state| Pending::of(state, topic, policy)).map_err(|error| store(&error))
}

pub(crate) fn of_topic(replica: &Replica, topic: &Topic) -> Result<TopicTierStatus, Error> {
    let view = &replica.view;
    let mut status = TopicTierStatus {
        topic: topic.to_string(),
        uploads: view.uploads(topic, retention_ms(replica, topic)),
        local_time_ms: view.own_local_time_ms(topic).unwrap_or(0),
        ..Default::default()
    };
    if let Some(pending) = pending(replica, topic)? {
        status.pending_messages = pending.messages();
        status.upload_lag_ms = millis(view.now().since(pending.due()));
    }
    view.read(|state| {
        status.local_bytes = state.retained_of(topic).bytes;
        if let Some((known, objects)) = state.topic(topic).zip(state.tiered_topic(topic)) {
            status.objects = objects.next - objects.first;
            status.tiered_bytes = objects.size;
            status.offloaded_bytes = objects.offloaded_bytes;
            let heads = (0..).map(QueueId).zip(known.heads());
            status.offloaded_messages =
                heads.map(|(queue, head)| known.local_start(queue).0 - head.min.0).sum();
        }
    });
    Ok(status)
}

/// Of one topic or of all. Locks the state for one topic at a time.
pub(crate) fn of_group(
    replica: &Replica,
    only: Option<&Topic>,
) -> Result<TierStatusResponse, Error> {
    let view = &replica.view;
    let mut status = TierStatusResponse::default();
    let topics = match only {
        Some(topic) => Vec::from_iter(view.topic(topic).map(|_| topic.clone())),
        None => view.topic_names(),
    };
    for topic in &topics {
        status.topics.push(of_topic(replica, topic)?);
    }

    view.read(|state| {
        let header = &state.tier.header;
        status.dropped_objects = state.tier.dropped_objects();
        status.has_inherited_objects = !header.inherited.is_empty() && header.adopted.is_none();
    });
    if let Some(tier) = &view.tier {
        status.url = tier.url.clone();
        status.local_time_ms = tier.local_time_ms();
        status.problem = tier.metrics.problem();
        status.readers.clone_from(&tier.metrics.status().readers);
        status.damaged.extend(tier.damaged().into_iter().map(|(_, damage)| damage));
        status.damaged.retain(|damage| only.is_none_or(|only| only.as_str() == damage.topic));
    } else if view.lacks_objects() {
        status.problem = TierError::not_configured().to_string();
    }
    Ok(status)
}
