//! A cache of the message groups of messages, by log position.

use std::collections::HashMap;

use commitlog::position::LogOffset;
use parking_lot::Mutex;

/// Maximum cached entries, each 16 bytes plus as much overhead. The cache is cleared when full.
const CAPACITY: usize = 65_536;

/// Message group hashes of the messages that have been read.
#[derive(Debug, Default)]
pub(crate) struct MessageGroupCache(Mutex<HashMap<LogOffset, u64>>);

impl MessageGroupCache {
    pub(crate) fn get(&self, message: LogOffset) -> Option<u64> {
        self.0.lock().get(&message).copied()
    }

    pub(crate) fn insert(&self, message: LogOffset, block: u64) {
        let mut cache = self.0.lock();
        if cache.len() >= CAPACITY {
            cache.clear();
        }
        cache.insert(message, block);
    }
}
