//! Scenarios with membership changes during failures.

use std::sync::atomic::Ordering;

use anyhow::Result;

use super::scene::Scene;
use crate::nemesis::Class;

/// Rounds of `reconf-storm`, each with two membership changes.
const ROUNDS: usize = 6;

pub(super) async fn part_kill(scene: &mut Scene) -> Result<bool> {
    let (others, leader, _) = scene.roles().await?;
    let tools = scene.tools.clone();
    let before = tools.changes.load(Ordering::Relaxed);
    let cut = scene.inject(Class::PartOne, &[others[0]]).await?;
    let killed = scene.inject(Class::Kill, &[others[0], others[1], leader]).await?;
    scene.run_clients(300).await;
    scene.heal(killed).await?;
    // Immediately, before the restarted nodes have reconnected.
    let removed = scene.inject(Class::Remove, &[others[2]]).await?;
    scene.heal(cut).await?;
    scene.heal(removed).await?;
    scene.wait_until_ready().await?;
    Ok(before + 3 <= tools.changes.load(Ordering::Relaxed))
}

pub(super) async fn storm(scene: &mut Scene) -> Result<bool> {
    let tools = scene.tools.clone();
    let before = tools.changes.load(Ordering::Relaxed);
    for round in 0..ROUNDS {
        let index = round % tools.cluster.nodes.len();
        let demoted = scene.inject(Class::Demote, &[index]).await?;
        let copied = scene.inject(Class::Backup, &[]).await?;
        scene.heal(copied).await?;
        scene.heal(demoted).await?;
    }
    Ok(before + 2 * ROUNDS as u64 <= tools.changes.load(Ordering::Relaxed))
}
