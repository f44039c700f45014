//! Stores the messages of gRPC producers, and chooses their queue.

use std::time::Instant;

use proto::{ClientId, Queue, QueueId, SendMessageRequest, Topic, message, tag_hash, v2};

use super::SendOps;
use super::append::{check_writable, lite_topic_of, new_message, priority_queue};
use super::classic_properties::LMQ;
use super::deduplicated::{KeyedTopic, drop_send_ids, own_queue};
use crate::machine::base::level;
use crate::machine::{NewMessage, Rejection, TopicConfig};
use crate::operations::catalog::route;
use crate::operations::messages::Sent;
use crate::replica::{Error, LiteError, PlacementError};

impl SendOps {
    /// Atomically stores the messages of one request in one queue. Returns one result each, in
    /// order.
    pub(crate) async fn send(
        &self,
        client: Option<&ClientId>,
        request: SendMessageRequest,
        deadline: Instant,
    ) -> Result<Vec<Sent>, Error> {
        self.send_from(client, v2::Language::Unspecified, request, deadline).await
    }

    /// Like [`Self::send`], for a client whose library language is known.
    pub(crate) async fn send_from(
        &self,
        client: Option<&ClientId>,
        language: v2::Language,
        request: SendMessageRequest,
        deadline: Instant,
    ) -> Result<Vec<Sent>, Error> {
        self.store(client, language, request, deadline).await.map_err(|error| match error {
            // The queue was chosen here, but the topic changed before the command was applied.
            Error::Rejected(Rejection::QueueNotFound { .. } | Rejection::TopicChanged) => {
                Error::ClosedHere
            }
            other => other,
        })
    }

    async fn store(
        &self,
        client: Option<&ClientId>,
        language: v2::Language,
        request: SendMessageRequest,
        deadline: Instant,
    ) -> Result<Vec<Sent>, Error> {
        self.replica.leading()?;
        let _lease = self.admit(&request.messages)?;
        let mut messages = message::decode(&request)?;
        let topic = message::check_all(
            &messages,
            &self.replica.tunables().rules,
            self.view.clock().wall(),
        )?;
        let (config, history) = match self.placed_topic(&topic) {
            Some(known) => known,
            None => {
                self.catalog.topic(&topic, deadline).await?;
                self.placed_topic(&topic).ok_or_else(|| Error::TopicNotFound(topic.clone()))?
            }
        };
        check_topic(&topic, &config, &messages)?;
        let order_key = order_key(&messages)?;
        let queue = match (order_key, &history) {
            (Some(key), Some(history)) => own_queue(history, tag_hash(key))?,
            (Some(key), None) => self.ordered_queue(&topic, &config, key)?,
            (None, Some(_)) if config.queues == 0 => return Err(PlacementError::Elsewhere.into()),
            (None, None) if config.queues == 0 => return Err(Error::ClosedHere),
            (None, _) => priority_queue(&config, &messages)?
                .unwrap_or_else(|| self.queue_for(language, &topic, &messages, config.queues)),
        };
        let is_placed = order_key.is_some() && self.view.level() >= level::PLACED_SENDS;
        let mut keyed = None;
        if let Some(mut it) = KeyedTopic::new(&topic, config.version, history.as_ref()) {
            Box::pin(self.look_elsewhere(&mut it, &request.messages, |_| false, deadline)).await?;
            let keys = self.admit_keys(&it, &request.messages, |_| false)?;
            keyed = Some(Box::new((it, keys)));
        }
        self.quotas.charge_send(client, &topic, messages.iter().map(|it| it.body.len()))?;
        let mut new: Vec<NewMessage> = messages
            .iter()
            .zip(request.messages)
            .map(|(message, bytes)| new_message(client, &topic, message, bytes))
            .collect();
        let system = messages[0].system_properties.as_ref();
        if system.is_some_and(|it| it.orphaned_transaction_recovery_duration.is_none()) {
            self.extend_immunity(&mut messages[0]);
        }
        let queue = Queue { topic, id: queue };
        // No access point can tell whether a gRPC producer blocks, so its send never lingers.
        let sends = 0;
        let Some((keyed, keys)) = keyed.map(|boxed| *boxed) else {
            let send = self.command(client, queue, &messages, new)?;
            let placed_at = is_placed.then_some(config.version);
            return self.append(send, messages, placed_at, sends, deadline).await;
        };
        drop_send_ids(&keyed, message::message_type(&messages[0]), &mut new);
        let send = self.command(client, queue.clone(), &messages, new)?;
        let receipts = Box::pin(self.store_once(&keyed, keys, send, sends, deadline)).await?;
        receipts.iter().map(|receipt| self.sent(&queue.topic, receipt)).collect()
    }

    /// The queue of a message group while the placement is the initial one. It is chosen among the topic's queues in all broker groups. The
    /// access point computes it from the same placement, so the two differ only while the placement
    /// is changing.
    fn ordered_queue(
        &self,
        topic: &Topic,
        config: &TopicConfig,
        message_group: &str,
    ) -> Result<QueueId, Error> {
        let route = route(topic.clone(), config.clone());
        let (broker, queue) = gateway::fifo_queue(&route, message_group);
        if *broker != self.replica.settings.name || queue.0 >= config.queues {
            return Err(Error::PlacedElsewhere(broker.clone()));
        }
        Ok(queue)
    }

    /// The queue that the client chose, if the topic has it here; otherwise round-robin.
    fn queue_for(
        &self,
        language: v2::Language,
        topic: &Topic,
        messages: &[v2::Message],
        queues: u32,
    ) -> QueueId {
        use v2::Language::{Golang, NodeJs, Python};

        // These libraries leave the field unset, which reads as queue 0.
        let lowest = u32::from(matches!(language, Golang | NodeJs | Python));
        let hint = messages
            .first()
            .and_then(|message| message.system_properties.as_ref())
            .and_then(|system| u32::try_from(system.queue_id).ok())
            .filter(|id| (lowest..queues).contains(id));
        QueueId(hint.unwrap_or_else(|| self.replica.next_turn(topic) % queues))
    }
}

/// The message group or lite topic of all messages of a request, which go to one queue together.
fn order_key(messages: &[v2::Message]) -> Result<Option<&str>, Error> {
    let group = group_of(&messages[0]);
    let lite_topic = lite_topic_of(&messages[0]);
    if messages[1..].iter().any(|message| group_of(message) != group) {
        return Err(Error::MixedMessageGroups);
    }
    if messages[1..].iter().any(|message| lite_topic_of(message) != lite_topic) {
        return Err(LiteError::MixedLiteTopics.into());
    }
    Ok(group.or(lite_topic))
}

fn group_of(message: &v2::Message) -> Option<&str> {
    message.system_properties.as_ref()?.message_group.as_deref().filter(|group| !group.is_empty())
}

fn check_topic(topic: &Topic, config: &TopicConfig, messages: &[v2::Message]) -> Result<(), Error> {
    check_writable(topic, config)?;
    for message in messages {
        message::check_type(message, &config.accepts)?;
        if message.user_properties.contains_key(LMQ.0) {
            return Err(Error::Unsupported(LMQ.1));
        }
    }
    Ok(())
}
