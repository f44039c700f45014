//! The classic clients that access points have announced to this leader, and requests in flight to
//! them. In memory only: access points announce everything again to a new leader.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use proto::classic::push::Content;
use proto::classic::{Announce, Client, Consumer, Frame, Push, Relay, Relayed, Subscription};
use proto::hop_rpc::Conflicts;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::timeout_at;

use super::classic_groups::{ConnectionId, Groups, Member};
use super::index::Index;

/// The clients of an access point that has not called for this long are gone. Above the classic
/// heartbeat's 30 s, within which they appear at another one.
const ACCESS_POINT_TIMEOUT: Duration = Duration::from_secs(35);
/// An access point that has not waited for pushes for this long has stopped. One that runs calls
/// again at once.
const STOPPED_AFTER: Duration = Duration::from_millis(500);
/// Pushes that wait for one access point, and bytes of their messages. More are dropped.
const OUTBOX_PUSHES: usize = 32_768;
const OUTBOX_BYTES: usize = 16 << 20;

#[derive(Debug, Default)]
pub struct ClassicClients {
    table: Mutex<Table>,
    changes: watch::Sender<u64>,
    /// What [`Self::clear`] has left for the next leader.
    pub(super) orphans: watch::Sender<Vec<Orphans>>,
}

/// The clients of an access point that has stopped. They go on at another one, where some register
/// only with their next heartbeat.
#[derive(Debug, Clone)]
pub(crate) struct Orphans {
    pub(crate) clients: Vec<Client>,
    pub(crate) remaining: Duration,
}

/// A consumer that has left its consumer group over an open connection, as it does when it shuts down.
/// One whose connection has ended may be alive and at work.
#[derive(Debug)]
pub(crate) struct Departure {
    /// See [`process`].
    pub(crate) process: String,
    pub(crate) consumer: Consumer,
    pub(crate) at: Instant,
}

#[derive(Debug, Default)]
struct Table {
    access_points: HashMap<u64, AccessPoint>,
    clients: BTreeMap<ConnectionId, Arc<Client>>,
    /// The connections of each client process. A consumer has one to each replica.
    processes: Index<String, ConnectionId>,
    /// The connections of each producer group.
    producers: Index<String, ConnectionId>,
    groups: Groups,
    /// By the id of their push.
    awaited: HashMap<u64, oneshot::Sender<Option<Frame>>>,
    /// Those since the last [`ClassicClients::take_departures`].
    departures: Vec<Departure>,
}

#[derive(Debug)]
struct AccessPoint {
    last_seen: Instant,
    /// Its calls that wait for pushes.
    watches: usize,
    /// It has cancelled such a call, as it does when it stops, and made none since.
    has_left: bool,
    sequence: u64,
    outbox: Vec<Push>,
    outbox_bytes: usize,
    wake: Arc<Notify>,
}

impl AccessPoint {
    fn has_stopped(&self) -> bool {
        self.watches == 0 && (self.has_left || self.last_seen.elapsed() >= STOPPED_AFTER)
    }
}

impl ClassicClients {
    fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock()
    }

    /// Counts the announcements.
    pub(crate) fn version(&self) -> u64 {
        *self.changes.borrow()
    }

    /// Changes with every announcement.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Applies an announcement, up to `max` client processes in all, and returns the connections
    /// that are over that limit. `None` if it is partial and the access point is unknown.
    pub(crate) fn announce(
        &self,
        announce: Announce,
        max: usize,
        now: Instant,
    ) -> Option<Vec<u64>> {
        let Announce { boot_id, sequence, complete, clients, mut closed_connections } = announce;
        let mut table = self.lock();
        if !complete && !table.access_points.contains_key(&boot_id) {
            return None;
        }
        let access_point = table.access_points.entry(boot_id).or_insert_with(|| AccessPoint {
            last_seen: now,
            watches: 0,
            has_left: false,
            sequence,
            outbox: Vec::new(),
            outbox_bytes: 0,
            wake: Arc::default(),
        });
        if sequence < access_point.sequence {
            return Some(Vec::new());
        }
        access_point.last_seen = now;
        access_point.sequence = sequence;
        access_point.has_left = false;
        if complete {
            let open: BTreeSet<u64> = clients.iter().map(|client| client.connection).collect();
            closed_connections = table.connections_of(boot_id);
            closed_connections.retain(|connection| !open.contains(connection));
        }
        let mut changed = BTreeSet::new();
        for connection in closed_connections {
            table.replace(ConnectionId { boot_id, connection }, None, &mut changed);
        }
        let mut refused = Vec::new();
        for client in clients {
            let id = ConnectionId { boot_id, connection: client.connection };
            if table.processes.keys().len() < max
                || table.processes.get(process(&client)).next().is_some()
                || table.clients.contains_key(&id)
            {
                table.note_departures(id, &client, now);
                table.replace(id, Some(client), &mut changed);
            } else {
                refused.push(client.connection);
            }
        }
        table.notify(changed);
        self.changes.send_modify(|version| *version += 1);
        Some(refused)
    }

    pub(crate) fn take_departures(&self) -> Vec<Departure> {
        std::mem::take(&mut self.lock().departures)
    }

    /// Whether the consumer is a member on any connection.
    pub(crate) fn is_still_member(&self, departure: &Departure) -> bool {
        let table = self.lock();
        let mut clients = table.processes.get(&departure.process).map(|id| &table.clients[id]);
        clients.any(|client| consumer(client, &departure.consumer.group).is_some())
    }

    /// Registers the orphans of the previous leader, as an access point with this id.
    pub(crate) fn inherit(&self, id: u64, orphans: Orphans, max: usize) {
        let silent = ACCESS_POINT_TIMEOUT.saturating_sub(orphans.remaining).max(STOPPED_AFTER);
        let Some(last_seen) = Instant::now().checked_sub(silent) else { return };
        let announce = Announce {
            boot_id: id,
            complete: true,
            clients: orphans.clients,
            ..Announce::default()
        };
        // A client that is refused here hears of it after its next heartbeat.
        self.announce(announce, max, last_seen);
    }

    /// Forgets the clients of access points that have timed out.
    pub(crate) fn expire(&self, now: Instant) {
        let mut table = self.lock();
        let dead = table.access_points.extract_if(|_, access_point| {
            now.saturating_duration_since(access_point.last_seen) >= ACCESS_POINT_TIMEOUT
        });
        let dead: Vec<u64> = dead.map(|(boot_id, _)| boot_id).collect();
        let mut changed = BTreeSet::new();
        for boot_id in dead {
            for connection in table.connections_of(boot_id) {
                table.replace(ConnectionId { boot_id, connection }, None, &mut changed);
            }
        }
        table.notify(changed);
    }

    /// Forgets everything, and wakes the access points that wait. They announce their clients to the
    /// next leader, which the stopped ones cannot.
    pub(crate) fn clear(&self) {
        let table = std::mem::take(&mut *self.lock());
        let mut orphans = Vec::new();
        for (boot_id, access_point) in &table.access_points {
            access_point.wake.notify_one();
            let silent = access_point.last_seen.elapsed();
            if access_point.has_stopped() && silent < ACCESS_POINT_TIMEOUT {
                let clients = table.clients_of(*boot_id).map(|(_, client)| Client::clone(client));
                let remaining = ACCESS_POINT_TIMEOUT.saturating_sub(silent);
                orphans.push(Orphans { clients: clients.collect(), remaining });
            }
        }
        orphans.retain(|orphans| !orphans.clients.is_empty());
        if !orphans.is_empty() {
            self.orphans.send_modify(|left| left.append(&mut orphans));
        }
    }

    /// The pushes for an access point, once there are any, or none at `until`. `None` if it is
    /// unknown.
    pub(crate) async fn pushes(&self, boot_id: u64, until: Instant) -> Option<Vec<Push>> {
        self.lock().access_points.get_mut(&boot_id)?.watches += 1;
        let mut watch = Watch { clients: self, boot_id, is_complete: false };
        loop {
            let wake = {
                let mut table = self.lock();
                let access_point = table.access_points.get_mut(&boot_id)?;
                access_point.last_seen = Instant::now();
                if !access_point.outbox.is_empty() || access_point.last_seen >= until {
                    access_point.outbox_bytes = 0;
                    watch.is_complete = true;
                    return Some(std::mem::take(&mut access_point.outbox));
                }
                Arc::clone(&access_point.wake)
            };
            // The next iteration notices a timeout.
            let _ = timeout_at(until.into(), wake.notified()).await;
        }
    }

    /// Whether the access point of a connection takes pushes. The clients of one that has stopped
    /// stay registered for a while, and a request to them would only time out.
    pub(super) fn is_reachable(&self, id: ConnectionId) -> bool {
        self.lock()
            .access_points
            .get(&id.boot_id)
            .is_some_and(|access_point| !access_point.has_stopped())
    }

    /// Sends a push to a client and waits for the outcome. `None` if it did not arrive in time.
    pub(super) async fn request_client(
        &self,
        to: ConnectionId,
        content: Content,
        until: Instant,
    ) -> Option<Frame> {
        let (id, response) = self.await_response();
        self.lock().push(to, id, content)?;
        timeout_at(until.into(), response).await.ok()?.ok()?
    }

    /// A new id for a request to a client, and the response that an access point relays under it.
    pub(super) fn await_response(&self) -> (u64, oneshot::Receiver<Option<Frame>>) {
        // Random, so that a response to an earlier leader matches nothing.
        let id = rand::random::<u64>().max(1);
        let (sender, response) = oneshot::channel();

        let mut table = self.lock();
        table.awaited.retain(|_, waiting| !waiting.is_closed());
        table.awaited.insert(id, sender);
        (id, response)
    }

    /// Sends each member of a consumer group its push, if any, once and without waiting.
    pub(crate) fn push_to_members(&self, group: &str, push: impl Fn(&Client) -> Option<Content>) {
        let mut table = self.lock();
        let by_client: HashMap<String, ConnectionId> = table
            .groups
            .members(group)
            .map(|(id, member)| (member.client.client_id.clone(), *id))
            .collect();
        for (client, connection) in by_client {
            let Some(content) = push(&table.clients[&connection]) else { continue };
            if table.push(connection, 0, content).is_none() {
                tracing::warn!(client, "request to a classic client dropped: its outbox is full");
            }
        }
    }

    /// Registered client processes, which count against `limits.clients`.
    pub fn len(&self) -> usize {
        self.lock().processes.keys().len()
    }

    /// An access point reports the outcome of a push.
    pub(crate) fn relayed(&self, relayed: Relayed) {
        if let Some(waiting) = self.lock().awaited.remove(&relayed.id) {
            // The caller may have given up.
            let _ = waiting.send(relayed.response);
        }
    }

    /// The connections of a consumer group's members. A client may have several.
    pub(crate) fn consumers(&self, group: &str) -> Vec<Arc<Client>> {
        self.lock().groups.members(group).map(|(_, member)| Arc::clone(&member.client)).collect()
    }

    /// The same, each with its registration in that group.
    pub(crate) fn members(&self, group: &str) -> Vec<Member> {
        self.lock().groups.members(group).map(|(_, member)| member.clone()).collect()
    }

    /// See [`Groups::conflicts_since`].
    pub(crate) fn conflicts_since(&self, version: u64) -> Option<Conflicts> {
        self.lock().groups.conflicts_since(version)
    }

    /// Whether a group's members have different filters for a topic.
    pub(crate) fn has_conflict(&self, group: &str, topic: &str) -> bool {
        self.lock().groups.has_conflict(group, topic)
    }

    /// The consumer groups with a member that subscribes to a topic.
    pub(crate) fn groups_of(&self, topic: &str) -> Vec<String> {
        self.lock().groups.subscribed_to(topic).cloned().collect()
    }

    pub(crate) fn has_producers(&self) -> bool {
        self.lock().producers.keys().next().is_some()
    }

    /// The connections of a producer group's members.
    pub(crate) fn producers(&self, group: &str) -> Vec<(ConnectionId, Arc<Client>)> {
        let table = self.lock();
        table.producers.get(group).map(|id| (*id, Arc::clone(&table.clients[id]))).collect()
    }

    /// The connections that a relayed request may go to: those of a member of its consumer group,
    /// or without one those of its reply address.
    pub(super) fn recipients(&self, relay: &Relay) -> Vec<ConnectionId> {
        let table = self.lock();
        if relay.group.is_empty() {
            let connections = table.processes.get(&relay.client_id).copied();
            return connections
                .filter(|id| table.clients[id].reply_address == relay.client_id)
                .collect();
        }

        let members = table.groups.members(&relay.group);
        let named = members.filter(|(_, member)| member.client.client_id == relay.client_id);
        named.map(|(id, _)| *id).collect()
    }

    /// The connections whose clients match. Scans all of them.
    pub fn find(&self, wanted: impl Fn(&Client) -> bool) -> Vec<(ConnectionId, Arc<Client>)> {
        let table = self.lock();
        let found = table.clients.iter().filter(|(_, client)| wanted(client));
        found.map(|(id, client)| (*id, Arc::clone(client))).collect()
    }

    /// The newest subscription of a group's members to a topic.
    pub(crate) fn subscription(&self, group: &str, topic: &str) -> Option<Subscription> {
        self.lock().groups.newest(group, topic).cloned()
    }
}

/// A call that waits for pushes. It ends early if its access point stops.
struct Watch<'a> {
    clients: &'a ClassicClients,
    boot_id: u64,
    is_complete: bool,
}

impl Drop for Watch<'_> {
    fn drop(&mut self) {
        if let Some(access_point) = self.clients.lock().access_points.get_mut(&self.boot_id) {
            // The table may have been cleared meanwhile.
            access_point.watches = access_point.watches.saturating_sub(1);
            access_point.has_left = !self.is_complete;
            access_point.last_seen = Instant::now();
        }
    }
}

/// The id of a client process, with its user's name if that is enforced.
pub(super) fn process(client: &Client) -> &str {
    if client.reply_address.is_empty() { &client.client_id } else { &client.reply_address }
}

/// A client's registration as a member of a group.
pub(crate) fn consumer<'a>(client: &'a Client, group: &str) -> Option<&'a Consumer> {
    client.consumers.iter().find(|consumer| consumer.group == group)
}

/// Whether a member keeps its own offsets, and gets every message.
pub(crate) fn broadcasts(member: &Consumer) -> bool {
    member.message_model.eq_ignore_ascii_case("BROADCASTING")
}

impl Table {
    fn clients_of(&self, boot_id: u64) -> impl Iterator<Item = (&ConnectionId, &Arc<Client>)> {
        let id = |connection| ConnectionId { boot_id, connection };
        self.clients.range(id(0)..=id(u64::MAX))
    }

    fn connections_of(&self, boot_id: u64) -> Vec<u64> {
        self.clients_of(boot_id).map(|(id, _)| id.connection).collect()
    }

    fn note_departures(&mut self, id: ConnectionId, new: &Client, at: Instant) {
        let Some(old) = self.clients.get(&id) else { return };

        let kept: BTreeSet<_> = new.consumers.iter().map(|consumer| &consumer.group).collect();
        for left in old.consumers.iter().filter(|consumer| !kept.contains(&consumer.group)) {
            let process = process(old).to_owned();
            self.departures.push(Departure { process, consumer: left.clone(), at });
        }
    }

    /// Adds to `changed` the groups that the connection joined or left, or in which its topics
    /// changed. Not those with only a new subscription version: a rebalance raises that.
    fn replace(&mut self, id: ConnectionId, new: Option<Client>, changed: &mut BTreeSet<String>) {
        let shape = |client: Option<&Client>| -> BTreeSet<(String, BTreeSet<String>)> {
            let topics =
                |of: &Consumer| of.subscriptions.iter().map(|to| to.topic.clone()).collect();
            let consumers = client.into_iter().flat_map(|client| &client.consumers);
            consumers.map(|consumer| (consumer.group.clone(), topics(consumer))).collect()
        };
        let old = self.clients.remove(&id);
        let new = new.map(Arc::new);
        let before = shape(old.as_deref());
        let after = shape(new.as_deref());

        if let Some(old) = &old {
            self.processes.remove(process(old), &id);
            for group in &old.producer_groups {
                self.producers.remove(group, &id);
            }
        }
        if let Some(new) = &new {
            self.processes.insert(process(new).to_owned(), id);
            for group in &new.producer_groups {
                self.producers.insert(group.clone(), id);
            }
        }

        self.groups.replace(id, old.as_deref(), new.as_ref());
        self.clients.extend(new.map(|client| (id, client)));
        changed.extend(before.symmetric_difference(&after).map(|(group, _)| group.clone()));
    }

    /// Completes a series of [`Self::replace`].
    fn notify(&mut self, groups: BTreeSet<String>) {
        self.groups.refresh();
        for group in groups {
            for member in Vec::from_iter(self.groups.members(&group).map(|(id, _)| *id)) {
                // Without it the client rebalances within 20 s anyway.
                self.push(member, 0, Content::GroupChanged(group.clone()));
            }
        }
    }

    /// `None` if the outbox is full or the access point is unknown.
    fn push(&mut self, to: ConnectionId, id: u64, content: Content) -> Option<()> {
        let ConnectionId { boot_id, connection } = to;
        let access_point = self.access_points.get_mut(&boot_id)?;
        if access_point.outbox.len() >= OUTBOX_PUSHES || access_point.outbox_bytes >= OUTBOX_BYTES {
            return None;
        }
        access_point.outbox_bytes += content.encoded_len();
        access_point.outbox.push(Push { connection, id, content: Some(content) });
        access_point.wake.notify_one();
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(connection: u64, version: i64) -> Client {
        let subscriptions = vec![Subscription { topic: "t".into(), filter: None, version }];
        let consumers = vec![Consumer { group: "g".into(), subscriptions, ..Consumer::default() }];
        Client { connection, consumers, ..Client::default() }
    }

    fn announce(boot_id: u64, sequence: u64, complete: bool, clients: &[Client]) -> Announce {
        Announce { boot_id, sequence, complete, clients: clients.to_vec(), ..Announce::default() }
    }

    #[tokio::test]
    async fn only_the_clients_of_a_stopped_access_point_are_left_for_the_next_leader() {
        let all = ClassicClients::default();
        let earlier = Instant::now().checked_sub(10 * STOPPED_AFTER).unwrap();
        all.announce(announce(1, 1, true, &[member(1, 5)]), 9, earlier);
        all.announce(announce(2, 1, true, &[member(2, 5)]), 9, earlier);
        all.pushes(2, earlier).await;
        all.clear();
        let [orphans] = <[_; 1]>::try_from(all.orphans.send_replace(Vec::new())).unwrap();
        assert_eq!(orphans.clients, [member(1, 5)]);

        let next = ClassicClients::default();
        let remaining = orphans.remaining;
        assert!(remaining < ACCESS_POINT_TIMEOUT);
        next.inherit(7, orphans, 9);
        next.expire(Instant::now());
        assert_eq!(next.consumers("g").len(), 1);
        next.expire(Instant::now() + remaining);
        assert_eq!((next.consumers("g").len(), next.len()), (0, 0));
    }

    #[tokio::test]
    async fn members_hear_of_joins_and_departures_but_not_of_new_versions() {
        let all = ClassicClients::default();
        let now = Instant::now();
        let notified = async |boot_id| all.pushes(boot_id, now).await.map(|pushes| pushes.len());
        assert!(all.announce(announce(1, 1, false, &[member(1, 5)]), 9, now).is_none());
        assert_eq!(notified(1).await, None);
        assert!(all.announce(announce(1, 2, true, &[member(1, 5)]), 9, now).is_some());
        assert!(all.announce(announce(2, 1, true, &[member(1, 6)]), 9, now).is_some());
        assert_eq!((notified(1).await, notified(2).await), (Some(2), Some(1)));

        all.announce(announce(1, 4, false, &[member(1, 7)]), 9, now);
        all.announce(announce(1, 3, true, &[]), 9, now);
        assert_eq!(all.subscription("g", "t").map(|to| to.version), Some(7));
        assert_eq!(notified(2).await, Some(0));

        let later = Instant::now() + ACCESS_POINT_TIMEOUT;
        all.announce(announce(2, 2, false, &[]), 9, later);
        all.expire(later);
        assert_eq!((all.consumers("g").len(), notified(2).await), (1, Some(1)));
    }
}
