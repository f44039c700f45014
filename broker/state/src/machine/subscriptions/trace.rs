//! Reports the trace events of a consumer group that only the state machine sees.

use proto::ConsumerGroup;
use proto::name::owning_group;

use super::keys::in_flight::InFlightKey;
use super::keys::progress::ProgressKey;
use super::state::Subscriptions;
use crate::machine::base::trace::{Event, Kind, Subject};
use crate::machine::base::{Core, Effect};
use crate::machine::catalog::Catalog;
use crate::store::TopicId;

impl Subscriptions {
    /// Whether a topic may hold traced messages. Retries and dead letters do if their consumer group
    /// reads a traced topic.
    pub(crate) fn may_hold_traced(&self, catalog: &Catalog, topic: TopicId) -> bool {
        if catalog.topic_options.by_id().is_empty() {
            return false;
        }

        let Some(owner) = owning_group(catalog.topics.get(topic).name().as_str()) else {
            return catalog.is_traced(topic);
        };
        let owner = owner.parse::<ConsumerGroup>().ok().and_then(|name| catalog.groups.id(&name));
        owner.is_some_and(|group| self.of_group(group).any(|(read, _)| catalog.is_traced(read)))
    }

    /// Reports that a consumer group's progress has moved over some messages.
    pub(crate) fn trace_progress(
        &self,
        core: &mut Core,
        catalog: &Catalog,
        kind: Kind,
        (group, topic, _): ProgressKey,
        passed: impl FnOnce() -> Option<Subject>,
    ) {
        if !self.may_hold_traced(catalog, topic) {
            return;
        }
        let Some(subject) = passed() else { return };

        let mut event = Event::new(kind, core.stamp, catalog.topics.get(topic).name(), subject);
        event.group = Some(catalog.groups.name(group).clone());
        core.effects.push(Effect::Traced(event.into()));
    }

    /// Reports the end of a delivery. Call it while the delivery still has its record.
    pub(crate) fn trace_delivery_end(
        &self,
        core: &mut Core,
        catalog: &Catalog,
        kind: Kind,
        place: &InFlightKey,
    ) {
        if !self.may_hold_traced(catalog, place.topic) {
            return;
        }
        // Without an attempt it has only waited, or its response was lost.
        let Some(record) = self.find(place).filter(|record| record.delivery.attempt > 0) else {
            return;
        };

        let delivery = record.delivery;
        let time = if kind == Kind::TimedOut { delivery.due } else { core.stamp };
        let topic = catalog.topics.get(place.topic).name();
        let event = Event {
            group: Some(catalog.groups.name(place.group).clone()),
            client: Some(self.client(record.client).clone()),
            attempt: delivery.attempt,
            delivery: delivery.id,
            elapsed_ms: time.0.saturating_sub(delivery.since.0),
            ..Event::new(kind, time, topic, Subject::entry(place.queue, place.offset))
        };
        core.effects.push(Effect::Traced(event.into()));
    }
}
