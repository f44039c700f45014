//! CPU contention and memory pressure.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::proofs::cpu_wait_times;
use super::{Class, Indices, Tools, on_each};
use crate::db::Memory;
use crate::run::note;

/// Spins one thread per CPU for `lasts_ms`.
pub(super) fn contend_for_cpus(tools: &Arc<Tools>, lasts_ms: u64) -> Result<()> {
    let before = cpu_wait_times(tools);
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
            .context("failed to start a spinning thread")?;
    }
    let tools = Arc::clone(tools);
    tokio::spawn(async move {
        tokio::time::sleep(lasts).await;
        let since = |(thread, waited): (&u64, &u64)| {
            waited.saturating_sub(before.get(thread).copied().unwrap_or(0))
        };
        let waited: u64 = cpu_wait_times(&tools).iter().map(since).sum();
        tools.proofs.add(Class::Cpu, waited / 1_000_000);
    });
    Ok(())
}

/// Limits these nodes to the memory that they currently use.
pub(super) async fn squeeze(tools: &Arc<Tools>, indices: &Indices) -> Result<()> {
    for index in indices {
        // The limit can also fail a write that cannot allocate a page, which is a disk error.
        tools.cluster.nodes[*index].let_end(true);
    }
    on_each(tools, indices, |tools, index| {
        let freed = memory(tools, index)?.squeeze()?;
        note(&format!("memory: reclaimed {freed} bytes from {}", tools.cluster.nodes[index].name));
        Ok(())
    })
    .await
}

pub(super) async fn relieve(tools: &Arc<Tools>, indices: &Indices) -> Result<()> {
    let () = on_each(tools, indices, |tools, index| memory(tools, index)?.relieve()).await?;
    indices.iter().for_each(|index| tools.cluster.nodes[*index].let_end(false));
    Ok(())
}

fn memory(tools: &Tools, index: usize) -> Result<&Memory> {
    tools.memory.get(index).context("this run has no memory faults")
}
