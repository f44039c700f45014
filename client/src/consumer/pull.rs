//! The pull consumer, which reads queues from chosen offsets.

use std::{
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use proto::{limits, v2};
use tokio::{
    sync::Notify,
    time::{Instant, sleep, sleep_until, timeout_at},
};
use tracing::{debug, info};

use super::{
    offset_store::OffsetStore,
    offsets::{self, InitialOffset},
    prefetch::Prefetcher,
    reader::Reader,
    rpc,
};
use crate::{
    ClientConfig, Error, FilterExpression, MessageQueue, MessageView, route::RoutedQueue, session,
    settings::Role, startup,
};

/// Interval of assignment refreshes and automatic commits.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// Default maximum number of messages per poll.
const BATCH: usize = 512;

/// Builds a [`PullConsumer`].
#[derive(Clone)]
#[must_use = "nothing happens before `build`"]
pub struct PullConsumerBuilder {
    config: ClientConfig,
    group: String,
    subscriptions: Vec<(String, FilterExpression)>,
    initial_offset: InitialOffset,
    batch: usize,
    auto_commit: bool,
    broadcast: Option<Arc<dyn OffsetStore>>,
}

impl PullConsumerBuilder {
    subscribe!("Subscribes to a topic, whose queues are shared among the group's pull consumers.");

    /// Sets where to start in queues without a committed offset. Default: the first retained
    /// message.
    pub fn initial_offset(mut self, initial_offset: InitialOffset) -> Self {
        self.initial_offset = initial_offset;
        self
    }

    /// Sets the maximum number of messages per poll, from 1 to 1024. Up to that many, and at most 4
    /// MiB, are prefetched per queue. Small batches cost more per message. Default: 512.
    pub fn batch(mut self, messages: usize) -> Self {
        self.batch = messages.clamp(1, limits::PULL_BATCH);
        self
    }

    /// Commits every 5 s and on close. Only messages returned *before the latest poll* are
    /// committed: polling again marks the previous batch as processed. Default: off, and the
    /// application calls [`PullConsumer::commit`].
    pub fn auto_commit(mut self, auto_commit: bool) -> Self {
        self.auto_commit = auto_commit;
        self
    }

    /// Enables broadcast mode: this client reads all queues, and commits its offsets to `store`.
    pub fn broadcast(mut self, store: impl OffsetStore) -> Self {
        self.broadcast = Some(Arc::new(store));
        self
    }

    /// Connects to the cluster.
    ///
    /// # Errors
    /// A setting is invalid, a topic does not exist, or no access point responds.
    pub async fn build(self) -> Result<PullConsumer, Error> {
        self.subscriptions.iter().try_for_each(|(_, filter)| filter.check())?;
        let role = Role::Consumer {
            kind: v2::ClientType::PullConsumer,
            group: self.group.clone(),
            subscriptions: self.subscriptions,
        };
        let (client, _checks) = startup::connect(self.config, role, false).await?;
        let consumer = PullConsumer(Arc::new(Inner {
            reader: Arc::new(Reader {
                client,
                group: self.group,
                initial_offset: self.initial_offset,
                batch: self.batch,
                broadcast: self.broadcast,
                positions: Mutex::default(),
            }),
            auto_commit: self.auto_commit,
            changed: Notify::new(),
            processed: Mutex::default(),
            polls: tokio::sync::Mutex::default(),
        }));
        consumer.0.refresh_assignments().await;
        let keep = Arc::downgrade(&consumer.0);
        let mut stopped = consumer.0.reader.client.stopped();
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    () = sleep(REFRESH_INTERVAL) => {}
                    _ = stopped.wait_for(|stopped| *stopped) => return,
                }
                // A weak reference, so that this task does not keep the consumer alive.
                let Some(inner) = keep.upgrade() else { return };
                inner.refresh_assignments().await;
                inner.commit_processed().await;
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
            .field("initial_offset", &self.initial_offset)
            .finish_non_exhaustive()
    }
}

/// Reads queues by offset. Clones share their state; dropping the last one stops the background
/// tasks.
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
    /// Notified when the assigned queues or their positions change.
    changed: Notify,
    /// Offsets that the next automatic commit stores.
    processed: Mutex<Vec<(RoutedQueue, i64)>>,
    /// The lock serializes polls.
    polls: tokio::sync::Mutex<Prefetcher>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.reader.client.stop();
    }
}

impl PullConsumer {
    /// Creates a builder for a member of this consumer group.
    pub fn builder(config: ClientConfig, group: impl Into<String>) -> PullConsumerBuilder {
        PullConsumerBuilder {
            config,
            group: group.into(),
            subscriptions: Vec::new(),
            initial_offset: InitialOffset::First,
            batch: BATCH,
            auto_commit: false,
            broadcast: None,
        }
    }

    /// Returns the readable queues of a topic.
    ///
    /// # Errors
    /// The topic does not exist.
    pub async fn message_queues(&self, topic: &str) -> Result<Vec<MessageQueue>, Error> {
        let route = self.0.reader.client.fetch(topic).await?;
        Ok(route.readable(topic)?.iter().map(|routed| routed.queue.clone()).collect())
    }

    /// The queues currently assigned to this consumer.
    #[must_use]
    pub fn assigned(&self) -> Vec<MessageQueue> {
        self.0.reader.positions().queues()
    }

    /// Reads exactly these queues of a topic, regardless of the group's other members. Do not
    /// combine it with a subscription to the same topic.
    ///
    /// # Errors
    /// The topic or one of the queues does not exist.
    pub async fn assign(
        &self,
        topic: &str,
        queues: &[MessageQueue],
        filter: impl Into<FilterExpression>,
    ) -> Result<(), Error> {
        let filter = filter.into();
        filter.check()?;
        let route = self.0.reader.client.fetch(topic).await?;
        let mut routed = Vec::new();
        for queue in queues {
            let mut known = route.readable(topic)?.iter();
            let found = known.find(|routed| routed.queue == *queue).cloned();
            let missing = || Error::NoQueue { topic: queue.to_string(), what: "readable" };
            routed.push(found.ok_or_else(missing)?);
        }
        self.0.reader.positions().assign(topic, &routed, &filter);
        self.0.changed.notify_waiters();
        Ok(())
    }

    /// Subscribes to a topic, whose queues are shared among the group, or changes its filter.
    ///
    /// # Errors
    /// The filter is invalid, or the topic does not exist.
    pub async fn subscribe(
        &self,
        topic: &str,
        filter: impl Into<FilterExpression>,
    ) -> Result<(), Error> {
        let filter = filter.into();
        if self.0.reader.client.subscribe(topic, &filter).await? {
            session::reconcile(&self.0.reader.client);
            self.0.refresh_assignments().await;
        }
        Ok(())
    }

    /// Unsubscribes from a topic.
    pub fn unsubscribe(&self, topic: &str) {
        self.0.reader.client.role.send_if_modified(|role| role.unsubscribe(topic));
        self.0.reader.positions().forget_topic(topic);
    }

    /// Returns up to [`PullConsumerBuilder::batch`] messages of one queue, or none if `wait`
    /// elapses. Queues are read round-robin. Polling consumes nothing: other members that read the
    /// same queue get the messages too.
    ///
    /// Messages are prefetched between polls, so the first poll after an offset reset may still
    /// return messages from the old position.
    ///
    /// # Errors
    /// The client is closed, access is denied, or the offset store fails. An unreachable cluster is
    /// not an error: the poll waits, and returns no messages.
    pub async fn poll(&self, wait: Duration) -> Result<Vec<MessageView>, Error> {
        let Inner { reader, .. } = &*self.0;
        let deadline = Instant::now() + wait;
        let Ok(mut pulls) = timeout_at(deadline, self.0.polls.lock()).await else {
            return Ok(Vec::new());
        };
        if self.0.auto_commit {
            *lock(&self.0.processed) = reader.positions().uncommitted();
        }
        loop {
            if reader.client.is_closed() {
                return Err(Error::Closed);
            }
            let changed = self.0.changed.notified();
            pulls.refill(reader);
            let messages = tokio::select! {
                biased;
                messages = pulls.next(reader) => messages?,
                () = changed => continue,
                () = sleep_until(deadline) => return Ok(Vec::new()),
            };
            if !messages.is_empty() {
                pulls.refill(reader);
                return Ok(messages);
            }
        }
    }

    /// Moves the read position of a queue to `offset`.
    ///
    /// # Errors
    /// The queue is not assigned to this consumer.
    pub fn seek(&self, queue: &MessageQueue, offset: i64) -> Result<(), Error> {
        let mut positions = self.0.reader.positions();
        if !positions.seek(queue, Some(offset)) {
            return Err(Error::NoQueue { topic: queue.to_string(), what: "assigned" });
        }
        self.0.changed.notify_waiters();
        Ok(())
    }

    /// Moves the read position of a queue to its start, its end or a time. Returns the new offset.
    ///
    /// # Errors
    /// The queue is not assigned to this consumer, or the offset lookup fails.
    pub async fn seek_to(
        &self,
        queue: &MessageQueue,
        position: InitialOffset,
    ) -> Result<i64, Error> {
        let missing = || Error::NoQueue { topic: queue.to_string(), what: "assigned" };
        let routed = self.0.reader.positions().get(queue).map(|state| state.routed.clone());
        let offset =
            offsets::query(&self.0.reader.client, &routed.ok_or_else(missing)?, position).await?;
        self.seek(queue, offset)?;
        Ok(offset)
    }

    /// Stops reading a queue until [`Self::resume`].
    pub fn pause(&self, queue: &MessageQueue) {
        self.0.reader.positions().pause(queue);
    }

    /// Resumes a paused queue.
    pub fn resume(&self, queue: &MessageQueue) {
        self.0.reader.positions().resume(queue);
        self.0.changed.notify_waiters();
    }

    /// Commits all messages polled so far. A commit never decreases the group's offset.
    ///
    /// # Errors
    /// The commit of some queue failed; the other queues were committed. It is safe to retry.
    pub async fn commit(&self) -> Result<(), Error> {
        let all = self.0.reader.positions().uncommitted();
        self.0.commit(all).await
    }

    /// Returns the committed offset of a queue: the group's, or this client's in broadcast mode.
    ///
    /// # Errors
    /// The queue is not assigned to this consumer, or the lookup fails.
    pub async fn committed(&self, queue: &MessageQueue) -> Result<Option<i64>, Error> {
        let missing = || Error::NoQueue { topic: queue.to_string(), what: "assigned" };
        let routed = self.0.reader.positions().get(queue).map(|state| state.routed.clone());
        self.0.reader.committed(&routed.ok_or_else(missing)?).await
    }

    /// Runs a last automatic commit if enabled, deregisters so that the queues are reassigned at
    /// once, and stops the background tasks.
    pub async fn close(&self) {
        self.0.commit_processed().await;
        self.0.reader.client.close().await;
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Inner {
    /// Refreshes the queue assignment. On failure the current one is kept.
    async fn refresh_assignments(&self) {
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
                Ok(routed) => {
                    let mut positions = self.reader.positions();
                    let before = positions.queues();
                    positions.assign(&topic, &routed, &filter);
                    if positions.queues() != before {
                        info!(%topic, queues = routed.len(), "queues assigned");
                    }
                }
                Err(error) => {
                    debug!(%topic, %error, "failed to refresh the queue assignment");
                    client.warn_if_denied(&error);
                }
            }
        }
        self.changed.notify_waiters();
    }

    async fn commit_processed(&self) {
        let processed = std::mem::take(&mut *lock(&self.processed));
        if let Err(error) = self.commit(processed).await {
            debug!(%error, "failed to commit offsets; the next poll retries");
        }
    }

    /// Tries every queue, and returns the last error.
    async fn commit(&self, all: Vec<(RoutedQueue, i64)>) -> Result<(), Error> {
        let Reader { client, group, broadcast, .. } = &*self.reader;
        let mut end = Ok(());
        for (routed, offset) in all {
            let done = match broadcast {
                Some(store) => store.save(&routed.queue, offset).map_err(|error| {
                    tracing::error!(%error, queue = %routed.queue, "failed to save an offset");
                    Error::Application { what: "the offset store" }
                }),
                None => {
                    self.reader.announce_seek(&routed).await;
                    offsets::update(client, group, &routed, offset).await
                }
            };
            match done {
                Ok(()) => self.reader.positions().committed(&routed.queue, offset),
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
