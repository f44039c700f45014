//! balanceLeaders: spreads leadership of broker groups over the machines.

use std::collections::BTreeMap;

use anyhow::Result;
use clap::Args;
use proto::{
    address::split_address,
    admin::{GroupStatus, NodeStatus, TransferLeaderRequest},
};
use serde::Serialize;

use crate::{
    admin::session::Session,
    output::{Report, Rows},
};

#[derive(Debug, Args)]
pub(crate) struct Balance {
    /// Only this cluster.
    #[arg(short = 'c', long = "clusterName")]
    cluster: Option<String>,
    /// Shows the planned transfers, and changes nothing.
    #[arg(long = "dryRun")]
    dry_run: bool,
}

/// A planned leadership transfer.
#[derive(Debug, Clone, PartialEq, Eq)]
struct PlannedTransfer {
    broker: String,
    to: u64,
    from_host: String,
    to_host: String,
}

#[derive(Serialize)]
struct Moves<'a> {
    moves: &'a [Move],
}

#[derive(Serialize)]
struct Move {
    broker: String,
    node_id: u64,
    result: String,
}

impl Balance {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let mut groups = session.broker_groups().await?;
        groups.retain(|group| self.cluster.as_ref().is_none_or(|name| group.cluster == *name));

        let mut rows = Rows::new(["broker", "from", "to", "node", "result"]);
        let mut moves = Vec::new();
        for PlannedTransfer { broker, to, from_host, to_host } in plan(&groups) {
            let result = if self.dry_run {
                "would lead".to_owned()
            } else {
                // A failed transfer does not stop the others.
                let request = TransferLeaderRequest { broker_name: broker.clone(), node_id: to };
                match session.call(request).await {
                    Ok(response) => format!("node {} leads", response.leader_id),
                    Err(failure) => failure.to_string(),
                }
            };
            rows.push([broker.clone(), from_host, to_host, to.to_string(), result.clone()]);
            moves.push(Move { broker, node_id: to, result });
        }

        let report = Report::new(Moves { moves: &moves });
        Ok(if moves.is_empty() {
            report.line("leadership is spread as evenly as it can be")
        } else {
            report.rows(rows)
        })
    }
}

/// Plans transfers until no host leads two groups more than another host that could lead one of
/// them.
fn plan(groups: &[GroupStatus]) -> Vec<PlannedTransfer> {
    let by_host = groups.iter().any(|group| {
        let mut hosts = group.members.iter().map(host);
        let first = hosts.next();
        hosts.any(|other| Some(other) != first)
    });
    // If all nodes share one machine, node ids take the place of hosts.
    let host_of = |node: &NodeStatus| {
        if by_host { host(node).to_owned() } else { format!("node {}", node.node_id) }
    };
    let mut leads: BTreeMap<String, usize> = BTreeMap::new();
    let mut leaders: BTreeMap<&str, u64> = BTreeMap::new();
    for group in groups {
        for node in group.members.iter().filter(|node| node.voter) {
            *leads.entry(host_of(node)).or_default() +=
                usize::from(node.node_id == group.leader_id);
        }
        leaders.insert(&group.broker_name, group.leader_id);
    }
    let mut moves: BTreeMap<&str, PlannedTransfer> = BTreeMap::new();
    let now = |leaders: &BTreeMap<&str, u64>, group: &GroupStatus| {
        let leader = leaders[group.broker_name.as_str()];
        group.members.iter().find(|node| node.node_id == leader).map(host_of)
    };
    loop {
        let better = groups.iter().find_map(|group| {
            let from = now(&leaders, group)?;
            let voters = group.members.iter().filter(|node| node.voter);
            let to = voters.min_by_key(|node| (leads[&host_of(node)], node.node_id))?;
            (leads[&host_of(to)] + 1 < leads[&from]).then_some((group, from, to))
        });
        let Some((group, from_host, to)) = better else { break };
        let to_host = host_of(to);
        *leads.entry(from_host.clone()).or_default() -= 1;
        *leads.entry(to_host.clone()).or_default() += 1;
        leaders.insert(&group.broker_name, to.node_id);
        let broker = group.broker_name.clone();
        moves.insert(
            &group.broker_name,
            PlannedTransfer { broker, to: to.node_id, from_host, to_host },
        );
    }
    moves.into_values().collect()
}

fn host(node: &NodeStatus) -> &str {
    split_address(&node.client_address).map_or(&*node.client_address, |(host, _)| host)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(name: &str, leader_id: u64, hosts: &[&str]) -> GroupStatus {
        let node = |(id, host): (u64, &&str)| NodeStatus {
            node_id: id,
            client_address: format!("{host}:8081"),
            voter: true,
            ..Default::default()
        };
        let members = (1..).zip(hosts).map(node).collect();
        GroupStatus { broker_name: name.into(), leader_id, members, ..Default::default() }
    }

    fn leads_after(groups: &[GroupStatus]) -> BTreeMap<String, usize> {
        let moves = plan(groups);
        let mut leads = BTreeMap::new();
        for group in groups {
            let moved = moves.iter().find(|wanted| wanted.broker == group.broker_name);
            let leader = moved.map_or(group.leader_id, |wanted| wanted.to);
            let node = group.members.iter().find(|node| node.node_id == leader).unwrap();
            *leads.entry(host(node).to_owned()).or_default() += 1;
        }
        leads
    }

    #[test]
    fn each_machine_leads_about_as_many() {
        let hosts = ["x", "y", "z"];
        let groups: Vec<_> =
            ["a", "b", "c", "d", "e"].iter().map(|name| group(name, 1, &hosts)).collect();
        let leads: Vec<usize> = leads_after(&groups).into_values().collect();
        assert_eq!(leads.iter().sum::<usize>(), 5);
        assert!(leads.iter().all(|count| (1..=2).contains(count)), "{leads:?}");
        assert_eq!(plan(&[group("a", 1, &hosts), group("b", 2, &hosts)]), []);
    }

    #[test]
    fn on_one_machine_the_nodes_count() {
        let groups = [group("a", 1, &["x", "x"]), group("b", 1, &["x", "x"])];
        assert_eq!(plan(&groups).len(), 1);
        assert_eq!(plan(&groups)[0].to, 2);
    }

    #[test]
    fn a_learner_and_a_group_without_a_leader_are_left_alone() {
        let mut one = group("a", 1, &["x", "y"]);
        one.members[1].voter = false;
        assert_eq!(plan(&[one.clone(), one.clone(), one]), []);
        assert_eq!(plan(&[group("a", 0, &["x", "y"])]), []);
    }
}
