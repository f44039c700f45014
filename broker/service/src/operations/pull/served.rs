//! The pulls that a follower has served. The leader adds them to the rates and positions that tools
//! show.

use std::collections::HashMap;

use parking_lot::Mutex;
use proto::{ClientId, ConsumerGroup, Queue, QueueId, classic, hop_rpc::ServedPulls};

use super::PullOps;
use crate::machine::{Count, Series};
use crate::operations::messages::Pull;

/// Queues in one report, over all consumer groups. Further ones are left out.
const MAX_REPORTED: usize = 32_768;

#[derive(Debug, Default)]
pub(crate) struct Served(Mutex<HashMap<(ConsumerGroup, Queue), Report>>);

#[derive(Debug, Default)]
pub(crate) struct Report {
    client: Option<ClientId>,
    /// Where the last response ended, and the committed offset at that time.
    pub(crate) position: Option<(u64, u64)>,
    pub(crate) delivered: Count,
    pub(crate) responses: u64,
}

impl Served {
    pub(crate) fn note(&self, pull: &Pull, change: impl FnOnce(&mut Report)) {
        let key = (pull.group.clone(), Queue { topic: pull.topic.clone(), id: pull.queue });
        let mut reports = self.0.lock();
        if reports.len() < MAX_REPORTED || reports.contains_key(&key) {
            let report = reports.entry(key).or_default();
            report.client.clone_from(&pull.client);
            change(report);
        }
    }

    pub(crate) fn take(&self) -> Vec<ServedPulls> {
        let reports = std::mem::take(&mut *self.0.lock());
        let wire = reports.into_iter().map(|((group, queue), report)| {
            let mut wire = ServedPulls {
                responses: report.responses,
                group: group.to_string(),
                queue: Some(classic::Queue { topic: queue.topic.to_string(), id: queue.id.0 }),
                client_id: report.client.map(|id| id.to_string()).unwrap_or_default(),
                ..Default::default()
            };
            (wire.next, wire.committed) =
                report.position.map_or((None, 0), |(next, at)| (Some(next), at));
            Count { messages: wire.messages, bytes: wire.bytes, calls: wire.calls } =
                report.delivered;
            wire
        });
        wire.collect()
    }
}

impl PullOps {
    pub(crate) fn add_served(&self, served: Vec<ServedPulls>) {
        let calls = served.iter().map(|pulls| pulls.responses).sum();
        self.replica.metrics.rates().add([Series::Polls], Count { calls, ..Count::default() });
        for ServedPulls {
            group, queue, client_id, next, committed, messages, bytes, calls, ..
        } in served
        {
            let queue = queue.unwrap_or_default();
            let (Ok(group), Ok(topic)) = (group.parse(), queue.topic.parse()) else { continue };
            if messages > 0 {
                self.replica.metrics.add_delivery_rates(
                    &group,
                    &topic,
                    Count { messages, bytes, calls },
                );
            }
            let queue = Queue { topic, id: QueueId(queue.id) };
            self.clients.activity.note_pull(&group, &queue, client_id.parse().ok());
            if let Some(next) = next {
                let delivered_end = if messages > 0 { next } else { 0 };
                self.offsets.pulled.note(group, queue, next, committed, delivered_end);
            }
        }
    }
}
