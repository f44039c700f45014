//! The interface from a gateway to the broker in the same process.

pub mod pull;

use std::{
    pin::Pin,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::Stream;
use proto::{
    BrokerName, ClientId, ConsumerGroup, Queue, QueueOffset, SendMessageRequest, Topic, admin,
    classic,
    hop_rpc::{Reader, ReportDenialsRequest, RoundResult, SendBatch},
    remoting::PlainMessage,
    session::GroupSettings,
    v2,
};
use tonic::Status;

#[doc(hidden)]
pub use self::LeaderError as Miss;
use self::pull::{ClassicPull, LocalPull};
use crate::{Caller, TopicRoute, capacity::Capacity};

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

/// Independent plain sends of classic clients to one queue, in order.
#[derive(Debug)]
#[non_exhaustive]
pub struct PlainAppend<'a> {
    pub queue: &'a Queue,
    /// At least one.
    pub messages: Vec<&'a PlainMessage>,
}

/// The operations that only the leader of a broker group can perform, run on this node.
///
/// They never forward: finding the leader is the gateway's job. On a node that is not the leader,
/// an implementation must return [`LeaderError::NotLeader`] immediately.
#[tonic::async_trait]
pub trait Local: Send + Sync + 'static {
    /// The broker group that this node replicates; none on a NameServer.
    fn broker_name(&self) -> Option<&BrokerName>;

    /// The budgets that the broker shares with its access point. Without them the access point has
    /// its own.
    fn capacity(&self) -> Option<Arc<Capacity>> {
        None
    }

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
        _caller: &Caller,
        _request: v2::SyncLiteSubscriptionRequest,
    ) -> Result<v2::SyncLiteSubscriptionResponse, LeaderError> {
        Err(NOT_LEADER)
    }

    /// Runs an operation of a classic client.
    async fn classic(
        &self,
        _caller: &Caller,
        _request: classic::Request,
    ) -> Result<classic::Response, LeaderError> {
        Err(NOT_LEADER)
    }

    /// Like [`Self::classic`], for a pull, a commit or an offset lookup of this reader.
    #[doc(hidden)]
    async fn classic_as_reader(
        &self,
        caller: &Caller,
        request: classic::Request,
        _reader: Reader,
    ) -> Result<classic::Response, LeaderError> {
        self.classic(caller, request).await
    }

    /// Whether this node leads, so that [`Self::store_round`] takes the rounds of its own clients.
    #[doc(hidden)]
    fn stores_rounds(&self) -> bool {
        false
    }

    /// Whether [`Self::store_round`] takes a batch for this queue, and does not leave it out.
    #[doc(hidden)]
    fn stores_at_once(&self, _queue: &Queue) -> bool {
        false
    }

    /// Proposes a round's batches in the first poll. Those that it leaves unfinished are sent again
    /// through [`Self::classic`].
    #[doc(hidden)]
    async fn store_round(&self, _batches: Vec<SendBatch>, _deadline: Instant) -> RoundResult {
        RoundResult::default()
    }

    /// Not called: an implementation outside RaftMQ gets all sends through [`Self::classic`].
    fn accepts_plain(
        &self,
        _queue: &Queue,
        _client_id: &dyn Fn() -> String,
        _largest_body: usize,
    ) -> bool {
        false
    }

    /// Not called, like [`Self::accepts_plain`].
    async fn append_plain(
        &self,
        appends: &[PlainAppend<'_>],
        _deadline: Instant,
    ) -> Vec<Result<Vec<(QueueOffset, u64)>, LeaderError>> {
        vec![Err(NOT_LEADER); appends.len()]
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

    /// The id of the topic that has this name on this replica, as its tickets report it.
    /// A topic from before feature level 9 has only the low bits of its id there.
    fn topic_id(&self, _topic: &Topic) -> Option<u32> {
        None
    }

    /// Tells the leader what this replica has served, so that a tool here sees it. Bounded by the deadline.
    async fn report_pulls(&self, _deadline: Instant) {}

    /// Whether this is the group's offset in a recent state of this replica.
    fn is_committed(&self, _group: &ConsumerGroup, _queue: &Queue, _offset: QueueOffset) -> bool {
        false
    }

    /// Whether `guards.lost_pulls` is on.
    #[doc(hidden)]
    fn forces_rebalances(&self) -> bool {
        true
    }

    /// Logs and counts a rebalance that this node forces on a consumer.
    #[doc(hidden)]
    fn note_forced_rebalance(&self, _group: &ConsumerGroup, _client: &str, _reason: &str) {}

    /// Takes the consumers that an access point has refused.
    #[doc(hidden)]
    fn note_denials(&self, _request: ReportDenialsRequest) -> Result<(), LeaderError> {
        Err(NOT_LEADER)
    }

    /// The read and write counts of this broker group's topics. The default reports none, like a
    /// leader of an earlier release.
    async fn queue_configs(
        &self,
        _request: admin::ListQueueConfigsRequest,
    ) -> Result<admin::ListQueueConfigsResponse, LeaderError> {
        Ok(admin::ListQueueConfigsResponse::default())
    }

    /// The options of consumer groups. The default reports none.
    async fn group_options(
        &self,
        _request: admin::ListGroupOptionsRequest,
    ) -> Result<admin::ListGroupOptionsResponse, LeaderError> {
        Ok(admin::ListGroupOptionsResponse::default())
    }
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
}
