//! The records of dead letters: their origins, and which were redriven or resent.

use std::ops::Range;

use proto::{QueueId, QueueOffset, Topic};

use super::{DeadLetters, commands::is_dead_letter_topic, keys, keys::dead_letter::Origin};
use crate::machine::base::Core;
use crate::machine::catalog::Catalog;
use crate::machine::queues::{self, EntryKey, Retry};
use crate::store::{self, TopicId};

impl DeadLetters {
    pub(crate) fn origin(&self, place: EntryKey) -> Result<Option<Origin>, store::Error> {
        match self.origins.get(&place) {
            Some(origin) => Ok(Some(*origin)),
            None => keys::dead_letter::get(&*self.kv, place),
        }
    }

    /// The next offset to redrive in a dead-letter queue.
    #[must_use]
    pub(crate) fn redriven_to(
        &self,
        catalog: &Catalog,
        topic: &Topic,
        queue: QueueId,
    ) -> QueueOffset {
        let id = catalog.topics.id(topic);
        id.and_then(|id| self.redriven.get(&(id, queue)).copied()).unwrap_or_default()
    }

    /// Deletes the origins of the dead letters and retries at these offsets.
    pub(crate) fn delete_origins(
        &mut self,
        core: &mut Core,
        catalog: &Catalog,
        topic: TopicId,
        queue: QueueId,
        offsets: &Range<QueueOffset>,
    ) {
        if Retry::may_be_in(catalog.topics.get(topic).name()) {
            queues::keys::retry::delete(&mut core.batch, topic, queue, offsets);
        }
        if is_dead_letter_topic(catalog.topics.get(topic).name()) {
            let to = offsets.end;
            self.forget_resent(core, topic, queue, to);
            keys::dead_letter::delete(&mut core.batch, topic, queue, offsets);
            self.origins
                .retain(|(of, at, offset), _| (*of, *at) != (topic, queue) || to <= *offset);
        }
    }

    /// Deletes the records of the dead letters below `to`, which were redriven or have expired.
    pub(super) fn forget_resent(
        &mut self,
        core: &mut Core,
        topic: TopicId,
        queue: QueueId,
        to: QueueOffset,
    ) {
        let below = (topic, queue, QueueOffset(0))..(topic, queue, to);
        for letter in self.resent.extract_if(below, |_| true) {
            keys::resent::delete(&mut core.batch, letter);
        }
    }

    /// The number of individually resent dead letters from an offset on.
    pub(crate) fn resent_from(&self, topic: TopicId, queue: QueueId, from: QueueOffset) -> u64 {
        self.resent.range((topic, queue, from)..=(topic, queue, QueueOffset(u64::MAX))).count()
            as u64
    }
}
