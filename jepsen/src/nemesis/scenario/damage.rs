//! Scenarios in which a replica that lost data must lead, or a disk fails.

use anyhow::Result;

use super::filler;
use super::scene::Scene;
use crate::db::Member;
use crate::history::Observation;
use crate::nemesis::Class;
use crate::nemesis::damage::LogEnd;

/// Log lines of the broker; see docs/operations/repair.md.
const INSTALLED: &str = ": snapshot installed ";
const SEGMENT_REPLACED: &str = "a corrupt segment was replaced by the peer's";
const LOG_STOPS: &str = "log stops";
const LOG_CUT: &str = "the end of the log is corrupt: it is truncated";

/// How long the replicas get to elect a leader that must not be elected.
const ELECTION_WINDOW_MS: u64 = 4_000;

/// More than the clients write in a few seconds.
const ROOM_BYTES: u64 = 7 << 20;

/// Waits until a node has logged `line` more than `before` times.
async fn wait_for_log(scene: &Scene, node: &Member, line: &str, before: u64) -> bool {
    scene.wait_for(|| before < node.says(line)).await
}

pub(super) async fn snapshot_lag(scene: &mut Scene) -> Result<bool> {
    let (others, leader, _) = scene.roles().await?;
    let lagging = others[0];
    let tools = scene.tools.clone();
    let node = &tools.cluster.nodes[lagging];
    let last_index = node.status()?.last;
    let before = node.says(INSTALLED);
    let away = scene.inject(Class::Kill, &[lagging]).await?;
    // Until the entries that it lacks are purged.
    filler::until_purged(&tools, last_index).await?;
    scene.heal(away).await?;
    let installed = wait_for_log(scene, node, INSTALLED, before).await;
    for index in [leader, others[1]] {
        scene.wait_until_ready().await?;
        let killed = scene.inject(Class::Kill, &[index]).await?;
        scene.run_clients(1_000).await;
        scene.heal(killed).await?;
    }
    scene.wait_until_ready().await?;
    let leads = scene.make_leader(lagging).await;
    scene.run_clients(1_000).await;
    Ok(installed && leads)
}

pub(super) async fn flip_then_elect(scene: &mut Scene) -> Result<bool> {
    let (others, ..) = scene.roles().await?;
    let tools = scene.tools.clone();
    let node = &tools.cluster.nodes[others[0]];
    let before = node.says(SEGMENT_REPLACED);
    let cut = node.says(LOG_CUT);
    let flipped = scene.inject(Class::FlipLog, &[others[0]]).await?;
    scene.heal(flipped).await?;
    let leads = scene.make_leader(others[0]).await;
    let repaired = wait_for_log(scene, node, SEGMENT_REPLACED, before).await;
    if !repaired && node.says(LOG_CUT) == cut {
        let node = node.name.clone();
        let what = "a flipped bit in its log".into();
        tools.recorder.observe(Observation::Unnoticed { node, what });
    }
    scene.run_clients(1_000).await;
    Ok(leads && repaired)
}

pub(super) async fn damaged_voter(scene: &mut Scene) -> Result<bool> {
    let (others, leader, _) = scene.roles().await?;
    let lagging = others[0];
    let corrupted = others[1];
    let tools = scene.tools.clone();
    let node = &tools.cluster.nodes[corrupted];
    let before = node.says(LOG_CUT);
    // The writes must fit in one segment, which the lagging node must have too. Otherwise it has no
    // reference for the end of the log.
    let ends = |index: usize| LogEnd::of(&tools.cluster.nodes[index]);
    let has_room = || -> Result<bool> {
        let end = ends(corrupted)?;
        let other = ends(lagging)?;
        Ok(ROOM_BYTES < end.left()? && end.is_in_file_of(&other))
    };
    scene.wait_for(|| has_room().unwrap_or(false)).await;
    let away = scene.inject(Class::PartOne, &[lagging]).await?;
    let from = LogEnd::of(node)?;
    // These writes are on two disks only, and the leader never passes them on.
    scene.run_clients(3_000).await;
    // Kill this node first. If it saw the leader fail, it would record its synced position, and
    // wait for a peer with the corrupt range instead of truncating it.
    let (flipped, _) = scene.inject_as(Class::Kill, "bitflip-log", &[corrupted]).await?;
    let gone = scene.inject(Class::Kill, &[leader]).await?;
    LogEnd::of(node)?.flip_since(&from)?;
    scene.heal(away).await?;
    scene.heal(flipped).await?;
    let cut = wait_for_log(scene, node, LOG_CUT, before).await;
    scene.run_clients(ELECTION_WINDOW_MS).await;
    scene.heal(gone).await?;
    Ok(cut)
}

pub(super) async fn fsyncgate(scene: &mut Scene) -> Result<bool> {
    let (others, ..) = scene.roles().await?;
    let tools = scene.tools.clone();
    let node = &tools.cluster.nodes[others[0]];
    let before = node.says(LOG_STOPS);
    let failing = scene.inject(Class::ErrorSync, &[others[0]]).await?;
    let stopped = wait_for_log(scene, node, LOG_STOPS, before).await;
    let power = scene.inject(Class::Power, &[others[0]]).await?;
    scene.run_clients(300).await;
    // Healing either fault restarts the node on a healthy disk.
    scene.heal(failing).await?;
    scene.heal(power).await?;
    Ok(stopped)
}

pub(super) async fn full_recovers(scene: &mut Scene) -> Result<bool> {
    let (_, leader, _) = scene.roles().await?;
    let tools = scene.tools.clone();
    let path = tools.cluster.nodes[leader].disk()?.path.clone();
    let full = scene.inject(Class::Full, &[leader]).await?;
    scene.run_clients(3_000).await;
    let was_full = rustix::fs::statvfs(&path)?.f_bavail < 16;
    scene.heal(full).await?;
    scene.wait_until_ready().await?;
    Ok(was_full)
}
