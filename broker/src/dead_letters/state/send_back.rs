//! Applies `SendBack`: retries of classic consumers, as timers and entries that point to the stored
//! message.

use std::time::Duration;

use proto::{QueueId, QueueOffset, Topic, remoting};

use crate::{
    dead_letters::{
        commands::{Retry, SendBack, dead_letter_topic},
        keys::{
            self,
            dead_letter::{EntryKey, Origin},
        },
    },
    engine::{
        ApplyContext, Effect, Outcome, Rejection, State,
        state::hasher::DigestHasher,
        store::{self, TopicId},
    },
    send::keys::DedupEntry,
    timers::{keys::timer::Timer, state::append::DELAYED},
    topics::state::entries::QueueEntry,
};

impl State {
    pub(crate) fn send_back(
        &mut self,
        at: ApplyContext,
        c: SendBack,
    ) -> Result<Outcome, store::Error> {
        let retries = remoting::retry_topic(&c.group);
        // A retried request may have the other destination, if the group's limit changed in
        // between.
        for topic in [&retries, &dead_letter_topic(&c.group)] {
            if let Some(topic) = self.topics.id(topic)
                && self.dedupe.find(c.dedupe, topic, at.stamp)?.is_some()
            {
                return Ok(Outcome::Done);
            }
        }
        let entry = match self.check_retained(&c.topic, c.queue, c.offset) {
            Ok(topic) => self.entries_at(topic, c.queue, &[c.offset])?[0],
            Err(rejection) => return Ok(Outcome::Rejected(rejection)),
        };
        let dedupe = c.dedupe;
        let placed = match c.delay_ms {
            Some(ms) => self.schedule_retry(at, &retries, &entry, Duration::from_millis(ms), c),
            None => self.dead_letter_retry(at, &retries, &entry, c),
        };
        if let (Ok((topic, queue, offset)), Some(id)) = (placed, dedupe) {
            self.dedupe.remember(DedupEntry { id, topic, queue, offset }, at.stamp)?;
        }
        Ok(placed.map_or_else(Outcome::Rejected, |_| Outcome::Done))
    }

    /// The id of the topic, if it holds this entry.
    fn check_retained(
        &self,
        topic: &Topic,
        queue: QueueId,
        offset: QueueOffset,
    ) -> Result<TopicId, Rejection> {
        let (id, topic) = self.topics.find(topic).ok_or(Rejection::TopicNotFound)?;
        let queues = topic.readable();
        let held = topic.offsets(queue).ok_or(Rejection::QueueNotFound { queues })?;
        let expired = Rejection::OffsetOutOfRange { min: held.start, max: held.end };
        held.contains(&offset).then_some(id).ok_or(expired)
    }

    /// Returns the timer's location in the form that dedup entries use.
    fn schedule_retry(
        &mut self,
        at: ApplyContext,
        retries: &Topic,
        entry: &QueueEntry,
        delay: Duration,
        c: SendBack,
    ) -> Result<EntryKey, Rejection> {
        let (topic, _) = self.writable(retries, SendBack::QUEUE)?;
        if self.timers.total() >= self.limits.timers {
            return Err(Rejection::TooManyTimers { max: self.limits.timers });
        }
        let timer = Timer {
            topic,
            queue: SendBack::QUEUE,
            position: entry.position,
            len: entry.len,
            tag_hash: entry.tag_hash,
            sent: at.stamp,
            key_hashes: c.key_hashes.into(),
            retry: Some(Box::new(c.retry)),
        };
        self.retained.add(topic, entry.position, 1, entry.len.into());
        let timer = self.timers.set(&mut self.change.batch, at.stamp.plus(delay), timer);
        self.change.effects.push(Effect::Scheduled { due: timer.due });
        Ok((topic, DELAYED, QueueOffset(timer.number)))
    }

    /// Dead-letters the message. A redrive puts it into the retry topic.
    fn dead_letter_retry(
        &mut self,
        at: ApplyContext,
        retries: &Topic,
        entry: &QueueEntry,
        c: SendBack,
    ) -> Result<EntryKey, Rejection> {
        let topic = self.topics.id(retries).ok_or(Rejection::TopicNotFound)?;
        let attempts = c.retry.reconsume_times;
        let origin = Origin { topic, queue: SendBack::QUEUE, offset: QueueOffset(0), attempts };
        let letter = self.add_dead_letter(at.stamp, &c.group, entry, origin);
        let letter = letter.ok_or(Rejection::TooManyTopics { max: self.limits.topics })?;
        self.put_retry(letter, c.retry);
        Ok(letter)
    }

    /// Stores the retry record of the entry that was just added at `place`.
    pub(crate) fn put_retry(&mut self, place: EntryKey, retry: Retry) {
        let head = self.topics.get_mut(place.0).head_mut(place.1).expect("it has the entry");
        head.digest = DigestHasher(head.digest).retry(&retry).0;
        keys::retry::put(&mut self.change.batch, place, &retry);
        self.change.retries.insert(place, retry);
    }

    /// Copies the retry record at `from`, if any, to the entry that was just added at `to`.
    pub(super) fn copy_retry(&mut self, from: EntryKey, to: EntryKey) -> Result<(), store::Error> {
        if let Some(retry) = self.retry_at(from)? {
            self.put_retry(to, retry);
        }
        Ok(())
    }

    fn retry_at(&self, place: EntryKey) -> Result<Option<Retry>, store::Error> {
        if !Retry::may_be_in(self.topics.get(place.0).name()) {
            return Ok(None);
        }
        match self.change.retries.get(&place) {
            Some(retry) => Ok(Some(retry.clone())),
            None => keys::retry::get(&*self.kv, place),
        }
    }

    /// The retry record of an entry, if it has one; rejected if the queue does not hold the entry.
    ///
    /// # Errors
    /// The store failed.
    pub fn retry(
        &self,
        topic: &Topic,
        queue: QueueId,
        offset: QueueOffset,
    ) -> Result<Result<Option<Retry>, Rejection>, store::Error> {
        match self.check_retained(topic, queue, offset) {
            Ok(topic) => self.retry_at((topic, queue, offset)).map(Ok),
            Err(rejection) => Ok(Err(rejection)),
        }
    }
}

impl DigestHasher {
    #[must_use]
    pub(crate) fn retry(self, retry: &Retry) -> Self {
        self.word(retry.reconsume_times.into()).bytes(retry.origin_id.as_str().as_bytes())
    }
}
