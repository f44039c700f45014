//! The sends to a topic that stores each key once.
//!
//! The leader finds each message's key, and checks that this broker group owns it. After a change
//! of placement it also asks the previous owners. The state machine then stores the new keys.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use proto::admin::Deduplication;
use proto::internal::placement::Identity;
use proto::placement_rpc::PlacementHistory;
use proto::v2::MessageType;
use proto::{BrokerName, QueueId, RecallHandle, Topic, TransactionId};

use super::SendOps;
use crate::machine::base::limits::DEDUPE_WINDOW;
use crate::machine::{
    Command, DedupKey, Location, NewMessage, Outcome, PlacedSend, Rejection, Sends, StoredOnce,
    TimerId,
};
use crate::operations::handover::EarlierKey;
use crate::operations::messages::Sent;
use crate::replica::{Error, PlacementError, unexpected};

/// A classic producer does not wait for the response to its rollback, so its next send of the same
/// message may arrive first. That send waits this long before it counts as a repeat.
const ROLLBACK_DELAY: Duration = Duration::from_millis(250);

/// A topic that deduplicates, as one request sees it.
pub(super) struct KeyedTopic {
    name: Topic,
    version: u64,
    history: Arc<PlacementHistory>,
    /// The keys that were looked for at other broker groups, with what was found.
    elsewhere: HashMap<u128, Option<EarlierKey>>,
    /// The request has waited for the rollbacks that its producer may have sent before it.
    has_awaited_rollbacks: bool,
}

/// A message whose key this broker group owns.
pub(super) struct KeyedMessage {
    key: DedupKey,
    body_bytes: usize,
    earlier: Option<EarlierKey>,
}

/// The first message with a key: the one that was sent, or an earlier one.
pub(super) struct Receipt {
    pub(super) location: Location,
    pub(super) message_id: Bytes,
    /// If another broker group has stored it: that group, and the message's ticket there.
    pub(super) elsewhere: Option<(BrokerName, u64)>,
    pub(super) is_repeat: bool,
}

/// Whether a message is placed as a classic producer's.
pub(super) type IsClassic = fn(&Identity<'_>) -> bool;

impl KeyedTopic {
    /// `None` if the topic does not deduplicate.
    pub(super) fn new(
        name: &Topic,
        version: u64,
        history: Option<&Arc<PlacementHistory>>,
    ) -> Option<Self> {
        let history = Arc::clone(history.filter(|it| it.deduplication().is_some())?);
        Some(Self {
            name: name.clone(),
            version,
            history,
            elsewhere: HashMap::new(),
            has_awaited_rollbacks: false,
        })
    }

    fn settings(&self) -> &Deduplication {
        self.history.deduplication().expect("it was checked")
    }

    pub(super) fn identify<'a>(&self, message: &'a [u8]) -> Result<Identity<'a>, Error> {
        let settings = self.settings();
        let identity = settings.rule().and_then(|rule| rule.identify(message));
        identity.ok_or_else(|| Error::NoDedupKey {
            topic: self.name.clone(),
            key: settings.key.clone(),
        })
    }

    /// Whether the window also covers the repeats of access points and clients.
    pub(super) fn outlasts_retries(&self) -> bool {
        Duration::from_millis(self.settings().window_ms) >= DEDUPE_WINDOW
    }
}

/// The queue of a message group or a key, if this broker group may take it now.
pub(super) fn own_queue(history: &PlacementHistory, key: u64) -> Result<QueueId, PlacementError> {
    match history.queue_of(key) {
        None => Err(PlacementError::Elsewhere),
        Some(_) if history.is_unconfirmed(key) => Err(PlacementError::Unconfirmed),
        Some(queue) => Ok(queue),
    }
}

impl SendOps {
    /// Asks the other broker groups for those keys of `messages` that they may have.
    pub(super) async fn look_elsewhere(
        &self,
        topic: &mut KeyedTopic,
        messages: &[Bytes],
        is_classic: IsClassic,
        deadline: Instant,
    ) -> Result<(), Error> {
        if !self.handover.may_be_elsewhere(&topic.history, None) {
            return Ok(());
        }
        let mut keys = Vec::new();
        // `admit_key` refuses the messages that are left out here.
        for identity in messages.iter().filter_map(|message| topic.identify(message).ok()) {
            let placed_by = identity.placed_by(topic.settings(), is_classic(&identity));
            if placed_by.is_none_or(|hash| own_queue(&topic.history, hash).is_ok())
                && self.handover.may_be_elsewhere(&topic.history, placed_by)
            {
                keys.push((identity.key, placed_by));
            }
        }
        let version = topic.history.version();
        let found = self.handover.find_elsewhere(&topic.name, version, &keys, deadline).await?;
        topic.elsewhere.extend(keys.into_iter().map(|(key, _)| (key, None)));
        topic.elsewhere.extend(found.into_iter().map(|it| (it.record.key, Some(it))));
        Ok(())
    }

    /// Waits if one of these classic messages has the key of an open transaction.
    pub(super) async fn await_rollbacks(&self, topic: &mut KeyedTopic, messages: &[Bytes]) {
        if messages.iter().any(|message| self.is_in_transaction(topic, message)) {
            tokio::time::sleep(ROLLBACK_DELAY).await;
        }
        topic.has_awaited_rollbacks = true;
    }

    /// Refuses a classic half message that must pass through [`Self::await_rollbacks`] first.
    pub(super) fn check_rollbacks(&self, topic: &KeyedTopic, half: &Bytes) -> Result<(), Error> {
        match !topic.has_awaited_rollbacks && self.is_in_transaction(topic, half) {
            true => Err(Rejection::KeyInTransaction.into()),
            false => Ok(()),
        }
    }

    /// A key that cannot be read fails the command that follows.
    fn is_in_transaction(&self, topic: &KeyedTopic, message: &Bytes) -> bool {
        let Ok(identity) = topic.identify(message) else { return false };
        let now = self.view.now();
        self.view.read(|state| {
            let found = state.find_key(&topic.name, identity.key, now);
            found.is_ok_and(|record| record.is_some_and(|it| state.is_unresolved(it.location)))
        })
    }

    /// The keys of the messages of one send. A missing key is reported before a misplaced one, which
    /// the access point would send again.
    pub(super) fn admit_keys(
        &self,
        topic: &KeyedTopic,
        messages: &[Bytes],
        is_classic: IsClassic,
    ) -> Result<Vec<KeyedMessage>, Error> {
        let admit = |message| self.admit_key(topic, message, is_classic);
        messages.iter().map(admit).collect::<Result<_, _>>().map_err(|error| {
            messages.iter().find_map(|message| topic.identify(message).err()).unwrap_or(error)
        })
    }

    pub(super) fn admit_key(
        &self,
        topic: &KeyedTopic,
        message: &Bytes,
        is_classic: IsClassic,
    ) -> Result<KeyedMessage, Error> {
        let identity = topic.identify(message)?;
        let placed_by = identity.placed_by(topic.settings(), is_classic(&identity));
        if let Some(hash) = placed_by {
            own_queue(&topic.history, hash)?;
        }
        let earlier = match topic.elsewhere.get(&identity.key) {
            Some(found) => found.clone(),
            None if self.handover.may_be_elsewhere(&topic.history, placed_by) => {
                return Err(PlacementError::Unchecked.into());
            }
            None => None,
        };
        let key = DedupKey {
            key: identity.key,
            body_checksum: crc32fast::hash(identity.body),
            message_id: message.slice_ref(identity.message_id),
        };
        Ok(KeyedMessage { key, body_bytes: identity.body.len(), earlier })
    }

    /// Stores the messages whose keys are new, with one command that the first poll proposes.
    /// `sends` is that of [`Replica::submit_sends`](crate::replica::Replica::submit_sends).
    pub(super) async fn store_once(
        &self,
        topic: &KeyedTopic,
        messages: Vec<KeyedMessage>,
        send: Sends,
        sends: usize,
        deadline: Instant,
    ) -> Result<Vec<Receipt>, Error> {
        let kind = match send {
            Sends::Append(_) | Sends::ManyKeys(_) => MessageType::Normal,
            Sends::Delayed(_) => MessageType::Delay,
            Sends::Half(_) => MessageType::Transaction,
        };
        let is_unresolved =
            |it: &KeyedMessage| it.earlier.as_ref().is_some_and(|it| it.is_unresolved);
        if messages.iter().any(is_unresolved) {
            return Err(Rejection::KeyInTransaction.into());
        }
        let sizes: Vec<_> = send.messages().iter().map(|it| it.bytes.len()).collect();
        let mut results =
            self.propose_once(topic, &messages, send, sends, deadline).await?.into_iter();

        let metrics = &self.replica.metrics;
        let mut bodies = Vec::with_capacity(messages.len());
        let mut bytes = 0;
        let mut receipts = Vec::with_capacity(messages.len());
        for (KeyedMessage { key, body_bytes, earlier }, size) in messages.into_iter().zip(sizes) {
            if let Some(EarlierKey { broker, record, ticket, .. }) = earlier {
                metrics.placement.repeated(&topic.name, record.body_checksum != key.body_checksum);
                let elsewhere = Some((broker, ticket));
                receipts.push(Receipt {
                    location: record.location,
                    message_id: record.message_id,
                    elsewhere,
                    is_repeat: true,
                });
                continue;
            }
            let stored = results.next().expect("one result for each proposed message");
            let is_repeat = stored.first_message_id.is_some();
            if is_repeat {
                metrics.placement.repeated(&topic.name, stored.has_other_body);
            } else {
                bodies.push(body_bytes);
                bytes += size;
            }
            let message_id = stored.first_message_id.unwrap_or(key.message_id);
            receipts.push(Receipt {
                location: stored.location,
                message_id,
                elsewhere: None,
                is_repeat,
            });
        }
        if !bodies.is_empty() {
            let requests = sends.clamp(1, bodies.len());
            metrics.sent_in(requests, &topic.name, kind, bytes, bodies.into_iter());
        }
        Ok(receipts)
    }

    /// One result for each message that no other broker group has.
    async fn propose_once(
        &self,
        topic: &KeyedTopic,
        messages: &[KeyedMessage],
        mut send: Sends,
        sends: usize,
        deadline: Instant,
    ) -> Result<Vec<StoredOnce>, Error> {
        let positions = || (0..messages.len()).filter(|at| messages[*at].earlier.is_none());
        let keys: Vec<_> = positions().map(|at| messages[at].key.clone()).collect();
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        if keys.len() < messages.len() {
            send = send.only(positions());
        }
        let placed = PlacedSend { topic_version: topic.version, keys, send };
        let parts = Command::PlacedSend(placed.into()).encode();
        match self.replica.submit_sends(parts, sends, deadline).await? {
            Outcome::Deduplicated(results) => Ok(results),
            other => unexpected(&other),
        }
    }

    /// The response for one message.
    pub(super) fn sent(&self, topic: &Topic, receipt: &Receipt) -> Result<Sent, Error> {
        let broker = receipt.elsewhere.as_ref().map_or(self.replica.name(), |it| &it.0).clone();
        let message_id = String::from_utf8_lossy(&receipt.message_id).into_owned();
        let mut sent = Sent { message_id, offset: None, transaction: None, recall: None };
        match receipt.location {
            Location::Queue(_, offset) => sent.offset = Some(offset),
            Location::Half(number) => sent.transaction = Some(TransactionId { broker, number }),
            Location::Timer(TimerId { due, number }) => {
                let message_id = sent.message_id.parse()?;
                sent.recall =
                    Some(RecallHandle { broker, topic: topic.clone(), due, number, message_id });
            }
        }
        Ok(sent)
    }
}

/// Leaves a repeat to the message's key alone. That is cheaper, and frees a rolled-back key at once.
pub(super) fn drop_send_ids(topic: &KeyedTopic, kind: MessageType, messages: &mut [NewMessage]) {
    if topic.outlasts_retries() || kind == MessageType::Transaction {
        messages.iter_mut().for_each(|message| message.dedupe = None);
    }
}
