//! `ListConnections`: the clients of both protocols, and conflicts among their subscriptions.

use std::{collections::BTreeMap, time::Instant};

use proto::admin::{Connection, ListConnectionsResponse};
use proto::v2::ClientType;
use proto::{ClientId, ConsumerGroup, Filter, Topic, classic, remoting};

use crate::monitoring::classic_clients::INNER_PRODUCER;
use crate::operations::Broker;
use crate::operations::clients::{Client, Conflict, Subscriptions};

pub(super) fn list(broker: &Broker) -> ListConnectionsResponse {
    let mut connections = classic_connections(broker);
    let classic = classic_members(broker);
    let clients = broker.clients.registry();
    let now = Instant::now();
    connections.extend(clients.connected().map(|(id, client)| connection(broker, id, client, now)));
    connections.sort_by(|a, b| a.client_id.cmp(&b.client_id));
    let grpc = clients
        .connected()
        .filter_map(|(id, client)| Some((client.group.as_ref()?, id, &client.topics)));
    let mut groups = BTreeMap::<_, BTreeMap<_, _>>::new();
    for (group, id, topics) in
        grpc.chain(classic.iter().map(|member| (&member.0, &member.1, &member.2)))
    {
        groups.entry(group).or_default().insert(id, topics);
    }
    let conflicts = groups.iter().flat_map(|(group, members)| Conflict::among(group, members));
    let conflicts = conflicts.map(|conflict| conflict.to_string()).collect();
    ListConnectionsResponse { error: None, connections, conflicts }
}

/// Without retry topics, and without pull consumers that choose their queues and name no topic.
fn classic_members(broker: &Broker) -> Vec<(ConsumerGroup, ClientId, Subscriptions)> {
    let mut members = Vec::new();
    for (_, client) in broker.clients.classic.find(|client| !client.consumers.is_empty()) {
        members.extend(client.consumers.iter().filter_map(|consumer| {
            let topics = classic_subscriptions(consumer);
            let group = consumer.group.parse().ok()?;
            let id = client.client_id.parse().ok()?;
            (!topics.is_empty()).then_some((group, id, topics))
        }));
    }
    members
}

/// The subscriptions of a classic member, without its retry topic.
pub(super) fn classic_subscriptions(consumer: &classic::Consumer) -> Subscriptions {
    let parse = |subscription: &classic::Subscription| {
        let topic: Topic = subscription.topic.parse().ok()?;
        let filter = Filter::from_expression(subscription.filter.as_ref()).ok();
        remoting::retrying_group(&topic).is_none().then_some((topic, filter))
    };
    consumer.subscriptions.iter().filter_map(parse).collect()
}

fn connection(broker: &Broker, id: &ClientId, client: &Client, now: Instant) -> Connection {
    let topics = client.topics.iter().map(|(topic, filter)| {
        (topic.to_string(), filter.as_ref().map(ToString::to_string).unwrap_or_default())
    });
    let idle = now.saturating_duration_since(client.last_seen);
    Connection {
        client_id: id.to_string(),
        client_type: client.kind.into(),
        language: client.language.clone(),
        version: client.version.clone(),
        address: client.address.clone(),
        group: client.group.as_ref().map(ToString::to_string).unwrap_or_default(),
        topics: topics.collect(),
        last_seen_ms_ago: proto::clock::millis(idle),
        user: broker.quotas.user_of(id.as_str()).unwrap_or_default().to_owned(),
    }
}

/// Classic clients as `ListConnections` shows them: once for each group that they belong to.
fn classic_connections(broker: &Broker) -> Vec<Connection> {
    let mut all = Vec::new();
    for (_, client) in broker.clients.classic.find(|_| true) {
        let member = |kind: ClientType, group: &str| Connection {
            client_id: client.client_id.clone(),
            client_type: kind.into(),
            language: client.language.clone(),
            version: format!("remoting {}", client.version),
            address: client.address.clone(),
            group: group.to_owned(),
            user: broker.quotas.user_of(&client.reply_address).unwrap_or_default().to_owned(),
            ..Connection::default()
        };
        let groups = client.producer_groups.iter().filter(|group| *group != INNER_PRODUCER);
        all.extend(groups.map(|group| member(ClientType::Producer, group)));
        for consumer in &client.consumers {
            let pushed = consumer.consume_type == "CONSUME_PASSIVELY";
            let kind = if pushed { ClientType::PushConsumer } else { ClientType::PullConsumer };
            let topics = consumer
                .subscriptions
                .iter()
                .map(|to| (to.topic.clone(), to.filter.clone().unwrap_or_default().expression));
            all.push(Connection { topics: topics.collect(), ..member(kind, &consumer.group) });
        }
    }
    let key = |connection: &Connection| {
        (connection.client_id.clone(), connection.client_type, connection.group.clone())
    };
    all.sort_by_key(key);
    all.dedup_by_key(|connection| key(connection));
    all
}
