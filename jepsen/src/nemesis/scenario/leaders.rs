//! Scenarios with stale leaders and leaders with skewed clocks.

use std::time::Duration;

use anyhow::Result;

use super::queries;
use super::scene::Scene;
use crate::nemesis::{Class, Effect, clock};

/// Reads sent to a stale leader.
const READS: u32 = 40;
/// The clock skew of the future leader.
const AHEAD: Duration = Duration::from_secs(300);

pub(super) async fn stale(scene: &mut Scene) -> Result<bool> {
    let (others, leader, term) = scene.roles().await?;
    let (cut, _) = scene.inject_as(Class::PartLeader, "stale-leader", &[leader]).await?;
    let deposed = scene.wait_for_new_leader(term, &others).await;
    // Clients write to the new leader while the old one is read.
    scene.run_clients(500).await;
    let keys = scene.tools.asks.known.count();
    queries::max_offsets(&scene.tools, leader, (0..READS).map(|nth| nth % keys)).await;
    scene.heal(cut).await?;
    Ok(deposed)
}

pub(super) async fn pause_lease(scene: &mut Scene) -> Result<bool> {
    let mut deposed = true;
    for _ in 0..2 {
        scene.wait_until_ready().await?;
        let (others, leader, term) = scene.roles().await?;
        let paused = scene.inject(Class::Pause, &[leader]).await?;
        deposed &= scene.wait_for_new_leader(term, &others).await;
        scene.run_clients(500).await;
        let keys = scene.tools.asks.known.count();
        scene.heal(paused).await?;
        queries::max_offsets(&scene.tools, leader, (0..READS).map(|nth| nth % keys)).await;
        scene.run_clients(1_000).await;
    }
    Ok(deposed)
}

pub(super) async fn transfer_kill(scene: &mut Scene) -> Result<bool> {
    let (others, _, term) = scene.roles().await?;
    let handed = scene.make_leader(others[0]).await && scene.make_leader(others[1]).await;
    let killed = scene.inject(Class::Kill, &[others[0]]).await?;
    scene.run_clients(1_000).await;
    scene.heal(killed).await?;
    let (_, now) = scene.leader().await?;
    Ok(handed && term + 2 <= now)
}

pub(super) async fn clock_lead(scene: &mut Scene) -> Result<bool> {
    // Let clients recall messages first: after the jump, all delayed messages are due.
    scene.run_clients(2_000).await;
    let (others, ..) = scene.roles().await?;
    let jumped = scene.inject(Class::ClockBump, &[others[0]]).await?;
    clock::set_ahead(&scene.tools, others[0], AHEAD)?;
    let skew_ms = Some(u64::try_from(AHEAD.as_millis())?);
    scene.record_effect(jumped, &Effect { skew_ms, ..Effect::default() });
    let leads = scene.make_leader(others[0]).await;
    scene.run_clients(3_000).await;
    scene.heal(jumped).await?;
    Ok(leads)
}
