//! The registry of the cluster's producers and consumers, as reported by access points. Uses no
//! clock and no network.
//!
//! An access point announces all its clients again on each new stream to this node, so nothing here
//! is persisted. A client counts as alive until it deregisters, or no access point has seen it for
//! [`CLIENT_TIMEOUT`].

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::time::{Duration, Instant};

use commitlog::Bug;
use parking_lot::MutexGuard;
use proto::{ClientId, ConsumerGroup, Filter, Topic, session, v2};

use super::ClientOps;
use super::Names;
use super::index::Index;

/// A client that has not been seen for this long has timed out.
pub const CLIENT_TIMEOUT: Duration = Duration::from_secs(90);

/// A pull consumer that has not been seen for this long is assigned no queues. Three times the
/// heartbeat interval of the official clients.
const PULL_MEMBER_TIMEOUT: Duration = Duration::from_secs(30);

/// A request that arrives this soon after a client's stream broke may have been sent before.
const REQUEST_DELAY: Duration = Duration::from_secs(1);
/// The same for an access point's periodic report of its active clients.
const REPORT_DELAY: Duration = Duration::from_secs(10);

/// Maximum different subscriptions that one conflict lists.
const CONFLICT_VIEWS: usize = 16;

/// A client as it was last announced.
#[derive(Debug, Clone)]
pub struct Client {
    /// Producer or a kind of consumer.
    pub kind: v2::ClientType,
    /// As reported by the client.
    pub language: String,
    /// As reported by the client.
    pub version: String,
    /// Its remote address.
    pub address: String,
    /// Consumers only.
    pub group: Option<ConsumerGroup>,
    /// The topics that it publishes to (no filter) or subscribes to.
    pub topics: BTreeMap<Topic, Option<Filter>>,
    /// When it was last seen.
    pub last_seen: Instant,
}

/// Every client that this node knows.
#[derive(Debug)]
pub struct Clients {
    bound: usize,
    known: HashMap<ClientId, Client>,
    producers: Index<Topic, ClientId>,
    subscribers: Index<Topic, ClientId>,
    members: Index<ConsumerGroup, ClientId>,
    /// Clients that sent requests without being announced here, with the time of the last one.
    unannounced: HashMap<ClientId, Instant>,
    /// Clients that have been silent since their Telemetry stream broke, with the time of that.
    disconnected: HashMap<ClientId, Instant>,
    conflicts_reported: HashSet<(ConsumerGroup, Topic)>,
}

/// A client that has left, and may still hold deliveries.
#[derive(Debug, PartialEq, Eq)]
pub struct Departed {
    /// The client's id.
    pub client: ClientId,
    /// Its consumer group, if it was a consumer.
    pub group: Option<ConsumerGroup>,
}

/// Members of one group that subscribe to a topic with different filters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Conflict {
    /// Their group.
    pub group: ConsumerGroup,
    /// The topic.
    pub topic: Topic,
    /// Each expression with one client that has it; `None` for no subscription at all.
    pub views: Vec<(Option<Filter>, ClientId)>,
}

impl std::fmt::Display for Conflict {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "consumer group {} subscribes to {} differently:", self.group, self.topic)?;
        for (n, (filter, client)) in self.views.iter().enumerate() {
            let comma = if n == 0 { "" } else { "," };
            match filter {
                Some(filter) => write!(f, "{comma} {client} with \"{filter}\"")?,
                None => write!(f, "{comma} {client} not at all")?,
            };
        }
        Ok(())
    }
}

impl Clients {
    /// Creates an empty registry for at most `bound` clients.
    pub fn new(bound: usize) -> Self {
        Clients {
            bound,
            known: HashMap::new(),
            producers: Index::default(),
            subscribers: Index::default(),
            members: Index::default(),
            unannounced: HashMap::new(),
            disconnected: HashMap::new(),
            conflicts_reported: HashSet::new(),
        }
    }

    /// Number of registered clients.
    pub fn len(&self) -> usize {
        self.known.len()
    }

    /// True if no client is registered.
    pub fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    /// Registers a client or updates its settings, and returns the conflicts that this introduces.
    /// At the limit a new client is not registered: it can work, but is not listed.
    pub fn announce(&mut self, wire: &session::Client, now: Instant) -> Vec<Conflict> {
        let Ok(id) = wire.client_id.parse::<ClientId>() else { return Vec::new() };
        if !self.known.contains_key(&id) && self.known.len() >= self.bound {
            return Vec::new();
        }
        let mut client = Client::of(wire, now);
        let group = client.group.clone();
        // Another access point may have seen it more recently.
        if let Some(seen) = self.unannounced.remove(&id) {
            client.last_seen = client.last_seen.max(seen);
        }
        if let Some(before) = self.known.remove(&id) {
            client.last_seen = client.last_seen.max(before.last_seen);
            self.remove_from_indexes(&id, &before);
        }
        self.add_to_indexes(&id, &client);
        self.known.insert(id, client);
        let Some(group) = group else { return Vec::new() };
        let mut new = self.conflicts_of(&group);
        new.retain(|c| self.conflicts_reported.insert((c.group.clone(), c.topic.clone())));
        new
    }

    /// Forgets the reported conflicts of other topics and consumer groups.
    pub(super) fn retain_conflicts(&mut self, names: &Names) {
        self.conflicts_reported.retain(|(group, topic)| names.has_both(group, topic));
    }

    /// Records activity of the client.
    pub fn seen(&mut self, id: &ClientId, now: Instant) {
        self.seen_within(id, REQUEST_DELAY, now);
    }

    /// Records an access point's report that the client was active lately.
    pub(crate) fn reported_alive(&mut self, id: &ClientId, now: Instant) {
        self.seen_within(id, REPORT_DELAY, now);
    }

    /// Records that the client's stream broke, as it does when its process is killed.
    pub(crate) fn disconnect(&mut self, id: ClientId, now: Instant) {
        if self.disconnected.len() < self.bound {
            self.disconnected.insert(id, now);
        }
    }

    /// Whether the client has been silent since its stream broke. It still counts as alive.
    pub(crate) fn is_disconnected(&self, id: &ClientId) -> bool {
        self.disconnected.contains_key(id)
    }

    fn seen_within(&mut self, id: &ClientId, delay: Duration, now: Instant) {
        if self.disconnected.get(id).is_some_and(|broke_at| *broke_at + delay <= now) {
            self.disconnected.remove(id);
        }

        match self.known.get_mut(id) {
            Some(client) => client.last_seen = now,
            None if self.unannounced.len() < self.bound || self.unannounced.contains_key(id) => {
                self.unannounced.insert(id.clone(), now);
            }
            None => (),
        }
    }

    /// Handles an access point's report that the client is gone. Unless the client deregistered
    /// itself, it is kept while other access points may still see it.
    pub fn gone(&mut self, id: &ClientId, terminated: bool, now: Instant) -> Option<Departed> {
        if Bug::B31.is_injected() || !terminated && self.is_alive(id, now) {
            return None;
        }
        self.unannounced.remove(id);
        let client = self.known.remove(id)?;
        self.remove_from_indexes(id, &client);
        Some(Departed { client: id.clone(), group: client.group })
    }

    /// Removes and returns the clients that have not been seen for [`CLIENT_TIMEOUT`].
    pub fn expire(&mut self, now: Instant) -> Vec<Departed> {
        let silent = |seen: Instant| now.saturating_duration_since(seen) >= CLIENT_TIMEOUT;
        self.unannounced.retain(|_, seen| !silent(*seen));
        self.disconnected.retain(|_, broke_at| !silent(*broke_at + REPORT_DELAY));
        let expired: Vec<_> = self.known.extract_if(|_, client| silent(client.last_seen)).collect();
        expired.iter().for_each(|(id, client)| self.remove_from_indexes(id, client));
        expired.into_iter().map(|(client, gone)| Departed { client, group: gone.group }).collect()
    }

    fn add_to_indexes(&mut self, id: &ClientId, client: &Client) {
        for topic in client.topics.keys() {
            if client.kind == v2::ClientType::Producer {
                self.producers.insert(topic.clone(), id.clone());
            }
            if client.group.is_some() {
                self.subscribers.insert(topic.clone(), id.clone());
            }
        }
        if let Some(group) = &client.group {
            self.members.insert(group.clone(), id.clone());
        }
    }

    fn remove_from_indexes(&mut self, id: &ClientId, client: &Client) {
        for topic in client.topics.keys() {
            self.producers.remove(topic, id);
            self.subscribers.remove(topic, id);
        }
        if let Some(group) = &client.group {
            self.members.remove(group, id);
        }
    }

    /// The type that a client has announced.
    pub(crate) fn kind(&self, id: &ClientId) -> Option<v2::ClientType> {
        self.known.get(id).map(|client| client.kind)
    }

    /// Whether the client was seen within [`CLIENT_TIMEOUT`].
    pub fn is_alive(&self, id: &ClientId, now: Instant) -> bool {
        self.last_seen(id).is_some_and(|seen| now.saturating_duration_since(seen) < CLIENT_TIMEOUT)
    }

    pub(crate) fn last_seen(&self, id: &ClientId) -> Option<Instant> {
        self.known.get(id).map(|client| client.last_seen).max(self.unannounced.get(id).copied())
    }

    pub(crate) fn get(&self, id: &str) -> Option<&Client> {
        self.known.get(id)
    }

    /// All registered clients.
    pub fn iter(&self) -> impl Iterator<Item = (&ClientId, &Client)> {
        self.known.iter()
    }

    /// The registered clients, without those that have been silent since their stream broke.
    pub(crate) fn connected(&self) -> impl Iterator<Item = (&ClientId, &Client)> {
        self.iter().filter(|(id, _)| !self.is_disconnected(id))
    }

    /// Those of [`Self::members`] that are [`Self::connected`].
    pub(crate) fn connected_members(
        &self,
        group: &ConsumerGroup,
    ) -> impl Iterator<Item = (&ClientId, &Client)> + use<'_> {
        self.members(group).filter(|(id, _)| !self.is_disconnected(id))
    }

    /// The members of a consumer group, in the order of their ids.
    pub(crate) fn members(
        &self,
        group: &ConsumerGroup,
    ) -> impl Iterator<Item = (&ClientId, &Client)> + use<'_> {
        self.members.get(group).map(|id| (id, &self.known[id]))
    }

    /// The consumer groups with a member that subscribes to a topic.
    pub(crate) fn groups_of(&self, topic: &Topic) -> BTreeSet<ConsumerGroup> {
        self.subscribers.get(topic).filter_map(|id| self.known[id].group.clone()).collect()
    }

    /// The live pull consumers of a group that take part in a topic's queue assignment, sorted. One
    /// that names no topics takes part in all.
    pub(crate) fn pull_members(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        now: Instant,
    ) -> Vec<ClientId> {
        let takes_part = |client: &Client| {
            client.kind == v2::ClientType::PullConsumer
                && (client.topics.is_empty() || client.topics.contains_key(topic))
                && now.saturating_duration_since(client.last_seen) < PULL_MEMBER_TIMEOUT
        };
        let members = self.members(group).filter(|(_, client)| takes_part(client));
        members.map(|(id, _)| id.clone()).collect()
    }

    /// Producers that announced the topic, in the order of their ids.
    pub fn producers(&self, topic: &Topic) -> Vec<ClientId> {
        self.producers.get(topic).cloned().collect()
    }

    /// Whether a client is registered as a producer, of any topic.
    pub(crate) fn is_producer(&self, id: &ClientId) -> bool {
        self.known.get(id).is_some_and(|client| client.kind == v2::ClientType::Producer)
    }

    /// All subscription conflicts.
    pub fn conflicts(&self) -> Vec<Conflict> {
        let groups = BTreeSet::from_iter(self.members.keys());
        groups.into_iter().flat_map(|group| self.conflicts_of(group)).collect()
    }

    fn conflicts_of(&self, group: &ConsumerGroup) -> Vec<Conflict> {
        let subscriptions = self.members(group).map(|(id, client)| (id, &client.topics));
        Conflict::among(group, &subscriptions.collect())
    }
}

/// A client's filter for each of its topics.
pub(crate) type Subscriptions = BTreeMap<Topic, Option<Filter>>;

impl Conflict {
    pub(crate) fn among(
        group: &ConsumerGroup,
        members: &BTreeMap<&ClientId, &Subscriptions>,
    ) -> Vec<Self> {
        let mut topics: Vec<&Topic> =
            members.values().flat_map(|subscriptions| subscriptions.keys()).collect();
        topics.sort();
        topics.dedup();
        let mut found = Vec::new();
        for topic in topics {
            let mut views: Vec<(Option<Filter>, ClientId)> = Vec::new();
            for (id, member) in members {
                let view = member.get(topic).cloned().flatten();
                if views.len() < CONFLICT_VIEWS && !views.iter().any(|(known, _)| *known == view) {
                    views.push((view, (*id).clone()));
                }
            }
            if views.len() > 1 {
                found.push(Conflict { group: group.clone(), topic: topic.clone(), views });
            }
        }
        found
    }
}

impl Client {
    fn of(wire: &session::Client, now: Instant) -> Self {
        let silent = Duration::from_millis(wire.silent_ms);
        let settings = wire.settings.clone().unwrap_or_default();
        let mut topics = BTreeMap::new();
        let mut group = None;
        match &settings.pub_sub {
            Some(v2::settings::PubSub::Publishing(publishing)) => {
                for resource in &publishing.topics {
                    if let Ok(topic) = Topic::from_resource(Some(resource)) {
                        topics.insert(topic, None);
                    }
                }
            }
            Some(v2::settings::PubSub::Subscription(subscription)) => {
                group = ConsumerGroup::from_resource(subscription.group.as_ref()).ok();
                for entry in &subscription.subscriptions {
                    let filter = Filter::from_expression(entry.expression.as_ref());
                    // Access points reject invalid subscriptions, but an older one may not have.
                    if let (Ok(topic), Ok(filter)) =
                        (Topic::from_resource(entry.topic.as_ref()), filter)
                    {
                        topics.insert(topic, Some(filter));
                    }
                }
            }
            None => (),
        }
        Client {
            kind: settings.client_type(),
            language: wire.language.clone(),
            version: wire.version.clone(),
            address: wire.address.clone(),
            group,
            topics,
            last_seen: now.checked_sub(silent).unwrap_or(now),
        }
    }
}

impl ClientOps {
    /// The registry of connected clients.
    pub fn registry(&self) -> MutexGuard<'_, Clients> {
        self.registry.lock()
    }
}

#[cfg(test)]
mod tests {
    use proto::clock::millis;

    use super::*;

    fn consumer(id: &str, subscriptions: &[(&str, &str)]) -> session::Client {
        let entry = |(topic, expression): &(&str, &str)| v2::SubscriptionEntry {
            topic: Some(v2::Resource { name: (*topic).into(), ..Default::default() }),
            expression: Some(v2::FilterExpression {
                r#type: v2::FilterType::Tag.into(),
                expression: (*expression).into(),
            }),
        };
        let subscription = v2::Subscription {
            group: Some(v2::Resource { name: "g".into(), ..Default::default() }),
            subscriptions: subscriptions.iter().map(entry).collect(),
            ..Default::default()
        };
        session::Client {
            client_id: id.into(),
            settings: Some(v2::Settings {
                client_type: Some(v2::ClientType::SimpleConsumer.into()),
                pub_sub: Some(v2::settings::PubSub::Subscription(subscription)),
                ..Default::default()
            }),
            ..Default::default()
        }
    }

    fn id(text: &str) -> ClientId {
        text.parse().expect("a client id")
    }

    #[test]
    fn members_that_want_different_messages_are_reported_once() {
        let now = Instant::now();
        let mut clients = Clients::new(10);
        assert!(clients.announce(&consumer("a", &[("t", "x || y")]), now).is_empty());
        assert!(clients.announce(&consumer("b", &[("t", "y||x")]), now).is_empty(), "the same");
        let new = clients.announce(&consumer("c", &[("t", "*")]), now);
        assert_eq!(new.len(), 1);
        let text = new[0].to_string();
        assert!(text.contains("group g") && text.contains("a with") && text.contains("c with"));
        assert!(clients.announce(&consumer("d", &[("t", "z")]), now).is_empty(), "told before");
        assert_eq!(clients.conflicts().len(), 1, "but still listed");
    }

    #[test]
    fn a_member_without_a_subscription_differs_too() {
        let now = Instant::now();
        let mut clients = Clients::new(10);
        clients.announce(&consumer("a", &[("t", "*")]), now);
        let new = clients.announce(&consumer("b", &[("u", "*")]), now);
        assert_eq!(new.len(), 2);
        assert!(new[0].to_string().contains("not at all"));
    }

    #[test]
    fn who_pulls_has_a_share_while_it_is_heard_of() {
        let now = Instant::now();
        let mut clients = Clients::new(10);
        for name in ["b", "a"] {
            let mut puller = consumer(name, &[("t", "*")]);
            let settings = puller.settings.as_mut().expect("it has some");
            settings.client_type = Some(v2::ClientType::PullConsumer.into());
            clients.announce(&puller, now);
        }
        clients.announce(&consumer("pops", &[("t", "*")]), now);
        let group = "g".parse().expect("valid");
        let topic = "t".parse().expect("valid");
        assert_eq!(clients.pull_members(&group, &topic, now), [id("a"), id("b")]);
        let later = now + PULL_MEMBER_TIMEOUT;
        clients.seen(&id("b"), later);
        assert_eq!(clients.pull_members(&group, &topic, later), [id("b")]);
        clients.seen(&id("a"), later);
        assert_eq!(clients.pull_members(&group, &topic, later), [id("a"), id("b")], "back again");
    }

    /// Access points announce all their clients to a new leader, including dead ones.
    #[test]
    fn a_member_that_fell_silent_has_no_share_with_a_new_leader_either() {
        let now = Instant::now() + CLIENT_TIMEOUT;
        let mut clients = Clients::new(10);
        let announce = |clients: &mut Clients, silent: Duration| {
            let mut puller = consumer("a", &[("t", "*")]);
            let settings = puller.settings.as_mut().expect("it has some");
            settings.client_type = Some(v2::ClientType::PullConsumer.into());
            puller.silent_ms = millis(silent);
            clients.announce(&puller, now);
        };
        let group = "g".parse().expect("valid");
        let topic = "t".parse().expect("valid");
        announce(&mut clients, PULL_MEMBER_TIMEOUT);
        assert!(clients.pull_members(&group, &topic, now).is_empty());
        announce(&mut clients, Duration::from_secs(5));
        assert_eq!(clients.pull_members(&group, &topic, now), [id("a")], "it lives elsewhere");
        announce(&mut clients, PULL_MEMBER_TIMEOUT);
        assert_eq!(
            clients.pull_members(&group, &topic, now),
            [id("a")],
            "an old word takes nothing back"
        );
    }

    #[test]
    fn producers_are_found_by_topic_while_they_are_there() {
        let now = Instant::now();
        let mut clients = Clients::new(10);
        let producer = |id: &str, topics: &[&str]| {
            let resource =
                |name: &&str| v2::Resource { name: (*name).into(), ..Default::default() };
            let topics = topics.iter().map(resource).collect();
            let publishing = v2::Publishing { topics, ..Default::default() };
            let settings = v2::Settings {
                client_type: Some(v2::ClientType::Producer.into()),
                pub_sub: Some(v2::settings::PubSub::Publishing(publishing)),
                ..Default::default()
            };
            session::Client { client_id: id.into(), settings: Some(settings), ..Default::default() }
        };
        let of = |clients: &Clients, topic: &str| -> Vec<String> {
            let topic = topic.parse().expect("a topic");
            clients.producers(&topic).iter().map(ToString::to_string).collect()
        };
        clients.announce(&producer("b", &["t"]), now);
        clients.announce(&producer("a", &["t", "u"]), now);
        clients.announce(&consumer("c", &[("t", "*")]), now);
        assert_eq!(
            (of(&clients, "t"), of(&clients, "u")),
            (vec!["a".into(), "b".into()], vec!["a".into()])
        );
        clients.announce(&producer("a", &["u"]), now);
        assert_eq!(of(&clients, "t"), ["b"]);
        clients.gone(&id("b"), true, now);
        assert!(of(&clients, "t").is_empty());
        clients.expire(now + CLIENT_TIMEOUT);
        assert!(of(&clients, "u").is_empty());
    }

    #[test]
    fn a_client_is_gone_after_silence_or_good_bye() {
        let now = Instant::now();
        let mut clients = Clients::new(10);
        clients.announce(&consumer("a", &[("t", "*")]), now);
        clients.announce(&consumer("b", &[("t", "*")]), now);
        assert_eq!(clients.gone(&id("a"), false, now), None, "heard of just now");
        let departed = clients.gone(&id("a"), true, now).expect("said good-bye");
        assert_eq!(departed.group.expect("a consumer").as_str(), "g");

        clients.seen(&id("b"), now + CLIENT_TIMEOUT / 2);
        assert!(clients.expire(now + CLIENT_TIMEOUT).is_empty());
        assert_eq!(clients.expire(now + CLIENT_TIMEOUT * 2).len(), 1);
        assert!(clients.is_empty());
    }

    #[test]
    fn a_client_is_disconnected_until_it_is_heard_of_after_its_stream_broke() {
        let now = Instant::now();
        let mut clients = Clients::new(10);
        clients.disconnect(id("a"), now);

        clients.seen(&id("a"), now + REQUEST_DELAY / 2);
        clients.reported_alive(&id("a"), now + REPORT_DELAY / 2);
        assert!(clients.is_disconnected(&id("a")), "both may be from before");

        clients.seen(&id("a"), now + REPORT_DELAY / 2);
        assert!(!clients.is_disconnected(&id("a")));
    }

    #[test]
    fn a_stranger_is_heard_of_but_not_listed() {
        let now = Instant::now();
        let mut clients = Clients::new(1);
        clients.seen(&id("s"), now);
        assert!(clients.is_alive(&id("s"), now));
        assert!(clients.is_empty());
        clients.announce(&consumer("a", &[]), now);
        clients.announce(&consumer("b", &[]), now);
        assert_eq!(clients.len(), 1, "the bound holds");
    }
}
