//! Announces this access point's classic clients to the leaders of the broker groups that they use
//! here, and relays the leaders' requests to them. Idle until the first such client registers.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use gateway_core::{Caller, forward::forwarder::wait, status::remoting::Rejection};
use proto::{
    BrokerName, Topic,
    acl::Actions,
    classic::{self, Push, Relayed, Response, Stored, push::Content, request::Operation},
    remoting::{Frame, Ticket},
};
use tokio::task::{AbortHandle, JoinSet};
use tracing::debug;

use super::{
    call::{on_topic, store_host},
    connection::Connection,
    records,
    request_code::{CHECK_TRANSACTION_STATE, NOTIFY_CONSUMER_IDS_CHANGED},
    server::Server,
};

/// Timeout of one call to a leader. A watch ends shortly before, so this is also the access point's
/// keep-alive interval.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for a client's response.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(200);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(5);

/// Keeps one link to each such broker group, until dropped.
pub(super) async fn run_all(server: Arc<Server>) {
    // Cannot fail: the server holds the sender.
    let _ = server.clients.version().wait_for(|version| *version > 0).await;
    let mut changed = server.leaders.view().changed();
    let mut has_other_groups = server.clients.has_other_groups();
    let mut tasks = JoinSet::new();
    tasks.spawn(follow_users(Arc::clone(&server)));
    let mut links: HashMap<BrokerName, AbortHandle> = HashMap::new();
    loop {
        changed.mark_unchanged();
        let mut groups = server.leaders.view().groups();
        if !*has_other_groups.borrow_and_update() {
            groups.retain(|group| server.leaders.own_group() == Some(group));
        }
        for (group, link) in links.extract_if(|group, _| !groups.contains(group)) {
            link.abort();
            server.clients.forget(&group);
        }
        for group in groups {
            let link = Link { server: Arc::clone(&server), group: group.clone() };
            links.entry(group).or_insert_with(|| tasks.spawn(link.run_forever()));
        }
        while tasks.try_join_next().is_some() {}
        server.clients.expire();
        tokio::select! {
            _ = wait(&mut changed, EXPIRY_INTERVAL) => {}
            Ok(()) = has_other_groups.changed() => {}
        }
    }
}

/// Ends the registrations that a change of users no longer permits.
async fn follow_users(server: Arc<Server>) {
    let Some(authorizer) = server.authorizer.as_ref().filter(|authorizer| authorizer.enforces())
    else {
        return;
    };
    loop {
        let generation = authorizer.users().generation();
        server.clients.remove_unauthorized();
        authorizer.users().until_changed(generation).await;
    }
}

#[derive(Clone)]
struct Link {
    server: Arc<Server>,
    group: BrokerName,
}

impl Link {
    async fn run_forever(self) {
        loop {
            if let Err(rejection) = self.run().await {
                debug!(group = %self.group, ?rejection, "failed to announce classic clients; retrying");
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }

    /// Announces all clients, then each change. Returns `Ok` when a new leader needs a complete
    /// announcement.
    async fn run(&self) -> Result<(), Rejection> {
        let mut version = self.server.clients.version();
        self.announce(true).await?;
        let announcing = async {
            while version.changed().await.is_ok() && !self.announce(false).await? {}
            Ok(())
        };
        tokio::select! {
            end = announcing => end,
            end = self.watch() => end,
        }
    }

    /// Returns true if the leader does not know this access point.
    async fn announce(&self, complete: bool) -> Result<bool, Rejection> {
        let (mut announce, version) = self.server.clients.announcement(&self.group, complete);
        announce.boot_id = self.server.leaders.boot_id();
        let response = self.call(Operation::Announce(announce)).await?;
        if !response.unknown_access_point {
            self.server.clients.set_announced(&self.group, version, &response.clients);
        }
        Ok(response.unknown_access_point)
    }

    async fn watch(&self) -> Result<(), Rejection> {
        loop {
            let response = self.call(Operation::Watch(self.server.leaders.boot_id())).await?;
            if response.unknown_access_point {
                return Ok(());
            }
            for push in response.pushes {
                tokio::spawn(self.clone().relay_push(push));
            }
        }
    }

    async fn call(&self, operation: Operation) -> Result<Response, Rejection> {
        let caller = Caller::this_node(Instant::now() + CALL_TIMEOUT);
        self.server.leaders.call(&caller, &self.group, operation).await
    }

    async fn relay_push(self, Push { connection, id, content }: Push) {
        let relay = async {
            let response = match self.server.clients.connection(connection).zip(content) {
                Some(((connection, caller), content)) => {
                    self.deliver(&connection, caller, content).await
                }
                None => None,
            };
            if id != 0 {
                // If this fails, the leader times out.
                drop(self.call(Operation::Relayed(Relayed { id, response })).await);
            }
        };
        tokio::select! {
            () = relay => {}
            () = self.server.closed() => {}
        }
    }

    /// The client's response, or an empty one for a one-way request that was sent.
    async fn deliver(
        &self,
        connection: &Connection,
        caller: Caller,
        content: Content,
    ) -> Option<classic::Frame> {
        let one_way = match content {
            Content::GroupChanged(group) => {
                Frame::new(NOTIFY_CONSUMER_IDS_CHANGED).with("consumerGroup", group)
            }
            Content::Check(half) => self.check(connection, caller, half)?,
            Content::Request(classic::Frame { code, fields, body, .. }) => {
                let request =
                    Frame { fields: fields.into_iter().collect(), body, ..Frame::new(code) };
                let Frame { code, remark, fields, body, .. } =
                    connection.request(request, CLIENT_TIMEOUT).await?;
                return Some(classic::Frame {
                    code,
                    remark,
                    fields: fields.into_iter().collect(),
                    body,
                });
            }
        };
        connection.send(one_way.one_way()).then(classic::Frame::default)
    }

    /// Builds a transaction check. `None` for a producer that may not send to the topic, since any
    /// client can claim a producer group.
    fn check(&self, connection: &Connection, caller: Caller, half: Stored) -> Option<Frame> {
        let message = records::decode(half.message).ok()?;
        let topic = Topic::from_resource(message.topic.as_ref()).ok()?;
        if let Some(mut access) = caller.access {
            access.authorize("CheckTransactionState", vec![on_topic(&topic, Actions::PUB)]).ok()?;
        }
        let host = store_host(&self.server, connection, &self.group);
        let id = &message.system_properties.as_ref()?.message_id;
        let record =
            records::half(&message, half.ticket, host, &self.server.cluster_of(&self.group));
        let check = Frame::new(CHECK_TRANSACTION_STATE)
            .with("topic", topic)
            .with("bname", &self.group)
            .with("tranStateTableOffset", 0)
            .with("commitLogOffset", half.ticket)
            .with("msgId", id)
            .with("transactionId", id)
            .with("offsetMsgId", Ticket::message_id(host, half.ticket));
        Some(check.with_body(record.ok()?))
    }
}
