//! Scenarios in which a replica that lost data must lead, or a disk fails.

use anyhow::Result;

use super::noise;
use super::scene::Scene;
use crate::db::Member;
use crate::history::Observation;
use crate::nemesis::Class;
use crate::nemesis::damage::LogEnd;

/// What nodes say, see docs/operations/repair.md.
const INSTALLED: &str = ": snapshot installed ";
const SEGMENT_REPLACED: &str = "a corrupt segment was replaced by the peer's";
const LOG_STOPS: &str = "log stops";
const LOG_CUT: &str = "the end of the log is corrupt: it is truncated";

/// How long a replica that must not lead has time to do so.
const TEMPTED_MS: u64 = 4_000;

/// More than is written in a few seconds.
const ROOM_BYTES: u64 = 7 << 20;

/// Waits until a node says something once more than before.
async fn says(scene: &Scene, node: &Member, what: &str, before: u64) -> bool {
    scene.comes(|| before < node.says(what)).await
}

pub(super) async fn snapshot_lag(scene: &mut Scene) -> Result<bool> {
    let (others, leader, _) = scene.roles().await?;
    let late = others[0];
    let tools = scene.tools.clone();
    let node = &tools.cluster.nodes[late];
    let has = node.status()?.last;
    let before = node.says(INSTALLED);
    let away = scene.breaks(Class::Kill, &[late]).await?;
    // Until what it lacks is in nobody's log any more.
    noise::until_purged(&tools, has).await?;
    scene.heals(away).await?;
    let installed = says(scene, node, INSTALLED, before).await;
    for place in [leader, others[1]] {
        scene.whole().await?;
        let killed = scene.breaks(Class::Kill, &[place]).await?;
        scene.works(1_000).await;
        scene.heals(killed).await?;
    }
    scene.whole().await?;
    let leads = scene.hand_to(late).await;
    scene.works(1_000).await;
    Ok(installed && leads)
}

pub(super) async fn flip_then_elect(scene: &mut Scene) -> Result<bool> {
    let (others, ..) = scene.roles().await?;
    let tools = scene.tools.clone();
    let node = &tools.cluster.nodes[others[0]];
    let (before, cut) = (node.says(SEGMENT_REPLACED), node.says(LOG_CUT));
    let flipped = scene.breaks(Class::FlipLog, &[others[0]]).await?;
    scene.heals(flipped).await?;
    let leads = scene.hand_to(others[0]).await;
    let repaired = says(scene, node, SEGMENT_REPLACED, before).await;
    if !repaired && node.says(LOG_CUT) == cut {
        let (node, what) = (node.name.clone(), "a flipped bit in its log".into());
        tools.recorder.observe(Observation::Unnoticed { node, what });
    }
    scene.works(1_000).await;
    Ok(leads && repaired)
}

pub(super) async fn damaged_voter(scene: &mut Scene) -> Result<bool> {
    let (others, leader, _) = scene.roles().await?;
    let (late, hurt) = (others[0], others[1]);
    let tools = scene.tools.clone();
    let node = &tools.cluster.nodes[hurt];
    let before = node.says(LOG_CUT);
    // All of it in one file, and the late one has that file: else it has nothing to tell the end by.
    let ends = |place: usize| LogEnd::of(&tools.cluster.nodes[place]);
    let has_room = || -> Result<bool> {
        let (end, other) = (ends(hurt)?, ends(late)?);
        Ok(ROOM_BYTES < end.left()? && end.is_in_file_of(&other))
    };
    scene.comes(|| has_room().unwrap_or(false)).await;
    let away = scene.breaks(Class::PartOne, &[late]).await?;
    let from = LogEnd::of(node)?;
    // What is written now is on two disks, and nobody else ever hears of it from the one.
    scene.works(3_000).await;
    // First this one: if it saw the leader go, it would note down how far its log is synced, and wait
    // for a peer that has the damaged part instead of cutting it off.
    let (flipped, _) = scene.breaks_as(Class::Kill, "bitflip-log", &[hurt]).await?;
    let gone = scene.breaks(Class::Kill, &[leader]).await?;
    LogEnd::of(node)?.flip_since(&from)?;
    scene.heals(away).await?;
    scene.heals(flipped).await?;
    let cut = says(scene, node, LOG_CUT, before).await;
    scene.works(TEMPTED_MS).await;
    scene.heals(gone).await?;
    Ok(cut)
}

pub(super) async fn fsyncgate(scene: &mut Scene) -> Result<bool> {
    let (others, ..) = scene.roles().await?;
    let tools = scene.tools.clone();
    let node = &tools.cluster.nodes[others[0]];
    let before = node.says(LOG_STOPS);
    let failing = scene.breaks(Class::ErrorSync, &[others[0]]).await?;
    let stopped = says(scene, node, LOG_STOPS, before).await;
    let power = scene.breaks(Class::Power, &[others[0]]).await?;
    scene.works(300).await;
    // Both end with a start, with a disk that is well.
    scene.heals(failing).await?;
    scene.heals(power).await?;
    Ok(stopped)
}

pub(super) async fn full_recovers(scene: &mut Scene) -> Result<bool> {
    let (_, leader, _) = scene.roles().await?;
    let tools = scene.tools.clone();
    let path = tools.cluster.nodes[leader].disk()?.path.clone();
    let full = scene.breaks(Class::Full, &[leader]).await?;
    scene.works(3_000).await;
    let was_full = rustix::fs::statvfs(&path)?.f_bavail < 16;
    scene.heals(full).await?;
    scene.whole().await?;
    Ok(was_full)
}
