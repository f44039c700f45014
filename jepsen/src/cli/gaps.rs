//! The cost of losing a node to producers, over all runs of a campaign: write downtime for a
//! leader, only latency for a follower.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::checker::Recovery;

/// The causes of losing a leader, each with its fault classes.
const CAUSES: [(&str, &[&str]); 3] = [
    ("killed", &["kill", "moment", "power"]),
    ("paused or cut off", &["pause", "part-leader", "part-halves", "part-one-way"]),
    ("stopped or relieved", &["restart", "transfer"]),
];

/// The fault classes that stop a follower or keep it from replicating.
const FOLLOWERS: &[&str] =
    &["kill", "pause", "restart", "part-one", "power", "fsfreeze", "slow-disk"];

/// The write downtimes of one cause.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub(super) struct Gaps {
    pub count: usize,
    pub median_ms: u64,
    pub longest_ms: u64,
}

/// Write downtime by cause, over the faults that no other fault overlapped.
pub(super) fn gaps(recoveries: &[&Recovery]) -> BTreeMap<&'static str, Gaps> {
    let of = |classes: &[&str]| {
        let alone = recoveries.iter().filter(|r| r.leader && r.alone);
        let mut gaps: Vec<u64> =
            alone.filter(|r| classes.contains(&r.class.as_str())).map(|r| r.gap_ms).collect();
        gaps.sort_unstable();
        Some(Gaps {
            count: gaps.len(),
            median_ms: *gaps.get(gaps.len() / 2)?,
            longest_ms: *gaps.last()?,
        })
    };
    CAUSES.into_iter().filter_map(|(cause, classes)| Some((cause, of(classes)?))).collect()
}

/// The median of send p99 while a follower is unavailable, in percent of the fault-free p99.
pub(super) fn slower(recoveries: &[&Recovery]) -> Option<u64> {
    let alone = recoveries.iter().filter(|r| !r.leader && r.alone);
    let hit = alone.filter(|r| FOLLOWERS.contains(&r.class.as_str()));
    let mut all: Vec<u64> = hit.filter_map(|r| r.slower_percent).collect();
    all.sort_unstable();
    all.get(all.len() / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn recovery(class: &str, gap_ms: u64, leader: bool, alone: bool) -> Recovery {
        Recovery {
            fault: 1,
            class: class.into(),
            targets: vec![],
            leader,
            at_ms: 0,
            gap_ms,
            sends: 9,
            slower_percent: Some(100 + gap_ms),
            allowed_ms: None,
            alone,
        }
    }

    #[test]
    fn gaps_count_only_isolated_leader_faults() {
        let all = [
            recovery("kill", 90, true, true),
            recovery("moment", 300, true, true),
            recovery("power", 110, true, true),
            recovery("kill", 5_000, true, false),
            recovery("kill", 1, false, true),
            recovery("enospc", 7, true, true),
        ];
        let killed = Gaps { count: 3, median_ms: 110, longest_ms: 300 };
        assert_eq!(gaps(&all.each_ref()), [("killed", killed)].into());
    }

    #[test]
    fn slowdown_counts_only_isolated_follower_faults() {
        let all = [
            recovery("kill", 10, false, true),
            recovery("slow-disk", 900, false, true),
            recovery("fsfreeze", 50, false, true),
            recovery("kill", 5_000, true, true),
            recovery("kill", 5_000, false, false),
            recovery("ns-kill", 1, false, true),
        ];
        assert_eq!(slower(&all.each_ref()), Some(150));
        assert_eq!(slower(&[]), None);
    }
}
