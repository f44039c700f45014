//! A full or slow disk on one replica at a time.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::history::{Action, Event, History, Outcome};
use crate::db::{Cluster, Disk, Member, status};

/// Longer than the interval of retention, so that an eviction would happen.
const FAULT: Duration = Duration::from_secs(8);
/// A slow disk blocks writes for this long, then passes them for [`SLOW_GAP`].
const SLOW_STALL: Duration = Duration::from_secs(2);
const SLOW_GAP: Duration = Duration::from_millis(20);
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// How long all replicas are ready before the next fault.
const HEALTHY: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, Clone, Copy)]
enum Fault {
    /// Another process fills the disk to this percentage.
    Full(u64),
    Slow,
}

/// Injects rounds of faults until `until`.
pub(super) async fn inject(
    cluster: &Arc<Cluster>,
    history: &History,
    mut random: StdRng,
    until: Instant,
) -> Result<()> {
    let mut round = [Fault::Full(97), Fault::Full(100), Fault::Slow];
    loop {
        round.shuffle(&mut random);
        for fault in round {
            let is_leader = random.random();
            let follower = random.random_range(0..2);
            let index = on(cluster, move |cluster| Ok(pick(cluster, is_leader, follower))).await?;
            let action = match fault {
                Fault::Full(percent) => {
                    on_disk(cluster, index, move |disk| disk.fill_to(percent)).await?;
                    sleep(FAULT).await;
                    on_disk(cluster, index, Disk::empty).await?;
                    Action::FullDisk
                }
                Fault::Slow => {
                    for _ in 0..FAULT.as_secs() / SLOW_STALL.as_secs() {
                        on_disk(cluster, index, Disk::freeze).await?;
                        sleep(SLOW_STALL).await;
                        on_disk(cluster, index, Disk::thaw).await?;
                        sleep(SLOW_GAP).await;
                    }
                    Action::SlowDisk
                }
            };
            let what = format!("{fault:?} on {} for {FAULT:?}", cluster.nodes[index].name);
            history.record(Event::Nemesis { action, what, deletes: vec![], outcome: Outcome::Ok });
            recover(cluster, index).await?;
        }
        if Instant::now() > until {
            return Ok(());
        }
    }
}

/// The index of the leader, or of the first or second follower.
fn pick(cluster: &Cluster, is_leader: bool, follower: usize) -> usize {
    let statuses: Vec<_> = cluster.nodes.iter().map(|node| node.status().ok()).collect();
    let leader = status::leader(&statuses).map_or(0, |(index, _)| index);
    if is_leader { leader } else { (leader + 1 + follower) % cluster.nodes.len() }
}

/// Restarts the replica if it exited on a full disk, and waits until all have been ready for
/// [`HEALTHY`].
async fn recover(cluster: &Arc<Cluster>, index: usize) -> Result<()> {
    let since = Instant::now();
    let mut ready_since = since;
    while ready_since.elapsed() < HEALTHY {
        ensure!(
            since.elapsed() < RECOVERY_TIMEOUT,
            "the replicas did not recover from a disk fault"
        );
        cluster.nodes[index].start();
        if !on(cluster, |cluster| Ok(cluster.nodes.iter().all(Member::is_ready))).await? {
            ready_since = Instant::now();
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

async fn on_disk(
    cluster: &Arc<Cluster>,
    index: usize,
    work: impl FnOnce(&Disk) -> Result<()> + Send + 'static,
) -> Result<()> {
    on(cluster, move |cluster| work(cluster.nodes[index].disk()?)).await
}

/// Runs blocking work.
async fn on<T: Send + 'static>(
    cluster: &Arc<Cluster>,
    work: impl FnOnce(&Cluster) -> Result<T> + Send + 'static,
) -> Result<T> {
    let cluster = Arc::clone(cluster);
    spawn_blocking(move || work(&cluster)).await?
}
