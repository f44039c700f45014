//! Classic pulls that the broker in this process serves. It writes their records itself, and they
//! wait for messages without a task.

use std::{
    net::SocketAddr,
    task::Waker,
    time::{Duration, Instant},
};

use bytes::Bytes;
use proto::{
    ClientId, ConsumerGroup, InvalidName, Queue, QueueId, QueueOffset, classic, clock::millis,
    hop_rpc::Reader, v2::FilterExpression,
};

/// A validated [`classic::Pull`], which documents the fields.
#[derive(Debug)]
pub struct ClassicPull {
    pub group: ConsumerGroup,
    pub queue: Queue,
    pub offset: QueueOffset,
    pub max_messages: u32,
    pub max_bytes: u64,
    pub filter: Option<Box<FilterExpression>>,
    pub subscription_version: i64,
    pub checks_tags: bool,
    /// The leader has just given the client this offset, which an outdated state could misread.
    pub is_repositioned: bool,
    pub client: Option<ClientId>,
    pub reader: Reader,
    pub wait_until: Instant,
    pub deadline: Instant,
}

impl ClassicPull {
    /// Validates a forwarded pull, which may wait for `wait`.
    ///
    /// # Errors
    /// The name of the group or of the topic is invalid.
    pub fn from_wire(
        wire: classic::Pull,
        wait: Duration,
        deadline: Instant,
    ) -> Result<Self, InvalidName> {
        let queue = wire.queue.unwrap_or_default();
        Ok(Self {
            group: wire.group.parse()?,
            queue: Queue { topic: queue.topic.parse()?, id: QueueId(queue.id) },
            offset: QueueOffset(wire.offset),
            max_messages: wire.max_messages,
            max_bytes: wire.max_bytes,
            filter: wire.filter.map(Box::new),
            subscription_version: wire.subscription_version,
            checks_tags: wire.checks_tags,
            is_repositioned: false,

            client: wire.client_id.parse().ok(),
            reader: Reader::default(),
            wait_until: Instant::now() + wait,
            deadline,
        })
    }

    pub fn filter_bytes(&self) -> usize {
        self.filter.as_ref().map_or(0, |filter| filter.expression.len())
    }

    pub fn to_wire(&self) -> classic::Pull {
        classic::Pull {
            group: self.group.to_string(),
            queue: Some(classic::Queue {
                topic: self.queue.topic.to_string(),
                id: self.queue.id.0,
            }),
            offset: self.offset.0,
            max_messages: self.max_messages,
            wait_ms: millis(self.wait_until.saturating_duration_since(Instant::now())),
            filter: self.filter.as_deref().cloned(),
            subscription_version: self.subscription_version,
            client_id: self.client.as_ref().map(ToString::to_string).unwrap_or_default(),
            checks_tags: self.checks_tags,
            max_bytes: self.max_bytes,
        }
    }
}

/// The response to a classic pull.
#[derive(Debug, Default)]
pub struct PulledRecords {
    /// The status and the offsets, without messages.
    pub response: classic::Response,
    /// The body of the response frame.
    pub records: Bytes,
    /// The node id of a follower that should serve the next pull.
    pub follower: Option<u64>,
}

/// The result of [`LocalPull::advance`].
#[derive(Debug)]
pub enum PullStep {
    Done(Box<PulledRecords>),
    /// There is no message yet. Advance it again when it is woken, or its wait has ended.
    Waiting,
    /// This node cannot serve it; the leader may.
    Forward,
    /// This node's role has changed. Begin the pull again.
    Restart,
}

/// The broker's state of one pull. Dropping it cancels the pull.
#[tonic::async_trait]
pub trait LocalPull: Send + Sync {
    /// Reads the messages that there are, as records with this store host.
    async fn advance(&mut self, request: &ClassicPull, store_host: SocketAddr) -> PullStep;

    /// Wakes `waker` once if the queue has changed since [`PullStep::Waiting`], or when it does.
    fn wake_on_change(&mut self, waker: Waker);
}
