//! Finds the messages of an ordered consumer group that wait behind an unacknowledged one.

use std::collections::{BTreeMap, HashMap};

use proto::{
    admin::{InFlight, MessageCursor, QueueProgress, ScanMessagesRequest, StoredMessage},
    clock::wall_now,
};
use serde::Serialize;

use crate::{
    admin::{messages::scan, session::Session},
    failure::Failure,
};

/// Messages that one command reads for their message groups.
const MAX_READ: u64 = 10_000;

/// A delivery, and the later messages of its message group.
#[derive(Serialize)]
pub(super) struct Blocker {
    #[serde(flatten, with = "Delivery")]
    pub(super) delivery: InFlight,
    pub(super) message_group: Option<String>,
    pub(super) waiting: u64,
}

/// The fields of a blocker's delivery that are printed.
#[derive(Serialize)]
#[serde(remote = "InFlight")]
struct Delivery {
    topic: String,
    #[serde(rename = "broker")]
    broker_name: String,
    #[serde(rename = "queue")]
    queue_id: u32,
    offset: u64,
    client_id: String,
    due_ms: u64,
}

/// The unconsumed messages that no consumer holds.
#[derive(Default)]
pub(super) struct Backlog {
    pub(super) ready: u64,
    pub(super) blockers: Vec<Blocker>,
    /// Those that were not read, and may be ready or waiting.
    pub(super) unknown: u64,
}

impl Backlog {
    pub(super) fn waiting(&self) -> u64 {
        self.blockers.iter().map(|blocker| blocker.waiting).sum()
    }

    pub(super) async fn of_ordered_group(
        session: &Session,
        queues: &[QueueProgress],
        in_flight: &[InFlight],
    ) -> Self {
        let mut backlog = Self::default();
        let mut budget = MAX_READ;
        for queue in queues {
            let is_here = |record: &&InFlight| {
                (&record.topic, &record.broker_name, record.queue_id)
                    == (&queue.topic, &queue.broker_name, queue.queue_id)
            };
            let records =
                in_flight.iter().filter(is_here).map(|record| (record.offset, record)).collect();
            if queue.lasting == 0 {
                backlog.ready += queue.ready;
                continue;
            }
            // A user may lack the right to read the topic.
            let messages = read(session, queue, &mut budget).await.unwrap_or_default();
            backlog.add(queue, &records, &messages);
        }
        backlog
    }

    /// `messages` begin at the queue's committed offset.
    fn add(
        &mut self,
        queue: &QueueProgress,
        records: &BTreeMap<u64, &InFlight>,
        messages: &[StoredMessage],
    ) {
        let now = wall_now().0;
        let is_held = |record: &InFlight| !record.waits && record.due_ms > now;
        let mut blockers = HashMap::<Option<String>, Blocker>::new();
        let mut counted = records.values().filter(|record| is_held(record)).count() as u64;
        for stored in messages {
            let system =
                stored.message.as_ref().and_then(|message| message.system_properties.as_ref());
            let message_group = system.and_then(|system| system.message_group.clone());
            match records.get(&stored.offset) {
                Some(record) if is_held(record) => {
                    let delivery = (*record).clone();
                    let blocker =
                        Blocker { delivery, message_group: message_group.clone(), waiting: 0 };
                    blockers.entry(message_group).or_insert(blocker);
                }
                None if stored.offset < queue.next_offset => {}
                _ => {
                    *blockers
                        .get_mut(&message_group)
                        .map_or(&mut self.ready, |blocker| &mut blocker.waiting) += 1;
                    counted += 1;
                }
            }
        }
        self.unknown += (queue.ready + queue.lasting).saturating_sub(counted);
        let mut blockers: Vec<_> =
            blockers.into_values().filter(|blocker| blocker.waiting > 0).collect();
        blockers.sort_by_key(|blocker| blocker.delivery.offset);
        self.blockers.extend(blockers);
    }
}

async fn read(
    session: &Session,
    queue: &QueueProgress,
    budget: &mut u64,
) -> Result<Vec<StoredMessage>, Failure> {
    let mut request = ScanMessagesRequest { oldest_first: true, ..Default::default() };
    let query = request.query.get_or_insert_default();
    query.topic.clone_from(&queue.topic);
    query.broker_name.clone_from(&queue.broker_name);
    query.queue_id = Some(queue.queue_id);
    query.before = queue.committed_offset.checked_sub(1).map(|offset| MessageCursor {
        broker_name: queue.broker_name.clone(),
        queue_id: queue.queue_id,
        offset,
        ..Default::default()
    });
    let mut messages = Vec::new();
    while *budget > 0 {
        let page = scan::page(session, request.clone()).await?;
        *budget = budget.saturating_sub(page.messages.len().max(1) as u64);
        for mut stored in page.messages.into_iter().filter_map(|entry| entry.stored) {
            stored.message.iter_mut().for_each(|message| message.body = Default::default());
            messages.push(stored);
        }
        let Some(next) = page.next else { break };
        request.query.get_or_insert_default().before = Some(next);
    }
    messages.retain(|stored| stored.offset < queue.max_offset);
    Ok(messages)
}
