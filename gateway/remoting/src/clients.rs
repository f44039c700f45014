//! The classic clients of this access point, one per connection, and the changes not yet announced
//! to each leader.

use std::{
    collections::{HashMap, HashSet},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use gateway_core::{Caller, auth::Access, capacity::shares::Shares, status::remoting::Rejection};
use parking_lot::{Mutex, MutexGuard};
use prost::Message as _;
use proto::{
    BrokerName, ConsumerGroup, Topic,
    acl::Actions,
    classic::{Announce, Client, Consumer, Subscription},
    limits::GRPC_BYTES,
    remoting::{self, Frame},
    users::Permission,
    v2::FilterExpression,
};
use tokio::{sync::watch, time::timeout};

use super::connection::Connection;

/// A client times out after this long without a heartbeat, as in RocketMQ.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(120);
/// Clients send a heartbeat every 30 s.
pub(super) const NEXT_HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(35);
/// How long a heartbeat waits until it is announced to its leaders.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum bytes of all registrations: they must fit in one announcement.
const CLIENTS_BYTES: usize = GRPC_BYTES / 2;
/// Maximum bytes of one connection's registration: its groups, topics and filters.
const REGISTRATION_BYTES: usize = 256 << 10;

/// The permissions that membership in a consumer group needs. The members share the group's queues
/// and its filters, so Sub on the group is not enough.
pub(super) fn membership(consumer: &Consumer) -> impl Iterator<Item = Permission> {
    let topics = consumer.subscriptions.iter().map(|subscription| {
        let topic = remoting::topic(&subscription.topic).ok();
        match topic.as_ref().and_then(remoting::retrying_group) {
            Some(group) => Permission::group(group.as_str(), Actions::SUB),
            None => Permission::topic(&subscription.topic, Actions::SUB),
        }
    });
    [Permission::group(&consumer.group, Actions::SUB)].into_iter().chain(topics)
}

/// The consumer group, topic and filter of each subscription.
fn filters(client: &Client) -> HashSet<(&str, &str, Option<&FilterExpression>)> {
    let all = client
        .consumers
        .iter()
        .flat_map(|consumer| consumer.subscriptions.iter().map(move |to| (consumer, to)));
    all.map(|(consumer, to)| (&*consumer.group, &*to.topic, to.filter.as_ref())).collect()
}

#[derive(Debug)]
pub(super) struct Clients {
    max: usize,
    /// The broker group that clients come here for. They connect to each of the others by
    /// themselves, so only this one's leader hears of them. `None` if this node stands for all.
    own_group: Option<BrokerName>,
    /// A client has named another group anyway.
    has_other_groups: watch::Sender<bool>,
    /// The number of entries, for metrics.
    count: Arc<AtomicUsize>,
    table: Mutex<Table>,
    /// A counter that increases with every change.
    version: watch::Sender<u64>,
    /// The last version announced to each leader.
    announced: watch::Sender<HashMap<BrokerName, u64>>,
}

#[derive(Debug)]
struct Table {
    entries: HashMap<u64, Entry>,
    bytes: Shares,
    /// By broker group: the connections that changed since its last announcement.
    changed: HashMap<BrokerName, HashSet<u64>>,
    sequence: u64,
}

#[derive(Debug)]
struct Entry {
    client: Client,
    connection: Arc<Connection>,
    /// The caller of the last request that changed or confirmed the entry.
    caller: Caller,
    last_seen: Instant,
    expires: Instant,
    /// A leader is at its limit, and does not know this client.
    is_refused: bool,
    /// In enforce mode, the user whose share of the table it takes.
    user: Option<String>,
}

impl Clients {
    pub(super) fn new(max: usize, own_group: Option<BrokerName>, count: Arc<AtomicUsize>) -> Self {
        Self {
            max,
            has_other_groups: watch::Sender::new(own_group.is_none()),
            own_group,
            count,
            table: Mutex::new(Table {
                entries: HashMap::new(),
                bytes: Shares::new(CLIENTS_BYTES),
                changed: HashMap::new(),
                sequence: 0,
            }),
            version: watch::Sender::new(0),
            announced: watch::Sender::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock()
    }

    /// Registers the client of a connection, or changes it.
    pub(super) fn update(
        &self,
        connection: &Arc<Connection>,
        caller: &Caller,
        request: &Frame,
        is_heartbeat: bool,
        change: impl FnOnce(&mut Client),
    ) -> Result<(), Rejection> {
        let table = &mut *self.lock();
        // Under the lock, so that no change of users falls between this and `remove_unauthorized`.
        caller.access.as_ref().map_or(Ok(()), Access::confirm)?;
        let before = table.entries.get(&connection.id);
        let mut client = before.map(|entry| entry.client.clone()).unwrap_or_else(|| Client {
            connection: connection.id,
            client_id: connection.peer.to_string(),
            address: connection.peer.to_string(),
            language: request.language.clone(),
            version: request.version,
            ..Client::default()
        });
        change(&mut client);
        let bytes = client.encoded_len();
        if bytes > REGISTRATION_BYTES {
            return Err(Rejection::invalid(format!(
                "the groups and subscriptions of this connection have {bytes} bytes, over the limit of {REGISTRATION_BYTES}"
            )));
        }
        if before.is_none() && table.entries.len() >= self.max {
            return Err(Rejection::busy(
                "too many clients at this access point: limits.clients reached",
            ));
        }
        let signer = || Some(caller.access.as_ref()?.enforced_user()?.to_string());
        let user = before.map_or_else(signer, |entry| entry.user.clone());
        let bytes_before = before.map_or(0, |entry| entry.client.encoded_len());
        if !table.bytes.resize(user.as_deref(), bytes_before, bytes) {
            return Err(Rejection::busy(format!(
                "the registrations at this access point have reached {CLIENTS_BYTES} bytes, or this user's share of them"
            )));
        }
        let is_changed = before.is_none_or(|entry| entry.client != client || entry.is_refused);
        if is_changed
            && before.is_some_and(|entry| !filters(&entry.client).is_subset(&filters(&client)))
        {
            connection.note_filter_change();
        }
        let last_seen =
            before.filter(|_| !is_heartbeat).map_or_else(Instant::now, |entry| entry.last_seen);
        let entry = Entry {
            client,
            connection: Arc::clone(connection),
            caller: caller.clone(),
            last_seen,
            expires: last_seen + HEARTBEAT_TIMEOUT,
            is_refused: false,
            user,
        };
        table.entries.insert(connection.id, entry);
        if is_changed {
            self.note_change(table, connection.id);
        }
        Ok(())
    }

    pub(super) fn remove(&self, connection: u64) {
        let mut table = self.lock();
        if let Some(entry) = table.entries.remove(&connection) {
            table.bytes.release(entry.user.as_deref(), entry.client.encoded_len());
            self.note_change(&mut table, connection);
        }
    }

    /// For a connection that this node has closed. Go and Java 4 send no heartbeat when they dial
    /// again, and would lose their queues until the next one.
    pub(super) fn keep_until_next_heartbeat(&self, connection: u64) {
        if let Some(entry) = self.lock().entries.get_mut(&connection) {
            entry.expires = entry.expires.min(Instant::now() + NEXT_HEARTBEAT_TIMEOUT);
        }
    }

    /// Notes the broker group of a request, so that its leader hears of the client.
    pub(super) fn note_group(&self, connection: &Connection, group: &BrokerName) {
        if self.own_group.as_ref().is_some_and(|own| own != group)
            && !connection.names_other_groups.swap(true, Ordering::Relaxed)
        {
            self.has_other_groups.send_if_modified(|has| !std::mem::replace(has, true));
            self.note_change(&mut self.lock(), connection.id);
        }
    }

    /// Becomes true once the leaders of all broker groups must hear of some client.
    pub(super) fn has_other_groups(&self) -> watch::Receiver<bool> {
        self.has_other_groups.subscribe()
    }

    /// Whether a leader has refused the connection's last heartbeat.
    pub(super) fn is_refused(&self, connection: u64) -> bool {
        self.lock().entries.get(&connection).is_some_and(|entry| entry.is_refused)
    }

    /// Removes the clients whose heartbeats have stopped.
    pub(super) fn expire(&self) {
        let now = Instant::now();
        let is_late = |(id, entry): (&u64, &Entry)| (entry.expires <= now).then_some(*id);
        let late: Vec<u64> = self.lock().entries.iter().filter_map(is_late).collect();
        late.into_iter().for_each(|connection| self.remove(connection));
    }

    /// Removes the clients of deleted and disabled users, and the memberships that a user has lost
    /// the permissions for.
    pub(super) fn remove_unauthorized(&self) {
        let connections: Vec<u64> = self.lock().entries.keys().copied().collect();
        for connection in connections {
            let mut guard = self.lock();
            let table = &mut *guard;
            let Some(Entry { client, caller, user, .. }) = table.entries.get_mut(&connection)
            else {
                continue;
            };
            if caller.access.as_ref().is_some_and(|access| !access.is_known()) {
                drop(guard);
                self.remove(connection);
                continue;
            }
            let before = client.encoded_len();
            client
                .consumers
                .retain(|consumer| membership(consumer).all(|permission| caller.may(&permission)));
            let freed = before - client.encoded_len();
            if freed > 0 {
                table.bytes.release(user.as_deref(), freed);
                self.note_change(table, connection);
            }
        }
    }

    fn note_change(&self, table: &mut Table, connection: u64) {
        self.count.store(table.entries.len(), Ordering::Relaxed);
        for changed in table.changed.values_mut() {
            changed.insert(connection);
        }
        self.version.send_modify(|version| *version += 1);
    }

    pub(super) fn client_id(&self, connection: u64) -> Option<String> {
        self.lock().entries.get(&connection).map(|entry| entry.client.client_id.clone())
    }

    /// The time of the last heartbeat, by client id.
    pub(super) fn heartbeats(&self) -> HashMap<String, Instant> {
        self.lock()
            .entries
            .values()
            .map(|entry| (entry.client.client_id.clone(), entry.last_seen))
            .collect()
    }

    pub(super) fn is_member(&self, connection: u64, group: &str) -> bool {
        let table = self.lock();
        let entry = table.entries.get(&connection);
        entry.is_some_and(|entry| {
            entry.client.consumers.iter().any(|consumer| consumer.group == group)
        })
    }

    /// The subscriptions of all consumer groups in the last heartbeat on a connection.
    pub(super) fn subscription_count(&self, connection: u64) -> u32 {
        let table = self.lock();
        let Some(entry) = table.entries.get(&connection) else { return 0 };

        let counts = entry.client.consumers.iter().map(|consumer| consumer.subscriptions.len());
        u32::try_from(counts.sum::<usize>()).unwrap_or(u32::MAX)
    }

    /// The topics in the last heartbeat on a connection, without those of retries and dead letters.
    pub(super) fn topics(&self, connection: u64, group: Option<&ConsumerGroup>) -> Vec<Topic> {
        let table = self.lock();
        let Some(entry) = table.entries.get(&connection) else { return Vec::new() };

        let is_wanted =
            |consumer: &&Consumer| group.is_none_or(|group| group.as_str() == consumer.group);
        let consumers = entry.client.consumers.iter().filter(is_wanted);
        let subscriptions = consumers.flat_map(|consumer| &consumer.subscriptions);
        let topics = subscriptions.filter_map(|subscription| subscription.topic.parse().ok());
        topics.filter(|topic| !proto::queues::is_internal(topic)).collect()
    }

    /// A subscription in the last heartbeat on a connection.
    pub(super) fn subscription(
        &self,
        connection: u64,
        group: &ConsumerGroup,
        topic: &Topic,
    ) -> Option<Subscription> {
        let table = self.lock();
        let consumers = &table.entries.get(&connection)?.client.consumers;
        let consumer = consumers.iter().find(|consumer| consumer.group == group.as_str())?;
        consumer
            .subscriptions
            .iter()
            .find(|subscription| subscription.topic == topic.as_str())
            .cloned()
    }

    pub(super) fn connection(&self, id: u64) -> Option<(Arc<Connection>, Caller)> {
        self.lock()
            .entries
            .get(&id)
            .map(|entry| (Arc::clone(&entry.connection), entry.caller.clone()))
    }

    /// The connections whose clients match, each with its registration. Scans all of them.
    pub(super) fn find(&self, wanted: impl Fn(&Client) -> bool) -> Vec<(Arc<Connection>, Client)> {
        let table = self.lock();
        let found = table.entries.values().filter(|entry| wanted(&entry.client));
        found.map(|entry| (Arc::clone(&entry.connection), entry.client.clone())).collect()
    }

    /// A change counter; 0 until the first client registers.
    pub(super) fn version(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }

    /// The next announcement for a group's leader, and the version that it covers. If it is lost,
    /// the next one must be `complete`.
    pub(super) fn announcement(&self, group: &BrokerName, complete: bool) -> (Announce, u64) {
        let mut table = self.lock();
        table.sequence += 1;
        let mut ids = table.changed.insert(group.clone(), HashSet::new()).unwrap_or_default();
        if complete {
            ids = table.entries.keys().copied().collect();
        }
        let mut announce = Announce { sequence: table.sequence, complete, ..Announce::default() };
        let is_other = self.own_group.as_ref().is_some_and(|own| own != group);
        let is_for_group = |entry: &Entry| {
            !is_other || entry.connection.names_other_groups.load(Ordering::Relaxed)
        };
        for id in ids {
            match table.entries.get(&id) {
                Some(entry) if is_for_group(entry) => announce.clients.push(entry.client.clone()),
                Some(_) => {}
                None => announce.closed_connections.push(id),
            }
        }
        (announce, *self.version.borrow())
    }

    pub(super) fn set_announced(&self, group: &BrokerName, version: u64, refused: &[Client]) {
        for client in refused {
            if let Some(entry) = self.lock().entries.get_mut(&client.connection) {
                entry.is_refused = true;
            }
        }
        self.announced.send_modify(|announced| {
            announced.insert(group.clone(), version);
        });
    }

    /// Drops the state for a broker group that has left the directory.
    pub(super) fn forget(&self, group: &BrokerName) {
        self.lock().changed.remove(group);
        self.announced.send_if_modified(|announced| announced.remove(group).is_some());
    }

    /// Waits until all changes so far are announced to these groups' leaders, or until a timeout.
    pub(super) async fn await_announced(&self, groups: &[BrokerName]) {
        let version = *self.version.borrow();
        let mut announced = self.announced.subscribe();
        let is_announced = |versions: &HashMap<BrokerName, u64>| {
            groups.iter().all(|group| versions.get(group).copied().unwrap_or(0) >= version)
        };
        drop(timeout(ANNOUNCE_TIMEOUT, announced.wait_for(is_announced)).await);
    }
}
