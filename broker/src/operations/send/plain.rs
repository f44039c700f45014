//! Stores plain messages, which an access point has validated and summarized, without decoding them.

use std::time::Instant;

use bytes::Bytes;
use gateway::capacity::Lease;
use proto::hop_rpc::PlainSummary;
use proto::{ClientId, Queue, classic, v2::MessageType};

use super::SendOps;
use super::deduplicated::{KeyedTopic, drop_send_ids};
use super::outcome::{SendOutcome, StoredSend};
use crate::machine::{Append, Command, NewMessage, Outcome, Sends};
use crate::operations::messages::key_index;
use crate::replica::{Error, unexpected};

pub(super) struct PlainSend {
    pub(super) client: Option<ClientId>,
    pub(super) body_bytes: usize,
    pub(super) message: NewMessage,
}

impl PlainSend {
    pub(super) fn new(
        client: Option<ClientId>,
        nonce: &[u8],
        bytes: Bytes,
        summary: PlainSummary,
    ) -> Self {
        let PlainSummary { body_bytes, tag_hash, mut key_hashes, id_hash, .. } = summary;
        key_hashes.push(key_index::mark_as_id(id_hash));
        key_index::shorten(&mut key_hashes);
        let dedupe = nonce.try_into().map(u128::from_be_bytes).ok();
        Self {
            client,
            body_bytes: body_bytes.try_into().unwrap_or(usize::MAX),
            message: NewMessage { tag_hash, key_hashes, dedupe, bytes },
        }
    }
}

impl SendOps {
    /// Stores the sends that the limits admit with one command, which the first poll proposes.
    pub(super) async fn append_plain(
        &self,
        queue: &Queue,
        sends: Vec<PlainSend>,
        deadline: Instant,
    ) -> Vec<SendOutcome> {
        let mut admissions = Vec::with_capacity(sends.len());
        let mut bodies = Vec::with_capacity(sends.len());
        let mut messages = Vec::with_capacity(sends.len());
        for send in sends {
            let admission = self.admit_plain(queue, &send);
            if admission.is_ok() {
                bodies.push(send.body_bytes);
                messages.push(send.message);
            }
            admissions.push(admission);
        }
        let mut stored =
            self.append_admitted(queue, messages, bodies, deadline).await.map(Vec::into_iter);
        let result = |admission: Result<Lease, Error>| {
            admission?;
            let stored = stored.as_mut().map_err(|error| error.clone())?;
            Ok(StoredSend::here(stored.next().expect("one result for each message"), queue.id))
        };
        admissions.into_iter().map(result).collect()
    }

    /// The same for a topic that deduplicates.
    pub(super) async fn append_plain_once(
        &self,
        queue: &Queue,
        keyed: &KeyedTopic,
        sends: Vec<PlainSend>,
        deadline: Instant,
    ) -> Vec<SendOutcome> {
        let mut admissions = Vec::with_capacity(sends.len());
        let mut keys = Vec::with_capacity(sends.len());
        let mut messages = Vec::with_capacity(sends.len());
        for send in sends {
            admissions.push(self.admit_key(keyed, &send.message.bytes, |_| true).and_then(|key| {
                let lease = self.admit_plain(queue, &send)?;
                keys.push(key);
                messages.push(send.message);
                Ok(lease)
            }));
        }
        drop_send_ids(keyed, MessageType::Normal, &mut messages);
        let sends = messages.len();
        let send = Sends::Append(Append { topic: queue.topic.clone(), queue: queue.id, messages });
        let receipts = self.store_once(keyed, keys, send, sends, deadline).await;
        let mut receipts = receipts.as_ref().map(|all| all.chunks(1));
        let result = |admission: Result<Lease, Error>| {
            admission?;
            let receipt = receipts.as_mut().map_err(|error| (*error).clone())?.next();
            self.first_response(queue, receipt.expect("one receipt for each message"))
        };
        admissions.into_iter().map(result).collect()
    }

    fn admit_plain(&self, queue: &Queue, send: &PlainSend) -> Result<Lease, Error> {
        let lease = self.admit(std::slice::from_ref(&send.message.bytes))?;
        let body = std::iter::once(send.body_bytes);
        self.quotas.charge_send(send.client.as_ref(), &queue.topic, body)?;
        Ok(lease)
    }

    async fn append_admitted(
        &self,
        queue: &Queue,
        messages: Vec<NewMessage>,
        bodies: Vec<usize>,
        deadline: Instant,
    ) -> Result<Vec<classic::SendResult>, Error> {
        let sends = messages.len();
        if sends == 0 {
            return Ok(Vec::new());
        }
        let bytes = messages.iter().map(|message| message.bytes.len()).sum();
        let append = Append { topic: queue.topic.clone(), queue: queue.id, messages };
        let parts = Command::Append(append).encode();
        let placed = match self.replica.submit_sends(parts, sends, deadline).await? {
            Outcome::Appended { messages, .. } => messages,
            other => unexpected(&other),
        };
        assert_eq!(placed.len(), sends, "one place for each message");
        self.replica.metrics.sent_in(
            sends,
            &queue.topic,
            MessageType::Normal,
            bytes,
            bodies.into_iter(),
        );
        let ticket = self.view.read(|state| state.tickets(&queue.topic, queue.id));
        let results = placed.into_iter().map(|place| classic::SendResult {
            offset: place.offset.0,
            tickets: vec![ticket(place.offset)],
            ..Default::default()
        });
        Ok(results.collect())
    }
}
