//! The building blocks of scenarios: single faults, recorded like scheduled ones.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::super::engine::record;
use super::super::{Class, Effect, Step, Target, Tools, Victims, dispatch, transfer};
use crate::history::Phase;

/// Timeout for the cluster to become ready, or to elect a leader.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Debug, Clone)]
pub(super) struct ActiveFault {
    fault: u64,
    /// The name in the history.
    class: String,
    step: Step,
    victims: Victims,
}

/// The cluster and a scenario's active faults.
#[derive(Debug)]
pub(super) struct Scene {
    pub(super) tools: Arc<Tools>,
    pub(super) random: StdRng,
    faults: u64,
    active: Vec<ActiveFault>,
}

impl Scene {
    pub(super) fn new(tools: &Arc<Tools>) -> Self {
        let random = StdRng::seed_from_u64(tools.seed);
        Self { tools: Arc::clone(tools), random, faults: 0, active: Vec::new() }
    }

    /// Injects a fault on these nodes, and returns its id.
    pub(super) async fn inject(&mut self, class: Class, indices: &[usize]) -> Result<u64> {
        self.inject_as(class, class.name(), indices).await.map(|(fault, _)| fault)
    }

    /// Injects a fault that is recorded under `name`, and returns its id and effect.
    pub(super) async fn inject_as(
        &mut self,
        class: Class,
        name: &str,
        indices: &[usize],
    ) -> Result<(u64, Effect)> {
        let leader = self.tools.watch.leader().map(|(index, _)| index);
        let victims = Victims {
            indices: indices.iter().copied().collect(),
            leader: leader.is_some_and(|leader| indices.contains(&leader)),
            ..Victims::default()
        };
        self.faults += 1;
        let step = Step { at_ms: 0, class, target: Target::One, lasts_ms: 0, seed: 0 };
        let active = ActiveFault { fault: self.faults, class: name.to_owned(), step, victims };
        self.tools.watch.breaks();
        self.record(&active, Phase::Invoked, &Effect::default());
        self.active.push(active.clone());
        let planned = (active.fault, &active.step);
        let effect =
            dispatch::install(&self.tools, planned, &active.victims, &mut self.random).await?;
        ensure!(!effect.skipped, "{name} had nothing to act on");
        self.record(&active, Phase::Installed, &effect);
        Ok((active.fault, effect))
    }

    /// Records a further effect of an active fault.
    pub(super) fn record_effect(&self, fault: u64, effect: &Effect) {
        if let Some(active) = self.active.iter().find(|active| active.fault == fault) {
            self.record(active, Phase::Installed, effect);
        }
    }

    pub(super) async fn heal(&mut self, fault: u64) -> Result<()> {
        let slot = self.active.iter().position(|active| active.fault == fault);
        let active = self.active.remove(slot.context("the fault is not active")?);
        let healed =
            dispatch::heal(&self.tools, (active.fault, &active.step), &active.victims).await;
        let phase = if healed.is_ok() { Phase::Healed } else { Phase::Indeterminate };
        self.record(&active, phase, &Effect::default());
        self.tools.watch.heals();
        healed
    }

    pub(super) async fn heal_all(&mut self) -> Result<()> {
        let mut result = Ok(());
        while let Some(fault) = self.active.last().map(|active| active.fault) {
            result = result.and(self.heal(fault).await);
        }
        result
    }

    fn record(&self, active: &ActiveFault, phase: Phase, effect: &Effect) {
        // Concurrent faults may together impair a majority.
        let nodes = self.tools.cluster.nodes.len();
        let hit: BTreeSet<usize> =
            self.active.iter().chain([active]).flat_map(|b| b.victims.indices.clone()).collect();
        let class = (active.class.as_str(), nodes <= hit.len() * 2);
        record(&self.tools, active.fault, class, phase, &active.victims, effect);
    }

    pub(super) async fn run_clients(&self, ms: u64) {
        tokio::time::sleep(Duration::from_millis(ms)).await;
    }

    /// Waits until no fault is active and all nodes are ready.
    pub(super) async fn wait_until_ready(&self) -> Result<()> {
        ensure!(self.tools.watch.ready(TIMEOUT).await, "not ready within {TIMEOUT:?}");
        Ok(())
    }

    /// Waits for a condition. Returns false on timeout.
    pub(super) async fn wait_for(&self, mut condition: impl FnMut() -> bool) -> bool {
        let since = Instant::now();
        while !condition() {
            if TIMEOUT < since.elapsed() {
                return false;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        true
    }

    /// The leader's node index and term.
    pub(super) async fn leader(&self) -> Result<(usize, u64)> {
        let watch = Arc::clone(&self.tools.watch);
        self.wait_for(|| watch.leader().is_some()).await;
        watch.leader().context("no leader")
    }

    /// Waits until one of the nodes `by` leads in a later term. Returns false on timeout.
    pub(super) async fn wait_for_new_leader(&self, term: u64, by: &[usize]) -> bool {
        let watch = Arc::clone(&self.tools.watch);
        self.wait_for(|| watch.leader().is_some_and(|(at, now)| term < now && by.contains(&at)))
            .await
    }

    /// The followers, the leader, and its term.
    pub(super) async fn roles(&self) -> Result<(Vec<usize>, usize, u64)> {
        let (leader, term) = self.leader().await?;
        let others = (0..self.tools.cluster.nodes.len()).filter(|index| *index != leader);
        Ok((others.collect(), leader, term))
    }

    /// Transfers leadership to a node. Returns false on timeout.
    pub(super) async fn make_leader(&self, index: usize) -> bool {
        transfer::make_leader(&self.tools, index, TIMEOUT).await
    }
}
