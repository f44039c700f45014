//! Consume queues: their entries, deduplication, the key index, and the references into the log.

mod append;
pub(crate) mod commands;
mod dedupe;
pub(crate) mod entries;
mod fingerprints;
mod histories;
mod key_windows;
pub(crate) mod keys;
pub(crate) mod message_keys;
mod read_ahead;
pub(crate) mod retained;
mod retries;
mod tails;
mod write;

pub(crate) use commands::{Append, AppendManyKeys, NewMessage};
pub(crate) use dedupe::{DELAYED, HALF};
pub(crate) use entries::{MessageRef, QueueEntry};
pub use keys::consume_queue::EntryKey;
pub(crate) use keys::consume_queue::{Checksum, Entry};
pub(crate) use keys::dedupe::DedupEntry;
pub(crate) use keys::key_log::KeyIndexEntry;
pub(crate) use keys::key_window::KeyRecord;
pub(crate) use keys::retry::Retry;
pub(crate) use keys::send_key::SendKey;

use std::{collections::BTreeMap, sync::Arc};

use commitlog::position::LogOffset;
use proto::{QueueId, QueueOffset};

use crate::machine::base::Frontier;
use crate::machine::base::limits::Limits;
use crate::store::{self, Kv, TopicId};
use dedupe::Dedupe;
use key_windows::KeyWindows;
use keys::history::Histories;
use message_keys::MessageKeys;
use read_ahead::ReadAhead;
use retained::Retained;
use tails::Tails;

#[derive(Debug)]
pub struct Queues {
    kv: Arc<dyn Kv>,
    pub(crate) tails: Tails,
    pub(crate) read_ahead: ReadAhead,
    pub(crate) dedupe: Dedupe,
    pub(crate) key_windows: KeyWindows,
    pub(crate) keys: MessageKeys,
    pub(crate) retained: Retained,
    pub(crate) histories: Histories,
    /// Queues that grew since the last write, with their previous end offsets.
    pub(crate) grown: BTreeMap<(TopicId, QueueId), QueueOffset>,
    /// Retry records of new entries, which the store does not have yet.
    pub(crate) retries: BTreeMap<EntryKey, Retry>,
    /// New positions of relocated entries, which the store does not have yet.
    pub(crate) moved: BTreeMap<EntryKey, LogOffset>,
}

impl Queues {
    pub(crate) fn load(
        kv: &Arc<dyn Kv>,
        frontier: &Frontier,
        retained: Retained,
        limits: Limits,
    ) -> Result<Self, store::Error> {
        Ok(Self {
            kv: Arc::clone(kv),
            tails: Tails::default(),
            read_ahead: ReadAhead::default(),
            dedupe: Dedupe::load(Arc::clone(kv), frontier, limits.dedupe_sends)?,
            key_windows: KeyWindows::load(Arc::clone(kv))?,
            keys: MessageKeys::load(&**kv, frontier)?,
            retained,
            histories: Histories::load(&**kv)?,
            grown: BTreeMap::new(),
            retries: BTreeMap::new(),
            moved: BTreeMap::new(),
        })
    }

    /// Frees the cached entries, which may be of messages and topics that are long gone. All
    /// entries must be in the store.
    pub(crate) fn clear_caches(&mut self) {
        assert!(self.grown.is_empty(), "the new entries were written");
        self.tails = Tails::default();
        self.read_ahead.clear();
    }
}
