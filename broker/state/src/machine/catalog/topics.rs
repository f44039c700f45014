//! The in-memory table of topics and the offset ranges of their queues.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use proto::lite::{LiteTopic, is_lite};
use proto::queues::{STALE_ROUTE, can_read};
use proto::{QueueId, QueueOffset, Timestamp, Topic};

use super::commands::retention::Retention;
use super::commands::topics::{QueueCounts, TopicConfig};
use super::keys;
use super::keys::lite::LiteQueue;
use super::keys::queue_config::QueueConfig;
use super::keys::queue_head::QueueHead;
use super::keys::topic_metadata::TopicMetadata;
use super::lite_queues::LiteQueues;
use crate::store::{self, Kv, TopicId};

/// A topic of this broker group.
#[derive(Debug)]
pub struct TopicState {
    name: Topic,
    config: TopicConfig,
    metadata: TopicMetadata,
    /// `None` until the first `PutQueues`.
    queue_config: Option<QueueConfig>,
    /// One per queue that the topic ever had; those that are not readable are empty.
    heads: Vec<QueueHead>,
    lite: LiteQueues,
    /// The end of the messages that only tiered storage holds, by queue.
    pub(in crate::machine) offloaded_to: Vec<u64>,
}

impl TopicState {
    #[must_use]
    pub fn name(&self) -> &Topic {
        &self.name
    }

    #[must_use]
    pub fn config(&self) -> &TopicConfig {
        &self.config
    }

    /// The topic's retention limits.
    #[must_use]
    pub fn retention(&self) -> Retention {
        self.metadata.retention
    }

    /// Number of queues that can hold messages: ids from 0 on, regardless of the read and write
    /// counts. At least 1, so that a message accepted earlier always has a destination.
    #[must_use]
    pub fn readable(&self) -> u32 {
        self.metadata.readable
    }

    /// The counts and the permission on this broker group.
    pub fn queue_config(&self) -> QueueConfig {
        self.queue_config.unwrap_or_else(|| {
            let TopicConfig { queues: write, permission, .. } = self.config;
            QueueConfig {
                counts: QueueCounts { read: self.metadata.readable, write, permission },
                last_write: write,
                opened: Timestamp(0),
                stale_write: 0,
                closed: Timestamp(0),
            }
        })
    }

    pub(crate) fn stored_queue_config(&self) -> Option<&QueueConfig> {
        self.queue_config.as_ref()
    }

    /// Number of queues that consumers receive from: ids from 0 on. The other queues keep their
    /// messages.
    pub fn served(&self) -> u32 {
        match &self.queue_config {
            Some(QueueConfig { counts, .. }) if can_read(counts.permission) => counts.read,
            Some(_) => 0,
            None => self.metadata.readable,
        }
    }

    /// Number of queues that accept sends at `now`: those of the current route, and of a stale
    /// route that clients may still have.
    pub fn accepting(&self, now: Timestamp) -> u32 {
        let stale = self.queue_config.filter(|config| now < config.closed.plus(STALE_ROUTE));
        self.config.queues.max(stale.map_or(0, |config| config.stale_write))
    }

    /// The offsets that a queue holds; `None` when there is no such queue.
    #[must_use]
    pub fn offsets(&self, queue: QueueId) -> Option<Range<QueueOffset>> {
        self.head(queue).map(|head| head.min..head.max)
    }

    /// The first offset of a queue that has an entry on the replicas.
    pub fn local_start(&self, queue: QueueId) -> QueueOffset {
        let offloaded_to = self.offloaded_to.get(queue.0 as usize).copied().unwrap_or(0);
        self.any_head(queue).min.max(QueueOffset(offloaded_to))
    }

    /// Whether the queue retains a message that only tiered storage holds.
    pub fn is_offloaded(&self, queue: QueueId, offset: QueueOffset) -> bool {
        self.offloaded_to.get(queue.0 as usize).is_some_and(|end| offset.0 < *end)
            && self.head(queue).is_some_and(|head| head.min <= offset)
    }

    /// The queue for a message that was accepted earlier: its own, or another one if the write
    /// count has fallen below it.
    pub(crate) fn target_queue(&self, queue: QueueId) -> QueueId {
        let queues = match &self.queue_config {
            Some(config) if self.config.queues == 0 => config.last_write.min(config.counts.read),
            Some(_) | None => self.config.queues,
        };
        // A `PutTopic` may have closed queues since the counts were set.
        QueueId(queue.0 % queues.min(self.readable()).max(1))
    }

    /// The id of the command that created the topic.
    pub(crate) fn born(&self) -> u64 {
        self.metadata.born
    }

    pub(crate) fn metadata(&self) -> &TopicMetadata {
        &self.metadata
    }

    /// The head of a readable queue or a lite topic.
    pub(crate) fn head(&self, queue: QueueId) -> Option<&QueueHead> {
        if is_lite(queue) {
            self.lite.get(queue).map(|lite| &lite.head)
        } else {
            self.heads[..self.metadata.readable as usize].get(queue.0 as usize)
        }
    }

    pub(crate) fn head_mut(&mut self, queue: QueueId) -> Option<&mut QueueHead> {
        if is_lite(queue) {
            self.lite.get_mut(queue).map(|lite| &mut lite.head)
        } else {
            self.heads[..self.metadata.readable as usize].get_mut(queue.0 as usize)
        }
    }

    /// The head of a queue, even a closed one.
    pub(crate) fn any_head(&self, queue: QueueId) -> &QueueHead {
        self.head(queue).unwrap_or_else(|| &self.heads[queue.0 as usize])
    }

    /// The readable queues and then the lite topics, from a queue on.
    pub fn queues_from(&self, first: QueueId) -> impl Iterator<Item = QueueId> {
        let lite = self.lite.from(first).map(|(queue, _)| queue);
        (first.0..self.readable()).map(QueueId).chain(lite)
    }

    pub fn lite(&self) -> &LiteQueues {
        &self.lite
    }

    pub(crate) fn lite_mut(&mut self, queue: QueueId) -> Option<&mut LiteQueue> {
        self.lite.get_mut(queue)
    }

    /// The heads of all queues that the topic ever had.
    pub fn heads(&self) -> &[QueueHead] {
        &self.heads
    }
}

/// All topics, by name and by id.
#[derive(Debug)]
pub struct Topics {
    ids: HashMap<Topic, TopicId>,
    by_id: BTreeMap<TopicId, TopicState>,
    /// The id of the next new topic.
    next: TopicId,
    /// Queues of all topics.
    queues: u32,
    /// Lite topics of all topics.
    lite_topics: usize,
}

impl Topics {
    /// `next` is the id that the next topic gets.
    pub(crate) fn load(kv: &dyn Kv, next: TopicId) -> Result<Self, store::Error> {
        let mut topics =
            Self { ids: HashMap::new(), by_id: BTreeMap::new(), next, queues: 0, lite_topics: 0 };
        for (id, name, config) in keys::topic::load(kv)? {
            assert!(id < next, "the next topic id is higher than any that was given out");
            topics.insert(id, name, config);
        }
        keys::topic_metadata::load(kv, |id, metadata| {
            topics.by_id.get_mut(&id).ok_or("there is no such topic")?.metadata = metadata;
            Ok(())
        })?;
        keys::queue_config::load(kv, |id, config| {
            topics.by_id.get_mut(&id).ok_or("there is no such topic")?.queue_config = Some(config);
            Ok(())
        })?;
        keys::queue_head::load(kv, |id, queue, head| {
            let topic = topics.by_id.get_mut(&id).ok_or("there is no such topic")?;
            let place = queue.0 as usize;
            if topic.heads.len() <= place {
                topic.heads.resize(place + 1, QueueHead::default());
            }
            topic.heads[place] = head;
            Ok(())
        })?;
        keys::lite::load_queues(kv, |id, queue, lite| {
            topics.by_id.get_mut(&id).ok_or("there is no such topic")?.lite.insert(queue, lite);
            Ok(())
        })?;
        keys::lite::load_next_queues(kv, |id, next| {
            topics.by_id.get_mut(&id).ok_or("there is no such topic")?.lite.set_next(next);
            Ok(())
        })?;
        for topic in topics.by_id.values_mut() {
            topics.lite_topics += topic.lite.len();
            let readable = topic.metadata.readable as usize;
            topic.heads.resize(topic.heads.len().max(readable), QueueHead::default());
            topics.queues += count(topic);
        }
        Ok(topics)
    }

    pub fn id(&self, name: &Topic) -> Option<TopicId> {
        self.ids.get(name).copied()
    }

    pub fn find(&self, name: &Topic) -> Option<(TopicId, &TopicState)> {
        let id = self.id(name)?;
        Some((id, self.get(id)))
    }

    /// The topic with this id, unless it was deleted.
    pub fn find_id(&self, id: TopicId) -> Option<&TopicState> {
        self.by_id.get(&id)
    }

    /// The topic with this id, which must exist. References to a topic are deleted with it, so any
    /// id found in the state is valid; use [`Topics::find_id`] for ids kept elsewhere.
    pub fn get(&self, id: TopicId) -> &TopicState {
        self.find_id(id).expect("what refers to a topic goes with it")
    }

    pub(crate) fn get_mut(&mut self, id: TopicId) -> &mut TopicState {
        self.by_id.get_mut(&id).expect("what refers to a topic goes with it")
    }

    /// Whether a message that entered a queue is still on the replicas.
    pub fn holds(&self, id: TopicId, queue: QueueId, offset: QueueOffset) -> bool {
        self.find_id(id).is_some_and(|topic| {
            topic.head(queue).is_some_and(|head| head.min <= offset)
                && !topic.is_offloaded(queue, offset)
        })
    }

    /// In creation order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &TopicState> {
        self.by_id.values()
    }

    pub fn by_id(&self) -> &BTreeMap<TopicId, TopicState> {
        &self.by_id
    }

    /// The ids of all topics, ascending.
    pub(crate) fn ids(&self) -> impl Iterator<Item = TopicId> {
        self.by_id.keys().copied()
    }

    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// The id of the next new topic.
    pub fn next_id(&self) -> TopicId {
        self.next
    }

    pub(super) fn set_next_id(&mut self, next: TopicId) {
        self.next = next;
    }

    /// Total queues of all topics, including those that are no longer readable.
    pub(crate) fn queues(&self) -> u32 {
        self.queues
    }

    /// Adds a topic. `born` is the id of the command that creates it.
    pub(crate) fn add(&mut self, name: Topic, config: TopicConfig, born: u64) -> TopicId {
        let id = self.next;
        self.next = TopicId(id.0.checked_add(1).expect("4 billion topics are not created"));
        let readable = config.queues.max(1);
        self.queues += readable;
        self.insert(id, name, config);
        let topic = self.get_mut(id);
        topic.metadata = TopicMetadata { born, readable, ..TopicMetadata::default() };
        topic.heads = vec![QueueHead::default(); readable as usize];
        id
    }

    fn insert(&mut self, id: TopicId, name: Topic, config: TopicConfig) {
        self.ids.insert(name.clone(), id);
        let metadata = TopicMetadata::default();
        self.by_id.insert(
            id,
            TopicState {
                name,
                config,
                metadata,
                queue_config: None,
                heads: vec![],
                lite: LiteQueues::default(),
                offloaded_to: Vec::new(),
            },
        );
    }

    /// Replaces the settings of a topic. Queues beyond the new count stay readable.
    pub(crate) fn replace(&mut self, id: TopicId, config: TopicConfig) {
        self.grow(id, config.queues);
        self.get_mut(id).config = config;
    }

    pub(super) fn set_queue_config(&mut self, id: TopicId, config: QueueConfig) {
        self.grow(id, config.counts.read.max(config.counts.write));
        self.get_mut(id).queue_config = Some(config);
    }

    /// Ensures that a topic has at least `queues` queues.
    fn grow(&mut self, id: TopicId, queues: u32) {
        let before = count(self.get(id));
        let topic = self.get_mut(id);
        topic.metadata.readable = topic.metadata.readable.max(queues);
        topic.heads.resize(topic.heads.len().max(queues as usize), QueueHead::default());
        self.queues += count(self.get(id)) - before;
    }

    /// Makes the last readable queue of a topic unreadable. It is empty from then on.
    pub(crate) fn close_last(&mut self, id: TopicId) -> (QueueId, QueueHead) {
        let topic = self.get_mut(id);
        let last = QueueId(topic.metadata.readable - 1);
        let head = &mut topic.heads[last.0 as usize];
        head.min = head.max;
        topic.metadata.readable -= 1;
        (last, *head)
    }

    pub(crate) fn lite_topics(&self) -> usize {
        self.lite_topics
    }

    pub(crate) fn add_lite(&mut self, id: TopicId, name: LiteTopic, now: Timestamp) -> QueueId {
        self.lite_topics += 1;
        let lite = &mut self.get_mut(id).lite;
        let queue = lite.allocate();
        lite.insert(queue, LiteQueue { name, head: QueueHead::default(), first: now, last: now });
        queue
    }

    pub(crate) fn remove_lite(&mut self, id: TopicId, queue: QueueId) {
        self.lite_topics -= 1;
        self.get_mut(id).lite.remove(queue);
    }

    pub(super) fn set_retention(&mut self, id: TopicId, retention: Retention) {
        self.get_mut(id).metadata.retention = retention;
    }

    pub(crate) fn remove(&mut self, id: TopicId) {
        let topic = self.by_id.remove(&id).expect("it was found");
        self.ids.remove(&topic.name);
        self.queues -= count(&topic);
        self.lite_topics -= topic.lite.len();
    }
}

fn count(topic: &TopicState) -> u32 {
    u32::try_from(topic.heads.len()).expect("queues are bounded")
}
