//! The minimum coverage that a campaign needs to be conclusive.

use super::campaign::Totals;
use crate::exit::{UNKNOWN, VALID};
use crate::nemesis::{Class, Scenario};

/// The classes that floors are about: a run has one upgrade at most, and none without an earlier release.
pub(super) fn repeatable() -> impl Iterator<Item = Class> {
    Class::ALL.iter().copied().filter(|class| *class != Class::Upgrade)
}

/// What all runs of a campaign together have to reach.
#[derive(Debug, Clone, Copy)]
pub(super) struct Floors {
    pub operations: u64,
    pub faults: u64,
    pub classes: u64,
    /// Of each class that came at all.
    pub faults_of_a_class: u64,
    /// Of each scenario that there is.
    pub times_a_scenario: u64,
    pub leader_changes: u64,
    pub power_cycles: u64,
    /// Faults that took everybody's power at once.
    pub blackouts: u64,
    pub lost_bytes: u64,
    pub membership_changes: u64,
    pub segment_rolls: u64,
    pub snapshots: u64,
    pub installs: u64,
    /// Leaders that were killed while, or right after, they were held at a command.
    pub moments: u64,
    /// Seconds with a successful send, or shortly after the leader was taken away, of a thousand in
    /// which a majority was up.
    pub served_per_mille: u64,
    /// At most: a checker that takes for ever cannot fail.
    pub judged_ms: Option<u64>,
    /// The same of the memory of a run's own process, and of the disk for the history of an operation.
    pub memory_mib: Option<u64>,
    pub operation_bytes: Option<u64>,
    /// For how long nobody can write, at most and half of the time, by how the leader was taken away.
    pub gaps_ms: &'static [(&'static str, u64)],
    /// What the slowest of a hundred sends may take while a follower is away, half of the time and in
    /// percent of what it takes while nothing is broken.
    pub slower_percent: Option<u64>,
    /// How many deliveries may come to somebody who had tried to acknowledge the message, in percent.
    pub unwanted_percent: Option<u64>,
}

impl Floors {
    /// Whatever happened is enough.
    pub(super) const NONE: Self = Self {
        operations: 0,
        faults: 0,
        classes: 0,
        faults_of_a_class: 0,
        times_a_scenario: 0,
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

    /// Prints each figure beside what it has to reach; the exit code.
    pub(super) fn judge(&self, totals: &Totals) -> u8 {
        for (line, enough) in self.compare(totals) {
            println!("{line}{}", if enough { "" } else { ": missed" });
        }
        if self.are_reached(totals) { VALID } else { UNKNOWN }
    }

    pub(super) fn are_reached(&self, totals: &Totals) -> bool {
        self.compare(totals).iter().all(|(_, enough)| *enough)
    }

    /// One line per figure that is asked for, and whether it is enough.
    fn compare(&self, totals: &Totals) -> Vec<(String, bool)> {
        let faults = &totals.faults;
        let of = |class: &str| faults.get(class).copied().unwrap_or(0);
        // Scenarios have names of their own for some of what they do.
        let is_class = |name: &str| repeatable().any(|class| class.name() == name);
        let classes = faults.iter().filter(|(name, _)| is_class(name));
        let rarest = classes.clone().map(|(_, count)| *count).min().unwrap_or(0);
        let came = |one: &Scenario| totals.scenarios.get(&one.proof()).copied().unwrap_or(0);
        let times = Scenario::ALL.iter().map(came).min().unwrap_or(0);
        let served = totals.served_seconds + totals.excused_seconds;
        let served = (1_000 * served).checked_div(totals.seconds).unwrap_or(0);
        let at_least = [
            ("operations", totals.operations, self.operations),
            ("faults", faults.values().sum(), self.faults),
            ("classes of faults", classes.count() as u64, self.classes),
            ("faults of the rarest class", rarest, self.faults_of_a_class),
            ("times that the rarest scenario came about", times, self.times_a_scenario),
            ("leader changes", totals.leader_changes, self.leader_changes),
            ("power cycles", totals.power_cycles, self.power_cycles),
            ("power cuts of everybody", of("power-all") + of("torn-all"), self.blackouts),
            ("bytes that power losses took", totals.lost_bytes, self.lost_bytes),
            ("membership changes", totals.membership_changes, self.membership_changes),
            ("segment rolls", totals.segment_rolls, self.segment_rolls),
            ("snapshots", totals.snapshots, self.snapshots),
            ("snapshots that were installed", totals.installs, self.installs),
            ("leaders killed at a moment", totals.moments, self.moments),
            (
                "seconds of 1000 with a send or a new leader on its way",
                served,
                self.served_per_mille,
            ),
        ];
        let asked = at_least.into_iter().filter(|(.., want)| 0 < *want);
        let mut lines: Vec<(String, bool)> = asked
            .map(|(what, got, want)| (format!("{what}: {got}, at least {want}"), want <= got))
            .collect();
        let mut at_most = |what: String, got: Option<u64>, most: u64| {
            let told = got.map_or_else(|| String::from("never measured"), |got| got.to_string());
            let enough = got.is_some_and(|got| got <= most);
            lines.push((format!("{what}: {told}, at most {most}"), enough));
        };
        let per_operation = totals.history_bytes / totals.operations.max(1);
        for (what, got, most) in [
            ("ms for all checkers", totals.judged_ms, self.judged_ms),
            ("MiB of memory", totals.memory_mib, self.memory_mib),
            ("bytes of history per operation", per_operation, self.operation_bytes),
        ] {
            if let Some(most) = most {
                at_most(what.into(), Some(got), most);
            }
        }
        for (way, most) in self.gaps_ms {
            let got = totals.gaps.get(way).map(|gaps| gaps.median_ms);
            at_most(format!("ms without a send, leader {way}"), got, *most);
        }
        if let Some(most) = self.unwanted_percent {
            let what = "% of deliveries that came after an ack was tried";
            let got = (100 * totals.unwanted_deliveries).checked_div(totals.deliveries);
            at_most(what.into(), got, most);
        }
        if let Some(most) = self.slower_percent {
            let what = "% of its usual time for a slow send, follower away";
            at_most(what.into(), totals.slower_percent, most);
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upgrades_are_not_too_rare_and_make_up_for_no_other_class() {
        let floors = Floors { classes: 2, faults_of_a_class: 10, ..Floors::NONE };
        let are_enough = |faults: &[(&str, u64)]| {
            let faults = faults.iter().map(|(class, times)| ((*class).to_owned(), *times));
            floors.are_reached(&Totals { faults: faults.collect(), ..Totals::default() })
        };
        assert!(are_enough(&[("kill", 10), ("pause", 10), ("upgrade", 6)]));
        assert!(!are_enough(&[("kill", 10), ("pause", 9)]));
        assert!(!are_enough(&[("kill", 10), ("upgrade", 10)]));
    }
}
