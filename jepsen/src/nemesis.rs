//! The nemesis: fault classes, their scheduling and their injection.
//!
//! A seed yields a [`Schedule`], which the `engine` executes within a budget that keeps a
//! majority healthy unless the fault targets one. A fault that cannot be injected safely is
//! recorded as skipped.

mod backup;
mod budget;
mod class;
mod clock;
mod damage;
mod disk;
mod dispatch;
mod duplication;
mod engine;
mod errors;
mod faketime;
mod links;
mod membership;
mod moments;
mod needs;
mod packets;
mod preflight;
mod pressure;
mod processes;
mod proofs;
mod scenario;
mod schedule;
mod shaping;
mod transfer;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use anyhow::Result;
use parking_lot::Mutex;

use crate::client::SharedState;
use crate::db::{Cluster, Memory};
use crate::net::{Hold, Rules};
use crate::run::{Monitor, Recorder};

pub use class::{Class, Target};
pub use engine::run;
pub use faketime::{ClockFiles, library as clock_library, tidy as tidy_clocks};
pub use moments::commands;
pub use needs::Need;
pub use preflight::missing;
pub use proofs::proofs;
pub use scenario::{BACKLOG_SETTINGS, PREFIX as SCENARIO, RETENTION, Scenario, play};
pub use schedule::{Schedule, Step};

pub(crate) use transfer::transfer_to;

/// The resources with which faults are injected.
#[derive(Debug)]
pub struct Tools {
    pub cluster: Arc<Cluster>,
    pub rules: Rules,
    pub recorder: Arc<Recorder>,
    pub watch: Arc<Monitor>,
    /// The nodes' wall clocks, in runs with clock faults.
    pub clocks: Option<ClockFiles>,
    /// The nodes' cgroups by node index, in runs with memory pressure.
    pub memory: Vec<Memory>,
    pub holds: ActiveDelays,
    /// The directory of the binaries to upgrade to, if nodes start on an earlier release.
    pub upgrade: Option<PathBuf>,
    /// The run's seed, for choices that are fixed throughout the run.
    pub seed: u64,
    /// Whether corruption may hit any node, instead of a fixed minority.
    pub beyond_model: bool,
    /// For the queries that scenarios issue.
    pub asks: ScenarioQueries,
    /// The number of completed membership changes.
    pub changes: AtomicU64,
    /// The commands that this run's clients cause.
    pub commands: Vec<&'static str>,
    pub proofs: EffectCounters,
}

/// The indices of some of the cluster's nodes or NameServers.
type Indices = BTreeSet<usize>;

/// Runs a blocking action for each of these nodes, off the clients' threads.
async fn on_each<T, C: FromIterator<T> + Send + 'static>(
    tools: &Arc<Tools>,
    indices: &Indices,
    action: impl Fn(&Tools, usize) -> Result<T> + Send + 'static,
) -> Result<C> {
    let tools = Arc::clone(tools);
    let indices = indices.clone();
    let run = move || indices.into_iter().map(|index| action(&tools, index)).collect();
    tokio::task::spawn_blocking(run).await?
}

/// The measured effect of an installed fault.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Effect {
    pub lost_bytes: Option<u64>,
    pub skew_ms: Option<u64>,
    pub round_trip_ms: Option<u64>,
    /// The fault had no effect: it had nothing to act on, or the call that was to fail was never
    /// made.
    pub skipped: bool,
}

/// The nodes and NameServers that a fault hits.
#[derive(Debug, Clone, Default)]
struct Victims {
    indices: Indices,
    nameservers: Indices,
    leader: bool,
}

/// The active packet delays, by fault.
#[derive(Debug, Default)]
pub struct ActiveDelays(Mutex<BTreeMap<u64, Vec<ActiveDelay>>>);

#[derive(Debug)]
struct ActiveDelay {
    hold: Hold,
    index: usize,
    /// The machine's count of out-of-order packets before the fault.
    before: u64,
}

/// Counters of the faults' effects, by their names in the history.
#[derive(Debug, Default)]
pub struct EffectCounters(Mutex<BTreeMap<String, u64>>);

/// State for scenarios' queries. Each query is a separate process in the history.
#[derive(Debug)]
pub struct ScenarioQueries {
    pub known: Arc<SharedState>,
    pub process: AtomicU64,
}
