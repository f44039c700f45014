//! A topic's queues on either side, and the messages in them that a consumer still needs.

use std::{collections::BTreeMap, ops::Range, time::Instant};

use anyhow::{Context, Result};

use super::{
    rocketmq::pull::{Batch, Filter, Pull, SCAN_TIME},
    topic::{Access, Side, Topic},
};
use crate::admin::topics::lookup::describe;

/// A broker name and a queue id.
pub(super) type Queue = (String, u32);
/// The offsets that each queue holds.
pub(super) type Queues = BTreeMap<Queue, Range<u64>>;

/// Grows with every message that is stored.
pub(super) fn total(queues: &Queues) -> u64 {
    queues.values().map(|held| held.end).sum()
}

pub(super) fn on_broker(queues: &Queues, broker: &str) -> Queues {
    let mut own = queues.clone();
    own.retain(|(name, _), _| name == broker);
    own
}

/// The offsets in which a filter is known to match nothing, by topic, queue and filter.
#[derive(Default)]
pub(super) struct Unmatched(BTreeMap<(String, Queue, Filter), Range<u64>>);

/// How far a consumer has come.
#[derive(Default)]
pub(super) struct Position {
    pub(super) offsets: BTreeMap<Queue, u64>,
    pub(super) filter: Filter,
    /// If set, a queue does not lag while its next message was stored after this time.
    pub(super) tolerated_from_ms: Option<u64>,
}

#[derive(Default)]
pub(super) struct Lag {
    pub(super) count: u64,
    /// Why the count may be too high.
    pub(super) error: Option<anyhow::Error>,
}

impl Topic<'_> {
    pub(super) async fn queues(&self, side: Side) -> Result<Queues> {
        let mut queues = Queues::new();
        if side == Side::RaftMq {
            for queue in describe(self.new.session, &self.name.parse()?).await?.queues {
                queues.insert(
                    (queue.broker_name, queue.queue_id),
                    queue.min_offset..queue.max_offset,
                );
            }
            return Ok(queues);
        }
        for source in &self.sources {
            let count = source.config_for(Access::Original).queues();
            for (id, held) in source.broker.ranges(self.name, count).await? {
                queues.insert((source.broker.name.clone(), id), held);
            }
        }
        Ok(queues)
    }

    pub(super) async fn pull(
        &self,
        side: Side,
        broker: &str,
        queue_id: u32,
        pull: Pull<'_>,
    ) -> Result<Batch> {
        let request = pull.request(self.name, queue_id).with("bname", broker);
        if side == Side::RaftMq {
            return Box::pin(self.new.query(broker, request, |_, response| pull.parse(response)))
                .await;
        }
        let source = self.sources.iter().find(|source| source.broker.name == *broker);
        let address = &source.with_context(|| format!("{broker} is unavailable"))?.broker.address;
        pull.parse(self.old.client.call_unchecked(address, request).await?)
    }

    /// Counts each queue from the first message that the consumer needs. A lite pull consumer
    /// commits only what it has polled, so its offset stays before the messages that it filters out.
    pub(super) async fn lag(
        &self,
        side: Side,
        queues: &Queues,
        position: &Position,
        unmatched: &mut Unmatched,
    ) -> Lag {
        let Position { offsets, filter, tolerated_from_ms } = position;
        let mut lag = Lag::default();
        let mut time_left = SCAN_TIME;
        for (queue, held) in queues {
            let from = offsets.get(queue).copied().unwrap_or(0).max(held.start);
            if from >= held.end || filter.matches_all() && tolerated_from_ms.is_none() {
                lag.count += held.end.saturating_sub(from);
                continue;
            }
            let key = (self.name.to_owned(), queue.clone(), filter.clone());
            let known = unmatched.0.entry(key).or_default();
            let began = Instant::now();
            if !known.contains(&from) {
                *known = from..from;
            }
            let (broker, queue_id) = queue;
            let mut is_tolerated = false;
            while known.end < held.end {
                let pull = Pull { offset: known.end, max: 1, filter };
                match self.pull(side, broker, *queue_id, pull).await {
                    Ok(Batch { messages, next }) => {
                        let first = messages.first();
                        known.end = first.map_or(next, |message| message.offset);
                        is_tolerated = first
                            .zip(*tolerated_from_ms)
                            .is_some_and(|(message, from)| message.stored_ms >= from);
                        if first.is_some() || began.elapsed() >= time_left {
                            break;
                        }
                    }
                    Err(error) => {
                        lag.error = Some(error);
                        break;
                    }
                }
            }
            time_left = time_left.saturating_sub(began.elapsed());
            if !is_tolerated {
                lag.count += held.end.saturating_sub(known.end);
            }
        }
        lag
    }
}
