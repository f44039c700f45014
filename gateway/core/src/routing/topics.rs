//! Looks up topics, including those that are not in the directory yet.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::join_all;
use parking_lot::Mutex;
use proto::{BrokerName, Topic};
use tonic::metadata::MetadataMap;

use crate::{
    Caller, TopicRoute,
    forward::{
        forwarder::{ForwardContext, Forwarder, wait},
        operation::{DescribeTopic, TopicQuery},
        retry::Retry,
    },
    status::Refusal,
};

/// Lifetime of a route learned from a leader. A new topic reaches the directory long before.
const CACHE_TTL: Duration = Duration::from_secs(15);

/// Maximum entries; at the limit the cache is cleared.
const TOPICS_MAX: usize = 4096;

/// Delay between checks while no broker group is known.
const NO_GROUP_DELAY: Duration = Duration::from_millis(100);

/// Routes learned from leaders, for topics that the directory does not have.
#[derive(Debug, Default)]
pub(crate) struct TopicCache(Mutex<HashMap<Topic, (Instant, Arc<TopicRoute>)>>);

impl TopicCache {
    fn get(&self, topic: &Topic, now: Instant) -> Option<Arc<TopicRoute>> {
        let cache = self.0.lock();
        let (until, route) = cache.get(topic)?;
        (now < *until).then(|| Arc::clone(route))
    }

    fn put(&self, route: &Arc<TopicRoute>, now: Instant) {
        let mut cache = self.0.lock();
        if cache.len() >= TOPICS_MAX {
            cache.clear();
        }
        cache.insert(route.topic.clone(), (now + CACHE_TTL, Arc::clone(route)));
    }
}

impl Forwarder {
    /// The topic's route; `None` if it certainly does not exist. With `create`, brokers that create
    /// topics on use may create it.
    pub(crate) async fn find_topic(
        &self,
        cache: &TopicCache,
        caller: &Caller,
        topic: &Topic,
        create: bool,
        hold: Duration,
    ) -> Result<Option<Arc<TopicRoute>>, Refusal> {
        let known = self.directory.topic(topic).or_else(|| cache.get(topic, Instant::now()));
        if known.is_some() {
            return Ok(known);
        }
        // Boxed, so that the future of every request stays small.
        let found = Box::pin(async {
            match &self.await_groups(caller, hold).await?[..] {
                [only] => self.describe_topic(caller, only, topic, create, hold).await,
                groups => self.describe_topic_everywhere(caller, groups, topic, create, hold).await,
            }
        });
        let found = found.await?;
        Ok(found.map(|route| {
            let route = Arc::new(route);
            cache.put(&route, Instant::now());
            route
        }))
    }

    /// The broker groups, waiting until one is known: a NameServer that has just started knows
    /// none.
    pub async fn await_groups(
        &self,
        caller: &Caller,
        hold: Duration,
    ) -> Result<Vec<BrokerName>, Refusal> {
        let started = Instant::now();
        let until = caller.deadline.min(started + hold);
        let mut changed = self.directory.changed();
        loop {
            changed.mark_unchanged();
            let mut groups = self.directory.groups();
            if let Some(own) = self.local.broker_name()
                && !groups.contains(own)
            {
                groups.push(own.clone());
            }
            if !groups.is_empty() {
                return Ok(groups);
            }
            let now = Instant::now();
            if now >= until {
                return Err(Refusal::NoGroup { waited: now - started });
            }
            wait(&mut changed, NO_GROUP_DELAY.min(until - now)).await;
        }
    }

    /// Queries all groups, since any may have the topic. It is created only if none has it.
    async fn describe_topic_everywhere(
        &self,
        caller: &Caller,
        groups: &[BrokerName],
        topic: &Topic,
        create: bool,
        hold: Duration,
    ) -> Result<Option<TopicRoute>, Refusal> {
        let queries =
            groups.iter().map(|group| self.describe_topic(caller, group, topic, false, hold));
        let mut best: Option<TopicRoute> = None;
        let mut refusal = None;
        for response in join_all(queries).await {
            match response {
                Ok(Some(route)) if best.as_ref().is_none_or(|b| b.version < route.version) => {
                    best = Some(route);
                }
                Ok(_) => {}
                Err(error) => refusal = Some(error),
            }
        }
        match (best, refusal) {
            (Some(route), _) => Ok(Some(route)),
            (None, Some(refusal)) => Err(refusal),
            // Concurrent callers all pick the same group, so that the topic is created once.
            (None, None) if create => {
                self.describe_topic(caller, &groups[0], topic, true, hold).await
            }
            (None, None) => Ok(None),
        }
    }

    async fn describe_topic(
        &self,
        caller: &Caller,
        group: &BrokerName,
        topic: &Topic,
        create: bool,
        hold: Duration,
    ) -> Result<Option<TopicRoute>, Refusal> {
        let metadata = MetadataMap::new();
        let context = ForwardContext {
            caller,
            metadata: &metadata,
            group,
            retry: Retry::Idempotent,
            hold,
            can_reroute: false,
        };
        let query = TopicQuery { topic: topic.clone(), create };
        self.call::<DescribeTopic>(&context, query).await
    }
}

#[cfg(test)]
mod tests {
    use proto::v2::{MessageType, Permission};

    use super::*;

    #[test]
    fn what_was_learned_counts_for_a_while() {
        let cache = TopicCache::default();
        let now = Instant::now();
        let route = Arc::new(TopicRoute {
            topic: "orders".parse().expect("valid"),
            permission: Permission::ReadWrite,
            accepts: vec![MessageType::Normal],
            placement: vec![("broker-a".parse().expect("valid"), 1)],
            version: 1,
        });
        cache.put(&route, now);
        assert!(cache.get(&route.topic, now).is_some());
        assert!(cache.get(&route.topic, now + CACHE_TTL).is_none());
    }
}
