//! Decodes and validates the sends of gRPC producers, and chooses their queue.

use std::time::Instant;

use proto::{ClientId, QueueId, SendMessageRequest, Topic, message, tag_hash, v2};

use super::SendOps;
use super::classic_properties::LMQ;
use super::submission::{Incoming, Source, Submission, lite_topic_of};
use super::target::{Target, own_queue, priority_queue};
use crate::machine::{Rejection, TopicConfig};
use crate::operations::catalog::route;
use crate::operations::messages::{Sent, id_of};
use crate::replica::{Error, LiteError, PlacementError};

impl SendOps {
    /// Atomically stores the messages of one request in one queue. Returns one result each, in
    /// order.
    pub(crate) async fn send(
        &self,
        client: Option<&ClientId>,
        language: v2::Language,
        request: SendMessageRequest,
        deadline: Instant,
    ) -> Result<Vec<Sent>, Error> {
        self.store_request(client, language, request, deadline).await.map_err(|error| match error {
            // The queue was chosen here, but the topic changed before the command was applied.
            Error::Rejected(Rejection::QueueNotFound { .. } | Rejection::TopicChanged) => {
                Error::ClosedHere
            }
            other => other,
        })
    }

    async fn store_request(
        &self,
        client: Option<&ClientId>,
        language: v2::Language,
        request: SendMessageRequest,
        deadline: Instant,
    ) -> Result<Vec<Sent>, Error> {
        self.replica.leading()?;
        let mut messages = message::decode(&request)?;
        let topic = message::check_all(
            &messages,
            &self.replica.tunables().rules,
            self.view.clock().wall(),
        )?;

        let target = match self.target(&topic) {
            Ok(target) => target,
            Err(_) => {
                self.catalog.topic(&topic, deadline).await?;
                self.target(&topic)?
            }
        };
        check_topic(&target, &messages)?;

        let order_key = order_key(&messages)?;
        let source = Source::Grpc { is_ordered: order_key.is_some() };
        let queue = self.choose_queue(&target, order_key, language, &messages)?;

        let system = messages[0].system_properties.as_ref();
        if system.is_some_and(|system| system.orphaned_transaction_recovery_duration.is_none()) {
            self.extend_immunity(&mut messages[0]);
        }
        let kind = self.kind_of(&messages, client)?;

        let mut incoming = Vec::with_capacity(messages.len());
        for (message, bytes) in messages.iter().zip(request.messages) {
            let send_id = client.and_then(|client| self.send_id(client, &target, message, &bytes));
            incoming.push(Incoming::new(queue, kind.clone(), message, bytes, send_id));
        }

        let submission =
            Submission { target: &target, source, client: client.cloned(), messages: incoming };
        let receipts = self.store_one(submission, deadline).await?;

        let ids = messages.into_iter().map(id_of);
        ids.zip(&receipts).map(|(id, receipt)| self.sent(&topic, id, receipt)).collect()
    }

    fn choose_queue(
        &self,
        Target { topic, config, history, .. }: &Target,
        order_key: Option<&str>,
        language: v2::Language,
        messages: &[v2::Message],
    ) -> Result<QueueId, Error> {
        match (order_key, history) {
            (Some(key), Some(history)) => Ok(own_queue(history, tag_hash(key))?),
            (Some(key), None) => self.ordered_queue(topic, config, key),
            (None, Some(_)) if config.queues == 0 => Err(PlacementError::Elsewhere.into()),
            (None, None) if config.queues == 0 => Err(Error::ClosedHere),
            (None, _) => {
                let by_priority = priority_queue(config, messages)?;
                Ok(by_priority
                    .unwrap_or_else(|| self.queue_for(language, topic, messages, config.queues)))
            }
        }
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
        let (broker, queue) = gateway_core::fifo_queue(&route, message_group);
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

fn check_topic(target: &Target, messages: &[v2::Message]) -> Result<(), Error> {
    target.check_writable()?;
    for message in messages {
        message::check_type(message, &target.config.accepts)?;
        if message.user_properties.contains_key(LMQ.0) {
            return Err(Error::Unsupported(LMQ.1));
        }
    }
    Ok(())
}
