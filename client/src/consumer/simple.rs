//! The simple consumer, which receives and acknowledges messages on request.

use std::{
    sync::{
        Arc, PoisonError, RwLock,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures::{Stream, StreamExt, stream};
use proto::{limits, v2};

use super::{
    lite::LiteSubscriptions,
    rpc::{self, ReceiveRequest},
    start_from::{self, StartFrom},
};
use crate::{
    ClientConfig, ConfigError, Error, FilterExpression, MessageView, client::Client, ids, session,
    settings::Role, startup,
};

/// Default long-poll timeout of a receive.
const LONG_POLL_TIMEOUT: Duration = Duration::from_secs(15);

/// Builds a [`SimpleConsumer`].
#[derive(Clone, Debug)]
#[must_use = "nothing happens before `build`"]
pub struct SimpleConsumerBuilder {
    config: ClientConfig,
    group: String,
    subscriptions: Vec<(String, FilterExpression)>,
    wait: Duration,
    max_batch: usize,
    start_from: StartFrom,
    bind_topic: Option<String>,
}

impl SimpleConsumerBuilder {
    subscribe!("Subscribes to a topic with a filter.");

    /// Makes this a lite consumer of a parent topic, replacing any subscription. It receives the
    /// lite topics added through [`SimpleConsumer::lite`], each in order.
    pub fn bind_topic(mut self, topic: impl Into<String>) -> Self {
        let topic = topic.into();
        self.subscriptions = vec![(topic.clone(), "*".into())];
        self.bind_topic = Some(topic);
        self
    }

    /// Sets how long a receive waits for messages, at most 20 s. Default: 15 s.
    pub fn await_duration(mut self, wait: Duration) -> Self {
        self.wait = wait;
        self
    }

    /// Sets the maximum number of messages per receive, from 1 to 1024. Large batches drain a
    /// backlog several times as fast. Apache RocketMQ returns at most 32. Default: 32.
    pub fn max_batch(mut self, messages: usize) -> Self {
        self.max_batch = messages.clamp(1, limits::BULK_RECEIVE_BATCH);
        self
    }

    /// Sets where a consumer group without committed offsets starts. Default: the server decides.
    pub fn start_from(mut self, start_from: StartFrom) -> Self {
        self.start_from = start_from;
        self
    }

    /// Connects to the cluster.
    ///
    /// # Errors
    /// A setting is invalid, a topic does not exist, or no access point responds.
    pub async fn build(self) -> Result<SimpleConsumer, Error> {
        if self.subscriptions.is_empty() {
            return Err(ConfigError::NoSubscription.into());
        }
        self.subscriptions.iter().try_for_each(|(_, filter)| filter.check())?;
        let role = Role::Consumer {
            kind: match self.bind_topic {
                Some(_) => v2::ClientType::LiteSimpleConsumer,
                None => v2::ClientType::SimpleConsumer,
            },
            group: self.group.clone(),
            subscriptions: self.subscriptions.clone(),
        };
        let (client, _checks) = startup::connect(self.config, role, false).await?;
        let lite = match self.bind_topic {
            Some(topic) => Some(LiteSubscriptions::start(&client, &self.group, topic).await?),
            None => None,
        };
        let inner = Inner {
            lite,
            client,
            group: self.group,
            subscriptions: RwLock::new(self.subscriptions),
            wait: self.wait.min(limits::LONG_POLL_MAX),
            max_batch: self.max_batch,
            turn: AtomicUsize::new(usize::from(rand::random::<u16>())),
        };
        for (topic, _) in &inner.subscriptions() {
            start_from::apply(&inner.client, &inner.group, topic, self.start_from).await?;
        }
        Ok(SimpleConsumer(Arc::new(inner)))
    }
}

/// Receives messages on request. Clones share their state; dropping the last one stops the
/// background tasks.
///
/// ```no_run
/// # async fn example() -> Result<(), raftmq_client::Error> {
/// use std::time::Duration;
/// use raftmq_client::{ClientConfig, SimpleConsumer};
///
/// let config = ClientConfig::new("127.0.0.1:9876")?;
/// let consumer = SimpleConsumer::builder(config, "billing").subscribe("orders", "*").build().await?;
/// for message in consumer.receive(16, Duration::from_secs(30)).await? {
///     println!("{:?}", message.body());
///     consumer.ack(&message).await?;
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct SimpleConsumer(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    lite: Option<LiteSubscriptions>,
    client: Arc<Client>,
    group: String,
    subscriptions: RwLock<Vec<(String, FilterExpression)>>,
    wait: Duration,
    max_batch: usize,
    turn: AtomicUsize,
}

impl Inner {
    fn subscriptions(&self) -> Vec<(String, FilterExpression)> {
        self.subscriptions.read().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.client.stop();
    }
}

impl SimpleConsumer {
    /// Creates a builder for a member of this consumer group.
    pub fn builder(config: ClientConfig, group: impl Into<String>) -> SimpleConsumerBuilder {
        SimpleConsumerBuilder {
            config,
            group: group.into(),
            subscriptions: Vec::new(),
            wait: LONG_POLL_TIMEOUT,
            max_batch: limits::RECEIVE_BATCH,
            start_from: StartFrom::Server,
            bind_topic: None,
        }
    }

    /// The lite subscriptions; `None` unless built with [`SimpleConsumerBuilder::bind_topic`].
    #[must_use]
    pub fn lite(&self) -> Option<&LiteSubscriptions> {
        self.0.lite.as_ref()
    }

    /// Receives up to `max` messages (see [`SimpleConsumerBuilder::max_batch`]), or none if the
    /// poll times out. Subscribed topics are polled round-robin.
    ///
    /// The messages are invisible to the rest of the group for `invisible` (10 s to 12 h).
    /// Acknowledge them within that time.
    ///
    /// # Errors
    /// If the outcome is unknown, messages may have been delivered; they are redelivered later.
    pub async fn receive(
        &self,
        max: usize,
        invisible: Duration,
    ) -> Result<Vec<MessageView>, Error> {
        let inner = &self.0;
        if inner.client.is_closed() {
            return Err(Error::Closed);
        }
        let turn = inner.turn.fetch_add(1, Ordering::Relaxed);
        let subscriptions = inner.subscriptions();
        let Some((topic, filter)) = subscriptions.get(turn % subscriptions.len().max(1)) else {
            return Err(ConfigError::NoSubscription.into());
        };
        let route = inner.client.route(topic).await?;
        let queues = route.readable(topic)?;
        let routed = &queues[turn / subscriptions.len() % queues.len()];
        let attempt_id = ids::message_id();
        let receive = ReceiveRequest {
            group: &inner.group,
            routed,
            filter,
            batch: max.clamp(1, inner.max_batch),
            invisible: Some(invisible),
            poll: inner.wait,
            attempt_id: &attempt_id,
        };
        rpc::receive(&inner.client, &receive).await
    }

    /// Returns a stream of messages that ends when the consumer is closed. After an error it
    /// retries a second later.
    pub fn messages(
        &self,
        invisible: Duration,
    ) -> impl Stream<Item = Result<MessageView, Error>> + use<> {
        const RETRY_DELAY: Duration = Duration::from_secs(1);
        let consumer = self.clone();
        let batches = stream::unfold((consumer, false), move |(consumer, failed)| async move {
            if failed {
                tokio::time::sleep(RETRY_DELAY).await;
            }
            let batch = consumer.receive(usize::MAX, invisible).await;
            if matches!(batch, Err(Error::Closed)) {
                return None;
            }
            let failed = batch.is_err();
            let items = match batch {
                Ok(messages) => messages.into_iter().map(Ok).collect(),
                Err(error) => vec![Err(error)],
            };
            Some((stream::iter(items), (consumer, failed)))
        });
        Box::pin(batches.flatten())
    }

    /// Acknowledges a message, so that it is not redelivered to the group.
    ///
    /// # Errors
    /// INVALID_RECEIPT_HANDLE if its invisible duration has expired; it may then be redelivered.
    pub async fn ack(&self, message: &MessageView) -> Result<(), Error> {
        let results = rpc::ack(&self.0.client, &self.0.group, &[message]).await;
        results.into_iter().next().unwrap_or(Ok(()))
    }

    /// Acknowledges several messages, batched by topic and broker. Returns one result for each, in
    /// order.
    pub async fn ack_all(&self, messages: &[MessageView]) -> Vec<Result<(), Error>> {
        super::acker::ack_many(&self.0.client, &self.0.group, messages).await
    }

    /// Makes a message visible to the group again `invisible` from now; zero releases it at once.
    /// Updates the receipt handle in `message`.
    ///
    /// # Errors
    /// INVALID_RECEIPT_HANDLE if its invisible duration has expired.
    pub async fn change_invisible_duration(
        &self,
        message: &mut MessageView,
        invisible: Duration,
    ) -> Result<(), Error> {
        let inner = &self.0;
        let handle = rpc::change_invisible(&inner.client, &inner.group, message, invisible).await?;
        if !handle.is_empty() {
            message.set_receipt_handle(handle);
        }
        Ok(())
    }

    /// Subscribes to a topic, or changes its filter.
    ///
    /// # Errors
    /// The filter is invalid, or the topic does not exist.
    pub async fn subscribe(
        &self,
        topic: &str,
        filter: impl Into<FilterExpression>,
    ) -> Result<(), Error> {
        let filter = filter.into();
        self.0.client.subscribe(topic, &filter).await?;
        let mut all = self.0.subscriptions.write().unwrap_or_else(PoisonError::into_inner);
        all.retain(|(known, _)| known != topic);
        all.push((topic.to_owned(), filter));
        drop(all);
        session::reconcile(&self.0.client);
        Ok(())
    }

    /// Unsubscribes from a topic.
    pub fn unsubscribe(&self, topic: &str) {
        self.0.client.role.send_if_modified(|role| role.unsubscribe(topic));
        let mut all = self.0.subscriptions.write().unwrap_or_else(PoisonError::into_inner);
        all.retain(|(known, _)| known != topic);
    }

    /// Deregisters and stops the background tasks. Unacknowledged messages are redelivered when
    /// their invisible duration expires.
    pub async fn close(&self) {
        self.0.client.close().await;
    }
}
