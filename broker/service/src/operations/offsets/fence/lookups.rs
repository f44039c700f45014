//! The recent requests at this leader that tell a seek, or a start at the end, from an offset of
//! another history. They count whichever connection has carried them. A reader whose lookup is
//! forgotten is judged without it.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use proto::hop_rpc::Reader;
use proto::{Queue, QueueId, QueueOffset, tag_hash};

use super::Claim;
use super::evidence::Evidence;
use crate::operations::offsets::OffsetOps;
use crate::store::TopicId;

/// How long a request counts, unless it is a client's own lookup of the exact offset.
const RECENT: Duration = Duration::from_mins(1);
/// At this many requests, the older half is forgotten.
const MAX_REQUESTS: usize = 131_072;
/// The client id of a connection without a heartbeat.
const UNKNOWN_CLIENT: u64 = 0;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Request {
    /// A lookup has returned this offset. Each is also kept without its client.
    Lookup { offset: QueueOffset, client: Option<u64> },
    /// A lookup of the queue's start or of a time, as clients make before they seek to any offset.
    Seek { client: Option<u64> },
    /// A consumer group's pull of this offset was sent back, for the first time or again.
    Refusal { group: u64, offset: QueueOffset, is_repeat: bool },
    /// A pull of the consumer group was served without a verdict.
    Undecided { group: u64 },
}

type Key = (TopicId, QueueId, Request);

#[derive(Debug, Default)]
pub(crate) struct Lookups(Mutex<Generations>);

#[derive(Debug, Default)]
struct Generations {
    newer: HashMap<Key, Instant>,
    older: HashMap<Key, Instant>,
}

impl Lookups {
    fn lock(&self) -> MutexGuard<'_, Generations> {
        self.0.lock()
    }

    fn add(&self, key: Key) {
        let mut requests = self.lock();
        if requests.newer.len() >= MAX_REQUESTS / 2 {
            requests.older = std::mem::take(&mut requests.newer);
        }
        requests.newer.insert(key, Instant::now());
    }

    fn time_of(&self, key: Key) -> Option<Instant> {
        let requests = self.lock();
        requests.newer.get(&key).or_else(|| requests.older.get(&key)).copied()
    }

    fn is_recent(&self, key: Key) -> bool {
        self.time_of(key).is_some_and(|time| time.elapsed() < RECENT)
    }

    /// Whether the offset was chosen in this history.
    pub(super) fn explains(&self, evidence: &Evidence, claim: &Claim<'_>) -> bool {
        let Claim { reader, offset, .. } = *claim;
        let has = |request| self.time_of((evidence.topic, claim.queue, request)).is_some();
        let has_recent = |request| self.is_recent((evidence.topic, claim.queue, request));

        // A push consumer looks an offset up only if it has none to start at.
        if reader.is_push && evidence.has_commit {
            return false;
        }

        // A lookup may be the reader's own, unless both clients are known and differ.
        let is_known = reader.client != UNKNOWN_CLIENT;
        let own = if is_known { [Some(reader.client), Some(UNKNOWN_CLIENT)] } else { [None; 2] };
        if is_known && has(Request::Lookup { offset, client: Some(reader.client) })
            || own.iter().any(|&client| has_recent(Request::Lookup { offset, client }))
        {
            return true;
        }

        let may_seek = reader.is_seeking || reader.is_tool || reader.connection == 0;
        if !may_seek {
            return false;
        }

        // An application that keeps asking for its offset would otherwise never read again.
        let group = tag_hash(claim.group.as_str());
        let insists = has(Request::Refusal { group, offset, is_repeat: true });

        has_recent(Request::Lookup { offset, client: None })
            || own.iter().any(|&client| has_recent(Request::Seek { client }))
            || (reader.shares_offsets && insists)
    }

    pub(super) fn note_refusal(&self, topic: TopicId, claim: &Claim<'_>) {
        let group = tag_hash(claim.group.as_str());
        let refusal = |is_repeat| {
            (topic, claim.queue, Request::Refusal { group, offset: claim.offset, is_repeat })
        };

        // The first response may not have reached the client.
        let is_repeat = self.time_of(refusal(false)).is_some();
        self.add(refusal(is_repeat));
    }

    pub(super) fn note_undecided(&self, topic: TopicId, claim: &Claim<'_>) {
        self.add(undecided(topic, claim));
    }

    pub(super) fn has_undecided(&self, topic: TopicId, claim: &Claim<'_>) -> bool {
        self.is_recent(undecided(topic, claim))
    }

    pub(crate) fn clear(&self) {
        *self.lock() = Generations::default();
    }
}

fn undecided(topic: TopicId, claim: &Claim<'_>) -> Key {
    (topic, claim.queue, Request::Undecided { group: tag_hash(claim.group.as_str()) })
}

impl OffsetOps {
    /// Remembers that a reader was given this offset.
    pub(crate) fn note_lookup(&self, reader: &Reader, queue: &Queue, offset: QueueOffset) {
        let forked_topic = self.view.read(|state| {
            let topic = state.catalog.topics.id(&queue.topic);
            topic.filter(|_| state.may_have_forked(&queue.topic, queue.id))
        });
        let Some(topic) = forked_topic else { return };

        for client in [Some(reader.client), None] {
            self.fence.lookups.add((topic, queue.id, Request::Lookup { offset, client }));
            if reader.is_seeking {
                self.fence.lookups.add((topic, queue.id, Request::Seek { client }));
            }
        }
    }
}
