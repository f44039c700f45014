//! Runs `mqbench` as a load, and parses its report.

use std::net::SocketAddr;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tests::{Cluster, binaries};
use tokio::process::{Child, Command};

use crate::table::Table;

/// Bytes of a message of 1 KiB in the log.
pub(crate) const STORED: u64 = 1200;
/// Messages that [`fill`] sends between two checks of the log's size.
const AT_ONCE: std::ops::RangeInclusive<u64> = 4_000..=400_000;
/// Messages a second that it tries to send.
const PER_SECOND: u64 = 100_000;
/// Filling fails if the log does not grow for this many rounds.
const IDLE_ROUNDS: u32 = 5;
/// Runs of a load from which the median is taken.
pub(crate) const STEADY_RUNS: usize = 5;

/// A measurement of `mqbench`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Figure {
    pub(crate) per_second: f64,
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
    /// The longest time in which no request succeeded.
    pub(crate) pause_ms: f64,
}

impl Figure {
    pub(crate) fn latencies(self) -> String {
        let Self { p50_ms, p99_ms, pause_ms, .. } = self;
        format!("p50 {}, p99 {}, longest pause {}", ms(p50_ms), ms(p99_ms), ms(pause_ms))
    }
}

/// A load that runs.
pub(crate) struct Running(Child);

/// Starts `mqbench` against the leader of the first group.
pub(crate) async fn start(cluster: &Cluster, arguments: &[&str]) -> Result<Running> {
    let (leader, _) = cluster.leader().await;
    start_at(cluster, leader.addresses.client, arguments)
}

/// Starts `mqbench` against this access point.
pub(crate) fn start_at(cluster: &Cluster, at: SocketAddr, arguments: &[&str]) -> Result<Running> {
    let mut command = Command::new(binaries::program("mqbench"));
    command.args(arguments).arg("--json");
    command.args(["--endpoint", &at.to_string()]);
    command.arg("--disk").arg(cluster.scratch.path());
    command.stdout(Stdio::piped()).kill_on_drop(true);
    Ok(Running(command.spawn().context("start mqbench")?))
}

impl Running {
    /// Waits for the load to end, and returns its first measurement.
    pub(crate) async fn figure(self) -> Result<Figure> {
        let json = self.end().await?;
        let figure = &json["figures"][0];
        let number = |value: &Value| {
            value.as_f64().with_context(|| format!("a figure without a number: {json:#}"))
        };
        Ok(Figure {
            per_second: number(&figure["messages_per_second"])?,
            p50_ms: number(&figure["latency"]["p50_ms"])?,
            p99_ms: number(&figure["latency"]["p99_ms"])?,
            pause_ms: number(&figure["longest_gap_ms"])?,
        })
    }
}

impl Running {
    /// Waits for the load to end, and returns its report.
    async fn end(self) -> Result<Value> {
        let output = self.0.wait_with_output().await.context("wait for mqbench")?;
        ensure!(output.status.success(), "mqbench: {}", output.status);
        serde_json::from_slice(&output.stdout).context("parse mqbench's report")
    }
}

/// Runs a load to its end.
pub(crate) async fn figure(cluster: &Cluster, arguments: &[&str]) -> Result<Figure> {
    start(cluster, arguments).await?.figure().await
}

/// The median of several runs, by p99: a single run is decided by the disk's longest pause. Its
/// pause is the longest of all runs.
pub(crate) async fn steady(cluster: &Cluster, arguments: &[&str]) -> Result<Figure> {
    let mut runs = Vec::with_capacity(STEADY_RUNS);
    for _ in 0..STEADY_RUNS {
        runs.push(figure(cluster, arguments).await?);
    }
    runs.sort_by(|one, other| one.p99_ms.total_cmp(&other.p99_ms));
    Ok(Figure { pause_ms: longest_pause(runs.iter().copied()), ..runs[STEADY_RUNS / 2] })
}

pub(crate) fn longest_pause(runs: impl Iterator<Item = Figure>) -> f64 {
    runs.map(|run| run.pause_ms).fold(0.0, f64::max)
}

/// Sends at a steady rate well below the cluster's capacity, to measure latency.
pub(crate) fn paced<'a>(topic: &'a str, duration: &'a str) -> [&'a str; 7] {
    ["produce", "--topic", topic, "--rate", "2000", "--duration", duration]
}

/// How a log was filled.
pub(crate) struct Filled {
    pub(crate) took: Duration,
    /// The longest time in which no send succeeded.
    pub(crate) pause_ms: f64,
}

/// Fills the log up to `bytes` with batches of 1 KiB messages.
pub(crate) async fn fill(cluster: &Cluster, topic: &str, bytes: u64) -> Result<Filled> {
    let started = Instant::now();
    let mut pause_ms = 0.0_f64;
    let (leader, _) = cluster.leader().await;
    let mut end = log_end(&leader).await?;
    let mut idle = 0;
    while end < bytes {
        // A little more than is missing, so that a second round is the exception.
        let missing = (bytes - end) / STORED * 17 / 16;
        let messages = missing.clamp(*AT_ONCE.start(), *AT_ONCE.end());
        let seconds = messages.div_ceil(PER_SECOND);
        let duration = format!("{seconds}s");
        let rate = messages.div_ceil(seconds).to_string();
        let arguments = ["produce", "--topic", topic, "--duration", &duration, "--rate", &rate];
        let batches = ["--batch", "64", "--in-flight", "32", "--warm-up", "0s"];
        let report = start(cluster, &[&arguments[..], &batches].concat()).await?.end().await?;
        let gap = report["figures"][0]["longest_gap_ms"].as_f64();
        pause_ms = pause_ms.max(gap.with_context(|| format!("no longest gap: {report:#}"))?);

        let now = log_end(&leader).await?;
        idle = if now > end { 0 } else { idle + 1 };
        ensure!(idle < IDLE_ROUNDS, "the log does not grow beyond {now} bytes");
        end = now;
    }
    Ok(Filled { took: started.elapsed(), pause_ms })
}

pub(crate) async fn log_end(node: &tests::node::Node) -> Result<u64> {
    let end = node.metric("raftmq_log_end_offset").await?;
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a log offset")]
    Ok(end as u64)
}

/// Whether `bytes` for each replica fit on the disk, with some to spare. If not, notes that in the
/// table.
pub(crate) fn fits(cluster: &Cluster, label: &str, bytes: u64, table: &mut Table) -> Result<bool> {
    const SPARE: u64 = 8 << 30;
    let found = rustix::fs::statvfs(cluster.scratch.path())?;
    let free = found.f_bavail * found.f_frsize;
    let needed = bytes * cluster.nodes.len() as u64 + SPARE;
    if needed > free {
        let needed = needed >> 20;
        let free = free >> 20;
        table.note(label, format!("left out: {needed} MiB of disk needed, {free} MiB free"));
    }
    Ok(needed <= free)
}

/// `1.23 ms`.
pub(crate) fn ms(value: f64) -> String {
    format!("{value:.2} ms")
}

/// Adds a row whose target is a p99 of at most `times` that of `before`.
pub(crate) fn beside(table: &mut Table, label: &str, now: Figure, before: Figure, times: f64) {
    let ratio = now.p99_ms / before.p99_ms;
    let measured = format!("{}; p99 is {ratio:.1}x", now.latencies());
    table.check(label, measured, format!("p99 at most {times}x"), ratio <= times);
}

pub(crate) fn median_ms(mut times: Vec<Duration>) -> f64 {
    times.sort_unstable();
    times[times.len() / 2].as_secs_f64() * 1e3
}
