//! A fake admin server that records its requests, and `mqadmin` run against it.

use std::{
    process::{Command, Output},
    sync::{Arc, Mutex},
};

use proto::admin::{self, admin_server::AdminServer, error::Fate};
use proto::{mock::RpcResult, spec::StoredGroup};
use serde_json::Value;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status, transport::Server};

use super::loopback::LoopbackServer;

/// The server's data, its recorded requests, and the error to return.
#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) topics: Vec<admin::TopicInfo>,
    pub(crate) groups: Vec<admin::GroupConfig>,
    pub(crate) altered: Vec<admin::AlterSpecRequest>,
    pub(crate) resolved: Vec<admin::ResolveTransactionRequest>,
    pub(crate) changed: Vec<admin::ChangeRequest>,
    pub(crate) members_changed: Vec<admin::change_membership_request::Change>,
    pub(crate) drained: Vec<bool>,
    pub(crate) resets: Vec<admin::ResetOffsets>,
    pub(crate) refuse: Option<admin::Error>,
    /// It does not serve `PlanOperation`.
    pub(crate) lacks_plans: bool,
    /// The leaders that `TransferLeader` was asked for.
    pub(crate) transfers: Vec<u64>,
    /// `Change` and `TransferLeader` are recorded, and then fail as if the connection broke.
    pub(crate) loses_responses: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct FakeAdmin(pub(crate) Arc<Mutex<State>>);

#[tonic::async_trait]
impl proto::mock::PartialAdmin for FakeAdmin {
    async fn alter_spec(
        &self,
        request: Request<admin::AlterSpecRequest>,
    ) -> RpcResult<admin::AlterSpecResponse> {
        let mut state = self.0.lock().unwrap();
        if let Some(error) = state.refuse.clone() {
            let refusal = admin::AlterSpecResponse { error: Some(error), ..Default::default() };
            return Ok(Response::new(refusal));
        }

        let request = request.into_inner();
        state.altered.push(request.clone());
        let mut response = admin::AlterSpecResponse { created: true, ..Default::default() };
        if let Some(change) = request.topic {
            let is_same =
                |topic: &admin::TopicInfo| topic.config.as_ref().unwrap().topic == change.topic;
            response.created = !state.topics.iter().any(is_same);
            if response.created {
                state.topics.push(new_topic(&change));
            }
            response.topic_info = state.topics.iter().find(|topic| is_same(topic)).cloned();
            // Like an access point of 0.1.5, it reports no `dedup_spread`.
            response.topic = change.dedup_key.is_some().then_some(change);
        }
        if let Some(change) = request.group {
            let group = StoredGroup::new(&change.group).changed(&change, 1).unwrap();
            response.group = Some(group.spec());
            state.groups.push(group.config);
        }
        Ok(Response::new(response))
    }

    async fn list_specs(
        &self,
        _: Request<admin::ListSpecsRequest>,
    ) -> RpcResult<admin::ListSpecsResponse> {
        Ok(Response::new(admin::ListSpecsResponse::default()))
    }

    async fn list_attributes(
        &self,
        _: Request<admin::ListAttributesRequest>,
    ) -> RpcResult<admin::ListAttributesResponse> {
        Ok(Response::new(admin::ListAttributesResponse::default()))
    }

    async fn list_group_options(
        &self,
        _: Request<admin::ListGroupOptionsRequest>,
    ) -> RpcResult<admin::ListGroupOptionsResponse> {
        Ok(Response::new(admin::ListGroupOptionsResponse::default()))
    }

    async fn list_queue_configs(
        &self,
        _: Request<admin::ListQueueConfigsRequest>,
    ) -> RpcResult<admin::ListQueueConfigsResponse> {
        Ok(Response::new(admin::ListQueueConfigsResponse::default()))
    }

    async fn list_handovers(
        &self,
        _: Request<admin::ListHandoversRequest>,
    ) -> RpcResult<admin::ListHandoversResponse> {
        Ok(Response::new(admin::ListHandoversResponse::default()))
    }

    async fn list_stats(
        &self,
        _: Request<admin::ListStatsRequest>,
    ) -> RpcResult<admin::ListStatsResponse> {
        Ok(Response::new(admin::ListStatsResponse::default()))
    }

    async fn query_traces(
        &self,
        _: Request<admin::QueryTracesRequest>,
    ) -> RpcResult<admin::QueryTracesResponse> {
        Ok(Response::new(admin::QueryTracesResponse::default()))
    }

    async fn scan_messages(
        &self,
        _: Request<admin::ScanMessagesRequest>,
    ) -> RpcResult<admin::ScanMessagesResponse> {
        Ok(Response::new(admin::ScanMessagesResponse::default()))
    }

    async fn track_retries(
        &self,
        _: Request<admin::TrackRetriesRequest>,
    ) -> RpcResult<admin::TrackRetriesResponse> {
        Ok(Response::new(admin::TrackRetriesResponse::default()))
    }

    async fn list_topics(
        &self,
        _: Request<admin::ListTopicsRequest>,
    ) -> RpcResult<admin::ListTopicsResponse> {
        let topics = self.0.lock().unwrap().topics.clone();
        Ok(Response::new(admin::ListTopicsResponse { error: None, topics }))
    }

    async fn describe_topic(
        &self,
        request: Request<admin::DescribeTopicRequest>,
    ) -> RpcResult<admin::DescribeTopicResponse> {
        let name = request.into_inner().topic;
        let queue = |queue_id| admin::QueueInfo {
            broker_name: "broker-a".into(),
            queue_id,
            min_offset: 5,
            max_offset: 12,
        };
        let known = topics_of(&self.0).into_iter().find(|(known, _)| *known == name);
        let known = known.map(|(_, topic)| topic);
        let error = known.is_none().then(|| admin::Error {
            fate: Fate::Rejected as i32,
            message: format!("topic {name} does not exist"),
            ..Default::default()
        });
        let queues = vec![queue(1), queue(0)];
        Ok(Response::new(admin::DescribeTopicResponse { error, topic: known, queues }))
    }

    async fn list_groups(
        &self,
        _: Request<admin::ListGroupsRequest>,
    ) -> RpcResult<admin::ListGroupsResponse> {
        let groups = self.0.lock().unwrap().groups.clone();
        Ok(Response::new(admin::ListGroupsResponse { error: None, groups }))
    }

    async fn change(
        &self,
        request: Request<admin::ChangeRequest>,
    ) -> RpcResult<admin::ChangeResponse> {
        use admin::change_request::Change;
        let request = request.into_inner();
        let absent = match &request.change {
            Some(Change::DeleteTopic(name) | Change::DeleteGroup(name)) => name == "absent",
            _ => false,
        };

        let mut state = self.0.lock().unwrap();
        state.changed.push(request);
        if state.loses_responses {
            return Err(Status::unavailable("connection reset"));
        }
        Ok(Response::new(admin::ChangeResponse { error: state.refuse.clone(), absent }))
    }

    async fn list_quotas(
        &self,
        _: Request<admin::ListQuotasRequest>,
    ) -> RpcResult<admin::ListQuotasResponse> {
        let quota = admin::Quota {
            kind: admin::LimitedKind::Topic.into(),
            name: "orders".into(),
            messages_per_second: 5,
            ..Default::default()
        };
        let error = self.0.lock().unwrap().refuse.clone();
        Ok(Response::new(admin::ListQuotasResponse { error, quotas: vec![quota] }))
    }

    async fn group_progress(
        &self,
        request: Request<admin::GroupProgressRequest>,
    ) -> RpcResult<admin::GroupProgressResponse> {
        assert!(!request.into_inner().group.is_empty());
        let queue = admin::QueueProgress {
            at_limit: false,
            topic: "orders".into(),
            broker_name: "broker-a".into(),
            queue_id: 0,
            max_offset: 12,
            next_offset: 10,
            committed_offset: 7,
            in_flight: 3,
            waiting: 0,
            ready: 2,
            lasting: 3,
            last_consumed_ms: 0,
        };
        Ok(Response::new(admin::GroupProgressResponse { error: None, queues: vec![queue] }))
    }

    async fn plan_operation(
        &self,
        _: Request<admin::PlanOperationRequest>,
    ) -> RpcResult<admin::PlanOperationResponse> {
        if self.0.lock().unwrap().lacks_plans {
            return Err(Status::unimplemented(""));
        }

        let error = self.0.lock().unwrap().refuse.clone();
        let outcomes = Vec::from_iter(error.is_none().then(outcome));
        Ok(Response::new(admin::PlanOperationResponse { error, outcomes }))
    }

    /// A deletion is recorded as the `Change` of the same effect.
    async fn apply_operation(
        &self,
        request: Request<admin::ApplyOperationRequest>,
    ) -> RpcResult<admin::ApplyOperationResponse> {
        use admin::{change_request::Change, operation::Kind};
        let mut outcome = outcome();
        let mut deletion = None;
        match request.into_inner().operation.unwrap().kind.unwrap() {
            Kind::DeleteTopic(topic) => deletion = Some(Change::DeleteTopic(topic)),
            Kind::DeleteGroup(group) => deletion = Some(Change::DeleteGroup(group)),
            Kind::ResetOffsets(reset) => {
                outcome.queues.push(queue_reset(&reset));
                self.0.lock().unwrap().resets.push(reset);
            }
            other => panic!("{other:?}"),
        }

        if deletion.is_some() {
            let change = Request::new(admin::ChangeRequest { change: deletion });
            let changed = self.change(change).await?.into_inner();
            outcome.is_absent = changed.absent;
            outcome.error = changed.error;
        }
        let failed = outcome.error.iter().map(|error| (&*outcome.broker_name, error));
        let error = admin::Error::of_brokers(failed, Vec::new());
        Ok(Response::new(admin::ApplyOperationResponse { error, outcomes: vec![outcome] }))
    }

    async fn search_tier(
        &self,
        _: Request<admin::SearchTierRequest>,
    ) -> RpcResult<admin::SearchTierResponse> {
        Ok(Response::new(admin::SearchTierResponse::default()))
    }

    async fn query_messages(
        &self,
        request: Request<admin::QueryMessagesRequest>,
    ) -> RpcResult<admin::QueryMessagesResponse> {
        use admin::query_messages_request::By;
        let request = request.into_inner();
        let (tag, keys) = match request.by.unwrap() {
            By::MessageId(text) | By::Key(text) if text == "old" && request.until_ms == 0 => {
                let response =
                    admin::QueryMessagesResponse { truncated: true, ..Default::default() };
                return Ok(Response::new(response));
            }
            By::MessageId(id) if id == "absent" => {
                return Ok(Response::new(admin::QueryMessagesResponse::default()));
            }
            By::MessageId(_) | By::Place(_) => ("red", vec![]),
            By::Key(key) => ("blue", vec![key]),
            By::Any(_) => ("green", vec![]),
        };
        let system = proto::v2::SystemProperties {
            message_id: "id-1".into(),
            tag: Some(tag.into()),
            keys,
            ..Default::default()
        };
        let message = proto::v2::Message {
            system_properties: Some(Box::new(system)),
            body: "body".into(),
            ..Default::default()
        };
        let stored = admin::StoredMessage {
            broker_name: "broker-a".into(),
            offset: 9,
            stored_ms: 1_700_000_000_123,
            message: Some(message),
            ..Default::default()
        };
        let messages = vec![stored];
        Ok(Response::new(admin::QueryMessagesResponse { messages, ..Default::default() }))
    }

    async fn track_message(
        &self,
        request: Request<admin::TrackMessageRequest>,
    ) -> RpcResult<admin::TrackMessageResponse> {
        assert_eq!(request.into_inner().offset, 9);
        let state = admin::message_track::State::NotConsumed.into();
        let track = admin::MessageTrack { group: "billing".into(), state, ..Default::default() };
        Ok(Response::new(admin::TrackMessageResponse { error: None, tracks: vec![track] }))
    }

    async fn list_connections(
        &self,
        _: Request<admin::ListConnectionsRequest>,
    ) -> RpcResult<admin::ListConnectionsResponse> {
        let client = |client_type, group: &str, topics: &[(&str, &str)]| admin::Connection {
            client_id: format!("client-{client_type}"),
            client_type,
            group: group.into(),
            topics: topics.iter().map(|&(t, f)| (t.to_owned(), f.to_owned())).collect(),
            ..Default::default()
        };
        Ok(Response::new(admin::ListConnectionsResponse {
            error: None,
            connections: vec![
                client(1, "", &[("orders", "")]),
                client(3, "billing", &[("orders", "a || b")]),
            ],
            conflicts: vec!["consumer group billing has two filters".into()],
        }))
    }

    async fn cluster_status(
        &self,
        _: Request<admin::ClusterStatusRequest>,
    ) -> RpcResult<admin::ClusterStatusResponse> {
        let node = |node_id| admin::NodeStatus {
            node_id,
            raft_address: format!("127.0.0.1:4091{node_id}"),
            client_address: format!("127.0.0.1:808{node_id}"),
            voter: true,
        };
        let group = admin::GroupStatus {
            down_node_ids: Vec::new(),
            cluster: "DefaultCluster".into(),
            broker_name: "broker-a".into(),
            term: 4,
            leader_id: 2,
            members: vec![node(1), node(2), node(3)],
            flush: "sync".into(),
            ..Default::default()
        };
        Ok(Response::new(admin::ClusterStatusResponse { error: None, groups: vec![group] }))
    }

    async fn list_transactions(
        &self,
        request: Request<admin::ListTransactionsRequest>,
    ) -> RpcResult<admin::ListTransactionsResponse> {
        let request = request.into_inner();
        let transaction = |number, parked| admin::Transaction {
            transaction_id: transaction_id(number),
            topic: request.topic.clone(),
            message_id: format!("m{number}"),
            checks: 15,
            parked,
            ..Default::default()
        };
        let mut transactions = vec![transaction(1, false), transaction(2, true)];
        transactions.retain(|transaction| transaction.parked || !request.parked_only);
        Ok(Response::new(admin::ListTransactionsResponse { error: None, transactions }))
    }

    /// Each of two brokers has three timers; a response holds two.
    async fn list_timers(
        &self,
        request: Request<admin::ListTimersRequest>,
    ) -> RpcResult<admin::ListTimersResponse> {
        let request = request.into_inner();
        let stretch = |(broker, first): (&str, u64)| {
            let due = |n: u64| 1_700_000_000_000 + first + 10 * n;
            let timers = (0..3).map(|n| admin::Timer {
                due_ms: due(n),
                number: n,
                message_id: format!("{broker}-{n}"),
                recall_handle: format!("handle-{broker}-{n}"),
                ..Default::default()
            });
            let from = (request.from_ms, request.from_number);
            let until = if request.until_ms == 0 { u64::MAX } else { request.until_ms };
            let mut wanted: Vec<_> = timers
                .filter(|timer| (timer.due_ms, timer.number) >= from && timer.due_ms < until)
                .collect();
            let rest = wanted.split_off(wanted.len().min(2));
            admin::TimerStretch {
                broker_name: broker.into(),
                waiting: 3,
                timers: wanted,
                next: rest
                    .first()
                    .map(|t| admin::TimerPlace { due_ms: t.due_ms, number: t.number }),
            }
        };
        let brokers = [("broker-a", 0), ("broker-b", 5)];
        let named = |name: &str| request.broker_name.is_empty() || request.broker_name == name;
        let stretches = brokers.into_iter().filter(|(name, _)| named(name)).map(stretch).collect();
        Ok(Response::new(admin::ListTimersResponse { error: None, stretches }))
    }

    async fn resolve_transaction(
        &self,
        request: Request<admin::ResolveTransactionRequest>,
    ) -> RpcResult<admin::ResolveTransactionResponse> {
        self.0.lock().unwrap().resolved.push(request.into_inner());
        Ok(Response::new(admin::ResolveTransactionResponse { error: None }))
    }

    async fn change_membership(
        &self,
        request: Request<admin::ChangeMembershipRequest>,
    ) -> RpcResult<admin::ChangeMembershipResponse> {
        let change = request.into_inner().change.unwrap();
        let mut state = self.0.lock().unwrap();
        // The node has caught up by the second request.
        let asked_before = state.members_changed.contains(&change);
        state.members_changed.push(change.clone());
        let waits = matches!(change, admin::change_membership_request::Change::Replace(_));
        let fate = Fate::NotDone.into();
        let message = "lags".into();
        let error = (waits && !asked_before).then_some(admin::Error {
            fate,
            message,
            ..Default::default()
        });
        Ok(Response::new(admin::ChangeMembershipResponse {
            error,
            survives: "2 voters".into(),
            ..Default::default()
        }))
    }

    async fn raft_status(
        &self,
        _: Request<admin::RaftStatusRequest>,
    ) -> RpcResult<admin::RaftStatusResponse> {
        let peer = |node_id, lag_bytes| admin::PeerStatus {
            node: Some(admin::NodeStatus { node_id, voter: true, ..Default::default() }),
            matched_index: Some(7),
            lag_entries: Some(0),
            lag_bytes: Some(lag_bytes),
            eta_ms: Some(0),
            connected: true,
            ..Default::default()
        };
        let added = self.0.lock().unwrap().members_changed.iter().any(|change| {
            matches!(change, admin::change_membership_request::Change::AddLearner(_))
        });
        let members = [(1, 0), (2, 5_000), (4, 0)].into_iter().take(if added { 3 } else { 2 });
        Ok(Response::new(admin::RaftStatusResponse {
            term: 3,
            leader_id: 1,
            members: members.map(|(node, lag)| peer(node, lag)).collect(),
            waiting: vec![admin::WaitingNode { node_id: 4, ..Default::default() }],
            survives: "2 voters".into(),
            ..Default::default()
        }))
    }

    /// One message is in flight, and one waits for its message group.
    async fn list_in_flight(
        &self,
        request: Request<admin::ListInFlightRequest>,
    ) -> RpcResult<admin::ListInFlightResponse> {
        if request.into_inner().group != "billing" {
            return Ok(Response::new(admin::ListInFlightResponse::default()));
        }
        let held = admin::InFlight {
            topic: "orders".into(),
            client_id: "client-3".into(),
            attempt: 2,
            since_ms: 1000,
            due_ms: 2000,
            ..Default::default()
        };
        let waits = admin::InFlight { offset: 1, attempt: 0, waits: true, ..held.clone() };
        let messages = vec![held, waits];
        Ok(Response::new(admin::ListInFlightResponse { messages, ..Default::default() }))
    }

    async fn drain(
        &self,
        request: Request<admin::DrainRequest>,
    ) -> RpcResult<admin::DrainResponse> {
        self.0.lock().unwrap().drained.push(request.into_inner().on);
        Ok(Response::new(admin::DrainResponse { error: None }))
    }

    async fn transfer_leader(
        &self,
        request: Request<admin::TransferLeaderRequest>,
    ) -> RpcResult<admin::TransferLeaderResponse> {
        let leader_id = request.into_inner().node_id;

        let mut state = self.0.lock().unwrap();
        state.transfers.push(leader_id);
        if state.loses_responses {
            return Err(Status::unavailable("connection reset"));
        }
        Ok(Response::new(admin::TransferLeaderResponse { error: None, leader_id }))
    }
}

fn new_topic(change: &admin::TopicSpec) -> admin::TopicInfo {
    let queues = change.hosts.first().and_then(|host| host.write_queues).unwrap_or(8);
    let config = admin::TopicConfig {
        topic: change.topic.clone(),
        queues,
        permission: proto::v2::Permission::ReadWrite.into(),
        accepts: change.accepts.clone(),
    };
    let placement = vec![admin::Placement { broker_name: "broker-a".into(), queues }];
    admin::TopicInfo { config: Some(config), placement, version: 1, ..Default::default() }
}

fn transaction_id(number: u64) -> String {
    proto::TransactionId { broker: "broker-a".parse().unwrap(), number }.to_string()
}

fn topics_of(state: &Mutex<State>) -> Vec<(String, admin::TopicInfo)> {
    let topics = state.lock().unwrap().topics.clone();
    topics.into_iter().map(|topic| (topic.config.clone().unwrap().topic, topic)).collect()
}

/// A running [`FakeAdmin`].
pub(crate) struct Cluster {
    pub(crate) fake: FakeAdmin,
    server: LoopbackServer,
}

impl Cluster {
    pub(crate) fn start() -> Self {
        let fake = FakeAdmin::default();
        let service = AdminServer::new(fake.clone());
        let server = LoopbackServer::start(|listener| {
            Server::builder()
                .add_service(service)
                .serve_with_incoming(TcpListenerStream::new(listener))
        });
        Self { fake, server }
    }

    pub(crate) fn address(&self) -> &str {
        &self.server.address
    }

    pub(crate) fn mqadmin(&self, flags: &str) -> Output {
        mqadmin(&format!("{flags} -n {}", self.server.address))
    }

    pub(crate) fn json(&self, flags: &str) -> Value {
        let output = self.mqadmin(&format!("{flags} --json"));
        assert!(output.status.success(), "{flags}: {}", stderr(&output));
        serde_json::from_slice(&output.stdout).unwrap()
    }
}

pub(crate) fn mqadmin(flags: &str) -> Output {
    Command::new(env!("CARGO_BIN_EXE_mqadmin"))
        .args(flags.split_whitespace())
        .env_remove("NAMESRV_ADDR")
        .env_remove("RAFTMQ_PROFILE")
        .env_remove("ROCKETMQ_HOME")
        .output()
        .unwrap()
}

pub(crate) fn stdout(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

pub(crate) fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn outcome() -> admin::Outcome {
    admin::Outcome { broker_name: "broker-a".into(), ..Default::default() }
}

fn queue_reset(reset: &admin::ResetOffsets) -> admin::QueueReset {
    use admin::reset_offsets::To;
    let to_offset = match reset.to {
        Some(To::End(true)) => 12,
        Some(To::TimeMs(ms)) => ms,
        Some(To::Offset(offset)) => offset,
        Some(To::End(false) | To::Begin(_)) | None => panic!("{reset:?}"),
    };

    admin::QueueReset {
        broker_name: "broker-a".into(),
        queue_id: reset.queue_id.unwrap_or(0),
        from_offset: 7,
        to_offset,
        ended: 3,
        ..Default::default()
    }
}
