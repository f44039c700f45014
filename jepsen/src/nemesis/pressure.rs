//! CPU contention and memory pressure.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::proofs::waits_for_processors;
use super::{Class, Tools, on_each};
use crate::db::Memory;
use crate::run::note;

/// As many threads as there are processors spin for so long.
pub(super) fn processors(tools: &Arc<Tools>, lasts_ms: u64) -> Result<()> {
    let before = waits_for_processors(tools);
    let lasts = Duration::from_millis(lasts_ms);
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    for nth in 0..threads {
        std::thread::Builder::new()
            .name(format!("pressure-{nth}"))
            .spawn(move || {
                let since = Instant::now();
                while since.elapsed() < lasts {
                    std::hint::spin_loop();
                }
            })
            .context("a thread that only spins")?;
    }
    let tools = Arc::clone(tools);
    tokio::spawn(async move {
        tokio::time::sleep(lasts).await;
        let since = |(thread, waited): (&u64, &u64)| {
            waited.saturating_sub(before.get(thread).copied().unwrap_or(0))
        };
        let waited: u64 = waits_for_processors(&tools).iter().map(since).sum();
        tools.proofs.add(Class::Cpu, waited / 1_000_000);
    });
    Ok(())
}

/// These nodes have no more memory than they use now.
pub(super) async fn squeeze(tools: &Arc<Tools>, places: &BTreeSet<usize>) -> Result<()> {
    for place in places {
        // Not only page faults meet the limit: a write that finds no page is an error of the disk.
        tools.cluster.nodes[*place].let_end(true);
    }
    on_each(tools, places, |tools, place| {
        let freed = memory(tools, place)?.squeeze()?;
        note(&format!("memory: {} gave back {freed} bytes", tools.cluster.nodes[place].name));
        Ok(())
    })
    .await
    .map(drop)
}

pub(super) async fn relieve(tools: &Arc<Tools>, places: &BTreeSet<usize>) -> Result<()> {
    on_each(tools, places, |tools, place| memory(tools, place)?.relieve()).await?;
    places.iter().for_each(|place| tools.cluster.nodes[*place].let_end(false));
    Ok(())
}

fn memory(tools: &Tools, place: usize) -> Result<&Memory> {
    tools.memory.get(place).context("this run cannot take memory away")
}
