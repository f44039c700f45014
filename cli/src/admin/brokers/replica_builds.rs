//! The builds of the replicas, and the differences between them, as `clusterList` shows them.

use std::collections::{BTreeMap, BTreeSet};

use proto::{
    admin::{
        BuildInfo, DescribeReplicasRequest, ReplicaComparison, ReplicaDifference, ReplicaInfo,
        UnreachedAddress,
    },
    differences,
};
use serde_json::{Value, json};

use super::unreached;
use crate::{admin::session::Session, failure::Failure};

/// With different values of these, a topic keeps its messages longer on one broker group than on another.
const RETENTION_TIMES: [&str; 2] = ["log.retention_time", "log.dead_letter_retention_time"];

/// The comparison of each broker group, or the reason why there is none.
pub(super) struct Comparisons(Result<Vec<ReplicaComparison>, String>);

impl Default for Comparisons {
    fn default() -> Self {
        Self(Ok(Vec::new()))
    }
}

impl Comparisons {
    pub(super) async fn fetch(session: &Session) -> Self {
        let response = session.partial(DescribeReplicasRequest::default());
        let groups = response
            .await
            .and_then(|response| Failure::of(response.error).map(|()| response.groups));
        Self(groups.map_err(|failure| failure.reason().to_owned()))
    }

    fn group(&self, broker: &str) -> Option<&ReplicaComparison> {
        self.0.as_ref().ok()?.iter().find(|group| group.broker_name == broker)
    }

    fn replica(&self, broker: &str, node_id: u64) -> Option<&ReplicaInfo> {
        self.group(broker)?.replicas.iter().find(|replica| replica.node_id == node_id)
    }

    /// All of it is `None` for a node that did not respond.
    pub(super) fn build(&self, broker: &str, node_id: u64) -> Build {
        let build = self.replica(broker, node_id).and_then(|replica| replica.build.as_ref());
        let detailed = build.filter(|build| !build.commit.is_empty());
        Build {
            version: build.map(|build| build.version.clone()),
            commit: detailed.map(|build| build.commit.clone()),
            feature_level: detailed.map(|BuildInfo { feature_level, .. }| *feature_level),
        }
    }

    /// Why a node was not compared; `None` if it was.
    pub(super) fn problem(&self, broker: &str, node_id: u64) -> Option<String> {
        match (&self.0, self.replica(broker, node_id)) {
            (Err(why), _) => Some(why.clone()),
            (Ok(_), None) => Some("it was not asked".to_owned()),
            (Ok(_), Some(replica)) => {
                Some(replica.problem.clone()).filter(|problem| !problem.is_empty())
            }
        }
    }

    /// The attempts to reach a node, if its advertised address is in doubt.
    pub(super) fn unreached(&self, broker: &str, node_id: u64) -> Option<&UnreachedAddress> {
        self.group(broker)?.unreached.iter().find(|unreached| unreached.node_id == node_id)
    }

    pub(super) fn differences_json(&self, broker: &str) -> Value {
        let to_json = |difference: &ReplicaDifference| {
            let values = difference.values.iter();
            let values = values
                .map(|variant| json!({ "value": variant.value, "node_ids": variant.node_ids }));
            let setting = Some(&difference.setting).filter(|key| !key.is_empty());
            json!({ "setting": setting, "values": values.collect::<Value>() })
        };
        self.group(broker).iter().flat_map(|group| &group.differences).map(to_json).collect()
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

/// A node's build, as far as it is known.
pub(super) struct Build {
    pub(super) version: Option<String>,
    pub(super) commit: Option<String>,
    pub(super) feature_level: Option<u32>,
}
