//! Topic placement: creates and updates a topic, extends it to more broker groups, and retires it
//! from one.

use std::{collections::BTreeMap, time::Duration};

use futures::future::join_all;
use proto::{
    BrokerName, Topic,
    admin::{
        ChangeRequest, DescribeTopicRequest, Error, ListQueueConfigsRequest, PutTopicRequest,
        PutTopicResponse, QueueConfig, Retention, RetireTopic, TopicConfig, TopicInfo,
        TopicOptions, UpdateTopicRequest, UpdateTopicResponse, change_request::Change, error::Fate,
    },
    clock, queues,
    remoting::retrying_group,
    v2::{MessageType, Permission},
};

use super::{
    Fanout, calls,
    fanout::{chosen, rejected},
    merge,
    merge::Responses,
    queue_counts::{Counts, Edit, Hosts},
};
use crate::{
    Caller, TopicRoute,
    directory::table::REBUILT_VERSION,
    forward::{
        operation::{DescribeTopic, TopicQuery, queues::QueueConfigs},
        retry::Retry,
    },
    status::Refusal,
};

/// A new broker group reaches its feature level within a second of its first election.
const LEVEL_TIMEOUT: Duration = Duration::from_millis(1200);

/// A requested change of a topic.
struct Update {
    topic: Topic,
    /// `None`: the topic's current hosts. Empty: all broker groups.
    broker_names: Option<Vec<String>>,
    edit: Edit,
    /// `None`: unchanged.
    accepts: Option<Vec<i32>>,
    options: TopicOptions,
    create_only: bool,
}

/// The configuration of a topic that its hosts will store.
struct Layout {
    topic: Topic,
    accepts: Vec<i32>,
    hosts: Hosts,
    /// The hosts below [`queues::LEVEL`], which store only the route.
    below_level: Vec<BrokerName>,
    /// The hosts whose leader would drop a local time.
    without_local_time: Vec<BrokerName>,
    /// The local time on a current host, which new hosts get too.
    local_time_ms: Option<u64>,
    /// Changes of the options, by host.
    options: BTreeMap<BrokerName, TopicOptions>,
}

/// Each broker group's description of a topic.
struct TopicVersions(Vec<(BrokerName, Result<Option<TopicRoute>, Error>)>);

impl TopicVersions {
    /// The newest route. An unreachable group may host the topic too, so its error is returned
    /// unless another group has the topic.
    fn newest(&self) -> Result<Option<&TopicRoute>, Error> {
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
    fn require_reachable(&self, hosts: &[BrokerName]) -> Result<(), Error> {
        let unreachable = self
            .0
            .iter()
            .filter(|(name, _)| hosts.contains(name))
            .find_map(|(name, response)| response.as_ref().err().map(|error| (name, error)));
        match unreachable {
            None => Ok(()),
            Some((name, error)) => {
                let message = format!("nothing was changed anywhere: {name}: {}", error.message);
                Err(Error { fate: Fate::NotDone.into(), message })
            }
        }
    }

    /// The hosts that did not have the topic.
    fn new_among(&self, hosts: &[BrokerName]) -> Vec<BrokerName> {
        let new =
            self.0.iter().filter(|(name, response)| hosts.contains(name) && *response == Ok(None));
        new.map(|(name, _)| name.clone()).collect()
    }
}

impl Layout {
    fn config(&self, queues: u32) -> TopicConfig {
        let (topic, accepts) = (self.topic.to_string(), self.accepts.clone());
        TopicConfig { topic, queues, permission: self.hosts.permission().into(), accepts }
    }

    /// A host that cannot store its edited counts or options, or that would erase queues for them.
    fn lacks_level_for(&self, edited: &Hosts) -> Option<&BrokerName> {
        let permission = edited.permission();
        let none = TopicOptions::default;
        let lacks = |name: &&BrokerName| {
            self.options.get(*name).is_some_and(|it| none().changed(it.clone()) != none())
                || edited.0.get(*name).is_some_and(|counts| {
                    let had = self.hosts.0.get(*name).map_or(0, |before| before.read);
                    *counts != Counts::plain(counts.write, permission) || counts.read < had
                })
        };
        self.below_level.iter().find(lacks)
    }

    /// A host that is to get a local time, and cannot store it.
    fn lacks_local_time(&self) -> Option<&BrokerName> {
        let gets_one =
            |name: &&BrokerName| self.options.get(*name).is_some_and(|it| it.local_time_ms() > 0);
        self.without_local_time.iter().find(gets_one)
    }
}

fn parse(topic: &str) -> Result<Topic, Error> {
    topic.parse().map_err(|error| Refusal::from(error).to_admin())
}

fn permission(value: i32) -> Result<Permission, Error> {
    let known = Permission::try_from(value).ok().filter(|it| *it != Permission::Unspecified);
    known.ok_or_else(|| rejected("permission: must be none, read, write or both".to_owned()))
}

impl Fanout {
    async fn versions(
        &self,
        caller: &Caller,
        groups: &[BrokerName],
        topic: &Topic,
    ) -> TopicVersions {
        let calls = groups.iter().map(|group| async move {
            let query = TopicQuery { topic: topic.clone(), create: false };
            let response =
                self.call::<DescribeTopic>(caller, group, Retry::Idempotent, query).await;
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

    pub(super) async fn put(
        &self,
        caller: &Caller,
        request: PutTopicRequest,
    ) -> Result<PutTopicResponse, Error> {
        let config = request.config.unwrap_or_default();
        let permission = Some(permission(config.permission)?);
        let update = Update {
            topic: parse(&config.topic)?,
            broker_names: Some(request.broker_names),
            edit: Edit { read: None, write: Some(config.queues), permission },
            accepts: Some(config.accepts),
            options: TopicOptions::default(),
            create_only: request.create_only,
        };
        let (version, layout) = self.apply(caller, update).await?;
        Ok(PutTopicResponse { error: None, version, placement: layout.hosts.placement() })
    }

    pub(super) async fn update(
        &self,
        caller: &Caller,
        request: UpdateTopicRequest,
    ) -> Result<UpdateTopicResponse, Error> {
        let permission = request.permission.map(permission).transpose()?;
        let update = Update {
            topic: parse(&request.topic)?,
            broker_names: Some(request.broker_names).filter(|names| !names.is_empty()),
            edit: Edit { read: request.read_queues, write: request.write_queues, permission },
            accepts: Some(request.accepts).filter(|accepts| !accepts.is_empty()),
            options: request.options.unwrap_or_default(),
            create_only: false,
        };
        let (version, layout) = self.apply(caller, update).await?;
        let placement = layout.hosts.placement();
        let config = layout.config(placement.iter().map(|place| place.queues).max().unwrap_or(0));
        let mut response = UpdateTopicResponse::default();
        response.topic =
            Some(TopicInfo { config: Some(config), placement, version, ..TopicInfo::default() });
        for (name, counts) in &layout.hosts.0 {
            let mut wire = QueueConfig::default();
            (wire.topic, wire.broker_name) = (layout.topic.to_string(), name.to_string());
            (wire.read_queues, wire.write_queues) = (counts.read, counts.write);
            (wire.permission, wire.version) = (counts.permission.into(), version);
            response.queues.push(wire);
        }
        Ok(response)
    }

    /// Returns the topic's new version and layout.
    async fn apply(&self, caller: &Caller, update: Update) -> Result<(u64, Layout), Error> {
        let Update { topic, broker_names, edit, accepts, mut options, create_only } = update;
        if edit.permission.is_some() {
            options.write_wiped.get_or_insert(false);
        }
        let groups = self.groups(caller).await?;
        let mut chosen = chosen(&groups, broker_names.as_deref().unwrap_or_default())?;
        let versions = self.versions(caller, &groups, &topic).await;
        let before = versions.newest()?;
        if create_only && before.is_some() {
            return Err(rejected(format!("topic {topic} exists")));
        }
        let mut names: Vec<_> = before
            .iter()
            .flat_map(|route| &route.placement)
            .map(|(name, _)| name.clone())
            .collect();
        if broker_names.is_none() && before.is_some() {
            chosen.retain(|name| names.contains(name));
        }
        names.extend(
            chosen.iter().filter(|name| !names.contains(name)).cloned().collect::<Vec<_>>(),
        );
        versions.require_reachable(&names)?;

        let mut layout = self.layout(caller, topic.clone(), before, &names).await?;
        layout.options = chosen.iter().map(|name| (name.clone(), options.clone())).collect();
        let new = versions.new_among(&names);
        for (_, options) in layout.options.iter_mut().filter(|(name, _)| new.contains(name)) {
            options.local_time_ms = options.local_time_ms.or(layout.local_time_ms);
        }
        let mut edited = layout.hosts.clone();
        edited.edit(&chosen, edit);
        if edited.0.values().all(|counts| counts.write == 0) {
            return Err(rejected(format!("{topic} would have no writable broker")));
        }
        if layout.lacks_level_for(&edited).is_some() || layout.lacks_local_time().is_some() {
            tokio::time::sleep(LEVEL_TIMEOUT).await;
            let later = self.layout(caller, topic.clone(), before, &names).await?;
            layout.below_level = later.below_level;
            layout.without_local_time = later.without_local_time;
        }
        if let Some(name) = layout.lacks_local_time() {
            let message = format!(
                "nothing was changed anywhere: a topic's own local time needs feature level {}; \
                 upgrade all replicas of {name}",
                TopicOptions::LOCAL_TIME_LEVEL
            );
            return Err(Error { fate: Fate::NotDone.into(), message });
        }
        if let Some(name) = layout.lacks_level_for(&edited) {
            let message = format!(
                "nothing was changed anywhere: fewer queues, a separate read count, a permission \
                 for one broker, and ordered or static topics need feature level {}; upgrade all replicas of {name}",
                queues::LEVEL
            );
            return Err(Error { fate: Fate::NotDone.into(), message });
        }
        layout.hosts = edited;
        layout.accepts = accepts.unwrap_or(layout.accepts);

        if groups.len() > 1 {
            self.copy_settings(caller, &groups, &new).await?;
        }
        let version = self.write(caller, before, &layout, &new, create_only).await?;
        if before.is_some() && !new.is_empty() {
            self.copy_retention(caller, &topic, &new).await?;
        }
        if groups.len() > 1 && !new.is_empty() {
            self.copy_attributes(caller, &topic, &new).await?;
            self.copy_group_options(caller, &new).await?;
        }
        Ok((version, layout))
    }

    /// The topic's current layout on those of `names` that host it.
    async fn layout(
        &self,
        caller: &Caller,
        topic: Topic,
        route: Option<&TopicRoute>,
        names: &[BrokerName],
    ) -> Result<Layout, Error> {
        let mut request = ListQueueConfigsRequest::default();
        request.topic = topic.to_string();
        let accepts = route.map_or(&[MessageType::Normal][..], |route| &route.accepts);
        let accepts = accepts.iter().map(|kind| i32::from(*kind)).collect();
        let mut layout = Layout {
            topic,
            accepts,
            hosts: Hosts::default(),
            below_level: Vec::new(),
            without_local_time: Vec::new(),
            local_time_ms: None,
            options: BTreeMap::new(),
        };
        for (name, response) in
            self.call_each::<QueueConfigs>(caller, names.to_vec(), request).await
        {
            let response = response?;
            response.error.map_or(Ok(()), Err)?;
            if response.feature_level < queues::LEVEL {
                layout.below_level.push(name.clone());
            }
            if response.feature_level < TopicOptions::LOCAL_TIME_LEVEL {
                layout.without_local_time.push(name.clone());
            }
            let options = response.queues.first().and_then(|it| it.options.as_ref());
            layout.local_time_ms = layout.local_time_ms.or(options.and_then(|it| it.local_time_ms));
            let placed = route.and_then(|route| {
                let (_, write) = route.placement.iter().find(|(host, _)| *host == name)?;
                Some(Counts::plain(*write, route.permission))
            });
            if let Some(placed) = placed {
                layout.hosts.0.insert(name, response.queues.first().map_or(placed, Counts::of));
            }
        }
        Ok(layout)
    }

    /// Writes the same route to every host under one version, and returns the version. The `new`
    /// hosts come first: as soon as one host has the placement, messages are sent to all of them.
    async fn write(
        &self,
        caller: &Caller,
        before: Option<&TopicRoute>,
        layout: &Layout,
        new: &[BrokerName],
        create_only: bool,
    ) -> Result<u64, Error> {
        let version = clock::wall_now().0.max(before.map_or(0, |before| before.version) + 1);
        let retry = if create_only { Retry::IfNotApplied } else { Retry::Idempotent };
        let placement = layout.hosts.placement();
        let hosts = layout.hosts.0.iter().zip(&placement);
        let (first, then): (Vec<_>, Vec<_>) = hosts.partition(|((name, _), _)| new.contains(name));
        for hosts in [first, then] {
            let calls = hosts.into_iter().map(|((group, counts), place)| {
                let route = PutTopicRequest {
                    config: Some(layout.config(place.queues)),
                    broker_names: Vec::new(),
                    create_only,
                    version,
                    placement: placement.clone(),
                };
                async move {
                    let error = if layout.below_level.contains(group) {
                        let put = self.call::<calls::PutTopic>(caller, group, retry, route);
                        put.await.map(|response| response.error)
                    } else {
                        let mut request = UpdateTopicRequest::default();
                        (request.topic, request.route) = (layout.topic.to_string(), Some(route));
                        (request.read_queues, request.write_queues) =
                            (Some(counts.read), Some(counts.write));
                        request.permission = Some(counts.permission.into());
                        request.options = layout.options.get(group).cloned();
                        let update = self.call::<calls::UpdateTopic>(caller, group, retry, request);
                        update.await.map(|response| response.error)
                    };
                    (group.clone(), error)
                }
            });
            Responses::of(join_all(calls).await, Option::take).error().map_or(Ok(()), Err)?;
        }
        Ok(version)
    }

    /// A topic has the same retention in every group that hosts it.
    async fn copy_retention(
        &self,
        caller: &Caller,
        topic: &Topic,
        to: &[BrokerName],
    ) -> Result<(), Error> {
        let request = DescribeTopicRequest { topic: topic.to_string() };
        let responses =
            self.call_all::<calls::DescribeTopic>(caller, request, |a| a.error.take()).await?;
        let infos = responses.succeeded.into_iter().filter_map(|response| response.topic);
        let Some(info) = merge::topics(infos).into_iter().next() else { return Ok(()) };
        if info.retention_version == 0 {
            return Ok(());
        }
        let retention = Retention {
            topic: topic.to_string(),
            ms: info.retention_ms,
            bytes: info.retention_bytes,
            version: info.retention_version,
        };
        let calls = to.iter().map(|group| {
            let change = Some(Change::PutRetention(retention.clone()));
            self.change_at(caller, group, ChangeRequest { change })
        });
        join_all(calls).await.into_iter().collect()
    }

    /// Removes a topic from one broker group, if it is closed and drained there or `force` is set.
    /// That group is changed first, since only it can check this. A repeated call resumes where the
    /// last one stopped.
    pub(super) async fn retire(&self, caller: &Caller, retire: RetireTopic) -> Result<(), Error> {
        let RetireTopic { topic, broker_name, force } = retire;
        let topic = parse(&topic)?;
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
                    let (topic, broker_name) = (topic.to_string(), group.to_string());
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
        let layout = self.layout(caller, topic, Some(before), &others).await?;
        self.write(caller, Some(before), &layout, &[], false).await.map(drop)
    }
}
