//! Recent sends and pull positions of classic clients, which this leader tracks outside the
//! replicated state.

use std::collections::HashMap;
use std::time::Instant;

use parking_lot::{Mutex, MutexGuard};
use proto::{Queue, QueueOffset, Timestamp, queues::STALE_ROUTE};

use super::Names;

/// Pull positions that are remembered. Beyond it all are forgotten, and learned again.
const POSITIONS: usize = 262_144;

/// A consumer group, a client and a queue.
pub(crate) type Reader = (String, String, Queue);

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct ClassicTraffic(Mutex<Seen>);

#[derive(Debug, Default)]
struct Seen {
    last_send: Option<Instant>,
    /// In closed topics, each with the time of the closing.
    positions: HashMap<Reader, (Timestamp, QueueOffset)>,
}

impl ClassicTraffic {
    fn lock(&self) -> MutexGuard<'_, Seen> {
        self.0.lock()
    }

    pub(crate) fn sent(&self) {
        self.lock().last_send = Some(Instant::now());
    }

    pub(crate) fn has_recent_sends(&self) -> bool {
        self.lock().last_send.is_some_and(|at| at.elapsed() < STALE_ROUTE)
    }

    /// Notes a pull from a topic that was closed at `closed`.
    pub(crate) fn pulled(&self, reader: Reader, closed: Timestamp, offset: QueueOffset) {
        let positions = &mut self.lock().positions;
        if positions.len() >= POSITIONS {
            positions.clear();
        }
        positions.insert(reader, (closed, offset));
    }

    pub(super) fn retain(&self, names: &Names) {
        self.lock().positions.retain(|(.., queue), _| names.has_topic(&queue.topic));
    }

    /// Where the reader last pulled from since that closing.
    pub(crate) fn position(&self, reader: &Reader, closed: Timestamp) -> Option<QueueOffset> {
        let position = self.lock().positions.get(reader).copied();
        position.filter(|(since, _)| *since == closed).map(|(_, offset)| offset)
    }
}
