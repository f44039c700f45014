//! Stores the messages of classic producers, in the queue that they chose.

use std::time::Instant;

use bytes::Bytes;
use futures::future::join_all;
use prost::Message as _;
use proto::{
    ClientId, InvalidMessage, Queue, QueueId, SendMessageRequest, Topic, classic, message,
    remoting::{self, Ticket, properties},
    v2::{self, MessageType},
};

use super::append::{Sent, check_writable, new_message, priority_queue};
use crate::{
    Error,
    engine::{Broker, State, error::LiteError},
    send::commands::NewMessage,
    topics::commands::TopicConfig,
};

impl Broker {
    /// Proposes independent sends in order. Each is stored atomically.
    pub(crate) async fn classic_sends(
        &self,
        queue: &Queue,
        sends: classic::Sends,
        deadline: Instant,
    ) -> Result<Vec<Result<classic::SendResult, Error>>, Error> {
        let topic = &queue.topic;
        let create = sends.create_queues.min(self.auto_create_queues());
        self.classic_traffic.sent();
        if remoting::retrying_group(topic).is_some() {
            // Routes list a retry queue on every broker group, also on one that was just retired.
            if self.view.read(State::has_lost_all_topics) {
                return Err(Error::NotWritable(topic.clone()));
            }
            self.ensure_retry_topic(topic, deadline).await?;
        } else if create > 0
            && !topic.is_dead_letters()
            && self.look_up_topic(topic, deadline).await?.is_none()
        {
            self.create_on_use(topic, create, deadline).await?;
        }
        let mut config = self.existing_topic(topic, deadline).await?;
        check_writable(topic, &config)?;
        if config.accepts == [MessageType::Lite] {
            return Err(LiteError::LiteTopic(topic.clone()).into());
        }
        let queue = &match queue.id.0 < config.queues {
            true => queue.clone(),
            false => self.queue_for_stale_route(queue, &mut config)?,
        };
        let client = sends.client_id.parse().ok();
        // Nothing in `classic_send` waits before it proposes, and they are first polled in order.
        let each = |send| self.classic_send(client.as_ref(), (queue, &config), send, deadline);
        Ok(join_all(sends.sends.into_iter().map(each)).await)
    }

    /// Redirects a send to a closed queue: it stays there while the queue is still read, and
    /// otherwise goes to one that is. For a topic that is closed here, `config` gets the last write
    /// count, which priorities need.
    fn queue_for_stale_route(
        &self,
        queue: &Queue,
        config: &mut TopicConfig,
    ) -> Result<Queue, Error> {
        let (topic, now) = (queue.topic.clone(), self.view.now());
        let found = self.view.read(|state| {
            state.topic(&topic).map(|known| (known.accepting(now), known.queue_config()))
        });
        let (accepting, queues) = found.ok_or_else(|| Error::TopicNotFound(topic.clone()))?;
        if queue.id.0 >= accepting {
            // Producers try another broker after this error.
            let was_closed = queue.id.0 < queues.counts.read.max(queues.last_write);
            return if was_closed { Err(Error::NotWritable(topic)) } else { Ok(queue.clone()) };
        }
        if config.queues == 0 {
            config.queues = queues.last_write.min(accepting);
        }
        Ok(Queue { topic, id: QueueId(queue.id.0 % queues.counts.read.max(1)) })
    }

    async fn classic_send(
        &self,
        client: Option<&ClientId>,
        (queue, config): (&Queue, &TopicConfig),
        send: classic::Send,
        deadline: Instant,
    ) -> Result<classic::SendResult, Error> {
        let topic = &queue.topic;
        let _lease = self.admit(&send.messages)?;
        let request = SendMessageRequest { messages: send.messages };
        let messages = message::decode(&request)?;
        let (rules, now) = (self.tunables().rules, self.view.clock().wall());
        message::check_classic(&messages, topic, &rules, now)?;
        let id = priority_queue(config, &messages)?.unwrap_or(queue.id);
        let queue = &Queue { topic: topic.clone(), id };
        self.charge_send(client, topic, &messages)?;
        let mut new = new_messages(topic, &messages, request.messages, &send.nonce);

        let mut sender = None;
        if message::message_type(&messages[0]) == MessageType::Transaction {
            let mut properties = classic_part(&new[0])?.properties;
            let group = properties.remove(properties::PRODUCER_GROUP).ok_or(Error::NoClientId)?;
            sender = Some(remoting::half_sender(&group)?);
        } else if let (Some(group), [only]) = (remoting::retrying_group(topic), &new[..]) {
            let times = classic_part(only)?.reconsume_times;
            if self.is_dead_letter(&group, queue, times, send.max_reconsume_times) {
                let ticket = self.append_dead_letter(group, times, new.remove(0), deadline).await?;
                return Ok(classic::SendResult { tickets: vec![ticket], ..Default::default() });
            }
        }
        let place = (topic.clone(), queue.id);
        let sent = self.append(sender.as_ref(), place, messages, new, deadline).await?;
        Ok(self.send_result(queue, &sent))
    }

    fn send_result(&self, queue: &Queue, sent: &[Sent]) -> classic::SendResult {
        let entry = self.view.read(|state| state.tickets(&queue.topic, queue.id));
        let ticket = |sent: &Sent| match (&sent.transaction, &sent.recall) {
            (Some(transaction), _) => Ticket::Half(transaction.number).to_bits(),
            (None, Some(timer)) => Ticket::Timer(timer.number).to_bits(),
            (None, None) => entry(sent.offset.unwrap_or_default()),
        };
        classic::SendResult {
            status: None,
            offset: sent[0].offset.unwrap_or_default().0,
            tickets: sent.iter().map(ticket).collect(),
            recall_handle: sent[0].recall.as_ref().map(ToString::to_string).unwrap_or_default(),
        }
    }
}

fn classic_part(message: &NewMessage) -> Result<classic::Classic, Error> {
    let decoded = classic::Message::decode(message.bytes.clone());
    Ok(decoded.map_err(|_| InvalidMessage::Undecodable { at: 0 })?.classic.unwrap_or_default())
}

/// Deduplicated by the nonce of their request, never by id: a client that sends one message
/// object twice uses one id, and means two messages.
pub(crate) fn new_messages(
    topic: &Topic,
    messages: &[v2::Message],
    encoded: Vec<Bytes>,
    nonce: &[u8],
) -> Vec<NewMessage> {
    let nonce = nonce.try_into().map(u128::from_be_bytes).ok();
    let new = |((message, bytes), nth): ((&v2::Message, Bytes), u128)| {
        let mut new = new_message(None, topic, message, bytes);
        new.dedupe = nonce.map(|nonce| nonce.wrapping_add(nth));
        // The id's hash is the last one. Keys beyond the bound are stored, but not indexed.
        let excess = new.key_hashes.len().saturating_sub(NewMessage::MAX_KEYS);
        let id = new.key_hashes.len().saturating_sub(1);
        new.key_hashes.drain(id - excess..id);
        new
    };
    messages.iter().zip(encoded).zip(0..).map(new).collect()
}
