//! The lost messages that a replica could not read.

use std::collections::BTreeMap;

use anyhow::Result;
use futures::future::try_join_all;
use proto::Topic;
use proto::admin::query_messages_request::By;
use proto::admin::{QueryMessagesRequest, QueueChoice, StoredMessage};
use proto::standby_rpc::Gap;

use crate::admin::messages::query::query;
use crate::admin::session::Session;
use crate::admin::topics::lookup::describe;
use crate::failure::Failure;

/// Topics that are looked up in the active region concurrently.
const CONCURRENCY: usize = 16;

/// By topic.
#[derive(Default)]
pub(super) struct Gaps(BTreeMap<String, Vec<Gap>>);

impl Gaps {
    /// Adjacent gaps become one, with the reason of the first.
    pub(super) fn add(&mut self, topic: &str, gap: Gap) {
        let gaps = self.0.entry(topic.to_owned()).or_default();
        match gaps.last_mut() {
            Some(last) if is_adjacent(last, &gap) => last.end_offset = gap.end_offset,
            _ => gaps.push(gap),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.values().all(Vec::is_empty)
    }

    pub(super) fn contains(&self, topic: &str, message: &StoredMessage) -> bool {
        self.0.get(topic).is_some_and(|gaps| gaps.iter().any(|gap| covers(gap, message)))
    }

    pub(super) fn remove(&mut self, topic: &str, message: &StoredMessage) {
        let Some(gaps) = self.0.get_mut(topic) else { return };
        let Some(index) = gaps.iter().position(|gap| covers(gap, message)) else { return };

        let mut before = gaps.remove(index);
        if before.log_offset != 0 {
            return;
        }

        let mut after = before.clone();
        before.end_offset = message.offset;
        after.start_offset = message.offset + 1;
        for part in [after, before].into_iter().filter(has_messages) {
            gaps.insert(index, part);
        }
    }

    /// Leaves out the deleted offsets that the promoted history has received too.
    ///
    /// # Errors
    /// The active region cannot be asked. All deleted offsets are left out then.
    pub(super) async fn narrow_deleted(&mut self, session: &Session, broker: &str) -> Result<()> {
        let mut topics: Vec<(&String, &mut Vec<Gap>)> = self.0.iter_mut().collect();
        topics.retain(|(_, gaps)| gaps.iter().any(|gap| gap.is_deleted));

        let mut result = Ok(());
        for batch in topics.chunks_mut(CONCURRENCY) {
            let mut lookups = Vec::new();
            for (topic, gaps) in batch {
                lookups.push(narrow_topic(session, broker, topic, gaps));
            }
            result = try_join_all(lookups).await.map(drop);
            if result.is_err() {
                break;
            }
        }

        for (_, gaps) in topics {
            gaps.retain(|gap| has_messages(gap) && (result.is_ok() || !gap.is_deleted));
        }
        result
    }

    pub(super) fn lines(&self, broker: &str, is_wanted: impl Fn(&Gap) -> bool) -> Vec<String> {
        let mut lines = Vec::new();
        for (topic, gaps) in &self.0 {
            for gap in gaps.iter().filter(|gap| is_wanted(gap)) {
                let messages = if gap.log_offset == 0 {
                    format!("offsets {} to {}", gap.start_offset, gap.end_offset - 1)
                } else {
                    "a delayed or half message".to_owned()
                };
                let Gap { queue_id, reason, .. } = gap;
                lines.push(format!(
                    "{broker}: topic {topic}, queue {queue_id}, {messages}: {reason}"
                ));
            }
        }
        lines
    }
}

fn has_messages(gap: &Gap) -> bool {
    gap.log_offset != 0 || gap.start_offset < gap.end_offset
}

fn is_adjacent(first: &Gap, second: &Gap) -> bool {
    first.log_offset == 0
        && second.log_offset == 0
        && first.queue_id == second.queue_id
        && first.is_deleted == second.is_deleted
        && first.end_offset == second.start_offset
}

fn covers(gap: &Gap, stored: &StoredMessage) -> bool {
    if gap.log_offset != 0 {
        return gap.log_offset == stored.log_offset;
    }

    let system = stored.message.as_ref().and_then(|message| message.system_properties.as_ref());
    let is_queued = system.is_some_and(|system| system.queue_offset.is_some());
    is_queued
        && gap.queue_id == stored.queue_id
        && (gap.start_offset..gap.end_offset).contains(&stored.offset)
}

async fn narrow_topic(
    session: &Session,
    broker: &str,
    topic: &str,
    gaps: &mut [Gap],
) -> Result<()> {
    let name: Topic = topic.parse()?;
    let mut queues = match describe(session, &name).await {
        // The promoted history lacks the whole topic.
        Err(Failure::Rejected(_)) => return Ok(()),
        described => described?.queues,
    };
    queues.retain(|queue| queue.broker_name == broker);

    for gap in gaps.iter_mut().filter(|gap| gap.is_deleted) {
        let Some(queue) = queues.iter().find(|queue| queue.queue_id == gap.queue_id) else {
            continue;
        };
        gap.start_offset = gap.start_offset.max(queue.min_offset);
        if !has_messages(gap) {
            continue;
        }

        let request = QueryMessagesRequest {
            topic: topic.to_owned(),
            broker_name: broker.to_owned(),
            by: Some(By::Any(QueueChoice { queue_id: Some(gap.queue_id) })),
            from_ms: gap.parted_ms + 1,
            max: 1,
            ..Default::default()
        };
        let newer = query(session, request).await?.messages;
        let common_end = newer.first().map_or(queue.max_offset, |first| first.offset);
        gap.start_offset = gap.start_offset.max(common_end);
    }
    Ok(())
}
