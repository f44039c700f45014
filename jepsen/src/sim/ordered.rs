//! Simulated FIFO consumers, which receive each message group in order.

use std::collections::BTreeSet;
use std::time::Instant;

use broker::command::{
    Backoff, Command, FifoFresh, FifoPick, FifoRedelivery, GroupConfig, PopFifo, PutGroup,
};
use broker::state::State;
use proto::{ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic};

use crate::clients::{Clients, PATIENCE};
use crate::consumers::{INVISIBLE_MS, MOST};
use crate::messages::message_group;

impl Clients {
    pub(crate) async fn consume_in_order(self) {
        let group = self.world.ordered.group();
        loop {
            self.pause().await;
            if !self.consumes() {
                continue;
            }
            if !self.state.read().group(&group).is_some_and(|config| config.fifo) {
                // Nothing is given up: what is a dead letter holds nobody back.
                let backoff = Backoff::default();
                let config = GroupConfig { fifo: true, max_attempts: u32::MAX, backoff };
                let put = PutGroup { group: group.clone(), config };
                // Whoever comes next tries again.
                let _ = self.propose(&Command::PutGroup(put)).await;
                continue;
            }
            self.take_in_order(&group, QueueId(rand::random_range(0..self.world.plan.queues)))
                .await;
        }
    }

    /// Asks for blocks that are free and for what is new, as a leader does for a consumer; whether they
    /// are is for the state to say.
    async fn take_in_order(&self, group: &ConsumerGroup, queue: QueueId) {
        // A replica that is behind may know messages that have expired, and whose segments are gone.
        if self.group().read_barrier(Instant::now() + PATIENCE).await.is_err() {
            return;
        }
        let (from, again) = {
            let now = self.now();
            let state = self.state.read();
            let next = state.next_offset(group, &self.topic, queue);
            (next, free(&state, group, &self.topic, queue, now))
        };
        let new = self.page(queue.0, from.0, MOST);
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

/// The messages of blocks that nobody holds, each from its first one on.
fn free(
    state: &State,
    group: &ConsumerGroup,
    topic: &Topic,
    queue: QueueId,
    now: Timestamp,
) -> Vec<FifoRedelivery> {
    let due = state.due(group, topic, Some(queue), now, MOST);
    let blocks: BTreeSet<u64> = due.iter().filter_map(|due| due.block).collect();
    let messages = |block| {
        let held = state.block_of(group, topic, queue, block, MOST);
        held.into_iter().map(move |h| FifoRedelivery {
            offset: h.offset,
            delivery: h.delivery,
            block,
        })
    };
    blocks.into_iter().flat_map(messages).collect()
}
