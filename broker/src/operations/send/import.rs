//! Stores messages from a file, with the ids and properties that they had elsewhere.

use std::collections::BTreeMap;
use std::time::Instant;

use bytes::Bytes;
use futures::future::try_join_all;
use prost::Message as _;
use proto::admin::ImportedMessage;
use proto::message::{self, Rules};
use proto::v2::{self, MessageType};
use proto::{InvalidMessage, Queue, QueueId, Topic, classic, internal::import, queues};

use super::SendOps;
use super::append::{check_writable, lite_topic_of, new_message, priority_queue};
use super::deduplicated::{IsClassic, KeyedTopic};
use crate::machine::{LiteRejection, NewMessage, Rejection, TopicConfig};
use crate::operations::messages::split_classic_part;
use crate::replica::{Error, LiteError};

/// The validated messages of one request.
pub(crate) struct Import(Vec<Imported>);

struct Imported {
    position: u32,
    /// `None` if it goes to another broker group.
    queue: Option<QueueId>,
    message: v2::Message,
    bytes: Bytes,
}

impl Import {
    /// The position and the id of every message.
    pub(crate) fn ids(self) -> Vec<(u32, String)> {
        let id = |it: Imported| Some((it.position, it.message.system_properties?.message_id));
        self.0.into_iter().filter_map(id).collect()
    }
}

impl SendOps {
    /// Decodes the messages, and validates those that go to this broker group.
    pub(crate) async fn check_import(
        &self,
        topic: &Topic,
        messages: Vec<ImportedMessage>,
        deadline: Instant,
    ) -> Result<Import, Error> {
        if queues::is_internal(topic) {
            return Err(Error::Unsupported("an import into a retry or dead-letter topic"));
        }
        if messages.len() > import::MESSAGES {
            return Err(Error::TooManyEntries { found: messages.len(), max: import::MESSAGES });
        }
        self.replica.serves_classic().await?;
        let config = self.catalog.existing_topic(topic, deadline).await?;
        let history = self.placed_topic(topic).and_then(|(_, history)| history);
        let keyed = KeyedTopic::new(topic, config.version, history.as_ref());
        let check = |wire: ImportedMessage| {
            let position = wire.position;
            let decoded = classic::Message::decode(wire.message);
            let undecodable = InvalidMessage::Undecodable { at: position as usize };
            let decoded = decoded.map_err(|_| undecodable)?;
            import::check(&decoded).map_err(|why| Error::BadSetting { field: "message", why })?;
            // Encoded again, because other decoders refuse some bytes that this one accepts.
            let bytes = Bytes::from(decoded.encode_to_vec());
            keyed.as_ref().map(|keyed| keyed.identify(&bytes)).transpose()?;
            let (message, _) = split_classic_part(decoded);
            let mut queue = None;
            if wire.broker_name == self.replica.name().as_str() {
                self.check_stored_size(bytes.len())?;
                queue = Some(self.imported_queue(topic, &config, &message, wire.queue_id)?);
            }
            Ok(Imported { position, queue, message, bytes })
        };
        messages.into_iter().map(check).collect::<Result<_, Error>>().map(Import)
    }

    fn imported_queue(
        &self,
        topic: &Topic,
        config: &TopicConfig,
        message: &v2::Message,
        chosen: u32,
    ) -> Result<QueueId, Error> {
        check_writable(topic, config)?;
        let only = std::slice::from_ref(message);
        // A body may be as large as either protocol allows.
        let grpc = self.replica.tunables().rules;
        let max_body = grpc.max_body.max(self.replica.classic_settings.max_message_size);
        let rules = Rules { max_body, ..grpc };
        message::check_classic(only, topic, &rules, self.view.now())?;
        match (lite_topic_of(message), config.accepts.contains(&MessageType::Lite)) {
            (Some(_), false) => Err(Rejection::from(LiteRejection::NotLite).into()),
            (None, true) if config.accepts.len() == 1 => {
                Err(LiteError::LiteTopic(topic.clone()).into())
            }
            _ if chosen >= config.queues => Err(Error::ClosedHere),
            _ => Ok(priority_queue(config, only)?.unwrap_or(QueueId(chosen))),
        }
    }

    /// Stores the messages of each queue or lite topic with one command, in order. A repetition with
    /// the same nonce stores only those that are missing. Returns the number of messages, without
    /// those whose keys the topic has.
    pub(crate) async fn import(
        &self,
        topic: &Topic,
        Import(messages): Import,
        nonce: &[u8],
        deadline: Instant,
    ) -> Result<u32, Error> {
        let nonce = nonce.try_into().map(u128::from_be_bytes);
        let nonce =
            nonce.map_err(|_| Error::BadSetting { field: "nonce", why: "must be 16 bytes" })?;
        let encoded: Vec<_> = messages.iter().map(|it| it.bytes.clone()).collect();
        let _lease = self.admit(&encoded)?;
        self.quotas.charge_send(None, topic, messages.iter().map(|it| it.message.body.len()))?;

        let mut commands = BTreeMap::<_, (Vec<v2::Message>, Vec<NewMessage>)>::new();
        for Imported { position, queue, message, bytes } in messages {
            let Some(queue) = queue else { continue };
            let mut new = new_message(None, topic, &message, bytes);
            new.dedupe = Some(nonce.wrapping_add(position.into()));
            let lite_topic = lite_topic_of(&message).map(str::to_owned);
            let command = commands.entry((queue, lite_topic)).or_default();
            command.0.push(message);
            command.1.push(new);
        }
        let appends = commands.into_iter().map(|((id, _), (messages, new))| {
            self.import_into(Queue { topic: topic.clone(), id }, messages, new, deadline)
        });
        let count: usize = try_join_all(appends).await?.into_iter().sum();
        Ok(u32::try_from(count).expect("an import is bounded"))
    }

    async fn import_into(
        &self,
        queue: Queue,
        messages: Vec<v2::Message>,
        new: Vec<NewMessage>,
        deadline: Instant,
    ) -> Result<usize, Error> {
        let topic = queue.topic.clone();
        let known = self.placed_topic(&topic).ok_or_else(|| Error::TopicNotFound(topic.clone()));
        let (config, history) = known?;
        let encoded: Vec<_> = new.iter().map(|message| message.bytes.clone()).collect();
        let send = self.command(None, queue, &messages, new)?;
        let Some(mut keyed) = KeyedTopic::new(&topic, config.version, history.as_ref()) else {
            return self.append(send, messages, None, 0, deadline).await.map(|sent| sent.len());
        };
        let is_classic: IsClassic = |identity| identity.message_group == 0;
        self.look_elsewhere(&mut keyed, &encoded, is_classic, deadline).await?;
        let keys = self.admit_keys(&keyed, &encoded, is_classic)?;
        let receipts = self.store_once(&keyed, keys, send, 0, deadline).await?;
        Ok(receipts.iter().filter(|receipt| !receipt.is_repeat).count())
    }
}
