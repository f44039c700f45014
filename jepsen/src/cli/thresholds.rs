//! The minimum coverage that a campaign needs to be conclusive.

use super::campaign::Totals;
use crate::exit::{UNKNOWN, VALID};
use crate::nemesis::{Class, Scenario};

/// The classes that thresholds apply to. A run has at most one upgrade, and none without an earlier
/// release.
pub(super) fn repeatable() -> impl Iterator<Item = Class> {
    Class::ALL.iter().copied().filter(|class| *class != Class::Upgrade)
}

/// The thresholds that a campaign's totals must meet.
#[derive(Debug, Clone, Copy)]
pub(super) struct Thresholds {
    pub operations: u64,
    pub faults: u64,
    pub classes: u64,
    /// The minimum for each class that occurred.
    pub faults_per_class: u64,
    /// The minimum for every scenario.
    pub runs_per_scenario: u64,
    pub leader_changes: u64,
    pub power_cycles: u64,
    /// Simultaneous power failures of all nodes.
    pub blackouts: u64,
    pub lost_bytes: u64,
    pub membership_changes: u64,
    pub segment_rolls: u64,
    pub snapshots: u64,
    pub installs: u64,
    /// Leaders killed during or just after a hold at a command.
    pub moments: u64,
    /// Seconds with a successful send or a failover in progress, per 1000 in which a majority was
    /// up.
    pub served_per_mille: u64,
    /// The maximum checking time: a checker that never finishes cannot fail.
    pub judged_ms: Option<u64>,
    /// The maximum memory of a run's own process, and the maximum history size per operation.
    pub memory_mib: Option<u64>,
    pub operation_bytes: Option<u64>,
    /// The maximum median write downtime, by cause of the leader's loss.
    pub gaps_ms: &'static [(&'static str, u64)],
    /// The maximum of [`Totals::slower_percent`].
    pub slower_percent: Option<u64>,
    /// The maximum share of deliveries that follow an attempt to ack the message, in percent.
    pub unwanted_percent: Option<u64>,
}

impl Thresholds {
    pub(super) const NONE: Self = Self {
        operations: 0,
        faults: 0,
        classes: 0,
        faults_per_class: 0,
        runs_per_scenario: 0,
        leader_changes: 0,
        power_cycles: 0,
        blackouts: 0,
        lost_bytes: 0,
        membership_changes: 0,
        segment_rolls: 0,
        snapshots: 0,
        installs: 0,
        moments: 0,
        served_per_mille: 0,
        judged_ms: None,
        memory_mib: None,
        operation_bytes: None,
        gaps_ms: &[],
        slower_percent: None,
        unwanted_percent: None,
    };

    /// Prints each total beside its threshold, and returns the exit code.
    pub(super) fn report(&self, totals: &Totals) -> u8 {
        for (line, enough) in self.compare(totals) {
            println!("{line}{}", if enough { "" } else { ": missed" });
        }
        if self.are_reached(totals) { VALID } else { UNKNOWN }
    }

    pub(super) fn are_reached(&self, totals: &Totals) -> bool {
        self.compare(totals).iter().all(|(_, enough)| *enough)
    }

    /// One line per threshold, and whether it is met.
    fn compare(&self, totals: &Totals) -> Vec<(String, bool)> {
        let faults = &totals.faults;
        let of = |class: &str| faults.get(class).copied().unwrap_or(0);
        // Scenarios record some faults under names that are not classes.
        let is_class = |name: &str| repeatable().any(|class| class.name() == name);
        let classes = faults.iter().filter(|(name, _)| is_class(name));
        let rarest = classes.clone().map(|(_, count)| *count).min().unwrap_or(0);
        let occurrences = |one: &Scenario| totals.scenarios.get(&one.proof()).copied().unwrap_or(0);
        let times = Scenario::ALL.iter().map(occurrences).min().unwrap_or(0);
        let served = totals.served_seconds + totals.excused_seconds;
        let served = (1_000 * served).checked_div(totals.seconds).unwrap_or(0);
        let at_least = [
            ("operations", totals.operations, self.operations),
            ("faults", faults.values().sum(), self.faults),
            ("fault classes", classes.count() as u64, self.classes),
            ("faults of the rarest class", rarest, self.faults_per_class),
            ("occurrences of the rarest scenario", times, self.runs_per_scenario),
            ("leader changes", totals.leader_changes, self.leader_changes),
            ("power cycles", totals.power_cycles, self.power_cycles),
            ("power failures of all nodes", of("power-all") + of("torn-all"), self.blackouts),
            ("bytes lost in power failures", totals.lost_bytes, self.lost_bytes),
            ("membership changes", totals.membership_changes, self.membership_changes),
            ("segment rolls", totals.segment_rolls, self.segment_rolls),
            ("snapshots", totals.snapshots, self.snapshots),
            ("snapshots installed", totals.installs, self.installs),
            ("leaders killed at a held command", totals.moments, self.moments),
            ("seconds per 1000 with a send or a failover", served, self.served_per_mille),
        ];
        let required = at_least.into_iter().filter(|(.., want)| 0 < *want);
        let mut lines: Vec<(String, bool)> = required
            .map(|(label, got, want)| (format!("{label}: {got}, at least {want}"), want <= got))
            .collect();
        let mut at_most = |label: String, got: Option<u64>, max: u64| {
            let shown = got.map_or_else(|| String::from("never measured"), |got| got.to_string());
            let enough = got.is_some_and(|got| got <= max);
            lines.push((format!("{label}: {shown}, at most {max}"), enough));
        };
        let per_operation = totals.history_bytes / totals.operations.max(1);
        for (label, got, max) in [
            ("ms for all checkers", totals.judged_ms, self.judged_ms),
            ("MiB of memory", totals.memory_mib, self.memory_mib),
            ("bytes of history per operation", per_operation, self.operation_bytes),
        ] {
            if let Some(max) = max {
                at_most(label.into(), Some(got), max);
            }
        }
        for (cause, max) in self.gaps_ms {
            let got = totals.gaps.get(cause).map(|gaps| gaps.median_ms);
            at_most(format!("median write downtime in ms, leader {cause}"), got, *max);
        }
        if let Some(max) = self.unwanted_percent {
            let label = "% of deliveries after an attempted ack";
            let got = (100 * totals.unwanted_deliveries).checked_div(totals.deliveries);
            at_most(label.into(), got, max);
        }
        if let Some(max) = self.slower_percent {
            let label = "send p99 with a follower unavailable, in % of the fault-free p99";
            at_most(label.into(), totals.slower_percent, max);
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upgrades_count_towards_no_class_threshold() {
        let thresholds = Thresholds { classes: 2, faults_per_class: 10, ..Thresholds::NONE };
        let are_enough = |faults: &[(&str, u64)]| {
            let faults = faults.iter().map(|(class, times)| ((*class).to_owned(), *times));
            thresholds.are_reached(&Totals { faults: faults.collect(), ..Totals::default() })
        };
        assert!(are_enough(&[("kill", 10), ("pause", 10), ("upgrade", 6)]));
        assert!(!are_enough(&[("kill", 10), ("pause", 9)]));
        assert!(!are_enough(&[("kill", 10), ("upgrade", 10)]));
    }
}
