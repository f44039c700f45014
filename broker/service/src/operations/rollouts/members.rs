//! The filters of each subscription's members, in both protocols. Only the leader learns any.
//!
//! Joins are noted as they happen. Departures are looked up in the registries of clients, when a
//! subscription has several filters.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use proto::ErrorChain;
use proto::{ClientId, ConsumerGroup, Filter, classic, v2::ClientType};

use super::RolloutOps;
use super::roster::Present;
use crate::operations::clients::{Client, broadcasts};
use crate::replica::SubscriptionKey;

/// A client that has not announced a subscription has it for this long after a call began. This
/// outlasts any long poll.
const CALL_TIMEOUT: Duration = Duration::from_secs(35);
/// A client counts for this long after it has sent its settings, even if it crashes at once. That
/// leaves time to record its filter.
const JOIN_TIME: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct MemberFilters(Mutex<Table>);

#[derive(Debug, Default)]
struct Table {
    /// The versions of each subscription, oldest first.
    versions: HashMap<SubscriptionKey, Vec<Version>>,
    /// The subscriptions that have several.
    disagreeing: HashSet<SubscriptionKey>,
}

/// A filter, and the members that have it.
#[derive(Debug, Clone)]
struct Version {
    filter: Filter,
    /// When a classic heartbeat with this filter was last announced.
    heartbeat: Option<Instant>,
    clients: HashMap<ClientId, Sighting>,
}

#[derive(Debug, Clone, Copy)]
struct Sighting {
    at: Instant,
    /// The filter of a call outranks that of the settings, which some clients update late.
    is_call: bool,
}

impl MemberFilters {
    fn lock(&self) -> MutexGuard<'_, Table> {
        self.0.lock()
    }

    pub(super) fn disagree(&self, key: &SubscriptionKey) -> bool {
        self.lock().disagreeing.contains(key)
    }

    pub(super) fn disagreeing(&self) -> HashSet<SubscriptionKey> {
        self.lock().disagreeing.clone()
    }

    /// The noted filters, oldest first. The members of some may have left.
    pub(super) fn filters(&self, key: &SubscriptionKey) -> Vec<Filter> {
        let table = self.lock();
        let versions = table.versions.get(key).into_iter().flatten();
        versions.map(|version| version.filter.clone()).collect()
    }

    fn update(&self, key: &SubscriptionKey, change: impl FnOnce(&mut Vec<Version>)) {
        let mut table = self.lock();
        let versions = table.versions.entry(key.clone()).or_default();
        change(versions);
        versions.retain(|version| version.heartbeat.is_some() || !version.clients.is_empty());

        let count = versions.len();
        if count == 0 {
            table.versions.remove(key);
        }
        if count > 1 {
            table.disagreeing.insert(key.clone());
        } else if !table.disagreeing.is_empty() {
            table.disagreeing.remove(key);
        }
    }

    fn note_client(
        &self,
        key: &SubscriptionKey,
        client: &ClientId,
        filter: &Filter,
        is_call: bool,
    ) {
        self.update(key, |versions| {
            let mut earlier = versions.iter().filter_map(|version| version.clients.get(client));
            if !is_call && earlier.any(|sighting| sighting.is_call) {
                return;
            }

            for version in versions.iter_mut().filter(|version| version.filter != *filter) {
                version.clients.remove(client);
            }
            let sighting = Sighting { at: Instant::now(), is_call };
            find_or_add(versions, filter).clients.insert(client.clone(), sighting);
        });
    }
}

fn find_or_add<'a>(versions: &'a mut Vec<Version>, filter: &Filter) -> &'a mut Version {
    let known = versions.iter().position(|version| version.filter == *filter);
    let index = known.unwrap_or_else(|| {
        versions.push(Version { filter: filter.clone(), heartbeat: None, clients: HashMap::new() });
        versions.len() - 1
    });
    &mut versions[index]
}

impl RolloutOps {
    /// Notes the filter of a receive call or a pop.
    pub(crate) fn note_call(&self, key: &SubscriptionKey, client: &ClientId, filter: &Filter) {
        self.members.note_client(key, client, filter, true);
    }

    /// Notes the filters in a gRPC client's settings.
    pub(crate) fn note_settings(&self, id: &ClientId, client: &Client) {
        let Some(group) = &client.group else { return };
        for (topic, filter) in &client.topics {
            let Some(filter) = filter else { continue };
            let key = SubscriptionKey { group: group.clone(), topic: topic.clone() };
            self.members.note_client(&key, id, filter, false);
        }
    }

    /// Registers classic clients, as `ClientOps::announce_classic` does, and records their filters.
    /// Their heartbeats wait for this, so no message is skipped once a consumer has started.
    pub(crate) async fn announce_classic(
        &self,
        announce: classic::Announce,
        deadline: Instant,
    ) -> Option<Vec<u64>> {
        let announced = self.announced_filters(&announce);
        let refused = self.clients.announce_classic(announce)?;

        let heartbeat = Some(Instant::now());
        for (key, filter) in &announced {
            self.members
                .update(key, |versions| find_or_add(versions, filter).heartbeat = heartbeat);
        }
        for (key, _) in &announced {
            if let Err(error) = self.filters(key, deadline).await {
                tracing::debug!(?key, error = %ErrorChain(&error), "failed to record a filter; the next pull retries");
            }
        }
        Some(refused)
    }

    fn announced_filters(&self, announce: &classic::Announce) -> Vec<(SubscriptionKey, Filter)> {
        let mut announced = Vec::new();
        let consumers = announce.clients.iter().flat_map(|client| &client.consumers);
        for consumer in consumers.filter(|consumer| !broadcasts(consumer)) {
            for subscription in &consumer.subscriptions {
                if let Ok(group) = consumer.group.parse()
                    && let Ok(topic) = subscription.topic.parse()
                    && let Ok(filter) = self.clients.filters.filter(subscription.filter.as_ref())
                {
                    announced.push((SubscriptionKey { group, topic }, filter));
                }
            }
        }
        announced
    }

    /// Forgets the members that have left, and returns the filters of the others, oldest first.
    pub(crate) fn present_filters(&self, key: &SubscriptionKey) -> Vec<Filter> {
        self.present_members(key).into_iter().map(|present| present.filter).collect()
    }

    /// The same, each with its members.
    pub(super) fn present_members(&self, key: &SubscriptionKey) -> Vec<Present> {
        // A member that is noted after this moment stays, whatever the registries have said.
        let began = Instant::now();
        let noted = self.members.lock().versions.get(key).cloned().unwrap_or_default();
        let classic = self.classic_members(key);

        let sightings = noted.iter().flat_map(|version| &version.clients);
        let departed: HashSet<&ClientId> = (sightings.clone())
            .filter(|(client, sighting)| !self.is_member(key, client, **sighting))
            .map(|(client, _)| client)
            .collect();
        // These stay noted, since a client that reconnects may not report its filter again.
        let disconnected: HashSet<&ClientId> = sightings
            .filter(|(client, sighting)| self.is_disconnected(key, client, **sighting))
            .map(|(client, _)| client)
            .collect();

        let mut present = Vec::new();
        self.members.update(key, |versions| {
            for Version { filter, heartbeat, clients } in versions.iter_mut() {
                let reporting = classic.iter().filter(|reported| reported.filter == *filter);
                let mut members: HashSet<String> =
                    reporting.flat_map(|reported| reported.members.clone()).collect();

                heartbeat.take_if(|at| *at < began);
                if !members.is_empty() {
                    heartbeat.get_or_insert(began);
                }
                clients.retain(|client, seen| seen.at >= began || !departed.contains(client));

                let connected = clients.keys().filter(|client| !disconnected.contains(client));
                members.extend(connected.map(ToString::to_string));
                if heartbeat.is_some() || !members.is_empty() {
                    present.push(Present { filter: filter.clone(), members });
                }
            }

            // If a filter whose members were killed is deployed again, it is newer than these.
            versions.sort_by_key(|version| present.iter().all(|to| to.filter != version.filter));
        });
        present
    }

    /// Different expressions can have the same filter, which is then listed for each.
    fn classic_members(&self, key: &SubscriptionKey) -> Vec<Present> {
        let reported = self.clients.classic.filters_of(key.group.as_str(), key.topic.as_str());
        let parse = |(expression, members)| {
            let filter = self.clients.filters.filter(Some(&expression)).ok()?;
            Some(Present { filter, members })
        };
        reported.into_iter().filter_map(parse).collect()
    }

    fn is_member(&self, key: &SubscriptionKey, id: &ClientId, sighting: Sighting) -> bool {
        let registry = self.clients.registry();
        let is_subscribed = registry.get(id.as_str()).is_some_and(|client| {
            client.group.as_ref() == Some(&key.group) && client.topics.contains_key(&key.topic)
        });
        let is_calling = sighting.is_call && sighting.at.elapsed() < CALL_TIMEOUT;

        registry.is_alive(id, Instant::now()) && (is_subscribed || is_calling)
    }

    /// Whether a client has shown no sign of life since its stream broke, as after a kill.
    fn is_disconnected(&self, key: &SubscriptionKey, id: &ClientId, sighting: Sighting) -> bool {
        let registry = self.clients.registry();
        if !registry.is_disconnected(id) {
            return false;
        }

        // Access points also announce their dead clients to a new leader.
        let was_active = registry.last_seen(id).is_some_and(|seen| seen.elapsed() < JOIN_TIME);
        let is_joining = !sighting.is_call && sighting.at.elapsed() < JOIN_TIME && was_active;
        drop(registry);

        let subscriber = (id.clone(), key.group.clone(), key.topic.clone());
        !is_joining && !self.clients.current_filters.has_call(&subscriber)
    }

    pub(super) fn has_pull_consumer(&self, group: &ConsumerGroup) -> bool {
        let classic = self.clients.classic.members(group.as_str());
        let registry = self.clients.registry();

        classic.iter().any(|member| member.consumer().consume_type == "CONSUME_ACTIVELY")
            || registry.members(group).any(|(_, client)| client.kind == ClientType::PullConsumer)
    }

    /// Whether a member of the consumer group has reported that it does not read the topic.
    pub(super) fn has_member_without_topic(&self, key: &SubscriptionKey) -> bool {
        let SubscriptionKey { group, topic } = key;
        let classic = self.clients.classic.members(group.as_str());
        let registry = self.clients.registry();

        // A client that names no topic at all may read any.
        let is_classic_without = classic.iter().any(|member| {
            !member.consumer().subscriptions.is_empty()
                && member.subscription(topic.as_str()).is_none()
        });
        let is_grpc_without = registry
            .members(group)
            .any(|(_, client)| !client.topics.is_empty() && !client.topics.contains_key(topic));
        is_classic_without || is_grpc_without
    }

    /// Forgets the members that have left, in all subscriptions.
    pub(crate) fn prune_members(&self) {
        let keys: Vec<SubscriptionKey> = self.members.lock().versions.keys().cloned().collect();
        for key in keys {
            self.present_filters(&key);
        }
    }
}
