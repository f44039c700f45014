//! The health check that compares the builds and settings of each broker group's replicas.

use proto::admin::{ReplicaComparison, ReplicaDifference};

use super::checks::{Check, Level, UNKNOWN};
use crate::locale::{text, tr};

/// `groups` is empty if the comparison failed.
pub(super) fn check(groups: &[ReplicaComparison]) -> Check {
    let all_known =
        groups.iter().flat_map(|group| &group.replicas).all(|replica| replica.problem.is_empty());
    let any_differ = groups.iter().any(|group| !group.differences.is_empty());
    let summary = if any_differ {
        Some(tr("different"))
    } else {
        (all_known && !groups.is_empty()).then(|| tr("equal"))
    };
    let mut check = Check::new("Builds and settings", summary, UNKNOWN);
    for group in groups {
        let name = &group.broker_name;
        for difference in &group.differences {
            let values = values(difference);
            if difference.setting.is_empty() {
                check.report(
                    Level::Warning,
                    "**The replicas of {0} run different builds:** {1}. Finish the upgrade.",
                    &[name, &values],
                );
            } else {
                check.report(
                    Level::Warning,
                    "**The replicas of {0} differ in {1}:** {2}. Set the same value on every replica.",
                    &[name, &difference.setting, &values],
                );
            }
        }
    }
    check
}

fn values(difference: &ReplicaDifference) -> String {
    let values = difference.values.iter().map(|setting| {
        let nodes = Vec::from_iter(setting.node_ids.iter().map(u64::to_string)).join(", ");
        let value = if setting.value.is_empty() { tr("not set") } else { &setting.value };
        match setting.node_ids.len() {
            1 => text("{0} on node {1}", &[&value, &nodes]).to_string(),
            _ => text("{0} on nodes {1}", &[&value, &nodes]).to_string(),
        }
    });
    Vec::from_iter(values).join("; ")
}
