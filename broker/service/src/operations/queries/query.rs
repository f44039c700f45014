//! Message queries by id, key, time or offset, and the tracking of a message's consumption.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use gateway_core::run_blocking;
use proto::ErrorChain;
use proto::encoded_message::borrowed::BorrowedMessage;
use proto::{ConsumerGroup, Filter, QueueId, QueueOffset, Timestamp, Topic, lite::is_lite, v2};
use tokio::time::timeout_at;

use super::QueryOps;
use super::consumed_at::{SEARCHES, SearchTarget, first_consumed_at};
use crate::machine::{self, Backlog, Consumption, QueueEntry};
use crate::operations::messages::{Interests, WantedBy, id_hash};
use crate::replica::{Error, ReadConsistency, ResponseSize, View};

/// Maximum messages per response.
pub(crate) const MAX_RESULTS: usize = 1000;
/// Time limit of a search in the log, including the wait for other searches.
pub(super) const SEARCH_TIMEOUT: Duration = Duration::from_secs(3);
/// A response takes no further message once it has this many bytes, decompressed.
pub(crate) const RESPONSE_BYTES: u64 = 16 << 20;

/// Whether a result can say that it is incomplete.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Partial {
    Flagged,
    /// Classic responses cannot, so an incomplete search without a match fails.
    Refused,
}

/// Selects the messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MessageQuery {
    /// By message id. Matches several messages if a client reused the id.
    Id(String),
    /// By one of the message's keys.
    Key(String),
    /// By queue and offset.
    Offset(QueueId, QueueOffset),
    /// All messages of one queue, or of all queues.
    Any(Option<QueueId>),
}

/// A message query and its limits.
#[derive(Debug, Clone)]
pub struct Query {
    /// The topic.
    pub topic: Topic,
    /// Selects the messages.
    pub question: MessageQuery,
    /// Inclusive lower bound on the time at which a message entered its queue.
    pub from: Timestamp,
    /// Exclusive upper bound on that time.
    pub until: Timestamp,
    /// Maximum number of results. The server also applies its own limit.
    pub most: usize,
    /// The read consistency; `None` uses this broker's setting.
    pub reading: Option<ReadConsistency>,
}

/// A message and its location.
#[derive(Debug, Clone)]
pub struct Found {
    /// Its queue.
    pub queue: QueueId,
    /// Its position in the queue and in the log.
    pub entry: QueueEntry,
    /// The message as a pull would return it.
    pub message: v2::Message,
}

/// The result of a query.
#[derive(Debug, Clone, Default)]
pub struct QueryResult {
    /// Newest first for queries by key or id, otherwise sorted by queue and offset.
    pub found: Vec<Found>,
    /// Whether there may be more matches.
    pub truncated: bool,
}

/// The consumption status of a message in one consumer group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Track {
    /// The group.
    pub group: ConsumerGroup,
    /// The consumption state.
    pub consumption: Consumption,
    /// The filters of the group's connected members reject the message.
    pub unwanted: bool,
    /// When the group first finished the message, if that was found in the log.
    pub done: Option<Timestamp>,
    /// A reset has finished it.
    pub is_skipped: bool,
}

impl QueryOps {
    /// Finds messages, comparing the keys themselves and not only their hashes. Linearizable on the
    /// leader. A follower that may serve reads searches its applied state, and defers to the leader
    /// for a topic, queue or offset that it does not have yet.
    pub(crate) async fn query(
        &self,
        query: &Query,
        deadline: Instant,
    ) -> Result<QueryResult, Error> {
        match self.replica.read_consistency_with(query.reading)? {
            ReadConsistency::Latest => {
                self.replica.catch_up(deadline).await?;
                self.look_up(query, Partial::Flagged, deadline).await
            }
            ReadConsistency::Applied => {
                let at_a_place = matches!(query.question, MessageQuery::Offset(..));
                match self.look_up(query, Partial::Flagged, deadline).await {
                    Ok(result) if !(at_a_place && result.found.is_empty()) => Ok(result),
                    Ok(_) | Err(_) => Err(self.replica.not_leader()),
                }
            }
        }
    }

    pub(crate) async fn look_up(
        &self,
        query: &Query,
        partial: Partial,
        deadline: Instant,
    ) -> Result<QueryResult, Error> {
        let (candidates, more) = self.find_candidates(query, partial, deadline).await?;
        self.read_result(query, candidates, query.most.clamp(1, MAX_RESULTS), more, deadline).await
    }

    /// The entries that may match, and whether there may be more.
    pub(super) async fn find_candidates(
        &self,
        query: &Query,
        partial: Partial,
        deadline: Instant,
    ) -> Result<(Vec<(QueueId, QueueEntry)>, bool), Error> {
        if self.view.topic(&query.topic).is_none() {
            return Err(Error::TopicNotFound(query.topic.clone()));
        }
        let most = query.most.clamp(1, MAX_RESULTS);
        Ok(match &query.question {
            MessageQuery::Id(_) | MessageQuery::Key(_) if query.topic.is_dead_letters() => {
                // They are in no index: the state machine moves them without reading them.
                let view = self.view.clone();
                let query = query.clone();
                run_blocking(move || {
                    scan(&view, &query, most, |entry| may_match(&view, &query, entry))
                })
                .await?
            }
            MessageQuery::Id(id) => self.candidates(query, id_hash(id), partial, deadline).await?,
            MessageQuery::Key(key) => {
                self.candidates(query, proto::filter::tag_hash(key), partial, deadline).await?
            }
            MessageQuery::Offset(queue, offset) => {
                let read = || self.view.queue_entry(&query.topic, *queue, *offset);
                let found = self.view.fetching(deadline, read).await?;
                (found.into_iter().map(|entry| (*queue, entry)).collect(), false)
            }
            MessageQuery::Any(queue) => self.span(query, *queue, most, deadline).await?,
        })
    }

    /// Up to `most + 1` messages in the query's time range, sorted by queue and offset.
    async fn span(
        &self,
        query: &Query,
        queue: Option<QueueId>,
        most: usize,
        deadline: Instant,
    ) -> Result<(Vec<(QueueId, QueueEntry)>, bool), Error> {
        let queues = match queue {
            Some(queue) => {
                self.view.queue_range(&query.topic, queue)?;
                vec![queue]
            }
            None => self.view.queue_ends(&query.topic).into_iter().map(|(id, ..)| id).collect(),
        };
        let mut found = Vec::new();
        let mut bytes = 0;
        for queue in queues {
            let mut from = self.view.seek(&query.topic, queue, query.from, deadline).await?;
            let end = self.view.seek(&query.topic, queue, query.until, deadline).await?;
            while from < end {
                if found.len() > most || bytes >= RESPONSE_BYTES {
                    return Ok((found, true));
                }
                self.view.read_ahead(&query.topic, queue, from);
                let read =
                    || self.view.queue_entries(&query.topic, queue, from, most + 1 - found.len());
                let (held, mut entries) = self.view.fetching(deadline, read).await?;
                entries.retain(|entry| entry.offset < end);
                from = entries
                    .last()
                    .map_or(if from < held.start { held.start } else { end }, |entry| {
                        entry.offset.next()
                    });
                bytes += entries.iter().map(|entry| u64::from(entry.len)).sum::<u64>();
                found.extend(entries.into_iter().map(|entry| (queue, entry)));
            }
        }
        Ok((found, false))
    }

    pub(super) async fn read_result(
        &self,
        query: &Query,
        candidates: Vec<(QueueId, QueueEntry)>,
        most: usize,
        more: bool,
        deadline: Instant,
    ) -> Result<QueryResult, Error> {
        let mut result = QueryResult { found: Vec::new(), truncated: more };
        let mut size = ResponseSize::unlimited();
        for (queue, entry) in candidates {
            if result.found.len() == most || size.held_bytes() >= RESPONSE_BYTES {
                result.truncated = true;
                break;
            }
            let wants = |message: &BorrowedMessage<'_>| query.question.wants(message);
            let read = || self.messages.decoded_if(&query.topic, queue, &entry, wants, &mut size);
            let message = self.view.fetching(deadline, read).await?;
            result.found.extend(message.map(|message| Found { queue, entry, message }));
        }
        Ok(result)
    }

    /// The status of a message in each group that consumes its topic. Linearizable.
    pub(crate) async fn track(
        &self,
        topic: &Topic,
        queue: QueueId,
        offset: QueueOffset,
        deadline: Instant,
    ) -> Result<Vec<Track>, Error> {
        self.replica.leading()?;
        self.replica.catch_up(deadline).await?;
        let range = self.view.queue_range(topic, queue)?;
        let entry =
            self.view.fetching(deadline, || self.view.queue_entry(topic, queue, offset)).await?;
        let out_of_range =
            machine::Rejection::OffsetOutOfRange { min: range.start, max: range.end };
        let entry = entry.ok_or(Error::Rejected(out_of_range))?;
        let read = || self.messages.decoded_message(topic, queue, &entry);
        let message = self.view.fetching(deadline, read).await?;
        let message = message.ok_or(Error::Rejected(out_of_range))?;
        let mut tracks = self.tracks(topic, queue, offset, &message);
        for track in &mut tracks {
            let share = self.view.read(|state| state.share(&track.group, topic));
            let interests = Interests::of_share(share);
            let examine = || self.messages.examine(topic, queue, &entry, &interests);
            track.unwanted |= self.view.fetching(deadline, examine).await? == WantedBy::Nobody;
        }
        let done = |track: &&Track| track.consumption == Consumption::Consumed && !track.unwanted;
        let groups = tracks.iter().filter(done).map(|track| track.group.clone()).collect();
        let wanted =
            SearchTarget { topic: topic.clone(), queue, offset, visible: entry.visible, groups };
        // The log no longer goes back to an offloaded message.
        if wanted.groups.is_empty() || entry.position >= QueueEntry::OFFLOADED {
            return Ok(tracks);
        }
        let log = self.replica.group.reader();
        let applied = self.replica.group.status().applied;
        // Bounded, so that the results found so far are still returned.
        let until = deadline.min(Instant::now() + SEARCH_TIMEOUT);
        let Ok(Ok(turn)) = timeout_at(until.into(), SEARCHES.acquire()).await else {
            return Ok(tracks);
        };
        let search = move || {
            let _turn = turn;
            first_consumed_at(&log, applied.unwrap_or_default(), wanted, until)
        };
        let mut found = run_blocking(search).await.unwrap_or_else(|error| {
            // The time is optional, so a failed search does not fail the request.
            tracing::warn!(error = %ErrorChain(&error), "failed to find the time of consumption in the log");
            BTreeMap::new()
        });
        for track in &mut tracks {
            let passage = found.remove(&track.group);
            track.done = passage.map(|passage| passage.time);
            track.is_skipped = passage.is_some_and(|passage| passage.is_skip);
        }
        Ok(tracks)
    }

    fn tracks(
        &self,
        topic: &Topic,
        queue: QueueId,
        offset: QueueOffset,
        message: &v2::Message,
    ) -> Vec<Track> {
        let clients = self.clients.registry();
        let tracks = self.view.consumptions(topic, queue, offset).into_iter();
        let track = |(group, consumption): (ConsumerGroup, _)| {
            let members = clients.members(&group);
            let classic = self.clients.classic.subscription(group.as_str(), topic.as_str());
            let classic = classic.and_then(|subscription| {
                Filter::from_expression(subscription.filter.as_ref()).ok()
            });
            let filters: Vec<_> = members
                .filter_map(|(_, c)| c.topics.get(topic)?.as_ref())
                .chain(&classic)
                .collect();
            let unwanted =
                !filters.is_empty() && !filters.iter().any(|filter| filter.matches(message));
            Track { group, consumption, unwanted, done: None, is_skipped: false }
        };
        tracks.map(track).collect()
    }

    /// A consumer group's backlog in one topic, or in all that it has consumed. Linearizable and
    /// exact.
    pub(crate) async fn backlog(
        &self,
        group: &ConsumerGroup,
        topic: Option<&Topic>,
        deadline: Instant,
    ) -> Result<Vec<(Topic, Backlog)>, Error> {
        self.replica.leading()?;
        self.replica.catch_up(deadline).await?;
        self.view.backlogs(group, topic).map(Self::sum_lite)
    }

    /// Adds the rows of lite topics to the row before them, which is a queue of their parent.
    fn sum_lite(mut rows: Vec<(Topic, Backlog)>) -> Vec<(Topic, Backlog)> {
        rows.dedup_by(|(_, lite), (_, sum)| {
            let merges = is_lite(lite.progress.queue);
            if merges {
                let sum_at = &mut sum.progress;
                let at = lite.progress;
                sum_at.max.0 += at.max.0;
                sum_at.next.0 += at.next.0;
                sum_at.committed.0 += at.committed.0;
                sum_at.in_flight += at.in_flight;
                sum_at.waiting += at.waiting;
                sum.ready += lite.ready;
                sum.in_flight += lite.in_flight;
                sum.at_limit |= lite.at_limit;
                sum.last_consumed = sum.last_consumed.max(lite.last_consumed);
            }
            merges
        });
        rows
    }
}

/// Reads the message. One that was relocated meanwhile is read again later, and compared then.
pub(super) fn may_match(view: &View, query: &Query, entry: &QueueEntry) -> bool {
    view.inspect(entry.position, entry.len, |message| query.question.wants(message)).unwrap_or(true)
}

/// Finds up to `most + 1` entries of each queue in the query's time range, the latest first. Also
/// returns whether that limit or [`SEARCH_TIMEOUT`] ended the scan.
pub(crate) fn scan(
    view: &View,
    query: &Query,
    most: usize,
    wanted: impl Fn(&QueueEntry) -> bool,
) -> Result<(Vec<(QueueId, QueueEntry)>, bool), Error> {
    const STEP: u64 = 256;
    let topic = &query.topic;
    let until = Instant::now() + SEARCH_TIMEOUT;
    let mut found = Vec::new();
    let mut more = false;
    'queues: for (queue, ..) in view.queue_ends(topic) {
        let first = view.seek_blocking(topic, queue, query.from)?;
        let mut end = view.seek_blocking(topic, queue, query.until)?;
        let full = found.len() + most;
        while first < end {
            let entries =
                view.fetching_blocking(|| view.last_entries(topic, queue, &(first..end), STEP))?;
            end = entries.first().map_or(first, |entry| entry.offset);
            for entry in entries.into_iter().rev() {
                if found.len() > full || Instant::now() >= until {
                    more = true;
                    continue 'queues;
                }
                if wanted(&entry) {
                    found.push((queue, entry));
                }
            }
        }
    }
    Ok((found, more))
}

impl MessageQuery {
    pub(crate) fn wants(&self, message: &BorrowedMessage<'_>) -> bool {
        match self {
            Self::Id(id) => message.message_id() == id.as_bytes(),
            Self::Key(key) => message.keys().any(|known| known == key.as_bytes()),
            Self::Offset(..) | Self::Any(_) => true,
        }
    }
}
