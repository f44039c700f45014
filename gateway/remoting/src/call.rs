//! One request in flight: its fields, its caller, and access to its leader.

use std::{
    fmt::Display,
    net::SocketAddr,
    str::FromStr,
    sync::Arc,
    time::{Duration, Instant},
};

use crate::NodeKind;
use gateway_core::{
    Caller,
    admin::Origin,
    auth::Access,
    capacity::{PollKind, PollShare},
    remoting::{Completed, RemotingRoute, address_at},
    status::refusals::Refused,
    status::remoting::{Rejection, ResponseStatus},
};
use proto::{
    BrokerName, Queue, QueueId, Topic,
    acl::Actions,
    classic::{self, Response, request::Operation},
    remoting::{self, Frame, Header, Serialization},
    users::Permission,
};
use serde::de::DeserializeOwned;

use super::{
    connection::Connection,
    field::Field,
    permit::Permit,
    request_code::{self as code, POP_MESSAGE},
    server::Server,
};

/// Maximum bytes of a JSON request body.
const JSON_BYTES: usize = 1 << 20;
/// The changes whose responses have fields.
const RECEIPTS: [i32; 6] = [
    code::SEND_MESSAGE,
    code::SEND_MESSAGE_V2,
    code::SEND_REPLY_MESSAGE,
    code::SEND_REPLY_MESSAGE_V2,
    code::RECALL_MESSAGE,
    code::CHANGE_MESSAGE_INVISIBLETIME,
];

pub(super) type Outcome = Result<Frame, Rejection>;

pub(super) struct Call {
    pub(super) server: Arc<Server>,
    pub(super) connection: Arc<Connection>,
    pub(super) frame: Frame,
    pub(super) caller: Caller,
    /// The request's sequence number on its connection.
    pub(super) sequence: u64,
    pub(super) received: Instant,
}

pub(super) fn success() -> Frame {
    ResponseStatus::Success.frame()
}

pub(super) fn json(body: &serde_json::Value) -> Frame {
    success().with_body(body.to_string())
}

/// The permission for actions on a topic. As in RocketMQ, a retry topic belongs to its consumer
/// group, whose members read and write it.
pub(super) fn on_topic(topic: &Topic, actions: Actions) -> Permission {
    match remoting::retrying_group(topic) {
        Some(group) if actions == Actions::PUB => Permission::group(group.as_str(), Actions::SUB),
        Some(group) => Permission::group(group.as_str(), actions),
        None => Permission::topic(topic.as_str(), actions),
    }
}

pub(super) fn wire(queue: &Queue) -> Option<classic::Queue> {
    Some(classic::Queue { topic: queue.topic.to_string(), id: queue.id.0 })
}

/// A group's address for classic clients, as an IP address: tools compare it with the route.
pub(super) fn store_host(
    server: &Server,
    connection: &Connection,
    group: &BrokerName,
) -> SocketAddr {
    let routed = match server.config.route {
        RemotingRoute::AccessPoint => address_at(&server.config.advertise, connection.listener)
            .and_then(|address| address.parse().ok()),
        RemotingRoute::Broker => server
            .group_address(group, connection.listener)
            .and_then(|address| address.parse().ok())
            .or_else(|| {
                server.leaders.view().group(group)?.leader_at(connection.listener)?.parse().ok()
            }),
    };
    routed.unwrap_or(connection.local)
}

fn log_refusal(connection: &Connection, request: i32, group: Option<&str>, rejection: &Rejection) {
    if rejection.is_worth_logging() {
        let request = code::name_of(request);
        let peer = Some(connection.peer);
        Refused { request, code: rejection.code, reason: &rejection.remark, group, peer }.log();
    }
}

/// Whether a broker name is the made-up one under which clients know the queues of static topics.
fn is_logical(broker_name: &str) -> bool {
    broker_name.starts_with("__syslo__")
}

impl Call {
    fn field<'a>(&'a self, name: &'a str) -> Field<'a> {
        Field { name, value: self.frame.field(name) }
    }

    /// Parses an optional field.
    pub(super) fn optional<T: FromStr<Err: Display>>(
        &self,
        name: &str,
    ) -> Result<Option<T>, Rejection> {
        self.field(name).optional()
    }

    pub(super) fn required<T: FromStr<Err: Display>>(&self, name: &str) -> Result<T, Rejection> {
        self.field(name).required()
    }

    pub(super) fn text(&self, name: &str) -> &str {
        self.frame.field(name).unwrap_or_default()
    }

    pub(super) fn body<T: DeserializeOwned>(&self) -> Result<T, Rejection> {
        if self.frame.body.len() > JSON_BYTES {
            return Err(Rejection::invalid(format!(
                "the body is over the limit of {JSON_BYTES} bytes"
            )));
        }
        remoting::json::parse(&self.frame.body)
            .map_err(|error| Rejection::invalid(format!("the body is invalid: {error}")))
    }

    /// Refuses a request that sets a field which has no equivalent here.
    pub(super) fn refuse_field(&self, name: &str) -> Result<(), Rejection> {
        self.field(name).refuse()
    }

    pub(super) fn topic(&self) -> Result<Topic, Rejection> {
        Ok(remoting::topic(self.text("topic"))?)
    }

    pub(super) fn queue(&self) -> Result<Queue, Rejection> {
        Ok(Queue { topic: self.topic()?, id: QueueId(self.required("queueId")?) })
    }

    /// Sets a longer timeout, for requests that clients wait longer for.
    pub(super) fn set_timeout(&mut self, time: Duration) {
        self.caller.deadline = Instant::now() + time;
    }

    /// Checks that the caller has all of `permissions`; with none, that it is a user.
    pub(super) fn authorize(
        &mut self,
        operation: &'static str,
        permissions: impl IntoIterator<Item = Permission>,
    ) -> Result<(), Rejection> {
        let Some(access) = &mut self.caller.access else { return Ok(()) };
        Ok(access.authorize(operation, permissions.into_iter().collect())?)
    }

    /// Wraps `message` with the caller's identity, for the admin services and the audit log.
    pub(super) fn as_request<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        request.extensions_mut().insert(Origin::new("remoting", self.caller.peer.ip()));
        if let Some(access) = &self.caller.access {
            request.extensions_mut().insert(access.clone());
        }
        request
    }

    /// Counts a long poll against its user's share.
    pub(super) fn admit_poll(&self, kind: PollKind) -> Result<Option<Box<PollShare>>, Rejection> {
        Ok(self.server.capacity.poll_shares().admit(kind, self.caller.access.as_ref())?)
    }

    /// The request's broker group: the one that it names, else this node's, else the only one.
    pub(super) async fn broker_group(&self) -> Result<BrokerName, Rejection> {
        let group = self.named_group().await?;
        self.server.clients.note_group(&self.connection, &group);
        Ok(group)
    }

    async fn named_group(&self) -> Result<BrokerName, Rejection> {
        match self.frame.field("bname").or_else(|| self.frame.field("n")) {
            Some(name) if self.frame.field("queueId").is_some() && is_logical(name) => {
                return self.host_of(name, &self.queue()?).await;
            }
            Some(name) if !is_logical(name) => return Ok(name.parse()?),
            Some(_) | None => {}
        }
        if let Some(own) = self.server.leaders.own_group() {
            return Ok(own.clone());
        }
        match <[BrokerName; 1]>::try_from(self.server.leaders.groups(&self.caller).await?) {
            Ok([only]) => Ok(only),
            Err(_) => Err(Rejection::invalid(
                "the request names no broker, and this NameServer has several; send it to a broker (remoting.route = broker)",
            )),
        }
    }

    /// This node's broker group, unless the request names another.
    pub(super) fn own_group(&self, request: &Header) -> Option<&BrokerName> {
        let named = request.field("bname").or_else(|| request.field("n"));
        self.server.leaders.own_group().filter(|own| named.is_none_or(|name| name == own.as_str()))
    }

    /// The broker group of a queue, given the broker name that the client knows it by.
    pub(super) async fn host_of(&self, name: &str, queue: &Queue) -> Result<BrokerName, Rejection> {
        if !is_logical(name) {
            return Ok(name.parse()?);
        }
        let leaders = &self.server.leaders;
        let route = leaders.find_topic(&self.caller, &queue.topic).await?;
        let mut hosts = Box::pin(leaders.queue_configs_of(&route)).await.into_iter().flatten();
        let host = hosts.find(|host| {
            let queues = host.options.as_ref().and_then(|options| options.static_queues.as_ref());
            queues.is_some_and(|queues| queues.logical_ids.contains(&queue.id.0))
        });
        let missing = || {
            Rejection::failed(format!(
                "no reachable broker has queue {} of {}",
                queue.id, queue.topic
            ))
        };
        Ok(host.ok_or_else(missing)?.broker_name.parse()?)
    }

    /// A broker group for a request that any leader can serve: the request's own, unless that is
    /// unavailable.
    pub(super) async fn any_broker_group(&self) -> Result<BrokerName, Rejection> {
        let leaders = &self.server.leaders;
        if let Ok(group) = self.broker_group().await
            && leaders.is_available(&group)
        {
            return Ok(group);
        }
        let mut groups = leaders.groups(&self.caller).await?;
        let is_led = |name: &BrokerName| {
            leaders.view().group(name).is_some_and(|view| view.leader.is_some())
        };
        Ok(groups.swap_remove(groups.iter().position(is_led).unwrap_or(0)))
    }

    pub(super) async fn at(
        &self,
        group: &BrokerName,
        operation: Operation,
    ) -> Result<Response, Rejection> {
        self.server.leaders.call(&self.caller, group, operation).await
    }

    /// Runs an operation on the leader of [`Self::broker_group`].
    pub(super) async fn at_leader(&self, operation: Operation) -> Result<Response, Rejection> {
        self.at(&self.broker_group().await?, operation).await
    }

    pub(super) fn store_host(&self, group: &BrokerName) -> SocketAddr {
        store_host(&self.server, &self.connection, group)
    }

    /// The effective client id, as used by quotas and replies.
    pub(super) fn own_client_id(&self, claimed: &str) -> String {
        self.caller
            .access
            .as_ref()
            .map_or(claimed.into(), |access| access.client_id(claimed))
            .into_owned()
    }

    /// The effective id of the client on this connection. Before its first heartbeat it is empty, or in
    /// enforce mode has its address, so that the quota of its user applies.
    pub(super) fn client_id(&self) -> String {
        let has_user = || self.caller.access.as_ref().and_then(Access::enforced_user).is_some();
        let claimed = self.server.clients.client_id(self.connection.id);
        let claimed = claimed.or_else(|| has_user().then(|| self.connection.peer.to_string()));

        self.own_client_id(&claimed.unwrap_or_default())
    }

    pub(super) async fn earlier_changes(&self) {
        self.connection.changes_before(self.sequence).await;
    }

    /// Sends the response, unless the request is one-way.
    pub(super) fn respond(&self, outcome: Outcome) {
        if let Err(rejection) = &outcome {
            self.log_refusal(rejection);
        }

        let access = self.caller.access.as_ref();
        ReplyTo::of(self).respond(&self.server, &self.connection, access, outcome);
    }

    pub(super) fn log_refusal(&self, rejection: &Rejection) {
        log_refusal(
            &self.connection,
            self.frame.code,
            self.frame.field("consumerGroup"),
            rejection,
        );
    }

    /// For a request whose successful response is written elsewhere.
    pub(super) fn record_success(&self) {
        ReplyTo::of(self).record(&self.server, ResponseStatus::Success.code());
    }

    /// Drops the frame of a request that is parsed and authorized.
    pub(super) fn detach(self, permit: Permit, share: Option<Box<PollShare>>) -> DetachedCall {
        let reply_to = ReplyTo::of(&self);
        let Self { server, connection, caller, .. } = self;
        let access = caller.access.map(Box::new);
        DetachedCall { server, connection, access, reply_to, permit, _share: share }
    }
}

/// The small part of a [`Call`] that a long poll keeps while it waits.
pub(super) struct DetachedCall {
    pub(super) server: Arc<Server>,
    pub(super) connection: Arc<Connection>,
    access: Option<Box<Access>>,
    reply_to: ReplyTo,
    pub(super) permit: Permit,
    _share: Option<Box<PollShare>>,
}

impl DetachedCall {
    pub(super) fn caller(&self, deadline: Instant) -> Caller {
        let Connection { peer, local, listener, .. } = *self.connection;
        let access = self.access.as_deref().cloned();
        Caller { peer, local, listener, access, ..Caller::this_node(deadline) }
    }

    /// Responds and returns true if the request is no longer authorized.
    pub(super) fn refuse_if_revoked(&self) -> bool {
        let Some(Err(denial)) = self.access.as_deref().map(Access::confirm) else { return false };
        self.respond(Err(denial.into()));
        true
    }

    /// See [`Call::respond`].
    pub(super) fn respond(&self, outcome: Outcome) {
        if let Err(rejection) = &outcome {
            log_refusal(&self.connection, self.reply_to.code, None, rejection);
        }
        self.reply_to.respond(&self.server, &self.connection, self.access.as_deref(), outcome);
    }

    /// Marks its latency as that of a long poll.
    pub(super) fn note_wait(&mut self) {
        self.reply_to.has_waited = true;
    }
}

/// The fields of a request that its response depends on.
struct ReplyTo {
    code: i32,
    opaque: i32,
    serialization: Serialization,
    is_one_way: bool,
    received: Instant,
    has_waited: bool,
}

impl ReplyTo {
    fn of(call: &Call) -> Self {
        let Frame { code, opaque, serialization, .. } = call.frame;
        Self {
            code,
            opaque,
            serialization,
            is_one_way: call.frame.is_one_way(),
            received: call.received,
            has_waited: code == POP_MESSAGE,
        }
    }

    fn record(&self, server: &Server, response_code: i32) {
        let NodeKind::Broker { latencies } = &server.node else { return };

        latencies.record_remoting(&Completed {
            request: code::name_of(self.code),
            response_code,
            received: self.received,
            has_waited: self.has_waited,
            is_one_way: self.is_one_way,
        });
    }

    /// Whether the response only acknowledges a change.
    fn is_receipt(&self, response: &Frame) -> bool {
        response.body.is_empty() && response.fields.is_empty() || RECEIPTS.contains(&self.code)
    }

    fn respond(
        &self,
        server: &Server,
        connection: &Connection,
        access: Option<&Access>,
        outcome: Outcome,
    ) {
        // Fails if the request was never authorized. Data is also withheld once the permission is
        // revoked, but a change that was made must not be reported as refused.
        let confirmed = outcome.and_then(|response| match access {
            Some(access) if access.was_authorized() && self.is_receipt(&response) => Ok(response),
            Some(access) => Ok(access.confirm().map(|()| response)?),
            None => Ok(response),
        });
        let response = confirmed.unwrap_or_else(|rejection| {
            tracing::debug!(code = self.code, peer = %connection.peer, ?rejection, "request refused");
            rejection.into()
        });
        self.record(server, response.code);
        if !self.is_one_way {
            connection.send(response.responding_to(self.opaque, self.serialization));
        }
    }
}
