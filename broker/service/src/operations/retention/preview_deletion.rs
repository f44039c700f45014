//! Counts the messages that a deletion or a lower limit concerns, in all their forms.
//!
//! `apply` goes ahead on a count of 0, so a message in doubt is counted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use gateway_core::run_blocking;
use proto::admin::error::Fate;
use proto::admin::message_count::Kind;
use proto::admin::{
    self, MessageCount, PreviewDeletionRequest, PreviewDeletionResponse, PreviewRetentionRequest,
};
use proto::remoting::retry_topic;
use proto::{ConsumerGroup, Queue, QueueId, QueueOffset, Topic};

use super::RetentionOps;
use super::expire::QUEUES_AT_A_TIME;
use super::preview::{Cutoffs, PREVIEWS, SizeCut, deleted_below, queues_of};
use super::protection::Protection;
use super::rules::{Rules, retention_time};
use crate::machine::dead_letters::commands::DEAD_LETTER_QUEUE;
use crate::machine::{State, dead_letter_topic};
use crate::replica::{Error, error};
use crate::store;

/// A lower retention time must leave consumers this long after its grace period.
const TIME_TO_READ: Duration = Duration::from_hours(1);
/// Dead letters of each consumer group that are read to learn their topic.
const MAX_DEAD_LETTERS_READ: usize = 1024;

impl RetentionOps {
    pub(crate) async fn preview_deletion(
        self: &Arc<Self>,
        request: PreviewDeletionRequest,
        deadline: Instant,
    ) -> Result<PreviewDeletionResponse, Error> {
        if !request.group.is_empty() && (!request.topic.is_empty() || request.limits.is_some()) {
            return Err(Error::BadSetting { field: "group", why: "excludes a topic and limits" });
        }
        if !request.skip_queues {
            self.clients.await_announcements().await?;
        }

        self.count_deletion(request, deadline).await
    }

    /// The same at once, so it may miss broadcasting consumers after a change of leader.
    pub(crate) async fn count_deletion(
        self: &Arc<Self>,
        request: PreviewDeletionRequest,
        deadline: Instant,
    ) -> Result<PreviewDeletionResponse, Error> {
        self.replica.catch_up(deadline).await?;

        let ops = Arc::clone(self);
        let turn = PREVIEWS.acquire().await;
        run_blocking(move || {
            let _turn = turn;
            let skip_queues = request.skip_queues;
            let mut counter = Counter { ops: &ops, deadline, skip_queues, counts: Vec::new() };

            let counted = match &request.limits {
                Some(limits) => counter.lower_limits(&request.topic.parse()?, limits),
                None if request.group.is_empty() => counter.topic(&request.topic.parse()?),
                None => counter.consumer_group(&request.group.parse()?),
            };
            counted.map_err(|failure| error::store(&failure))?;
            Ok(counter.into_response())
        })
        .await
    }
}

struct Counter<'a> {
    ops: &'a RetentionOps,
    deadline: Instant,
    skip_queues: bool,
    counts: Vec<MessageCount>,
}

/// The messages that a topic's queues would lose.
#[derive(Default)]
struct Queued {
    all: u64,
    without_reader: u64,
    unread: BTreeMap<ConsumerGroup, u64>,
}

impl Counter<'_> {
    fn topic(&mut self, topic: &Topic) -> Result<(), store::Error> {
        let view = &self.ops.view;

        // The counts follow a message's way, so that one that moves on meanwhile is not missed.
        self.add_waiting(topic);
        self.add_queued(topic, self.all_queued(topic)?);

        // The messages of a retry topic are the retries, and were counted above.
        let readers = view.read(|state| state.readers_of(topic));
        for group in readers.into_iter().filter(|group| retry_topic(group) != *topic) {
            let retries = view.read(|state| state.pending_retries(&group));
            self.add(Kind::Retries, None, group.as_str(), retries);
            let dead_letters = self.dead_letters_from(topic, &group);
            self.add(Kind::DeadLetters, Some(topic), group.as_str(), dead_letters);
        }

        let copies = view.read(|state| state.copies_of(topic));
        self.add(Kind::Copies, Some(topic), "", copies.references);
        let objects =
            view.read(|state| state.tiered_topic(topic).map(|tier| tier.next - tier.forgotten));
        self.add(Kind::Objects, Some(topic), "", objects.unwrap_or(0));
        Ok(())
    }

    fn consumer_group(&mut self, group: &ConsumerGroup) -> Result<(), store::Error> {
        let view = &self.ops.view;
        let mut topics = view.read(|state| state.topics_read_by(group));
        topics.remove(&retry_topic(group));
        for topic in &topics {
            self.add_waiting(topic);
            let unread = self.all_queued(topic)?.unread.remove(group).unwrap_or(0);
            self.add(Kind::Unread, Some(topic), group.as_str(), unread);
        }

        let retries = view.read(|state| state.pending_retries(group));
        self.add(Kind::Retries, None, group.as_str(), retries);
        let dead_letters = view.read(|state| state.pending_dead_letters(&dead_letter_topic(group)));
        self.add(Kind::DeadLetters, None, group.as_str(), dead_letters);
        Ok(())
    }

    fn lower_limits(
        &mut self,
        topic: &Topic,
        limits: &PreviewRetentionRequest,
    ) -> Result<(), store::Error> {
        let view = &self.ops.view;
        let cutoffs = lowered_cutoffs(self.ops, topic, limits);
        let expires_all = self.ops.will_expire_all_unread();
        let protection = view.read(|state| Protection::configured(state, topic, expires_all));
        let by_size = view.read(|state| SizeCut::of(state, topic, cutoffs.bytes, &protection))?;

        // A file asks for the default time by omission, which is no decision to give up a message.
        let falls_to_default = limits.ms == Some(0) && cutoffs.age.is_some();
        let is_estimate = matches!(by_size, SizeCut::Share { .. });
        let queued = self.queued(topic, |state, queue| {
            if falls_to_default || is_estimate {
                Ok(Some(protection.expiry_end(state, topic, queue)))
            } else {
                deleted_below(state, topic, queue, &cutoffs, &by_size, &protection)
            }
        })?;
        self.add_queued(topic, queued);

        // These limits may delete a message soon after it enters its queue, unless it is awaited.
        if view.read(|state| protection.keeps_new_messages(state, topic)) {
            return Ok(());
        }
        let is_short = cutoffs.age.is_some_and(|age| age.keep_since >= view.now());
        let is_over_size = !matches!(by_size, SizeCut::Nothing);
        if falls_to_default || is_short || is_over_size {
            self.add_waiting(topic);
        } else if let Some(age) = cutoffs.age.filter(|_| protection.expires_unread) {
            let parked = view.read(|state| state.parked_messages(topic, age.keep_since));
            self.add(Kind::Half, Some(topic), "", parked);
        }
        Ok(())
    }

    fn all_queued(&self, topic: &Topic) -> Result<Queued, store::Error> {
        self.queued(topic, |_, _| Ok(Some(QueueOffset(u64::MAX))))
    }

    /// Counts the messages below the end that `end_of` gives for each queue.
    fn queued(
        &self,
        topic: &Topic,
        end_of: impl Fn(&State, QueueId) -> Result<Option<QueueOffset>, store::Error>,
    ) -> Result<Queued, store::Error> {
        let view = &self.ops.view;
        let mut total = Queued::default();
        if self.skip_queues {
            return Ok(total);
        }

        let queues = view.read(|state| queues_of(state, topic));
        for chunk in queues.chunks(QUEUES_AT_A_TIME as usize).take_while(|_| self.has_time()) {
            let mut ends = Vec::new();
            for &queue in chunk {
                if let Some(end) = view.read(|state| end_of(state, queue))? {
                    total.all += view.read(|state| state.held_below(topic, queue, end));
                    ends.push((queue, end));
                }
            }

            view.read(|state| {
                total.without_reader += state.without_reader(topic, &ends);
                for (group, count) in state.unread_below(topic, &ends) {
                    *total.unread.entry(group).or_default() += count;
                }
            });
        }
        Ok(total)
    }

    fn dead_letters_from(&self, topic: &Topic, group: &ConsumerGroup) -> u64 {
        let queue = Queue { topic: dead_letter_topic(group), id: DEAD_LETTER_QUEUE };
        let mut count = 0;
        let offsets = self.ops.view.read(|state| {
            count = state.pending_dead_letters(&queue.topic);
            state.first_pending_dead_letters(&queue.topic, QueueOffset(0), MAX_DEAD_LETTERS_READ)
        });

        for offset in offsets.into_iter().take_while(|_| self.has_time()) {
            if self.ops.messages.first_topic(&queue, offset).is_some_and(|origin| origin != *topic)
            {
                count = count.saturating_sub(1);
            }
        }
        count
    }

    fn add_queued(&mut self, topic: &Topic, queued: Queued) {
        self.add(Kind::Unread, Some(topic), "", queued.without_reader);
        for (group, count) in queued.unread {
            self.add(Kind::Unread, Some(topic), group.as_str(), count);
        }

        if queued.all > 0 {
            for group in broadcasting_groups(self.ops, topic) {
                self.add(Kind::Broadcast, Some(topic), &group, queued.all);
            }
        }
    }

    /// Adds the messages that have not entered a queue yet.
    fn add_waiting(&mut self, topic: &Topic) {
        let view = &self.ops.view;
        self.add(Kind::Delayed, Some(topic), "", view.timers_pending_of(topic));
        self.add(Kind::Half, Some(topic), "", view.read(|state| state.half_messages(topic)));
    }

    fn add(&mut self, kind: Kind, topic: Option<&Topic>, group: &str, count: u64) {
        if count > 0 {
            let item = MessageCount {
                kind: kind.into(),
                topic: topic.map(Topic::to_string).unwrap_or_default(),
                group: group.into(),
                count,
            };
            self.counts.push(item);
        }
    }

    fn has_time(&self) -> bool {
        Instant::now() < self.deadline
    }

    fn into_response(self) -> PreviewDeletionResponse {
        let mut response = PreviewDeletionResponse::default();
        if self.has_time() {
            response.counts = self.counts;
        } else {
            let message = "counting timed out".to_owned();
            response.error =
                Some(admin::Error { fate: Fate::NotDone.into(), message, ..Default::default() });
        }
        response
    }
}

/// Leaves out a limit that is raised, because that can only save messages.
fn lowered_cutoffs(ops: &RetentionOps, topic: &Topic, new: &PreviewRetentionRequest) -> Cutoffs {
    let Some(old) = ops.view.read(|state| Some(state.topic(topic)?.retention())) else {
        return Cutoffs::default();
    };
    let old_idle = ops.view.read(|state| state.catalog.topic_attributes(topic).expiration_s);

    // The new time may be a default that is itself still in its grace period.
    let settings = ops.replica.retention_with(&ops.view.live_settings());
    let new_time = |ms| retention_time(&settings, topic, ms).unwrap_or(0);
    let old_time = retention_time(&ops.replica.tunables().retention, topic, old.ms).unwrap_or(0);
    let ms = new.ms.filter(|ms| is_lower(new_time(*ms), old_time));
    let idle = new.lite_expiration_s.map(u64::from).filter(|idle| is_lower(*idle, old_idle.into()));

    let now = ops.view.now().plus(ops.retention_grace()).plus(TIME_TO_READ);
    let rules = Rules { settings, now };
    Cutoffs {
        age: ms.and_then(|ms| rules.bounds(topic, ms)),
        idle_before: idle.map(|seconds| now.minus(Duration::from_secs(seconds))),
        bytes: new.bytes.filter(|bytes| is_lower(*bytes, old.bytes)).unwrap_or(0),
        is_eviction: false,
    }
}

/// A limit of 0 is unlimited.
fn is_lower(new: u64, old: u64) -> bool {
    new > 0 && (old == 0 || new < old)
}

/// The connected consumer groups that keep their own offsets in a topic.
fn broadcasting_groups(ops: &RetentionOps, topic: &Topic) -> BTreeSet<String> {
    let members = ops.clients.classic.broadcasters(topic);
    members.iter().map(|member| member.consumer().group.clone()).collect()
}
