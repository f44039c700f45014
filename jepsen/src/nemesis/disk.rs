//! Power failures, full disks and frozen disks.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use rand::RngExt;
use rand::rngs::StdRng;

use super::proofs::threads_in_disk_wait;
use super::{Class, Effect, Indices, Tools, on_each};
use crate::db::Disk;

/// The duration of each stall of a slow disk, and of the gaps between stalls, in ms.
const STALL_MS: std::ops::Range<u64> = 30..150;
const GAP_MS: std::ops::Range<u64> = 5..40;
/// How long syncs block before a power failure with torn writes, in ms.
const HANGS_MS: std::ops::Range<u64> = 1..60;

/// Cuts the power: the disks lose all unsynced data.
pub(super) async fn cut_power(tools: &Arc<Tools>, indices: &Indices) -> Result<Effect> {
    power_cycle(tools, indices, |disk, _| disk.cut_power()).await
}

/// Cuts the power: the disks lose an arbitrary part of their unsynced data.
pub(super) async fn tear(
    tools: &Arc<Tools>,
    indices: &Indices,
    random: &mut StdRng,
) -> Result<Effect> {
    let hang =
        |tools: &Tools, index: usize| tools.cluster.nodes[index].disk()?.torn()?.hang_syncs();
    let () = on_each(tools, indices, hang).await?;
    tokio::time::sleep(Duration::from_millis(random.random_range(HANGS_MS))).await;
    let seed: u64 = random.random();
    power_cycle(tools, indices, move |disk, index| disk.torn()?.cut_power(seed ^ index as u64))
        .await
}

/// Cuts the power and restores it at once, to count the lost bytes. The nodes stay down.
async fn power_cycle(
    tools: &Arc<Tools>,
    indices: &Indices,
    cut: impl Fn(&Disk, usize) -> Result<()> + Send + 'static,
) -> Result<Effect> {
    let lost = cut_and_count(tools, indices, cut).await;
    if lost.is_err() {
        // No node may stay paused, or run on a partly failed disk. The first error is returned.
        let _: Result<()> = on_each(tools, indices, kill_and_restore_disk).await;
    }
    Ok(Effect { lost_bytes: Some(lost?), ..Effect::default() })
}

/// Kills the node and restores its disk.
fn kill_and_restore_disk(tools: &Tools, index: usize) -> Result<()> {
    let node = &tools.cluster.nodes[index];
    node.kill();
    node.disk()?.restore_power()
}

/// Pauses the nodes, cuts their power, and kills them. Returns the number of bytes lost.
async fn cut_and_count(
    tools: &Arc<Tools>,
    indices: &Indices,
    cut: impl Fn(&Disk, usize) -> Result<()> + Send + 'static,
) -> Result<u64> {
    // Pause all first: a running node would notice that the others are gone.
    for index in indices {
        let node = &tools.cluster.nodes[*index];
        if node.is_running() {
            node.pause()?;
        }
    }
    let before = on_each(tools, indices, move |tools, index| {
        let disk = tools.cluster.nodes[index].disk()?;
        let sample = disk.sample()?;
        cut(disk, index)?;
        Ok(sample)
    });
    let before: Vec<_> = before.await?;
    let after = on_each(tools, indices, |tools, index| {
        kill_and_restore_disk(tools, index)?;
        tools.cluster.nodes[index].disk()?.sample()
    });
    let after: Vec<_> = after.await?;
    Ok(before.iter().zip(&after).map(|(before, after)| before.lost(after)).sum())
}

pub(super) async fn fill(tools: &Arc<Tools>, indices: &Indices) -> Result<()> {
    mark(tools, indices, true);
    on_each(tools, indices, |tools, index| tools.cluster.nodes[index].disk()?.fill()).await
}

pub(super) async fn empty(tools: &Arc<Tools>, indices: &Indices) -> Result<()> {
    let empty = |tools: &Tools, index: usize| tools.cluster.nodes[index].disk()?.empty();
    let emptied = on_each(tools, indices, empty).await;
    mark(tools, indices, false);
    emptied
}

fn mark(tools: &Tools, indices: &Indices, full: bool) {
    for index in indices {
        tools.watch.disk_is_full(&tools.cluster.nodes[*index].name, full);
    }
}

pub(super) async fn freeze(tools: &Arc<Tools>, indices: &Indices) -> Result<()> {
    on_each(tools, indices, |tools, index| tools.cluster.nodes[index].disk()?.freeze()).await
}

/// Thaws the disks, and counts the blocked threads as this class's effect.
pub(super) async fn thaw(tools: &Arc<Tools>, class: Class, indices: &Indices) -> Result<()> {
    tools.proofs.add(class, threads_in_disk_wait(tools, indices));
    on_each(tools, indices, |tools, index| tools.cluster.nodes[index].disk()?.thaw()).await
}

/// Simulates slow disks by freezing them repeatedly, with short gaps.
pub(super) async fn slow_down(
    tools: &Arc<Tools>,
    indices: &Indices,
    lasts_ms: u64,
    random: &mut StdRng,
) -> Result<()> {
    let since = Instant::now();
    while since.elapsed() < Duration::from_millis(lasts_ms) {
        freeze(tools, indices).await?;
        tokio::time::sleep(Duration::from_millis(random.random_range(STALL_MS))).await;
        thaw(tools, Class::SlowDisk, indices).await?;
        tokio::time::sleep(Duration::from_millis(random.random_range(GAP_MS))).await;
    }
    Ok(())
}
