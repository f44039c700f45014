//! The interface from a gateway to the broker in the same process.

pub mod pull;

use std::{
    pin::Pin,
    time::{Duration, Instant},
};

use futures::Stream;
use proto::{
    BrokerName, ClientId, ConsumerGroup, Queue, QueueOffset, SendMessageRequest, Topic, admin,
    classic,
    hop_rpc::{Reader, ReportDenialsRequest, RoundResult, SendBatch},
    session::GroupSettings,
    v2,
};
use tonic::Status;

use self::pull::{ClassicPull, LocalPull};
use crate::{Caller, TopicRoute};

/// The response stream of ReceiveMessage. Dropping it cancels the poll.
///
/// An `Err` from [`crate::status::refusal`] as the first item counts as a [`LeaderError`]: the
/// client has received nothing yet, so the gateway may retry on another node.
pub type ReceiveStream =
    Pin<Box<dyn Stream<Item = Result<v2::ReceiveMessageResponse, Status>> + Send + 'static>>;

/// The response stream of PullMessage. Dropping it cancels the pull. Its first item is treated as
/// in a [`ReceiveStream`].
pub type PullStream =
    Pin<Box<dyn Stream<Item = Result<v2::PullMessageResponse, Status>> + Send + 'static>>;

/// Why a node could not serve a leader operation. Errors meant for the client (an invalid name,
/// overload) are returned in the response's payload instead.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LeaderError {
    /// Another node is the leader, or none is. Not applied.
    NotLeader {
        /// Client address of the leader, if it is known.
        leader: Option<String>,
    },
    /// Refused before anything was proposed. Not applied.
    NotDone,
    /// Proposed, and the outcome is not known.
    Unknown,
}

/// The operations that only the leader of a broker group can perform, run on this node.
///
/// They never forward: finding the leader is the gateway's job. On a node that is not the leader,
/// an implementation must return [`LeaderError::NotLeader`] immediately.
///
/// The methods with a default are shortcuts through a replica on this node. The defaults are those of
/// a node that has none.
#[tonic::async_trait]
pub trait Local: Send + Sync + 'static {
    /// The broker group that this node replicates; none on a NameServer.
    fn broker_name(&self) -> Option<&BrokerName>;

    /// Stores the messages, all or none.
    async fn send_message(
        &self,
        caller: &Caller,
        request: SendMessageRequest,
    ) -> Result<v2::SendMessageResponse, LeaderError>;

    /// Delivers messages. Returns as soon as it is known that this node leads; the wait for
    /// messages happens in the stream.
    async fn receive_message(
        &self,
        caller: &Caller,
        request: v2::ReceiveMessageRequest,
    ) -> Result<ReceiveStream, LeaderError>;

    /// Marks deliveries as consumed.
    async fn ack_message(
        &self,
        caller: &Caller,
        request: v2::AckMessageRequest,
    ) -> Result<v2::AckMessageResponse, LeaderError>;

    /// Moves the time at which a delivery becomes visible again.
    async fn change_invisible_duration(
        &self,
        caller: &Caller,
        request: v2::ChangeInvisibleDurationRequest,
    ) -> Result<v2::ChangeInvisibleDurationResponse, LeaderError>;

    /// Reads messages from an offset on. Returns as soon as it is known that this node leads; the
    /// wait for messages happens in the stream.
    async fn pull_message(
        &self,
        caller: &Caller,
        request: v2::PullMessageRequest,
    ) -> Result<PullStream, LeaderError>;

    /// Commits an offset of a consumer group.
    async fn update_offset(
        &self,
        caller: &Caller,
        request: v2::UpdateOffsetRequest,
    ) -> Result<v2::UpdateOffsetResponse, LeaderError>;

    /// Reads the committed offset of a consumer group. Linearizable.
    async fn get_offset(
        &self,
        caller: &Caller,
        request: v2::GetOffsetRequest,
    ) -> Result<v2::GetOffsetResponse, LeaderError>;

    /// Looks up an offset of a queue. Linearizable.
    async fn query_offset(
        &self,
        caller: &Caller,
        request: v2::QueryOffsetRequest,
    ) -> Result<v2::QueryOffsetResponse, LeaderError>;

    /// Lists the live members of a consumer group that share a topic's queues, in ascending order.
    async fn group_members(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
    ) -> Result<Vec<ClientId>, LeaderError>;

    /// Recalls a delayed message.
    async fn recall_message(
        &self,
        caller: &Caller,
        request: v2::RecallMessageRequest,
    ) -> Result<v2::RecallMessageResponse, LeaderError>;

    /// Commits a transaction or rolls it back.
    async fn end_transaction(
        &self,
        caller: &Caller,
        request: v2::EndTransactionRequest,
    ) -> Result<v2::EndTransactionResponse, LeaderError>;

    /// Moves a message to the consumer group's dead-letter queue.
    async fn forward_message_to_dead_letter_queue(
        &self,
        caller: &Caller,
        request: v2::ForwardMessageToDeadLetterQueueRequest,
    ) -> Result<v2::ForwardMessageToDeadLetterQueueResponse, LeaderError>;

    /// Looks up a topic. Linearizable, so `None` means that this group does not have it. With
    /// `create`, a broker that creates topics on use creates it first.
    async fn describe_topic(
        &self,
        topic: &Topic,
        create: bool,
    ) -> Result<Option<TopicRoute>, LeaderError>;

    /// Fetches the settings for the members of a consumer group.
    async fn group_settings(&self, group: &ConsumerGroup) -> Result<GroupSettings, LeaderError>;

    /// Changes the lite topics that a client subscribes to.
    async fn sync_lite_subscription(
        &self,
        caller: &Caller,
        request: v2::SyncLiteSubscriptionRequest,
    ) -> Result<v2::SyncLiteSubscriptionResponse, LeaderError>;

    /// Runs an operation of a classic client. `reader` is the origin of a pull, a commit or an offset
    /// lookup.
    async fn classic(
        &self,
        caller: &Caller,
        request: classic::Request,
        reader: Reader,
    ) -> Result<classic::Response, LeaderError>;

    /// Takes the consumers that an access point has refused.
    fn note_denials(&self, request: ReportDenialsRequest) -> Result<(), LeaderError>;

    /// The read and write counts of this broker group's topics.
    async fn queue_configs(
        &self,
        request: admin::ListQueueConfigsRequest,
    ) -> Result<admin::ListQueueConfigsResponse, LeaderError>;

    /// The options of consumer groups.
    async fn group_options(
        &self,
        request: admin::ListGroupOptionsRequest,
    ) -> Result<admin::ListGroupOptionsResponse, LeaderError>;

    /// Whether this node leads, so that [`Self::store_round`] takes the rounds of its own clients.
    fn stores_rounds(&self) -> bool {
        false
    }

    /// Whether [`Self::store_round`] takes a batch for this queue, and does not leave it out.
    fn stores_at_once(&self, _queue: &Queue) -> bool {
        false
    }

    /// Proposes a round's batches in the first poll. Those that it leaves unfinished are sent again
    /// through [`Self::classic`].
    async fn store_round(&self, _batches: Vec<SendBatch>, _deadline: Instant) -> RoundResult {
        RoundResult::default()
    }

    /// When the replicas are far apart: how many unfinished rounds of sends another one may follow,
    /// and after what time.
    fn append_pipeline(&self) -> Option<(usize, Duration)> {
        None
    }

    /// Begins a classic pull on this replica; `None` if it must go to the leader. `subscription` is
    /// a filter that skips nothing the client wants, as far as its own heartbeat shows one.
    fn begin_classic_pull(
        &self,
        _request: &ClassicPull,
        _subscription: &dyn Fn() -> Option<v2::FilterExpression>,
    ) -> Option<Box<dyn LocalPull>> {
        None
    }

    /// Takes the offset that a pull carries, to commit it soon, and before any later classic commit
    /// or query of that offset. False if it needs a commit of its own.
    fn defer_commit(&self, _request: &ClassicPull, _offset: QueueOffset) -> bool {
        false
    }

    /// Tells the leader what this replica has served, so that a tool here sees it. Bounded by the deadline.
    async fn report_pulls(&self, _deadline: Instant) {}

    /// Whether this is the group's offset in a recent state of this replica.
    fn is_committed(&self, _group: &ConsumerGroup, _queue: &Queue, _offset: QueueOffset) -> bool {
        false
    }

    /// Whether `guards.lost_pulls` is on.
    fn forces_rebalances(&self) -> bool {
        true
    }

    /// Logs and counts a rebalance that this node forces on a consumer.
    fn note_forced_rebalance(&self, _group: &ConsumerGroup, _client: &str, _reason: &str) {}
}

/// The [`Local`] of a node without data: every request is forwarded.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoLocal;

const NOT_LEADER: LeaderError = LeaderError::NotLeader { leader: None };

#[tonic::async_trait]
impl Local for NoLocal {
    fn broker_name(&self) -> Option<&BrokerName> {
        None
    }

    async fn send_message(
        &self,
        _: &Caller,
        _: SendMessageRequest,
    ) -> Result<v2::SendMessageResponse, LeaderError> {
        Err(NOT_LEADER)
    }

    async fn receive_message(
        &self,
        _: &Caller,
        _: v2::ReceiveMessageRequest,
    ) -> Result<ReceiveStream, LeaderError> {
        Err(NOT_LEADER)
    }

    async fn ack_message(
        &self,
        _: &Caller,
        _: v2::AckMessageRequest,
    ) -> Result<v2::AckMessageResponse, LeaderError> {
        Err(NOT_LEADER)
    }

    async fn change_invisible_duration(
        &self,
        _: &Caller,
        _: v2::ChangeInvisibleDurationRequest,
    ) -> Result<v2::ChangeInvisibleDurationResponse, LeaderError> {
        Err(NOT_LEADER)
    }

    async fn pull_message(
        &self,
        _: &Caller,
        _: v2::PullMessageRequest,
    ) -> Result<PullStream, LeaderError> {
        Err(NOT_LEADER)
    }

    async fn update_offset(
        &self,
        _: &Caller,
        _: v2::UpdateOffsetRequest,
    ) -> Result<v2::UpdateOffsetResponse, LeaderError> {
        Err(NOT_LEADER)
    }

    async fn get_offset(
        &self,
        _: &Caller,
        _: v2::GetOffsetRequest,
    ) -> Result<v2::GetOffsetResponse, LeaderError> {
        Err(NOT_LEADER)
    }

    async fn query_offset(
        &self,
        _: &Caller,
        _: v2::QueryOffsetRequest,
    ) -> Result<v2::QueryOffsetResponse, LeaderError> {
        Err(NOT_LEADER)
    }

    async fn group_members(
        &self,
        _: &ConsumerGroup,
        _: &Topic,
    ) -> Result<Vec<ClientId>, LeaderError> {
        Err(NOT_LEADER)
    }

    async fn recall_message(
        &self,
        _: &Caller,
        _: v2::RecallMessageRequest,
    ) -> Result<v2::RecallMessageResponse, LeaderError> {
        Err(NOT_LEADER)
    }

    async fn end_transaction(
        &self,
        _: &Caller,
        _: v2::EndTransactionRequest,
    ) -> Result<v2::EndTransactionResponse, LeaderError> {
        Err(NOT_LEADER)
    }

    async fn forward_message_to_dead_letter_queue(
        &self,
        _: &Caller,
        _: v2::ForwardMessageToDeadLetterQueueRequest,
    ) -> Result<v2::ForwardMessageToDeadLetterQueueResponse, LeaderError> {
        Err(NOT_LEADER)
    }

    async fn describe_topic(&self, _: &Topic, _: bool) -> Result<Option<TopicRoute>, LeaderError> {
        Err(NOT_LEADER)
    }

    async fn group_settings(&self, _: &ConsumerGroup) -> Result<GroupSettings, LeaderError> {
        Err(NOT_LEADER)
    }

    async fn sync_lite_subscription(
        &self,
        _: &Caller,
        _: v2::SyncLiteSubscriptionRequest,
    ) -> Result<v2::SyncLiteSubscriptionResponse, LeaderError> {
        Err(NOT_LEADER)
    }

    async fn classic(
        &self,
        _: &Caller,
        _: classic::Request,
        _: Reader,
    ) -> Result<classic::Response, LeaderError> {
        Err(NOT_LEADER)
    }

    fn note_denials(&self, _: ReportDenialsRequest) -> Result<(), LeaderError> {
        Err(NOT_LEADER)
    }

    async fn queue_configs(
        &self,
        _: admin::ListQueueConfigsRequest,
    ) -> Result<admin::ListQueueConfigsResponse, LeaderError> {
        Err(NOT_LEADER)
    }

    async fn group_options(
        &self,
        _: admin::ListGroupOptionsRequest,
    ) -> Result<admin::ListGroupOptionsResponse, LeaderError> {
        Err(NOT_LEADER)
    }
}
