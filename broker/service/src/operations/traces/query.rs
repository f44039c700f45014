//! Finds the events of a message in this broker group's trace topic.
//!
//! A key leads to ids, an id to records and queue entries, and an entry to the records of the ranges
//! that hold it. The access point merges the results of all broker groups into the timeline.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use proto::admin::{QueryTracesResponse, TraceEvent, TraceRecord};
use proto::trace;
use proto::{Timestamp, Topic};
use tokio::time::timeout;

use super::TraceOps;
use crate::machine::base::trace::Kind;
use crate::operations::queries::Found;
use crate::operations::queries::query::{MAX_RESULTS, MessageQuery, Partial, Query};
use crate::replica::Error;

/// Messages whose events one query returns.
const MAX_MESSAGES: usize = 16;
/// Queue entries of one id, with its copies.
const MAX_ENTRIES: usize = 32;
/// The latest gaps say all: each concerns everything before it.
const MAX_GAP_MESSAGES: usize = 64;
/// How long a query waits for the events that are not written yet.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
/// The time that a query keeps for its response.
const RESPONSE_RESERVE: Duration = Duration::from_secs(4);

/// The messages to find the events of.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Wanted {
    Id(String),
    Key(String),
}

/// One query in progress.
struct Search<'a> {
    ops: &'a TraceOps,
    topic: &'a Topic,
    deadline: Instant,
    events: Vec<TraceEvent>,
    truncated: bool,
}

impl TraceOps {
    /// Linearizable. A broker group without the topic may still have the traces of its clients.
    pub(crate) async fn query(
        &self,
        topic: &Topic,
        wanted: Wanted,
        deadline: Instant,
    ) -> Result<QueryTracesResponse, Error> {
        self.replica.catch_up(deadline).await?;
        let mut search =
            Search { ops: self, topic, deadline, events: Vec::new(), truncated: false };

        if timeout(FLUSH_TIMEOUT, self.view.traces().flush()).await.is_err() {
            search.add_gap("the latest records are not written yet".to_owned(), self.view.now());
        }
        // Before the stored ones, so that a gap which is being written is not missed.
        for ((of_topic, cause), time) in self.view.traces().gaps() {
            if of_topic.is_none_or(|of_topic| of_topic == *topic) {
                search.add_gap(cause.to_string(), time);
            }
        }

        let ids = match wanted {
            Wanted::Id(id) => vec![id],
            Wanted::Key(key) => search.ids_of_key(key).await?,
        };
        search.truncated |= ids.len() > MAX_MESSAGES;
        for id in ids.iter().take(MAX_MESSAGES) {
            search.add_message(id).await?;
        }
        search.add_stored_gaps().await?;

        let mut response = QueryTracesResponse {
            is_traced: self.view.read(|state| state.is_traced(topic)),
            truncated: search.truncated,
            events: search.events,
            ..Default::default()
        };
        for event in &mut response.events {
            event.broker_name = self.replica.name().to_string();
        }
        Ok(response)
    }
}

impl Search<'_> {
    fn add_gap(&mut self, cause: String, time: Timestamp) {
        self.events.push(trace::gap_event("", time.0, cause));
    }

    /// Newest first. Also adds the lines of clients that have the key, whose message may be in another
    /// broker group.
    async fn ids_of_key(&mut self, key: String) -> Result<Vec<String>, Error> {
        let mut times = BTreeMap::new();
        for found in self.find(self.topic, MessageQuery::Key(key.clone()), 0).await? {
            times.insert(id_of(&found).to_owned(), found.entry.visible.0);
        }

        let sends = self.records(trace::message_key(self.topic.as_str(), &key), 0).await?;
        let sends = sends.into_iter().filter_map(|record| record.event);
        for send in sends.filter(|send| send.keys.contains(&key)) {
            times.entry(send.message_id).or_insert(send.time_ms);
        }

        for found in self.find(&trace::trace_topic(), MessageQuery::Key(key.clone()), 0).await? {
            self.events.extend(client_events(&found).filter(|event| event.keys.contains(&key)));
        }

        let mut ids = Vec::from_iter(times);
        ids.sort_by_key(|(_, time)| Reverse(*time));
        Ok(ids.into_iter().map(|(id, _)| id).collect())
    }

    async fn add_message(&mut self, id: &str) -> Result<(), Error> {
        let mut records = Vec::new();

        let topic_id = self.ops.view.read(|state| state.catalog.topics.id(self.topic));
        for found in self.find(self.topic, MessageQuery::Id(id.to_owned()), 0).await? {
            let record = TraceRecord {
                event: Some(stored_event(self.topic, &found)),
                topic_id: topic_id.map_or(0, |id| id.0),
                ..Default::default()
            };
            records.push(record);
        }

        let is_about = |record: &TraceRecord| {
            let event = record.event.as_ref();
            event.is_some_and(|event| event.message_id == id || event.first_message_id == id)
        };
        for key in BTreeSet::from([id.to_owned(), trace::id_key(id)]) {
            for found in self.find(&trace::trace_topic(), MessageQuery::Key(key), 0).await? {
                records.extend(records_of(&found, self.topic).into_iter().filter(is_about));
                self.events.extend(client_events(&found).filter(|event| event.message_id == id));
            }
        }

        // A topic that was created again shares only its name with the deleted one.
        records.retain(|record| {
            let queue_topic = record.event.as_ref().map_or("", |event| &event.queue_topic);
            let is_of_retry = !queue_topic.is_empty() && queue_topic != self.topic.as_str();
            is_of_retry || topic_id.is_none_or(|own| own.0 == record.topic_id)
        });

        let entries = entries_of(&records, id);
        self.truncated |= entries.len() > MAX_ENTRIES;
        for (topic_id, origin) in entries.into_iter().take(MAX_ENTRIES) {
            self.add_ranges(topic_id, origin).await?;
        }

        self.events.extend(records.into_iter().filter_map(|record| record.event));
        Ok(())
    }

    /// Adds the events that name an entry by its offset. `origin` is the earliest one with its id.
    async fn add_ranges(&mut self, topic_id: u32, origin: &TraceEvent) -> Result<(), Error> {
        let offset = origin.offset();
        let only_group = (origin.kind() == Kind::Resent).then_some(&origin.group);
        for key in trace::offset_keys(topic_id, origin.queue_id, offset) {
            for record in self.records(key, origin.time_ms).await? {
                let holds_entry = record.topic_id == topic_id
                    && record.ranges.iter().any(|range| {
                        range.queue_id == origin.queue_id
                            && (range.first_offset..=range.last_offset).contains(&offset)
                    });
                let Some(mut event) = record.event.filter(|_| holds_entry) else { continue };

                // Other consumer groups pass over a copy without seeing it.
                if only_group.is_some_and(|group| !group.is_empty() && *group != event.group) {
                    continue;
                }
                event.message_id.clone_from(&origin.message_id);
                event.queue_id = origin.queue_id;
                event.offset = Some(offset);
                self.events.push(event);
            }
        }
        Ok(())
    }

    async fn add_stored_gaps(&mut self) -> Result<(), Error> {
        let topic = trace::trace_topic();
        if self.ops.view.topic(&topic).is_none() {
            return Ok(());
        }

        for of_topic in ["", self.topic.as_str()] {
            let question = MessageQuery::Key(trace::gap_key(of_topic));
            let query = Query { most: MAX_GAP_MESSAGES, ..query_for(&topic, question, 0) };
            let result = self.ops.queries.look_up(&query, Partial::Flagged, self.deadline).await?;

            for found in result.found {
                let body = String::from_utf8_lossy(&found.message.body);
                let events = trace::read_records(&body).filter_map(|record| record.event);
                let is_wanted =
                    |event: &TraceEvent| event.kind() == Kind::Gap && event.topic == of_topic;
                self.events.extend(events.filter(is_wanted));
            }
        }
        Ok(())
    }

    /// The topic's records in the trace messages that have a key.
    async fn records(&mut self, key: String, from_ms: u64) -> Result<Vec<TraceRecord>, Error> {
        let found = self.find(&trace::trace_topic(), MessageQuery::Key(key), from_ms).await?;
        Ok(found.iter().flat_map(|found| records_of(found, self.topic)).collect())
    }

    async fn find(
        &mut self,
        topic: &Topic,
        question: MessageQuery,
        from_ms: u64,
    ) -> Result<Vec<Found>, Error> {
        if self.ops.view.topic(topic).is_none() {
            return Ok(Vec::new());
        }
        if Instant::now() + RESPONSE_RESERVE >= self.deadline {
            self.truncated = true;
            return Ok(Vec::new());
        }

        // A query makes many lookups, and few of them wait.
        tokio::task::yield_now().await;
        let query = query_for(topic, question, from_ms);
        let result = self.ops.queries.look_up(&query, Partial::Flagged, self.deadline).await?;
        self.truncated |= result.truncated;
        Ok(result.found)
    }
}

fn query_for(topic: &Topic, question: MessageQuery, from_ms: u64) -> Query {
    Query {
        topic: topic.clone(),
        question,
        from: Timestamp(from_ms),
        until: Timestamp(u64::MAX),
        most: MAX_RESULTS,
        reading: None,
    }
}

fn id_of(found: &Found) -> &str {
    found.message.system_properties.as_ref().map_or("", |system| &system.message_id)
}

fn stored_event(topic: &Topic, found: &Found) -> TraceEvent {
    let mut event = TraceEvent::default();
    event.set_kind(Kind::Stored);
    event.time_ms = found.entry.visible.0;
    event.topic = topic.to_string();
    event.message_id = id_of(found).to_owned();
    event.queue_id = found.queue.0;
    event.offset = Some(found.entry.offset.0);
    "its send is not recorded".clone_into(&mut event.detail);
    event
}

fn records_of(found: &Found, topic: &Topic) -> Vec<TraceRecord> {
    let body = String::from_utf8_lossy(&found.message.body);
    let is_of_topic = |record: &TraceRecord| {
        record.event.as_ref().is_some_and(|event| event.topic == topic.as_str())
    };

    trace::read_records(&body).filter(is_of_topic).collect()
}

/// Empty for a broker's trace message, whose lines only repeat its records.
fn client_events(found: &Found) -> impl Iterator<Item = TraceEvent> + use<> {
    let body = String::from_utf8_lossy(&found.message.body);
    let mut events = Vec::new();
    if !trace::has_records(&body) {
        events.extend(trace::read_client_events(&body));
    }

    let system = found.message.system_properties.as_ref();
    for event in &mut events {
        event.address.extend(system.map(|system| system.born_host.as_str()));
        if event.time_ms == 0 {
            event.time_ms = found.entry.visible.0;
        }
    }
    events.into_iter()
}

/// The earliest event of each entry that a message has in its topic's own queues, with the id that the
/// topic had then. A topic that is created again reuses the offsets, but not the id.
fn entries_of<'a>(records: &'a [TraceRecord], id: &str) -> Vec<(u32, &'a TraceEvent)> {
    let mut earliest = BTreeMap::<_, &TraceEvent>::new();

    for record in records {
        let Some(event) = &record.event else { continue };
        let is_own_entry = event.message_id == id && event.queue_topic.is_empty();
        let Some(offset) = event.offset.filter(|_| is_own_entry) else { continue };

        let known = earliest.entry((record.topic_id, event.queue_id, offset)).or_insert(event);
        if (event.time_ms, event.kind()) < (known.time_ms, known.kind()) {
            *known = event;
        }
    }
    earliest.into_iter().map(|((topic_id, ..), event)| (topic_id, event)).collect()
}
