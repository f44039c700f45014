//! Moves the pending retries of a consumer group that changes protocol. Consumers that pull keep
//! them in `%RETRY%group`; those that receive keep them in flight in the topic's own queues.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

use futures::future::join_all;
use gateway_core::run_blocking;
use md5::{Digest, Md5};
use proto::clock::millis;
use proto::remoting::{self, Ticket};
use proto::v2::{ClientType, MessageType};
use proto::{ConsumerGroup, Queue, QueueId, QueueOffset};

use super::DeadLetterOps;
use super::retry::{index_keys, source_topic};
use crate::machine::dead_letters::FailureCommand;
use crate::machine::{
    Command, CommitOffset, Delivery, MoveRetries, MovedRetry, Outcome, Retry, SendBack,
};
use crate::replica::Error;

/// Maximum messages that are read and moved in one step.
const BATCH_SIZE: usize = 256;

impl DeadLetterOps {
    /// Whether a classic member of the group reads its retry topic.
    fn pulls_retries(&self, group: &ConsumerGroup) -> bool {
        self.clients
            .classic
            .subscription(group.as_str(), remoting::retry_topic(group).as_str())
            .is_some()
    }

    /// The consumer groups that receive messages, and have no member that reads their retry topic.
    pub(super) fn groups_without_retry_reader(&self) -> BTreeSet<ConsumerGroup> {
        let mut receiving = self.clients.current_filters.subscriptions();
        for (_, client) in self
            .clients
            .registry()
            .iter()
            .filter(|(_, client)| client.kind != ClientType::PullConsumer)
        {
            if let Some(group) = &client.group {
                receiving.extend(client.topics.keys().map(|topic| (group.clone(), topic.clone())));
            }
        }
        let mut groups: BTreeSet<_> = receiving.iter().map(|(group, _)| group.clone()).collect();
        groups.retain(|group| {
            let retries = remoting::retry_topic(group);
            self.view.read(|state| state.topic(&retries).is_some())
                && !receiving.contains(&(group.clone(), retries))
                && !self.pulls_retries(group)
        });
        groups
    }

    /// Moves a batch of due retries back to their topics. Returns whether more may be left.
    pub(crate) async fn move_from_retry_topic(
        self: &Arc<Self>,
        group: ConsumerGroup,
        deadline: Instant,
    ) -> Result<bool, Error> {
        let queue = Queue { topic: remoting::retry_topic(&group), id: SendBack::QUEUE };
        let held = self.view.queue_range(&queue.topic, queue.id)?;
        let from = self.view.read(|state| state.next_offset(&group, &queue.topic, queue.id));
        let from = from.max(held.start);
        let ops = Arc::clone(self);
        if from >= held.end {
            return Ok(false);
        }
        let offsets = (from.0..held.end.0).take(BATCH_SIZE).map(QueueOffset);
        let read =
            move || offsets.map(|offset| ops.destination(&queue, offset)).collect::<Result<_, _>>();
        let command = MoveRetries { group, from, retries: run_blocking(read).await? };
        let outcome = self.replica.propose(&Command::MoveRetries(command), deadline).await?;
        Ok(matches!(outcome, Outcome::Redriven { count, .. } if count as usize == BATCH_SIZE))
    }

    fn destination(&self, retries: &Queue, offset: QueueOffset) -> Result<MovedRetry, Error> {
        let message = self.messages.classic_message(retries, offset)?;
        let topic = source_topic(&message, &retries.topic)?;
        let classic = message.classic.unwrap_or_default();
        let attempts = match self.messages.retry_of(&retries.topic, retries.id, offset)?? {
            Some(retry) => retry.reconsume_times,
            None => classic.reconsume_times.try_into().unwrap_or(0),
        };
        let config = self
            .view
            .topic(&topic)
            .filter(|config| config.accepts.contains(&MessageType::Priority));
        let priority =
            message.system_properties.and_then(|system| u32::try_from(system.priority?).ok());
        let queue =
            priority.unwrap_or(0).min(config.map_or(0, |config| config.queues.saturating_sub(1)));
        Ok(MovedRetry { topic, queue: QueueId(queue), attempts })
    }

    /// Turns a queue's unacknowledged deliveries into retries, before a concurrent classic push
    /// consumer starts there. Otherwise it would start at the first of them, and repeat every later
    /// message.
    pub(crate) async fn move_to_retry_topic(
        &self,
        group: &ConsumerGroup,
        queue: &Queue,
        deadline: Instant,
    ) -> Result<(), Error> {
        loop {
            let batch =
                self.view.read(|state| state.unordered_deliveries(group, queue, BATCH_SIZE));
            let Some((last, _)) = batch.last() else { return Ok(()) };
            self.clients.await_announcements().await?;
            if !self.may_move_to_retry_topic(group, queue) {
                return Ok(());
            }
            self.ensure_retry_topic(&remoting::retry_topic(group), deadline).await?;
            let moves = batch.iter().map(async |(offset, delivery)| {
                let command = || self.send_back_command(group, queue, *offset, delivery);
                let command = self.view.fetching(deadline, command).await?;
                self.propose_failure(FailureCommand::SendBack(command), deadline).await.map(drop)
            });
            join_all(moves.collect::<Vec<_>>()).await.into_iter().collect::<Result<(), _>>()?;
            let group = group.clone();
            let topic = queue.topic.clone();
            let commit = CommitOffset { group, topic, queue: queue.id, offset: last.next() };
            self.replica.propose(&Command::CommitOffset(commit), deadline).await?;
            if batch.len() < BATCH_SIZE {
                return Ok(());
            }
        }
    }

    fn may_move_to_retry_topic(&self, group: &ConsumerGroup, queue: &Queue) -> bool {
        let Queue { topic, id } = queue;
        // The mode alone does not tell: a member that rebalances by itself pulls in either.
        let is_receiving = || {
            self.clients.current_filters.subscriptions().contains(&(group.clone(), topic.clone()))
        };
        !Retry::may_be_in(topic)
            && self.pulls_retries(group)
            && self.clients.classic.subscription(group.as_str(), topic.as_str()).is_some()
            && !(self.catalog.is_pop_mode(group, topic) && is_receiving())
            && self.view.pending_reset(group, topic, *id).is_none()
            && self.view.read(|state| state.lock_holder(group, queue).is_none())
    }

    fn send_back_command(
        &self,
        group: &ConsumerGroup,
        queue: &Queue,
        offset: QueueOffset,
        delivery: &Delivery,
    ) -> Result<SendBack, Error> {
        let ticket = self.view.read(|state| state.tickets(&queue.topic, queue.id))(offset);
        let unknown = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
        let host = self.replica.settings.advertised.parse().unwrap_or(unknown);
        let origin_id = Ticket::message_id(host, ticket).parse()?;
        Ok(SendBack {
            group: group.clone(),
            topic: queue.topic.clone(),
            queue: queue.id,
            offset,
            delay_ms: Some(millis(delivery.due.since(self.view.now()))),
            retry: Retry { reconsume_times: delivery.attempt, origin_id },
            // The same for a move that is repeated after a failure.
            dedupe: Some(u128::from_be_bytes(
                Md5::digest([delivery.id.to_be_bytes(), ticket.to_be_bytes()].concat()).into(),
            )),
            key_hashes: self.messages.inspect(queue, offset, index_keys)?,
        })
    }
}
