//! Finds the broker groups of a topic, and retires it from one.

use std::collections::BTreeMap;

use futures::future::join_all;
use proto::{
    BrokerName, Topic,
    admin::{ChangeRequest, Error, RetireTopic, change_request::Change, error::Fate},
    queues,
    remoting::retrying_group,
};

use super::{
    AdminFanout,
    fanout::{chosen, rejected},
};
use crate::{
    Caller, TopicRoute,
    directory::table::REBUILT_VERSION,
    forward::operation::{DescribeTopic, TopicQuery},
    status::Refusal,
};

/// Each broker group's description of a topic.
pub(super) struct TopicVersions(Vec<(BrokerName, Result<Option<TopicRoute>, Error>)>);

impl TopicVersions {
    /// The newest route. An unreachable group may host the topic too, so its error is returned
    /// unless another group has the topic.
    pub(super) fn newest(&self) -> Result<Option<&TopicRoute>, Error> {
        let routes = self.0.iter().filter_map(|(_, response)| response.as_ref().ok()?.as_ref());
        match routes.max_by_key(|route| route.version) {
            Some(route) => Ok(Some(route)),
            None => match self.0.iter().find_map(|(_, response)| response.as_ref().err()) {
                Some(error) => Err(error.clone()),
                None => Ok(None),
            },
        }
    }

    /// Fails if one of `hosts` did not respond, so that a change is refused before any group
    /// applies it.
    pub(super) fn require_reachable(&self, hosts: &[BrokerName]) -> Result<(), Error> {
        let unreachable = self
            .0
            .iter()
            .filter(|(name, _)| hosts.contains(name))
            .find_map(|(name, response)| response.as_ref().err().map(|error| (name, error)));
        match unreachable {
            None => Ok(()),
            Some((name, error)) => {
                let error = Error::of_brokers([(name.as_str(), error)], Vec::new());
                Err(Error {
                    fate: Fate::NotDone.into(),
                    ..error.unwrap_or_default().before_any_change()
                })
            }
        }
    }

    /// The hosts that did not have the topic.
    pub(super) fn new_among(&self, hosts: &[BrokerName]) -> Vec<BrokerName> {
        let new =
            self.0.iter().filter(|(name, response)| hosts.contains(name) && *response == Ok(None));
        new.map(|(name, _)| name.clone()).collect()
    }

    /// All broker groups that were asked.
    pub(super) fn groups(&self) -> Vec<BrokerName> {
        self.0.iter().map(|(name, _)| name.clone()).collect()
    }

    /// Those that responded.
    pub(super) fn reachable(&self) -> Vec<BrokerName> {
        self.0.iter().filter(|(_, result)| result.is_ok()).map(|(name, _)| name.clone()).collect()
    }

    /// Those that have the topic.
    pub(super) fn holders(&self) -> Vec<BrokerName> {
        let holders = self.0.iter().filter(|(_, response)| matches!(response, Ok(Some(_))));
        holders.map(|(name, _)| name.clone()).collect()
    }

    pub(super) fn unreachable(&self) -> Vec<(BrokerName, Error)> {
        self.0
            .iter()
            .filter_map(|(name, result)| Some((name.clone(), result.clone().err()?)))
            .collect()
    }
}

impl AdminFanout {
    pub(super) async fn versions(
        &self,
        caller: &Caller,
        groups: &[BrokerName],
        topic: &Topic,
    ) -> TopicVersions {
        let calls = groups.iter().map(|group| async move {
            let query = TopicQuery { topic: topic.clone(), create: false };
            let response = self.call::<DescribeTopic>(caller, group, query).await;
            (group.clone(), response)
        });
        let mut versions = TopicVersions(join_all(calls).await);
        let placement = self.placement(&versions);
        for route in
            versions.0.iter_mut().filter_map(|(_, response)| response.as_mut().ok()?.as_mut())
        {
            route.placement.clone_from(&placement);
        }
        versions
    }

    /// The topic's hosts. In each cluster, the newest version determines them.
    fn placement(&self, versions: &TopicVersions) -> Vec<(BrokerName, u32)> {
        let routes = versions.0.iter().filter_map(|(name, response)| {
            Some((self.cluster_of(name), response.as_ref().ok()?.as_ref()?))
        });
        let mut routes: Vec<_> = routes.collect();
        routes.sort_by_key(|(_, route)| route.version);
        let is_unreachable = |host: &BrokerName| {
            versions.0.iter().any(|(name, response)| name == host && response.is_err())
        };
        // As in routes, the placement of a dead-letter or rebuilt topic is the union of all versions.
        let is_rebuilt = routes.last().is_some_and(|(_, route)| route.version == REBUILT_VERSION);
        if !is_rebuilt && !routes.iter().any(|(_, route)| route.topic.is_dead_letters()) {
            routes = BTreeMap::from_iter(routes).into_iter().collect();
        }
        let mut placement = BTreeMap::new();
        for (cluster, route) in routes {
            let hosts = route.placement.iter().filter(|(host, _)| {
                is_unreachable(host) || self.cluster_of(host).is_none_or(|own| Some(own) == cluster)
            });
            placement.extend(hosts.cloned());
        }
        placement.into_iter().collect()
    }

    /// The broker groups that may have messages of a topic, according to the leaders. `None` if the
    /// topic does not exist.
    pub(super) async fn current_hosts(
        &self,
        caller: &Caller,
        topic: &Topic,
    ) -> Result<Option<Vec<BrokerName>>, Error> {
        let versions = self.versions(caller, &self.groups(caller).await?, topic).await;
        let Some(route) = versions.newest()? else { return Ok(None) };
        if !queues::is_internal(topic) {
            return Ok(Some(route.placement.iter().map(|(name, _)| name.clone()).collect()));
        }
        // Each broker group creates these by itself, so an unreachable one may have it too.
        let hosts = versions.0.into_iter().filter(|(_, response)| *response != Ok(None));
        Ok(Some(hosts.map(|(name, _)| name).collect()))
    }

    /// Removes a topic from one broker group, if it is closed and drained there or `force` is set.
    /// That group is changed first, since only it can check this. A repeated call resumes where the
    /// last one stopped.
    pub(super) async fn retire(&self, caller: &Caller, retire: RetireTopic) -> Result<(), Error> {
        let RetireTopic { topic, broker_name, force } = retire;
        let topic: Topic = topic.parse().map_err(|error| Refusal::from(error).to_admin())?;
        let groups = self.groups(caller).await?;
        let group = chosen(&groups, &[broker_name])?.remove(0);
        let versions = self.versions(caller, &groups, &topic).await;
        let before =
            versions.newest()?.ok_or_else(|| Refusal::TopicNotFound(topic.clone()).to_admin())?;
        // Another broker group's retry topic is independent of this group's.
        let is_separate = retrying_group(&topic).is_some() && before.placement.len() == 1;
        let hosts = if is_separate { &[][..] } else { &before.placement };
        let others: Vec<_> = hosts.iter().filter(|(name, _)| *name != group).collect();
        if others.iter().all(|(_, queues)| *queues == 0) && !queues::is_internal(&topic) {
            return Err(rejected(format!(
                "{topic} has no other writable broker; delete it instead"
            )));
        }
        let others: Vec<_> = others.into_iter().map(|(name, _)| name.clone()).collect();
        versions.require_reachable(&others)?;
        let here = versions.0.iter().find(|(name, _)| *name == group).map(|(_, response)| response);
        match here {
            Some(Ok(Some(_))) => {
                let change = if force {
                    Change::DeleteTopic(topic.to_string())
                } else {
                    let all = others.iter().chain([&group]).cloned().collect();
                    self.copy_subscriptions(caller, Some(&topic), all, &group).await?;
                    let topic = topic.to_string();
                    let broker_name = group.to_string();
                    Change::RetireTopic(RetireTopic { topic, broker_name, force })
                };
                self.change_at(caller, &group, ChangeRequest { change: Some(change) }).await?;
            }
            // Already removed from that group.
            Some(Ok(None)) => {}
            // The group is lost, and its messages with it.
            Some(Err(_)) | None if force => {}
            Some(Err(error)) => return Err(error.clone()),
            None => return Err(rejected(format!("{group} does not host {topic}"))),
        }
        if others.len() == hosts.len() {
            return Ok(());
        }
        self.shrink_placement(caller, before, &others).await
    }
}
