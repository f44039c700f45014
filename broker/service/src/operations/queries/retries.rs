//! Finds the retries and dead letters of a message that consumer groups have moved past.

use std::sync::Arc;
use std::time::{Duration, Instant};

use gateway_core::run_blocking;
use proto::admin::RetryTrack;
use proto::admin::retry_track::State;
use proto::{ConsumerGroup, Queue, QueueOffset, Timestamp, Topic, remoting};
use raft::LogOffset;
use tokio::time::timeout_at;

use super::{QueryOps, consumed_at::SEARCHES};
use crate::machine::{
    Consumption, DEAD_LETTER_QUEUE as QUEUE, QueueEntry, TimerId, dead_letter_topic,
};
use crate::replica::error::store;
use crate::replica::{Error, View};

/// Time limit of the search in all consumer groups, including the wait for other searches.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(4);
/// Entries or timers that are read at a time.
const STEP: usize = 1024;

impl QueryOps {
    /// Linearizable. Leaves out the consumer groups that have neither a retry nor a dead letter.
    pub(crate) async fn track_retries(
        self: &Arc<Self>,
        queue: Queue,
        offset: QueueOffset,
        deadline: Instant,
    ) -> Result<Vec<RetryTrack>, Error> {
        self.replica.catch_up(deadline).await?;
        let read = || self.view.queue_entry(&queue.topic, queue.id, offset);
        let Some(entry) = self.view.fetching(deadline, read).await? else {
            return Ok(Vec::new());
        };
        let message =
            self.view.fetching(deadline, || self.messages.classic_message(&queue, offset)).await?;
        let id = message.system_properties.unwrap_or_default().message_id;
        let view = self.view.clone();
        let until = Instant::now() + SEARCH_TIMEOUT;
        let turn = timeout_at(until.into(), SEARCHES.acquire()).await;
        run_blocking(move || {
            let _turn = turn;
            let mut groups = view.consumptions(&queue.topic, queue.id, offset);
            groups.retain(|(_, state)| *state == Consumption::Consumed);
            let mut tracks = Vec::new();
            for ((group, _), left) in groups.iter().zip((1..=groups.len()).rev()) {
                // Equal shares, so that one large dead-letter queue does not use up the time.
                let now = Instant::now();
                let until = now + until.saturating_duration_since(now).div_f64(left as f64);
                let mut search = Search { view: &view, entry, id: &id, until, timed_out: false };
                tracks.extend(search.track(group)?);
            }
            Ok(tracks)
        })
        .await
    }
}

struct Search<'a> {
    view: &'a View,
    entry: QueueEntry,
    id: &'a str,
    until: Instant,
    timed_out: bool,
}

impl Search<'_> {
    /// Looks in the order in which a message moves: timer, retry queue, dead-letter queue.
    fn track(&mut self, group: &ConsumerGroup) -> Result<Option<RetryTrack>, Error> {
        let retries = remoting::retry_topic(group);
        let letters = dead_letter_topic(group);
        let committed = self.view.committed_offset(group, &retries, QUEUE).unwrap_or_default();
        let due = self.timer(&retries)?;
        let retry = self.latest_in(&retries, committed)?;
        let is_pending = |entry: &QueueEntry| {
            self.view.read(|state| state.is_for(group, &retries, QUEUE, entry.offset))
        };
        let retry = retry.filter(is_pending).map(|entry| entry.visible);
        let mut track = RetryTrack { group: group.to_string(), ..Default::default() };
        if let Some(letter) = self.latest_in(&letters, QueueOffset(0))? {
            let status =
                self.view.read(|state| state.dead_letter_status(&letters, QUEUE, letter.offset));
            let (attempts, resent) = status.map_err(|error| store(&error))?.unwrap_or_default();
            track.set_state(if resent { State::Resent } else { State::DeadLettered });
            track.time_ms = letter.visible.0;
            track.attempts = attempts;
            track.dead_letter_offset = letter.offset.0;
        } else if let Some(time) = due.or(retry) {
            track.set_state(State::Retrying);
            track.time_ms = time.0;
        } else if !self.timed_out {
            return Ok(None);
        }
        Ok(Some(track))
    }

    fn has_time(&mut self) -> bool {
        self.timed_out = Instant::now() >= self.until;
        !self.timed_out
    }

    /// A copy that a client sent back, or a relocated message, has another position.
    fn is_same(&mut self, position: LogOffset, len: u32) -> bool {
        position == self.entry.position
            || (self.has_time()
                && self
                    .view
                    .inspect(position, len, |message| message.message_id() == self.id.as_bytes())
                    .unwrap_or(false))
    }

    /// When the message's pending retry is due.
    fn timer(&mut self, retries: &Topic) -> Result<Option<Timestamp>, Error> {
        let mut left = self.view.timers_pending_of(retries);
        let mut next = Some(TimerId { due: Timestamp(0), number: 0 });
        while let Some(from) = next.filter(|_| left > 0 && self.has_time()) {
            let (_, page) = self.view.list_timers(retries, from, STEP, STEP)?;
            for listed in &page.timers {
                if listed.sent >= self.entry.visible && self.is_same(listed.position, listed.len) {
                    return Ok(Some(listed.timer.due));
                }
            }
            left = left.saturating_sub(page.timers.len() as u64);
            next = page.next;
        }
        Ok(None)
    }

    /// The message's latest entry in a retry or dead-letter queue, from an offset on.
    fn latest_in(&mut self, topic: &Topic, from: QueueOffset) -> Result<Option<QueueEntry>, Error> {
        let Ok(held) = self.view.queue_range(topic, QUEUE) else { return Ok(None) };
        let mut from = from.max(self.view.local_offset_at(topic, QUEUE, self.entry.visible)?);
        let mut latest = None;
        while from < held.end && self.has_time() {
            let (held, entries) = self.view.queue_entries(topic, QUEUE, from, STEP)?;
            from = entries.last().map_or(held.start.max(from.next()), |entry| entry.offset.next());
            for entry in entries {
                if entry.tag_hash == self.entry.tag_hash && self.is_same(entry.position, entry.len)
                {
                    latest = Some(entry);
                }
            }
        }
        Ok(latest)
    }
}
