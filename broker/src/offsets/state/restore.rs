//! Records where the queues ended when the broker group was restored from a backup.

use commitlog::position::LogId;
use proto::{QueueId, Topic};

use crate::{
    engine::State,
    offsets::keys::{self, restore_point::RestorePoint},
};

impl State {
    /// Called for each membership entry. Only that of a restore opens a term: an elected leader
    /// begins with a blank entry.
    pub(crate) fn note_restore(&mut self, entry: LogId) {
        if self.applied.is_none_or(|before| before.term == entry.term) {
            return;
        }
        for id in self.topics.ids() {
            let topic = self.topics.get(id);
            for queue in (0..topic.readable()).map(QueueId) {
                let point = RestorePoint { end: topic.any_head(queue).max, time: self.stamp };
                keys::restore_point::put(&mut self.change.batch, (id, queue), point);
                self.restore_points.insert((id, queue), point);
            }
        }
    }

    /// `None` unless the queue was restored from a backup.
    pub(crate) fn restore_point(&self, topic: &Topic, queue: QueueId) -> Option<RestorePoint> {
        self.restore_points.get(&(self.topics.id(topic)?, queue)).copied()
    }
}
