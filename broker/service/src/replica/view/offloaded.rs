//! Reads queues across the boundary between tiered storage and the log.
//!
//! A synchronous read sees the offloaded messages that are in the cache, and otherwise fails with
//! [`Error::NotCached`]. [`View::fetching`] then fetches the block, and repeats the read.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use proto::{QueueId, QueueOffset, Timestamp, Topic};
use tokio::runtime::Handle;

use super::log::View;
use crate::machine::queues::EntryKey;
use crate::machine::{QueueEntry, State};
use crate::monitoring::tier::Activity;
use crate::replica::error::{Error, store};
use crate::tier::{Block, Tier, TierError};

/// Maximum wait of a request for one block. The fetch goes on, for the next request.
const FETCH_TIMEOUT: Duration = Duration::from_secs(4);
/// Margin that lets the error arrive before the caller's deadline.
const RESPONSE_MARGIN: Duration = Duration::from_millis(200);

/// Up to `most` entries from `from` on. They end early at a block that is not cached.
pub(crate) fn scan_queue(
    state: &State,
    tier: Option<&Arc<Tier>>,
    topic: &Topic,
    queue: QueueId,
    mut from: QueueOffset,
    most: usize,
) -> Result<Vec<QueueEntry>, Error> {
    let mut cold = Vec::new();
    while cold.len() < most
        && let Some(key) = state.offloaded(topic, queue, from)
    {
        let Some(block) = tier.and_then(|tier| tier.cached(key)) else {
            return if cold.is_empty() { Err(Error::NotCached(key)) } else { Ok(cold) };
        };
        let messages = block.from(from);
        cold.extend(messages.iter().take(most - cold.len()).map(|(entry, _)| *entry));
        from.0 += messages.len() as u64;
    }
    let local = state.scan(topic, queue, from, most - cold.len()).map_err(|error| store(&error))?;
    Ok(if cold.is_empty() { local } else { [cold, local].concat() })
}

async fn bounded<T>(
    tier: &Tier,
    deadline: Instant,
    read: impl Future<Output = Result<T, TierError>>,
) -> Result<T, Error> {
    let left = deadline.saturating_duration_since(Instant::now() + RESPONSE_MARGIN);
    let result = tokio::time::timeout(left.min(FETCH_TIMEOUT), read).await;
    Ok(result.ok().filter(|_| !left.is_zero()).ok_or_else(|| tier.read_timed_out())??)
}

impl View {
    pub(crate) fn require_tier(&self) -> Result<&Arc<Tier>, TierError> {
        self.tier.as_ref().ok_or_else(TierError::not_configured)
    }

    /// The time that a topic has set in place of `tier.local_time`.
    pub(crate) fn own_local_time_ms(&self, topic: &Topic) -> Option<u64> {
        self.read(|state| state.catalog.options_of_topic(topic)?.local_time_ms)
    }

    /// How long a topic's messages stay on the replicas; `u64::MAX` if they never leave.
    pub(crate) fn local_time_ms(&self, topic: &Topic) -> u64 {
        let tier = self.tier.as_ref().filter(|_| !proto::queues::is_internal(topic));
        tier.map_or(u64::MAX, |tier| self.own_local_time_ms(topic).unwrap_or(tier.local_time_ms()))
    }

    /// Whether new messages of a topic with this retention time are uploaded; `None` is unlimited.
    pub(crate) fn uploads(&self, topic: &Topic, retention_ms: Option<u64>) -> bool {
        retention_ms.unwrap_or(u64::MAX) > self.local_time_ms(topic)
    }

    /// Whether a shortage of space offloads the topic's messages instead of evicting them.
    pub(crate) fn is_tiered(&self, topic: &Topic, retention_ms: Option<u64>) -> bool {
        self.uploads(topic, retention_ms)
            || self.read(|state| {
                state.tiered_topic(topic).is_some_and(|tiered| !tiered.live().is_empty())
            })
    }

    /// Whether objects are recorded that this replica's settings do not reach.
    pub fn lacks_objects(&self) -> bool {
        match &self.tier {
            Some(tier) => tier.denies_objects() && !tier.is_recorded_url(),
            None => self.read(|state| state.tier.live_objects() > 0),
        }
    }

    /// Why this replica could not use the store as the leader; empty if it could.
    pub fn tier_problem(&self) -> String {
        let Some(tier) = &self.tier else {
            let problem = self.lacks_objects().then(|| TierError::not_configured().to_string());
            return problem.unwrap_or_default();
        };
        let status = tier.metrics.status();
        let problem = [Activity::Check, Activity::Probe]
            .iter()
            .find_map(|activity| status.problems.get(activity));
        problem.cloned().unwrap_or_default()
    }

    /// See [`Tier::is_failing`].
    pub(crate) fn is_failing(&self, key: EntryKey) -> bool {
        self.tier.as_ref().is_some_and(|tier| tier.is_failing(key))
    }

    /// Brings the block of an offloaded message into the cache, where it stays while it is held.
    pub(crate) fn fetch(
        &self,
        key: EntryKey,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Option<Arc<Block>>, Error>> {
        async move {
            let tier = self.require_tier()?;
            bounded(tier, deadline, tier.fetch(key)).await
        }
        .boxed()
    }

    /// Runs `read`, which needs only a few blocks, until it finds them in the cache.
    pub(crate) async fn fetching<T>(
        &self,
        deadline: Instant,
        mut read: impl FnMut() -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut held = Vec::new();
        loop {
            let key = match read() {
                Err(Error::NotCached(key)) => key,
                result => return result,
            };
            held.extend(self.fetch(key, deadline).await?);
        }
    }

    /// [`Self::fetching`] on a blocking thread.
    pub(crate) fn fetching_blocking<T>(
        &self,
        mut read: impl FnMut() -> Result<T, Error>,
    ) -> Result<T, Error> {
        match read() {
            Err(Error::NotCached(_)) => {
                Handle::current().block_on(self.fetching(Instant::now() + FETCH_TIMEOUT, read))
            }
            result => result,
        }
    }

    /// See [`Tier::read_ahead`].
    pub(crate) fn read_ahead(&self, topic: &Topic, queue: QueueId, offset: QueueOffset) {
        if let Some(tier) = &self.tier
            && let Some(key) = self.read(|state| state.offloaded(topic, queue, offset))
        {
            tier.read_ahead(key);
        }
    }

    /// The cached block of a message; `None` unless that is offloaded.
    pub(crate) fn cached_block(
        &self,
        topic: &Topic,
        queue: QueueId,
        offset: QueueOffset,
    ) -> Result<Option<Arc<Block>>, Error> {
        let key = self.read(|state| state.offloaded(topic, queue, offset));
        key.map(|key| self.require_tier()?.cached(key).ok_or(Error::NotCached(key))).transpose()
    }

    /// An offloaded message; `None` if it is lost or no longer retained. `block` is tried first, and
    /// becomes the message's.
    pub(in crate::replica) fn read_offloaded(
        &self,
        topic: &Topic,
        queue: QueueId,
        offset: QueueOffset,
        block: &mut Option<Arc<Block>>,
    ) -> Result<Option<Bytes>, Error> {
        if block.as_ref().is_none_or(|block| block.queue != queue || block.from(offset).is_empty())
        {
            *block = self.cached_block(topic, queue, offset)?;
        }
        Ok(block
            .as_ref()
            .map(|block| block.from(offset)[0].1.clone())
            .filter(|bytes| !bytes.is_empty()))
    }

    /// Up to `most` entries at the end of a range, from at most one block; none if they have expired.
    pub(crate) fn last_entries(
        &self,
        topic: &Topic,
        queue: QueueId,
        range: &Range<QueueOffset>,
        most: u64,
    ) -> Result<Vec<QueueEntry>, Error> {
        let state = self.state.read();
        let known = state
            .topic(topic)
            .and_then(|topic| Some((topic.offsets(queue)?, topic.local_start(queue))));
        let Some((held, local)) = known.filter(|_| !range.is_empty()) else {
            return Ok(Vec::new());
        };
        let first = match state.offloaded(topic, queue, QueueOffset(range.end.0 - 1)) {
            Some(key) => {
                self.require_tier()?.cached(key).ok_or(Error::NotCached(key))?.messages[0].0.offset
            }
            None => local,
        };
        let from = first
            .max(held.start)
            .max(range.start)
            .max(QueueOffset(range.end.0.saturating_sub(most)));
        let count = usize::try_from(range.end.0.saturating_sub(from.0)).expect("at most `most`");
        scan_queue(&state, self.tier.as_ref(), topic, queue, from, count)
    }

    /// [`Self::seek`] on a blocking thread.
    pub(crate) fn seek_blocking(
        &self,
        topic: &Topic,
        queue: QueueId,
        time: Timestamp,
    ) -> Result<QueueOffset, Error> {
        Handle::current().block_on(self.seek(topic, queue, time, Instant::now() + FETCH_TIMEOUT))
    }

    /// The first offset that entered the queue at or after `time`, or the end if there is none.
    pub(crate) async fn seek(
        &self,
        topic: &Topic,
        queue: QueueId,
        time: Timestamp,
        deadline: Instant,
    ) -> Result<QueueOffset, Error> {
        // The log first, so that a message that is offloaded meanwhile is seen in either.
        let local = self.local_offset_at(topic, queue, time)?;
        let object = self.read(|state| {
            let Some((id, known)) = state.catalog.topics.find(topic) else { return Ok(None) };
            let cold = state.tier.cold(id);
            let start = known.offsets(queue).unwrap_or_default().start;
            let number =
                state.tier.partition_point(id, cold.clone(), |record| record.last_time < time.0)?;
            let is_cold = cold.contains(&number) && known.is_offloaded(queue, start);
            is_cold.then(|| state.tier.object(id, number).map(|object| (object, start))).transpose()
        });
        let Some((object, start)) = object.map_err(|error| store(&error))? else {
            return Ok(local);
        };
        let tier = self.require_tier()?;
        Ok(bounded(tier, deadline, tier.offset_at(&object, queue, time)).boxed().await?.max(start))
    }
}
