//! The admin RPCs for the broker group's traffic and clients.

use std::time::Duration;

use proto::admin::get_traffic_request::Kind;
use proto::admin::{
    ClientInfo, DescribeClientsRequest, DescribeClientsResponse, GetTrafficRequest,
    GetTrafficResponse, PullOffset, TrafficWindow,
};
use proto::v2::{self, ClientType, FilterType};
use proto::{ClientId, ConsumerGroup, Filter};

use super::node;
use crate::machine::{Count, Series, Span};
use crate::operations::Broker;
use crate::operations::clients::Client;
use crate::replica::Error;

/// The shortest time that a rate by hour or day is averaged over.
const SHORTEST_WINDOW: Duration = Duration::from_mins(1);

pub(super) fn traffic(
    broker: &Broker,
    request: &GetTrafficRequest,
) -> Result<GetTrafficResponse, Error> {
    let mut response = GetTrafficResponse::default();
    let group = request.group.parse();
    let topic = request.topic.parse();
    let series = match request.kind() {
        Kind::Runtime => {
            response.runtime = node::runtime(broker);
            return Ok(response);
        }
        Kind::AllSent => Series::Put,
        Kind::AllDelivered => Series::Got,
        Kind::Half => Series::Half,
        Kind::Delayed => Series::Delayed,
        Kind::Sent | Kind::SendRate => Series::Sent(topic?),
        Kind::Delivered => Series::Delivered(group?, topic?),
        Kind::SentBack => Series::SentBack(group?, topic?),
    };
    let (count, length) = broker.replica.metrics.rates().last_minute(&series);
    response.minute = Some(window(count, length));
    if request.kind() != Kind::SendRate {
        let traffic = broker.traffic.traffic(Some(&series));
        [response.hour, response.day] = [Span::TenMinutes, Span::Hour].map(|span| {
            let (count, length) = traffic.window(span, &series);
            Some(window(count, length.max(SHORTEST_WINDOW)))
        });
    }
    Ok(response)
}

fn window(count: Count, length: Duration) -> TrafficWindow {
    TrafficWindow {
        messages: count.messages,
        bytes: count.bytes,
        calls: count.calls,
        seconds: length.as_secs_f64(),
    }
}

pub(super) async fn clients(
    broker: &Broker,
    request: &DescribeClientsRequest,
) -> Result<DescribeClientsResponse, Error> {
    broker.clients.await_announcements().await?;
    let mut response = DescribeClientsResponse { is_supported: true, ..Default::default() };
    if request.group.is_empty() {
        let registry = broker.clients.registry();
        let producers = registry.connected().filter(|(_, client)| client.group.is_none());
        response.clients = describe_grpc(producers);
        drop(registry);

        response.clients.extend(classic_producers(broker));
        return Ok(response);
    }
    let group: ConsumerGroup = request.group.parse()?;
    response.clients = describe_grpc(broker.clients.registry().connected_members(&group));
    response.is_absent = broker.view().consumer_group(&group).is_none();
    let rates = broker.replica.metrics.rates().delivery_rates(&group).into_iter();
    response.deliveries_per_second = rates.map(|(topic, rate)| (topic.to_string(), rate)).collect();
    for (queue, offset) in broker.offsets.pull_offsets(&group) {
        let pull_offset =
            PullOffset { topic: queue.topic.to_string(), queue_id: queue.id.0, offset: offset.0 };
        response.pull_offsets.push(pull_offset);
    }
    Ok(response)
}

fn describe_grpc<'a>(clients: impl Iterator<Item = (&'a ClientId, &'a Client)>) -> Vec<ClientInfo> {
    let mut found = Vec::new();
    for (id, client) in clients {
        let mut info = ClientInfo {
            client_id: id.to_string(),
            address: client.address.clone(),
            client_type: client.kind.into(),
            language: client.language.clone(),
            last_seen_ms_ago: Some(proto::clock::millis(client.last_seen.elapsed())),
            ..Default::default()
        };
        for (topic, filter) in &client.topics {
            let is_sql = matches!(filter, Some(Filter::Sql(_)));
            let filter = v2::FilterExpression {
                r#type: if is_sql { FilterType::Sql } else { FilterType::Tag }.into(),
                expression: filter.as_ref().map(ToString::to_string).unwrap_or_default(),
            };
            info.topics.insert(topic.to_string(), filter);
        }
        found.push(info);
    }
    found
}

fn classic_producers(broker: &Broker) -> impl Iterator<Item = ClientInfo> {
    let producers = broker.clients.classic.find(|client| !client.producer_groups.is_empty());
    producers.into_iter().map(|(_, client)| {
        let mut info = ClientInfo {
            client_id: client.client_id.clone(),
            address: client.address.clone(),
            client_type: ClientType::Producer.into(),
            language: client.language.clone(),
            classic_version: Some(client.version),
            ..Default::default()
        };
        info.producer_groups.clone_from(&client.producer_groups);
        info
    })
}
