//! When a batch of sends waits for the producers that the previous batch has just acknowledged.
//!
//! Without that wait, blocking producers split into groups that take turns: each send waits for two
//! entries, and each entry pays a write and an fsync on every replica for a part of the sends. Access
//! points apply this rule to their rounds, and the leader to its entries.

use std::time::Duration;

/// With fewer sends in an entry and behind it, nothing waits.
pub const MIN_SENDS: usize = 6;
/// A batch of this many sends shares its fixed cost well enough.
pub const ENOUGH_SENDS: usize = 64;
pub const MAX_WAIT: Duration = Duration::from_millis(4);
/// While sends arrive all the time, only one batch in this many waits.
const TRIAL_INTERVAL: usize = 8;

/// Tells blocking producers from those that send at their own pace, which a wait would only delay.
#[derive(Debug, Default)]
pub struct LingerRule {
    skipped: usize,
}

impl LingerRule {
    /// How many more sends the next batch waits for, after one with `sends`, behind which `waiting`
    /// have arrived. One in `stragglers` of the producers is not waited for.
    pub fn missing(&mut self, sends: usize, waiting: usize, stragglers: usize) -> usize {
        // Blocking producers send nothing during their commit, unless they have split into groups.
        // Then one wait joins the groups again.
        if waiting > sends / 3 {
            self.skipped = (self.skipped + 1) % TRIAL_INTERVAL;
            if self.skipped != 0 {
                return 0;
            }
        }
        (sends - sends / stragglers).min(ENOUGH_SENDS.saturating_sub(waiting))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocking_producers_are_awaited_until_there_are_enough_sends() {
        let mut rule = LingerRule::default();
        assert_eq!(rule.missing(16, 0, 8), 14);
        assert_eq!(rule.missing(14, 2, 8), 13);
        assert_eq!(rule.missing(200, 10, 8), 54);
    }

    #[test]
    fn a_steady_flow_of_sends_is_rarely_delayed() {
        let mut rule = LingerRule::default();
        let missing = [(); 16].map(|()| rule.missing(8, 8, 8));
        assert_eq!(missing, [0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0, 7]);
    }
}
