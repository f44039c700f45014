//! Reads the backlogs of a consumer group, which may span a million queues.
//!
//! No entry is applied while the state is locked, so every walk here locks it for one page at a time.

use std::ops::Range;

use proto::{ConsumerGroup, QueueId, Topic, remoting, v2};

use super::log::View;
use crate::machine::{Backlog, State, TopicState};
use crate::replica::error::{Error, store};
use crate::store::TopicId;

/// Queues or lite topics per lock of the state.
const PAGE: u32 = 256;

/// Reads the backlog of one queue, if that exists.
type ReadQueue<'a> = &'a dyn Fn(&State, &Topic, QueueId) -> Result<Option<Backlog>, Error>;

/// A topic, and the number of its queues that are listed.
struct Listed {
    topic: Topic,
    queues: u32,
}

impl Listed {
    fn all_of(topic: &TopicState) -> Self {
        Self { topic: topic.name().clone(), queues: topic.readable() }
    }

    fn pages(&self) -> impl Iterator<Item = Range<u32>> {
        let firsts = (0..self.queues).step_by(PAGE as usize);
        firsts.map(|first| first..self.queues.min(first + PAGE))
    }
}

impl View {
    /// A group's backlog in one topic, or in all that it has consumed. For the parent topic that it
    /// is bound to: queue 0, then the subscribed lite topics with lag.
    pub(crate) fn backlogs(
        &self,
        group: &ConsumerGroup,
        only: Option<&Topic>,
    ) -> Result<Vec<(Topic, Backlog)>, Error> {
        let now = self.now();
        self.read_queues(group, only, &|state, topic, queue| {
            state.backlog(group, topic, queue, now).map_err(|error| store(&error))
        })
    }

    /// [`Self::backlogs`] of all topics without `last_consumed`, which costs a read of the store.
    pub(crate) fn backlog_counts(
        &self,
        group: &ConsumerGroup,
    ) -> Result<Vec<(Topic, Backlog)>, Error> {
        let now = self.now();
        self.read_queues(group, None, &|state, topic, queue| {
            Ok(state.backlog_counts(group, topic, queue, now))
        })
    }

    /// The lags of [`Self::backlogs`]. A topic can have several rows.
    pub(crate) fn lags(&self, group: &ConsumerGroup) -> Result<Vec<(Topic, u64)>, Error> {
        if self.read(|state| state.bound_topic(group).is_some()) {
            let backlogs = self.backlog_counts(group)?.into_iter();
            return Ok(backlogs.map(|(topic, backlog)| (topic, backlog.lag())).collect());
        }

        let mut lags = Vec::new();
        for listed in self.consumed_topics(group) {
            for page in listed.pages() {
                let lag = self.read(|state| state.lag_in(group, &listed.topic, page));
                lags.push((listed.topic.clone(), lag));
            }
        }
        Ok(lags)
    }

    fn consumed_topics(&self, group: &ConsumerGroup) -> Vec<Listed> {
        // Later topics are left out, so one that is created again meanwhile is not listed twice.
        let end = self.read(|state| state.catalog.topics.next_id());
        let next_from = |from| {
            let state = self.state.read();
            let (id, topic) = state.next_subscribed_topic(group, from)?;
            (id < end).then(|| (id, Listed::all_of(topic)))
        };

        let mut topics = Vec::new();
        let mut from = TopicId(0);
        while let Some((id, listed)) = next_from(from) {
            topics.push(listed);
            from = TopicId(id.0 + 1);
        }

        // Retries count as the group's backlog even before it has pulled any.
        let retries = remoting::retry_topic(group);
        let has_retries = self.read(|state| state.lag_in(group, &retries, 0..1)) > 0;
        if has_retries && topics.iter().all(|listed| listed.topic != retries) {
            topics.push(Listed { topic: retries, queues: 1 });
        }
        topics
    }

    fn read_queues(
        &self,
        group: &ConsumerGroup,
        only: Option<&Topic>,
        read: ReadQueue<'_>,
    ) -> Result<Vec<(Topic, Backlog)>, Error> {
        let mut topics = match only {
            Some(topic) => {
                self.read(|state| Vec::from_iter(state.topic(topic).map(Listed::all_of)))
            }
            None => self.consumed_topics(group),
        };

        // The parent comes last, directly before its lite topics.
        let parent = self.read(|state| state.bound_topic(group).cloned());
        let parent = parent.filter(|parent| only.is_none_or(|only| only == parent));
        if let Some(parent) = &parent {
            let queues = self.read(|state| queues_of_parent(state, parent));
            topics.retain(|listed| listed.topic != *parent);
            topics.push(Listed { topic: parent.clone(), queues });
        }

        // Allocated at once, so that it does not grow under the lock.
        let mut rows = Vec::with_capacity(topics.iter().map(|listed| listed.queues as usize).sum());
        for listed in &topics {
            for page in listed.pages() {
                let state = self.state.read();
                for queue in page.map(QueueId) {
                    let backlog = read(&state, &listed.topic, queue)?;
                    rows.extend(backlog.map(|backlog| (listed.topic.clone(), backlog)));
                }
            }
        }

        if let Some(parent) = &parent {
            self.read_lite_topics(group, parent, read, &mut rows)?;
        }
        Ok(rows)
    }

    /// Appends a row for each subscribed lite topic in which the consumer group has lag.
    fn read_lite_topics(
        &self,
        group: &ConsumerGroup,
        parent: &Topic,
        read: ReadQueue<'_>,
        rows: &mut Vec<(Topic, Backlog)>,
    ) -> Result<(), Error> {
        let mut after = None;
        loop {
            let state = self.state.read();
            let names = state.subscribed_after(group, after.as_ref(), PAGE as usize);
            let Some(&last) = names.last() else { return Ok(()) };

            for queue in names.iter().filter_map(|name| state.lite_queue(parent, name)) {
                let progress = state.progress(group, parent, queue);
                if progress.is_some_and(|progress| progress.lag() > 0) {
                    let backlog = read(&state, parent, queue)?;
                    rows.extend(backlog.map(|backlog| (parent.clone(), backlog)));
                }
            }
            after = Some(last.clone());
        }
    }
}

/// A parent of lite topics has one row for all of them.
fn queues_of_parent(state: &State, parent: &Topic) -> u32 {
    match state.topic(parent) {
        Some(topic) if !topic.config().accepts.contains(&v2::MessageType::Lite) => topic.readable(),
        Some(_) | None => 1,
    }
}
