//! Message rates over RocketMQ's time windows, in total and by topic and consumer group, as this
//! process counted them. `operations::traffic` has the broker group's counts.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use proto::{ConsumerGroup, Timestamp, Topic, clock::wall_now};

use super::{label::count, named_family::Keep};
use crate::machine::{Count, MAX_SERIES, Series};

/// Sampling interval of the counters.
pub const TICK: Duration = Duration::from_secs(10);
/// Samples kept of a total, covering 10 minutes.
const TICKS: usize = 60;
/// Samples per minute.
pub(crate) const MINUTE: usize = 6;
const HOUR: Duration = Duration::from_hours(1);
const HOURS: usize = 24;
/// The shortest time that a rate is averaged over.
const SHORTEST_WINDOW: Duration = Duration::from_secs(1);

/// A count of messages and bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Tally {
    /// Messages.
    pub messages: u64,
    /// Their size in bytes.
    pub bytes: u64,
}

impl Tally {
    /// One message with a body of `body` bytes.
    pub fn of(body: usize) -> Self {
        Self { messages: 1, bytes: count(body) }
    }

    /// Adds `more` to the counts.
    pub fn add(&mut self, more: Tally) {
        self.messages += more.messages;
        self.bytes += more.bytes;
    }
}

/// Messages per second over the last 10 s, 1 min and 10 min.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Windows(pub [f64; 3]);

/// The throughput of one topic or subscription.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Flow {
    /// Over the last minute.
    pub messages_per_second: f64,
    /// Over the last minute.
    pub bytes_per_second: f64,
    /// Messages of the last 24 hours.
    pub messages_in_a_day: u64,
    /// Since the process started.
    pub total: Tally,
}

/// The counts of one series, sampled every [`TICK`].
#[derive(Debug)]
struct Counter {
    now: Count,
    /// The part of `now` that [`Rates::take_unrecorded`] has returned.
    taken: Count,
    /// Recent samples, oldest first; never empty. A new series was 0 at the last tick.
    samples: VecDeque<Count>,
    /// Message counts at the last full hours.
    hours: VecDeque<u64>,
}

impl Counter {
    fn new(now: Count) -> Self {
        let taken = Count::default();
        let samples = [Count::default()].into();
        Self { now, taken, samples, hours: VecDeque::new() }
    }

    fn in_a_day(&self) -> u64 {
        // Until a day has passed, everything counts.
        let then = if self.hours.len() == HOURS { self.hours[0] } else { 0 };
        self.now.messages - then
    }

    /// Whether there was no message for a day.
    fn is_idle(&self) -> bool {
        self.hours.len() == HOURS && self.in_a_day() == 0
    }

    fn total(&self) -> Tally {
        Tally { messages: self.now.messages, bytes: self.now.bytes }
    }
}

struct RateState {
    counters: HashMap<Series, Counter>,
    /// The [`Series::Delivered`] among them, by consumer group.
    deliveries: HashMap<ConsumerGroup, Vec<Series>>,
    /// Times of the samples, oldest first; never empty.
    sample_times: VecDeque<Instant>,
    hour: Instant,
}

/// Message rates, in total and by topic and consumer group.
#[derive(Debug)]
pub struct Rates {
    started: Timestamp,
    state: Mutex<RateState>,
}

impl Default for Rates {
    fn default() -> Self {
        Self::begun_at(wall_now(), Instant::now())
    }
}

impl Rates {
    fn begun_at(started: Timestamp, begun: Instant) -> Self {
        let state = RateState {
            counters: HashMap::new(),
            deliveries: HashMap::new(),
            sample_times: [begun].into(),
            hour: begun,
        };
        Self { started, state: Mutex::new(state) }
    }

    fn state(&self) -> MutexGuard<'_, RateState> {
        self.state.lock()
    }

    /// Adds a count to each of the series.
    pub(crate) fn add(&self, all: impl IntoIterator<Item = Series>, more: Count) {
        let RateState { counters, deliveries, .. } = &mut *self.state();
        for series in all {
            if let Some(counter) = counters.get_mut(&series) {
                counter.now = counter.now.plus(more);
            } else if counters.len() < MAX_SERIES || series.is_total() {
                if let Series::Delivered(group, _) = &series {
                    deliveries.entry(group.clone()).or_default().push(series.clone());
                }
                counters.insert(series, Counter::new(more));
            }
        }
    }

    pub fn retain(&self, keep: &mut Keep<'_>) {
        let mut state = self.state();
        state.counters.retain(|series, _| match series {
            Series::Sent(topic) => keep(topic, None),
            Series::Delivered(group, topic) | Series::SentBack(group, topic) => {
                keep(topic, Some(group))
            }
            _ => true,
        });
        state.prune_deliveries();
    }

    /// The counts since the last [`Self::take_unrecorded`], of one series or of all.
    pub(crate) fn unrecorded(&self, only: Option<&Series>) -> Vec<(Series, Count)> {
        let counters = &self.state().counters;
        match only {
            Some(series) => {
                Vec::from_iter(counters.get(series).and_then(|counter| unrecorded(series, counter)))
            }
            None => counters
                .iter()
                .filter_map(|(series, counter)| unrecorded(series, counter))
                .collect(),
        }
    }

    /// The counts since the last call.
    pub fn take_unrecorded(&self) -> Vec<(Series, Count)> {
        let take = |(series, counter): (&Series, &mut Counter)| {
            let found = unrecorded(series, counter);
            counter.taken = counter.now;
            found
        };
        self.state().counters.iter_mut().filter_map(take).collect()
    }

    /// Samples the counters. Call it every [`TICK`].
    pub fn sample(&self) {
        self.sample_at(Instant::now());
    }

    fn sample_at(&self, now: Instant) {
        let state = &mut *self.state();
        let is_new_hour = now.saturating_duration_since(state.hour) >= HOUR;
        if is_new_hour {
            state.hour = now;
        }
        push(&mut state.sample_times, now, TICKS);
        state.counters.retain(|series, counter| {
            let kept = if series.is_total() { TICKS } else { MINUTE };
            push(&mut counter.samples, counter.now, kept);
            if is_new_hour {
                push(&mut counter.hours, counter.now.messages, HOURS);
            }
            series.is_total() || !counter.is_idle()
        });
        if is_new_hour {
            // Only the end of an hour makes a counter idle.
            state.prune_deliveries();
        }
    }

    /// When the process started.
    pub fn started(&self) -> Timestamp {
        self.started
    }

    /// Total of stored messages.
    pub fn put(&self) -> Tally {
        self.state().counters.get(&Series::Put).map(Counter::total).unwrap_or_default()
    }

    /// Total of delivered messages.
    pub fn got(&self) -> Tally {
        self.state().counters.get(&Series::Got).map(Counter::total).unwrap_or_default()
    }

    /// Messages stored per second.
    pub(crate) fn put_windows(&self) -> Windows {
        self.windows(&Series::Put, |count| count.messages)
    }

    /// Messages delivered per second.
    pub(crate) fn got_windows(&self) -> Windows {
        self.windows(&Series::Got, |count| count.messages)
    }

    pub(crate) fn windows(&self, series: &Series, unit: fn(Count) -> u64) -> Windows {
        self.state().windows(series, unit, Instant::now())
    }

    /// The count of the last minute, and the exact length of that window.
    pub(crate) fn last_minute(&self, series: &Series) -> (Count, Duration) {
        self.state().since(series, MINUTE, Instant::now())
    }

    /// Send throughput per topic, sorted by name.
    pub fn topics(&self) -> Vec<(Topic, Flow)> {
        let of_topic = |(series, flow)| match series {
            Series::Sent(topic) => Some((topic, flow)),
            _ => None,
        };
        self.flows().into_iter().filter_map(of_topic).collect()
    }

    /// Delivery throughput per consumer group and topic, sorted by name.
    pub fn groups(&self) -> Vec<(ConsumerGroup, Topic, Flow)> {
        let of_group = |(series, flow)| match series {
            Series::Delivered(group, topic) => Some((group, topic, flow)),
            _ => None,
        };
        self.flows().into_iter().filter_map(of_group).collect()
    }

    pub(crate) fn flows(&self) -> BTreeMap<Series, Flow> {
        let state = self.state();
        let now = Instant::now();
        let flows: Vec<_> =
            state.counters.keys().map(|series| (series.clone(), state.flow(series, now))).collect();
        // Sends wait for the lock, so sort without it.
        drop(state);
        flows.into_iter().collect()
    }

    /// A consumer group's deliveries per second from each topic, over the last minute.
    pub(crate) fn delivery_rates(&self, group: &ConsumerGroup) -> Vec<(Topic, f64)> {
        let state = self.state();
        let now = Instant::now();
        let rate = |series: &Series| match series {
            Series::Delivered(_, topic) => {
                Some((topic.clone(), state.flow(series, now).messages_per_second))
            }
            _ => None,
        };
        state.deliveries.get(group).into_iter().flatten().filter_map(rate).collect()
    }
}

impl RateState {
    /// Must follow every removal of counters.
    fn prune_deliveries(&mut self) {
        self.deliveries.retain(|_, all| {
            all.retain(|series| self.counters.contains_key(series));
            !all.is_empty()
        });
    }

    /// The increase since the sample `back` samples ago or the oldest one, and the time since.
    fn since(&self, series: &Series, back: usize, now: Instant) -> (Count, Duration) {
        let Some(counter) = self.counters.get(series) else {
            return (Count::default(), SHORTEST_WINDOW);
        };
        let back = back.min(counter.samples.len());
        let then = counter.samples[counter.samples.len() - back];
        let time = self.sample_times[self.sample_times.len() - back];
        (counter.now.minus(then), now.saturating_duration_since(time).max(SHORTEST_WINDOW))
    }

    /// The shortest window begins at the last sample but one, since the last may be just now.
    fn windows(&self, series: &Series, unit: fn(Count) -> u64, now: Instant) -> Windows {
        Windows([2, MINUTE, TICKS].map(|back| {
            let (more, elapsed) = self.since(series, back, now);
            unit(more) as f64 / elapsed.as_secs_f64()
        }))
    }

    fn flow(&self, series: &Series, now: Instant) -> Flow {
        let counter = &self.counters[series];
        let (more, elapsed) = self.since(series, MINUTE, now);
        Flow {
            messages_per_second: more.messages as f64 / elapsed.as_secs_f64(),
            bytes_per_second: more.bytes as f64 / elapsed.as_secs_f64(),
            messages_in_a_day: counter.in_a_day(),
            total: counter.total(),
        }
    }
}

/// Empty polls alone are not recorded, so that an idle broker group writes nothing.
fn unrecorded(series: &Series, counter: &Counter) -> Option<(Series, Count)> {
    let more = counter.now.minus(counter.taken);
    (more.messages > 0).then(|| (series.clone(), more))
}

fn push<T>(recent: &mut VecDeque<T>, value: T, most: usize) {
    if recent.len() == most {
        recent.pop_front();
    }
    recent.push_back(value);
}

impl std::fmt::Debug for RateState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RateState").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MESSAGE: Count = Count { messages: 1, bytes: 100, calls: 1 };

    fn send(rates: &Rates, topic: &Topic) {
        rates.add([Series::Put, Series::Sent(topic.clone())], MESSAGE);
    }

    #[test]
    fn a_burst_counts_for_a_minute_and_is_taken_once() {
        let begun = Instant::now();
        let topic = "t".parse().unwrap();
        let rates = Rates::begun_at(Timestamp(0), begun);
        send(&rates, &topic);
        rates.sample_at(begun + TICK);
        assert_eq!(rates.state().since(&Series::Put, MINUTE, begun + TICK), (MESSAGE, TICK));
        rates.add([Series::Polls], Count { calls: 1, ..Count::default() });
        assert_eq!(rates.unrecorded(Some(&Series::Put)), [(Series::Put, MESSAGE)]);
        assert_eq!(rates.take_unrecorded().len(), 2);
        assert_eq!(rates.unrecorded(None), []);
    }

    #[test]
    fn rates_are_over_their_windows() {
        let begun = Instant::now();
        let rates = Rates::begun_at(Timestamp(0), begun);
        let topic: Topic = "t".parse().unwrap();
        let at = |tick: u32| begun + TICK * tick;
        // 20 messages in each of the first 6 ticks, then none.
        for tick in 1..=12 {
            for _ in 0..(if tick <= 6 { 20 } else { 0 }) {
                send(&rates, &topic);
            }
            rates.sample_at(at(tick));
        }
        let state = rates.state();
        let windows = state.windows(&Series::Put, |count| count.messages, at(12));
        assert_eq!(windows, Windows([0.0, 0.0, 1.0]));
        drop(state);
        for _ in 0..30 {
            send(&rates, &topic);
        }
        let state = rates.state();
        let flow = state.flow(&Series::Sent(topic), at(13));
        assert_eq!((flow.messages_per_second, flow.bytes_per_second), (0.5, 50.0));
        assert_eq!((flow.messages_in_a_day, flow.total.messages), (150, 150));
    }

    #[test]
    fn what_was_idle_for_a_day_is_forgotten_and_what_is_of_a_day_is_no_more() {
        let begun = Instant::now();
        let rates = Rates::begun_at(Timestamp(0), begun);
        let idle: Topic = "idle".parse().unwrap();
        let busy: Topic = "busy".parse().unwrap();
        send(&rates, &idle);
        for hour in 1..=30 {
            send(&rates, &busy);
            rates.sample_at(begun + HOUR * hour);
        }
        let topics = rates.topics();
        assert_eq!(topics.len(), 1, "{topics:?}");
        assert_eq!((topics[0].1.messages_in_a_day, topics[0].1.total.messages), (23, 30));
    }
}
