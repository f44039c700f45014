//! The push consumer, which calls a listener with each message.

use std::{fmt, sync::Arc, time::Duration};

use proto::v2;
use tokio::{
    sync::{Notify, Semaphore, watch},
    time::timeout,
};
use tracing::warn;

use super::{
    acker::Acker,
    lite::LiteSubscriptions,
    start_from::{self, StartFrom},
};
use crate::{
    ClientConfig, ConfigError, Error, FilterExpression, MessageView, Propagation, client::Client,
    session, settings::Role, startup,
};

mod listener;
mod poll;
mod work;

use listener::Listener;

pub use listener::ConsumeResult;

/// Default number of concurrent listener calls.
const CONCURRENCY: usize = 20;
/// The number of received messages whose outcome is not yet known.
const CACHED: usize = 1024;
/// Default time that `close` waits for listeners and acknowledgements.
const GRACE: Duration = Duration::from_secs(30);

/// Builds a [`PushConsumer`].
#[derive(Clone)]
#[must_use = "nothing happens before `build`"]
pub struct PushConsumerBuilder {
    config: ClientConfig,
    group: String,
    subscriptions: Vec<(String, FilterExpression)>,
    concurrency: usize,
    cached: usize,
    at_most_once: bool,
    grace: Duration,
    start_from: StartFrom,
    bind_topic: Option<String>,
    propagation: Option<Propagation>,
}

impl PushConsumerBuilder {
    subscribe!("Subscribes to a topic with a filter.");

    /// Makes this a lite consumer of a parent topic, replacing any subscription. It receives the
    /// lite topics added through [`PushConsumer::lite`], each in order.
    pub fn bind_topic(mut self, topic: impl Into<String>) -> Self {
        let topic = topic.into();
        self.subscriptions = vec![(topic.clone(), "*".into())];
        self.bind_topic = Some(topic);
        self
    }

    /// Sets the maximum number of concurrent listener calls, across all topics. Default: 20.
    pub fn concurrency(mut self, listeners: usize) -> Self {
        self.concurrency = listeners;
        self
    }

    /// Sets the maximum number of received messages whose outcome is not yet known. Default: 1024.
    pub fn max_cached(mut self, messages: usize) -> Self {
        self.cached = messages;
        self
    }

    /// Acknowledges each message before calling the listener: nothing is delivered twice, but a
    /// crash or a failure loses the message. Default: off, which acknowledges afterwards (at least
    /// once).
    pub fn at_most_once(mut self, at_most_once: bool) -> Self {
        self.at_most_once = at_most_once;
        self
    }

    /// Sets how long [`PushConsumer::close`] waits for listeners and acknowledgements. Default: 30
    /// s.
    pub fn grace(mut self, grace: Duration) -> Self {
        self.grace = grace;
        self
    }

    /// Sets where a consumer group without committed offsets starts. Default: the server decides.
    pub fn start_from(mut self, start_from: StartFrom) -> Self {
        self.start_from = start_from;
        self
    }

    /// Continues the traces of received messages.
    pub fn propagation(mut self, propagation: Propagation) -> Self {
        self.propagation = Some(propagation);
        self
    }

    /// Connects, and starts calling `listener` with messages. The consumer group's configuration
    /// decides whether message groups are consumed in order.
    ///
    /// # Errors
    /// A setting is invalid, a topic does not exist, or no access point responds.
    pub async fn listen<F>(
        self,
        listener: impl Fn(MessageView) -> F + Send + Sync + 'static,
    ) -> Result<PushConsumer, Error>
    where
        F: Future<Output = ConsumeResult> + Send + 'static,
    {
        if self.subscriptions.is_empty() {
            return Err(ConfigError::NoSubscription.into());
        }
        if self.concurrency == 0 || self.cached == 0 {
            return Err(ConfigError::Zero { setting: "a bound of the consumer" }.into());
        }
        self.subscriptions.iter().try_for_each(|(_, filter)| filter.check())?;
        let role = Role::Consumer {
            kind: match self.bind_topic {
                Some(_) => v2::ClientType::LitePushConsumer,
                None => v2::ClientType::PushConsumer,
            },
            group: self.group.clone(),
            subscriptions: self.subscriptions.clone(),
        };
        let (client, _checks) = startup::connect(self.config, role, false).await?;
        let lite = match self.bind_topic {
            Some(topic) => Some(LiteSubscriptions::start(&client, &self.group, topic).await?),
            None => None,
        };
        // If the rest fails or is cancelled, dropping this stops the client.
        let consumer = PushConsumer(Arc::new(Inner {
            lite,
            cached: self.cached.min(Semaphore::MAX_PERMITS >> 3),
            grace: self.grace,
            shared: Arc::new(Shared {
                acker: Acker::start(Arc::clone(&client), self.group.clone()),
                permits: Arc::new(Semaphore::new(self.cached.min(Semaphore::MAX_PERMITS >> 3))),
                listener_permits: Semaphore::new(self.concurrency.min(Semaphore::MAX_PERMITS >> 3)),
                listener: Listener::new(listener),
                at_most_once: self.at_most_once,
                propagation: self.propagation,
                paused: watch::Sender::new(false),
                stopping: watch::Sender::new(false),
                rescan: Notify::new(),
                group: self.group,
                client,
            }),
        }));
        let shared = &consumer.0.shared;
        for (topic, _) in &self.subscriptions {
            start_from::apply(&shared.client, &shared.group, topic, self.start_from).await?;
        }
        tokio::spawn(poll::poll_assigned(Arc::clone(shared)));
        Ok(consumer)
    }
}

impl fmt::Debug for PushConsumerBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PushConsumerBuilder")
            .field("config", &self.config)
            .field("group", &self.group)
            .field("subscriptions", &self.subscriptions)
            .finish_non_exhaustive()
    }
}

/// Calls a listener with each message. Dropping it stops it at once; [`Self::close`] stops it
/// gracefully.
///
/// ```no_run
/// # async fn example() -> Result<(), raftmq_client::Error> {
/// use raftmq_client::{ClientConfig, ConsumeResult, PushConsumer};
///
/// let config = ClientConfig::new("127.0.0.1:9876")?;
/// let consumer = PushConsumer::builder(config, "billing")
///     .subscribe("orders", "*")
///     .listen(|message| async move {
///         println!("{:?}", message.body());
///         ConsumeResult::Success
///     })
///     .await?;
/// tokio::signal::ctrl_c().await.ok();
/// consumer.close().await;
/// # Ok(())
/// # }
/// ```
pub struct PushConsumer(Arc<Inner>);

struct Inner {
    lite: Option<LiteSubscriptions>,
    shared: Arc<Shared>,
    cached: usize,
    grace: Duration,
}

/// State shared by the tasks of one consumer.
struct Shared {
    client: Arc<Client>,
    group: String,
    acker: Acker,
    /// One permit per message whose outcome is not yet known.
    permits: Arc<Semaphore>,
    /// One permit per running listener call.
    listener_permits: Semaphore,
    listener: Listener,
    at_most_once: bool,
    propagation: Option<Propagation>,
    paused: watch::Sender<bool>,
    /// Once true, no new work starts.
    stopping: watch::Sender<bool>,
    /// Triggers an immediate assignment refresh.
    rescan: Notify,
}

impl Shared {
    fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.shared.stopping.send_replace(true);
        self.shared.client.stop();
    }
}

impl PushConsumer {
    /// Creates a builder for a member of this consumer group.
    pub fn builder(config: ClientConfig, group: impl Into<String>) -> PushConsumerBuilder {
        PushConsumerBuilder {
            config,
            group: group.into(),
            subscriptions: Vec::new(),
            concurrency: CONCURRENCY,
            cached: CACHED,
            at_most_once: false,
            grace: GRACE,
            start_from: StartFrom::Server,
            bind_topic: None,
            propagation: None,
        }
    }

    /// The lite subscriptions; `None` unless built with [`PushConsumerBuilder::bind_topic`].
    #[must_use]
    pub fn lite(&self) -> Option<&LiteSubscriptions> {
        self.0.lite.as_ref()
    }

    /// Subscribes to a topic, or changes its filter. Messages already received are still consumed.
    ///
    /// # Errors
    /// The filter is invalid, or the topic does not exist.
    pub async fn subscribe(
        &self,
        topic: &str,
        filter: impl Into<FilterExpression>,
    ) -> Result<(), Error> {
        let filter = filter.into();
        let shared = &self.0.shared;
        if shared.client.subscribe(topic, &filter).await? {
            session::reconcile(&shared.client);
            shared.rescan.notify_one();
        }
        Ok(())
    }

    /// Unsubscribes from a topic. Messages already received are still consumed.
    pub fn unsubscribe(&self, topic: &str) {
        let shared = &self.0.shared;
        if shared.client.role.send_if_modified(|role| role.unsubscribe(topic)) {
            shared.rescan.notify_one();
        }
    }

    /// Stops receiving until [`Self::resume`]. Messages already received are still consumed.
    pub fn pause(&self) {
        self.0.shared.paused.send_replace(true);
    }

    /// Resumes receiving.
    pub fn resume(&self) {
        self.0.shared.paused.send_replace(false);
    }

    /// The number of received messages whose outcome is not yet known.
    #[must_use]
    pub fn cached(&self) -> usize {
        self.0.cached.saturating_sub(self.0.shared.permits.available_permits())
    }

    /// Stops receiving, waits for running listeners and their acknowledgements, and deregisters.
    /// Messages whose listener had not started then go to other members at once. Returns whether
    /// everything finished within the grace period.
    pub async fn close(self) -> bool {
        let shared = &self.0.shared;
        shared.stopping.send_replace(true);
        let all = u32::try_from(self.0.cached).unwrap_or(u32::MAX);
        let ended = timeout(self.0.grace, shared.permits.acquire_many(all)).await.is_ok();
        if !ended {
            warn!(cached = self.cached(), "closed before every listener had finished");
        }
        shared.client.close().await;
        ended
    }
}

impl fmt::Debug for PushConsumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PushConsumer")
            .field("group", &self.0.shared.group)
            .field("cached", &self.cached())
            .finish_non_exhaustive()
    }
}
