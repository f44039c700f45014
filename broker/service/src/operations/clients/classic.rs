//! Lists the members of classic consumer groups, and relays requests to classic clients.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::acl::Actions;
use proto::classic::push::Content;
use proto::classic::{Announce, Client, Frame, Push, Relay, Stored};
use proto::remoting::Ticket;
use proto::users::Permission;
use proto::{ConsumerGroup, Topic};
use rand::seq::SliceRandom as _;

use super::ClientOps;
use super::classic_groups::{ConnectionId, Member};
use super::classic_registry::{broadcasts, consumer};
use crate::machine::Transaction;
use crate::replica::{CLIENT_RESERVE, Error, RESPONSE_RESERVE};

/// How long an access point may take to write a transaction check to its client.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);
/// Connections that one transaction check is tried at.
const CHECK_ATTEMPTS: usize = 3;
pub(crate) const CONSUME_MESSAGE_DIRECTLY: i32 = 309;

impl ClientOps {
    /// Applies an access point's announcement, and returns the connections that are over the limit.
    /// `None` if it is partial, and the access point unknown.
    pub(crate) fn announce_classic(&self, announce: Announce) -> Option<Vec<u64>> {
        for client in &announce.clients {
            for member in &client.consumers {
                if let Ok(group) = member.group.parse() {
                    self.activity.note_member(&group);
                }
                for to in &member.subscriptions {
                    if let (Ok(id), Ok(group), Ok(topic)) =
                        (client.reply_address.parse(), member.group.parse(), to.topic.parse())
                    {
                        let filter = || self.filters.filter(to.filter.as_ref()).ok();
                        self.current_filters.update(&(id, group, topic), filter);
                    }
                }
            }
        }
        let refused =
            self.classic.announce(announce, self.replica.settings.clients, Instant::now());
        if refused.as_ref().is_some_and(|refused| !refused.is_empty()) {
            self.warn_of_limit();
        }
        refused
    }

    /// The connections of a group's members. A new leader first waits for clients to be announced.
    pub(crate) async fn classic_consumers(&self, group: &str) -> Result<Vec<Arc<Client>>, Error> {
        self.await_announcements().await?;
        Ok(self.classic.consumers(group))
    }

    /// The same for another node or a tool, which must not learn the clients' other groups.
    pub(crate) async fn member_list(&self, group: &str) -> Result<Vec<Client>, Error> {
        self.await_announcements().await?;
        Ok(self.classic.members(group).iter().map(Member::to_wire).collect())
    }

    /// Waits for pushes to an access point's clients; `None` if the access point is unknown.
    pub(crate) async fn classic_pushes(
        &self,
        boot_id: u64,
        deadline: Instant,
    ) -> Result<Option<Vec<Push>>, Error> {
        let until = deadline.checked_sub(CLIENT_RESERVE).unwrap_or(deadline);
        let mut stopping = self.replica.stopping();
        let pushes = tokio::select! {
            pushes = self.classic.pushes(boot_id, until) => pushes,
            _ = async { stopping.wait_for(|stopping| *stopping).await.is_ok() } => {
                return Err(Error::Stopped);
            }
        };
        self.replica.leading().map(|()| pushes)
    }

    /// Sends a request to a classic client and returns its response; `None` if it is not connected.
    pub(crate) async fn relay(
        &self,
        relay: &Relay,
        deadline: Instant,
    ) -> Result<Option<Frame>, Error> {
        let consumes =
            relay.request.as_ref().is_some_and(|request| request.code == CONSUME_MESSAGE_DIRECTLY);
        if consumes && self.replica.effective_config().has_admin_secret() {
            return Err(Error::BadSetting {
                field: "admin.secret_file",
                why: "is set, so a message cannot be consumed directly over remoting",
            });
        }
        self.await_announcements().await?;
        let mut connections = self.classic.recipients(relay);
        connections.sort_by_cached_key(|id| !self.classic.is_reachable(*id));
        let until = deadline.checked_sub(2 * RESPONSE_RESERVE).unwrap_or(deadline);
        for connection in connections {
            let request = Content::Request(relay.request.clone().unwrap_or_default());
            let response = self.classic.request_client(connection, request, until).await;
            if response.is_some() || Instant::now() >= until {
                return Ok(response);
            }
        }
        Ok(None)
    }

    /// The reachable members of a producer group that may publish to a topic, in random order. Any
    /// client can claim a producer group. Those whose user is not known here come last; their access
    /// point decides.
    fn classic_producers(&self, group: &str, topic: &Topic) -> Vec<ConnectionId> {
        let permission = Permission::topic(topic.as_str(), Actions::PUB);
        let may_publish = |client: &Client| {
            let source = client.address.parse::<SocketAddr>().ok()?.ip();
            self.authorizer.get()?.permits(&client.reply_address, source, &permission)
        };
        let members = self.classic.producers(group);
        let mut members: Vec<_> =
            members.iter().map(|(id, client)| (*id, may_publish(client))).collect();
        members.retain(|(id, may)| *may != Some(false) && self.classic.is_reachable(*id));
        members.shuffle(&mut rand::rng());
        members.sort_by_key(|(_, may)| may.is_none());
        members.into_iter().map(|(id, _)| id).collect()
    }

    /// Sends a transaction check to a member of the message's producer group. False if none took it.
    pub(crate) async fn check_classic(
        &self,
        orphan: &Transaction,
        group: &str,
    ) -> Result<bool, Error> {
        let producers = self.classic_producers(group, &orphan.topic);
        if producers.is_empty() {
            return Ok(false);
        }
        let message = self.messages.half_as_sent(orphan)?;
        let stored = Stored { message, ticket: Ticket::Half(orphan.number).to_bits() };
        for connection in producers.into_iter().take(CHECK_ATTEMPTS) {
            let check = Content::Check(stored.clone());
            let until = Instant::now() + CHECK_TIMEOUT;
            if self.classic.request_client(connection, check, until).await.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether the group has members, and all of them broadcast. Only the leader knows any.
    pub(crate) fn only_broadcasts(&self, group: &ConsumerGroup) -> bool {
        let clients = self.classic.consumers(group.as_str());
        let mut members = clients.iter().filter_map(|client| consumer(client, group.as_str()));
        !clients.is_empty() && members.all(broadcasts)
    }

    /// Refuses the pull of a push consumer if its group broadcasts, and may not.
    pub(crate) fn check_broadcasting(&self, group: &ConsumerGroup) -> Result<(), Error> {
        let broadcasting = || {
            let members = self.classic.consumers(group.as_str());
            members.iter().filter_map(|client| consumer(client, group.as_str())).any(broadcasts)
        };
        if self.catalog.has_option(group, |options| options.broadcast_disabled) && broadcasting() {
            return Err(Error::BroadcastDisabled(group.clone()));
        }
        Ok(())
    }
}
