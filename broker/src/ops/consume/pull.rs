//! Reading a queue from an offset on, without taking anything.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use proto::{
    ClientId, ConsumerGroup, Filter, QueueId, QueueOffset, Topic, limits, lite::is_lite,
    v2::Permission,
};

use super::restored::Protocol;
use crate::ops::{
    ANSWER_BYTES, ANSWER_RESERVE, Broker, CLIENT_RESERVE, Reading,
    assemble::{Body, Packed},
    quota::limited,
};
use crate::{
    Error,
    command::{Command, FollowReset, Rejection},
    delivery::Lease,
    error::Bound,
    metrics::Tally,
    state::{QueueEntry, TopicState},
};

/// Entries looked at in one go when not every message is wanted.
const ENTRIES_LOOKED_AT: usize = 1024;
/// Messages read in one go when it takes the message to know whether it is wanted.
const ENTRIES_READ: usize = 256;

/// A pull call.
#[derive(Debug, Clone)]
pub struct Pull {
    /// Who asks.
    pub client: Option<ClientId>,
    /// On whose behalf. The group need not exist, and pulling does not make it.
    pub group: ConsumerGroup,
    /// Of what.
    pub topic: Topic,
    /// From which queue.
    pub queue: QueueId,
    /// The first message wanted.
    pub offset: QueueOffset,
    /// Which messages.
    pub filter: Filter,
    /// How many at most; at least 1.
    pub batch: usize,
    /// How long to wait for a message.
    pub wait_until: Instant,
    /// When the client stops listening.
    pub deadline: Instant,
}

/// What a pull found. As long as it lives, its bytes count as in progress.
#[derive(Debug)]
pub struct Pulled {
    /// In the order of the queue; empty when the time to wait has passed, or on `misplaced`.
    pub messages: Vec<Packed>,
    /// Where to go on.
    pub next: QueueOffset,
    /// The offset asked for is none to pull from; `next` is the nearest that is.
    pub misplaced: Option<Misplaced>,
    /// Of each message.
    pub(crate) offsets: Vec<QueueOffset>,
    _lease: Option<Lease>,
}

/// Why an offset cannot be pulled from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Misplaced {
    /// Messages there are not kept any more.
    #[error("offset {asked} is below the first one of the queue, {min}")]
    BeforeBegin {
        /// The offset asked for.
        asked: QueueOffset,
        /// Where the queue begins.
        min: QueueOffset,
    },
    /// No message can have been there.
    #[error("offset {asked} is beyond the end of the queue, {max}")]
    BeyondEnd {
        /// The offset asked for.
        asked: QueueOffset,
        /// Where the queue ends.
        max: QueueOffset,
    },
    /// The group was put somewhere else meanwhile.
    #[error("the consumer group was reset to offset {to}")]
    Reset {
        /// Where it goes on.
        to: QueueOffset,
    },
}

/// Part of a queue as this replica sees it.
struct Look {
    /// With tags that may match.
    entries: Vec<QueueEntry>,
    /// Behind the last one looked at.
    next: QueueOffset,
}

impl Broker {
    /// Waits for messages at or after an offset, and reads them. On the leader linearizable: what
    /// was stored before the call is found. On a follower that may answer, what it has applied is;
    /// what it cannot know is left to the leader. Changes nothing, but that it follows a reset.
    pub async fn pull(self: &Arc<Self>, pull: Pull) -> Result<Pulled, Error> {
        self.pull_as(pull, Body::Decompressed, ANSWER_BYTES).await
    }

    /// Reads at most `max_bytes` of stored messages, unless the first alone is larger.
    pub(in crate::ops) async fn pull_as(
        self: &Arc<Self>,
        mut pull: Pull,
        body: Body,
        max_bytes: u64,
    ) -> Result<Pulled, Error> {
        let reading = self.reading()?;
        let config = match reading {
            Reading::Latest => {
                if let Some(client) = &pull.client {
                    self.clients().seen(client, Instant::now());
                }
                self.topic(&pull.topic, pull.deadline).await?
            }
            Reading::Applied => self.view.topic(&pull.topic).ok_or_else(|| self.elsewhere())?,
        };
        if !matches!(config.permission, Permission::Read | Permission::ReadWrite) {
            return Err(Error::NotReadable(pull.topic.clone()));
        }
        if reading == Reading::Latest {
            self.catch_up(pull.deadline).await?;
        }
        if !self.view.may_consume(&pull.group) {
            return Err(Error::Rejected(Rejection::GroupDisabled));
        }
        self.must_not_owe(limited(&pull.group, pull.client.as_ref()))?;
        if let Some(misplaced) = self.follow_reset(&pull, reading).await? {
            return Ok(Pulled::misplaced(misplaced));
        }
        let protocol =
            if matches!(body, Body::AsSent) { Protocol::Classic } else { Protocol::Grpc };
        if let Some(to) = self.resume_after_restore(&pull, protocol, reading)? {
            return Ok(Pulled::misplaced(Misplaced::Reset { to }));
        }
        let began = pull.offset;
        loop {
            let Ok(mut place) = self.readers.join(&pull.topic, pull.queue) else {
                return Err(Error::Overloaded(Bound::LongPolls));
            };
            // What lies below was found in its place, and nothing goes away but by retention.
            let look = match self.look_from(&pull, max_bytes)? {
                Ok(look) => look,
                // It may be that only this replica has not come so far.
                Err(Misplaced::BeyondEnd { .. }) if reading == Reading::Applied => {
                    return Err(self.elsewhere());
                }
                Err(misplaced) => return Ok(Pulled::misplaced(misplaced)),
            };
            let found = self.read(&pull, look, body).await?;
            if !found.messages.is_empty() {
                let mut all = Tally::default();
                found.messages.iter().for_each(|message| all.add(Tally::of(message.body)));
                self.metrics.delivered((&pull.group, &pull.topic), all, false);
                let bodies = found.messages.iter().map(|message| message.body);
                self.charge(limited(&pull.group, pull.client.as_ref()), bodies);
                return Ok(found);
            }
            let moved = found.next > pull.offset;
            pull.offset = found.next;
            if self.is_stopping() || Instant::now() >= pull.wait_until {
                return Ok(Pulled::nothing(pull.offset));
            }
            if !moved {
                let until = pull.wait_until.into();
                if tokio::time::timeout_at(until, place.called()).await.is_err() {
                    return Ok(Pulled::nothing(pull.offset));
                }
                if self.reading()? != reading {
                    return Err(self.elsewhere());
                }
                let asked = Pull { offset: began, ..pull.clone() };
                if let Some(misplaced) = self.follow_reset(&asked, reading).await? {
                    return Ok(Pulled::misplaced(misplaced));
                }
            }
        }
    }

    /// A group that was reset hears of it with its next pull, and again until it pulls from where
    /// it was put; that counts as having followed.
    async fn follow_reset(
        &self,
        pull: &Pull,
        reading: Reading,
    ) -> Result<Option<Misplaced>, Error> {
        let Pull { group, topic, queue, .. } = pull;
        let Some((reset, committed)) = self.view.pending_reset(group, topic, *queue) else {
            return Ok(None);
        };
        if reading == Reading::Applied {
            // Following is a change, and so is what may have come after it.
            return Err(self.elsewhere());
        }
        if !(reset.to..=committed).contains(&pull.offset) {
            return Ok(Some(Misplaced::Reset { to: committed }));
        }
        let follow = Command::FollowReset(FollowReset {
            group: group.clone(),
            topic: topic.clone(),
            queue: *queue,
            reset: reset.id,
        });
        self.propose(&follow, pull.deadline).await?;
        Ok(None)
    }

    fn look_from(&self, pull: &Pull, max_bytes: u64) -> Result<Result<Look, Misplaced>, Error> {
        let (hashes, most) = match &pull.filter {
            Filter::Tags(tags) => (tags.hashes(), pull.batch),
            Filter::Sql(_) => (None, ENTRIES_READ),
        };
        let at = if hashes.is_none() { most } else { ENTRIES_LOOKED_AT };
        let (range, mut entries) = self.view.stretch(&pull.topic, pull.queue, pull.offset, at)?;
        let asked = pull.offset;
        if asked < range.start {
            return Ok(Err(Misplaced::BeforeBegin { asked, min: range.start }));
        }
        if asked > range.end {
            return Ok(Err(Misplaced::BeyondEnd { asked, max: range.end }));
        }
        let served = self.view.read(|state| state.topic(&pull.topic).map(TopicState::served));
        if !is_lite(pull.queue) && served.is_some_and(|served| pull.queue.0 >= served) {
            // Beyond the read count, a queue looks as if it had nothing new.
            entries.clear();
        }
        let next = entries.last().map_or(asked, |entry| entry.offset.next());
        self.view.read(|state| {
            entries
                .retain(|entry| state.is_for(&pull.group, &pull.topic, pull.queue, entry.offset));
        });
        let mut look = Look { entries: Vec::new(), next };
        let mut bytes = 0;
        for entry in entries {
            if hashes.as_ref().is_none_or(|hashes| hashes.contains(&entry.tag_hash)) {
                bytes += u64::from(entry.len);
                let full = look.entries.len() == most || bytes > max_bytes;
                if full && !look.entries.is_empty() {
                    look.next = entry.offset;
                    break;
                }
                look.entries.push(entry);
            }
        }
        Ok(Ok(look))
    }

    async fn read(self: &Arc<Self>, pull: &Pull, look: Look, body: Body) -> Result<Pulled, Error> {
        let Look { entries, next } = look;
        let bytes = entries.iter().map(|entry| u64::from(entry.len)).sum::<u64>();
        let lease = self.receive_budget.take(usize::try_from(bytes).unwrap_or(usize::MAX));
        let lease = lease.ok_or(Error::Overloaded(Bound::ReceiveBytes))?;
        let extent = (entries.first().map(|entry| entry.position), bytes);
        let (broker, pull) = (Arc::clone(self), pull.clone());
        let read = move || broker.read_entries(&pull, &entries, next, body);
        let mut pulled = self.read_response(extent, read).await?;
        pulled._lease = Some(lease);
        Ok(pulled)
    }

    /// What is wanted of the entries, which reach up to `next`, as far as there is room.
    fn read_entries(
        &self,
        pull: &Pull,
        entries: &[QueueEntry],
        next: QueueOffset,
        body: Body,
    ) -> Result<Pulled, Error> {
        let (mut pulled, mut bytes) = (Pulled::nothing(next), 0);
        for entry in entries {
            // Decompressed bodies may be far larger than their entries say.
            if pulled.messages.len() == pull.batch || bytes > ANSWER_BYTES {
                pulled.next = entry.offset;
                break;
            }
            // Tags of equal hash need not be equal.
            if let Some(packed) = self.stored(&pull.topic, pull.queue, entry, &pull.filter, body)? {
                bytes += packed.body as u64;
                pulled.messages.push(packed);
                pulled.offsets.push(entry.offset);
            }
        }
        Ok(pulled)
    }
}

impl Pulled {
    fn nothing(next: QueueOffset) -> Self {
        Pulled { messages: Vec::new(), next, misplaced: None, offsets: Vec::new(), _lease: None }
    }

    fn misplaced(misplaced: Misplaced) -> Self {
        let next = match misplaced {
            Misplaced::BeforeBegin { min, .. } => min,
            Misplaced::BeyondEnd { max, .. } => max,
            Misplaced::Reset { to } => to,
        };
        Pulled { misplaced: Some(misplaced), ..Pulled::nothing(next) }
    }
}

/// How long a pull waits: what it asks for, or what the deadline leaves beside a client's own
/// reserve; never beyond the deadline. Unlike a receive call it may ask for no wait at all.
pub fn pulling_time(asked: Option<Duration>, left: Duration) -> Duration {
    asked
        .unwrap_or_else(|| left.saturating_sub(CLIENT_RESERVE))
        .min(limits::LONG_POLL_MAX)
        .min(left.saturating_sub(ANSWER_RESERVE))
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: fn(u64) -> Duration = Duration::from_secs;

    #[test]
    fn a_pull_waits_as_long_as_it_asks_and_its_deadline_allows() {
        assert_eq!(pulling_time(Some(S(0)), S(3)), S(0));
        assert_eq!(pulling_time(Some(S(10)), S(13)), S(10));
        assert_eq!(pulling_time(Some(S(60)), S(90)), S(20));
        assert_eq!(pulling_time(Some(S(20)), S(20)), S(20) - ANSWER_RESERVE);
        assert_eq!(pulling_time(None, S(3)), Duration::from_millis(1500));
        assert_eq!(pulling_time(None, S(1)), S(0));
    }
}
