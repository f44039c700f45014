//! Executes a fault schedule.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::budget::Budget;
use super::{Class, Effect, Schedule, Step, Target, Tools, Victims, damage, dispatch};
use crate::history::{Body, Fault, Phase, Process};

/// A fault without a safe target is retried at this interval, up to [`ATTEMPTS`] times.
const RETRY_INTERVAL: Duration = Duration::from_millis(300);
const ATTEMPTS: usize = 60;
/// How long a fault waits for a leader before it chooses its victims.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);

/// Executes each step at its time, and returns once all faults are healed. An error is a harness
/// failure, not a failure of the cluster.
pub async fn run(tools: &Arc<Tools>, schedule: &Schedule) -> Result<()> {
    let budget = Arc::new(Mutex::new(Budget::of(tools.cluster.nodes.len())));
    let start = Instant::now();
    let mut steps = JoinSet::new();
    for (fault, step) in (1..).zip(schedule.steps.clone()) {
        let tools = Arc::clone(tools);
        let budget = Arc::clone(&budget);
        steps.spawn(async move {
            sleep_until(start + Duration::from_millis(step.at_ms)).await;
            let active = Active { fault, tools: &tools, budget: &budget, step };
            active.run().await
        });
    }
    let mut result = Ok(());
    while let Some(done) = steps.join_next().await {
        let done = done.unwrap_or_else(|panic| Err(panic.into()));
        // The other faults are healed before the first error is returned.
        result = result.and(done);
    }
    result
}

struct Active<'a> {
    fault: u64,
    tools: &'a Arc<Tools>,
    budget: &'a Mutex<Budget>,
    step: Step,
}

impl Active<'_> {
    async fn run(&self) -> Result<()> {
        let mut random = StdRng::seed_from_u64(self.step.seed);
        let mut victims = None;
        for _ in 0..ATTEMPTS {
            victims = self.choose_victims(&mut random).await;
            if victims.is_some() {
                break;
            }
            sleep(RETRY_INTERVAL).await;
        }
        let Some(victims) = victims else {
            self.record(Phase::Skipped, &Victims::default(), &Effect::default());
            return Ok(());
        };
        self.tools.watch.breaks();
        self.record(Phase::Invoked, &victims, &Effect::default());
        let planned = (self.fault, &self.step);
        let installed = dispatch::install(self.tools, planned, &victims, &mut random).await;
        if let Ok(effect) = &installed
            && !effect.skipped
        {
            self.record(Phase::Installed, &victims, effect);
            sleep(Duration::from_millis(self.step.lasts_ms)).await;
        }
        let healed = dispatch::heal(self.tools, planned, &victims).await;
        let phase = match (&installed, &healed) {
            // The fault had nothing to act on, or its trigger never occurred.
            (Ok(Effect { skipped: true, .. }), Ok(())) => Phase::Skipped,
            (_, Ok(())) => Phase::Healed,
            (_, Err(_)) => Phase::Indeterminate,
        };
        self.record(phase, &victims, &Effect::default());
        self.tools.watch.heals();
        self.budget.lock().await.release(self.fault);
        installed?;
        healed?;
        Ok(())
    }

    fn record(&self, phase: Phase, victims: &Victims, effect: &Effect) {
        let class = (self.step.class.name(), self.step.class.takes_majority());
        record(self.tools, self.fault, class, phase, victims, effect);
    }

    /// Chooses the victims and reserves them in the budget.
    async fn choose_victims(&self, random: &mut StdRng) -> Option<Victims> {
        let class = self.step.class;
        let nodes = self.tools.cluster.nodes.len();
        if class.needs_five() && nodes < 5 {
            return None;
        }
        let leader = self.leader().await;
        let mut budget = self.budget.lock().await;
        let impaired = budget.impaired();
        let limits_corruption = damage::is_corruption(class) && !self.tools.beyond_model;
        let corruptible = if limits_corruption {
            damage::corruptible(nodes, self.tools.seed)
        } else {
            (0..nodes).collect()
        };
        let mut victims = Victims::default();
        let nameservers = self.tools.cluster.nameservers.len();
        match self.step.target {
            Target::Leader => {
                let other = || (0..nodes).find(|index| !impaired.contains(index));
                victims.indices.insert(leader.or_else(other)?);
            }
            Target::Follower | Target::One => {
                let free: Vec<usize> = (0..nodes)
                    .filter(|n| self.step.target == Target::One || Some(*n) != leader)
                    .filter(|n| !impaired.contains(n) && corruptible.contains(n))
                    .collect();
                victims.indices.insert(*free.get(random.random_range(0..free.len().max(1)))?);
            }
            Target::Majority => {
                let mut free: Vec<usize> = (0..nodes).collect();
                while victims.indices.len() <= nodes / 2 {
                    victims.indices.insert(free.swap_remove(random.random_range(0..free.len())));
                }
            }
            Target::All => victims.indices.extend(0..nodes),
            Target::Cluster => {}
            Target::NameServer => {
                victims.nameservers.insert(random.random_range(0..nameservers));
            }
            Target::NameServers => victims.nameservers.extend(0..nameservers),
        }
        if class == Class::PartHalves {
            // Extend the leader's side to the largest minority.
            let minority = (nodes - 1) / 2;
            let others =
                (0..nodes).filter(|n| !victims.indices.contains(n) && !impaired.contains(n));
            let others: Vec<usize> = others.take(minority.saturating_sub(1)).collect();
            victims.indices.extend(others);
        }
        victims.leader = leader.is_some_and(|leader| victims.indices.contains(&leader))
            || matches!(class, Class::Transfer | Class::Rolling | Class::Upgrade);
        let exclusive = class.takes_majority() || class.is_everywhere();
        budget.reserve(self.fault, &victims.indices, exclusive).then_some(victims)
    }

    /// The running leader, waiting up to [`LEADER_TIMEOUT`] for one.
    async fn leader(&self) -> Option<usize> {
        let since = Instant::now();
        loop {
            let leader = self.tools.watch.leader().map(|(index, _)| index);
            let active = leader.filter(|index| self.tools.cluster.nodes[*index].is_active());
            if active.is_some() || LEADER_TIMEOUT < since.elapsed() {
                return active;
            }
            sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Records a phase of a fault. `majority` is whether it leaves the cluster without a quorum.
pub(super) fn record(
    tools: &Tools,
    fault: u64,
    (class, majority): (&str, bool),
    phase: Phase,
    victims: &Victims,
    effect: &Effect,
) {
    let nodes = victims.indices.iter().map(|index| tools.cluster.nodes[*index].name.clone());
    let nameservers =
        victims.nameservers.iter().map(|nth| tools.cluster.nameservers[*nth].name.clone());
    let fault = Fault {
        fault,
        class: class.to_owned(),
        targets: nodes.chain(nameservers).collect(),
        phase,
        leader: victims.leader,
        majority,
        lost_bytes: effect.lost_bytes,
        skew_ms: effect.skew_ms,
        round_trip_ms: effect.round_trip_ms,
    };
    tools.recorder.record(Process::Nemesis, Body::Fault(fault));
}
