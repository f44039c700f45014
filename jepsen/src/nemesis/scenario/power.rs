//! Scenarios with power failures at critical points.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::filler;
use super::scene::{Scene, TIMEOUT};
use crate::nemesis::Class;

/// The power must fail this soon after an election. That must succeed twice within [`TRIES`]
/// attempts.
const AFTER_ELECTION: Duration = Duration::from_millis(50);
const TRIES: u32 = 6;
/// How long after a start the nodes are still recovering.
const RECOVERING_MS: u64 = 60;

/// Forms a majority from a node that missed writes and one that lost its unsynced data.
async fn isolate_then_cut_power(scene: &mut Scene, isolation: Class) -> Result<bool> {
    let (others, leader, _) = scene.roles().await?;
    let gone = others[0];
    let crasher = others[1];
    let first = scene.inject(isolation, &[gone]).await?;
    scene.run_clients(3_000).await;
    let (_, term) = scene.leader().await?;
    let power = scene.inject(Class::Power, &[crasher]).await?;
    let second = scene.inject(isolation, &[leader]).await?;
    scene.heal(first).await?;
    scene.heal(power).await?;
    let other_majority = scene.wait_for_new_leader(term, &[gone, crasher]).await;
    scene.run_clients(3_000).await;
    scene.heal(second).await?;
    Ok(other_majority)
}

pub(super) async fn part_kill(scene: &mut Scene) -> Result<bool> {
    isolate_then_cut_power(scene, Class::PartOne).await
}

pub(super) async fn pause_kill(scene: &mut Scene) -> Result<bool> {
    isolate_then_cut_power(scene, Class::Pause).await
}

pub(super) async fn vote_amnesia(scene: &mut Scene) -> Result<bool> {
    let mut in_time = 0;
    for _ in 0..TRIES {
        if in_time == 2 {
            break;
        }
        scene.wait_until_ready().await?;
        let (others, leader, term) = scene.roles().await?;
        let killed = scene.inject(Class::Kill, &[leader]).await?;
        // Poll directly, since the watch is too slow. The election happened after the previous poll
        // began.
        let began = Instant::now();
        let mut since = began;
        let voter = loop {
            let polled = Instant::now();
            let nodes = &scene.tools.cluster.nodes;
            let elected = others.iter().copied().find(|index| {
                nodes[*index]
                    .status()
                    .is_ok_and(|s| term < s.term && s.leader_id == Some(s.node_id))
            });
            match elected {
                Some(elected) => break others.iter().copied().find(|index| *index != elected),
                None if TIMEOUT < began.elapsed() => break None,
                None => {
                    since = polled;
                    scene.run_clients(1).await;
                }
            }
        };
        let Some(voter) = voter else {
            // The two remaining nodes may need the third to elect a leader.
            scene.heal(killed).await?;
            return Ok(false);
        };
        in_time += u32::from(since.elapsed() < AFTER_ELECTION);
        let power = scene.inject(Class::Power, &[voter]).await?;
        scene.run_clients(200).await;
        scene.heal(power).await?;
        scene.heal(killed).await?;
    }
    Ok(in_time == 2)
}

pub(super) async fn rolling(scene: &mut Scene) -> Result<bool> {
    let mut lost = 0;
    for _ in 0..3 {
        for index in 0..scene.tools.cluster.nodes.len() {
            scene.wait_until_ready().await?;
            let (power, effect) = scene.inject_as(Class::Power, "power", &[index]).await?;
            lost += effect.lost_bytes.unwrap_or(0);
            scene.run_clients(200).await;
            scene.heal(power).await?;
        }
    }
    Ok(0 < lost)
}

pub(super) async fn twice(scene: &mut Scene) -> Result<bool> {
    let all: Vec<usize> = (0..scene.tools.cluster.nodes.len()).collect();
    let first = scene.inject(Class::PowerAll, &all).await?;
    scene.heal(first).await?;
    scene.run_clients(RECOVERING_MS).await;
    // Nodes that are not ready yet are still recovering.
    let nodes = &scene.tools.cluster.nodes;
    let recovering = all.iter().filter(|index| !nodes[**index].is_ready()).count();
    let second = scene.inject(Class::PowerAll, &all).await?;
    scene.run_clients(100).await;
    scene.heal(second).await?;
    Ok(0 < recovering)
}

pub(super) async fn after_purge(scene: &mut Scene) -> Result<bool> {
    let (_, leader, _) = scene.roles().await?;
    let tools = scene.tools.clone();
    let nodes = &tools.cluster.nodes;
    let last_index = nodes[leader].status()?.last;
    filler::until_purged(&tools, last_index).await?;
    let all_purged = || nodes.iter().all(|node| node.status().is_ok_and(|s| last_index < s.purged));
    let purged = scene.wait_for(all_purged).await;
    let all: Vec<usize> = (0..nodes.len()).collect();
    let power = scene.inject(Class::PowerAll, &all).await?;
    scene.run_clients(100).await;
    scene.heal(power).await?;
    Ok(purged)
}
