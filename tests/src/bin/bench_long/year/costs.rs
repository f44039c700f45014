//! Measures the resource usage and latencies of a quiet broker group.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use jepsen::Outcome;
use proto::admin::MakeSnapshotRequest;
use tests::Cluster;
use tests::node::Node;
use tokio::time::sleep;

use crate::bound::Bound;
use crate::load;
use crate::restart::ready;

/// The topic of the measured sends.
pub(super) const TOPIC: &str = "latency";
/// The size of the state rises until the next compaction, so the largest of these days counts.
const STATE_DAYS: usize = 10;
/// Longer than idle threads and freed memory are kept.
const SETTLE: Duration = Duration::from_secs(12);
const IDLE: Duration = Duration::from_secs(15);
/// `USER_HZ`, the unit of CPU time in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;
const REPEATS: usize = 7;

/// A resource that does not level off runs out in some later year.
const LEVEL: Bound = Bound::Ratio(1.2);
/// An operator who asks for a snapshot notices no wait.
const SNAPSHOT: Bound = Bound::Millis(100.0);
/// An old broker group with little data starts as quickly as a new one with 4 GiB of log must.
const START: Bound = Bound::Millis(1000.0);
/// A send takes a tenth of a request that should respond within 100 ms.
const SEND_P99: Bound = Bound::Millis(10.0);

#[derive(Debug)]
pub(super) struct Costs {
    memory_mib: f64,
    open_files: f64,
    threads: f64,
    state_kib: f64,
    idle_cpu_percent: f64,
    snapshot_ms: f64,
    start_ms: f64,
    send_p99_ms: f64,
}

impl Costs {
    /// `state_bytes` has the leader's size of each day so far.
    pub(super) async fn measure(
        cluster: &Cluster,
        leader: &Node,
        follower: &Node,
        state_bytes: &[u64],
    ) -> Result<Self> {
        let snapshot_ms = snapshot_ms(cluster, leader).await?;
        let start_ms = start_ms(follower).await?;
        cluster.replicas_agree().await;
        let send_p99_ms = send_p99_ms(cluster).await?;

        sleep(SETTLE).await;
        let before = cpu_ticks(leader)?;
        sleep(IDLE).await;
        let idle_seconds = (cpu_ticks(leader)? - before) / TICKS_PER_SECOND;
        let state_bytes = state_bytes.iter().rev().take(STATE_DAYS).max().context("no day")?;
        Ok(Self {
            memory_mib: leader.anonymous_memory()? as f64 / f64::from(1 << 20),
            open_files: fs::read_dir(process_file(leader, "fd")?)?.count() as f64,
            threads: fs::read_dir(process_file(leader, "task")?)?.count() as f64,
            state_kib: (state_bytes >> 10) as f64,
            idle_cpu_percent: 100.0 * idle_seconds / IDLE.as_secs_f64(),
            snapshot_ms,
            start_ms,
            send_p99_ms,
        })
    }

    pub(super) fn named(&self) -> [(&'static str, f64, Bound); 8] {
        [
            ("anonymous memory, MiB", self.memory_mib, LEVEL),
            ("open files", self.open_files, LEVEL),
            ("threads", self.threads, LEVEL),
            ("state on disk, KiB", self.state_kib, LEVEL),
            ("idle CPU, %", self.idle_cpu_percent, LEVEL),
            ("snapshot, ms", self.snapshot_ms, SNAPSHOT),
            ("start after SIGKILL, ms", self.start_ms, START),
            ("p99 of a send, ms", self.send_p99_ms, SEND_P99),
        ]
    }
}

pub(super) async fn send_p99_ms(cluster: &Cluster) -> Result<f64> {
    let sends = ["produce", "--topic", TOPIC, "--rate", "500", "--duration", "3s"];
    Ok(load::steady(cluster, &sends).await?.p99_ms)
}

pub(super) fn state_bytes(node: &Node) -> Result<u64> {
    // A compaction may delete a file meanwhile.
    let files = fs::read_dir(node.directory().join("state"))?;
    Ok(files.filter_map(|file| file.ok()?.metadata().ok()).map(|file| file.len()).sum())
}

fn process_file(node: &Node, name: &str) -> Result<String> {
    Ok(format!("/proc/{}/{name}", node.process().pid().context("not running")?))
}

fn cpu_ticks(node: &Node) -> Result<f64> {
    let stat = fs::read_to_string(process_file(node, "stat")?)?;
    let (_, after_name) = stat.rsplit_once(')').context("a process has a name")?;
    let user_and_system = after_name.split_whitespace().skip(11).take(2);
    user_and_system.map(|ticks| Ok(ticks.parse::<f64>()?)).sum()
}

async fn snapshot_ms(cluster: &Cluster, leader: &Node) -> Result<f64> {
    let request =
        MakeSnapshotRequest { broker_name: cluster.broker_name.clone(), node_id: leader.id };
    let producer = cluster.producer(TOPIC);
    let mut admin = leader.rpc().admin();
    let mut times = Vec::new();
    for _ in 0..REPEATS {
        // Without a new entry, the last snapshot would do.
        ensure!(producer.send_one().await == Outcome::Done, "a send failed");
        let began = Instant::now();
        let error = admin.make_snapshot(request.clone()).await?.into_inner().error;
        ensure!(error.is_none(), "snapshot: {error:?}");
        times.push(began.elapsed());
    }
    Ok(load::median_ms(times))
}

async fn start_ms(follower: &Node) -> Result<f64> {
    let mut times = Vec::new();
    for _ in 0..REPEATS {
        follower.kill();
        let began = Instant::now();
        follower.start();
        ready(follower, began).await?;
        times.push(began.elapsed());
    }
    Ok(load::median_ms(times))
}
