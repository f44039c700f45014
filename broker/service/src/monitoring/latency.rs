//! The latency of sends over the last minute, and the longest send and read, for `brokerStatus`.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use proto::clock::millis;

use super::rates::MINUTE;

/// Exclusive upper bounds of the buckets in ms. The last bucket has none.
const BOUNDS: [u32; 21] = [
    1, 2, 3, 5, 7, 10, 15, 20, 30, 50, 75, 100, 150, 200, 500, 1000, 2000, 3000, 4000, 5000, 10_000,
];
const BUCKETS: usize = BOUNDS.len() + 1;
/// RocketMQ's ranges, each with its upper bound among [`BOUNDS`].
const RANGES: [(&str, u32); 13] = [
    ("<=0ms", 1),
    ("0~10ms", 10),
    ("10~50ms", 50),
    ("50~100ms", 100),
    ("100~200ms", 200),
    ("200~500ms", 500),
    ("500ms~1s", 1000),
    ("1~2s", 2000),
    ("2~3s", 3000),
    ("3~4s", 4000),
    ("4~5s", 5000),
    ("5~10s", 10_000),
    ("10s~", u32::MAX),
];

#[derive(Debug, Default)]
pub struct Latency {
    sends: [AtomicU64; BUCKETS],
    /// Earlier values of `sends`, oldest first.
    samples: Mutex<VecDeque<[u64; BUCKETS]>>,
    longest_send_ms: AtomicU64,
    longest_read_ms: AtomicU64,
}

impl Latency {
    pub(crate) fn sent(&self, took: Duration) {
        let ms = millis(took);
        let bucket = BOUNDS.partition_point(|bound| u64::from(*bound) <= ms);
        self.sends[bucket].fetch_add(1, Ordering::Relaxed);
        raise(&self.longest_send_ms, ms);
    }

    /// Records the reading of one response's messages from the log.
    pub(crate) fn read(&self, took: Duration) {
        raise(&self.longest_read_ms, millis(took));
    }

    /// Call it every [`super::rates::TICK`].
    pub fn sample(&self) {
        let mut samples = self.samples.lock();
        samples.push_back(self.counts());
        if samples.len() > MINUTE {
            samples.pop_front();
        }
    }

    fn counts(&self) -> [u64; BUCKETS] {
        self.sends.each_ref().map(|count| count.load(Ordering::Relaxed))
    }

    /// The entries of the runtime table.
    pub(crate) fn entries(&self) -> [(&'static str, String); 5] {
        let samples = self.samples.lock();
        let mut counts = self.counts();
        for (count, before) in counts.iter_mut().zip(samples.front().into_iter().flatten()) {
            *count -= before;
        }
        [
            ("getMessageEntireTimeMax", self.longest_read_ms.load(Ordering::Relaxed).to_string()),
            ("putMessageEntireTimeMax", self.longest_send_ms.load(Ordering::Relaxed).to_string()),
            ("putMessageDistributeTime", distribution(&counts)),
            ("putLatency99", format!("{:.2}", quantile(&counts, 0.99))),
            ("putLatency999", format!("{:.2}", quantile(&counts, 0.999))),
        ]
    }
}

/// Writes only for a new maximum, so that threads do not contend.
fn raise(max: &AtomicU64, value: u64) {
    if value > max.load(Ordering::Relaxed) {
        max.fetch_max(value, Ordering::Relaxed);
    }
}

fn distribution(counts: &[u64; BUCKETS]) -> String {
    let mut sums = [0; RANGES.len()];
    for (count, bound) in counts.iter().zip(BOUNDS.into_iter().chain([u32::MAX])) {
        sums[RANGES.partition_point(|(_, upper)| *upper < bound)] += count;
    }
    let ranges = RANGES.iter().zip(sums).map(|((name, _), sum)| format!("[{name}]:{sum}"));
    ranges.collect::<Vec<_>>().join(" ")
}

/// In ms, interpolated within its bucket; at most the last bound.
fn quantile(counts: &[u64; BUCKETS], share: f64) -> f64 {
    let mut rank = counts.iter().sum::<u64>() as f64 * share;
    let mut lower = 0.0;
    for (count, upper) in counts.iter().map(|count| *count as f64).zip(BOUNDS.map(f64::from)) {
        if rank <= count {
            return lower + (upper - lower) * rank / count.max(1.0);
        }
        rank -= count;
        lower = upper;
    }
    lower
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sends_count_for_a_minute_and_the_maximum_stays() {
        let latency = Latency::default();
        latency.sample();
        for ms in [0; 98].into_iter().chain([10, 12_000]) {
            latency.sent(Duration::from_millis(ms));
        }
        let [_, longest, ranges, p99, p999] = latency.entries().map(|(_, value)| value);
        assert_eq!([longest, p99, p999], ["12000", "15.00", "10000.00"]);
        assert!(ranges.starts_with("[<=0ms]:98 [0~10ms]:0 [10~50ms]:1 [50~"), "{ranges}");
        assert!(ranges.ends_with("[5~10s]:0 [10s~]:1"), "{ranges}");
        (0..MINUTE).for_each(|_| latency.sample());
        let [_, longest, _, p99, _] = latency.entries().map(|(_, value)| value);
        assert_eq!([longest, p99], ["12000", "0.00"]);
    }
}
