//! Looks up the subscriptions of individual classic consumers.

use std::collections::{HashMap, HashSet};

use proto::classic::{Client, Subscription};
use proto::v2::FilterExpression;
use proto::{ClientId, ConsumerGroup, Topic};

use super::classic_groups::Member;
use super::classic_registry::{ClassicClients, broadcasts, process};

impl ClassicClients {
    /// A member's newest subscription to a topic, on any of its connections.
    pub(crate) fn subscription_of(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        client: Option<&ClientId>,
    ) -> Option<Subscription> {
        let connections = self.connections_of(group, client);
        let reported = connections.iter().filter_map(|member| member.subscription(topic.as_str()));
        reported.max_by_key(|subscription| subscription.version).cloned()
    }

    pub(crate) fn is_broadcasting(&self, group: &ConsumerGroup, client: Option<&ClientId>) -> bool {
        self.connections_of(group, client).iter().any(|member| broadcasts(member.consumer()))
    }

    /// Whether a member's heartbeat is that of a push consumer.
    pub(crate) fn is_passive(&self, group: &ConsumerGroup, client: Option<&ClientId>) -> bool {
        let connections = self.connections_of(group, client);
        connections.iter().any(|member| member.consumer().consume_type == "CONSUME_PASSIVELY")
    }

    /// Whether none of the members that subscribe to a topic is a push consumer, or broadcasts.
    pub(crate) fn has_only_pull_consumers(&self, group: &str, topic: &str) -> bool {
        let members = self.members(group);
        let mut subscribers = members.iter().filter(|member| member.subscription(topic).is_some());
        subscribers.all(|member| {
            member.consumer().consume_type == "CONSUME_ACTIVELY" && !broadcasts(member.consumer())
        })
    }

    /// Whether a member's heartbeat has a subscription to a topic; `None` without a heartbeat.
    pub(crate) fn is_subscribed(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        client: Option<&ClientId>,
    ) -> Option<bool> {
        let connections = self.connections_of(group, client);
        connections.iter().map(|member| member.subscription(topic.as_str()).is_some()).max()
    }

    /// The members that share the consumer group's offsets, by their newest filter.
    pub(crate) fn filters_of(
        &self,
        group: &str,
        topic: &str,
    ) -> HashMap<FilterExpression, HashSet<String>> {
        let members = self.members(group);
        let mut newest = HashMap::<&str, &Subscription>::new();
        for member in members.iter().filter(|member| !broadcasts(member.consumer())) {
            let Some(subscription) = member.subscription(topic) else { continue };
            let known = newest.entry(process(&member.client)).or_insert(subscription);
            if subscription.version > known.version {
                *known = subscription;
            }
        }

        let mut by_filter = HashMap::<_, HashSet<_>>::new();
        for (member, subscription) in newest {
            let filter = subscription.filter.clone().unwrap_or_default();
            by_filter.entry(filter).or_default().insert(member.to_owned());
        }
        by_filter
    }

    /// The broadcasting members of all consumer groups that subscribe to a topic.
    pub(crate) fn broadcasters(&self, topic: &Topic) -> Vec<Member> {
        let groups = self.groups_of(topic.as_str());
        let mut members = Vec::from_iter(groups.iter().flat_map(|group| self.members(group)));
        members.retain(|member| {
            broadcasts(member.consumer()) && member.subscription(topic.as_str()).is_some()
        });
        members
    }

    /// A member as its heartbeat describes it.
    pub(crate) fn client_of(
        &self,
        group: &ConsumerGroup,
        client: Option<&ClientId>,
    ) -> Option<Client> {
        self.connections_of(group, client).first().map(|member| Client::clone(&member.client))
    }

    fn connections_of(&self, group: &ConsumerGroup, client: Option<&ClientId>) -> Vec<Member> {
        let mut members = self.members(group.as_str());
        members.retain(|member| Some(process(&member.client)) == client.map(ClientId::as_str));
        members
    }
}
