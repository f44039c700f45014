//! Decodes and validates the sends of classic producers.

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use proto::hop_rpc::{PlainSummary, RoundSend};
use proto::message::{self, Rules};
use proto::remoting::{self, properties};
use proto::v2::{self, MessageType};
use proto::{ClientId, InvalidMessage, Queue, QueueId, Timestamp, classic};

use super::SendOps;
use super::classic_properties::{drop_excluded_priority, refuse_unsupported};
use super::destination::Destination;
use super::response::SendDetails;
use super::submission::{Incoming, Kind, Source, Submission};
use super::target::priority_queue;
use crate::machine::{Append, NewMessage, TopicConfig, dead_letter_topic};
use crate::operations::messages::{id_of, key_index, split_classic_part};
use crate::replica::Error;

impl SendOps {
    pub(super) fn decode_classic<'a>(
        &self,
        destination: &'a Destination,
        client: Option<ClientId>,
        RoundSend { send, plain, plain_batch }: RoundSend,
    ) -> Result<(Submission<'a>, SendDetails), Error> {
        let mut send = send.unwrap_or_default();
        let target = &destination.target;
        // A retry is known by its request's nonce, never by its id: a client that sends one message
        // object twice uses one id, and means two messages.
        let nonce = send.nonce[..].try_into().map(u128::from_be_bytes).ok();

        // The full checks report a body that is too large.
        let max_body = self.replica.classic_settings.max_message_size as u64;
        if let Some(summary) = plain
            && summary.body_bytes <= max_body
            && send.messages.len() == 1
        {
            let messages =
                vec![plain_message(destination.queue.id, summary, send.messages.remove(0), nonce)];
            let submission = Submission { target, source: Source::Plain, client, messages };
            return Ok((submission, SendDetails::default()));
        }

        let batch_bytes = plain_batch.iter().map(|summary| summary.body_bytes);
        if plain_batch.len() == send.messages.len()
            && (1..=Append::MAX_MESSAGES).contains(&plain_batch.len())
            && batch_bytes.fold(0, u64::saturating_add) <= max_body
        {
            let parts = (0..).zip(plain_batch.into_iter().zip(send.messages));
            let messages = parts.map(|(position, (summary, bytes))| {
                let send_id = nonce.map(|nonce| nonce.wrapping_add(position));
                plain_message(destination.queue.id, summary, bytes, send_id)
            });
            let submission = Submission {
                target,
                source: Source::Classic,
                client,
                messages: messages.collect(),
            };
            return Ok((submission, SendDetails::default()));
        }

        let (messages, details) = self.decode_in_full(destination, send, nonce)?;
        Ok((Submission { target, source: Source::Classic, client, messages }, details))
    }

    fn decode_in_full(
        &self,
        Destination { queue, target }: &Destination,
        send: classic::Send,
        nonce: Option<u128>,
    ) -> Result<(Vec<Incoming>, SendDetails), Error> {
        let mut encoded = send.messages;
        let mut decoded = decode(&encoded)?;

        let first = decoded[0].classic.get_or_insert_default();
        let times = first.reconsume_times;
        let producer_group = first.properties.get(properties::PRODUCER_GROUP).cloned();
        let dead_for = remoting::retrying_group(&queue.topic).filter(|group| {
            encoded.len() == 1
                && self.dead_letters.is_dead_letter(group, queue, times, send.max_reconsume_times)
        });
        if dead_for.is_some() {
            first.properties.insert(properties::DELAY.to_owned(), "0".to_owned());
        }

        let now = self.view.now();
        let mut messages = self.validate(queue, decoded, &mut encoded, now)?;
        let queue_id = queue_of_priority(&target.config, &messages)?.unwrap_or(queue.id);

        let mut dead_letters = None;
        let kind = if message::message_type(&messages[0]) == MessageType::Transaction {
            let sender = remoting::half_sender(&producer_group.ok_or(Error::NoClientId)?)?;
            self.extend_immunity(&mut messages[0]);
            self.kind_of(&messages, Some(&sender))?
        } else if let Some(group) = dead_for {
            dead_letters = Some(dead_letter_topic(&group));
            Kind::DeadLetter { group, attempts: times.try_into().unwrap_or_default() }
        } else {
            self.kind_of(&messages, None)?
        };

        let mut incoming = Vec::with_capacity(messages.len());
        for (position, (message, bytes)) in (0..).zip(messages.iter().zip(encoded)) {
            let send_id = nonce.map(|nonce| nonce.wrapping_add(position));
            incoming.push(Incoming::new(queue_id, kind.clone(), message, bytes, send_id));
        }

        let message_id = id_of(messages.swap_remove(0));
        Ok((incoming, SendDetails { message_id, send_id: nonce, scheduled_at: now, dead_letters }))
    }

    /// Honours or refuses the messages' properties, and encodes again the messages that this changes.
    fn validate(
        &self,
        queue: &Queue,
        decoded: Vec<classic::Message>,
        encoded: &mut [Bytes],
        now: Timestamp,
    ) -> Result<Vec<v2::Message>, Error> {
        let mut messages = Vec::with_capacity(decoded.len());
        for (mut message, bytes) in decoded.into_iter().zip(encoded) {
            refuse_unsupported(&message, queue)?;
            let lost_priority = drop_excluded_priority(&mut message);
            let is_request = self.keep_reply_here(&mut message);
            if self.schedule(&mut message, queue, now)? || lost_priority || is_request {
                *bytes = message.encode_to_vec().into();
            }

            self.check_stored_size(bytes.len())?;
            messages.push(split_classic_part(message).0);
        }

        // `schedule` has checked the delays.
        let rules = Rules {
            max_body: self.replica.classic_settings.max_message_size,
            max_delay: Duration::MAX,
        };
        message::check_classic(&messages, &queue.topic, &rules, now)?;
        Ok(messages)
    }

    /// Refuses a message that could not be relocated.
    pub(super) fn check_stored_size(&self, bytes: usize) -> Result<(), Error> {
        let max = self.replica.classic_settings.max_stored;
        if bytes > max {
            return Err(Error::TooLarge { bytes, max });
        }
        Ok(())
    }
}

/// An access point has validated and summarized a plain message, so it is not decoded again.
fn plain_message(
    queue: QueueId,
    summary: PlainSummary,
    bytes: Bytes,
    nonce: Option<u128>,
) -> Incoming {
    let PlainSummary { body_bytes, tag_hash, mut key_hashes, id_hash, .. } = summary;
    key_hashes.push(key_index::mark_as_id(id_hash));

    Incoming {
        queue,
        kind: Kind::Queued(MessageType::Normal),
        due: Timestamp::default(),
        body_bytes: body_bytes.try_into().unwrap_or(usize::MAX),
        message: NewMessage { tag_hash, key_hashes, dedupe: nonce, bytes },
        dedup: None,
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
