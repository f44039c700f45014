//! The producer.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use proto::{clock, v2};
use tokio::time::timeout;
use tracing::{Instrument, debug, info_span};

use crate::{Error, Message, Propagation, client::Client, error::check, session, settings::Role};

mod batcher;
mod builder;
mod lanes;
mod outgoing;
mod proxy_batch;
mod receipt;
mod selector;
mod sender;
mod streams;
mod transaction;

use batcher::{Batcher, Completion};
use lanes::Lane;
use outgoing::{EncodeContext, Outgoing};
use receipt::receipt;
use selector::QueueChoice;
use sender::{Batch, BatchSender};

pub use batcher::SendFuture;
pub use builder::ProducerBuilder;
pub use receipt::SendReceipt;
pub use selector::QueueSelector;
pub use transaction::{Resolution, Transaction};

/// How long `close` waits for in-flight messages: enough for all attempts of a send.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(15);

/// Sends messages. Clones share their state; dropping the last one stops the background tasks.
///
/// ```no_run
/// # async fn example() -> Result<(), raftmq_client::Error> {
/// use raftmq_client::{ClientConfig, Message, Producer};
///
/// let config = ClientConfig::new("127.0.0.1:9876")?;
/// let producer = Producer::builder(config).topic("orders").build().await?;
/// let receipt = producer.send(Message::new("orders", "two apples")).await?;
/// println!("stored as {} at {}", receipt.message_id(), receipt.offset());
/// producer.close().await;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Producer(Arc<Inner>);

/// The settings that apply to each send.
#[derive(Clone, Debug)]
struct Options {
    attempts: u32,
    fail_fast: bool,
    streamed: bool,
    compress_from: Option<usize>,
    selector: QueueSelector,
    propagation: Option<Propagation>,
}

struct Inner {
    sender: Arc<BatchSender>,
    batcher: Batcher,
    options: Options,
    turn: AtomicUsize,
    submitted: AtomicUsize,
    closed: AtomicBool,
}

impl Inner {
    fn new(sender: Arc<BatchSender>, batcher: Batcher, options: Options) -> Self {
        // A random start, so that producers that start together use different queues.
        let turn = AtomicUsize::new(usize::from(rand::random::<u16>()));
        Self {
            sender,
            batcher,
            options,
            turn,
            submitted: AtomicUsize::new(0),
            closed: AtomicBool::new(false),
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.sender.client.stop();
    }
}

/// An encoded message and its selected queue.
struct Prepared {
    outgoing: Outgoing,
    queue: QueueChoice,
}

impl Producer {
    fn client(&self) -> &Arc<Client> {
        &self.0.sender.client
    }

    /// Sends a message and waits until it is stored.
    ///
    /// # Errors
    /// [`Error::outcome`] tells whether the message may have been stored.
    pub async fn send(&self, message: Message) -> Result<SendReceipt, Error> {
        self.send_to(message, &self.0.options.selector).await
    }

    /// Like [`Self::send`], with the queue chosen by `selector`.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub async fn send_to(
        &self,
        message: Message,
        selector: &QueueSelector,
    ) -> Result<SendReceipt, Error> {
        let span = info_span!("send", topic = %message.topic, message_id = tracing::field::Empty);
        let send = async {
            let turn = self.0.turn.fetch_add(1, Ordering::Relaxed);
            let prepared = self.prepare(message, selector, turn, false).await?;
            tracing::Span::current().record("message_id", prepared.outgoing.message_id.as_str());
            let (_, receipt) = self.send_prepared(prepared, true).await?;
            Ok(receipt)
        };
        send.instrument(span).await
    }

    /// Sends messages of one topic to one queue, in order. Either all are stored or none.
    ///
    /// # Errors
    /// As [`Self::send`], for the entire batch. Also if the messages differ in topic or message
    /// group.
    pub async fn send_batch(&self, messages: Vec<Message>) -> Result<Vec<SendReceipt>, Error> {
        let turn = self.0.turn.fetch_add(1, Ordering::Relaxed);
        let mut encoded = Vec::new();
        let mut ids = Vec::new();
        let mut queue = None;
        let mut topic: Option<String> = None;
        for message in messages {
            let prepared = self.prepare(message, &self.0.options.selector, turn, false).await?;
            if let Some(one) = topic.as_ref().filter(|one| **one != prepared.outgoing.topic) {
                let one = one.parse()?;
                let other = prepared.outgoing.topic.parse()?;
                return Err(proto::InvalidMessage::MixedTopics { one, other }.into());
            }
            topic.get_or_insert_with(|| prepared.outgoing.topic.clone());
            queue.get_or_insert(prepared.queue);
            encoded.push(prepared.outgoing.encoded);
            ids.push(prepared.outgoing.message_id);
        }
        let (Some(topic), Some(queue)) = (topic, queue) else { return Ok(Vec::new()) };
        let batch = self.batch(topic, encoded, queue, true);
        let results = match self.0.sender.send_batch(&batch).await {
            (results, None) => results,
            (results, Some(error)) if results.is_empty() => return Err(error),
            (_, Some(error)) => return Err(Error::AfterUnknown { last: Box::new(error) }),
        };
        let mut receipts = Vec::with_capacity(ids.len());
        let mut ids = ids.into_iter();
        for (entries, address) in results {
            for (entry, id) in entries.into_iter().zip(&mut ids) {
                receipts.push(receipt(address.as_str(), id, entry)?);
            }
        }
        Ok(receipts)
    }

    /// Queues a message for an asynchronous send, and returns a future of its result. Waits only at
    /// the in-flight limit. Messages of one message group keep their submission order.
    ///
    /// This is the fastest way to send: messages submitted while others are in flight are batched.
    ///
    /// # Errors
    /// The message is rejected before it is sent, or the in-flight limit is reached and the
    /// producer is set to fail fast.
    pub async fn submit(&self, message: Message) -> Result<SendFuture, Error> {
        let (done, future) = SendFuture::new();
        self.enqueue(message, done).await?;
        Ok(future)
    }

    /// Like [`Self::submit`], with a callback for the result. The callback runs on a task of the
    /// runtime and must not block.
    ///
    /// # Errors
    /// As [`Self::submit`]; the callback is then not called.
    pub async fn submit_with(
        &self,
        message: Message,
        done: impl FnOnce(Result<SendReceipt, Error>) + Send + 'static,
    ) -> Result<(), Error> {
        self.enqueue(message, Completion::Callback(Box::new(done))).await
    }

    /// Like [`Self::submit`], but discards the result. Use it for messages that may be lost.
    ///
    /// # Errors
    /// As [`Self::submit`].
    pub async fn send_one_way(&self, message: Message) -> Result<(), Error> {
        let callback = |result: Result<SendReceipt, Error>| {
            if let Err(error) = result {
                debug!(%error, "a one-way message was not stored");
            }
        };
        self.enqueue(message, Completion::Callback(Box::new(callback))).await
    }

    /// Sends a half message, which consumers do not see until its transaction is committed.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub async fn send_transactional(&self, message: Message) -> Result<Transaction, Error> {
        let turn = self.0.turn.fetch_add(1, Ordering::Relaxed);
        let prepared = self.prepare(message, &self.0.options.selector, turn, true).await?;
        let topic = prepared.outgoing.topic.clone();
        let (address, receipt) = self.send_prepared(prepared, true).await?;
        Ok(Transaction::new(Arc::clone(&self.0.sender), topic, receipt, address))
    }

    /// Sends a half message, runs the local transaction `local`, and commits or rolls back
    /// according to its result: either both take effect or neither does.
    ///
    /// # Errors
    /// As [`Self::send`], or as [`Transaction::commit`] after the local transaction. In that case
    /// the broker calls the checker.
    pub async fn send_in_transaction<F>(
        &self,
        message: Message,
        local: impl FnOnce(SendReceipt) -> F,
    ) -> Result<(SendReceipt, Resolution), Error>
    where
        F: Future<Output = Resolution>,
    {
        let transaction = self.send_transactional(message).await?;
        let resolution = local(transaction.receipt().clone()).await;
        transaction.end(resolution).await?;
        Ok((transaction.receipt().clone(), resolution))
    }

    /// Cancels a delayed message that is not yet due, by its [`SendReceipt::recall_handle`].
    /// Returns the message id; the message is then never delivered. It is safe to retry.
    ///
    /// # Errors
    /// PRECONDITION_FAILED if the message was already delivered.
    pub async fn recall(&self, topic: &str, recall_handle: &str) -> Result<String, Error> {
        let client = self.client();
        let wait = client.config.request_timeout;
        client
            .with_failover(client.access_points(), |address| async move {
                let request = v2::RecallMessageRequest {
                    topic: Some(client.config.resource(topic)),
                    recall_handle: recall_handle.to_owned(),
                };
                let response = client
                    .unary(&address, request, wait, |mut rpc, request| async move {
                        rpc.recall_message(request).await
                    })
                    .await?;
                check(address.as_str(), response.status.as_ref())?;
                Ok(response.message_id)
            })
            .await
    }

    /// Waits until all messages submitted so far have a result.
    pub async fn flush(&self) {
        self.0.batcher.flush().await;
    }

    /// Waits up to 15 s for in-flight messages, deregisters, and stops the background tasks. Later
    /// sends fail.
    pub async fn close(&self) {
        self.0.closed.store(true, Ordering::Relaxed);
        if timeout(CLOSE_TIMEOUT, self.flush()).await.is_err() {
            debug!("closed with sends in flight");
        }
        self.client().close().await;
    }

    /// The producer's client id.
    #[must_use]
    pub fn client_id(&self) -> &str {
        self.client().id.as_str()
    }

    async fn enqueue(&self, message: Message, done: Completion) -> Result<(), Error> {
        let count = self.0.submitted.fetch_add(1, Ordering::Relaxed);
        let turn = count / selector::STICKY_MESSAGES;
        let prepared = self.prepare(message, &self.0.options.selector, turn, false).await?;
        let Prepared { outgoing, queue } = prepared;
        let Outgoing { topic, message_group, priority, message_id, encoded } = outgoing;
        // A message group keeps its lane even if the topic's queue count changes.
        let group = message_group.as_deref();
        let index = group.map_or(queue.index, |group| selector::hash(group, usize::MAX));
        let queue = QueueChoice { index, ..queue };
        let lane = Lane { topic, queue, message_group, priority };
        let wait = !self.0.options.fail_fast;
        self.0.batcher.submit(lane, message_id, encoded, done, wait).await
    }

    async fn prepare(
        &self,
        mut message: Message,
        selector: &QueueSelector,
        turn: usize,
        transactional: bool,
    ) -> Result<Prepared, Error> {
        if self.0.closed.load(Ordering::Relaxed) {
            return Err(Error::Closed);
        }
        if message.trace_context.is_none()
            && let Some(propagation) = &self.0.options.propagation
        {
            message.trace_context = propagation.current();
        }
        let client = self.client();
        let route = client.route(&message.topic).await?;
        self.announce(&message.topic);
        let queues = route.writable(&message.topic)?;
        let queue = selector.choose(queues, &message, turn)?;
        let settings = client.settings();
        let context = EncodeContext {
            config: &client.config,
            settings: &settings,
            route: &route,
            compress_from: self.0.options.compress_from,
            transactional,
            queue_id: queues[queue.index].queue.id(),
        };
        let outgoing = Outgoing::encode(message, context, clock::wall_now())?;
        Ok(Prepared { outgoing, queue })
    }

    /// Announces a new topic, because brokers send transaction checks only to producers that
    /// announced it.
    fn announce(&self, topic: &str) {
        let known = |role: &Role| role.has_topic(topic);
        let client = self.client();
        if known(&client.role.borrow()) {
            return;
        }
        if client.role.send_if_modified(|role| role.add_topic(topic)) {
            session::reconcile(client);
        }
    }

    async fn send_prepared(
        &self,
        prepared: Prepared,
        repeatable: bool,
    ) -> Result<(crate::address::Address, SendReceipt), Error> {
        let Prepared { outgoing, queue } = prepared;
        let Outgoing { topic, encoded, message_id, .. } = outgoing;
        let batch = self.batch(topic, vec![encoded], queue, repeatable);
        let (mut entries, address) = self.0.sender.send(&batch).await?;
        let entry = entries.pop().unwrap_or_default();
        let receipt = receipt(address.as_str(), message_id, entry)?;
        Ok((address, receipt))
    }

    fn batch(
        &self,
        topic: String,
        messages: Vec<bytes::Bytes>,
        queue: QueueChoice,
        repeatable: bool,
    ) -> Batch {
        let max_attempts = self.0.options.attempts;
        let streamed = self.0.options.streamed;
        Batch { topic, messages, queue, max_attempts, repeatable, streamed }
    }
}

impl fmt::Debug for Producer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Producer")
            .field("client_id", &self.client_id())
            .field("batcher", &self.0.batcher)
            .finish()
    }
}
