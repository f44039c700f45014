//! clusterList, transferLeader.

use anyhow::Result;
use clap::Args;
use proto::{
    BrokerName,
    admin::{GroupStatus, NodeStatus, TransferLeaderRequest},
};
use serde_json::{Value, json};

use super::{replica_builds::Comparisons, stats, unreached};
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

impl List {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let session = &session.within(self.cluster.as_deref()).await?;
        let mut groups = session.broker_groups().await?;
        groups.sort_by(|a, b| (&a.cluster, &a.broker_name).cmp(&(&b.cluster, &b.broker_name)));
        // Without a broker group, the access point would wait for one.
        let compared = if groups.is_empty() {
            Comparisons::default()
        } else {
            Comparisons::fetch(session).await
        };
        let json = groups.iter().map(|group| as_json(group, &compared)).collect::<Vec<_>>();
        let json = json!({ "brokers": json });
        let rows = rows(&groups, &compared);
        let report = if self.more {
            stats::traffic(session, &groups, json, rows).await?
        } else {
            Report::new(json).rows(rows)
        };
        let findings = compared.findings(groups.iter().map(|group| group.broker_name.as_str()));
        Ok(findings.into_iter().fold(report, Report::line))
    }
}

fn rows(groups: &[GroupStatus], compared: &Comparisons) -> Rows {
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
    let or_unknown = |cell: Option<String>| cell.unwrap_or_else(|| "-".to_owned());
    for group in groups {
        if group.members.is_empty() {
            let unheard = ["", &group.broker_name, "", "not heard of", "", "", "", "", "", ""];
            rows.push(unheard.map(str::to_owned));
        }
        for node in &group.members {
            let build = compared.build(&group.broker_name, node.node_id);
            rows.push([
                group.cluster.clone(),
                group.broker_name.clone(),
                node.node_id.to_string(),
                role(group, node).into(),
                node.client_address.clone(),
                node.raft_address.clone(),
                group.term.to_string(),
                or_unknown(build.version),
                or_unknown(build.commit),
                or_unknown(build.feature_level.map(|level| level.to_string())),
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

fn as_json(group: &GroupStatus, compared: &Comparisons) -> Value {
    let node = |node: &NodeStatus| {
        let build = compared.build(&group.broker_name, node.node_id);
        json!({
            "node_id": node.node_id,
            "role": role(group, node),
            "client_address": node.client_address,
            "raft_address": node.raft_address,
            "version": build.version,
            "commit": build.commit,
            "feature_level": build.feature_level,
            "not_compared": compared.problem(&group.broker_name, node.node_id),
            "unreached": compared.unreached(&group.broker_name, node.node_id).map(unreached::as_json),
        })
    };
    json!({
        "cluster": group.cluster,
        "broker": group.broker_name,
        "group_id": group.group_id,
        "term": group.term,
        "leader_id": group.leader_id,
        "flush": group.flush,
        "members": group.members.iter().map(node).collect::<Vec<_>>(),
        "differences": compared.differences_json(&group.broker_name),
    })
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
        let response = session.call(request).await?;
        let json = json!({ "broker": self.broker.as_str(), "leader_id": response.leader_id });
        let text = format!("broker {}: node {} leads", self.broker, response.leader_id);
        Ok(Report::new(json).line(text))
    }
}
