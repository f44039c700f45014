//! Stores the messages of classic producers, in the queue that they chose.

use std::time::{Duration, Instant};

use bytes::Bytes;
use prost::Message as _;
use proto::message::{self, Rules};
use proto::remoting::{self, Ticket, properties};
use proto::v2::{self, MessageType};
use proto::{ClientId, InvalidMessage, Queue, QueueId, Topic, classic};

use super::SendOps;
use super::append::{check_writable, new_message, priority_queue};
use super::classic_properties::{drop_excluded_priority, refuse_unsupported};
use super::deduplicated::{KeyedTopic, Receipt, drop_send_ids};
use super::outcome::{SendOutcome, StoredSend};
use crate::machine::base::level;
use crate::machine::{Append, Location, NewMessage, State, TimerId, TopicConfig};
use crate::operations::messages::{Sent, split_classic_part};
use crate::replica::{ClassicSettings, Error, LiteError, PlacementError};

/// The prefix of RocketMQ's light message queues.
const LMQ_PREFIX: &str = "%LMQ%";

/// A queue that takes sends, and the settings of its topic.
pub(crate) struct Destination {
    pub(crate) queue: Queue,
    config: TopicConfig,
    /// Set if the topic deduplicates.
    pub(super) keyed: Option<KeyedTopic>,
}

impl SendOps {
    /// Like [`Self::destination`], but waits for a topic that this node does not know. If
    /// `create_queues` is not 0, a missing topic is created with at most so many queues.
    pub(crate) async fn find_destination(
        &self,
        queue: &Queue,
        create_queues: u32,
        deadline: Instant,
    ) -> Result<Destination, Error> {
        let topic = &queue.topic;
        self.check_classic_topic(topic)?;
        // As in RocketMQ, tools probe a broker through the topic that has its name.
        let is_probe = topic.as_str() == self.replica.name().as_str();
        let create =
            if is_probe { 1 } else { create_queues.min(self.catalog.auto_create_queues()) };
        self.clients.classic_traffic.sent();
        if remoting::retrying_group(topic).is_some() {
            self.dead_letters.ensure_retry_topic(topic, deadline).await?;
        } else if create > 0
            && !topic.is_dead_letters()
            && self.catalog.look_up_topic(topic, deadline).await?.is_none()
        {
            self.catalog.create_on_use(topic, create, deadline).await?;
        }
        self.catalog.existing_topic(topic, deadline).await?;
        self.destination(queue)
    }

    /// Where the sends to a physical queue go, by this node's current state.
    pub(crate) fn destination(&self, queue: &Queue) -> Result<Destination, Error> {
        let topic = &queue.topic;
        self.check_classic_topic(topic)?;
        let (mut config, history) =
            self.placed_topic(topic).ok_or_else(|| Error::TopicNotFound(topic.clone()))?;
        check_writable(topic, &config)?;
        let keyed = KeyedTopic::new(topic, config.version, history.as_ref());
        if let Some(history) = history {
            let is_placed_by_key = history.deduplication().is_some_and(|it| !it.keeps_queue);
            if history.has_moved_away() || is_placed_by_key && config.queues == 0 {
                return Err(PlacementError::Elsewhere.into());
            }
            if history.is_arriving() {
                return Err(PlacementError::Unconfirmed.into());
            }
        }
        if config.accepts == [MessageType::Lite] {
            return Err(LiteError::LiteTopic(topic.clone()).into());
        }
        let queue = match queue.id.0 < config.queues {
            true => queue.clone(),
            false => self.queue_for_stale_route(queue, &mut config)?,
        };
        Ok(Destination { queue, config, keyed })
    }

    /// Lets the destination take the keys that another broker group or an open transaction may have.
    /// A round cannot wait for that.
    pub(crate) async fn prepare_keys(
        &self,
        destination: &mut Destination,
        sends: &[classic::Send],
        deadline: Instant,
    ) -> Result<(), Error> {
        let Some(keyed) = &mut destination.keyed else { return Ok(()) };
        let messages: Vec<_> =
            sends.iter().flat_map(|send| send.messages.iter().cloned()).collect();
        self.await_rollbacks(keyed, &messages).await;
        self.look_elsewhere(keyed, &messages, |_| true, deadline).await
    }

    fn check_classic_topic(&self, topic: &Topic) -> Result<(), Error> {
        if topic.as_str().starts_with(LMQ_PREFIX) {
            return Err(Error::Unsupported("LMQ (a topic that starts with %LMQ%)"));
        }
        // Routes list a retry queue on every broker group, also on one that was just retired.
        if remoting::retrying_group(topic).is_some() && self.view.read(State::has_lost_all_topics) {
            return Err(Error::NotWritable(topic.clone()));
        }
        Ok(())
    }

    /// Redirects a send to a closed queue: it stays there while the queue is still read, and
    /// otherwise goes to one that is. For a topic that is closed here, `config` gets the last write
    /// count, which priorities need.
    fn queue_for_stale_route(
        &self,
        queue: &Queue,
        config: &mut TopicConfig,
    ) -> Result<Queue, Error> {
        let topic = queue.topic.clone();
        let now = self.view.now();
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

    /// Decodes, checks and stores one send. It waits for nothing before it proposes.
    pub(super) async fn classic_send(
        &self,
        client: Option<&ClientId>,
        Destination { queue, config, keyed }: &Destination,
        send: classic::Send,
        deadline: Instant,
    ) -> SendOutcome {
        let topic = &queue.topic;
        let _lease = self.admit(&send.messages)?;
        let mut encoded = send.messages;
        let now = self.view.now();
        let mut decoded = decode(&encoded)?;
        let classic = decoded[0].classic.get_or_insert_default();
        let times = classic.reconsume_times;
        let producer_group = classic.properties.get(properties::PRODUCER_GROUP).cloned();
        let dead_for = remoting::retrying_group(topic).filter(|group| {
            encoded.len() == 1
                && self.dead_letters.is_dead_letter(group, queue, times, send.max_reconsume_times)
        });
        if dead_for.is_some() {
            classic.properties.insert(properties::DELAY.to_owned(), "0".to_owned());
        }
        for (message, bytes) in decoded.iter_mut().zip(&mut encoded) {
            refuse_unsupported(message, queue)?;
            let lost_priority = drop_excluded_priority(message);
            let is_request = self.keep_reply_here(message);
            if self.schedule(message, queue, now)? || lost_priority || is_request {
                *bytes = message.encode_to_vec().into();
            }
            self.check_stored_size(bytes.len())?;
        }
        let mut messages: Vec<_> = decoded.into_iter().map(|it| split_classic_part(it).0).collect();
        // `schedule` has checked the delays.
        let rules = Rules {
            max_body: self.replica.classic_settings.max_message_size,
            max_delay: Duration::MAX,
        };
        message::check_classic(&messages, topic, &rules, now)?;
        let id = queue_of_priority(config, &messages)?.unwrap_or(queue.id);
        let queue = &Queue { topic: topic.clone(), id };
        let is_half = message::message_type(&messages[0]) == MessageType::Transaction;
        if let Some(keyed) = keyed.as_ref().filter(|_| is_half) {
            self.check_rollbacks(keyed, &encoded[0])?;
        }
        let keys = keyed.as_ref().map(|it| self.admit_keys(it, &encoded, |_| true)).transpose()?;
        self.quotas.charge_send(client, topic, messages.iter().map(|it| it.body.len()))?;
        let mut new = new_messages(topic, &messages, encoded, &send.nonce);

        let mut sender = None;
        if message::message_type(&messages[0]) == MessageType::Transaction {
            sender = Some(remoting::half_sender(&producer_group.ok_or(Error::NoClientId)?)?);
            self.extend_immunity(&mut messages[0]);
        } else if let Some(group) = dead_for {
            let ticket =
                self.dead_letters.append_dead_letter(group, times, new.remove(0), deadline).await?;
            let result = classic::SendResult { tickets: vec![ticket], ..Default::default() };
            return Ok(StoredSend::here(result, id));
        }
        if let Some((keyed, keys)) = keyed.as_ref().zip(keys) {
            drop_send_ids(keyed, message::message_type(&messages[0]), &mut new);
            let send = self.command(sender.as_ref(), queue.clone(), &messages, new)?;
            let receipts = Box::pin(self.store_once(keyed, keys, send, 1, deadline)).await?;
            return self.first_response(queue, &receipts);
        }
        let dedupe = new[0].dedupe;
        let send = self.command(sender.as_ref(), queue.clone(), &messages, new)?;
        let mut sent = self.append(send, messages, None, 1, deadline).await?;
        if let (Some(handle), Some(dedupe)) = (&mut sent[0].recall, dedupe) {
            let timer = TimerId { due: handle.due, number: handle.number };
            let due = self.view.read(|state| state.first_due(dedupe, timer, timer.due.since(now)));
            // The message is stored, so a failure here must not read as a refusal.
            handle.due = due.map_err(|_| Error::Unknown)?;
        }
        Ok(StoredSend::here(self.send_result(queue, &sent), id))
    }

    /// The response to a send to a topic that deduplicates, as the first messages with its keys got it.
    pub(super) fn first_response(&self, queue: &Queue, receipts: &[Receipt]) -> SendOutcome {
        let ticket = |receipt: &Receipt| match receipt.elsewhere {
            Some((_, ticket)) => ticket,
            None => self.view.read(|state| state.ticket_of(&queue.topic, receipt.location)),
        };
        let tickets = receipts.iter().map(ticket).collect();
        let mut stored =
            StoredSend::here(classic::SendResult { tickets, ..Default::default() }, queue.id);
        match receipts[0].location {
            Location::Queue(id, offset) => {
                stored.queue = id;
                stored.result.offset = offset.0;
            }
            Location::Timer(_) => {
                let handle = self.sent(&queue.topic, &receipts[0])?.recall;
                stored.result.recall_handle = handle.map(|it| it.to_string()).unwrap_or_default();
            }
            Location::Half(_) => {}
        }
        if receipts.iter().any(|receipt| receipt.elsewhere.is_some()) {
            let broker = |it: &Receipt| {
                it.elsewhere.as_ref().map_or(self.replica.name(), |it| &it.0).clone()
            };
            stored.brokers = receipts.iter().map(broker).collect();
        }
        Ok(stored)
    }

    /// Refuses a message that some leader of the group could not relocate.
    pub(super) fn check_stored_size(&self, bytes: usize) -> Result<(), Error> {
        let max = self.replica.classic_settings.max_stored;
        let needed = level::CLASSIC_SETTINGS;
        if bytes > max {
            return Err(Error::TooLarge { bytes, max });
        }
        if bytes > ClassicSettings::MAX_STORED_BEFORE_6 && self.view.level() < needed {
            return Err(Error::Level { needed, level: self.view.level() });
        }
        Ok(())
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

/// At least one message, and no more than a command holds.
fn decode(encoded: &[Bytes]) -> Result<Vec<classic::Message>, InvalidMessage> {
    let decode = |(at, bytes): (usize, &Bytes)| {
        classic::Message::decode(bytes.clone()).map_err(|_| InvalidMessage::Undecodable { at })
    };
    match (encoded.len(), Append::MAX_MESSAGES) {
        (0, _) => Err(InvalidMessage::NoMessage),
        (found, max) if found > max => Err(InvalidMessage::TooManyMessages { found, max }),
        _ => encoded.iter().enumerate().map(decode).collect(),
    }
}

/// As in RocketMQ, the priority of a single message chooses its queue in a topic of any type.
fn queue_of_priority(
    config: &TopicConfig,
    messages: &[v2::Message],
) -> Result<Option<QueueId>, Error> {
    let [only] = messages else { return priority_queue(config, messages) };
    let priority = only.system_properties.as_ref().and_then(|system| system.priority);
    let priority = priority.and_then(|priority| u32::try_from(priority).ok());
    Ok(priority.map(|priority| QueueId(priority.min(config.queues.saturating_sub(1)))))
}

/// Deduplicated by the nonce of their request, never by id: a client that sends one message
/// object twice uses one id, and means two messages.
fn new_messages(
    topic: &Topic,
    messages: &[v2::Message],
    encoded: Vec<Bytes>,
    nonce: &[u8],
) -> Vec<NewMessage> {
    let nonce = nonce.try_into().map(u128::from_be_bytes).ok();
    let new = |((message, bytes), nth): ((&v2::Message, Bytes), u128)| {
        let mut new = new_message(None, topic, message, bytes);
        new.dedupe = nonce.map(|nonce| nonce.wrapping_add(nth));
        new
    };
    messages.iter().zip(encoded).zip(0..).map(new).collect()
}
