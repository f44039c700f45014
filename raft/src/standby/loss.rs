//! Replication lag of standbys: the leader's count for each one, and a standby's own estimate
//! once the leader is out of reach.

use std::collections::VecDeque;

use proto::Timestamp;
use proto::standby_rpc::{Backlog, Loss};

/// Samples of one tally. When it is full, every second one of the older half is dropped.
const MAX_SAMPLES: usize = 4096;

/// The messages that a state machine has stored in a range of entries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MessageCount {
    /// The count began after this entry, when the state was loaded.
    pub since_index: u64,
    /// The last applied entry.
    pub applied_index: u64,
    pub messages: u64,
}

#[derive(Debug, Clone, Copy)]
struct Sample {
    index: u64,
    messages: u64,
    /// The last time at which no later entry was applied.
    time: Timestamp,
}

/// The past values of a [`MessageCount`].
#[derive(Debug, Default)]
pub(crate) struct Tally {
    latest: MessageCount,
    samples: VecDeque<Sample>,
}

impl Tally {
    pub(crate) fn latest(&self) -> MessageCount {
        self.latest
    }

    pub(crate) fn record(&mut self, count: MessageCount, time: Timestamp) {
        if count.since_index != self.latest.since_index || self.samples.is_empty() {
            self.samples = [Sample { index: count.since_index, messages: 0, time }].into();
        } else if count.applied_index < self.latest.applied_index {
            return;
        }
        self.latest = count;
        self.samples.pop_back_if(|last| last.index == count.applied_index);
        self.samples.push_back(Sample {
            index: count.applied_index,
            messages: count.messages,
            time,
        });
        if self.samples.len() > MAX_SAMPLES {
            let mut position = 0;
            self.samples.retain(|_| {
                position += 1;
                position % 2 == 1 || position > MAX_SAMPLES / 2
            });
        }
    }

    /// The loss of a standby whose log ends at `index`. It is rounded up to the previous sample.
    /// `stamp` is that entry's, if it is known.
    pub(crate) fn loss_after(&self, index: u64, stamp: Option<Timestamp>, now: Timestamp) -> Loss {
        let mut loss = Loss::default();
        let before = self.samples.partition_point(|sample| sample.index <= index);
        let Some(sample) = self.samples.get(before.saturating_sub(1)) else {
            loss.is_lower_bound = true;
            return loss;
        };
        loss.messages = self.latest.messages - sample.messages;
        loss.is_lower_bound = before == 0;
        let time = stamp.filter(|_| loss.is_lower_bound).unwrap_or(sample.time);
        loss.complete_until_ms = time.0;
        if index < self.latest.applied_index {
            loss.lag_ms = now.0.saturating_sub(time.0);
        }
        loss
    }

    /// For a standby with this `loss`, which has counted its messages up to `counted_index`.
    pub(crate) fn backlog(&self, loss: Loss, counted_index: u64, now: Timestamp) -> Backlog {
        Backlog {
            loss: Some(loss),
            applied_index: self.latest.applied_index,
            time_ms: self.samples.back().map_or(0, |sample| sample.time.0),
            messages: self.loss_after(counted_index, None, now).messages,
        }
    }
}

/// The backlog that the leader last reported to this standby.
#[derive(Debug, Clone)]
pub(crate) struct KnownBacklog {
    pub(crate) backlog: Backlog,
    /// This standby's count in the request.
    pub(crate) asked_with: MessageCount,
}

/// The end of a standby's log.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LogEnd {
    pub(crate) index: u64,
    pub(crate) stamp: Timestamp,
}

/// The loss of a standby that cannot reach the leader. Entries may have arrived after the leader's
/// last report, and the leader may have acknowledged more.
pub(crate) fn estimate(
    known: Option<&KnownBacklog>,
    count: MessageCount,
    end: LogEnd,
    now: Timestamp,
) -> Loss {
    let mut loss =
        Loss { is_lower_bound: true, complete_until_ms: end.stamp.0, ..Default::default() };
    match known {
        Some(KnownBacklog { backlog, .. }) if backlog.applied_index <= end.index => {
            loss.complete_until_ms = end.stamp.0.max(backlog.time_ms);
        }
        Some(KnownBacklog { backlog, asked_with })
            if asked_with.since_index == count.since_index =>
        {
            let arrived = count.messages.saturating_sub(asked_with.messages);
            loss.messages = backlog.messages.saturating_sub(arrived);
        }
        Some(_) | None => {}
    }
    loss.lag_ms = now.0.saturating_sub(loss.complete_until_ms);
    loss
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(applied_index: u64, messages: u64) -> MessageCount {
        MessageCount { since_index: 10, applied_index, messages }
    }

    /// Entry 20 is the last from time 1,000 to 5,000. Entry 30 adds 7 messages.
    fn tally() -> Tally {
        let mut tally = Tally::default();
        tally.record(count(20, 3), Timestamp(1000));
        tally.record(count(20, 3), Timestamp(5000));
        tally.record(count(30, 10), Timestamp(5100));
        tally
    }

    fn figures(loss: Loss) -> (u64, u64, bool) {
        (loss.messages, loss.lag_ms, loss.is_lower_bound)
    }

    #[test]
    fn an_idle_time_is_no_lag() {
        let now = Timestamp(5200);
        assert_eq!(figures(tally().loss_after(30, None, now)), (0, 0, false));
        assert_eq!(figures(tally().loss_after(20, None, now)), (7, 200, false));
        assert_eq!(figures(tally().loss_after(25, None, now)), (7, 200, false));
    }

    #[test]
    fn entries_from_before_the_count_make_it_a_lower_bound() {
        let loss = tally().loss_after(4, Some(Timestamp(200)), Timestamp(5200));
        assert_eq!(figures(loss), (10, 5000, true));
    }

    #[test]
    fn a_full_tally_keeps_its_first_sample_and_never_counts_too_few() {
        let mut tally = Tally::default();
        for index in 11..50_000 {
            tally.record(count(index, index - 10), Timestamp(index));
        }
        assert!(tally.samples.len() <= MAX_SAMPLES);
        for index in [10, 500, 30_000, 49_990] {
            let loss = tally.loss_after(index, None, Timestamp(50_000));
            assert!(!loss.is_lower_bound && loss.messages >= 49_999 - index, "{loss:?}");
        }
        assert_eq!(tally.loss_after(49_990, None, Timestamp(50_000)).messages, 9);
    }

    #[test]
    fn a_standby_subtracts_what_arrived_after_the_last_report() {
        let now = Timestamp(9000);
        let backlog = tally().backlog(Loss::default(), 20, now);
        let known = KnownBacklog { backlog, asked_with: count(20, 103) };
        let at = |index, messages| {
            let end = LogEnd { index, stamp: Timestamp(5050) };
            figures(estimate(Some(&known), count(index, messages), end, now))
        };
        assert_eq!(at(25, 107), (3, 3950, true));
        assert_eq!(at(30, 110), (0, 3900, true));
    }
}
