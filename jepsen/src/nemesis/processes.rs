//! Process kills, pauses and restarts.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use super::{Effect, Indices, Tools};
use crate::db::Member;

const STOP_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long a rolling restart waits for a node to respond before it stops the next.
const START_TIMEOUT: Duration = Duration::from_secs(3);

/// Waits until a node has logged `line` more than `before` times. Returns false on timeout.
pub(super) async fn wait_for_log(
    node: &Member,
    line: &str,
    before: u64,
    timeout: Duration,
) -> bool {
    let since = Instant::now();
    while node.says(line) <= before {
        if timeout < since.elapsed() {
            return false;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    true
}

/// Kills the nodes concurrently with SIGKILL.
pub(super) async fn kill(tools: &Arc<Tools>, indices: &Indices) -> Result<()> {
    let kills = indices.iter().map(|index| {
        let tools = Arc::clone(tools);
        let index = *index;
        tokio::task::spawn_blocking(move || tools.cluster.nodes[index].kill())
    });
    for kill in kills.collect::<Vec<_>>() {
        kill.await?;
    }
    Ok(())
}

pub(super) fn start(tools: &Tools, indices: &Indices) {
    indices.iter().for_each(|index| tools.cluster.nodes[*index].start());
}

pub(super) fn pause(tools: &Tools, indices: &Indices) -> Result<()> {
    indices.iter().try_for_each(|index| tools.cluster.nodes[*index].pause())
}

pub(super) fn resume(tools: &Tools, indices: &Indices) {
    indices.iter().for_each(|index| tools.cluster.nodes[*index].resume());
}

/// Stops the nodes with SIGTERM, and waits for them to exit.
pub(super) async fn stop(tools: &Tools, indices: &Indices) -> Result<()> {
    for index in indices {
        terminate(&tools.cluster.nodes[*index]).await?;
    }
    Ok(())
}

async fn terminate(node: &Member) -> Result<()> {
    node.terminate();
    let since = Instant::now();
    while node.is_running() {
        if STOP_TIMEOUT < since.elapsed() {
            bail!("{} did not exit within {STOP_TIMEOUT:?} of SIGTERM", node.name);
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

/// Upgrades all nodes to the new binary, unless all of them run it already.
pub(super) async fn upgrade(tools: &Tools) -> Result<Effect> {
    let newer = tools.upgrade.as_ref().map(|programs| programs.join("broker"));
    let is_new = |node: &Member| newer.as_ref().is_none_or(|newer| node.runs(newer));
    if tools.cluster.nodes.iter().all(is_new) {
        return Ok(Effect { skipped: true, ..Effect::default() });
    }
    roll(tools, newer.as_deref()).await?;
    Ok(Effect::default())
}

/// Restarts each node in turn, once the previous one responds again, on `program` if given.
pub(super) async fn roll(tools: &Tools, program: Option<&Path>) -> Result<()> {
    for node in &tools.cluster.nodes {
        terminate(node).await?;
        if let Some(program) = program {
            node.set_program(program.to_owned());
        }
        node.start();
        let since = Instant::now();
        while since.elapsed() < START_TIMEOUT && node.status().is_err() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    Ok(())
}

pub(super) async fn kill_nameservers(tools: &Arc<Tools>, indices: &Indices) -> Result<()> {
    let tools = Arc::clone(tools);
    let indices = indices.clone();
    let kill = move || indices.iter().for_each(|nth| tools.cluster.nameservers[*nth].kill());
    Ok(tokio::task::spawn_blocking(kill).await?)
}

pub(super) fn pause_nameservers(tools: &Tools, indices: &Indices) -> Result<()> {
    indices.iter().try_for_each(|nth| tools.cluster.nameservers[*nth].pause())
}

pub(super) fn heal_nameservers(tools: &Tools, indices: &Indices) {
    for nameserver in indices.iter().map(|nth| &tools.cluster.nameservers[*nth]) {
        nameserver.resume();
        nameserver.start();
    }
}
