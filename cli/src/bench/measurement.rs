//! Measurements with their conditions, as a table and as JSON.

use proto::units::display_size;
use serde::Serialize;
use serde_json::{Value, json};

use super::{
    cluster::ClusterInfo,
    consume::{Ack, ConsumeArgs, ConsumeStats},
    disk::DiskLatency,
    load::LoadArgs,
    produce::ProduceStats,
    recorder::{Percentiles, Summary},
    units::format_ms,
};
use crate::output::{Report, Rows};

/// One row of the results.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Measurement {
    pub(super) what: String,
    /// The server's address.
    pub(super) target: String,
    #[serde(flatten)]
    pub(super) cluster: ClusterInfo,
    /// Number of concurrent requests.
    pub(super) in_flight: usize,
    pub(super) connections: usize,
    /// Messages per request.
    pub(super) batch: usize,
    /// Body size in bytes.
    pub(super) size: usize,
    /// The target rate of an open loop, in messages per second; `None` for a closed loop.
    pub(super) rate: Option<u64>,
    #[serde(flatten)]
    pub(super) summary: Summary,
    /// Scheduled sends that were skipped because no sender was free.
    pub(super) not_sent: u64,
    /// Whether only the latency is meaningful: the sampling rate is not a throughput.
    #[serde(skip)]
    latency_only: bool,
}

impl Measurement {
    pub(super) fn of_sends(
        what: &str,
        target: &str,
        cluster: &ClusterInfo,
        load: &LoadArgs,
        produced: &ProduceStats,
    ) -> Self {
        Self {
            what: what.into(),
            target: target.into(),
            cluster: cluster.clone(),
            in_flight: load.in_flight,
            connections: load.connections,
            batch: load.batch,
            size: load.size,
            rate: load.rate.map(Into::into),
            summary: produced.sends.clone(),
            not_sent: produced.not_sent,
            latency_only: false,
        }
    }

    /// The measurements of receives and of acknowledgements.
    pub(super) fn of_consumption(
        target: &str,
        cluster: &ClusterInfo,
        load: &LoadArgs,
        args: &ConsumeArgs,
        consumed: &ConsumeStats,
    ) -> [Self; 2] {
        let receive = Self {
            what: "receive".into(),
            target: target.into(),
            cluster: cluster.clone(),
            in_flight: args.receivers,
            connections: load.connections,
            batch: args.receive_batch,
            size: load.size,
            rate: None,
            summary: consumed.receives.clone(),
            not_sent: 0,
            latency_only: false,
        };
        let (in_flight, batch) = match args.ack {
            Ack::Each => (args.receivers * args.receive_batch, 1),
            Ack::Together => (args.receivers, args.receive_batch),
        };
        let ack = Self {
            what: "ack".into(),
            in_flight,
            batch,
            summary: consumed.acks.clone(),
            ..receive.clone()
        };
        [receive, ack]
    }

    /// A measurement of latency only.
    pub(super) fn of_latency(
        what: &str,
        target: &str,
        cluster: &ClusterInfo,
        load: &LoadArgs,
        latency: Percentiles,
        seconds: f64,
    ) -> Self {
        let summary = Summary {
            seconds,
            requests: latency.samples,
            messages: latency.samples,
            #[expect(clippy::cast_precision_loss, reason = "counts are far below 2^53")]
            messages_per_second: latency.samples as f64 / seconds,
            latency: Some(latency),
            failures: [].into(),
            longest_gap_ms: latency.max_ms,
        };
        Self {
            what: what.into(),
            target: target.into(),
            cluster: cluster.clone(),
            in_flight: 1,
            connections: load.connections,
            batch: 1,
            size: load.size,
            rate: None,
            summary,
            not_sent: 0,
            latency_only: true,
        }
    }

    pub(super) fn per_second(&self) -> f64 {
        self.summary.messages_per_second
    }

    pub(super) fn p50_ms(&self) -> Option<f64> {
        self.summary.latency.map(|latency| latency.p50_ms)
    }
}

/// The results of one command.
#[derive(Clone, Debug)]
pub(super) struct Results {
    disk: DiskLatency,
    measurements: Vec<Measurement>,
    ratios: Vec<Ratio>,
    notes: Vec<String>,
}

/// The ratio of two measurements of the same run.
#[derive(Clone, Debug, Serialize)]
struct Ratio {
    what: String,
    value: f64,
}

impl Results {
    pub(super) fn new(disk: DiskLatency) -> Self {
        Self { disk, measurements: Vec::new(), ratios: Vec::new(), notes: Vec::new() }
    }

    pub(super) fn push(&mut self, measurement: Measurement) {
        if measurement.not_sent > 0 {
            self.notes.push(format!(
                "{}: {} scheduled sends were skipped: the target, or --in-flight {}, cannot \
                 sustain this rate",
                measurement.what, measurement.not_sent, measurement.in_flight
            ));
        }
        for (failure, count) in &measurement.summary.failures {
            self.notes.push(format!("{}: {count} failed with {failure}", measurement.what));
        }
        self.measurements.push(measurement);
    }

    /// Adds a ratio, unless the denominator is zero.
    pub(super) fn ratio(&mut self, what: &str, numerator: f64, denominator: f64) {
        if denominator > 0.0 {
            self.ratios.push(Ratio { what: what.into(), value: numerator / denominator });
        }
    }

    pub(super) fn note(&mut self, text: impl Into<String>) {
        self.notes.push(text.into());
    }

    pub(super) fn into_report(self) -> Report {
        let mut rows = Rows::new([
            "what",
            "replicas",
            "flush",
            "in flight",
            "batch",
            "size",
            "msg/s",
            "MiB/s",
            "p50 ms",
            "p90",
            "p99",
            "p99.9",
            "max",
            "gap",
            "failed",
        ]);
        self.measurements.iter().for_each(|measurement| rows.push(row(measurement)));
        let mut report = Report::new(self.as_json()).rows(rows);
        for ratio in &self.ratios {
            report = report.line(format!("{}: {:.2}", ratio.what, ratio.value));
        }
        for note in &self.notes {
            report = report.line(note);
        }
        report.line(format!(
            "fdatasync of {} on this machine: p50 {} ms, p99 {} ms",
            display_size(self.disk.write_bytes as u64),
            format_ms(self.disk.p50_ms),
            format_ms(self.disk.p99_ms)
        ))
    }

    fn as_json(&self) -> Value {
        json!({
            "figures": self.measurements,
            "ratios": self.ratios,
            "notes": self.notes,
            "fdatasync": self.disk,
        })
    }
}

#[expect(clippy::cast_precision_loss, reason = "sizes are far below 2^53")]
fn row(measurement: &Measurement) -> [String; 15] {
    let latency = |of: fn(&Percentiles) -> f64| {
        measurement.summary.latency.as_ref().map_or("-".into(), |latency| format_ms(of(latency)))
    };
    let throughput = |text: String| if measurement.latency_only { "-".into() } else { text };
    [
        measurement.what.clone(),
        measurement.cluster.replicas.map_or("unknown".into(), |n| n.to_string()),
        measurement.cluster.flush.clone(),
        measurement.in_flight.to_string(),
        measurement.batch.to_string(),
        display_size(measurement.size as u64),
        throughput(format!("{:.0}", measurement.per_second())),
        throughput(format!(
            "{:.1}",
            measurement.per_second() * measurement.size as f64 / f64::from(1 << 20)
        )),
        latency(|l| l.p50_ms),
        latency(|l| l.p90_ms),
        latency(|l| l.p99_ms),
        latency(|l| l.p999_ms),
        latency(|l| l.max_ms),
        throughput(format!("{:.0}", measurement.summary.longest_gap_ms)),
        measurement.summary.failed().to_string(),
    ]
}
