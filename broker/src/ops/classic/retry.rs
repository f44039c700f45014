//! Retries of classic consumers. As in RocketMQ, a message that is sent back is stored again: as a
//! delayed message of `%RETRY%group`, or as a dead letter.

use std::time::Instant;

use bytes::Bytes;
use prost::Message as _;
use proto::{
    ConsumerGroup, Queue, QueueId, QueueOffset, Topic, classic,
    remoting::{self, properties},
    v2,
};

use super::send::new_messages;
use crate::{
    Error,
    command::{AppendDeadLetter, Command, NewMessage, Outcome, Rejection, dead_letter_topic},
    error::Bound,
    ops::{Broker, unexpected},
};

/// The only queue of a retry topic in each broker group.
const RETRY_QUEUE: QueueId = QueueId(0);
/// The delay level of the first retry; each further one has the next.
const FIRST_LEVEL: i64 = 3;

impl Broker {
    pub(super) async fn ensure_retry_topic(
        &self,
        topic: &Topic,
        deadline: Instant,
    ) -> Result<(), Error> {
        match self.view.topic(topic) {
            Some(_) => Ok(()),
            None => self.create_on_use(topic, 1, deadline).await,
        }
    }

    /// Schedules another delivery of a message to one consumer group, or gives the message up.
    pub(crate) async fn send_back(
        &self,
        group: ConsumerGroup,
        queue: &Queue,
        request: classic::SendBack,
        deadline: Instant,
    ) -> Result<(), Error> {
        if self.disk.is_full() {
            return Err(Error::Overloaded(Bound::Disk));
        }
        let mut message = self.classic_message(queue, QueueOffset(request.offset))?;
        let lease = self.send_budget.take(message.body.len());
        let _lease = lease.ok_or(Error::Overloaded(Bound::SendBytes))?;
        let retries = remoting::retry_topic(&group);
        self.ensure_retry_topic(&retries, deadline).await?;

        let classic = message.classic.get_or_insert_default();
        let times = classic.reconsume_times.max(0);
        classic.reconsume_times = times.saturating_add(1);
        let first_topic = remoting::topic_name(queue.topic.as_str()).to_owned();
        classic.properties.entry(properties::RETRY_TOPIC.to_owned()).or_insert(first_topic);
        let origin = classic.properties.entry(properties::ORIGIN_MESSAGE_ID.to_owned());
        origin.or_insert(request.origin_message_id);
        let level = match request.delay_level {
            0 => FIRST_LEVEL + i64::from(times),
            level => level.into(),
        };
        let exhausted = times >= self.max_reconsume_times(&group, request.max_reconsume_times);
        let delay = remoting::delay_of_level(level).filter(|_| !exhausted);
        // The message keeps its topic, which dead letters report as their origin.
        let system = message.system_properties.get_or_insert_default();
        system.message_type = v2::MessageType::Unspecified.into();
        system.delivery_timestamp = delay.map(|delay| self.view.now().plus(delay).into());

        let bytes = Bytes::from(message.encode_to_vec());
        let copy = vec![v2::Message::decode(bytes.clone()).expect("it was just encoded")];
        let mut new = new_messages(&retries, &copy, vec![bytes], &request.nonce);
        match delay {
            Some(_) => {
                self.append(None, (retries, RETRY_QUEUE), copy, new, deadline).await.map(drop)
            }
            None => {
                let attempts = times.saturating_add(1);
                self.append_dead_letter(group, attempts, new.remove(0), deadline).await.map(drop)
            }
        }
    }

    /// Whether a message that a consumer sends to its retry topic is a dead letter. An orderly
    /// consumer, which holds the lock of that topic's queue, sends only what it has given up.
    pub(super) fn gives_up(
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
    pub(super) async fn append_dead_letter(
        &self,
        group: ConsumerGroup,
        attempts: i32,
        message: NewMessage,
        deadline: Instant,
    ) -> Result<u64, Error> {
        let (topic, letters) = (remoting::retry_topic(&group), dead_letter_topic(&group));
        let attempts = attempts.try_into().unwrap_or_default();
        let letter = AppendDeadLetter { group, topic, queue: RETRY_QUEUE, attempts, message };
        match self.propose(&Command::AppendDeadLetter(letter), deadline).await? {
            Outcome::Appended { messages, .. } => {
                let tickets = self.view.read(|state| state.tickets(&letters, messages[0].queue));
                Ok(tickets(messages[0].offset))
            }
            other => unexpected(&other),
        }
    }

    /// The message of a queue entry, as it is stored.
    pub(super) fn classic_message(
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
