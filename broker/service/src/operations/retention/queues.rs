//! Reads all queues of a topic without holding up the state machine, and surveys what they hold.

use std::collections::BTreeMap;
use std::ops::Range;

use proto::lite::is_lite;
use proto::{QueueId, QueueOffset, Timestamp, Topic};

use super::expire::QUEUES_AT_A_TIME;
use super::limits::TopicLimits;
use crate::machine::State;
use crate::replica::{Error, View, error};
use crate::store;

/// Visits the queues and lite topics that have messages, each with their offsets.
pub(super) async fn visit(
    view: &View,
    topic: &Topic,
    read: impl FnMut(&State, QueueId, Range<QueueOffset>) -> Result<(), store::Error>,
) -> Result<(), Error> {
    visit_while(view, topic, |_| true, read).await
}

/// Like [`visit`], without the lite topics.
pub(super) async fn visit_regular(
    view: &View,
    topic: &Topic,
    read: impl FnMut(&State, QueueId, Range<QueueOffset>) -> Result<(), store::Error>,
) -> Result<(), Error> {
    visit_while(view, topic, |queue| !is_lite(*queue), read).await
}

async fn visit_while(
    view: &View,
    topic: &Topic,
    is_wanted: fn(&QueueId) -> bool,
    mut read: impl FnMut(&State, QueueId, Range<QueueOffset>) -> Result<(), store::Error>,
) -> Result<(), Error> {
    // A read locks the state, so it covers one page of queues at a time.
    let mut next_page = Some(QueueId(0));
    while let Some(first) = next_page {
        let page = view.read(|state| {
            let Some(known) = state.topic(topic) else { return Ok(None) };
            let mut queues = known.queues_from(first).take_while(is_wanted);
            for queue in queues.by_ref().take(QUEUES_AT_A_TIME as usize) {
                if let Some(held) = known.offsets(queue).filter(|held| !held.is_empty()) {
                    read(state, queue, held)?;
                }
            }
            Ok(queues.next())
        });

        next_page = page.map_err(|failure| error::store(&failure))?;
        tokio::task::consume_budget().await;
    }
    Ok(())
}

/// The first message of each queue of a topic, which is read again only when it has changed.
#[derive(Debug, Default)]
pub(super) struct Heads(Vec<Option<(QueueOffset, Timestamp)>>);

impl Heads {
    /// When a message entered its queue; `None` if the queue does not hold it.
    pub(super) fn time_of(
        &mut self,
        state: &State,
        topic: &Topic,
        queue: QueueId,
        offset: QueueOffset,
    ) -> Result<Option<Timestamp>, store::Error> {
        let Some(known) = state.topic(topic) else { return Ok(None) };
        if known.offsets(queue).is_none_or(|held| held.is_empty() || held.start != offset) {
            return state.entry_time(topic, queue, offset);
        }
        if is_lite(queue) {
            return Ok(known.lite().get(queue).map(|lite| lite.first));
        }

        let index = queue.0 as usize;
        self.0.resize(self.0.len().max(index + 1), None);
        let head = &mut self.0[index];
        if head.is_none_or(|(cached, _)| cached != offset) {
            *head = state.entry_time(topic, queue, offset)?.map(|time| (offset, time));
        }
        Ok(head.map(|(_, time)| time))
    }
}

/// What a limit can and cannot take from a topic.
#[derive(Debug, Default)]
pub(super) struct Survey {
    /// The end of the evictable messages, in each queue that has any.
    pub(super) evictable: BTreeMap<QueueId, QueueOffset>,
    /// When the oldest message that eviction or an offload can take from the log entered its queue.
    pub(super) oldest_removable: Option<Timestamp>,
    /// The messages in queues that must stay.
    pub(super) unread: u64,
    /// Delayed and half messages.
    pub(super) pending: u64,
    /// All messages, in queues or not.
    messages: u64,
}

impl Survey {
    pub(super) async fn of(
        view: &View,
        limits: &TopicLimits,
        heads: &mut Heads,
    ) -> Result<Self, Error> {
        let topic = &limits.topic;
        let is_tiered = limits.is_tiered(view);
        let pending = view.timers_pending_of(topic) + view.read(|state| state.half_messages(topic));
        let mut survey = Self { pending, messages: pending, ..Self::default() };

        visit(view, topic, |state, queue, held| {
            let end = limits.protection.eviction_end(state, topic, queue)?;
            let end = end.clamp(held.start, held.end);
            survey.messages += held.end.0 - held.start.0;
            survey.unread += held.end.0 - end.0;
            if held.start < end {
                survey.evictable.insert(queue, end);
            }

            // An offload takes a message whether or not it is consumed.
            let first = state.topic(topic).map_or(held.start, |known| known.local_start(queue));
            let first = first.max(held.start);
            let removable_end = if is_tiered && !is_lite(queue) { held.end } else { end };
            if first < removable_end {
                let time = heads.time_of(state, topic, queue, first)?;
                survey.oldest_removable = survey.oldest_removable.into_iter().chain(time).min();
            }
            Ok(())
        })
        .await?;

        Ok(survey)
    }

    /// The part of the topic's `bytes` that must stay, if all its messages have the same size.
    pub(super) fn backlog_of(&self, bytes: u64) -> u64 {
        share(bytes, self.unread + self.pending, self.messages)
    }
}

/// `bytes * part / whole`.
pub(super) fn share(bytes: u64, part: u64, whole: u64) -> u64 {
    let exact = (u128::from(bytes) * u128::from(part)).checked_div(whole.into()).unwrap_or(0);
    u64::try_from(exact).unwrap_or(u64::MAX)
}
