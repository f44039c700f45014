//! The producer's builder.

use std::{future::Future, sync::Arc};

use super::{
    Inner, Options, Producer, QueueSelector,
    batcher::Batcher,
    sender::BatchSender,
    streams::Streams,
    transaction::{self, Checker, Resolution},
};
use crate::{ClientConfig, ConfigError, Error, MessageView, Propagation, settings::Role, startup};

/// The first attempt and two retries.
const ATTEMPTS: u32 = 3;
const MAX_MESSAGES: usize = 10_000;
const MAX_BYTES: usize = 64 << 20;

/// Builds a [`Producer`].
#[derive(Clone)]
#[must_use = "nothing happens before `build`"]
pub struct ProducerBuilder {
    config: ClientConfig,
    options: Options,
    topics: Vec<String>,
    checker: Option<Checker>,
    avoid_slow: bool,
    max_messages: usize,
    max_bytes: usize,
}

impl Producer {
    /// Creates a builder.
    pub fn builder(config: ClientConfig) -> ProducerBuilder {
        ProducerBuilder::new(config)
    }
}

impl ProducerBuilder {
    fn new(config: ClientConfig) -> Self {
        let options = Options {
            attempts: ATTEMPTS,
            fail_fast: false,
            streamed: true,
            compress_from: None,
            selector: QueueSelector::default(),
            propagation: None,
        };
        Self {
            config,
            options,
            topics: Vec::new(),
            checker: None,
            avoid_slow: false,
            max_messages: MAX_MESSAGES,
            max_bytes: MAX_BYTES,
        }
    }

    /// Declares a topic. `build` fetches its route and fails if it does not exist, and the producer
    /// receives its transaction checks.
    pub fn topic(mut self, topic: impl Into<String>) -> Self {
        self.topics.push(topic.into());
        self
    }

    /// Sets how many times a send is retried. A retry prefers another broker, but a message with an
    /// unknown outcome first goes to the same broker group, which deduplicates it. Default: 2.
    pub fn retries(mut self, retries: u32) -> Self {
        self.options.attempts = retries.saturating_add(1);
        self
    }

    /// At the in-flight limit, fails with [`Error::Overloaded`] instead of waiting. Default: off.
    pub fn fail_fast(mut self, fail_fast: bool) -> Self {
        self.options.fail_fast = fail_fast;
        self
    }

    /// Sets the maximum number of in-flight messages from [`Producer::submit`]. Default: 10,000.
    pub fn max_in_flight(mut self, messages: usize) -> Self {
        self.max_messages = messages;
        self
    }

    /// Sets the maximum total size of in-flight messages from [`Producer::submit`]. Default: 64
    /// MiB.
    pub fn max_in_flight_bytes(mut self, bytes: usize) -> Self {
        self.max_bytes = bytes;
        self
    }

    /// Compresses bodies of at least this size with gzip. The official Rust client cannot read such
    /// messages; all others can. Default: off.
    pub fn compress_from(mut self, bytes: usize) -> Self {
        self.options.compress_from = Some(bytes);
        self
    }

    /// Sets the queue selector. Default: round-robin.
    pub fn selector(mut self, selector: QueueSelector) -> Self {
        self.options.selector = selector;
        self
    }

    /// Temporarily avoids slow broker groups and addresses (RocketMQ's `sendLatencyFaultEnable`);
    /// failed ones are always avoided. A queue chosen by a key, a function or a message group is
    /// still used. Default: off.
    pub fn latency_fault_tolerance(mut self, enable: bool) -> Self {
        self.avoid_slow = enable;
        self
    }

    /// Whether to use produce streams if the server supports them. Default: on.
    pub fn streamed(mut self, streamed: bool) -> Self {
        self.options.streamed = streamed;
        self
    }

    /// Attaches the current trace context to sent messages.
    pub fn propagation(mut self, propagation: Propagation) -> Self {
        self.options.propagation = Some(propagation);
        self
    }

    /// Sets the transaction checker, which resolves transactions that were left open. It may be
    /// called several times for one message, and in a process that did not send it.
    pub fn checker<F>(mut self, checker: impl Fn(MessageView) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Resolution> + Send + 'static,
    {
        self.checker = Some(Arc::new(move |message| Box::pin(checker(message))));
        self
    }

    /// Connects to the cluster.
    ///
    /// # Errors
    /// A setting is invalid, a topic does not exist, or no access point responds.
    pub async fn build(self) -> Result<Producer, Error> {
        if self.max_messages == 0 || self.max_bytes == 0 {
            return Err(ConfigError::Zero { setting: "a bound of the producer" }.into());
        }
        let role = Role::Producer { topics: self.topics, attempts: self.options.attempts };
        let (client, checks) = startup::connect(self.config, role, self.avoid_slow).await?;
        tokio::spawn(transaction::handle_checks(Arc::clone(&client), self.checker, checks));
        let sender = Arc::new(BatchSender { client, streams: Streams::default() });
        let batcher = Batcher::start(
            Arc::clone(&sender),
            self.options.attempts,
            self.options.streamed,
            self.max_messages,
            self.max_bytes,
        );
        Ok(Producer(Arc::new(Inner::new(sender, batcher, self.options))))
    }
}

impl std::fmt::Debug for ProducerBuilder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ProducerBuilder")
            .field("config", &self.config)
            .field("options", &self.options)
            .field("topics", &self.topics)
            .finish_non_exhaustive()
    }
}
