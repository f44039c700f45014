//! Authenticates the requests of one connection in order, and starts their handlers.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use proto::remoting::{Frame, signature};
use tokio::sync::OwnedSemaphorePermit;
use tracing::debug;

use super::{
    admin::{groups, messages, nodes, topics, users},
    call::{Call, Outcome},
    connection::{Change, Connection},
    requests::{
        assignment, lanes::Lanes, locks, members, offsets, pop, pull, reply, retry, routes, send,
        transactions,
    },
    server::Server,
};
use crate::{
    Caller, HOLD,
    auth::{Access, Denial, Signature},
    status::remoting::{QUERY_NOT_FOUND, Rejection},
};

/// Requests carry no deadline. This is the clients' default timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// The version ordinal of RocketMQ 5.0.0.
const VERSION_5: i32 = 413;

/// The codes that are named more than once.
const PULL: i32 = 11;
const LITE_PULL: i32 = 361;
const QUERY_OFFSET: i32 = 14;
const UPDATE_OFFSET: i32 = 15;
const SEND_BACK: i32 = 36;
const CONSUMER_LIST: i32 = 38;
const UNLOCK: i32 = 42;

pub(super) struct Dispatcher {
    server: Arc<Server>,
    connection: Arc<Connection>,
    lanes: Lanes,
    sequence: u64,
}

impl Dispatcher {
    pub(super) fn new(server: &Arc<Server>, connection: &Arc<Connection>) -> Self {
        let (server, connection) = (Arc::clone(server), Arc::clone(connection));
        Self { server, connection, lanes: Lanes::default(), sequence: 0 }
    }

    /// Returns once the request is ordered relative to the others. The request holds `permit` until
    /// it ends.
    pub(super) async fn dispatch(&mut self, frame: Frame, permit: OwnedSemaphorePermit) {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let Connection { peer, local, listener, .. } = *self.connection;
        let access = self.authenticate(&frame).await;
        let caller = Caller { peer, local, listener, access, ..Caller::this_node(deadline) };
        self.sequence += 1;
        let (server, connection) = (Arc::clone(&self.server), Arc::clone(&self.connection));
        let mut call = Call { server, connection, frame, caller, sequence: self.sequence };
        if send::CODES.contains(&call.frame.code) {
            match send::prepare(&mut call).await {
                Ok(prepared) => self.lanes.push(call, prepared, permit),
                Err(rejection) => call.respond(Err(rejection)),
            }
            return;
        }
        let changes = matches!(call.frame.code, PULL | LITE_PULL | UPDATE_OFFSET | UNLOCK);
        let change = changes.then(|| call.connection.begin_change(call.sequence));
        tokio::spawn(async move {
            match handle(&mut call, change).await {
                Err(rejection) if would_be_misread(&call.frame, &rejection) => {
                    debug!(code = call.frame.code, %peer, ?rejection, "request left to time out");
                }
                outcome => call.respond(outcome),
            }
            drop(permit);
        });
    }

    async fn authenticate(&self, frame: &Frame) -> Option<Access> {
        let authorizer = self.server.authorizer.as_ref()?;
        if !authorizer.is_ready() {
            authorizer.until_ready(HOLD).await;
        }
        let (code, content) = (signature::code(frame), signature::content(frame));
        let signature = match (frame.field(signature::ACCESS_KEY), &code) {
            (None, _) => Err(Denial::NoCredentials),
            (Some(_), None) => Err(Denial::Malformed),
            (Some(user), Some(code)) => Ok(Signature { user, content: &content, code, time: None }),
        };
        Some(authorizer.authenticate(signature, self.connection.peer.ip()))
    }
}

async fn handle(call: &mut Call, change: Option<Change>) -> Outcome {
    match call.frame.code {
        PULL | LITE_PULL => pull::pull(call, change).await,
        QUERY_OFFSET => offsets::query(call).await,
        UPDATE_OFFSET => offsets::update(call).await,
        29 => offsets::search(call).await,
        30 => offsets::max(call).await,
        31 => offsets::min(call).await,
        34 => members::heartbeat(call).await,
        35 => members::unregister(call).await,
        SEND_BACK => retry::send_back(call).await,
        37 => transactions::end(call).await,
        CONSUMER_LIST => members::consumer_ids(call).await,
        41 => locks::lock(call).await,
        UNLOCK => locks::unlock(call).await,
        46 => members::check_subscription(call),
        105 => routes::route(call).await,
        106 => routes::cluster(call).await,
        324 | 325 => reply::reply(call).await,
        370 => send::recall(call).await,
        400 => assignment::query(call).await,
        401 => assignment::set_mode(call),
        200_050 => pop::pop(call).await,
        200_051 => pop::ack(call).await,
        200_053 => pop::change_invisible(call).await,
        _ => Box::pin(administer(call)).await,
    }
}

async fn administer(call: &mut Call) -> Outcome {
    match call.frame.code {
        12 => messages::query(call).await,
        17 => topics::put(call).await,
        21 => topics::all_configs(call).await,
        25 => nodes::update_config(call).await,
        26 => nodes::config(call).await,
        28 => nodes::runtime(call).await,
        32 => messages::earliest_time(call).await,
        33 => messages::view(call).await,
        102 | 216 => topics::nothing_to_delete(call),
        200 => groups::put(call).await,
        201 => groups::all_configs(call).await,
        202 => topics::stats(call).await,
        203 => groups::consumer_connections(call).await,
        204 => groups::producer_connections(call).await,
        206 | 224 => topics::names(call).await,
        207 => groups::delete(call).await,
        208 => groups::progress(call).await,
        215 => topics::delete(call).await,
        222 => groups::reset(call).await,
        300 => topics::consumer_groups(call).await,
        304 | 305 => topics::system_names(call),
        307 => groups::running_info(call).await,
        309 => messages::consume_directly(call).await,
        315 => nodes::rates(call).await,
        317 => groups::all_progress(call).await,
        351 => topics::config(call).await,
        352 => groups::config(call).await,
        3001 => users::create(call).await,
        3002 => users::update(call).await,
        3003 => users::delete(call).await,
        3004 => users::get(call).await,
        3005 => users::list(call).await,
        3006 | 3007 => users::put_acl(call).await,
        3008 => users::delete_acl(call).await,
        3009 => users::get_acl(call).await,
        3010 => users::list_acls(call).await,
        code => Err(Rejection::unsupported(code)),
    }
}

/// Whether the client would mistake this error for a result, and lose messages or queues. Such a
/// request gets no response: every client retries after a timeout.
fn would_be_misread(request: &Frame, rejection: &Rejection) -> bool {
    let java = request.language == "JAVA";
    match request.code {
        // Java 4.9 takes any error for "no offset", and skips the backlog.
        QUERY_OFFSET if rejection.code == QUERY_NOT_FOUND => false,
        QUERY_OFFSET => rejection.is_transient() || !java || request.version < VERSION_5,
        // Go takes any response for success, or for an empty group.
        SEND_BACK | CONSUMER_LIST => rejection.is_transient() || !java,
        _ => false,
    }
}
