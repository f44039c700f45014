//! Retries of classic consumers. A message that is sent back is not stored again: its entry in
//! `%RETRY%group` or among the dead letters points to it, and delivery adds what has changed.

use std::time::{Duration, Instant};

use proto::encoded_message::borrowed::BorrowedMessage;
use proto::remoting::{self, properties};
use proto::{ConsumerGroup, Queue, QueueOffset, Topic, classic, clock::millis};

use super::DeadLetterOps;
use crate::machine::base::trace::{Event, Kind, Subject};
use crate::machine::dead_letters::FailureCommand;
use crate::machine::{Retry, SendBack};
use crate::operations::messages::{key_index, signed};
use crate::replica::Error;

/// The delay level of the first retry; each further one has the next.
const FIRST_LEVEL: i64 = 3;

impl DeadLetterOps {
    pub(crate) async fn ensure_retry_topic(
        &self,
        topic: &Topic,
        deadline: Instant,
    ) -> Result<(), Error> {
        match self.view.topic(topic) {
            Some(_) => Ok(()),
            None => self.catalog.create_on_use(topic, 1, deadline).await,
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

        let read = || {
            self.messages
                .inspect(queue, offset, |message| (index_keys(message), message.reconsume_times()))
        };
        let (key_hashes, stored_times) = self.view.fetching(deadline, read).await?;
        let (times, mut origin_id) =
            match self.messages.retry_of(&queue.topic, queue.id, offset)?? {
                Some(earlier) => {
                    (signed(earlier.reconsume_times), earlier.origin_and_level().0.to_owned())
                }
                None => (stored_times.max(0), request.origin_message_id),
            };
        let offsets = [offset].into_iter();
        let attempts =
            self.view.read(|state| state.attempts_so_far(&group, &queue.topic, queue.id, offsets));
        let times = attempts.into_iter().map(signed).fold(times, i32::max);
        let level = match request.delay_level {
            0 => FIRST_LEVEL + i64::from(times),
            level => level.into(),
        };
        let exhausted = times >= self.max_reconsume_times(&group, request.max_reconsume_times);
        let delay = self.replica.classic_settings.delay_levels.get(level).filter(|_| !exhausted);
        let delay_ms = delay.map(|(_, delay)| millis(delay));
        origin_id = format!("{origin_id} {}", delay.map_or(0, |(level, _)| level));

        let dedupe = request.nonce[..].try_into().ok().map(u128::from_be_bytes);
        let retry =
            Retry { reconsume_times: times.unsigned_abs() + 1, origin_id: origin_id.parse()? };
        let topic = queue.topic.clone();
        let queue = queue.id;
        let back = SendBack { group, topic, queue, offset, delay_ms, retry, dedupe, key_hashes };

        let event = self.view.may_hold_traced(&back.topic).then(|| self.send_back_event(&back));
        self.propose_failure(FailureCommand::SendBack(back), deadline).await?;
        if let Some(event) = event {
            self.view.traces().add(event);
        }
        Ok(())
    }

    fn send_back_event(&self, back: &SendBack) -> Event {
        let now = self.view.now();
        let kind = if back.delay_ms.is_some() { Kind::Retry } else { Kind::DeadLettered };
        let due = back.delay_ms.map(|delay| now.plus(Duration::from_millis(delay)));

        Event {
            group: Some(back.group.clone()),
            attempt: back.retry.reconsume_times,
            due: due.unwrap_or_default(),
            ..Event::new(kind, now, &back.topic, Subject::entry(back.queue, back.offset))
        }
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
        let times = requested.filter(|max| *max >= 0).unwrap_or_else(|| {
            let attempts = self.view.consumer_group(group).unwrap_or_default().max_attempts;
            i32::try_from(attempts.saturating_sub(1)).unwrap_or(i32::MAX)
        });
        self.clients.activity.note_max_attempts(group.clone(), times.unsigned_abs() + 1);
        times
    }
}

/// The topic whose message a retry repeats. A copy that a client sent to `retries` names it.
pub(super) fn source_topic(message: &classic::Message, retries: &Topic) -> Result<Topic, Error> {
    let sent_to = Topic::from_resource(message.topic.as_ref())?;
    let classic = message.classic.as_ref().filter(|_| sent_to == *retries);
    let named = classic.and_then(|classic| classic.properties.get(properties::RETRY_TOPIC));

    Ok(named.and_then(|name| remoting::topic(name).ok()).unwrap_or(sent_to))
}

/// The hashes that index a retry of this message.
pub(super) fn index_keys(message: &BorrowedMessage<'_>) -> Vec<u64> {
    let mut hashes = key_index::stored_hashes(message);
    key_index::shorten(&mut hashes);
    hashes
}
