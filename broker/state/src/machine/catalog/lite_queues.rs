//! The lite topics of one parent topic, by queue id and by name.

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

use proto::QueueId;
use proto::lite::{FIRST_QUEUE, LiteTopic};

use super::keys::lite::LiteQueue;

/// Queue ids are signed on the wire.
const LAST_QUEUE: QueueId = QueueId(i32::MAX.unsigned_abs());

#[derive(Debug)]
pub struct LiteQueues {
    queues: BTreeMap<QueueId, LiteQueue>,
    ids: BTreeMap<LiteTopic, QueueId>,
    /// Ids are reused only after a billion others, so no reference to the former lite topic
    /// remains.
    next: QueueId,
}

impl Default for LiteQueues {
    fn default() -> Self {
        Self { queues: BTreeMap::new(), ids: BTreeMap::new(), next: FIRST_QUEUE }
    }
}

impl LiteQueues {
    pub(crate) fn len(&self) -> usize {
        self.queues.len()
    }

    pub(crate) fn id(&self, name: &LiteTopic) -> Option<QueueId> {
        self.ids.get(name).copied()
    }

    pub fn get(&self, queue: QueueId) -> Option<&LiteQueue> {
        self.queues.get(&queue)
    }

    pub(crate) fn get_mut(&mut self, queue: QueueId) -> Option<&mut LiteQueue> {
        self.queues.get_mut(&queue)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (QueueId, &LiteQueue)> {
        self.from(FIRST_QUEUE)
    }

    pub(crate) fn from(&self, first: QueueId) -> impl Iterator<Item = (QueueId, &LiteQueue)> {
        self.queues.range(first..).map(|(queue, lite)| (*queue, lite))
    }

    /// The lite topics in name order, starting at `first`.
    pub(crate) fn by_name(
        &self,
        first: &str,
    ) -> impl Iterator<Item = (QueueId, &LiteQueue)> + use<'_> {
        let ids = self.ids.range::<str, _>((Included(first), Unbounded));
        ids.map(|(_, queue)| (*queue, &self.queues[queue]))
    }

    pub(crate) fn next(&self) -> QueueId {
        self.next
    }

    pub(crate) fn set_next(&mut self, next: QueueId) {
        self.next = next;
    }

    /// An id that is not in use.
    pub(super) fn allocate(&mut self) -> QueueId {
        loop {
            let queue = self.next;
            self.next = if queue == LAST_QUEUE { FIRST_QUEUE } else { QueueId(queue.0 + 1) };
            if !self.queues.contains_key(&queue) {
                return queue;
            }
        }
    }

    pub(crate) fn insert(&mut self, queue: QueueId, lite: LiteQueue) {
        self.ids.insert(lite.name.clone(), queue);
        self.queues.insert(queue, lite);
    }

    pub(crate) fn remove(&mut self, queue: QueueId) {
        let lite = self.queues.remove(&queue).expect("it was found");
        self.ids.remove(&lite.name);
    }
}
