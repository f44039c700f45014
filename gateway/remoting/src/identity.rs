//! Who reads over a connection. Pulls and commits do not name their client, but a broker must know it
//! to tell whether an offset is from another history (decision 51).

use std::{
    collections::HashMap,
    hash::{BuildHasher, RandomState},
    time::Instant,
};

use parking_lot::{Mutex, MutexGuard};
use proto::{
    ConsumerGroup, Timestamp, Topic,
    classic::Consumer,
    clock::{millis, wall_now},
    hop_rpc::Reader,
    tag_hash,
};

use super::clients::NEXT_HEARTBEAT_TIMEOUT;

/// It outlasts the client's registration, which lapses while the client is paused.
#[derive(Debug)]
pub(super) struct Identity {
    /// Random, so that no other access point has it.
    connection: u64,
    pub(super) opened: Instant,
    known: Mutex<Known>,
}

#[derive(Debug, Default)]
struct Known {
    /// The hash of the client id in the heartbeats; 0 before the first.
    client: u64,
    /// The reader of each consumer group in the heartbeats.
    readers: HashMap<String, Reader>,
    /// When each broadcasting push consumer first reported each of its topics.
    broadcasts: HashMap<(ConsumerGroup, Topic), Timestamp>,
    /// The first and the last of the current run of requests for other consumer groups.
    unidentified: Option<(Instant, Instant)>,
}

impl Identity {
    pub(super) fn new() -> Self {
        let opened = Instant::now();
        let connection = RandomState::new().hash_one(opened).max(1);
        Self { connection, opened, known: Mutex::default() }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock()
    }

    pub(super) fn note_heartbeat(&self, client_id: &str, consumers: &[Consumer]) {
        let mut known = self.known();
        known.client = tag_hash(client_id);
        known.readers.clear();
        let earlier = std::mem::take(&mut known.broadcasts);

        for consumer in consumers {
            let mut reader = self.reader_with(known.client);
            reader.broadcasts = consumer.message_model == "BROADCASTING";
            reader.is_push = consumer.consume_type == "CONSUME_PASSIVELY";
            reader.shares_offsets =
                consumer.consume_type == "CONSUME_ACTIVELY" && !reader.broadcasts;
            known.readers.insert(consumer.group.clone(), reader);

            if reader.broadcasts && reader.is_push {
                for subscription in &consumer.subscriptions {
                    let names = consumer.group.parse().ok().zip(subscription.topic.parse().ok());
                    let Some(names) = names else { continue };
                    let since = earlier.get(&names).copied().unwrap_or_else(wall_now);
                    known.broadcasts.insert(names, since);
                }
            }
        }
    }

    /// The broadcasting push consumers of a topic, and since when each has subscribed to it.
    pub(super) fn broadcasts(&self, topic: &Topic) -> Vec<(ConsumerGroup, Timestamp)> {
        let known = self.known();
        let of_topic = known.broadcasts.iter().filter(|((_, subscribed), _)| subscribed == topic);
        of_topic.map(|((group, _), since)| (group.clone(), *since)).collect()
    }

    /// The reader of a lookup, which names no consumer group.
    pub(super) fn lookup_reader(&self) -> Reader {
        self.reader_with(self.known().client)
    }

    pub(super) fn reader(&self, group: &ConsumerGroup) -> Reader {
        let mut known = self.known();
        if let Some(reader) = known.readers.get(group.as_str()) {
            return *reader;
        }

        // A client sends heartbeats only to the addresses that it uses, so an idle connection gets none.
        let now = Instant::now();
        let run = known.unidentified.filter(|(_, last)| now < *last + NEXT_HEARTBEAT_TIMEOUT);
        let first = run.map_or(now, |(first, _)| first);
        known.unidentified = Some((first, now));

        let mut reader = self.reader_with(0);
        reader.expects_heartbeat = now < first + NEXT_HEARTBEAT_TIMEOUT;
        reader.connection_age_ms = millis(now - self.opened);
        reader
    }

    fn reader_with(&self, client: u64) -> Reader {
        Reader { client, connection: self.connection, ..Default::default() }
    }
}
