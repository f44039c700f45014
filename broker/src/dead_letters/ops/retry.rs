//! Retries of classic consumers. A message that is sent back is not stored again: its entry in
//! `%RETRY%group` or among the dead letters points to it, and delivery adds what has changed.

use std::time::Instant;

use bytes::Bytes;
use prost::Message as _;
use proto::{
    ConsumerGroup, Queue, QueueId, QueueOffset, Topic, classic,
    clock::millis,
    encoded_message::Malformed,
    remoting::{self, properties},
    v2,
};
use raft::LogOffset;

use crate::{
    Error,
    dead_letters::commands::{AppendDeadLetter, Retry, SendBack, dead_letter_topic},
    delivery::ops::assemble::Packed,
    engine::{Broker, Command, Outcome, Rejection, error::store, unexpected},
    send::{commands::NewMessage, ops::classic::new_messages},
};

/// The delay level of the first retry; each further one has the next.
const FIRST_LEVEL: i64 = 3;

impl Broker {
    pub(crate) async fn ensure_retry_topic(
        &self,
        topic: &Topic,
        deadline: Instant,
    ) -> Result<(), Error> {
        match self.view.topic(topic) {
            Some(_) => Ok(()),
            None => self.create_on_use(topic, 1, deadline).await,
        }
    }

    /// Schedules a redelivery of a message to one consumer group, or dead-letters the message.
    pub(crate) async fn send_back(
        &self,
        group: ConsumerGroup,
        queue: &Queue,
        request: classic::SendBack,
        deadline: Instant,
    ) -> Result<(), Error> {
        let offset = QueueOffset(request.offset);
        let retries = remoting::retry_topic(&group);
        self.ensure_retry_topic(&retries, deadline).await?;
        let message = self.classic_message(queue, offset)?;
        let (times, origin_id) = match self.retry_of(&queue.topic, queue.id, offset)?? {
            Some(earlier) => (signed(earlier.reconsume_times), earlier.origin_id),
            None => {
                let times = message.classic.map_or(0, |classic| classic.reconsume_times.max(0));
                (times, request.origin_message_id.parse()?)
            }
        };
        let level = match request.delay_level {
            0 => FIRST_LEVEL + i64::from(times),
            level => level.into(),
        };
        let exhausted = times >= self.max_reconsume_times(&group, request.max_reconsume_times);
        let delay_ms = remoting::delay_of_level(level).filter(|_| !exhausted).map(millis);

        let system_properties = message.system_properties.map(Into::into);
        let head = [v2::Message { system_properties, ..Default::default() }];
        let NewMessage { dedupe, key_hashes, .. } =
            new_messages(&retries, &head, vec![Bytes::new()], &request.nonce).remove(0);
        let retry = Retry { reconsume_times: times.unsigned_abs() + 1, origin_id };
        let (topic, queue) = (queue.topic.clone(), queue.id);
        let back = SendBack { group, topic, queue, offset, delay_ms, retry, dedupe, key_hashes };
        self.propose(&Command::SendBack(back), deadline).await.map(drop)
    }

    /// Adds the reconsume count and the origin to a message that was sent back. `None` if its
    /// entry has expired meanwhile.
    pub(crate) fn with_retry(
        &self,
        (topic, queue, offset): (&Topic, QueueId, QueueOffset),
        (position, len): (LogOffset, u32),
        packed: Packed,
        stored: &Bytes,
    ) -> Result<Option<Packed>, Error> {
        if !Retry::may_be_in(topic) {
            return Ok(Some(packed));
        }
        let Ok(retry) = self.retry_of(topic, queue, offset)? else { return Ok(None) };
        let Some(retry) = retry else { return Ok(Some(packed)) };
        let bytes = retried(packed.bytes, stored, &retry)
            .map_err(|error| Error::unreadable(position, len, &error))?;
        Ok(Some(Packed { bytes, ..packed }))
    }

    fn retry_of(
        &self,
        topic: &Topic,
        queue: QueueId,
        offset: QueueOffset,
    ) -> Result<Result<Option<Retry>, Rejection>, Error> {
        self.view.read(|state| state.retry(topic, queue, offset)).map_err(|error| store(&error))
    }

    /// Whether a message that a consumer sends to its retry topic is a dead letter. An orderly
    /// consumer, which holds the lock of that topic's queue, sends only dead letters there.
    pub(crate) fn is_dead_letter(
        &self,
        group: &ConsumerGroup,
        retry_queue: &Queue,
        times: i32,
        max: Option<i32>,
    ) -> bool {
        times > self.max_reconsume_times(group, max)
            || self.view.read(|state| state.lock_holder(group, retry_queue).is_some())
    }

    /// The client's limit, else the group's.
    fn max_reconsume_times(&self, group: &ConsumerGroup, requested: Option<i32>) -> i32 {
        requested.filter(|max| *max >= 0).unwrap_or_else(|| {
            let attempts = self.view.consumer_group(group).unwrap_or_default().max_attempts;
            i32::try_from(attempts.saturating_sub(1)).unwrap_or(i32::MAX)
        })
    }

    /// Returns the dead letter's ticket. A redrive puts it into the retry topic, which must exist.
    pub(crate) async fn append_dead_letter(
        &self,
        group: ConsumerGroup,
        attempts: i32,
        message: NewMessage,
        deadline: Instant,
    ) -> Result<u64, Error> {
        let (topic, letters) = (remoting::retry_topic(&group), dead_letter_topic(&group));
        let attempts = attempts.try_into().unwrap_or_default();
        let letter = AppendDeadLetter { group, topic, queue: SendBack::QUEUE, attempts, message };
        match self.propose(&Command::AppendDeadLetter(letter), deadline).await? {
            Outcome::Appended { messages, .. } => {
                let tickets = self.view.read(|state| state.tickets(&letters, messages[0].queue));
                Ok(tickets(messages[0].offset))
            }
            other => unexpected(&other),
        }
    }

    /// The message of a queue entry, as it is stored.
    pub(crate) fn classic_message(
        &self,
        Queue { topic, id }: &Queue,
        offset: QueueOffset,
    ) -> Result<classic::Message, Error> {
        let held = self.view.queue(topic, *id)?;
        let expired = Rejection::OffsetOutOfRange { min: held.start, max: held.end };
        let entry = self.view.entry(topic, *id, offset)?.ok_or(expired)?;
        let bytes = self.view.message_of((topic, *id, offset), (entry.position, entry.len))?;
        classic::Message::decode(bytes.ok_or(expired)?)
            .map_err(|error| Error::unreadable(entry.position, entry.len, &error))
    }
}

/// The first topic is that of the `stored` message. A copy that a client sent to its retry topic
/// has both properties already.
fn retried(packed: Bytes, stored: &Bytes, retry: &Retry) -> Result<Bytes, Malformed> {
    let first = classic::Message::decode(stored.clone())?.topic;
    let first = Topic::from_resource(first.as_ref()).map_err(|_| Malformed)?;
    let mut message = classic::Message::decode(packed)?;
    let classic = message.classic.get_or_insert_default();
    classic.reconsume_times = signed(retry.reconsume_times);
    for (name, value) in [
        (properties::RETRY_TOPIC, remoting::topic_name(first.as_str())),
        (properties::ORIGIN_MESSAGE_ID, retry.origin_id.as_str()),
    ] {
        classic.properties.entry(name.to_owned()).or_insert_with(|| value.to_owned());
    }
    Ok(message.encode_to_vec().into())
}

fn signed(times: u32) -> i32 {
    times.try_into().unwrap_or(i32::MAX)
}
