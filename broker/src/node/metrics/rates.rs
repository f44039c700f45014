//! Message rates over RocketMQ's time windows, in total and by topic and consumer group. Counted by
//! this process while it is the leader.

use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    hash::Hash,
    sync::{Mutex, MutexGuard},
    time::{Duration, Instant},
};

use proto::{ConsumerGroup, Timestamp, Topic, clock::wall_now};

use super::label::count;

/// Sampling interval of the counters.
pub const TICK: Duration = Duration::from_secs(10);
/// Samples kept, covering 10 minutes.
const TICKS: usize = 60;
/// Samples per minute.
const MINUTE: usize = 6;
const HOUR: Duration = Duration::from_hours(1);
const HOURS: usize = 24;
const DAY_MS: u64 = 24 * 3600 * 1000;
/// Maximum topics, and pairs of consumer group and topic, that are counted individually.
const MAX_SERIES: usize = 10_000;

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

/// Counters that are sampled every [`TICK`].
#[derive(Debug, Default)]
struct Series {
    now: Tally,
    /// Recent samples, oldest first. A new series has fewer.
    samples: VecDeque<Tally>,
    /// Message counts at the last full hours.
    hours: VecDeque<u64>,
}

impl Series {
    pub(crate) fn sample(&mut self, most: usize, hour: bool) {
        self.samples.push_back(self.now);
        if self.samples.len() > most {
            self.samples.pop_front();
        }
        if hour {
            self.hours.push_back(self.now.messages);
            if self.hours.len() > HOURS {
                self.hours.pop_front();
            }
        }
    }

    /// The increase over the last `back` samples, and the number of samples actually covered.
    fn since(&self, back: usize) -> (Tally, usize) {
        let back = back.min(self.samples.len());
        let then = match self.samples.len().checked_sub(back) {
            Some(at) if back > 0 => self.samples[at],
            _ => Tally::default(),
        };
        let more = Tally {
            messages: self.now.messages - then.messages,
            bytes: self.now.bytes - then.bytes,
        };
        (more, back)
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
}

/// Message counts at the last two midnights (UTC).
#[derive(Debug, Default)]
struct Days {
    yesterday: u64,
    today: u64,
}

struct RateState {
    put: Series,
    got: Series,
    put_days: Days,
    got_days: Days,
    day: u64,
    topics: HashMap<Topic, Series>,
    groups: HashMap<ConsumerGroup, HashMap<Topic, Series>>,
    pairs: usize,
    /// Times of the samples, oldest first.
    sample_times: VecDeque<Instant>,
    begun: Instant,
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
            put: Series::default(),
            got: Series::default(),
            put_days: Days::default(),
            got_days: Days::default(),
            day: started.0 / DAY_MS,
            topics: HashMap::new(),
            groups: HashMap::new(),
            pairs: 0,
            sample_times: VecDeque::new(),
            begun,
            hour: begun,
        };
        Self { started, state: Mutex::new(state) }
    }

    fn state(&self) -> MutexGuard<'_, RateState> {
        self.state.lock().expect("no holder panics")
    }

    /// Counts stored messages.
    pub(super) fn sent(&self, topic: &Topic, more: Tally) {
        let mut state = self.state();
        state.put.now.add(more);
        if let Some(series) = find(&mut state.topics, topic, MAX_SERIES) {
            series.now.add(more);
        }
    }

    /// Counts delivered messages.
    pub(super) fn delivered(&self, (group, topic): (&ConsumerGroup, &Topic), more: Tally) {
        let mut state = self.state();
        state.got.now.add(more);
        let state = &mut *state;
        let Some(topics) = find(&mut state.groups, group, MAX_SERIES) else { return };
        let before = topics.len();
        let bound = before + MAX_SERIES.saturating_sub(state.pairs);
        if let Some(series) = find(topics, topic, bound) {
            series.now.add(more);
        }
        state.pairs += topics.len() - before;
    }

    /// Samples the counters. Call it every [`TICK`].
    pub fn sample(&self) {
        self.sample_at(Instant::now(), wall_now());
    }

    fn sample_at(&self, now: Instant, wall: Timestamp) {
        let mut state = self.state();
        let state = &mut *state;
        let hour = now.saturating_duration_since(state.hour) >= HOUR;
        if hour {
            state.hour = now;
        }
        state.sample_times.push_back(now);
        if state.sample_times.len() > TICKS {
            state.sample_times.pop_front();
        }
        state.put.sample(TICKS, hour);
        state.got.sample(TICKS, hour);
        state.topics.values_mut().for_each(|series| series.sample(MINUTE, hour));
        state
            .groups
            .values_mut()
            .flat_map(HashMap::values_mut)
            .for_each(|p| p.sample(MINUTE, hour));
        if hour {
            state.topics.retain(|_, series| !series.is_idle());
            state.groups.values_mut().for_each(|topics| topics.retain(|_, p| !p.is_idle()));
            state.groups.retain(|_, topics| !topics.is_empty());
            state.pairs = state.groups.values().map(HashMap::len).sum();
        }
        let day = wall.0 / DAY_MS;
        if day != state.day {
            state.day = day;
            for (days, series) in
                [(&mut state.put_days, &state.put), (&mut state.got_days, &state.got)]
            {
                (days.yesterday, days.today) = (days.today, series.now.messages);
            }
        }
    }

    /// When the process started.
    pub fn started(&self) -> Timestamp {
        self.started
    }

    /// Total of stored messages.
    pub fn put(&self) -> Tally {
        self.state().put.now
    }

    /// Total of delivered messages.
    pub fn got(&self) -> Tally {
        self.state().got.now
    }

    /// Messages stored per second.
    pub fn put_windows(&self) -> Windows {
        let state = self.state();
        state.windows(&state.put, Instant::now())
    }

    /// Messages delivered per second.
    pub fn got_windows(&self) -> Windows {
        let state = self.state();
        state.windows(&state.got, Instant::now())
    }

    /// Messages stored up to yesterday's midnight, today's, and now.
    pub fn put_days(&self) -> [u64; 3] {
        let state = self.state();
        [state.put_days.yesterday, state.put_days.today, state.put.now.messages]
    }

    /// Messages delivered up to yesterday's midnight, today's, and now.
    pub fn got_days(&self) -> [u64; 3] {
        let state = self.state();
        [state.got_days.yesterday, state.got_days.today, state.got.now.messages]
    }

    /// Send throughput per topic, sorted by name.
    pub fn topics(&self) -> Vec<(Topic, Flow)> {
        let (state, now) = (self.state(), Instant::now());
        let sorted: BTreeMap<_, _> = state.topics.iter().collect();
        sorted.into_iter().map(|(name, series)| (name.clone(), state.flow(series, now))).collect()
    }

    /// Delivery throughput per consumer group and topic, sorted by name.
    pub fn groups(&self) -> Vec<(ConsumerGroup, Topic, Flow)> {
        let (state, now) = (self.state(), Instant::now());
        let pairs = state.groups.iter().flat_map(|(group, topics)| {
            topics.iter().map(move |(topic, series)| ((group, topic), series))
        });
        let sorted: BTreeMap<_, _> = pairs.collect();
        let flow = |((group, topic), series): ((&ConsumerGroup, &Topic), &Series)| {
            (group.clone(), topic.clone(), state.flow(series, now))
        };
        sorted.into_iter().map(flow).collect()
    }
}

impl RateState {
    /// Seconds since the sample `back` samples ago, or since the start.
    fn elapsed(&self, back: usize, now: Instant) -> f64 {
        let since = match self.sample_times.len().checked_sub(back) {
            Some(at) if back > 0 => self.sample_times[at],
            // A series without samples is no older than the last sample.
            _ => self.sample_times.back().copied().unwrap_or(self.begun),
        };
        now.saturating_duration_since(since).as_secs_f64().max(1.0)
    }

    #[expect(clippy::cast_precision_loss, reason = "a rate is for people")]
    fn windows(&self, series: &Series, now: Instant) -> Windows {
        Windows([1, MINUTE, TICKS].map(|back| {
            let (more, back) = series.since(back);
            more.messages as f64 / self.elapsed(back, now)
        }))
    }

    #[expect(clippy::cast_precision_loss, reason = "a rate is for people")]
    fn flow(&self, series: &Series, now: Instant) -> Flow {
        let (more, back) = series.since(MINUTE);
        let elapsed = self.elapsed(back, now);
        Flow {
            messages_per_second: more.messages as f64 / elapsed,
            bytes_per_second: more.bytes as f64 / elapsed,
            messages_in_a_day: series.in_a_day(),
            total: series.now,
        }
    }
}

/// Returns the entry of `key`, inserting it unless the map has reached `bound`.
fn find<'a, K: Hash + Eq + Clone, V: Default>(
    map: &'a mut HashMap<K, V>,
    key: &K,
    bound: usize,
) -> Option<&'a mut V> {
    if !map.contains_key(key) {
        if map.len() >= bound {
            return None;
        }
        map.insert(key.clone(), V::default());
    }
    map.get_mut(key)
}

impl std::fmt::Debug for RateState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RateState").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MESSAGE: Tally = Tally { messages: 1, bytes: 100 };

    #[test]
    fn rates_are_over_their_windows() {
        let begun = Instant::now();
        let rates = Rates::begun_at(Timestamp(0), begun);
        let topic: Topic = "t".parse().unwrap();
        let at = |tick: u32| begun + TICK * tick;
        // 20 messages in each of the first 6 ticks, then none.
        for tick in 1..=12 {
            for _ in 0..(if tick <= 6 { 20 } else { 0 }) {
                rates.sent(&topic, MESSAGE);
            }
            rates.sample_at(at(tick), Timestamp(u64::from(tick)));
        }
        let state = rates.state();
        let windows = state.windows(&state.put, at(12));
        assert_eq!(windows, Windows([0.0, 0.0, 100.0 / 110.0]));
        drop(state);
        for _ in 0..30 {
            rates.sent(&topic, MESSAGE);
        }
        let state = rates.state();
        let flow = state.flow(&state.topics[&topic], at(13));
        assert_eq!((flow.messages_per_second, flow.bytes_per_second), (0.5, 50.0));
        assert_eq!((flow.messages_in_a_day, flow.total.messages), (150, 150));
    }

    #[test]
    fn days_begin_at_midnight() {
        let begun = Instant::now();
        let rates = Rates::begun_at(Timestamp(0), begun);
        let series = (&"g".parse().unwrap(), &"t".parse().unwrap());
        rates.delivered(series, MESSAGE);
        rates.sample_at(begun, Timestamp(DAY_MS));
        rates.delivered(series, MESSAGE);
        rates.sample_at(begun, Timestamp(2 * DAY_MS));
        rates.delivered(series, MESSAGE);
        assert_eq!(rates.got_days(), [1, 2, 3]);
        assert_eq!(rates.groups()[0].2.total.messages, 3);
    }

    #[test]
    fn what_was_idle_for_a_day_is_forgotten_and_what_is_of_a_day_is_no_more() {
        let begun = Instant::now();
        let rates = Rates::begun_at(Timestamp(0), begun);
        let (idle, busy): (Topic, Topic) = ("idle".parse().unwrap(), "busy".parse().unwrap());
        rates.sent(&idle, MESSAGE);
        for hour in 1..=30 {
            rates.sent(&busy, MESSAGE);
            rates.sample_at(begun + HOUR * hour, Timestamp(0));
        }
        let topics = rates.topics();
        assert_eq!(topics.len(), 1, "{topics:?}");
        assert_eq!((topics[0].1.messages_in_a_day, topics[0].1.total.messages), (23, 30));
    }
}
