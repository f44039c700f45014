//! Rates and lags of the last ten minutes, for charts. Every replica samples its own state, so that
//! a new leader has them too.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use gateway_core::run_blocking;
use parking_lot::{Mutex, MutexGuard};
use proto::ErrorChain;
use proto::{ConsumerGroup, Topic, admin::TrafficSample, clock::wall_now};

use super::TrafficOps;
use crate::{machine::Series, replica::Error};

/// Samples are taken at multiples of this, so that those of all broker groups can be added.
const INTERVAL_MS: u64 = 5000;
const WINDOW_MS: u64 = 600_000;
/// Topics and consumer groups with traffic or lag in one sample. The busiest are kept.
const MAX_SUBJECTS: usize = 2048;
/// The pause after a sample, as a multiple of the time that it took.
const PAUSE_FACTOR: u32 = 100;
const MAX_PAUSE: Duration = Duration::from_mins(1);
/// A replica with more unapplied entries is catching up, which would look like a burst of traffic.
const MAX_UNAPPLIED: u64 = 10_000;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    All,
    Topic(Topic),
    Group(ConsumerGroup),
}

/// Messages since the previous sample, and the lag.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Point {
    produced: u64,
    delivered: u64,
    lag: u64,
}

#[derive(Debug)]
struct Sample {
    /// The numbers of the intervals since 1970 that it covers.
    ticks: std::ops::RangeInclusive<u64>,
    seconds: f64,
    /// Sorted; without those that are all 0.
    points: Box<[(Subject, Point)]>,
}

#[derive(Debug, Default)]
pub(crate) struct Samples(Mutex<VecDeque<Sample>>);

impl Samples {
    fn lock(&self) -> MutexGuard<'_, VecDeque<Sample>> {
        self.0.lock()
    }

    fn push(&self, sample: Sample) {
        let oldest = sample.ticks.end().saturating_sub(WINDOW_MS / INTERVAL_MS);
        let mut all = self.lock();
        // The clock may have been set back.
        all.retain(|kept| (oldest..*sample.ticks.start()).contains(kept.ticks.end()));
        if !sample.ticks.is_empty() && *sample.ticks.start() >= oldest {
            all.push_back(sample);
        }
    }

    /// Oldest first.
    pub(crate) fn of(&self, subject: &Subject) -> Vec<TrafficSample> {
        let mut history = Vec::new();
        for Sample { ticks, seconds, points } in &*self.lock() {
            let point = match points.binary_search_by(|(known, _)| known.cmp(subject)) {
                Ok(at) => points[at].1,
                Err(_) if points.len() < MAX_SUBJECTS => Point::default(),
                Err(_) => continue,
            };
            history.extend(ticks.clone().map(|tick| TrafficSample {
                time_ms: tick * INTERVAL_MS,
                lag: point.lag,
                produced_per_second: point.produced as f64 / seconds,
                delivered_per_second: point.delivered as f64 / seconds,
            }));
        }
        history
    }
}

/// Runs until dropped.
pub async fn run(ops: Arc<TrafficOps>) {
    let mut previous = None;
    loop {
        let now = wall_now().0;
        tokio::time::sleep(Duration::from_millis(INTERVAL_MS - now % INTERVAL_MS)).await;
        let status = ops.replica.group.status();
        let [last, applied] =
            [status.last, status.applied].map(|index| index.map_or(0, |index| index.0));
        if status.leader.is_none() || last.saturating_sub(applied) > MAX_UNAPPLIED {
            previous = None;
            continue;
        }
        let tick = now / INTERVAL_MS + 1;
        let started = Instant::now();
        let traffic = ops.replica_traffic(None);
        if let Some((last_tick, then, before)) = previous.take() {
            let seconds = started.duration_since(then).as_secs_f64();
            let counts = traffic.since(&before);
            let sampler = Arc::clone(&ops);
            // A walk over a million queues would hold up the clients of this thread.
            match run_blocking(move || points(&sampler, &counts)).await {
                Ok(points) => {
                    ops.samples.push(Sample { ticks: last_tick + 1..=tick, seconds, points });
                }
                Err(error) => tracing::debug!(error = %ErrorChain(&error), "failed to sample lags"),
            }
        }
        previous = Some((tick, started, traffic));
        let pause = (started.elapsed() * PAUSE_FACTOR).clamp(Duration::from_secs(1), MAX_PAUSE);
        tokio::time::sleep(pause).await;
    }
}

fn points(
    ops: &TrafficOps,
    counts: &HashMap<Series, u64>,
) -> Result<Box<[(Subject, Point)]>, Error> {
    let count = |series| counts.get(&series).copied().unwrap_or(0);
    let total = Point { produced: count(Series::Put), delivered: count(Series::Got), lag: 0 };
    let mut points = vec![(Subject::All, total)];
    let mut deliveries = HashMap::new();
    for (series, &messages) in counts {
        if let Series::Sent(topic) = series {
            let point = Point { produced: messages, ..Point::default() };
            points.push((Subject::Topic(topic.clone()), point));
        } else if let Series::Delivered(group, _) = series {
            *deliveries.entry(group).or_insert(0) += messages;
        }
    }
    for group in ops.view.group_names() {
        let lags = ops.view.lags(&group)?;
        let lag = lags.iter().map(|(_, lag)| lag).sum();
        let topics: BTreeSet<Topic> = lags.into_iter().map(|(topic, _)| topic).collect();
        let produced = topics.into_iter().map(|topic| count(Series::Sent(topic))).sum();
        let delivered = deliveries.get(&group).copied().unwrap_or(0);
        points.push((Subject::Group(group), Point { produced, delivered, lag }));
    }
    points.retain(|(_, point)| *point != Point::default());
    points
        .sort_by_key(|(_, point)| std::cmp::Reverse((point.produced + point.delivered, point.lag)));
    points.truncate(MAX_SUBJECTS);
    points.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(points.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_fill_their_intervals_expire_and_survive_clock_steps() {
        let samples = Samples::default();
        let push = |first, last| {
            let points = [(Subject::All, Point { produced: 20, delivered: 0, lag: 0 })].into();
            samples.push(Sample { ticks: first..=last, seconds: 10.0, points });
            samples
                .of(&Subject::All)
                .iter()
                .map(|sample| sample.time_ms / INTERVAL_MS)
                .collect::<Vec<_>>()
        };
        assert_eq!(push(1, 2), [1, 2]);
        assert_eq!(samples.of(&Subject::All)[0].produced_per_second.to_string(), "2");
        assert_eq!(samples.of(&Subject::Topic("idle".parse().unwrap())).len(), 2);
        assert_eq!(push(120, 120), [1, 2, 120]);
        assert_eq!(push(123, 123), [120, 123]);
        assert_eq!(push(122, 122), [120, 122]);
        assert!(push(123, 9_000_000).is_empty());
    }
}
