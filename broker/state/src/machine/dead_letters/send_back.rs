//! Applies `SendBack`: retries of classic consumers, as timers and entries that point to the stored
//! message.

use std::time::Duration;

use proto::{QueueOffset, Topic, remoting};

use super::DeadLetterApplier;
use super::commands::{SendBack, dead_letter_topic};
use super::keys::dead_letter::Origin;
use super::with_message::MessageInLog;
use crate::machine::base::{ApplyContext, Effect, Outcome, Rejection};
use crate::machine::queues::{DELAYED, DedupEntry, EntryKey};
use crate::machine::timers::keys::timer::Timer;
use crate::store;

impl DeadLetterApplier<'_> {
    pub(crate) fn send_back(
        &mut self,
        at: ApplyContext,
        c: SendBack,
    ) -> Result<Outcome, store::Error> {
        let retries = remoting::retry_topic(&c.group);
        // A retried request may have the other destination, if the group's limit changed in
        // between.
        for topic in [&retries, &dead_letter_topic(&c.group)] {
            if let Some(topic) = self.catalog.topics.id(topic)
                && self.queues.dedupe.find(c.dedupe, topic, at.stamp)?.is_some()
            {
                return Ok(Outcome::Done);
            }
        }
        let message = match self.catalog.check_retained(&c.topic, c.queue, c.offset) {
            Ok(topic) if self.needs_message((topic, c.queue, c.offset)) => {
                return Ok(Outcome::Rejected(Rejection::NeedsMessage));
            }
            Ok(topic) => self.message_in_log((topic, c.queue, c.offset))?,
            Err(rejection) => return Ok(Outcome::Rejected(rejection)),
        };
        let dedupe = c.dedupe;
        let placed = match c.delay_ms {
            Some(ms) => self.schedule_retry(at, &retries, message, Duration::from_millis(ms), c),
            None => self.dead_letter_retry(at, &retries, message, c),
        };
        if let (Ok((topic, queue, offset)), Some(id)) = (placed, dedupe) {
            self.queues.dedupe.remember(DedupEntry { id, topic, queue, offset }, at.stamp)?;
        }
        Ok(placed.map_or_else(Outcome::Rejected, |_| Outcome::Done))
    }

    /// Returns the timer's location in the form that dedup entries use.
    fn schedule_retry(
        &mut self,
        at: ApplyContext,
        retries: &Topic,
        message: MessageInLog,
        delay: Duration,
        c: SendBack,
    ) -> Result<EntryKey, Rejection> {
        let (topic, _) = self.catalog.writable(self.core, retries, SendBack::QUEUE)?;
        if self.timers.total() >= self.core.limits.timers {
            return Err(Rejection::TooManyTimers { max: self.core.limits.timers });
        }
        let timer = Timer {
            topic,
            queue: SendBack::QUEUE,
            position: message.position,
            len: message.len,
            checksum: message.checksum,
            tag_hash: message.tag_hash,
            sent: at.stamp,
            key_hashes: c.key_hashes.into(),
            retry: Some(Box::new(c.retry)),
        };
        self.queues.retained.add(topic, message.position, 1, message.len.into());
        let timer = self.timers.set(&mut self.core.batch, at.stamp.plus(delay), timer);
        self.core.effects.push(Effect::Scheduled { due: timer.due });
        Ok((topic, DELAYED, QueueOffset(timer.number)))
    }

    /// Dead-letters the message. A redrive puts it into the retry topic.
    fn dead_letter_retry(
        &mut self,
        at: ApplyContext,
        retries: &Topic,
        message: MessageInLog,
        c: SendBack,
    ) -> Result<EntryKey, Rejection> {
        let topic = self.catalog.topics.id(retries).ok_or(Rejection::TopicNotFound)?;
        let attempts = c.retry.reconsume_times;
        let origin = Origin { topic, queue: SendBack::QUEUE, offset: QueueOffset(0), attempts };
        let letter = self.add_dead_letter(at.stamp, &c.group, message, origin);
        let letter = letter.ok_or(Rejection::TooManyTopics { max: self.core.limits.topics })?;
        self.queues.put_retry(self.core, self.catalog, letter, c.retry);
        Ok(letter)
    }
}
