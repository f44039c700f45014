//! The builds of the replicas, and the differences between them, as `clusterList` shows them.

use std::collections::{BTreeMap, BTreeSet};

use proto::{
    admin::{DescribeReplicasRequest, GroupStatus, ReplicaComparison, ReplicaValue},
    differences,
};
use serde::Serialize;

use super::unreached::{self, Unreached};
use crate::{admin::session::Session, failure::Failure};

/// With different values of these, a topic keeps its messages longer on one broker group than on another.
const RETENTION_TIMES: [&str; 2] = ["log.retention_time", "log.dead_letter_retention_time"];

/// The comparison of each broker group, or the reason why there is none.
pub(super) struct Comparisons(Result<Vec<ReplicaComparison>, String>);

/// What the comparison has found out about a node. The build is unknown if it did not respond.
#[derive(Serialize)]
pub(super) struct ComparedNode<'a> {
    pub(super) version: Option<&'a str>,
    pub(super) commit: Option<&'a str>,
    pub(super) feature_level: Option<u32>,
    /// The reason why the node was not compared.
    not_compared: Option<&'a str>,
    /// The attempts to reach the node, if its advertised address is in doubt.
    unreached: Option<Unreached<'a>>,
}

#[derive(Serialize)]
pub(super) struct Difference<'a> {
    setting: Option<&'a String>,
    values: Vec<Variant<'a>>,
}

#[derive(Serialize)]
struct Variant<'a> {
    value: &'a str,
    node_ids: &'a [u64],
}

impl Comparisons {
    pub(super) async fn fetch(session: &Session, groups: &[GroupStatus]) -> Self {
        // Without a broker group, the access point would wait for one.
        if groups.is_empty() {
            return Self(Ok(Vec::new()));
        }

        let response = session.partial(DescribeReplicasRequest::default()).await;
        let compared =
            response.and_then(|response| Failure::of(response.error).map(|()| response.groups));
        Self(compared.map_err(|failure| failure.reason().to_owned()))
    }

    fn group(&self, broker: &str) -> Option<&ReplicaComparison> {
        self.0.as_ref().ok()?.iter().find(|group| group.broker_name == broker)
    }

    pub(super) fn node(&self, broker: &str, node_id: u64) -> ComparedNode<'_> {
        let group = self.group(broker);
        let replica =
            group.and_then(|group| group.replicas.iter().find(|one| one.node_id == node_id));
        let unreached =
            group.and_then(|group| group.unreached.iter().find(|one| one.node_id == node_id));
        let build = replica.and_then(|replica| replica.build.as_ref());
        let detailed = build.filter(|build| !build.commit.is_empty());

        ComparedNode {
            version: build.map(|build| build.version.as_str()),
            commit: detailed.map(|build| build.commit.as_str()),
            feature_level: detailed.map(|build| build.feature_level),
            not_compared: match (&self.0, replica) {
                (Err(why), _) => Some(why),
                (Ok(_), None) => Some("it was not asked"),
                (Ok(_), Some(replica)) => Some(&*replica.problem).filter(|why| !why.is_empty()),
            },
            unreached: unreached.map(Unreached::of),
        }
    }

    pub(super) fn differences<'a>(&'a self, broker: &str) -> Vec<Difference<'a>> {
        let variant = |ReplicaValue { value, node_ids }: &'a _| Variant { value, node_ids };
        let all = self.group(broker).into_iter().flat_map(|group| &group.differences);
        all.map(|difference| Difference {
            setting: Some(&difference.setting).filter(|key| !key.is_empty()),
            values: difference.values.iter().map(variant).collect(),
        })
        .collect()
    }

    /// One line for each difference in these broker groups, for each address that is not reached,
    /// and for each reason why nodes were not compared.
    pub(super) fn findings<'a>(&self, brokers: impl Iterator<Item = &'a str>) -> Vec<String> {
        if let Err(why) = &self.0 {
            return vec![format!("builds and settings were not compared: {why}")];
        }
        let groups: Vec<_> = brokers.filter_map(|broker| self.group(broker)).collect();
        let mut lines: Vec<String> =
            RETENTION_TIMES.iter().filter_map(|key| difference_among(&groups, key)).collect();
        for group in groups {
            let broker = &group.broker_name;
            for difference in &group.differences {
                lines.push(format!("warning: {broker}: {}", differences::describe(difference)));
            }
            for address in &group.unreached {
                lines.extend(unreached::finding(broker, address));
            }
            let mut unknown = BTreeMap::<&str, Vec<u64>>::new();
            for replica in group.replicas.iter().filter(|replica| !replica.problem.is_empty()) {
                unknown.entry(&replica.problem).or_default().push(replica.node_id);
            }
            for (problem, ids) in unknown {
                let nodes = differences::nodes(&ids);
                lines.push(format!(
                    "{broker}: the settings of {nodes} were not compared: {problem}"
                ));
            }
        }
        lines
    }
}

/// A warning, if broker groups differ in a setting. One whose replicas differ has a warning of its own.
fn difference_among(groups: &[&ReplicaComparison], key: &str) -> Option<String> {
    let mut brokers_by_value = BTreeMap::<&str, Vec<&str>>::new();
    for group in groups {
        let values: BTreeSet<&String> =
            group.replicas.iter().filter_map(|replica| replica.settings.get(key)).collect();
        if let Some(value) = values.first().filter(|_| values.len() == 1) {
            brokers_by_value.entry(value.as_str()).or_default().push(&group.broker_name);
        }
    }

    let parts: Vec<String> = brokers_by_value
        .iter()
        .map(|(value, brokers)| format!("{value:?} on {}", brokers.join(", ")))
        .collect();
    (parts.len() > 1)
        .then(|| format!("warning: {key} differs between broker groups: {}", parts.join("; ")))
}
