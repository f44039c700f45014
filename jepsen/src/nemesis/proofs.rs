//! Counters that show that faults had an effect. A partition that dropped no packet, or a slow disk
//! that received no write, tests nothing.

use std::collections::BTreeMap;
use std::fs;

use anyhow::Result;

use super::{Class, ClockFiles, EffectCounters, Indices, Tools};
use crate::db::{Member, Memory};

impl EffectCounters {
    /// Adds to the effect counter of a class.
    pub(super) fn add(&self, class: Class, count: u64) {
        if let Some(name) = class.proof() {
            *self.0.lock().entry(name).or_default() += count;
        }
    }
}

impl Class {
    /// The name of the counter that shows this class's effect. `None` if the effect is evident, as
    /// for a kill.
    #[must_use]
    pub fn proof(self) -> Option<String> {
        let own = |name: &str| Some(format!("{name}_{}", self.name().replace('-', "_")));
        let count = match self {
            Self::PartLeader
            | Self::PartOne
            | Self::PartHalves
            | Self::PartOneWay
            | Self::PartRing
            | Self::PartBridge
            | Self::PartClients
            | Self::NsPart => return own("packets_cut_off_by"),
            Self::Loss => "packets_lost",
            Self::Reorder => "packets_overtaken",
            Self::Duplicate => "packets_that_came_twice",
            Self::Reset => "packets_answered_with_a_reset",
            Self::Bandwidth => "packets_held_back",
            Self::Freeze | Self::SlowDisk => return own("threads_held_by"),
            Self::Torn | Self::TornAll | Self::TornMost => "sectors_and_names_lost",
            Self::ErrorSync | Self::ErrorWrite | Self::ErrorRead => "disk_errors",
            Self::Moment => "leaders_killed_at_a_moment",
            Self::ClockBump | Self::ClockLeap | Self::ClockStrobe | Self::ClockDrift => {
                "clocks_moved"
            }
            Self::Cpu => "ms_waited_for_processors",
            Self::Memory => "memory_shortages",
            _ => return None,
        };
        Some(count.to_owned())
    }
}

/// All effect counters of a run.
pub fn proofs(tools: &Tools) -> Result<BTreeMap<String, u64>> {
    let mut counts = tools.proofs.0.lock().clone();
    counts.extend(tools.rules.dropped()?);
    let mut add = |class: Class, count: u64| {
        if let Some(name) = class.proof().filter(|_| 0 < count) {
            counts.insert(name, count);
        }
    };
    add(Class::ClockBump, tools.clocks.as_ref().map_or(0, ClockFiles::seen));
    add(Class::Memory, tools.memory.iter().map(Memory::shortages).sum::<Result<u64>>()?);
    let nodes = tools.cluster.nodes.iter();
    add(Class::Torn, nodes.filter_map(|node| Some(node.disk().ok()?.torn().ok()?.lost())).sum());
    Ok(counts)
}

/// The number of these nodes' threads that are in uninterruptible disk wait.
pub(super) fn threads_in_disk_wait(tools: &Tools, indices: &Indices) -> u64 {
    let nodes = || indices.iter().map(|index| &tools.cluster.nodes[*index]);
    // On a disk with torn writes, the FUSE server blocks instead of the broker.
    let servers = nodes().filter_map(|node| node.disk().ok()?.torn().ok()?.server());
    let pids = nodes().filter_map(Member::pid).chain(servers);
    // The state follows the name, which may contain anything.
    let state = |stat: &str| stat.rsplit(") ").next().and_then(|rest| rest.chars().next());
    threads(pids, "stat").filter(|(_, stat)| state(stat) == Some('D')).count() as u64
}

/// The total time that each thread of each node has waited for a CPU, in ns.
pub(super) fn cpu_wait_times(tools: &Tools) -> BTreeMap<u64, u64> {
    let pids = tools.cluster.nodes.iter().filter_map(Member::pid);
    let waited = |times: &str| times.split_ascii_whitespace().nth(1)?.parse().ok();
    threads(pids, "schedstat")
        .filter_map(|(thread, times)| Some((thread, waited(&times)?)))
        .collect()
}

/// Reads a `/proc` file of each thread of these processes, skipping threads that exit meanwhile.
fn threads(
    pids: impl Iterator<Item = u32>,
    file: &'static str,
) -> impl Iterator<Item = (u64, String)> {
    let tasks = pids.filter_map(|pid| fs::read_dir(format!("/proc/{pid}/task")).ok());
    tasks.flatten().filter_map(move |task| {
        let task = task.ok()?;
        let thread = task.file_name().to_str()?.parse().ok()?;
        Some((thread, fs::read_to_string(task.path().join(file)).ok()?))
    })
}
