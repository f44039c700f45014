//! A fake admin service for scripted broker groups.

use std::sync::Arc;

use gateway_core::{
    AdminSwitch, LogLevel, Protected, SharedDirectory, server::Services, transport::Transport,
};
use parking_lot::Mutex;
use proto::{
    admin::{
        AlterSpecRequest, AlterSpecResponse, ApplyOperationRequest, ApplyOperationResponse,
        ChangeRequest, ChangeResponse, ClusterStatusRequest, ClusterStatusResponse,
        DescribeTopicRequest, DescribeTopicResponse, Error, GroupConfig, GroupProgressRequest,
        GroupProgressResponse, GroupStatus, InFlight, ListConnectionsRequest,
        ListConnectionsResponse, ListGroupsRequest, ListGroupsResponse, ListInFlightRequest,
        ListInFlightResponse, ListQueueConfigsRequest, ListQueueConfigsResponse, ListQuotasRequest,
        ListQuotasResponse, ListSpecsRequest, ListSpecsResponse, ListTimersRequest,
        ListTimersResponse, ListTopicsRequest, ListTopicsResponse, ListTransactionsRequest,
        ListTransactionsResponse, PutTopicRequest, QueryMessagesRequest, QueryMessagesResponse,
        QueueInfo, Quota, ResolveTransactionRequest, ResolveTransactionResponse, SpecListing,
        SwitchGroup, TimerStretch, TrackMessageRequest, TrackMessageResponse, Transaction,
        change_request::Change, error::Fate, operation::Kind,
    },
    mock::RpcResult,
    session::sessions_server::SessionsServer,
};
use tokio::net::TcpListener;
use tonic::{Request, Response};

use super::{ScriptedBroker, fanout, gateway, group, incoming, publish};

/// A broker's local admin service, which records its requests.
#[derive(Debug, Clone)]
pub(crate) struct FakeAdmin {
    pub name: &'static str,
    /// Provides the group's topics.
    pub scripted: ScriptedBroker,
    pub recorded: Arc<Mutex<Recorded>>,
}

/// The recorded requests, and the consumer groups to list.
#[derive(Debug, Default)]
pub(crate) struct Recorded {
    pub puts: Vec<PutTopicRequest>,
    pub group_puts: Vec<GroupConfig>,
    pub switches: Vec<SwitchGroup>,
    pub changes: Vec<Change>,
    /// Redrives, resends and purges, which respond with a count of messages.
    pub counting_calls: usize,
    /// Consumer groups with versioned settings.
    pub groups: Vec<GroupConfig>,
}

impl FakeAdmin {
    pub(crate) fn recorded(&self) -> parking_lot::MutexGuard<'_, Recorded> {
        self.recorded.lock()
    }

    fn groups(&self) -> Vec<GroupConfig> {
        let shared = GroupConfig { group: "billing".into(), ..Default::default() };
        let own = GroupConfig { group: format!("of-{}", self.name), ..Default::default() };
        [vec![shared, own], self.recorded().groups.clone()].concat()
    }

    /// The first call for the name `unsure` has an unknown outcome.
    fn counting_call<T: Default>(&self, name: &str) -> RpcResult<T> {
        let mut recorded = self.recorded();
        recorded.counting_calls += 1;
        if name == "unsure" && recorded.counting_calls == 1 {
            return Err(proto::hop::unknown("it may be in the log"));
        }
        Ok(Response::new(T::default()))
    }
}

fn quotas() -> Vec<Quota> {
    vec![Quota { name: "orders".into(), ..Default::default() }]
}

#[tonic::async_trait]
impl proto::mock::PartialAdmin for FakeAdmin {
    /// Records the route, the settings and the switch among the parts.
    async fn alter_spec(&self, request: Request<AlterSpecRequest>) -> RpcResult<AlterSpecResponse> {
        let request = request.into_inner();
        if !request.dry_run {
            let parts = request.parts.expect("an access point sends parts");
            let mut recorded = self.recorded();
            recorded.puts.extend(parts.route.and_then(|update| update.route));
            recorded.group_puts.extend(parts.config);
            recorded.switches.extend(parts.switch);
        }
        Ok(Response::new(Default::default()))
    }

    async fn list_specs(&self, request: Request<ListSpecsRequest>) -> RpcResult<ListSpecsResponse> {
        let request = request.into_inner();
        let mut groups = self.groups();
        groups.retain(|config| request.all_groups || config.group == request.group);
        let quotas = if request.with_quotas { quotas() } else { Vec::new() };

        let listing = Some(SpecListing { groups, quotas, ..Default::default() });
        Ok(Response::new(ListSpecsResponse { listing, ..Default::default() }))
    }

    async fn list_queue_configs(
        &self,
        _: Request<ListQueueConfigsRequest>,
    ) -> RpcResult<ListQueueConfigsResponse> {
        Ok(Response::new(Default::default()))
    }

    async fn list_topics(&self, _: Request<ListTopicsRequest>) -> RpcResult<ListTopicsResponse> {
        Ok(Response::new(Default::default()))
    }

    async fn describe_topic(
        &self,
        request: Request<DescribeTopicRequest>,
    ) -> RpcResult<DescribeTopicResponse> {
        // Only broker-b holds it.
        if self.name == "broker-a" {
            let error = Error {
                fate: Fate::Rejected.into(),
                message: "unknown topic".into(),
                ..Default::default()
            };
            let response = DescribeTopicResponse { error: Some(error), ..Default::default() };
            return Ok(Response::new(response));
        }
        assert_eq!(request.into_inner().topic, "orders");
        let queue = QueueInfo { broker_name: self.name.into(), ..Default::default() };
        let queues = vec![queue];
        Ok(Response::new(DescribeTopicResponse { queues, ..Default::default() }))
    }

    async fn apply_operation(
        &self,
        request: Request<ApplyOperationRequest>,
    ) -> RpcResult<ApplyOperationResponse> {
        match request.into_inner().operation.and_then(|operation| operation.kind) {
            Some(Kind::RedriveDeadLetters(redrive)) => self.counting_call(&redrive.group),
            Some(Kind::ResendDeadLetters(resend)) => self.counting_call(&resend.group),
            Some(Kind::PurgeMessages(purge)) => self.counting_call(&purge.topic),
            _ => Ok(Response::new(Default::default())),
        }
    }

    async fn query_messages(
        &self,
        _: Request<QueryMessagesRequest>,
    ) -> RpcResult<QueryMessagesResponse> {
        Ok(Response::new(Default::default()))
    }

    async fn track_message(
        &self,
        _: Request<TrackMessageRequest>,
    ) -> RpcResult<TrackMessageResponse> {
        Ok(Response::new(Default::default()))
    }

    /// Only broker-b knows the topic and the consumer group, and only broker-a can set a quota.
    async fn change(&self, request: Request<ChangeRequest>) -> RpcResult<ChangeResponse> {
        let change = request.into_inner().change.expect("it is checked before");
        let quota = matches!(change, Change::PutQuota(_));
        let deletes = matches!(change, Change::DeleteTopic(_) | Change::DeleteGroup(_));
        // A repeated deletion finds the topic gone in one group and still present in the other.
        let again = matches!(&change, Change::DeleteTopic(name) if name == "again");
        let gone = matches!(&change, Change::DeleteTopic(name) if name == "gone");
        let unsure = matches!(&change, Change::DeleteTopic(name) if name == "unsure");
        let first = !self.recorded().changes.contains(&change);
        self.recorded().changes.push(change);
        if unsure && first {
            return Err(proto::hop::unknown("it may be in the log"));
        }
        if again || gone || (self.name == "broker-a" && deletes && !unsure) {
            let absent = gone || self.name == "broker-a";
            return Ok(Response::new(ChangeResponse { error: None, absent }));
        }
        let error = ((self.name == "broker-a") != quota).then(|| Error {
            fate: Fate::Rejected.into(),
            message: self.name.into(),
            ..Default::default()
        });
        Ok(Response::new(ChangeResponse { error, absent: false }))
    }

    async fn list_quotas(&self, _: Request<ListQuotasRequest>) -> RpcResult<ListQuotasResponse> {
        Ok(Response::new(ListQuotasResponse { error: None, quotas: quotas() }))
    }

    async fn list_groups(&self, _: Request<ListGroupsRequest>) -> RpcResult<ListGroupsResponse> {
        Ok(Response::new(ListGroupsResponse { error: None, groups: self.groups() }))
    }

    async fn group_progress(
        &self,
        _: Request<GroupProgressRequest>,
    ) -> RpcResult<GroupProgressResponse> {
        Ok(Response::new(Default::default()))
    }

    async fn list_connections(
        &self,
        _: Request<ListConnectionsRequest>,
    ) -> RpcResult<ListConnectionsResponse> {
        Ok(Response::new(Default::default()))
    }

    async fn cluster_status(
        &self,
        _: Request<ClusterStatusRequest>,
    ) -> RpcResult<ClusterStatusResponse> {
        let own = GroupStatus {
            broker_name: self.name.into(),
            flush: "sync".into(),
            ..Default::default()
        };
        Ok(Response::new(ClusterStatusResponse { error: None, groups: vec![own] }))
    }

    async fn list_transactions(
        &self,
        _: Request<ListTransactionsRequest>,
    ) -> RpcResult<ListTransactionsResponse> {
        let transaction = Transaction { message_id: self.name.into(), ..Default::default() };
        let transactions = vec![transaction];
        Ok(Response::new(ListTransactionsResponse { error: None, transactions }))
    }

    async fn list_timers(&self, _: Request<ListTimersRequest>) -> RpcResult<ListTimersResponse> {
        let stretch = TimerStretch { broker_name: self.name.into(), ..Default::default() };
        Ok(Response::new(ListTimersResponse { error: None, stretches: vec![stretch] }))
    }

    async fn resolve_transaction(
        &self,
        _: Request<ResolveTransactionRequest>,
    ) -> RpcResult<ResolveTransactionResponse> {
        let message = format!("asked {}", self.name);
        let error = Some(Error { fate: Fate::Rejected.into(), message, ..Default::default() });
        Ok(Response::new(ResolveTransactionResponse { error }))
    }

    async fn list_in_flight(
        &self,
        _: Request<ListInFlightRequest>,
    ) -> RpcResult<ListInFlightResponse> {
        let broker_name = self.name.to_owned();
        let topic = "orders".to_owned();
        let messages = vec![InFlight { broker_name, topic, ..Default::default() }];
        Ok(Response::new(ListInFlightResponse { messages, ..Default::default() }))
    }
}

/// Starts a broker with an admin service on the shared directory. Returns its address and that
/// service.
pub(crate) async fn broker(
    name: &'static str,
    directory: &Arc<SharedDirectory>,
) -> (String, FakeAdmin) {
    let port = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = port.local_addr().expect("bound").to_string();
    let scripted = ScriptedBroker::leading(name);
    let fake = FakeAdmin { name, scripted: scripted.clone(), recorded: Arc::default() };
    let config = gateway_core::Config::new(name, 1);
    let gateway = gateway(config, scripted.clone(), Arc::clone(directory));
    let admin = AdminSwitch::new(Transport::default(), fake.clone(), Arc::clone(directory));
    let users = Arc::new(fanout(Arc::clone(directory)));
    tokio::spawn(
        Services::new(&gateway, Arc::new(Protected(admin)), &users, LogLevel::default())
            .add_service(SessionsServer::new(scripted))
            .serve(incoming(port), std::future::pending()),
    );
    (address, fake)
}

pub(crate) async fn two_groups() -> (Arc<SharedDirectory>, FakeAdmin, FakeAdmin) {
    let directory = Arc::new(SharedDirectory::default());
    let (a, admin_a) = broker("broker-a", &directory).await;
    let (b, admin_b) = broker("broker-b", &directory).await;
    let groups = vec![group("broker-a", 1, Some(&a), &[&a]), group("broker-b", 1, Some(&b), &[&b])];
    publish(&directory, groups, vec![]);
    (directory, admin_a, admin_b)
}
