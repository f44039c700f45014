//! Finds the timer of a repeated send whose delay is relative.
//!
//! Each attempt counts the delay from its own log time, so the repeat does not know when the first
//! attempt's timer is due. That time is part of the recall handle.

use std::time::Duration;

use proto::Timestamp;

use crate::{machine::base::TimerId, machine::state::State, store};

/// Bounds the time from the choice of a delivery time to the stamp of its entry: a classic send
/// times out after 3 s.
const PROPOSAL_MS: u64 = 5000;

impl State {
    /// When the timer of a send is really due. `timer` is what this attempt got, for `delay`.
    pub fn first_due(
        &self,
        dedupe: u128,
        timer: TimerId,
        delay: Duration,
    ) -> Result<Timestamp, store::Error> {
        let is_at = |due| Ok(self.timers.find(&*self.core.kv, TimerId { due, ..timer })?.is_some());
        let Some(stamp) = self.queues.dedupe.stamp_of(dedupe)? else { return Ok(timer.due) };
        if is_at(timer.due)? {
            return Ok(timer.due);
        }
        let latest = stamp.plus(delay);
        if latest <= self.log_time() {
            // It has fired, or is about to.
            return Ok(latest.min(timer.due));
        }
        for due in (0..=PROPOSAL_MS).map(|ms| latest.minus(Duration::from_millis(ms))) {
            if is_at(due)? {
                return Ok(due);
            }
        }
        Ok(timer.due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::{Script, delayed, message};
    use crate::machine::queues::NewMessage;

    #[test]
    fn a_repeat_finds_the_timer_of_the_first_attempt() {
        let mut script = Script::with_queues(1);
        let send = NewMessage { dedupe: Some(7), ..message("m") };
        let minute = Duration::from_mins(1);
        let first_due = |script: &Script, due| {
            let timer = TimerId { due: Timestamp(due), number: 0 };
            script.state.first_due(7, timer, minute).unwrap().0
        };
        script.at(1040).delays(&[delayed(61_000, send.clone())]);
        assert_eq!(first_due(&script, 61_000), 61_000);
        script.at(3000).delays(&[delayed(62_990, send)]);
        assert_eq!(script.state.timers_pending(), 1);
        assert_eq!(first_due(&script, 62_990), 61_000);
    }
}
