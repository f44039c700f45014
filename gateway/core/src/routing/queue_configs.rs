//! The read count and permission of a topic on each of its broker groups. NameServers know only
//! where sends go, so an access point asks the leaders once for each version of the topic.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use futures::future::join_all;
use parking_lot::Mutex;
use proto::{
    BrokerName, Topic,
    admin::{ListQueueConfigsRequest, QueueConfig},
};
use tonic::metadata::MetadataMap;

use crate::{
    Caller, TopicRoute,
    forward::{
        forwarder::{ForwardContext, Forwarder},
        operation::queues::QueueConfigs,
        retry::Retry,
    },
};

/// How long a route waits for a leader. Without a response, the cached entry is used.
const LEADER_TIMEOUT: Duration = Duration::from_millis(500);
/// Entries expire, because a topic that is deleted and created on use has the same version again.
const CACHE_TTL: Duration = Duration::from_secs(30);
/// Maximum entries; at the limit the cache is cleared.
const ENTRIES: usize = 65_536;

/// The last response of each leader for each topic, with its time.
#[derive(Debug, Default)]
pub struct QueueConfigCache(Mutex<HashMap<(Topic, BrokerName), (Instant, QueueConfig)>>);

impl QueueConfigCache {
    /// One entry for each broker group of the route, in order. `None` for a group that never
    /// responded.
    pub async fn get_all(
        &self,
        forwarder: &Forwarder,
        route: &TopicRoute,
    ) -> Vec<Option<QueueConfig>> {
        join_all(route.placement.iter().map(|(group, _)| self.get(forwarder, route, group))).await
    }

    /// The route's placement with read counts instead of write counts.
    pub(crate) async fn read_counts(
        &self,
        forwarder: &Forwarder,
        route: &TopicRoute,
    ) -> Vec<(BrokerName, u32)> {
        let hosts = route.placement.iter().zip(self.get_all(forwarder, route).await);
        let count = |((group, write), config): (&(BrokerName, u32), Option<QueueConfig>)| {
            (group.clone(), config.map_or(*write, |config| config.read_queues))
        };
        hosts.map(count).collect()
    }

    async fn get(
        &self,
        forwarder: &Forwarder,
        route: &TopicRoute,
        group: &BrokerName,
    ) -> Option<QueueConfig> {
        let cache = || self.0.lock();
        let key = (route.topic.clone(), group.clone());
        let known = cache().get(&key).cloned();
        let is_fresh = known.as_ref().is_some_and(|(at, config)| {
            config.version == route.version && at.elapsed() < CACHE_TTL
        });
        let has_leader = forwarder.directory.group(group).is_some_and(|view| view.leader.is_some());
        if !is_fresh
            && has_leader
            && let Some(config) = fetch(forwarder, &route.topic, group).await
        {
            let mut cache = cache();
            if cache.len() >= ENTRIES {
                cache.clear();
            }
            cache.insert(key, (Instant::now(), config.clone()));
            return Some(config);
        }
        known.map(|(_, config)| config)
    }
}

pub(super) async fn fetch(
    forwarder: &Forwarder,
    topic: &Topic,
    group: &BrokerName,
) -> Option<QueueConfig> {
    let caller = &Caller::this_node(Instant::now() + LEADER_TIMEOUT);
    let metadata = &MetadataMap::new();
    let retry = Retry::Idempotent;
    let hold = LEADER_TIMEOUT;
    let context = ForwardContext { caller, metadata, group, retry, hold, can_reroute: true };
    let request = ListQueueConfigsRequest { topic: topic.to_string(), ..Default::default() };
    let call = Box::pin(forwarder.call::<QueueConfigs>(&context, request));
    tokio::time::timeout(LEADER_TIMEOUT, call).await.ok()?.ok()?.queues.pop()
}
