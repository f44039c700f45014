//! The offsets that readers have just looked up at this leader. They tell a seek, or a start at the
//! end, from an offset of another history. A reader whose lookup is forgotten is only sent back.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use proto::{Queue, QueueId, QueueOffset};
use proto::{hop_rpc::Reader, internal::Unpoisoned};

use super::Claim;
use crate::operations::offsets::OffsetOps;
use crate::store::TopicId;

/// How long a reader may choose any offset after it has asked for a queue's start, or for a time.
const SEEK_WINDOW: Duration = Duration::from_mins(1);
/// At this many lookups, the older half is forgotten.
const MAX_LOOKUPS: usize = 131_072;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Lookup {
    topic: TopicId,
    queue: QueueId,
    reader: u64,
    /// `None` stands for any offset.
    offset: Option<QueueOffset>,
}

impl Lookup {
    fn of_any_offset(topic: TopicId, queue: QueueId, reader: &Reader) -> Self {
        // A classic client's first heartbeat may come between its lookup and its pull.
        let reader = if reader.connection == 0 { reader.client } else { reader.connection };
        Self { topic, queue, reader, offset: None }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Lookups(Mutex<Generations>);

#[derive(Debug, Default)]
struct Generations {
    newer: HashMap<Lookup, Instant>,
    older: HashMap<Lookup, Instant>,
}

impl Lookups {
    fn lock(&self) -> MutexGuard<'_, Generations> {
        self.0.lock().unpoisoned()
    }

    fn add(&self, lookup: Lookup) {
        let mut lookups = self.lock();
        if lookups.newer.len() >= MAX_LOOKUPS / 2 {
            lookups.older = std::mem::take(&mut lookups.newer);
        }
        lookups.newer.insert(lookup, Instant::now());
    }

    fn time_of(&self, lookup: Lookup) -> Option<Instant> {
        let lookups = self.lock();
        lookups.newer.get(&lookup).or_else(|| lookups.older.get(&lookup)).copied()
    }

    /// Whether the reader has chosen the offset in this history.
    pub(super) fn explains(&self, topic: TopicId, claim: &Claim<'_>) -> bool {
        let any = Lookup::of_any_offset(topic, claim.queue, claim.reader);
        let exact = Lookup { offset: Some(claim.offset), ..any };

        // A push consumer never seeks, but may share its connection with a monitor that looks up offsets.
        let reader = claim.reader;
        let may_seek = reader.is_seeking || reader.is_tool || reader.connection == 0;

        self.time_of(exact).is_some()
            || (may_seek && self.time_of(any).is_some_and(|time| time.elapsed() < SEEK_WINDOW))
    }

    pub(crate) fn clear(&self) {
        *self.lock() = Generations::default();
    }
}

impl OffsetOps {
    /// Remembers that a reader was given this offset.
    pub(crate) fn note_lookup(&self, reader: &Reader, queue: &Queue, offset: QueueOffset) {
        let forked_topic = self.view.read(|state| {
            let topic = state.catalog.topics.id(&queue.topic);
            topic.filter(|_| state.may_have_forked(&queue.topic, queue.id))
        });
        let Some(topic) = forked_topic else { return };

        let any = Lookup::of_any_offset(topic, queue.id, reader);
        self.fence.lookups.add(Lookup { offset: Some(offset), ..any });
        if reader.is_seeking {
            self.fence.lookups.add(any);
        }
    }
}
