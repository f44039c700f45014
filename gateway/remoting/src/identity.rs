//! Who reads over a connection. Pulls and commits do not name their client, but a broker must know it
//! to tell whether an offset is from another history (decision 51).

use std::{
    collections::HashMap,
    hash::{BuildHasher, RandomState},
    sync::{Mutex, MutexGuard},
    time::Instant,
};

use proto::{ConsumerGroup, classic::Consumer, hop_rpc::Reader, internal::Unpoisoned, tag_hash};

use super::clients::NEXT_HEARTBEAT_TIMEOUT;

/// It outlasts the client's registration, which lapses while the client is paused.
#[derive(Debug)]
pub(super) struct Identity {
    /// Random, so that no other access point has it.
    connection: u64,
    pub(super) opened: Instant,
    /// The reader of each consumer group in the heartbeats.
    readers: Mutex<HashMap<String, Reader>>,
}

impl Identity {
    pub(super) fn new() -> Self {
        let opened = Instant::now();
        let connection = RandomState::new().hash_one(opened).max(1);
        Self { connection, opened, readers: Mutex::default() }
    }

    fn readers(&self) -> MutexGuard<'_, HashMap<String, Reader>> {
        self.readers.lock().unpoisoned()
    }

    pub(super) fn note_heartbeat(&self, client_id: &str, consumers: &[Consumer]) {
        let mut readers = self.readers();
        readers.clear();

        for consumer in consumers {
            let mut reader = self.anonymous();
            reader.client = tag_hash(client_id);
            reader.broadcasts = consumer.message_model == "BROADCASTING";
            reader.shares_offsets =
                consumer.consume_type == "CONSUME_ACTIVELY" && !reader.broadcasts;
            readers.insert(consumer.group.clone(), reader);
        }
    }

    /// The reader of a request that names no consumer group.
    pub(super) fn anonymous(&self) -> Reader {
        let mut reader = Reader::default();
        reader.connection = self.connection;
        reader
    }

    pub(super) fn reader(&self, group: &ConsumerGroup) -> Reader {
        self.readers().get(group.as_str()).copied().unwrap_or_else(|| {
            let mut reader = self.anonymous();
            reader.expects_heartbeat = self.opened.elapsed() < NEXT_HEARTBEAT_TIMEOUT;
            reader
        })
    }
}
