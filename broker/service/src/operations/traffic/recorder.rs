//! Records the leader's counts in the log, and reads them together with those not yet recorded.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use proto::{ConsumerGroup, Queue, QueueOffset, Timestamp, remoting};

use super::TrafficOps;
use crate::machine::{Command, Count, History, RecordTraffic, Series, Span};
use crate::replica::ErrorOutcome;

/// Short, since a transfer of leadership waits for it.
const RECORD_TIMEOUT: Duration = Duration::from_millis(500);
const DAY_MS: u64 = 24 * 3600 * 1000;

/// The counts that have left the rates and are not in the state.
#[derive(Debug, Default)]
pub(crate) struct Recorder {
    /// Held while proposing.
    turn: tokio::sync::Mutex<()>,
    pending: Mutex<Pending>,
}

#[derive(Debug, Default)]
struct Pending {
    /// The first may be in flight.
    commands: VecDeque<RecordTraffic>,
    /// Counts from while the group had no other replica to lead it.
    local: History,
}

impl Recorder {
    fn pending(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock()
    }
}

/// The broker group's traffic as of one moment.
pub(crate) struct Traffic {
    now: Timestamp,
    histories: [History; 3],
}

impl Traffic {
    /// The count over the slots of a span, and the time since the first of them began.
    pub(crate) fn window(&self, span: Span, series: &Series) -> (Count, Duration) {
        let mut sum = Count::default();
        let mut start = self.now;
        for (begin, counts) in
            self.histories.iter().flat_map(|history| history.kept(span, self.now))
        {
            sum = sum.plus(counts.get(series).copied().unwrap_or_default());
            start = start.min(begin);
        }
        (sum, self.now.since(start))
    }

    /// The messages of each series since an earlier moment of the last half hour.
    pub(crate) fn since(&self, earlier: &Self) -> HashMap<Series, u64> {
        let sums = |of: &Self| {
            let mut sums = HashMap::<Series, u64>::new();
            // The same slots of both, and none that expires before long.
            let horizon = earlier.now.plus(Duration::from_mins(40));
            let slots =
                of.histories.iter().flat_map(|history| history.kept(Span::TenMinutes, horizon));
            for (series, count) in slots.flat_map(|(_, counts)| counts) {
                *sums.entry(series.clone()).or_default() += count.messages;
            }
            sums
        };
        let mut increases = sums(self);
        for (series, before) in sums(earlier) {
            increases.entry(series).and_modify(|sum| *sum = sum.saturating_sub(before));
        }
        increases
    }

    /// The messages of each series in the last 24 hours.
    pub(crate) fn last_day(&self) -> BTreeMap<&Series, u64> {
        let mut sums = BTreeMap::new();
        let slots = self.histories.iter().flat_map(|history| history.kept(Span::Hour, self.now));
        for (series, count) in slots.flat_map(|(_, counts)| counts) {
            *sums.entry(series).or_default() += count.messages;
        }
        sums
    }

    /// The messages of a total up to yesterday's midnight (UTC), today's, and now.
    pub(crate) fn days(&self, series: &Series) -> [u64; 3] {
        let at = |span, time| -> u64 {
            self.histories.iter().map(|history| history.at(span, time, series).messages).sum()
        };
        let now = at(Span::Forever, self.now);
        let morning = now.saturating_sub(at(Span::Day, self.now));
        let yesterday = at(Span::Day, Timestamp(self.now.0.saturating_sub(DAY_MS)));
        [morning.saturating_sub(yesterday), morning, now]
    }
}

impl TrafficOps {
    /// The group's traffic in one series, or in all. Empty unless this node is the leader, so that
    /// a sum over the replicas counts everything once.
    pub(crate) fn traffic(&self, only: Option<&Series>) -> Traffic {
        if self.replica.leading().is_err() {
            return Traffic { now: self.view.now(), histories: Default::default() };
        }
        self.replica_traffic(only)
    }

    /// The group's traffic as far as this replica knows it.
    pub(super) fn replica_traffic(&self, only: Option<&Series>) -> Traffic {
        let now = self.view.now();
        let pending = self.recorder.pending();
        let (recorded, last_id) =
            self.view.read(|state| (state.traffic.history.clone(), state.traffic.last_id));
        let unapplied = pending.commands.iter().filter(|command| command.id != last_id);
        let fresh = self.replica.metrics.rates().unrecorded(only);
        let mut unrecorded = History::default();
        for (series, count) in unapplied.flat_map(|command| &command.counts).chain(&fresh) {
            if only.is_none_or(|only| only == series) {
                unrecorded.add(now, series, *count, |_, _| ());
            }
        }
        Traffic { now, histories: [recorded, pending.local.clone(), unrecorded] }
    }

    /// Proposes the counts since the last call, and returns the number of commands that this took.
    pub async fn record_traffic(&self) -> u32 {
        let _turn = self.recorder.turn.lock().await;
        let mut proposed = 0;
        if self.replica.leading().is_err() || self.replica.disk.is_full() {
            return proposed;
        }
        {
            let commands = &mut self.recorder.pending().commands;
            if commands.is_empty() {
                let mut counts = self.replica.metrics.rates().take_unrecorded();
                counts.sort_unstable_by(|a, b| a.0.cmp(&b.0));
                let last_id = self.view.read(|state| state.traffic.last_id);
                let chunks = counts.chunks(RecordTraffic::MAX_COUNTS).zip(last_id + 1..);
                commands
                    .extend(chunks.map(|(chunk, id)| RecordTraffic { id, counts: chunk.to_vec() }));
            }
        }
        let deadline = Instant::now() + RECORD_TIMEOUT;
        let is_replicated = self.replica.group.status().members.len() > 1;
        loop {
            let Some(command) = self.recorder.pending().commands.front().cloned() else { break };
            if is_replicated {
                let result = self.replica.propose(&Command::RecordTraffic(command), deadline).await;
                // A command with an unknown outcome is not repeated: it could count twice.
                if result.is_err_and(|error| error.outcome() == ErrorOutcome::NotDone) {
                    break;
                }
                self.recorder.pending().commands.pop_front();
                proposed += 1;
            } else {
                let now = self.view.now();
                let mut pending = self.recorder.pending();
                pending.local.expire(now);
                for (series, count) in &command.counts {
                    pending.local.add(now, series, *count, |_, _| ());
                }
                pending.commands.pop_front();
            }
        }
        proposed
    }

    /// Drops the commands of an earlier term, which may have been applied.
    pub(super) fn forget_pending_traffic(&self) {
        self.recorder.pending().commands.clear();
    }

    /// Counts a message that was sent back, under the topic that it was first sent to.
    pub(crate) fn count_send_back(&self, group: ConsumerGroup, queue: &Queue, offset: QueueOffset) {
        let first = remoting::retrying_group(&queue.topic)
            .and_then(|_| self.messages.first_topic(queue, offset));
        let topic = first.unwrap_or_else(|| queue.topic.clone());
        self.replica.metrics.rates().add([Series::SentBack(group, topic)], Count::ONE);
    }
}

/// The pause for each command, which bounds their share of the log. The counts of one pause are
/// lost if the leader dies.
const INTERVAL: Duration = Duration::from_secs(1);

/// Runs until dropped.
pub async fn run(ops: Arc<TrafficOps>) {
    ops.forget_pending_traffic();
    let mut commands = 1;
    loop {
        tokio::time::sleep(INTERVAL * commands).await;
        commands = ops.record_traffic().await.max(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_increase_ignores_slots_that_expired_meanwhile() {
        let mut histories: [History; 3] = Default::default();
        let mut add = |minute: u64, messages| {
            let now = Timestamp(minute * 60_000);
            histories[0].expire(now);
            histories[0].add(now, &Series::Put, Count { messages, ..Count::default() }, |_, _| ());
            Traffic { now, histories: histories.clone() }
        };
        add(0, 1000);
        let earlier = add(59, 100);
        add(59, 20);
        assert_eq!(add(60, 3).since(&earlier), [(Series::Put, 23)].into());
    }

    #[test]
    fn days_begin_at_midnight_and_add_up_all_histories() {
        let mut histories: [History; 3] = Default::default();
        for (history, (day, messages)) in histories.iter_mut().zip([(1, 1), (2, 20), (3, 300)]) {
            let count = Count { messages, ..Count::default() };
            history.add(Timestamp(day * DAY_MS + 5), &Series::Got, count, |_, _| ());
        }
        let at = |day| Traffic { now: Timestamp(day * DAY_MS + 9), histories: histories.clone() };
        assert_eq!(at(3).days(&Series::Got), [1, 21, 321]);
        assert_eq!(at(4).days(&Series::Got), [21, 321, 321]);
        assert_eq!(at(3).last_day(), [(&Series::Got, 300)].into());
        assert_eq!(at(3).window(Span::TenMinutes, &Series::Got).1, Duration::from_millis(9));
    }
}
