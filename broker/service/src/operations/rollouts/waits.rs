//! The messages at which members of ordered consumer groups wait for another member. Only the leader
//! has any, and only reports use them.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use proto::{Filter, QueueId, QueueOffset};

use crate::replica::SubscriptionKey;

/// A wait has ended if no request has met it for this long, which outlasts any long poll.
const WAIT_TIMEOUT: Duration = Duration::from_secs(35);

#[derive(Debug, Default)]
pub(crate) struct Waits(Mutex<HashMap<SubscriptionKey, HashMap<QueueId, Wait>>>);

#[derive(Debug, Clone)]
pub(super) struct Wait {
    pub(super) queue: QueueId,
    pub(super) offset: QueueOffset,
    /// The filter of the member that waits.
    pub(super) reader: Filter,
    pub(super) since: Instant,
    last_met: Instant,
}

impl Waits {
    fn lock(&self) -> MutexGuard<'_, HashMap<SubscriptionKey, HashMap<QueueId, Wait>>> {
        self.0.lock()
    }

    /// Notes that a request has stopped at a message which only another member wants.
    pub(crate) fn note(
        &self,
        key: &SubscriptionKey,
        queue: QueueId,
        offset: QueueOffset,
        reader: &Filter,
    ) {
        let now = Instant::now();
        let mut table = self.lock();
        let waits = table.entry(key.clone()).or_default();

        // The other members of a FIFO consumer group meet the later messages of a wait.
        match waits.get_mut(&queue).filter(|wait| wait.is_recent()) {
            Some(wait) if wait.offset == offset => wait.last_met = now,
            Some(wait) if wait.reader != *reader => {}
            Some(_) | None => {
                let reader = reader.clone();
                waits.insert(queue, Wait { queue, offset, reader, since: now, last_met: now });
            }
        }
    }

    /// The waits that requests have met lately. Some may have ended since.
    pub(super) fn recent(&self, key: &SubscriptionKey) -> Vec<Wait> {
        let table = self.lock();
        let waits = table.get(key).into_iter().flat_map(HashMap::values);
        waits.filter(|wait| wait.is_recent()).cloned().collect()
    }

    pub(super) fn retain(&self, keys: &HashSet<SubscriptionKey>) {
        self.lock().retain(|key, _| keys.contains(key));
    }

    pub(super) fn remove(&self, key: &SubscriptionKey) {
        self.lock().remove(key);
    }

    pub(super) fn clear(&self) {
        self.lock().clear();
    }
}

impl Wait {
    fn is_recent(&self) -> bool {
        self.last_met.elapsed() < WAIT_TIMEOUT
    }
}
