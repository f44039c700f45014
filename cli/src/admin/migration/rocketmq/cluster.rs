//! One reading of the RocketMQ cluster.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use anyhow::Result;
use futures::future::join_all;
use proto::remoting::{
    Frame,
    routes::{ClusterInfo, REPLY_SUFFIX},
};
use serde::Deserialize;
use tokio::sync::Mutex;

use super::{
    broker::{OldBroker, TopicConfig},
    client::{Client, refusal_code},
    consumers::{Group, Puller},
};
use crate::admin::metadata::rocketmq_metadata::{is_system_group, is_system_topic};

const QUERY_TOPIC_CONSUME_BY_WHO: i32 = 300;
const SYSTEM_BUSY: i32 = 2;
/// Apache's proxy creates it in cluster mode.
const PROXY_TOPIC: &str = "DefaultHeartBeatSyncerTopic";

/// The RocketMQ brokers that a command knows of, whether or not a NameServer lists them.
pub(crate) struct KnownBrokers {
    pub(crate) seen: BTreeSet<String>,
    /// Those of `--skipBroker`.
    pub(crate) skipped: Vec<String>,
}

pub(crate) struct OldCluster<'a> {
    pub(crate) client: &'a Client,
    /// From each NameServer, in the client's order.
    pub(crate) listings: Vec<ClusterInfo>,
    pub(crate) brokers: Vec<OldBroker<'a>>,
    /// The listed brokers that could not be read, and why.
    pub(crate) unavailable: BTreeMap<String, String>,
    /// The same for those that were seen before, and are not listed now.
    pub(crate) missing: BTreeMap<String, String>,
    /// By broker and name.
    groups: Mutex<BTreeMap<(String, String), Arc<Group>>>,
    /// By broker.
    pullers: Mutex<BTreeMap<String, Arc<[Puller]>>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct GroupList {
    group_list: BTreeSet<String>,
}

impl<'a> OldCluster<'a> {
    pub(crate) async fn read(client: &'a Client, known: &mut KnownBrokers) -> Result<Self> {
        let mut listings = Vec::<ClusterInfo>::new();
        for address in &client.name_servers {
            listings.push(client.query(address, ClusterInfo::request()).await?);
        }
        let names: BTreeSet<_> = listings.iter().flat_map(ClusterInfo::rocketmq_brokers).collect();
        known.seen.extend(names.iter().map(|(_, name)| (*name).to_owned()));
        let mut missing = BTreeMap::new();
        let is_listed = |name: &str| names.iter().any(|(_, listed)| *listed == name);
        for name in known.seen.iter().filter(|name| !is_listed(name)) {
            let reason = format!(
                "{name} is not registered with RocketMQ's NameServers, and may have messages; start \
                 it, or give them up with --skipBroker {name}"
            );
            missing.insert(name.clone(), reason);
        }
        let mut reads = Vec::new();
        let mut brokers = Vec::new();
        let mut unavailable = BTreeMap::new();
        for (cluster, name) in names {
            match listings.iter().find_map(|info| info.address(name, 0)) {
                Some(address) => reads.push(async move {
                    (name, OldBroker::read(client, cluster, name, address).await)
                }),
                None => drop(unavailable.insert(
                    name.to_owned(),
                    format!("{name} has no master; start one, or see --skipBroker"),
                )),
            }
        }
        for (name, read) in join_all(reads).await {
            match read {
                Ok(broker) => brokers.push(broker),
                Err(error) => {
                    let hint = refusal_code(&error)
                        .filter(|code| *code != SYSTEM_BUSY)
                        .map_or("", |_| "; with ACLs, --fromCredentials must name an admin");
                    unavailable.insert(name.to_owned(), format!("{name}: {error:#}{hint}"));
                }
            }
        }
        for name in &known.skipped {
            unavailable.remove(name);
            missing.remove(name);
        }
        Ok(Self {
            client,
            listings,
            brokers,
            unavailable,
            missing,
            groups: Mutex::default(),
            pullers: Mutex::default(),
        })
    }

    /// One line for each broker whose topics and messages are unknown.
    pub(crate) fn unknown_brokers(&self) -> Vec<String> {
        self.unavailable.values().chain(self.missing.values()).cloned().collect()
    }

    pub(crate) fn has_acls(&self) -> bool {
        self.brokers.iter().any(OldBroker::has_acls)
    }

    /// Brokers do not list the consumers behind a proxy, so those look offline.
    pub(crate) fn has_proxy(&self) -> bool {
        !self.hosts(PROXY_TOPIC).is_empty()
    }

    /// The topics of applications.
    pub(crate) fn user_topics(&self) -> BTreeSet<String> {
        let own = self.brokers.iter().flat_map(|broker| {
            broker.topics().keys().filter(|name| {
                **name != broker.name
                    && name.strip_suffix(REPLY_SUFFIX).unwrap_or(name) != broker.cluster
                    && !is_system_topic(name).unwrap_or(false)
            })
        });
        own.cloned().collect()
    }

    /// The readable brokers that have the topic.
    pub(crate) fn hosts(&self, topic: &str) -> Vec<(&OldBroker<'a>, &TopicConfig)> {
        self.brokers
            .iter()
            .filter_map(|broker| Some((broker, broker.topics().get(topic)?)))
            .collect()
    }

    async fn group(&self, broker: &OldBroker<'_>, name: &str) -> Result<Arc<Group>> {
        let mut known = self.groups.lock().await;
        let key = (broker.name.clone(), name.to_owned());
        if let Some(group) = known.get(&key) {
            return Ok(Arc::clone(group));
        }
        let response = self.client.call(&broker.address, Group::request(name)).await;
        let group = Arc::new(Group::parse(name, &broker.address, response)?);
        known.insert(key, Arc::clone(&group));
        Ok(group)
    }

    /// The pull consumers that are connected to a broker, whichever topics they read.
    pub(crate) async fn pullers(&self, broker: &OldBroker<'_>) -> Result<Arc<[Puller]>> {
        let mut known = self.pullers.lock().await;
        if let Some(pullers) = known.get(&broker.name) {
            return Ok(Arc::clone(pullers));
        }
        let table = broker.groups["subscriptionGroupTable"].as_object();
        let names = table.into_iter().flat_map(|table| table.keys());
        let mut pullers = Vec::new();
        for name in names.filter(|name| !is_system_group(name).unwrap_or(false)) {
            let group = self.group(broker, name).await?;
            for member in group.pulling_members() {
                let info = group.running_info(self.client, member).await;
                pullers.push(Puller {
                    group: name.clone(),
                    client_id: member.client_id.clone(),
                    info: info.map_err(|error| error.to_string()),
                });
            }
        }
        Ok(Arc::clone(known.entry(broker.name.clone()).or_insert(pullers.into())))
    }

    /// The consumer groups that subscribe to the topic or have offsets in it.
    pub(crate) async fn groups_of(&self, topic: &str) -> Result<Vec<Arc<Group>>> {
        let mut found = BTreeMap::<_, Arc<Group>>::new();
        for (broker, _) in self.hosts(topic) {
            let list: GroupList =
                broker.query(Frame::new(QUERY_TOPIC_CONSUME_BY_WHO).with("topic", topic)).await?;
            for name in list.group_list {
                if is_system_group(&name).unwrap_or(false) {
                    continue;
                }
                let group = self.group(broker, &name).await?;
                // A broker that has just started knows fewer members.
                if found
                    .get(&name)
                    .is_none_or(|known| known.members(topic).len() < group.members(topic).len())
                {
                    found.insert(name, group);
                }
            }
        }
        Ok(found.into_values().collect())
    }
}
