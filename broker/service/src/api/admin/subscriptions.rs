//! `ListSubscriptions`: the topics that consumer groups read, with their connected members.

use std::collections::{BTreeMap, BTreeSet};

use proto::admin::{
    GroupSubscription, ListSubscriptionsRequest, ListSubscriptionsResponse, SubscriptionMember,
};
use proto::clock::{millis, wall_now};
use proto::v2::{FilterExpression, FilterType};
use proto::{ClientId, ConsumerGroup, Filter, Topic, remoting};

use super::connections::classic_subscriptions;
use super::local::deadline;
use crate::machine::State;
use crate::operations::Broker;
use crate::operations::clients::{Conflict, Subscriptions, broadcasts};
use crate::replica::Error;

/// A connected member of a consumer group.
struct Member {
    /// Without a filter, which depends on the topic.
    description: SubscriptionMember,
    topics: Subscriptions,
}

type Members = BTreeMap<ClientId, Member>;

pub(super) async fn list(
    broker: &Broker,
    request: ListSubscriptionsRequest,
) -> Result<ListSubscriptionsResponse, Error> {
    let topic = (!request.topic.is_empty()).then(|| request.topic.parse::<Topic>()).transpose()?;
    let group = (!request.group.is_empty()).then(|| request.group.parse()).transpose()?;

    // A new leader would otherwise report connected members as offline.
    broker.clients.await_announcements().await?;
    broker.replica.catch_up(deadline()).await?;

    let groups = match (group, &topic) {
        (Some(group), _) => BTreeSet::from([group]),
        (None, Some(topic)) => groups_of(broker, topic),
        (None, None) => {
            return Err(Error::BadSetting { field: "topic", why: "is required without a group" });
        }
    };

    let mut response = ListSubscriptionsResponse::default();
    for group in &groups {
        let mut members = grpc_members(broker, group);
        members.extend(classic_members(broker, group));

        let mut topics = broker.view().read(|state| stored_topics(state, group));
        topics.extend(members.values().flat_map(|member| member.topics.keys()).cloned());
        topics.retain(|name| topic.as_ref().is_none_or(|only| only == name));
        response.subscriptions.extend(describe(broker, group, &topics, &members));
    }
    Ok(response)
}

/// The consumer groups that have read a topic, are bound to it, or have a member that subscribes to it.
fn groups_of(broker: &Broker, topic: &Topic) -> BTreeSet<ConsumerGroup> {
    let mut groups = broker.view().read(|state| state.groups_reading(topic));
    groups.extend(broker.clients.registry().groups_of(topic));

    let classic = broker.clients.classic.groups_of(topic.as_str());
    groups.extend(classic.iter().filter_map(|group| group.parse().ok()));
    groups
}

/// The topics that a consumer group has read, or is bound to.
fn stored_topics(state: &State, group: &ConsumerGroup) -> BTreeSet<Topic> {
    if state.catalog.is_deleted_group(group) {
        return BTreeSet::new();
    }

    let mut topics = state.topics_read_by(group);
    topics.retain(|topic| remoting::retrying_group(topic).is_none());
    topics
}

fn grpc_members(broker: &Broker, group: &ConsumerGroup) -> Members {
    let now = wall_now();

    let mut members = Members::new();
    for (id, client) in broker.clients.registry().connected_members(group) {
        let mut description =
            SubscriptionMember { client_id: id.to_string(), ..Default::default() };
        description.address.clone_from(&client.address);
        description.language.clone_from(&client.language);
        description.version.clone_from(&client.version);
        description.last_seen_ms = Some(now.0.saturating_sub(millis(client.last_seen.elapsed())));

        members.insert(id.clone(), Member { description, topics: client.topics.clone() });
    }
    members
}

/// Leaves out pull consumers that choose their queues and name no topic.
fn classic_members(broker: &Broker, group: &ConsumerGroup) -> Members {
    let mut members = Members::new();
    for member in broker.clients.classic.members(group.as_str()) {
        let client = &member.client;
        let Ok(id) = client.client_id.parse::<ClientId>() else { continue };
        let topics = classic_subscriptions(member.consumer());
        if topics.is_empty() {
            continue;
        }

        let mut description =
            SubscriptionMember { client_id: id.to_string(), ..Default::default() };
        description.address.clone_from(&client.address);
        description.language.clone_from(&client.language);
        description.version = format!("remoting {}", client.version);
        description.is_broadcasting = broadcasts(member.consumer());
        members.insert(id, Member { description, topics });
    }
    members
}

/// The subscriptions of one consumer group to these topics.
fn describe(
    broker: &Broker,
    group: &ConsumerGroup,
    topics: &BTreeSet<Topic>,
    members: &Members,
) -> Vec<GroupSubscription> {
    let parent = broker.view().read(|state| state.bound_topic(group).cloned());
    let filters: BTreeMap<_, _> = members.iter().map(|(id, member)| (id, &member.topics)).collect();
    let mut conflicts = BTreeSet::new();
    for conflict in Conflict::among(group, &filters) {
        conflicts.insert(conflict.topic);
    }

    let describe_topic = |topic: &Topic| {
        let subscriber = |member: &Member| {
            let filter = member.topics.get(topic)?;
            let mut description = member.description.clone();
            description.filter = filter.as_ref().map(expression);
            Some(description)
        };
        GroupSubscription {
            group: group.to_string(),
            topic: topic.to_string(),
            members: members.values().filter_map(subscriber).collect(),
            has_conflict: conflicts.contains(topic),
            is_lite: parent.as_ref() == Some(topic),
        }
    };
    topics.iter().map(describe_topic).collect()
}

fn expression(filter: &Filter) -> FilterExpression {
    let kind = match filter {
        Filter::Tags(_) => FilterType::Tag,
        Filter::Sql(_) => FilterType::Sql,
    };
    FilterExpression { r#type: kind.into(), expression: filter.to_string() }
}
