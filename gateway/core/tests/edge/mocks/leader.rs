//! A scripted broker.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;
use futures::{StreamExt, stream};
use gateway_core::{Caller, LeaderError, Local, PullStream, ReceiveStream, TopicRoute};
use parking_lot::{Mutex, MutexGuard};
use proto::{
    BrokerName, ClientId, ConsumerGroup, SendMessageRequest, Topic, admin, classic,
    hop::CallId,
    hop_rpc::{Reader, ReportDenialsRequest},
    session::{
        DescribeGroupRequest, DescribeTopicRequest, DescribeTopicResponse, Down, GroupSettings,
        ListMembersRequest, ListMembersResponse, Placement, Up, sessions_server::Sessions, up,
    },
    v2::{self, Code},
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

/// The broker's reaction to the next request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Script {
    /// Never responds.
    Hang,
    LeaderError(LeaderError),
}

/// The broker's reaction to polls.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Poll {
    #[default]
    Answer,
    /// Holds them, and counts those that were dropped.
    Hold,
    /// Fails after the first message.
    Break,
}

/// The broker's script, and the requests that it has recorded.
#[derive(Debug, Default)]
pub(crate) struct BrokerState {
    pub leads: bool,
    /// The leader hint in not-leader responses.
    pub leader: Option<String>,
    pub script: VecDeque<Script>,
    /// Number of sends to reject as overloaded.
    pub busy: usize,
    pub polls: Poll,
    pub polls_held: usize,
    pub polls_dropped: usize,
    /// Whether the last poll had a zero timeout.
    pub zero_poll_timeout: bool,
    /// The call ids of the polls received.
    pub calls: Vec<Option<CallId>>,
    pub sends: Vec<SendMessageRequest>,
    pub ends: Vec<v2::EndTransactionRequest>,
    pub callers: Vec<Caller>,
    pub topics: Vec<TopicRoute>,
    pub creates_topics: bool,
    pub fifo_groups: Vec<String>,
    pub committed: i64,
    /// The pull consumers, for every group and topic.
    pub members: Vec<String>,
    /// The events received from access points, one list per session.
    pub sessions: Vec<Vec<up::Event>>,
    pub down: Option<mpsc::Sender<Result<Down, Status>>>,
}

/// A scripted broker; clones share its state.
#[derive(Debug, Clone)]
pub(crate) struct ScriptedBroker {
    name: BrokerName,
    state: Arc<Mutex<BrokerState>>,
}

impl ScriptedBroker {
    pub(crate) fn leading(name: &str) -> Self {
        let state = BrokerState { leads: true, ..BrokerState::default() };
        Self { name: super::name(name), state: Arc::new(Mutex::new(state)) }
    }

    pub(crate) fn following(name: &str, leader: Option<&str>) -> Self {
        let broker = Self::leading(name);
        broker.state().leads = false;
        broker.state().leader = leader.map(str::to_owned);
        broker
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, BrokerState> {
        self.state.lock()
    }

    async fn gate(&self) -> Result<(), LeaderError> {
        let script = {
            let mut state = self.state();
            if !state.leads {
                return Err(LeaderError::NotLeader { leader: state.leader.clone() });
            }
            state.script.pop_front()
        };
        match script {
            Some(Script::Hang) => std::future::pending().await,
            Some(Script::LeaderError(error)) => Err(error),
            None => Ok(()),
        }
    }
}

fn ok() -> v2::Status {
    v2::Status { code: Code::Ok.into(), message: "OK".into() }
}

#[tonic::async_trait]
impl Local for ScriptedBroker {
    fn broker_name(&self) -> Option<&BrokerName> {
        Some(&self.name)
    }

    async fn send_message(
        &self,
        caller: &Caller,
        request: SendMessageRequest,
    ) -> Result<v2::SendMessageResponse, LeaderError> {
        if self.state().leads {
            let mut state = self.state();
            state.sends.push(request.clone());
            state.callers.push(caller.clone());
        }
        self.gate().await?;
        let left = self.state().busy.checked_sub(1);
        if let Some(left) = left {
            self.state().busy = left;
            let status = v2::Status { code: Code::TooManyRequests.into(), ..Default::default() };
            return Ok(v2::SendMessageResponse { status: Some(status), entries: Vec::new() });
        }
        let entry = v2::SendResultEntry { status: Some(ok()), ..Default::default() };
        let entries = vec![entry; request.messages.len()];
        Ok(v2::SendMessageResponse { status: Some(ok()), entries })
    }

    async fn receive_message(
        &self,
        caller: &Caller,
        request: v2::ReceiveMessageRequest,
    ) -> Result<ReceiveStream, LeaderError> {
        if self.state().leads {
            self.state().calls.push(caller.call);
        }
        self.state().zero_poll_timeout = request.long_polling_timeout == Some(Default::default());
        self.gate().await?;
        if self.state().polls == Poll::Hold {
            self.state().polls_held += 1;
            return Ok(Box::pin(HeldPoll { broker: self.clone() }));
        }
        use v2::receive_message_response::Content;
        let part = |content| Ok(v2::ReceiveMessageResponse { content: Some(content) });
        let mut parts = vec![part(Content::Status(ok()))];
        if self.state().polls == Poll::Break {
            parts.push(part(Content::Message(Bytes::new())));
            parts.push(Err(Status::unavailable("the leader dies")));
        }
        Ok(Box::pin(stream::iter(parts)))
    }

    async fn ack_message(
        &self,
        caller: &Caller,
        request: v2::AckMessageRequest,
    ) -> Result<v2::AckMessageResponse, LeaderError> {
        self.state().callers.push(caller.clone());
        self.gate().await?;
        let entries = request.entries.into_iter().map(|entry| v2::AckMessageResultEntry {
            message_id: entry.message_id,
            receipt_handle: entry.receipt_handle,
            status: Some(ok()),
        });
        Ok(v2::AckMessageResponse { status: Some(ok()), entries: entries.collect() })
    }

    async fn change_invisible_duration(
        &self,
        _: &Caller,
        request: v2::ChangeInvisibleDurationRequest,
    ) -> Result<v2::ChangeInvisibleDurationResponse, LeaderError> {
        self.gate().await?;
        let receipt_handle = request.receipt_handle;
        Ok(v2::ChangeInvisibleDurationResponse { status: Some(ok()), receipt_handle })
    }

    async fn pull_message(
        &self,
        _: &Caller,
        request: v2::PullMessageRequest,
    ) -> Result<PullStream, LeaderError> {
        use v2::pull_message_response::Content;
        self.gate().await?;
        let parts = [Content::Status(ok()), Content::NextOffset(request.offset + 1)];
        let parts = parts.map(|part| Ok(v2::PullMessageResponse { content: Some(part) }));
        Ok(Box::pin(stream::iter(parts)))
    }

    async fn update_offset(
        &self,
        _: &Caller,
        request: v2::UpdateOffsetRequest,
    ) -> Result<v2::UpdateOffsetResponse, LeaderError> {
        self.gate().await?;
        self.state().committed = request.offset;
        Ok(v2::UpdateOffsetResponse { status: Some(ok()) })
    }

    async fn get_offset(
        &self,
        _: &Caller,
        _: v2::GetOffsetRequest,
    ) -> Result<v2::GetOffsetResponse, LeaderError> {
        self.gate().await?;
        let offset = self.state().committed;
        Ok(v2::GetOffsetResponse { status: Some(ok()), offset })
    }

    async fn query_offset(
        &self,
        _: &Caller,
        _: v2::QueryOffsetRequest,
    ) -> Result<v2::QueryOffsetResponse, LeaderError> {
        self.gate().await?;
        Ok(v2::QueryOffsetResponse { status: Some(ok()), offset: 7 })
    }

    async fn group_members(
        &self,
        _: &ConsumerGroup,
        _: &Topic,
    ) -> Result<Vec<ClientId>, LeaderError> {
        self.gate().await?;
        let members = self.state().members.clone();
        Ok(members.iter().map(|id| id.parse().expect("a client id")).collect())
    }

    async fn recall_message(
        &self,
        _: &Caller,
        request: v2::RecallMessageRequest,
    ) -> Result<v2::RecallMessageResponse, LeaderError> {
        self.gate().await?;
        Ok(v2::RecallMessageResponse { status: Some(ok()), message_id: request.recall_handle })
    }

    async fn end_transaction(
        &self,
        _: &Caller,
        request: v2::EndTransactionRequest,
    ) -> Result<v2::EndTransactionResponse, LeaderError> {
        if self.state().leads {
            self.state().ends.push(request);
        }
        self.gate().await?;
        Ok(v2::EndTransactionResponse { status: Some(ok()) })
    }

    async fn forward_message_to_dead_letter_queue(
        &self,
        _: &Caller,
        _: v2::ForwardMessageToDeadLetterQueueRequest,
    ) -> Result<v2::ForwardMessageToDeadLetterQueueResponse, LeaderError> {
        self.gate().await?;
        Ok(v2::ForwardMessageToDeadLetterQueueResponse { status: Some(ok()) })
    }

    async fn describe_topic(
        &self,
        topic: &Topic,
        create: bool,
    ) -> Result<Option<TopicRoute>, LeaderError> {
        self.gate().await?;
        let mut state = self.state();
        if let Some(known) = state.topics.iter().find(|route| route.topic == *topic) {
            return Ok(Some(known.clone()));
        }
        if !create || !state.creates_topics {
            return Ok(None);
        }
        let created = super::topic(topic.as_str(), &[self.name.as_str()]);
        state.topics.push(created.clone());
        Ok(Some(created))
    }

    async fn sync_lite_subscription(
        &self,
        _: &Caller,
        _: v2::SyncLiteSubscriptionRequest,
    ) -> Result<v2::SyncLiteSubscriptionResponse, LeaderError> {
        Err(LeaderError::NotDone)
    }

    async fn classic(
        &self,
        _: &Caller,
        _: classic::Request,
        _: Reader,
    ) -> Result<classic::Response, LeaderError> {
        Err(LeaderError::NotDone)
    }

    fn note_denials(&self, _: ReportDenialsRequest) -> Result<(), LeaderError> {
        Ok(())
    }

    async fn queue_configs(
        &self,
        _: admin::ListQueueConfigsRequest,
    ) -> Result<admin::ListQueueConfigsResponse, LeaderError> {
        Ok(Default::default())
    }

    async fn group_options(
        &self,
        _: admin::ListGroupOptionsRequest,
    ) -> Result<admin::ListGroupOptionsResponse, LeaderError> {
        Ok(Default::default())
    }

    async fn group_settings(&self, group: &ConsumerGroup) -> Result<GroupSettings, LeaderError> {
        self.gate().await?;
        let fifo = self.state().fifo_groups.iter().any(|name| name == group.as_str());
        Ok(GroupSettings { group: group.to_string(), fifo, backoff: None, exists: true })
    }
}

/// A poll that never ends by itself.
struct HeldPoll {
    broker: ScriptedBroker,
}

impl futures::Stream for HeldPoll {
    type Item = Result<v2::ReceiveMessageResponse, Status>;

    fn poll_next(
        self: std::pin::Pin<&mut Self>,
        _: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Option<Self::Item>> {
        std::task::Poll::Pending
    }
}

impl Drop for HeldPoll {
    fn drop(&mut self) {
        let mut state = self.broker.state();
        state.polls_held -= 1;
        state.polls_dropped += 1;
    }
}

#[tonic::async_trait]
impl Sessions for ScriptedBroker {
    type OpenStream = ReceiverStream<Result<Down, Status>>;

    async fn open(
        &self,
        request: Request<Streaming<Up>>,
    ) -> Result<Response<Self::OpenStream>, Status> {
        let mut up = request.into_inner();
        let (down, stream) = mpsc::channel(16);
        let nth = {
            let mut state = self.state();
            if !state.leads {
                let error = LeaderError::NotLeader { leader: state.leader.clone() };
                return Err(gateway_core::status::refusal(&error));
            }
            state.down = Some(down);
            state.sessions.push(Vec::new());
            state.sessions.len() - 1
        };
        let broker = self.clone();
        tokio::spawn(async move {
            while let Some(Ok(Up { event: Some(event) })) = up.next().await {
                broker.state().sessions[nth].push(event);
            }
        });
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn describe_group(
        &self,
        request: Request<DescribeGroupRequest>,
    ) -> Result<Response<GroupSettings>, Status> {
        let group = request.into_inner().group.parse().expect("gateways ask for valid names");
        let settings = self.group_settings(&group).await;
        settings.map(Response::new).map_err(|error| gateway_core::status::refusal(&error))
    }

    async fn list_members(
        &self,
        request: Request<ListMembersRequest>,
    ) -> Result<Response<ListMembersResponse>, Status> {
        let ListMembersRequest { group, topic } = request.into_inner();
        let group = group.parse().expect("gateways ask for valid names");
        let topic = topic.parse().expect("gateways ask for valid names");
        let members = self.group_members(&group, &topic).await;
        let members = members.map_err(|error| gateway_core::status::refusal(&error))?;
        let client_ids = members.iter().map(ToString::to_string).collect();
        Ok(Response::new(ListMembersResponse { client_ids }))
    }

    async fn describe_topic(
        &self,
        request: Request<DescribeTopicRequest>,
    ) -> Result<Response<DescribeTopicResponse>, Status> {
        let request = request.into_inner();
        let topic: Topic = request.topic.parse().expect("gateways ask for valid names");
        let route = Local::describe_topic(self, &topic, request.create).await;
        let route = route.map_err(|error| gateway_core::status::refusal(&error))?;
        let response = route.map_or_else(DescribeTopicResponse::default, |route| {
            let placement = route
                .placement
                .iter()
                .map(|(name, queues)| Placement { broker_name: name.to_string(), queues: *queues });
            DescribeTopicResponse {
                exists: true,
                permission: route.permission.into(),
                accepts: route.accepts.iter().map(|kind| i32::from(*kind)).collect(),
                placement: placement.collect(),
                version: route.version,
            }
        });
        Ok(Response::new(response))
    }
}
