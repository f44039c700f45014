//! Power failures, full disks and frozen disks.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use rand::RngExt;
use rand::rngs::StdRng;

use super::proofs::held_by_disks;
use super::{Class, Effect, Tools, on_each};
use crate::db::Disk;

/// How long a slow disk stands still at a time, and goes on in between, in ms.
const STANDS_MS: std::ops::Range<u64> = 30..150;
const GOES_MS: std::ops::Range<u64> = 5..40;
/// How long no sync ends before a disk tears what was written, in ms.
const HANGS_MS: std::ops::Range<u64> = 1..60;

/// The disks forget what was not synced.
pub(super) async fn cut_power(tools: &Arc<Tools>, places: &BTreeSet<usize>) -> Result<Effect> {
    fail(tools, places, |disk, _| disk.cut_power()).await
}

/// The disks lose any part of what was not synced.
pub(super) async fn tear(
    tools: &Arc<Tools>,
    places: &BTreeSet<usize>,
    random: &mut StdRng,
) -> Result<Effect> {
    let hang =
        |tools: &Tools, place: usize| tools.cluster.nodes[place].disk()?.torn()?.hang_syncs();
    on_each(tools, places, hang).await?;
    tokio::time::sleep(Duration::from_millis(random.random_range(HANGS_MS))).await;
    let seed: u64 = random.random();
    fail(tools, places, move |disk, place| disk.torn()?.cut_power(seed ^ place as u64)).await
}

/// Power that fails, and is back at once, so that what was lost can be counted; the nodes stay down.
async fn fail(
    tools: &Arc<Tools>,
    places: &BTreeSet<usize>,
    cut: impl Fn(&Disk, usize) -> Result<()> + Send + 'static,
) -> Result<Effect> {
    let lost = lose(tools, places, cut).await;
    if lost.is_err() {
        // Nobody may stay paused, or go on with a disk that is half gone. The first error is told.
        let _ = on_each(tools, places, go_down).await;
    }
    Ok(Effect { lost_bytes: Some(lost?), ..Effect::default() })
}

/// The process is gone, and its disk is there.
fn go_down(tools: &Tools, place: usize) -> Result<()> {
    let node = &tools.cluster.nodes[place];
    node.kill();
    node.disk()?.restore_power()
}

/// Everything stops where it is; then the power is cut, and the processes are gone. Returns how many
/// bytes went with them.
async fn lose(
    tools: &Arc<Tools>,
    places: &BTreeSet<usize>,
    cut: impl Fn(&Disk, usize) -> Result<()> + Send + 'static,
) -> Result<u64> {
    // All of them at one moment: who goes on would notice that the others are gone.
    for place in places {
        let node = &tools.cluster.nodes[*place];
        if node.is_running() {
            node.pause()?;
        }
    }
    let before = on_each(tools, places, move |tools, place| {
        let disk = tools.cluster.nodes[place].disk()?;
        let sample = disk.sample()?;
        cut(disk, place)?;
        Ok(sample)
    });
    let before = before.await?;
    let after = on_each(tools, places, |tools, place| {
        go_down(tools, place)?;
        tools.cluster.nodes[place].disk()?.sample()
    });
    let after = after.await?;
    Ok(before.iter().zip(&after).map(|(before, after)| before.lost(after)).sum())
}

pub(super) async fn restore_power(tools: &Arc<Tools>, places: &BTreeSet<usize>) -> Result<()> {
    super::processes::start(tools, places);
    Ok(())
}

pub(super) async fn fill(tools: &Arc<Tools>, places: &BTreeSet<usize>) -> Result<()> {
    mark(tools, places, true);
    let filled = on_each(tools, places, |tools, place| tools.cluster.nodes[place].disk()?.fill());
    filled.await.map(drop)
}

pub(super) async fn empty(tools: &Arc<Tools>, places: &BTreeSet<usize>) -> Result<()> {
    let emptied = on_each(tools, places, |tools, place| tools.cluster.nodes[place].disk()?.empty());
    let emptied = emptied.await.map(drop);
    mark(tools, places, false);
    emptied
}

fn mark(tools: &Tools, places: &BTreeSet<usize>, full: bool) {
    for place in places {
        tools.watch.disk_is_full(&tools.cluster.nodes[*place].name, full);
    }
}

pub(super) async fn freeze(tools: &Arc<Tools>, places: &BTreeSet<usize>) -> Result<()> {
    on_each(tools, places, |tools, place| tools.cluster.nodes[place].disk()?.freeze())
        .await
        .map(drop)
}

/// Whoever waited for the disks goes on, and counts for this class.
pub(super) async fn thaw(tools: &Arc<Tools>, class: Class, places: &BTreeSet<usize>) -> Result<()> {
    tools.proofs.add(class, held_by_disks(tools, places));
    on_each(tools, places, |tools, place| tools.cluster.nodes[place].disk()?.thaw()).await.map(drop)
}

/// A disk that takes long: it stands still again and again, and goes on for a moment in between.
pub(super) async fn stutter(
    tools: &Arc<Tools>,
    places: &BTreeSet<usize>,
    lasts_ms: u64,
    random: &mut StdRng,
) -> Result<()> {
    let since = Instant::now();
    while since.elapsed() < Duration::from_millis(lasts_ms) {
        freeze(tools, places).await?;
        tokio::time::sleep(Duration::from_millis(random.random_range(STANDS_MS))).await;
        thaw(tools, Class::SlowDisk, places).await?;
        tokio::time::sleep(Duration::from_millis(random.random_range(GOES_MS))).await;
    }
    Ok(())
}
