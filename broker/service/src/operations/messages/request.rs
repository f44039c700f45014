//! The requests of consumers.

use std::time::{Duration, Instant};

use proto::hop::CallId;
use proto::{
    ClientId, ConsumerGroup, Filter, QueueId, QueueOffset, RecallHandle, Topic, TransactionId, v2,
};

use crate::replica::guards::Consumer;

/// Time that a call needs before its deadline to begin another proposal.
pub(crate) const PROPOSAL_RESERVE: Duration = Duration::from_millis(300);

/// A receive call.
#[derive(Debug, Clone)]
pub struct ReceiveRequest {
    /// The calling client.
    pub client: ClientId,
    /// The consumer group.
    pub group: ConsumerGroup,
    /// The topic.
    pub topic: Topic,
    /// The queue to scan first; all queues are scanned.
    pub queue: Option<QueueId>,
    /// Selects the messages.
    pub filter: Filter,
    /// Maximum number of messages; at least 1.
    pub batch: usize,
    /// The invisible duration of the deliveries.
    pub invisible: Duration,
    /// Whether the leader renews the deliveries while the client is alive.
    pub auto_renew: bool,
    /// The client does not keep the order within a response, even if its consumer group is ordered.
    pub reorders_batches: bool,
    /// Hash of the id that identifies the call across retries. Used for FIFO delivery.
    pub attempt_id: Option<u64>,
    /// The access point's id for the call, with which it reports the outcome of the response.
    pub call: Option<CallId>,
    /// When to stop waiting for a message.
    pub wait_until: Instant,
    /// The client's deadline.
    pub deadline: Instant,
}

impl ReceiveRequest {
    pub(crate) fn consumer(&self) -> Consumer<'_> {
        Consumer { group: &self.group, topic: Some(&self.topic), client: Some(&self.client) }
    }

    pub(crate) fn subscriber(&self) -> (ClientId, ConsumerGroup, Topic) {
        (self.client.clone(), self.group.clone(), self.topic.clone())
    }

    /// Whether there is time for another round of reading or proposing.
    pub(crate) fn has_time(&self) -> bool {
        Instant::now() < self.wait_until || Instant::now() + PROPOSAL_RESERVE < self.deadline
    }
}

/// A pull call.
#[derive(Debug, Clone)]
pub struct Pull {
    /// The calling client.
    pub client: Option<ClientId>,
    /// The consumer group. It need not exist, and a pull does not create it.
    pub group: ConsumerGroup,
    /// The topic.
    pub topic: Topic,
    /// The queue.
    pub queue: QueueId,
    /// The offset to start at.
    pub offset: QueueOffset,
    /// Selects the messages.
    pub filter: Filter,
    /// Maximum number of messages; at least 1.
    pub batch: usize,
    /// When to stop waiting for a message.
    pub wait_until: Instant,
    /// The client's deadline.
    pub deadline: Instant,
}

impl Pull {
    pub(crate) fn consumer(&self) -> Consumer<'_> {
        Consumer { group: &self.group, topic: Some(&self.topic), client: self.client.as_ref() }
    }
}

/// The result of storing one message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sent {
    /// The message id that the client assigned.
    pub message_id: String,
    /// Its final offset. `None` while the message is in no queue.
    pub offset: Option<QueueOffset>,
    /// Transactional messages only.
    pub transaction: Option<TransactionId>,
    /// Delayed messages only: the handle for recalling it.
    pub recall: Option<RecallHandle>,
}

pub(crate) fn id_of(message: v2::Message) -> String {
    message.system_properties.map(|system| system.message_id).unwrap_or_default()
}
