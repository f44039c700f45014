//! clusterList, transferLeader.

use anyhow::Result;
use clap::Args;
use proto::{
    BrokerName,
    admin::{GroupStatus, NodeStatus, TransferLeaderRequest},
};
use serde::Serialize;

use super::{
    outputs::{Leader, NodeErrors},
    replica_builds::{ComparedNode, Comparisons, Difference},
    stats::{self, Traffic},
};
use crate::{
    admin::session::Session,
    output::{Report, Rows},
};

#[derive(Debug, Args)]
pub(crate) struct List {
    /// Only this cluster.
    #[arg(short = 'c', long = "clusterName")]
    cluster: Option<String>,
    /// Also shows each node's throughput.
    #[arg(short = 'm', long = "moreStats")]
    more: bool,
}

#[derive(Serialize)]
struct Cluster<'a> {
    brokers: Vec<Broker<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    traffic: Option<Vec<Traffic>>,
}

#[derive(Serialize)]
struct Broker<'a> {
    cluster: &'a str,
    broker: &'a str,
    group_id: &'a str,
    term: u64,
    leader_id: u64,
    flush: &'a str,
    members: Vec<Member<'a>>,
    differences: Vec<Difference<'a>>,
}

#[derive(Serialize)]
struct Member<'a> {
    node_id: u64,
    role: &'a str,
    client_address: &'a str,
    raft_address: &'a str,
    #[serde(flatten)]
    compared: ComparedNode<'a>,
}

impl List {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let session = &session.within(self.cluster.as_deref()).await?;
        let mut groups = session.broker_groups().await?;
        groups.sort_by(|a, b| (&a.cluster, &a.broker_name).cmp(&(&b.cluster, &b.broker_name)));
        let compared = Comparisons::fetch(session, &groups).await;
        let brokers: Vec<_> = groups.iter().map(|group| broker(group, &compared)).collect();
        let rows = rows(&brokers);

        let report = if self.more {
            let mut errors = NodeErrors::default();
            let (traffic, traffic_rows) = stats::traffic(session, &groups, &mut errors).await;
            let report = Report::new(Cluster { brokers, traffic: Some(traffic) });
            errors.add_to(report.rows(rows).line("").rows(traffic_rows))
        } else {
            Report::new(Cluster { brokers, traffic: None }).rows(rows)
        };
        let findings = compared.findings(groups.iter().map(|group| group.broker_name.as_str()));
        Ok(findings.into_iter().fold(report, Report::line))
    }
}

fn rows(groups: &[Broker<'_>]) -> Rows {
    let mut rows = Rows::new([
        "cluster",
        "broker",
        "node",
        "role",
        "client address",
        "raft address",
        "term",
        "version",
        "commit",
        "level",
    ]);
    for group in groups {
        if group.members.is_empty() {
            let unheard = ["", group.broker, "", "not heard of", "", "", "", "", "", ""];
            rows.push(unheard.map(str::to_owned));
        }
        for node in &group.members {
            rows.push([
                group.cluster.to_owned(),
                group.broker.to_owned(),
                node.node_id.to_string(),
                node.role.to_owned(),
                node.client_address.to_owned(),
                node.raft_address.to_owned(),
                group.term.to_string(),
                node.compared.version.unwrap_or("-").to_owned(),
                node.compared.commit.unwrap_or("-").to_owned(),
                node.compared.feature_level.map_or("-".to_owned(), |level| level.to_string()),
            ]);
        }
    }
    rows
}

fn role(group: &GroupStatus, node: &NodeStatus) -> &'static str {
    if node.node_id == group.leader_id {
        "leader"
    } else if group.down_node_ids.contains(&node.node_id) {
        "down"
    } else if node.voter {
        "follower"
    } else {
        "learner"
    }
}

fn broker<'a>(group: &'a GroupStatus, compared: &'a Comparisons) -> Broker<'a> {
    let member = |node: &'a NodeStatus| Member {
        node_id: node.node_id,
        role: role(group, node),
        client_address: &node.client_address,
        raft_address: &node.raft_address,
        compared: compared.node(&group.broker_name, node.node_id),
    };
    Broker {
        cluster: &group.cluster,
        broker: &group.broker_name,
        group_id: &group.group_id,
        term: group.term,
        leader_id: group.leader_id,
        flush: &group.flush,
        members: group.members.iter().map(member).collect(),
        differences: compared.differences(&group.broker_name),
    }
}

#[derive(Debug, Args)]
pub(crate) struct Transfer {
    /// The broker's name.
    #[arg(short = 'b', long = "brokerName")]
    broker: BrokerName,
    /// The new leader [default: a follower that has caught up].
    #[arg(short = 'i', long = "nodeId", default_value_t = 0)]
    node_id: u64,
}

impl Transfer {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let request =
            TransferLeaderRequest { broker_name: self.broker.to_string(), node_id: self.node_id };
        let leader_id = session.call(request).await?.leader_id;
        let report =
            Report::new(Leader { broker: self.broker.as_str(), leader_id: Some(leader_id) });
        Ok(report.line(format!("broker {}: node {leader_id} leads", self.broker)))
    }
}
