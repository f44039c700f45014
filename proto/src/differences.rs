//! Compares the builds and the settings of a broker group's replicas.

use std::collections::BTreeMap;

use crate::admin::{ReplicaDifference, ReplicaInfo, ReplicaValue};
use crate::build_info;

/// The differences between `replicas`: the build first, then the settings by key. A replica that
/// did not report a value is left out of its comparison.
pub fn find(replicas: &[ReplicaInfo]) -> Vec<ReplicaDifference> {
    let mut by_setting = BTreeMap::<&str, Vec<ReplicaValue>>::new();
    for replica in replicas {
        let build = replica.build.as_ref().map(|build| ("", build_info::describe(build)));
        let settings = replica.settings.iter().map(|(key, value)| (key.as_str(), value.clone()));
        for (setting, value) in build.into_iter().chain(settings) {
            let values = by_setting.entry(setting).or_default();
            match values.iter_mut().find(|known| known.value == value) {
                Some(known) => known.node_ids.push(replica.node_id),
                None => values.push(ReplicaValue { value, node_ids: vec![replica.node_id] }),
            }
        }
    }
    let differing = by_setting.into_iter().filter(|(_, values)| values.len() > 1);
    differing
        .map(|(setting, values)| ReplicaDifference { setting: setting.to_owned(), values })
        .collect()
}

/// A difference as text: `flush differs: "sync" on nodes 1, 2; "async" on node 3`.
pub fn describe(difference: &ReplicaDifference) -> String {
    let setting = &difference.setting;
    let values = difference.values.iter().map(|ReplicaValue { value, node_ids }| {
        let nodes = nodes(node_ids);
        if setting.is_empty() {
            format!("{value} on {nodes}")
        } else {
            format!("{value:?} on {nodes}")
        }
    });
    let subject = if setting.is_empty() { "the build" } else { setting };
    format!("{subject} differs: {}", values.collect::<Vec<_>>().join("; "))
}

/// `node 1`, or `nodes 1, 2`.
pub fn nodes(ids: &[u64]) -> String {
    let noun = if ids.len() == 1 { "node" } else { "nodes" };
    format!("{noun} {}", ids.iter().map(u64::to_string).collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::BuildInfo;

    fn replica(node_id: u64, commit: &str, flush: &str) -> ReplicaInfo {
        let build = BuildInfo { version: "1.2.3".into(), commit: commit.into(), feature_level: 9 };
        let settings = [("flush".into(), flush.into()), ("tier.url".into(), String::new())];
        ReplicaInfo { node_id, build: Some(build), settings: settings.into(), ..Default::default() }
    }

    fn texts(replicas: &[ReplicaInfo]) -> Vec<String> {
        find(replicas).iter().map(describe).collect()
    }

    #[test]
    fn each_value_is_listed_with_its_nodes() {
        let replicas = [replica(1, "a", "sync"), replica(2, "b", "async"), replica(3, "b", "sync")];
        let expected = [
            "the build differs: 1.2.3 (commit a, feature level 9) on node 1; \
             1.2.3 (commit b, feature level 9) on nodes 2, 3",
            r#"flush differs: "sync" on nodes 1, 3; "async" on node 2"#,
        ];
        assert_eq!(texts(&replicas), expected);
    }

    #[test]
    fn an_unknown_value_is_no_difference() {
        let down = ReplicaInfo { node_id: 2, ..Default::default() };
        let without_settings = ReplicaInfo { settings: [].into(), ..replica(3, "a", "") };
        assert_eq!(texts(&[replica(1, "a", "sync"), down, without_settings]), [""; 0]);
    }
}
