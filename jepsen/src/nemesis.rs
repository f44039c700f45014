//! The nemesis: fault classes, their scheduling and their injection.
//!
//! A seed yields a [`Schedule`], which the `engine` executes within a budget that keeps a
//! majority healthy unless the fault targets one. A fault that cannot be injected safely is
//! recorded as skipped.

mod acts;
mod backup;
mod budget;
mod class;
mod clock;
mod damage;
mod disk;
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
mod twice;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};

use anyhow::Result;

use crate::client::Known;
use crate::db::{Cluster, Memory};
use crate::net::{Hold, Rules};
use crate::run::{Recorder, Watch};

pub use class::{Class, Target};
pub use engine::run;
pub use faketime::{ClockFiles, library as clock_library, tidy as tidy_clocks};
pub use moments::commands;
pub use needs::Need;
pub use preflight::missing;
pub use proofs::proofs;
pub use scenario::{PREFIX as SCENARIO, RETENTION, Scenario, play};
pub use schedule::{Schedule, Step};
pub(crate) use transfer::to as transfer_to;

/// What faults are made with.
#[derive(Debug)]
pub struct Tools {
    pub cluster: Arc<Cluster>,
    pub rules: Rules,
    pub recorder: Arc<Recorder>,
    pub watch: Arc<Watch>,
    /// The wall clocks of the nodes, where a run moves them.
    pub clocks: Option<ClockFiles>,
    /// The memory of the nodes, by their places, where a run takes it away.
    pub memory: Vec<Memory>,
    pub holds: Holds,
    /// Directory of the programs that nodes are upgraded to, where they begin as others.
    pub upgrade: Option<PathBuf>,
    /// The seed of the run, for what is the same all the time.
    pub seed: u64,
    /// Whether damage may hit any node, and not only a minority that is always the same.
    pub beyond_model: bool,
    /// For what scenarios ask by themselves.
    pub asks: Asks,
    /// Changes of the membership that were made.
    pub changes: AtomicU64,
    /// Commands that clients of this run cause.
    pub commands: Vec<&'static str>,
    pub proofs: Proofs,
}

/// Does something to each of these nodes, off the threads that clients need.
async fn on_each<T: Send + 'static>(
    tools: &Arc<Tools>,
    places: &BTreeSet<usize>,
    what: impl Fn(&Tools, usize) -> Result<T> + Send + 'static,
) -> Result<Vec<T>> {
    let (tools, places) = (Arc::clone(tools), places.clone());
    tokio::task::spawn_blocking(move || {
        places.into_iter().map(|place| what(&tools, place)).collect()
    })
    .await?
}

/// What a fault turned out to be once it was installed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Effect {
    pub lost_bytes: Option<u64>,
    pub skew_ms: Option<u64>,
    pub round_trip_ms: Option<u64>,
    /// It had no effect: there was nothing that it could have been done to, or the call that was to fail
    /// never came.
    pub skipped: bool,
}

/// The nodes, by their places, that a fault was aimed at.
#[derive(Debug, Clone, Default)]
struct Aim {
    places: BTreeSet<usize>,
    nameservers: BTreeSet<usize>,
    leader: bool,
}

/// What is held for which fault.
#[derive(Debug, Default)]
pub struct Holds(Mutex<BTreeMap<u64, Vec<Held>>>);

#[derive(Debug)]
struct Held {
    hold: Hold,
    place: usize,
    /// How many packets had overtaken others on that machine before.
    before: u64,
}

/// Counts by their names in histories.
#[derive(Debug, Default)]
pub struct Proofs(Mutex<BTreeMap<String, u64>>);

/// Who asks: processes of their own, each for one question.
#[derive(Debug)]
pub struct Asks {
    pub known: Arc<Known>,
    /// The next number of a process.
    pub process: AtomicU64,
}
