//! Writes the pending changes of consume queues.

use super::{Queues, keys};
use crate::{machine::base::Core, machine::catalog::Catalog, store};

impl Queues {
    /// Rewrites relocated entries that are already in the store. The others are written with their
    /// queue's new entries.
    pub(crate) fn write_moved_entries(
        &mut self,
        core: &mut Core,
        catalog: &Catalog,
    ) -> Result<(), store::Error> {
        if !self.moved.is_empty() {
            self.read_ahead.clear();
        }
        let mut moved: Vec<_> = Vec::with_capacity(self.moved.len());
        for ((topic, queue, offset), to) in &self.moved {
            // The queue may have been closed since, or the entry expired or offloaded.
            let stored = self.grown.get(&(*topic, *queue)).is_none_or(|end| offset < end);
            if stored && catalog.topics.holds(*topic, *queue, *offset) {
                moved.push(((*topic, *queue), (*offset, *to)));
            }
        }
        for of_queue in moved.chunk_by(|a, b| a.0 == b.0) {
            let place = of_queue[0].0;
            let offsets: Vec<_> = of_queue.iter().map(|(_, moved)| *moved).collect();
            let mut left = &offsets[..];
            while !left.is_empty() {
                let done = keys::consume_queue::relocate(&*self.kv, &mut core.batch, place, left)?;
                left = &left[done..];
            }
        }
        Ok(())
    }

    /// Writes new consume queue entries in runs: the entries that a queue gained since the last
    /// write form one record.
    pub(crate) fn write_grown_queues(&mut self, core: &mut Core, catalog: &mut Catalog) {
        let mut entries = Vec::new();
        for ((topic, queue), before) in std::mem::take(&mut self.grown) {
            // The queue may have been closed since, but its head must still be written.
            let known = catalog.topics.get(topic);
            let head = known.any_head(queue);
            // Nothing would delete entries that have expired or were offloaded since.
            let first = before.max(known.local_start(queue));
            let tail = self.tails.of(topic, queue).expect("it grew");
            let fresh = usize::try_from(head.max.0 - first.0).expect("they are in memory");
            entries.clear();
            entries.extend(tail.range(tail.len() - fresh..));
            let batch = &mut core.batch;
            keys::consume_queue::put_checked(batch, topic, queue, first, &entries);
            catalog.put_head(core, topic, queue);
        }
    }
}
