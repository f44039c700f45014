//! RaftMQ's side of a move: the joined broker groups, and one reading of their topics.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, anyhow, bail};
use futures::future::{join_all, try_join};
use proto::{
    admin::{
        GroupProgressRequest, ListQueueConfigsRequest, Pending, QueueConfig, TopicHost, TopicMove,
        TopicSpec,
    },
    remoting::{Frame, client::require_success},
};
use tokio::sync::Mutex;

use super::rocketmq::consumers::Group;
use crate::{
    admin::{
        brokers::{node_config, retire_broker, stats::stats},
        security::users::Users,
        session::{
            Session,
            nodes::{BrokerSelector, Node},
            specs,
        },
    },
    connect,
    failure::Failure,
};

/// The broker groups that topics move to.
#[derive(Default)]
pub(super) struct Target {
    cluster: String,
    /// A running node of each, by its name.
    pub(super) brokers: BTreeMap<String, Node>,
    /// Their `rocketmq.namesrv`.
    pub(super) name_servers: BTreeSet<String>,
    /// Each node's `rocketmq.user`.
    users: BTreeSet<String>,
    /// The RocketMQ brokers that any node has seen.
    pub(super) seen_brokers: BTreeSet<String>,
}

impl Target {
    pub(super) async fn find(session: &Session, selector: &BrokerSelector) -> Result<Self> {
        let nodes = selector.nodes(session).await?;
        let read = |node| try_join(node_config::config(session, node), stats(session, node));
        let configs = join_all(nodes.iter().map(read)).await;
        let mut target = Self::default();
        let mut errors = BTreeMap::new();
        for (node, config) in nodes.into_iter().zip(configs) {
            let (entries, runtime) = match config {
                Ok((config, stats)) => (config.entries, stats.runtime),
                Err(error) => {
                    errors.insert(node.broker, error);
                    continue;
                }
            };
            let value = |key| {
                entries.iter().find(|entry| entry.key == key).map_or("", |entry| &entry.value)
            };
            let name_servers = connect::addresses(value("rocketmq.namesrv"));
            let own = (
                value("cluster").to_owned(),
                name_servers.into_iter().map(str::to_owned).collect::<BTreeSet<_>>(),
            );
            if own.1.is_empty() {
                bail!(Failure::Rejected(format!(
                    "{} has no rocketmq.namesrv; set it to RocketMQ's NameServers on every replica",
                    node.title()
                )));
            }
            if !target.brokers.is_empty() && own != (target.cluster, target.name_servers) {
                bail!(Failure::Rejected(format!(
                    "{} has another cluster or rocketmq.namesrv than the other nodes; correct that, \
                     or choose brokers with -b or -c",
                    node.title()
                )));
            }
            (target.cluster, target.name_servers) = own;
            target.users.insert(value("rocketmq.user").to_owned());
            for entry in runtime {
                match entry.key.as_str() {
                    "rocketmqBrokers" => target
                        .seen_brokers
                        .extend(entry.value.split_terminator(',').map(str::to_owned)),
                    "rocketmqBrokersError" => bail!("{}: {}", node.title(), entry.value),
                    _ => {}
                }
            }
            target.brokers.insert(node.broker.clone(), node);
        }
        errors.retain(|broker, _| !target.brokers.contains_key(broker));
        errors.into_values().next().map_or(Ok(target), Err)
    }

    /// Why some node cannot sign a request to RocketMQ. A failed lookup of a user proves nothing.
    pub(super) async fn missing_user(&self, session: &Session) -> Option<String> {
        for name in &self.users {
            if name.is_empty() {
                return Some("rocketmq.user is not set on every replica".to_owned());
            }
            if Users(session.clone()).list(name).await.is_ok_and(|found| found.is_empty()) {
                return Some(format!("rocketmq.user is {name}, who is no user here"));
            }
        }
        None
    }
}

pub(super) struct NewCluster<'a> {
    pub(super) session: &'a Session,
    /// Each topic's queues on each of its broker groups.
    topics: BTreeMap<String, Vec<QueueConfig>>,
    /// By broker group.
    pending: Mutex<BTreeMap<String, Vec<Pending>>>,
}

impl<'a> NewCluster<'a> {
    pub(super) async fn read(session: &'a Session) -> Result<Self> {
        let mut topics = BTreeMap::<_, Vec<_>>::new();
        let request = ListQueueConfigsRequest { with_subscriptions: true, ..Default::default() };
        let response = session.call(request).await?;
        for host in response.queues {
            topics.entry(host.topic.clone()).or_default().push(host);
        }
        Ok(Self { session, topics, pending: Mutex::default() })
    }

    pub(super) fn hosts(&self, topic: &str) -> &[QueueConfig] {
        self.topics.get(topic).map_or(&[], Vec::as_slice)
    }

    /// The newest record of the topic's move.
    pub(super) fn record(&self, topic: &str) -> TopicMove {
        let recorded = self.hosts(topic).iter().filter(|host| record_on(host).is_some());
        recorded.max_by_key(|host| host.version).and_then(record_on).cloned().unwrap_or_default()
    }

    /// The topics whose move has begun.
    pub(super) fn moved_topics(&self) -> BTreeSet<String> {
        self.topics.keys().filter(|name| !self.record(name).sources.is_empty()).cloned().collect()
    }

    /// The RocketMQ brokers that had those topics.
    pub(super) fn sources(&self) -> BTreeSet<String> {
        let sources = self.topics.keys().flat_map(|name| self.record(name).sources);
        sources.map(|source| source.broker_name).collect()
    }

    /// The queues of all topics on a broker group.
    pub(super) fn queues_on(&self, broker: &str) -> u32 {
        let hosted = self.topics.values().flatten().filter(|host| host.broker_name == broker);
        hosted.map(|host| host.write_queues).sum()
    }

    pub(super) async fn update(&self, change: TopicSpec) -> Result<()> {
        specs::alter(self.session, specs::topic_request(change)).await?;
        Ok(())
    }

    pub(super) async fn pending(&self, broker: &str, topic: &str) -> Result<Vec<Pending>> {
        let mut known = self.pending.lock().await;
        if !known.contains_key(broker) {
            known.insert(broker.to_owned(), retire_broker::pending(self.session, broker).await?);
        }
        Ok(known[broker].iter().filter(|pending| pending.topic == topic).cloned().collect())
    }

    /// A consumer group's committed offsets, by broker group and queue id.
    pub(super) async fn committed(
        &self,
        group: &str,
        topic: &str,
    ) -> Result<BTreeMap<(String, u32), u64>> {
        let request = GroupProgressRequest { group: group.to_owned(), topic: topic.to_owned() };
        let response = self.session.call(request).await?;
        let queues = response.queues.into_iter();
        Ok(queues
            .map(|queue| ((queue.broker_name, queue.queue_id), queue.committed_offset))
            .collect())
    }

    /// A consumer group as one broker group sees it.
    pub(super) async fn group(&self, broker: &str, name: &str) -> Result<Group> {
        let parse = |address: &str, response| {
            Group::parse(name, address, require_success(response).map_err(Into::into))
        };
        let group = self.query(broker, Group::request(name), parse).await;
        group.with_context(|| format!("list the members of {name} on {broker}"))
    }

    /// Sends a classic request to a broker group's nodes in turn, until `parse` accepts a response.
    /// It also gets the node's address.
    pub(super) async fn query<T>(
        &self,
        broker: &str,
        request: Frame,
        parse: impl Fn(&str, Frame) -> Result<T>,
    ) -> Result<T> {
        let groups = self.session.broker_groups().await?;
        let group = groups.into_iter().find(|group| group.broker_name == broker);
        let mut found = Err(anyhow!("no node is known"));
        for node in group.unwrap_or_default().members {
            let connector = &self.session.operator.connector;
            let address = &node.client_address;
            let response = connector.call_remoting_unchecked(address, request.clone()).await;
            found = response.and_then(|response| parse(address, response));
            if found.is_ok() {
                break;
            }
        }
        found
    }
}

pub(super) fn record_on(host: &QueueConfig) -> Option<&TopicMove> {
    host.options.as_ref()?.migration.as_ref()
}

/// The change that stores the record on all broker groups of the topic.
pub(super) fn recording(topic: &str, record: TopicMove) -> TopicSpec {
    let mut host = TopicHost::default();
    host.options.get_or_insert_default().migration = Some(record);
    TopicSpec { topic: topic.to_owned(), hosts: vec![host], ..Default::default() }
}
