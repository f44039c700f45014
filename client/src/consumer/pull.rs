//! A consumer that reads queues from offsets of its own choice.

use std::{
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime},
};

use proto::{limits, v2};
use tokio::{
    sync::Notify,
    time::{Instant, sleep, sleep_until, timeout_at},
};
use tracing::{debug, info};

use super::{offset_store::OffsetStore, offsets, read_ahead::ReadAhead, reader::Reader, rpc};
use crate::{
    ClientConfig, Error, FilterExpression, MessageQueue, MessageView, client::Client,
    route::Placed, settings::Role,
};

/// How often the share of the queues is asked for, and what is settled is committed where that is
/// not left to the application.
const TURN: Duration = Duration::from_secs(5);
/// Messages that one poll returns at most, unless the builder is told otherwise.
const BATCH: usize = 512;

/// Where reading begins that has no committed offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Begin {
    /// With the first message that is kept.
    #[default]
    First,
    /// With messages that arrive from now on.
    Last,
    /// With the first message that arrived at this time or later.
    Time(SystemTime),
}

/// Makes a [`PullConsumer`].
#[derive(Clone)]
#[must_use = "nothing happens before `build`"]
pub struct PullConsumerBuilder {
    config: ClientConfig,
    group: String,
    subscriptions: Vec<(String, FilterExpression)>,
    begin: Begin,
    batch: usize,
    auto_commit: bool,
    broadcast: Option<Arc<dyn OffsetStore>>,
}

impl PullConsumerBuilder {
    subscribe!("A topic whose queues are shared among the members of the group that pull it.");

    /// Where reading begins in queues of which the group has committed nothing. Default: the first
    /// message that is kept.
    pub fn begin(mut self, begin: Begin) -> Self {
        self.begin = begin;
        self
    }

    /// How many messages one poll returns at most: 1 to 1024, 512 unless it is set. As many of each
    /// queue, and at most 4 MiB, are held in advance. Small batches cost more for each message.
    pub fn batch(mut self, messages: usize) -> Self {
        self.batch = messages.clamp(1, limits::PULL_BATCH);
        self
    }

    /// Commits every 5 s, and when it is closed, what was polled *before the latest poll*: polling
    /// again says that the messages of the poll before are done with. Default: off, the application
    /// calls [`PullConsumer::commit`].
    pub fn auto_commit(mut self, auto_commit: bool) -> Self {
        self.auto_commit = auto_commit;
        self
    }

    /// Every client reads everything: all queues, from offsets that the client keeps in `store`.
    /// Commits go there.
    pub fn broadcast(mut self, store: impl OffsetStore) -> Self {
        self.broadcast = Some(Arc::new(store));
        self
    }

    /// Connects.
    ///
    /// # Errors
    /// When a setting makes no sense, a topic does not exist, or no access point answers.
    pub async fn build(self) -> Result<PullConsumer, Error> {
        self.subscriptions.iter().try_for_each(|(_, filter)| filter.check())?;
        let role = Role::Consumer {
            kind: v2::ClientType::PullConsumer,
            group: self.group.clone(),
            subscriptions: self.subscriptions,
        };
        let (client, _orphans) = Client::start(self.config, role, false).await?;
        let consumer = PullConsumer(Arc::new(Inner {
            reader: Arc::new(Reader {
                client,
                group: self.group,
                begin: self.begin,
                batch: self.batch,
                broadcast: self.broadcast,
                positions: Mutex::default(),
            }),
            auto_commit: self.auto_commit,
            changed: Notify::new(),
            settled: Mutex::default(),
            polls: tokio::sync::Mutex::default(),
        }));
        consumer.0.scan().await;
        let keep = Arc::downgrade(&consumer.0);
        let mut stopped = consumer.0.reader.client.stopped();
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    () = sleep(TURN) => {}
                    _ = stopped.wait_for(|stopped| *stopped) => return,
                }
                // The consumer itself must be able to go.
                let Some(inner) = keep.upgrade() else { return };
                inner.scan().await;
                inner.commit_settled().await;
            }
        });
        Ok(consumer)
    }
}

impl fmt::Debug for PullConsumerBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PullConsumerBuilder")
            .field("group", &self.group)
            .field("subscriptions", &self.subscriptions)
            .field("begin", &self.begin)
            .finish_non_exhaustive()
    }
}

/// Reads queues. Clones share everything; the last one that is dropped ends the background tasks.
///
/// ```no_run
/// # async fn example() -> Result<(), raftmq_client::Error> {
/// use std::time::Duration;
/// use raftmq_client::{ClientConfig, PullConsumer};
///
/// let config = ClientConfig::new("127.0.0.1:9876")?;
/// let consumer = PullConsumer::builder(config, "audit").subscribe("orders", "*").build().await?;
/// loop {
///     for message in consumer.poll(Duration::from_secs(5)).await? {
///         println!("{} {:?}", message.offset(), message.body());
///     }
///     consumer.commit().await?;
/// }
/// # }
/// ```
#[derive(Clone)]
pub struct PullConsumer(Arc<Inner>);

struct Inner {
    reader: Arc<Reader>,
    auto_commit: bool,
    /// The queues changed, or the places in them.
    changed: Notify,
    /// What the application is done with, where it does not commit itself.
    settled: Mutex<Vec<(Placed, i64)>>,
    /// One poll at a time.
    polls: tokio::sync::Mutex<ReadAhead>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.reader.client.stop();
    }
}

impl PullConsumer {
    /// A member of this consumer group.
    pub fn builder(config: ClientConfig, group: impl Into<String>) -> PullConsumerBuilder {
        PullConsumerBuilder {
            config,
            group: group.into(),
            subscriptions: Vec::new(),
            begin: Begin::First,
            batch: BATCH,
            auto_commit: false,
            broadcast: None,
        }
    }

    /// The queues of a topic that can be read.
    ///
    /// # Errors
    /// When the topic does not exist.
    pub async fn message_queues(&self, topic: &str) -> Result<Vec<MessageQueue>, Error> {
        let route = self.0.reader.client.fetch(topic).await?;
        Ok(route.readable(topic)?.iter().map(|placed| placed.queue.clone()).collect())
    }

    /// The queues that are this consumer's at the moment.
    #[must_use]
    pub fn assigned(&self) -> Vec<MessageQueue> {
        self.0.reader.positions().queues()
    }

    /// Reads these queues of a topic, and no others of it, whatever other members read. Not together
    /// with a subscription to the same topic.
    ///
    /// # Errors
    /// When the topic does not exist, or has no such queue.
    pub async fn assign(
        &self,
        topic: &str,
        queues: &[MessageQueue],
        filter: impl Into<FilterExpression>,
    ) -> Result<(), Error> {
        let filter = filter.into();
        filter.check()?;
        let route = self.0.reader.client.fetch(topic).await?;
        let mut placed = Vec::new();
        for queue in queues {
            let mut known = route.readable(topic)?.iter();
            let found = known.find(|placed| placed.queue == *queue).cloned();
            let missing = || Error::NoQueue { topic: queue.to_string(), what: "readable" };
            placed.push(found.ok_or_else(missing)?);
        }
        self.0.reader.positions().assign(topic, &placed, &filter);
        self.0.changed.notify_waiters();
        Ok(())
    }

    /// Adds a topic whose queues are shared, or changes its filter.
    ///
    /// # Errors
    /// When the filter cannot be read, or the topic does not exist.
    pub async fn subscribe(
        &self,
        topic: &str,
        filter: impl Into<FilterExpression>,
    ) -> Result<(), Error> {
        let filter = filter.into();
        if self.0.reader.client.subscribe(topic, &filter).await? {
            self.0.reader.client.meet();
            self.0.scan().await;
        }
        Ok(())
    }

    /// Leaves a topic out from now on.
    pub fn unsubscribe(&self, topic: &str) {
        self.0.reader.client.role.send_if_modified(|role| role.unsubscribe(topic));
        self.0.reader.positions().forget_topic(topic);
    }

    /// The next messages of one of the queues, as many as [`PullConsumerBuilder::batch`] allows; none
    /// when none arrived in time. Queues take turns. Nothing is consumed by this: other members that
    /// read the queue get the messages too.
    ///
    /// What follows is read while the application is at work, so the first poll after the group was
    /// reset may still return messages of before.
    ///
    /// # Errors
    /// When the client is closed, or offsets cannot be looked up because of what the store says.
    /// While the cluster cannot be reached it waits, and returns none in the end.
    pub async fn poll(&self, wait: Duration) -> Result<Vec<MessageView>, Error> {
        let Inner { reader, .. } = &*self.0;
        let deadline = Instant::now() + wait;
        let Ok(mut pulls) = timeout_at(deadline, self.0.polls.lock()).await else {
            return Ok(Vec::new());
        };
        if self.0.auto_commit {
            *lock(&self.0.settled) = reader.positions().uncommitted();
        }
        loop {
            if reader.client.is_closed() {
                return Err(Error::Closed);
            }
            let changed = self.0.changed.notified();
            pulls.go_on(reader);
            let messages = tokio::select! {
                biased;
                messages = pulls.next(reader) => messages?,
                () = changed => continue,
                () = sleep_until(deadline) => return Ok(Vec::new()),
            };
            if !messages.is_empty() {
                pulls.go_on(reader);
                return Ok(messages);
            }
        }
    }

    /// Goes on from this offset of a queue.
    ///
    /// # Errors
    /// When the queue is not this consumer's.
    pub fn seek(&self, queue: &MessageQueue, offset: i64) -> Result<(), Error> {
        match self.0.reader.positions().seek(queue, Some(offset)) {
            true => {
                self.0.changed.notify_waiters();
                Ok(())
            }
            false => Err(Error::NoQueue { topic: queue.to_string(), what: "assigned" }),
        }
    }

    /// Goes on from the first message that is kept, from the end, or from a time; the offset.
    ///
    /// # Errors
    /// When the queue is not this consumer's, or the offset cannot be looked up.
    pub async fn seek_to(&self, queue: &MessageQueue, begin: Begin) -> Result<i64, Error> {
        let missing = || Error::NoQueue { topic: queue.to_string(), what: "assigned" };
        let placed = self.0.reader.positions().get(queue).map(|reading| reading.placed.clone());
        let offset = self.0.reader.query(&placed.ok_or_else(missing)?, begin).await?;
        self.seek(queue, offset)?;
        Ok(offset)
    }

    /// Gets nothing more of a queue until it is resumed.
    pub fn pause(&self, queue: &MessageQueue) {
        self.0.reader.positions().pause(queue);
    }

    /// Goes on with a queue.
    pub fn resume(&self, queue: &MessageQueue) {
        self.0.reader.positions().resume(queue);
        self.0.changed.notify_waiters();
    }

    /// Says that everything that was polled is done with. A commit never takes the group back.
    ///
    /// # Errors
    /// When some queue could not be committed; the others were. It can be repeated.
    pub async fn commit(&self) -> Result<(), Error> {
        let all = self.0.reader.positions().uncommitted();
        self.0.commit(all).await
    }

    /// What the group, or this client if it broadcasts, has committed of a queue.
    ///
    /// # Errors
    /// When the queue is not this consumer's, or it cannot be looked up.
    pub async fn committed(&self, queue: &MessageQueue) -> Result<Option<i64>, Error> {
        let missing = || Error::NoQueue { topic: queue.to_string(), what: "assigned" };
        let placed = self.0.reader.positions().get(queue).map(|reading| reading.placed.clone());
        self.0.reader.committed(&placed.ok_or_else(missing)?).await
    }

    /// Commits what is settled, if that is not left to the application, says good-bye, so that
    /// others get the queues at once, and ends the background tasks.
    pub async fn close(&self) {
        self.0.commit_settled().await;
        self.0.reader.client.close().await;
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Inner {
    /// Asks which queues are this consumer's. Where nobody answers, everything stays as it is.
    async fn scan(&self) {
        let Reader { client, group, broadcast, .. } = &*self.reader;
        let subscriptions = match &*client.role.borrow() {
            Role::Consumer { subscriptions, .. } => subscriptions.clone(),
            Role::Producer { .. } => Vec::new(),
        };
        for (topic, filter) in subscriptions {
            let assigned = match broadcast {
                Some(_) => client.fetch(&topic).await.map(|route| route.readable.clone()),
                None => rpc::assignments(client, group, &topic).await,
            };
            match assigned {
                Ok(placed) => {
                    let mut positions = self.reader.positions();
                    let before = positions.queues();
                    positions.assign(&topic, &placed, &filter);
                    if positions.queues() != before {
                        info!(%topic, queues = placed.len(), "queues assigned");
                    }
                }
                Err(error) => {
                    debug!(%topic, %error, "assignments not asked for anew");
                    client.warn_if_denied(&error);
                }
            }
        }
        self.changed.notify_waiters();
    }

    async fn commit_settled(&self) {
        let settled = std::mem::take(&mut *lock(&self.settled));
        if let Err(error) = self.commit(settled).await {
            debug!(%error, "not committed; the next poll settles it again");
        }
    }

    /// All of them are tried; the last error counts.
    async fn commit(&self, all: Vec<(Placed, i64)>) -> Result<(), Error> {
        let Reader { client, group, broadcast, .. } = &*self.reader;
        let mut end = Ok(());
        for (placed, offset) in all {
            let done = match broadcast {
                Some(store) => store.save(&placed.queue, offset).map_err(|error| {
                    tracing::error!(%error, queue = %placed.queue, "failed to save an offset");
                    Error::Application { what: "the offset store" }
                }),
                None => offsets::update(client, group, &placed, offset).await,
            };
            match done {
                Ok(()) => self.reader.positions().committed(&placed.queue, offset),
                Err(error) => end = Err(error),
            }
        }
        end
    }
}

impl fmt::Debug for PullConsumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let assigned = self.assigned();
        f.debug_struct("PullConsumer")
            .field("group", &self.0.reader.group)
            .field("assigned", &assigned)
            .finish()
    }
}
