//! Process kills, pauses and restarts.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use super::{Effect, Tools};
use crate::db::Member;

/// How long an orderly stop may take.
const STOP: Duration = Duration::from_secs(10);
/// Between two looks at what a node says.
const LOOK: Duration = Duration::from_millis(20);
/// Between two nodes of a rolling restart, for the group to settle.
const SETTLE: Duration = Duration::from_secs(3);

/// Waits until a node has said something more often than `before`; whether it has within `patience`.
pub(super) async fn says(node: &Member, what: &str, before: u64, patience: Duration) -> bool {
    let since = Instant::now();
    while node.says(what) <= before {
        if patience < since.elapsed() {
            return false;
        }
        tokio::time::sleep(LOOK).await;
    }
    true
}

/// SIGKILL, all at once.
pub(super) async fn kill(tools: &Arc<Tools>, places: &BTreeSet<usize>) -> Result<()> {
    let kills = places.iter().map(|place| {
        let (tools, place) = (Arc::clone(tools), *place);
        tokio::task::spawn_blocking(move || tools.cluster.nodes[place].kill())
    });
    for kill in kills.collect::<Vec<_>>() {
        kill.await?;
    }
    Ok(())
}

pub(super) fn start(tools: &Tools, places: &BTreeSet<usize>) {
    places.iter().for_each(|place| tools.cluster.nodes[*place].start());
}

pub(super) fn pause(tools: &Tools, places: &BTreeSet<usize>) -> Result<()> {
    places.iter().try_for_each(|place| tools.cluster.nodes[*place].pause())
}

pub(super) fn resume(tools: &Tools, places: &BTreeSet<usize>) {
    places.iter().for_each(|place| tools.cluster.nodes[*place].resume());
}

/// SIGTERM, and waits for the end.
pub(super) async fn stop(tools: &Tools, places: &BTreeSet<usize>) -> Result<()> {
    for place in places {
        ended(&tools.cluster.nodes[*place]).await?;
    }
    Ok(())
}

async fn ended(node: &Member) -> Result<()> {
    node.terminate();
    let since = Instant::now();
    while node.is_running() {
        if STOP < since.elapsed() {
            bail!("{} did not end within {STOP:?} of a SIGTERM", node.name);
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

/// Takes all nodes to the newer program, if any of them runs another one.
pub(super) async fn upgrade(tools: &Tools) -> Result<Effect> {
    let newer = tools.upgrade.as_ref().map(|programs| programs.join("broker"));
    let is_new = |node: &Member| newer.as_ref().is_none_or(|newer| node.runs(newer));
    if tools.cluster.nodes.iter().all(is_new) {
        return Ok(Effect { skipped: true, ..Effect::default() });
    }
    roll(tools, newer.as_deref()).await?;
    Ok(Effect::default())
}

/// Stops and starts one after the other, each once the group is whole again; with another program,
/// where one is given.
pub(super) async fn roll(tools: &Tools, program: Option<&Path>) -> Result<()> {
    for node in &tools.cluster.nodes {
        ended(node).await?;
        if let Some(program) = program {
            node.set_program(program.to_owned());
        }
        node.start();
        let since = Instant::now();
        while since.elapsed() < SETTLE && node.status().is_err() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    Ok(())
}

pub(super) async fn kill_nameservers(tools: &Arc<Tools>, places: &BTreeSet<usize>) -> Result<()> {
    let (tools, places) = (Arc::clone(tools), places.clone());
    let kill = move || places.iter().for_each(|nth| tools.cluster.nameservers[*nth].kill());
    Ok(tokio::task::spawn_blocking(kill).await?)
}

pub(super) fn pause_nameservers(tools: &Tools, places: &BTreeSet<usize>) -> Result<()> {
    places.iter().try_for_each(|nth| tools.cluster.nameservers[*nth].pause())
}

pub(super) fn heal_nameservers(tools: &Tools, places: &BTreeSet<usize>) {
    for nameserver in places.iter().map(|nth| &tools.cluster.nameservers[*nth]) {
        nameserver.resume();
        nameserver.start();
    }
}
