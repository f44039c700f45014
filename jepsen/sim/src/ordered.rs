//! Simulated FIFO consumers, which receive each message group in order.

use std::collections::BTreeSet;

use broker_state::machine::{
    Backoff, Command, FifoFresh, FifoPick, FifoRedelivery, GroupConfig, PopFifo, PutGroup, State,
};
use proto::{ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic};

use crate::clients::Clients;
use crate::consumers::{BATCH, INVISIBLE_MS};
use crate::messages::message_group;

impl Clients {
    pub(crate) async fn consume_fifo(self) {
        let group = self.world.ordered.group();
        loop {
            self.pause().await;
            if !self.should_consume() {
                continue;
            }
            if !self.state.read().group(&group).is_some_and(|config| config.fifo) {
                // Unlimited attempts: a dead letter would unblock its message group.
                let backoff = Backoff::default();
                let config = GroupConfig { fifo: true, max_attempts: u32::MAX, backoff };
                let put = PutGroup { group: group.clone(), config };
                // On failure, the next round retries.
                let _ = self.propose(&Command::PutGroup(put)).await;
                continue;
            }
            self.pop_fifo(&group, QueueId(rand::random_range(0..self.world.plan.queues))).await;
        }
    }

    /// Pops unlocked blocks and new messages, as a leader does for a consumer. The state machine
    /// decides whether they are still available.
    async fn pop_fifo(&self, group: &ConsumerGroup, queue: QueueId) {
        // A lagging replica may list messages that have expired, and whose segments are deleted.
        if !self.read_barrier().await {
            return;
        }
        let (from, again) = {
            let now = self.now();
            let state = self.state.read();
            let next = state.next_offset(group, &self.topic, queue);
            (next, unlocked(&state, group, &self.topic, queue, now))
        };
        let new = self.read_batch(queue.0, from.0, BATCH);
        let fresh = (from.0..).zip(new).take_while(|(next, (offset, _))| next == offset);
        let fresh: Vec<FifoFresh> = fresh
            .map(|(offset, (_, serial))| FifoFresh {
                offset: QueueOffset(offset),
                block: message_group(serial),
                deliver: true,
            })
            .collect();
        if again.is_empty() && fresh.is_empty() {
            return;
        }
        let invisible_ms = rand::random_range(INVISIBLE_MS);
        let to = QueueOffset(from.0 + fresh.len() as u64);
        let pop = PopFifo {
            group: group.clone(),
            topic: self.topic.clone(),
            client: "a-consumer".parse().expect("a valid id"),
            auto_renew: false,
            invisible_ms,
            attempt_id: None,
            picks: vec![FifoPick { queue, from, to, again, fresh }],
        };
        let pop = Command::PopFifo(pop);
        self.receive(&self.world.ordered, queue, invisible_ms, &pop).await;
    }
}

/// The messages of unlocked blocks, each block from its start.
fn unlocked(
    state: &State,
    group: &ConsumerGroup,
    topic: &Topic,
    queue: QueueId,
    now: Timestamp,
) -> Vec<FifoRedelivery> {
    let due = state.due(group, topic, Some(queue), now, BATCH);
    let blocks: BTreeSet<u64> = due.iter().filter_map(|due| due.block).collect();
    let messages = |block| {
        let held = state.block_of(group, topic, queue, block, BATCH);
        held.into_iter().map(move |h| FifoRedelivery {
            offset: h.offset,
            delivery: h.delivery,
            block,
        })
    };
    blocks.into_iter().flat_map(messages).collect()
}
