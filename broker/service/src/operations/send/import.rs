//! Stores messages from a file, with the ids and properties that they had elsewhere.

use std::collections::BTreeMap;
use std::slice;
use std::time::{Duration, Instant};

use bytes::Bytes;
use prost::Message as _;
use proto::admin::ImportedMessage;
use proto::message::{self, Rules};
use proto::v2::{self, MessageType};
use proto::{InvalidMessage, QueueId, Topic, classic, import, queues};

use super::submission::{Incoming, Receipt, Source, Submission, lite_topic_of};
use super::target::{Target, priority_queue};
use super::{SendOps, Waiting};
use crate::machine::{LiteRejection, Rejection};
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

/// What has become of the messages of one request.
#[derive(Default)]
pub(crate) struct Imports {
    /// Without those whose keys the topic has.
    pub(crate) stored: u32,
    /// The positions of those that the topic has refused, because it knows their keys.
    pub(crate) conflicts: Vec<u32>,
}

impl Imports {
    fn count(&mut self, receipts: &[Receipt]) {
        let stored = receipts.iter().filter(|receipt| receipt.repeat.is_none()).count();
        self.stored += u32::try_from(stored).expect("an import is bounded");
    }
}

impl Import {
    /// The position and the id of every message.
    pub(crate) fn ids(self) -> Vec<(u32, String)> {
        let id = |imported: Imported| {
            Some((imported.position, imported.message.system_properties?.message_id))
        };
        self.0.into_iter().filter_map(id).collect()
    }
}

/// An import waits for its quota before it submits.
const WAITING: Waiting = Waiting::Allowed { quota_delay: Duration::ZERO };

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
        self.replica.leading()?;
        self.catalog.existing_topic(topic, deadline).await?;
        let target = self.target(topic)?;

        let check = |wire: ImportedMessage| {
            let position = wire.position;
            let decoded = classic::Message::decode(wire.message);
            let undecodable = InvalidMessage::Undecodable { at: position as usize };
            let decoded = decoded.map_err(|_| undecodable)?;
            import::check(&decoded).map_err(|why| Error::BadSetting { field: "message", why })?;
            // Encoded again, because other decoders refuse some bytes that this one accepts.
            let bytes = Bytes::from(decoded.encode_to_vec());

            // A dry run must find a missing key too, before any line is stored.
            if let Some(settings) = target.deduplication()
                && settings.rule().and_then(|rule| rule.identify(&bytes)).is_none()
            {
                return Err(target.missing_key());
            }

            let (message, _) = split_classic_part(decoded);
            let mut queue = None;
            if wire.broker_name == self.replica.name().as_str() {
                self.check_stored_size(bytes.len())?;
                queue = Some(self.imported_queue(&target, &message, wire.queue_id)?);
            }
            Ok(Imported { position, queue, message, bytes })
        };
        messages.into_iter().map(check).collect::<Result<_, Error>>().map(Import)
    }

    fn imported_queue(
        &self,
        target: &Target,
        message: &v2::Message,
        chosen: u32,
    ) -> Result<QueueId, Error> {
        target.check_writable()?;
        let Target { topic, config, .. } = target;

        let only = slice::from_ref(message);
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
    /// the same nonce stores only those that are missing.
    pub(crate) async fn import(
        &self,
        topic: &Topic,
        Import(messages): Import,
        nonce: &[u8],
        skip_conflicts: bool,
        deadline: Instant,
    ) -> Result<Imports, Error> {
        let nonce = nonce.try_into().map(u128::from_be_bytes);
        let nonce =
            nonce.map_err(|_| Error::BadSetting { field: "nonce", why: "must be 16 bytes" })?;

        let here = messages.iter().filter(|imported| imported.queue.is_some());
        let bodies: Vec<_> = here.map(|imported| imported.message.body.len()).collect();
        self.quotas.charge_import(topic, &bodies).await?;

        // The topic may have changed during that wait.
        let target = self.target(topic)?;
        target.check_writable()?;

        let mut by_queue = BTreeMap::<_, Vec<Imported>>::new();
        for imported in messages {
            let Some(queue) = imported.queue else { continue };
            let lite_topic = lite_topic_of(&imported.message).map(str::to_owned);
            by_queue.entry((queue, lite_topic)).or_default().push(imported);
        }

        let batches = by_queue.values().map(|batch| self.import_submission(&target, batch, nonce));
        let batches = batches.collect::<Result<Vec<_>, _>>()?.into_iter().map(Ok).collect();
        let results = self.store(batches, WAITING, deadline).await;

        let mut imports = Imports::default();
        let mut refused = Vec::new();
        for (batch, result) in by_queue.values().zip(results) {
            match result {
                Err(Error::KeyConflict { .. }) if skip_conflicts => refused.extend(batch),
                result => imports.count(&result?),
            }
        }

        // A conflict refuses its whole command, so those messages now get one each.
        let alone = |imported| self.import_submission(&target, slice::from_ref(imported), nonce);
        let singles = refused.iter().copied().map(alone).collect();
        let results = self.store(singles, WAITING, deadline).await;
        for (imported, result) in refused.iter().zip(results) {
            match result {
                Err(Error::KeyConflict { .. }) => imports.conflicts.push(imported.position),
                result => imports.count(&result?),
            }
        }
        Ok(imports)
    }

    /// `batch` has messages of one queue or lite topic in this broker group.
    fn import_submission<'a>(
        &self,
        target: &'a Target,
        batch: &[Imported],
        nonce: u128,
    ) -> Result<Submission<'a>, Error> {
        let decoded: Vec<_> = batch.iter().map(|imported| imported.message.clone()).collect();
        let kind = self.kind_of(&decoded, None)?;

        let mut messages = Vec::with_capacity(batch.len());
        for Imported { position, queue, message, bytes } in batch {
            let queue = queue.expect("it is for this broker group");
            let send_id = nonce.wrapping_add((*position).into());
            messages.push(Incoming::new(
                queue,
                kind.clone(),
                message,
                bytes.clone(),
                Some(send_id),
            ));
        }
        Ok(Submission { target, source: Source::Import, client: None, messages })
    }
}
