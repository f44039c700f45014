//! The session service: access points report their clients to this leader, and receive settings and
//! commands.

use std::collections::{BTreeSet, HashSet};
use std::{pin::Pin, sync::Arc, time::Instant};

use futures::Stream;
use proto::ErrorChain;
use proto::session::sessions_server::Sessions;
use proto::session::{
    DescribeGroupRequest, DescribeTopicRequest, DescribeTopicResponse, Down, Gone, GroupSettings,
    ListMembersRequest, ListMembersResponse, Placement, Up, down, up,
};
use proto::{ClientId, ConsumerGroup, Topic, hop, wire};
use tokio::{sync::broadcast::error::RecvError, sync::mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use tracing::{debug, warn};

use crate::api::status::leader_error;
use crate::operations::Broker;
use crate::operations::clients::SessionId;
use crate::replica::{Error, LOOKUP_TIMEOUT};

/// Maximum messages queued for an access point that is not reading.
const DOWN_MAX: usize = 64;
/// An access point that has yet to get the settings of more consumer groups needs a new session.
const MAX_CHANGED_GROUPS: usize = 1 << 17;

/// Serves access points, this node's own included.
#[derive(Debug, Clone)]
pub struct SessionService {
    broker: Arc<Broker>,
}

impl SessionService {
    /// Creates the service for `broker`.
    pub fn new(broker: Arc<Broker>) -> Self {
        SessionService { broker }
    }
}

/// Access points are nodes, so they get the outcome instead of a RocketMQ code.
pub(super) fn refuse(error: &Error) -> Status {
    gateway_core::status::refusal(&leader_error(error))
}

/// An invalid name, which no RaftMQ node would send.
fn bad_name(error: &proto::InvalidName) -> Status {
    Status::invalid_argument(error.to_string())
}

#[tonic::async_trait]
impl Sessions for SessionService {
    type OpenStream = Pin<Box<dyn Stream<Item = Result<Down, Status>> + Send>>;

    async fn open(
        &self,
        request: Request<Streaming<Up>>,
    ) -> Result<Response<Self::OpenStream>, Status> {
        self.broker.replica.leading().map_err(|error| refuse(&error))?;
        if *self.broker.replica.stopping().borrow() {
            return Err(refuse(&Error::Stopped));
        }
        let (down, outgoing) = mpsc::channel(DOWN_MAX);
        tokio::spawn(serve_session(Arc::clone(&self.broker), request.into_inner(), down));
        Ok(Response::new(Box::pin(ReceiverStream::new(outgoing))))
    }

    async fn describe_group(
        &self,
        request: Request<DescribeGroupRequest>,
    ) -> Result<Response<GroupSettings>, Status> {
        self.broker.replica.leading().map_err(|error| refuse(&error))?;
        let group: ConsumerGroup = request.into_inner().group.parse().map_err(|e| bad_name(&e))?;
        Ok(Response::new(self.broker.catalog.group_settings(&group)))
    }

    async fn list_members(
        &self,
        request: Request<ListMembersRequest>,
    ) -> Result<Response<ListMembersResponse>, Status> {
        let ListMembersRequest { group, topic } = request.into_inner();
        let group: ConsumerGroup = group.parse().map_err(|error| bad_name(&error))?;
        let topic: Topic = topic.parse().map_err(|error| bad_name(&error))?;
        let members = self
            .broker
            .clients
            .pull_members(&group, &topic)
            .await
            .map_err(|error| refuse(&error))?;
        let client_ids = members.iter().map(ToString::to_string).collect();
        Ok(Response::new(ListMembersResponse { client_ids }))
    }

    async fn describe_topic(
        &self,
        request: Request<DescribeTopicRequest>,
    ) -> Result<Response<DescribeTopicResponse>, Status> {
        self.broker.replica.leading().map_err(|error| refuse(&error))?;
        let DescribeTopicRequest { topic, create } = request.into_inner();
        let topic: Topic = topic.parse().map_err(|error| bad_name(&error))?;
        let deadline = Instant::now() + LOOKUP_TIMEOUT;
        let found = if create {
            self.broker.catalog.find_topic(&topic, deadline).await
        } else {
            self.broker.catalog.look_up_topic(&topic, deadline).await
        };
        let config = match found {
            Ok(Some(config)) => config,
            Ok(None) => return Ok(Response::new(DescribeTopicResponse::default())),
            Err(error) => return Err(refuse(&error)),
        };
        let placement = |(name, queues): (proto::BrokerName, u32)| Placement {
            broker_name: name.to_string(),
            queues,
        };
        Ok(Response::new(DescribeTopicResponse {
            exists: true,
            permission: config.permission.into(),
            accepts: config.accepts.iter().map(|kind| (*kind).into()).collect(),
            placement: config.placement.into_iter().map(placement).collect(),
            version: config.version,
        }))
    }
}

/// The state of one access point's session.
struct Session {
    id: SessionId,
    /// Its boot id, once it has sent `Hello`.
    access_point: Option<u64>,
    clients: HashSet<ClientId>,
}

/// Serves one access point until it disconnects or this node loses leadership.
async fn serve_session(
    broker: Arc<Broker>,
    incoming: Streaming<Up>,
    down: mpsc::Sender<Result<Down, Status>>,
) {
    let id = broker.clients.client_channels.open(down.clone());
    let mut session = Session { id, access_point: None, clients: HashSet::new() };
    follow(&broker, &mut session, incoming, &down).await;
    broker.clients.client_channels.close(id);
    if let Some(access_point) = session.access_point {
        broker.delivery.access_point_closed(access_point, id);
    }
    if !session.clients.is_empty()
        && broker.replica.leading().is_ok()
        && !*broker.replica.stopping().borrow()
    {
        // If it crashed, its client connections broke too, possibly losing responses reported as
        // read.
        broker.delivery.mark_unconfirmed(session.clients);
    }
}

async fn follow(
    broker: &Arc<Broker>,
    session: &mut Session,
    mut incoming: Streaming<Up>,
    down: &mpsc::Sender<Result<Down, Status>>,
) {
    let mut role = broker.role();
    let mut stopping = broker.replica.stopping();
    let mut changes = broker.catalog.group_changes();
    // A burst of changes waits here. The end of a session would stop the renewal of its clients'
    // recent deliveries.
    let mut changed_groups = BTreeSet::new();

    while changed_groups.len() <= MAX_CHANGED_GROUPS {
        tokio::select! {
            said = incoming.message() => match said {
                Ok(Some(up)) => {
                    if let Err(mismatch) = check_version(&up) {
                        warn!(%mismatch, "access point has an incompatible protocol version");
                        let end = Status::failed_precondition(mismatch.to_string());
                        // The access point may already have disconnected.
                        let _ = down.try_send(Err(end));
                        return;
                    }
                    handle_event(broker, session, up);
                }
                Ok(None) => return,
                Err(error) => {
                    debug!(error = %ErrorChain(&error), "session with an access point broke");
                    return;
                }
            },
            changed = changes.recv() => match changed {
                Ok(group) => drop(changed_groups.insert(group)),
                Err(RecvError::Lagged(_)) => changed_groups.extend(groups_of(broker, session)),
                Err(RecvError::Closed) => return,
            },
            Ok(room) = down.reserve(), if !changed_groups.is_empty() => {
                let group = changed_groups.pop_first().expect("the set is not empty");
                let settings = broker.catalog.group_settings(&group);
                room.send(Ok(Down { event: Some(down::Event::Settings(settings)) }));
            }
            Ok(now) = role.wait_for(|role| !role.is_leader()) => {
                drop(now);
                let leader = match broker.replica.leading() {
                    Err(Error::NotLeader { leader }) => leader,
                    _ => None,
                };
                let end = hop::not_applied("no longer the leader", leader.as_deref());
                // The access point may already have disconnected.
                let _ = down.try_send(Err(end));
                return;
            }
            // Drops the guard at once: nothing may be held over an await.
            _ = async { stopping.wait_for(|stopping| *stopping).await.is_ok() } => return,
            () = down.closed() => return,
        }
    }
}

/// The consumer groups of a session's clients. An access point keeps the settings of others only
/// briefly.
fn groups_of(broker: &Broker, session: &Session) -> Vec<ConsumerGroup> {
    let registry = broker.clients.registry();
    let clients = session.clients.iter().filter_map(|id| registry.get(id.as_str()));
    clients.filter_map(|client| client.group.clone()).collect()
}

/// Checks that a `Hello` names a protocol version that this node supports.
fn check_version(up: &Up) -> Result<(), wire::Mismatch> {
    let Some(up::Event::Hello(hello)) = &up.event else { return Ok(()) };
    let theirs = wire::Versions::advertised(hello.wire_oldest, hello.wire_newest);
    wire::supported().negotiate(theirs).map(drop)
}

fn handle_event(broker: &Arc<Broker>, session: &mut Session, up: Up) {
    let now = Instant::now();
    match up.event {
        Some(up::Event::Hello(hello)) => {
            debug!(access_point = %hello.access_point, "session opened");
            session.access_point = Some(hello.boot_id);
            broker.delivery.access_point_opened(hello.boot_id, session.id);
        }
        Some(up::Event::Client(client)) => {
            if let Ok(id) = client.client_id.parse::<ClientId>() {
                session.clients.insert(id.clone());
                broker.clients.client_channels.add_client(session.id, id);
            }
            announce(broker, &client, now);
            let group =
                broker.clients.registry().get(&client.client_id).map(|known| known.group.clone());
            if let Some(group) = group.flatten() {
                broker.clients.activity.note_member(&group);
            }
            // A new producer may be able to take transaction checks.
            broker.view().check_alarm().ring();
        }
        Some(up::Event::Receipt(receipt)) => {
            broker.clients.client_channels.receipt(receipt.nonce, receipt.handed);
        }
        Some(up::Event::Alive(alive)) => {
            let mut clients = broker.clients.registry();
            for id in alive.client_ids.iter().filter_map(|id| id.parse::<ClientId>().ok()) {
                clients.reported_alive(&id, now);
            }
        }
        Some(up::Event::Gone(gone)) => {
            session.clients.remove(gone.client_id.as_str());
            if let Ok(id) = gone.client_id.parse() {
                broker.clients.client_channels.remove_client(session.id, &id);
            }
            depart(broker, &gone, now);
        }
        Some(up::Event::Answered(answered)) => match session.access_point {
            Some(access_point) => {
                broker.delivery.confirm_responses(access_point, &answered.answers);
            }
            None => debug!("confirmations from an unidentified access point ignored"),
        },
        Some(up::Event::Lost(lost)) => {
            if let Ok(id) = lost.client_id.parse::<ClientId>() {
                broker.clients.registry().disconnect(id.clone(), now);
                broker.delivery.mark_unconfirmed([id]);
            }
        }
        None => (),
    }
}

fn announce(broker: &Broker, wire: &proto::session::Client, now: Instant) {
    let mut clients = broker.clients.registry();
    let before = clients.get(&wire.client_id).map(|client| client.topics.clone());
    for conflict in clients.announce(wire, now) {
        warn!(%conflict, "conflicting subscriptions");
    }
    let Ok(id) = wire.client_id.parse::<ClientId>() else { return };
    let Some(client) = clients.get(&wire.client_id) else {
        return broker.clients.warn_of_limit();
    };
    broker.rollouts.note_settings(&id, client);
    let (Some(group), Some(before)) = (&client.group, before) else { return };
    // Only changes count: clients report a filter minutes after they first use it.
    for (topic, filter) in
        client.topics.iter().filter(|(topic, filter)| before.get(*topic) != Some(filter))
    {
        let subscriber = (id.clone(), group.clone(), topic.clone());
        broker.clients.current_filters.update(&subscriber, || filter.clone());
    }
}

fn depart(broker: &Arc<Broker>, gone: &Gone, now: Instant) {
    let Ok(id) = gone.client_id.parse::<ClientId>() else { return };
    if !gone.terminated {
        // Its connection broke, possibly losing a response reported as read.
        broker.delivery.mark_unconfirmed([id.clone()]);
    }
    let departed = broker.clients.registry().gone(&id, gone.terminated, now);
    let known = departed.and_then(|departed| departed.group);
    let said = gone.terminated.then(|| gone.group.parse().ok()).flatten();
    if let Some(group) = known.or(said) {
        broker.clients.release(id, group);
    }
}

#[cfg(test)]
mod tests {
    use proto::session::Hello;

    use super::*;

    #[test]
    fn an_access_point_that_speaks_only_newer_versions_is_told_so() {
        let says = |wire_oldest, wire_newest| {
            let hello = Hello { wire_oldest, wire_newest, ..Hello::default() };
            check_version(&Up { event: Some(up::Event::Hello(hello)) })
        };
        assert_eq!((says(0, 0), says(1, 2)), (Ok(()), Ok(())));
        let text = says(2, 2).expect_err("too new").to_string();
        assert!(text.contains("versions 2") && text.contains("this release 1"), "{text}");
    }
}
