//! The fault schedule, generated from a seed or loaded from an earlier run's file.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde::{Deserialize, Serialize};

use super::{Class, Target};

/// One scheduled fault.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Step {
    /// Its start, in ms since the nemesis started.
    pub at_ms: u64,
    pub class: Class,
    pub target: Target,
    pub lasts_ms: u64,
    /// The seed of the fault's random choices.
    pub seed: u64,
}

/// The planned faults of a run: `schedule.json`. The history records their actual effects.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Schedule {
    pub steps: Vec<Step>,
}

/// The time of the first fault, in ms. The period before it is the baseline.
const FIRST_FAULT_MS: u64 = 1_000;

/// A run of at least this duration has a fault-free period from its midpoint, because some
/// guarantees hold only for a stable cluster. Both are in ms.
const LONG_RUN_MS: u64 = 60_000;
const FAULT_FREE_MS: u64 = 18_000;

impl Schedule {
    /// Plans faults of these classes for `time_ms`, at most `lanes` at a time, with about
    /// `interval_ms` between the end of one and the start of the next. Every class occurs once
    /// before any repeats.
    ///
    /// If `targets` is not empty, only those are hit, and each class must support one of them.
    #[must_use]
    pub fn plan(
        seed: u64,
        (classes, targets): (&[Class], &[Target]),
        time_ms: u64,
        interval_ms: u64,
        lanes: u64,
    ) -> Self {
        let mut steps = Vec::new();
        let mut random = StdRng::seed_from_u64(seed);
        let mut bag: Vec<Class> = Vec::new();
        let mut free_at: Vec<u64> =
            (0..lanes).map(|lane| FIRST_FAULT_MS + lane * interval_ms / 2).collect();
        while !classes.is_empty() {
            let Some(lane) = (0..free_at.len()).min_by_key(|lane| free_at[*lane]) else { break };
            let calm = time_ms / 2..time_ms / 2 + FAULT_FREE_MS;
            if LONG_RUN_MS <= time_ms && calm.contains(&free_at[lane]) {
                free_at[lane] = calm.end;
            }
            if bag.is_empty() {
                bag.extend(classes);
            }
            let class = bag.swap_remove(random.random_range(0..bag.len()));
            let allowed = class.targets_among(targets);
            let target = allowed[random.random_range(0..allowed.len())];
            let lasts_ms = random.random_range(class.lasts());
            let at_ms = free_at[lane];
            if time_ms < at_ms + lasts_ms {
                break;
            }
            steps.push(Step { at_ms, class, target, lasts_ms, seed: random.random() });
            let pause = random.random_range(interval_ms / 2..interval_ms * 3 / 2 + 1);
            free_at[lane] = at_ms + lasts_ms + pause;
        }
        steps.sort_by_key(|step| step.at_ms);
        Self { steps }
    }

    /// The distinct classes in the schedule.
    #[must_use]
    pub fn classes(&self) -> Vec<Class> {
        let mut classes: Vec<Class> = self.steps.iter().map(|step| step.class).collect();
        classes.sort_unstable();
        classes.dedup();
        classes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_fixes_the_schedule_which_survives_serialization() {
        let plan =
            |seed| Schedule::plan(seed, (&[Class::Kill, Class::Pause], &[]), 30_000, 1_000, 1);
        assert_eq!(plan(7), plan(7));
        assert_ne!(plan(7), plan(8));
        assert_eq!(plan(7).classes(), [Class::Kill, Class::Pause]);
        let kept = serde_json::to_string(&plan(7)).expect("JSON");
        assert_eq!(serde_json::from_str::<Schedule>(&kept).expect("a schedule"), plan(7));
        for pair in plan(7).steps.windows(2) {
            assert!(pair[0].at_ms + pair[0].lasts_ms < pair[1].at_ms, "one lane: {pair:?}");
        }
    }

    #[test]
    fn only_the_named_targets_are_hit() {
        let faults = (&[Class::Kill, Class::Pause][..], &[Target::Follower][..]);
        let schedule = Schedule::plan(7, faults, 60_000, 500, 1);
        assert!(schedule.steps.iter().all(|step| step.target == Target::Follower));
    }

    #[test]
    fn long_runs_have_a_fault_free_period() {
        let schedule = Schedule::plan(5, (&[Class::Kill, Class::Transfer], &[]), 140_000, 1_500, 2);
        let began = schedule.steps.iter().map(|step| step.at_ms);
        assert_eq!(began.filter(|at| (70_000..88_000).contains(at)).count(), 0);
        assert!(schedule.steps.iter().any(|step| 88_000 < step.at_ms));
    }

    #[test]
    fn every_class_occurs_before_any_repeats() {
        let schedule = Schedule::plan(3, (Class::ALL, &[]), 600_000, 500, 1);
        let first: Vec<Class> =
            schedule.steps.iter().take(Class::ALL.len()).map(|s| s.class).collect();
        for class in Class::ALL {
            assert!(first.contains(class), "{}", class.name());
        }
    }
}
