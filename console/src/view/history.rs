//! The samples behind the charts. The admin API has counters but no history, so each view of a page
//! adds one sample.

use std::{
    collections::{HashMap, VecDeque},
    sync::Mutex,
    time::{Duration, Instant},
};

/// How far back a chart reaches.
const WINDOW: Duration = Duration::from_mins(10);
/// Views that follow each other more closely add no sample.
const INTERVAL: Duration = Duration::from_millis(900);
/// Maximum pages with a history; the least recently viewed is evicted.
const SERIES: usize = 128;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Sample {
    /// Identifies the summed sources. No rate is computed between sums over different sources.
    pub(crate) sources: u64,
    pub(crate) produced: u64,
    pub(crate) consumed: u64,
    pub(crate) lag: u64,
}

/// Seconds relative to now, and a value.
pub(crate) type Points = Vec<(f64, f64)>;

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Trend {
    /// Messages per second.
    pub(crate) produced: Points,
    /// Messages per second.
    pub(crate) consumed: Points,
    pub(crate) lag: Points,
}

type Series = VecDeque<(Instant, Sample)>;

/// Keyed by user and page, so that no user sees samples taken with another's permissions.
#[derive(Debug, Default)]
pub(crate) struct History(Mutex<HashMap<(String, String), Series>>);

impl History {
    /// Adds the sample, if there is one, and returns the page's history.
    pub(crate) fn record(&self, user: &str, page: &str, sample: Option<Sample>) -> Trend {
        let (key, now) = ((user.to_owned(), page.to_owned()), Instant::now());
        let mut all = self.0.lock().expect("no holder panics");
        if let Some(sample) = sample {
            if all.len() >= SERIES && !all.contains_key(&key) {
                let stalest = all.iter().min_by_key(|(_, series)| series.back().map(|(at, _)| *at));
                let stalest = stalest.map(|(key, _)| key.clone()).unwrap_or_default();
                all.remove(&stalest);
            }
            let series = all.entry(key.clone()).or_default();
            if series.back().is_none_or(|(last, _)| now.duration_since(*last) >= INTERVAL) {
                series.push_back((now, sample));
            }
        }
        all.get_mut(&key).map(|series| trend(series, now)).unwrap_or_default()
    }
}

fn trend(series: &mut Series, now: Instant) -> Trend {
    series.retain(|(at, _)| now.duration_since(*at) <= WINDOW);
    let x = |at: Instant| -now.duration_since(at).as_secs_f64();
    let rates = |counter: fn(&Sample) -> u64| {
        let pairs = series.iter().zip(series.iter().skip(1));
        let comparable = pairs.filter(|((_, before), (_, after))| before.sources == after.sources);
        let rates = comparable.filter_map(|((from, before), (to, after))| {
            let count = counter(after).checked_sub(counter(before))?;
            Some((x(*to), count as f64 / to.duration_since(*from).as_secs_f64()))
        });
        rates.collect()
    };
    Trend {
        produced: rates(|sample| sample.produced),
        consumed: rates(|sample| sample.consumed),
        lag: series.iter().map(|(at, sample)| (x(*at), sample.lag as f64)).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_source_or_a_counter_that_falls_gives_no_rate() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let samples = [(0, 1, 10), (2, 1, 30), (4, 2, 900), (6, 2, 0), (8, 2, 4)];
        let samples = samples.map(|(seconds, sources, produced)| {
            (at(seconds), Sample { sources, produced, consumed: 0, lag: 0 })
        });
        let mut series = Series::from(samples);
        assert_eq!(trend(&mut series, at(10)).produced, [(-8.0, 10.0), (-2.0, 2.0)]);
        assert_eq!(trend(&mut series, at(10) + WINDOW), Trend::default());
    }
}
