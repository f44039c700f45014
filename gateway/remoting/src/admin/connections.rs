//! Connected producers and consumers.

use std::{collections::BTreeMap, time::Duration};

use gateway_core::status::remoting::Rejection;
use proto::{
    BrokerName, ConsumerGroup,
    acl::Actions,
    admin::{ClientInfo, DescribeClientsRequest, DescribeClientsResponse},
    classic::{self, Client, Consumer, Relay, Subscription, request::Operation},
    clock::{millis, wall_now},
    remoting::{self, Frame},
    users::Permission,
    v2::{ClientType, FilterType},
};
use serde_json::{Value, json};

use super::admin;
use crate::call::{Call, Outcome, json};

/// The version ordinal of RocketMQ 5.5.0, whose protocol this is. As there, gRPC clients are listed
/// with it.
pub(super) const VERSION: i32 = 513;
/// A client may dump all its threads for its response.
const RUNNING_INFO_TIMEOUT: Duration = Duration::from_secs(10);

/// The members of a consumer group, of both protocols.
async fn members(call: &mut Call, group: &ConsumerGroup) -> Result<Vec<Client>, Rejection> {
    call.authorize("GetConsumerConnections", [Permission::group(group.as_str(), Actions::GET)])?;
    let broker = call.any_broker_group().await?;
    let mut members = call.at(&broker, Operation::Consumers(group.to_string())).await?.clients;
    let grpc = describe_clients(call, &broker, group.as_str()).await?.clients;
    members.extend(grpc.into_iter().map(as_classic));
    Ok(members)
}

/// The newest subscription of these members to each topic.
fn subscriptions(members: &[Client]) -> BTreeMap<&str, Value> {
    let consumers = members.iter().flat_map(|client| &client.consumers);
    let mut all: Vec<_> = consumers.flat_map(|consumer| &consumer.subscriptions).collect();
    all.sort_by_key(|to| to.version);
    all.into_iter().map(|to| (remoting::topic_name(&to.topic), subscription_data(to))).collect()
}

fn subscription_data(subscription: &Subscription) -> Value {
    let filter = subscription.filter.clone().unwrap_or_default();
    let is_sql = filter.r#type() == FilterType::Sql;
    let tags = filter.expression.split("||").map(str::trim);
    let tags: Vec<_> = tags.filter(|tag| !is_sql && !["*", ""].contains(tag)).collect();
    json!({
        "topic": remoting::topic_name(&subscription.topic),
        "subString": filter.expression,
        "tagsSet": tags,
        "codeSet": tags.iter().copied().map(java_hash).collect::<Vec<_>>(),
        "subVersion": subscription.version,
        "expressionType": if is_sql { "SQL92" } else { "TAG" },
        "classFilterMode": false,
    })
}

/// A consumer group's subscription to one topic, if a member has one.
pub(crate) async fn subscription(call: &mut Call) -> Outcome {
    let group: ConsumerGroup = call.required("group")?;
    let members = members(call, &group).await?;
    let mut body = json!({ "group": group.as_str(), "topic": call.text("topic") });
    if let Some(data) = subscriptions(&members).remove(call.text("topic")) {
        body["subscriptionData"] = data;
    }
    Ok(json(&body))
}

pub(crate) async fn consumer_connections(call: &mut Call) -> Outcome {
    let group: ConsumerGroup = call.required("consumerGroup")?;
    let members = members(call, &group).await?;
    let offline = || Rejection::consumer_offline(format!("the consumer group[{group}] not online"));
    let first = members.iter().flat_map(|client| &client.consumers).next().ok_or_else(offline)?;
    Ok(json(&json!({
        "connectionSet": connections(&members),
        "subscriptionTable": subscriptions(&members),
        "consumeType": first.consume_type,
        "messageModel": first.message_model.to_uppercase(),
        "consumeFromWhere": first.consume_from_where,
    })))
}

pub(crate) async fn producer_connections(call: &mut Call) -> Outcome {
    call.authorize("GetProducerConnections", [Permission::cluster(Actions::GET)])?;
    let group: String = call.required("producerGroup")?;
    let broker = call.any_broker_group().await?;
    let mut found = call.at(&broker, Operation::Producers(group.clone())).await?.clients;
    let all = describe_clients(call, &broker, "").await?.clients;
    found.extend(
        all.into_iter().filter(|client| client.topics.contains_key(&group)).map(as_classic),
    );
    if found.is_empty() {
        return Err(Rejection::failed(format!("the producer group[{group}] not exist")));
    }
    Ok(json(&json!({ "connectionSet": connections(&found) })))
}

pub(crate) async fn all_producers(call: &mut Call) -> Outcome {
    let found = describe_clients(call, &call.any_broker_group().await?, "").await?;

    let heartbeats = call.server.clients.heartbeats();
    let mut groups = BTreeMap::<String, BTreeMap<_, _>>::new();
    for info in found.clients {
        // Another access point reports a classic client only while its heartbeats arrive.
        let heartbeat = heartbeats.get(&info.client_id).map(|at| millis(at.elapsed()));
        let age = info.last_seen_ms_ago.or(heartbeat).unwrap_or(0);
        let client = as_classic(info);
        let producer = json!({
            "clientId": client.client_id,
            "remoteIP": format!("/{}", client.address),
            "language": client.language,
            "version": client.version,
            "lastUpdateTimestamp": wall_now().0.saturating_sub(age),
        });
        for group in client.producer_groups {
            groups.entry(group).or_default().insert(client.client_id.clone(), producer.clone());
        }
    }
    let lists = groups.iter().map(|(group, by_id)| (group, Vec::from_iter(by_id.values())));
    Ok(json(&json!({ "data": lists.collect::<BTreeMap<_, _>>() })))
}

/// For an empty `group`, the producers.
pub(super) async fn describe_clients(
    call: &mut Call,
    broker: &BrokerName,
    group: &str,
) -> Result<DescribeClientsResponse, Rejection> {
    let request =
        DescribeClientsRequest { broker_name: broker.to_string(), group: group.to_owned() };
    Ok(admin!(call, admin.describe_clients, request))
}

/// As RocketMQ's proxy registers a gRPC client: a producer is in a group named after each topic.
fn as_classic(info: ClientInfo) -> Client {
    let kind = info.client_type();
    let version = info.classic_version.unwrap_or(VERSION);
    let language = match info.language.as_str() {
        name if info.classic_version.is_some() => name,
        name @ ("JAVA" | "CPP" | "RUST" | "PYTHON" | "PHP" | "NODE_JS" | "RUBY") => name,
        "GOLANG" => "GO",
        "DOT_NET" => "DOTNET",
        _ => "OTHER",
    };
    let mut client = Client {
        language: language.to_owned(),
        version,
        client_id: info.client_id,
        address: info.address,
        producer_groups: info.producer_groups,
        ..Client::default()
    };
    if kind == ClientType::Producer {
        client.producer_groups.extend(info.topics.into_keys());
        return client;
    }
    let is_pushed = matches!(kind, ClientType::PushConsumer | ClientType::LitePushConsumer);
    let subscription = |(topic, filter)| Subscription { topic, filter: Some(filter), version: 0 };
    client.consumers.push(Consumer {
        consume_type: if is_pushed { "CONSUME_PASSIVELY" } else { "CONSUME_ACTIVELY" }.to_owned(),
        message_model: "CLUSTERING".to_owned(),
        consume_from_where: "CONSUME_FROM_LAST_OFFSET".to_owned(),
        subscriptions: info.topics.into_iter().map(subscription).collect(),
        ..Consumer::default()
    });
    client
}

/// `String.hashCode`.
fn java_hash(text: &str) -> i32 {
    text.encode_utf16().fold(0, |hash: i32, unit| hash.wrapping_mul(31).wrapping_add(unit.into()))
}

/// One entry per client, although it may be connected to several nodes.
fn connections(clients: &[Client]) -> Vec<Value> {
    let by_id: BTreeMap<_, _> = clients.iter().map(|client| (&client.client_id, client)).collect();
    let connection = |client: &Client| {
        json!({
            "clientId": client.client_id,
            "clientAddr": client.address,
            "language": client.language,
            "version": client.version,
        })
    };
    by_id.into_values().map(connection).collect()
}

/// Relays the request to a member of the group, and returns its response.
pub(crate) async fn running_info(call: &mut Call) -> Outcome {
    let group: ConsumerGroup = call.required("consumerGroup")?;
    let client_id: String = call.required("clientId")?;
    call.set_timeout(RUNNING_INFO_TIMEOUT);
    let grpc = describe_clients(call, &call.any_broker_group().await?, group.as_str()).await?;
    let grpc_member = grpc.clients.into_iter().find(|member| member.client_id == client_id);
    call.authorize("GetConsumerRunningInfo", [Permission::group(group.as_str(), Actions::GET)])?;
    if let Some(member) = grpc_member {
        return grpc_running_info(call, as_classic(member));
    }

    let names = ["consumerGroup", "clientId", "jstackEnable"].into_iter();
    let fields = names
        .filter_map(|name| Some((name.to_owned(), call.frame.field(name)?.to_owned())))
        .collect();
    let request = classic::Frame { code: call.frame.code, fields, ..Default::default() };
    relay_to_member(call, &call.any_broker_group().await?, &group, client_id, request).await
}

/// A gRPC client reports nothing, so this has only what it has registered.
fn grpc_running_info(call: &Call, client: Client) -> Outcome {
    if call.text("jstackEnable").eq_ignore_ascii_case("true") {
        let id = &client.client_id;
        return Err(Rejection::failed(format!(
            "consumer {id} is a gRPC client, which reports no threads"
        )));
    }

    let consume_type = client.consumers.first().map(|consumer| consumer.consume_type.clone());
    let subscriptions: Vec<_> = subscriptions(&[client]).into_values().collect();
    Ok(json(&json!({
        "properties": {
            "PROP_CONSUME_TYPE": consume_type,
            // Apache's tools fail without it, and compare subscriptions only if it is long ago.
            "PROP_CONSUMER_START_TIMESTAMP": "0",
        },
        "subscriptionSet": subscriptions,
    })))
}

/// Relays a request to a member of a consumer group, and returns its response.
pub(super) async fn relay_to_member(
    call: &Call,
    broker: &BrokerName,
    group: &ConsumerGroup,
    client_id: String,
    request: classic::Frame,
) -> Outcome {
    let request = Some(request);
    let relay = Relay { client_id: client_id.clone(), group: group.to_string(), request };
    let response = call.at(broker, Operation::Relay(relay)).await?.frame;
    let offline = || Rejection::failed(format!("The Consumer <{group}> <{client_id}> not online"));
    let classic::Frame { code, remark, body, .. } = response.ok_or_else(offline)?;
    Ok(Frame { remark, body, ..Frame::new(code) })
}
