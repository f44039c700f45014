//! Queries and changes of subscriptions that several features share.

use proto::{QueueId, QueueOffset, Timestamp};

use super::blocks::Block;
use super::keys;
use super::keys::in_flight::{Delivery, InFlightKey, Order};
use super::state::Subscriptions;
use crate::machine::base::Core;
use crate::machine::catalog::Catalog;
use crate::store::{ConsumerGroupId, TopicId};

impl Subscriptions {
    /// The committed offset: every message below it is consumed by the group or has expired.
    pub(crate) fn committed(
        &self,
        catalog: &Catalog,
        place: keys::progress::ProgressKey,
    ) -> QueueOffset {
        let (group, topic, queue) = place;
        let committed = self.get(group, topic).map(|s| s.committed(queue));
        let min = catalog.topics.get(topic).head(queue).map(|head| head.min);
        committed.max(min).unwrap_or_default()
    }

    /// Removes a queue's deliveries below an offset as if acknowledged, and returns their number.
    pub(crate) fn end_deliveries(
        &mut self,
        core: &mut Core,
        place: keys::progress::ProgressKey,
        below: QueueOffset,
    ) -> u32 {
        let ended = self.remove_below(place, below);
        core.unflushed.work += ended as usize;
        ended
    }

    /// The lowest valid delivery id. Lower ids predate this group, this topic or the latest reset.
    pub(crate) fn oldest_delivery(
        &self,
        catalog: &Catalog,
        group: ConsumerGroupId,
        topic: TopicId,
        queue: QueueId,
    ) -> u64 {
        let reset = self.reset_id(group, topic, queue);
        reset.max(catalog.topics.get(topic).born()).max(catalog.groups.metadata(group).born)
    }

    /// Called after a message left its block. Returns when waiting receivers should check again, if
    /// at all.
    pub(crate) fn block_ready_at(
        &self,
        catalog: &Catalog,
        stamp: Timestamp,
        place: &InFlightKey,
        order: Option<Order>,
    ) -> Option<Timestamp> {
        let block = order?.block;
        let subscription = self.get(place.group, place.topic)?;
        match subscription.in_flight.blocks.get(place.queue, block) {
            Some(held) => Some(held.ready_at().max(stamp)),
            None => {
                let head = catalog.topics.get(place.topic).head(place.queue)?;
                (subscription.of(place.queue).next < head.max).then_some(stamp)
            }
        }
    }

    pub(crate) fn block_at(&self, place: &InFlightKey, delivery: &Delivery) -> Option<&Block> {
        self.get(place.group, place.topic)?.in_flight.blocks.get(place.queue, delivery.order?.block)
    }

    /// Whether the message would be redelivered at `now`, if it had an attempt left.
    pub(crate) fn is_expired(
        &self,
        catalog: &Catalog,
        place: &InFlightKey,
        delivery: &Delivery,
        now: Timestamp,
    ) -> bool {
        let is_next =
            |block: &Block| block.next(None) == Some(place.offset) && block.ready_at() <= now;
        catalog.groups.config(place.group).is_exhausted(delivery.counted_attempts())
            && delivery.due <= now
            && self.block_at(place, delivery).is_none_or(is_next)
    }
}
