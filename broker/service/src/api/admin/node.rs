//! The admin RPCs for this node's statistics, build, settings and snapshots, and for in-flight deliveries.

use std::time::Instant;

use proto::admin::error::Fate;
use proto::admin::{
    self, BrokerStatsResponse, ConfigEntry, DescribeReplicasResponse, Error as WireError,
    GetConfigResponse, GroupFlow, GroupStatus, InFlight, ListInFlightRequest, ListInFlightResponse,
    MakeSnapshotRequest, MakeSnapshotResponse, NodeStatus, ReplicaComparison, ReplicaInfo,
    RuntimeEntry, TopicFlow,
};
use proto::build_info;
use proto::clock::millis;
use proto::{ConsumerGroup, Topic};

use super::local::{LocalAdmin, deadline};
use crate::machine::base::level;
use crate::machine::{InFlightAt, Series};
use crate::monitoring::rates::Flow;
use crate::operations::{Broker, catalog};
use crate::replica::Error;
use crate::settings::Entry;

pub(super) fn stats(broker: &Broker) -> BrokerStatsResponse {
    let status = broker.replica.status();
    let mut response = BrokerStatsResponse {
        broker_name: broker.name().to_string(),
        node_id: status.node_id.0,
        leads: status.role.is_leader(),
        runtime: runtime(broker),
        ..BrokerStatsResponse::default()
    };
    let mut flows = broker.replica.metrics.rates().flows();
    flows.values_mut().for_each(|flow| flow.messages_in_a_day = 0);
    for (series, messages) in broker.traffic.traffic(None).last_day() {
        flows.entry(series.clone()).or_default().messages_in_a_day = messages;
    }
    for (series, of) in flows {
        let flow = Some(flow(&of));
        if let Series::Sent(topic) = &series {
            response.topics.push(TopicFlow { topic: topic.to_string(), flow });
        } else if let Series::Delivered(group, topic) = &series {
            let group = group.to_string();
            let topic = topic.to_string();
            response.groups.push(GroupFlow { group, topic, flow });
        }
    }
    response
}

pub(super) fn runtime(broker: &Broker) -> Vec<RuntimeEntry> {
    let entries = broker.runtime().into_iter();
    entries.map(|(key, value)| RuntimeEntry { key: key.into(), value }).collect()
}

fn flow(flow: &Flow) -> admin::Flow {
    admin::Flow {
        messages_per_second: flow.messages_per_second,
        bytes_per_second: flow.bytes_per_second,
        messages_in_a_day: flow.messages_in_a_day,
        messages: flow.total.messages,
        bytes: flow.total.bytes,
    }
}

pub(super) fn config(broker: &Broker) -> GetConfigResponse {
    let entry = |Entry { key, value, origin, live, meaning }: Entry| ConfigEntry {
        key: key.into(),
        value,
        origin,
        live,
        meaning: meaning.into(),
    };
    GetConfigResponse {
        error: None,
        broker_name: broker.name().to_string(),
        node_id: broker.replica.group.status().node_id.0,
        entries: broker.replica.config_entries().into_iter().map(entry).collect(),
    }
}

/// This replica alone; the access point compares it with the others.
pub(super) fn describe(broker: &Broker) -> DescribeReplicasResponse {
    let mut build = build_info::current();
    build.feature_level = level::supported_level();
    let settings = broker.replica.shared_settings().into_iter();
    let mut replica = ReplicaInfo {
        node_id: broker.replica.group.status().node_id.0,
        build: Some(build),
        settings: settings.map(|(key, value)| (key.to_owned(), value)).collect(),
        reaches_tier: broker.view.tier.as_ref().is_some_and(|tier| tier.is_usable()),
        // A leader of 0.1.5 changes `namesrv` only if every replica says so.
        has_live_name_servers: true,
        probes: broker.replica.metrics.address_probes.get(),
        ..Default::default()
    };
    let down = broker.replica.group.health().borrow().down.clone();
    replica.probes.retain(|probe| down.iter().all(|node| node.0 != probe.node_id));

    let mut group =
        ReplicaComparison { broker_name: broker.name().to_string(), ..Default::default() };
    group.replicas.push(replica);
    let mut response = DescribeReplicasResponse::default();
    response.groups.push(group);
    response
}

pub(super) async fn make_snapshot(
    broker: &Broker,
    request: MakeSnapshotRequest,
) -> MakeSnapshotResponse {
    let refused = |fate: Fate, message: String| {
        let error = Some(WireError { fate: fate.into(), message, ..Default::default() });
        MakeSnapshotResponse { error, ..Default::default() }
    };
    let name = broker.name().as_str();
    let node = broker.replica.group.status().node_id.0;
    if (request.broker_name.as_str(), request.node_id) != (name, node) {
        let message = format!("this is node {node} of {name}");
        return refused(Fate::Rejected, message);
    }
    let started = Instant::now();
    match broker.replica.group.make_snapshot().await {
        Ok(last) => {
            let took_ms = millis(started.elapsed());
            MakeSnapshotResponse { error: None, last_index: last.0, took_ms }
        }
        Err(error) => {
            let source = std::error::Error::source(&error).map(ToString::to_string);
            let source = source.map(|source| format!(": {source}")).unwrap_or_default();
            refused(Fate::NotDone, format!("{error}{source}"))
        }
    }
}

impl LocalAdmin {
    /// The broker group as this node sees it, with the client addresses of this listener.
    pub(super) fn status(&self, listener: usize) -> GroupStatus {
        let status = self.broker.replica.status();
        let member = |member: &raft::Member| NodeStatus {
            node_id: member.node_id.0,
            raft_address: member.raft_addr.clone(),
            client_address: catalog::member(member).address_at(listener).to_owned(),
            voter: member.voter,
        };
        let health = self.broker.replica.group.health().borrow().clone();
        GroupStatus {
            down_node_ids: health.down.iter().map(|node| node.0).collect(),
            cluster: self.cluster.clone(),
            broker_name: self.broker.name().to_string(),
            group_id: status.group_id.map(|id| id.to_string()).unwrap_or_default(),
            term: status.term.0,
            leader_id: status.leader.filter(|_| !health.quorum_lost).map_or(0, |node| node.0),
            members: status.members.iter().map(member).collect(),
            flush: self.flush.to_owned(),
        }
    }

    pub(super) async fn in_flight(
        &self,
        request: ListInFlightRequest,
    ) -> Result<ListInFlightResponse, Error> {
        let ListInFlightRequest { group, topic, max } = request;
        let group: ConsumerGroup = group.parse()?;
        let topic = (!topic.is_empty()).then(|| topic.parse::<Topic>()).transpose()?;
        let found =
            self.broker().delivery.in_flight(&group, topic.as_ref(), max as usize, deadline());
        let (found, truncated) = found.await?;
        let name = self.broker().name();
        let held = |at: InFlightAt| InFlight {
            topic: at.topic.to_string(),
            broker_name: name.to_string(),
            queue_id: at.queue.0,
            offset: at.offset.0,
            client_id: at.client.to_string(),
            attempt: at.delivery.attempt,
            since_ms: at.delivery.since.0,
            due_ms: at.delivery.due.0,
            auto_renew: at.delivery.auto_renew,
            waits: at.delivery.attempt == 0,
        };
        let messages = found.into_iter().map(held).collect();
        Ok(ListInFlightResponse { error: None, messages, truncated })
    }
}
