//! Authenticates the requests of one connection in order, and starts their handlers. No handler
//! sees the request of an unknown caller.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use gateway_core::{
    Caller, HOLD,
    auth::{Access, Denial, Signature},
    listener::Probation,
    status::remoting::Rejection,
};
use proto::remoting::{Frame, Header, signature};
use tracing::debug;

use super::{
    admin::{
        absent, connections, consumption, groups, lite, messages, nodes, order_conf, progress,
        reset, settings, static_topics, topic_lists, topics, users, write_permission,
    },
    call::{Call, Outcome},
    connection::{Change, Connection},
    permit::Permit,
    request_code as code,
    requests::{
        assignment, locks, members, offsets, pop, pull, recall, reply, retry, routes, transactions,
    },
    sends::{
        cancel::Cancellation,
        lanes::Lanes,
        prepare::{self, Preparer},
    },
    server::Server,
};

/// Requests carry no deadline. This is the clients' default timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// The version ordinal of RocketMQ 5.0.0.
const VERSION_5: i32 = 413;

pub(super) struct Dispatcher {
    server: Arc<Server>,
    connection: Arc<Connection>,
    lanes: Arc<Lanes>,
    preparer: Preparer,
    sequence: u64,
    /// Until a user has signed a request, if one has to.
    probation: Option<Arc<Probation>>,
    pulls: pull::Pulls,
}

impl Dispatcher {
    pub(super) fn new(
        server: &Arc<Server>,
        lanes: Arc<Lanes>,
        connection: &Arc<Connection>,
        probation: Option<Arc<Probation>>,
    ) -> Self {
        let server = Arc::clone(server);
        let connection = Arc::clone(connection);
        Self {
            server,
            connection,
            lanes,
            preparer: Preparer::default(),
            sequence: 0,
            probation,
            pulls: pull::Pulls::default(),
        }
    }

    /// Whether a user has signed a request on this connection, or none needs to.
    pub(super) fn is_trusted(&self) -> bool {
        self.probation.is_none()
    }

    /// Returns once the request is ordered relative to the others. The request holds `permit` until
    /// it ends.
    pub(super) async fn dispatch(&mut self, header: &Header, body: Bytes, mut permit: Permit) {
        let received = Instant::now();
        let deadline = received + REQUEST_TIMEOUT;
        let Connection { peer, local, listener, .. } = *self.connection;
        let access = self.authenticate(header, &body).await;
        // The most frequent requests read their fields from the header.
        let frame = header.to_bare_frame(body);
        let caller = Caller { peer, local, listener, access, ..Caller::this_node(deadline) };
        self.sequence += 1;
        let server = Arc::clone(&self.server);
        let connection = Arc::clone(&self.connection);
        let mut call =
            Call { server, connection, frame, caller, sequence: self.sequence, received };
        if let Some(access) = call.caller.access.as_mut().filter(|access| !access.is_known())
            && let Err(denial) = access.authorize(format!("Request{}", call.frame.code), Vec::new())
        {
            return finish(&call, Err(explain(denial, header)));
        }
        if let Some(probation) = self.probation.take() {
            probation.end();
        }
        if prepare::CODES.contains(&header.code) {
            match self.preparer.prepare(&mut call, header).await {
                Ok(prepared) => match Cancellation::of(&prepared) {
                    None => self.lanes.push(call, prepared, permit),
                    Some(cancellation) => {
                        tokio::spawn(async move {
                            call.respond(cancellation.run(&call, &prepared).await);
                            drop(permit);
                        });
                    }
                },
                Err(rejection) => call.respond(Err(rejection)),
            }
            return;
        }
        if matches!(header.code, code::PULL_MESSAGE | code::LITE_PULL_MESSAGE) {
            return self.pulls.start(call, header, permit).await;
        }
        if header.code == code::UPDATE_CONSUMER_OFFSET
            && let Some(outcome) = offsets::repeated_update(&mut call, header)
        {
            return call.respond(outcome);
        }
        call.frame = header.to_frame(std::mem::take(&mut call.frame.body));
        if call.frame.code == code::POP_MESSAGE {
            permit.begin_poll(header.field_bytes() + call.frame.body.len());
        }
        let changes =
            matches!(call.frame.code, code::UPDATE_CONSUMER_OFFSET | code::UNLOCK_BATCH_MQ);
        let change = changes.then(|| call.connection.begin_change(call.sequence, header));
        tokio::spawn(async move {
            let outcome = handle(&mut call, change).await;
            finish(&call, outcome);
            drop(permit);
        });
    }

    async fn authenticate(&self, header: &Header, body: &[u8]) -> Option<Access> {
        let authorizer = self.server.authorizer.as_ref()?;
        if !authorizer.is_ready() {
            authorizer.until_ready(HOLD).await;
        }
        let signed = signature::of_header(header, body);
        let signature = match (header.field(signature::ACCESS_KEY), &signed) {
            (None, _) => Err(Denial::NoCredentials),
            (Some(_), None) => Err(Denial::Malformed),
            (Some(user), Some((code, content))) => {
                Ok(Signature { user, content, code, time: None })
            }
        };
        Some(authorizer.authenticate(signature, self.connection.peer.ip()))
    }
}

/// Go signs a property as it is, and then replaces its bytes that are not UTF-8.
fn explain(denial: Denial, header: &Header) -> Rejection {
    let is_garbled = denial == Denial::WrongCredentials
        && header.pairs().any(|(_, value)| value.contains(char::REPLACEMENT_CHARACTER));

    let mut rejection = Rejection::from(denial);
    if is_garbled {
        rejection.remark += ". The likely cause is a tag, key or property that is not UTF-8, such as \
                             GBK: it has changed since it was signed. Convert it to UTF-8";
    }
    rejection
}

fn finish(call: &Call, outcome: Outcome) {
    match outcome {
        Err(rejection) if would_be_misread(&call.frame, &rejection) => {
            let code = call.frame.code;
            let peer = call.caller.peer;
            debug!(code, %peer, ?rejection, "request left to time out");
            call.log_refusal(&rejection);
        }
        outcome => call.respond(outcome),
    }
}

async fn handle(call: &mut Call, change: Option<Change>) -> Outcome {
    match call.frame.code {
        code::QUERY_CONSUMER_OFFSET => offsets::query(call).await,
        code::UPDATE_CONSUMER_OFFSET => offsets::update(call, change).await,
        code::SEARCH_OFFSET_BY_TIMESTAMP => offsets::search(call).await,
        code::GET_MAX_OFFSET => offsets::max(call).await,
        code::GET_MIN_OFFSET => offsets::min(call).await,
        code::HEART_BEAT => members::heartbeat(call).await,
        code::UNREGISTER_CLIENT => members::unregister(call).await,
        code::CONSUMER_SEND_MSG_BACK => retry::send_back(call).await,
        code::END_TRANSACTION => transactions::end(call).await,
        code::GET_CONSUMER_LIST_BY_GROUP => members::consumer_ids(call).await,
        code::LOCK_BATCH_MQ => locks::lock(call).await,
        code::UNLOCK_BATCH_MQ => locks::unlock(call).await,
        code::CHECK_CLIENT_CONFIG => members::check_subscription(call),
        code::GET_ROUTEINFO_BY_TOPIC => routes::route(call).await,
        code::GET_BROKER_CLUSTER_INFO => routes::cluster(call).await,
        code::SEND_REPLY_MESSAGE | code::SEND_REPLY_MESSAGE_V2 => reply::reply(call).await,
        code::RECALL_MESSAGE => recall::recall(call).await,
        code::QUERY_ASSIGNMENT => assignment::query(call).await,
        code::POP_MESSAGE => pop::pop(call).await,
        code::ACK_MESSAGE => pop::ack(call).await,
        code::CHANGE_MESSAGE_INVISIBLETIME => pop::change_invisible(call).await,
        _ => Box::pin(administer(call)).await,
    }
}

async fn administer(call: &mut Call) -> Outcome {
    if matches!(
        call.frame.code,
        code::GET_CONSUME_STATS | code::GET_BROKER_CONSUME_STATS | code::VIEW_BROKER_STATS_DATA
    ) {
        call.server.leaders.0.local().report_pulls(call.caller.deadline).await;
    }
    match call.frame.code {
        code::QUERY_MESSAGE => messages::query(call).await,
        code::GET_ALL_TOPIC_CONFIG => topic_lists::all_configs(call).await,
        code::UPDATE_BROKER_CONFIG => settings::update_config(call).await,
        code::GET_BROKER_CONFIG => settings::config(call).await,
        code::GET_BROKER_RUNTIME_INFO => nodes::runtime(call).await,
        code::GET_EARLIEST_MSG_STORETIME => messages::earliest_time(call).await,
        code::VIEW_MESSAGE_BY_ID => messages::view(call).await,
        code::GET_KV_CONFIG => order_conf::get(call).await,
        code::GET_KVLIST_BY_NAMESPACE => order_conf::list(call).await,
        code::GET_ALL_SUBSCRIPTIONGROUP_CONFIG => groups::all_configs(call).await,
        code::GET_TOPIC_STATS_INFO => progress::topic_stats(call).await,
        code::GET_CONSUMER_CONNECTION_LIST => connections::consumer_connections(call).await,
        code::GET_PRODUCER_CONNECTION_LIST => connections::producer_connections(call).await,
        code::GET_ALL_TOPIC_LIST_FROM_NAMESERVER | code::GET_TOPICS_BY_CLUSTER => {
            topic_lists::names(call).await
        }
        code::GET_CONSUME_STATS => progress::progress(call).await,
        code::INVOKE_BROKER_TO_RESET_OFFSET => reset::reset(call).await,
        code::QUERY_CONSUME_TIME_SPAN => consumption::time_spans(call).await,
        code::QUERY_TOPICS_BY_CONSUMER => consumption::topics(call).await,
        code::QUERY_SUBSCRIPTION_BY_CONSUMER => connections::subscription(call).await,
        code::QUERY_TOPIC_CONSUME_BY_WHO => progress::consumer_groups(call).await,
        code::GET_SYSTEM_TOPIC_LIST_FROM_NS | code::GET_SYSTEM_TOPIC_LIST_FROM_BROKER => {
            topic_lists::system_names(call).await
        }
        code::GET_CONSUMER_RUNNING_INFO => connections::running_info(call).await,
        code::CONSUME_MESSAGE_DIRECTLY => messages::consume_directly(call).await,
        code::VIEW_BROKER_STATS_DATA => nodes::rates(call).await,
        code::GET_BROKER_CONSUME_STATS => progress::all_progress(call).await,
        code::UPDATE_NAMESRV_CONFIG => settings::update_name_server_config(call),
        code::GET_NAMESRV_CONFIG => settings::name_server_config(call).await,
        code::GET_ALL_PRODUCER_INFO => connections::all_producers(call).await,
        code::GET_TOPIC_CONFIG => topic_lists::config(call).await,
        code::GET_SUBSCRIPTIONGROUP_CONFIG => groups::config(call).await,
        code::AUTH_CREATE_USER => users::create(call).await,
        code::AUTH_UPDATE_USER => users::update(call).await,
        code::AUTH_DELETE_USER => users::delete(call).await,
        code::AUTH_GET_USER => users::get(call).await,
        code::AUTH_LIST_USER => users::list(call).await,
        code::AUTH_CREATE_ACL | code::AUTH_UPDATE_ACL => users::put_acl(call).await,
        code::AUTH_DELETE_ACL => users::delete_acl(call).await,
        code::AUTH_GET_ACL => users::get_acl(call).await,
        code::AUTH_LIST_ACL => users::list_acls(call).await,
        code::GET_BROKER_LITE_INFO => lite::broker(call).await,
        code::GET_PARENT_TOPIC_INFO => lite::parent(call).await,
        code::GET_LITE_TOPIC_INFO => lite::topic(call).await,
        code::GET_LITE_CLIENT_INFO => lite::client(call).await,
        code::GET_LITE_GROUP_INFO => lite::group(call).await,
        code::TRIGGER_LITE_DISPATCH => lite::dispatch(call).await,
        other => change_metadata(call, other).await,
    }
}

async fn change_metadata(call: &mut Call, code: i32) -> Outcome {
    match code {
        code::UPDATE_AND_CREATE_TOPIC => topics::put(call).await,
        code::UPDATE_AND_CREATE_TOPIC_LIST => topics::put_list(call).await,
        code::UPDATE_AND_CREATE_STATIC_TOPIC => static_topics::put(call).await,
        code::DELETE_TOPIC_IN_BROKER => topics::delete(call).await,
        code::DELETE_TOPIC_IN_BROKER_LIST => topics::delete_list(call).await,
        code::DELETE_TOPIC_IN_NAMESRV => topics::delete_route(call),
        code::WIPE_WRITE_PERM_OF_BROKER => write_permission::wipe(call).await,
        code::ADD_WRITE_PERM_OF_BROKER => write_permission::add(call).await,
        code::PUT_KV_CONFIG => order_conf::put(call).await,
        code::DELETE_KV_CONFIG => order_conf::delete(call).await,
        code::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP => groups::put(call).await,
        code::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST => groups::put_list(call).await,
        code::SET_MESSAGE_REQUEST_MODE => groups::set_request_mode(call).await,
        code::DELETE_SUBSCRIPTIONGROUP => groups::delete(call).await,
        code::DELETE_SUBSCRIPTION_GROUP_LIST => groups::delete_list(call).await,
        code::CLEAN_EXPIRED_CONSUMEQUEUE
        | code::CLEAN_UNUSED_TOPIC
        | code::DELETE_EXPIRED_COMMITLOG => absent::clean_up(call),
        other => Err(absent::refuse(other)),
    }
}

/// Whether the client would mistake this error for a result, and lose messages or queues. Such a
/// request gets no response: every client retries after a timeout.
fn would_be_misread(request: &Frame, rejection: &Rejection) -> bool {
    let java = request.language == "JAVA";
    match request.code {
        // Java 4.9 takes any error for "no offset", and skips the backlog.
        code::QUERY_CONSUMER_OFFSET if rejection.is_not_found() => false,
        code::QUERY_CONSUMER_OFFSET => {
            rejection.is_transient() || !java || request.version < VERSION_5
        }
        // Go takes any response for success, or for an empty group.
        code::CONSUMER_SEND_MSG_BACK | code::GET_CONSUMER_LIST_BY_GROUP => {
            rejection.is_transient() || request.language == "GO"
        }
        _ => false,
    }
}
