//! A cache of the message groups of messages, by log position.

use std::{collections::HashMap, sync::Mutex};

use commitlog::position::LogOffset;

/// Maximum cached entries, each 16 bytes plus as much overhead. The cache is cleared when full.
const BLOCKS_KEPT: usize = 65_536;

/// Message group hashes of the messages that have been read.
#[derive(Debug, Default)]
pub(crate) struct Blocks(Mutex<HashMap<LogOffset, u64>>);

impl Blocks {
    pub(super) fn get(&self, message: LogOffset) -> Option<u64> {
        self.0.lock().expect("no holder panics").get(&message).copied()
    }

    pub(crate) fn keep(&self, message: LogOffset, block: u64) {
        let mut kept = self.0.lock().expect("no holder panics");
        if kept.len() >= BLOCKS_KEPT {
            kept.clear();
        }
        kept.insert(message, block);
    }
}
