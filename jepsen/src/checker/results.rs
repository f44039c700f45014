//! The verdict on a run: whether its property holds, and whether the run was conclusive.

use std::collections::BTreeMap;
use std::fmt;

use rayon::prelude::*;
use serde::{Deserialize, Serialize};

use crate::checker::{
    Anomaly, CheckContext, Finding, Kind, Recovery, Validity, acl, availability, coverage, delay,
    fifo, lifecycle, log, max_offset, messages, meta, offset, poll, queue, rebalance, recoveries,
    replicas, txn,
};
use crate::history::{Plan, Record, Workload};

/// The number of anomalies that a result prints.
const SHOWN: usize = 20;

/// The results of a run: `results.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Results {
    pub valid: Validity,
    /// One finding per guarantee.
    pub property: BTreeMap<String, Finding>,
    /// Whether the run had enough operations and faults.
    pub coverage: Finding,
    /// Whether the cluster recovered with all its members.
    pub lifecycle: Finding,
    /// Whether it recovered in time.
    pub availability: Finding,
    pub recoveries: Vec<Recovery>,
    /// A failure of the harness.
    #[serde(default)]
    pub harness: Option<String>,
    pub run: String,
    pub seed: u64,
    pub version: String,
}

type Checker = fn(&CheckContext<'_>) -> Finding;

/// Workloads whose queues are read by offset, and from every replica in the final reads.
const READ_BY_OFFSET: &[Workload] = &[
    Workload::Log,
    Workload::Offset,
    Workload::Idem,
    Workload::Broadcast,
    Workload::Rebalance,
    Workload::Meta,
    Workload::Acl,
];

/// The checkers and their workloads. A checker without workloads always applies.
const TABLE: &[(&str, &[Workload], Checker)] = &[
    ("messages", &[], messages::check),
    ("replicas", &[], replicas::check),
    (
        "queue",
        &[
            Workload::Queue,
            Workload::Fifo,
            Workload::Lite,
            Workload::Txn,
            Workload::Delay,
            Workload::Idem,
            Workload::Rebalance,
        ],
        queue::check,
    ),
    ("log", READ_BY_OFFSET, log::check),
    ("poll", READ_BY_OFFSET, poll::check),
    ("max-offset", &[Workload::Log, Workload::Meta], max_offset::check),
    ("offset", &[Workload::Offset, Workload::Rebalance], offset::check),
    ("fifo", &[Workload::Fifo, Workload::Lite], fifo::check),
    ("txn", &[Workload::Txn], txn::check),
    ("delay", &[Workload::Delay], delay::check),
    ("rebalance", &[Workload::Rebalance], rebalance::check),
    ("meta", &[Workload::Meta], meta::check),
    ("acl", &[Workload::Acl], acl::check),
];

pub const CHECKERS: &[&str] = &[
    "messages",
    "replicas",
    "queue",
    "log",
    "poll",
    "max-offset",
    "offset",
    "fifo",
    "txn",
    "delay",
    "rebalance",
    "meta",
    "acl",
];

/// Checks a run with all applicable checkers.
#[must_use]
pub fn check(plan: &Plan, record: &Record) -> Results {
    check_with(plan, record, &[])
}

/// Checks a run with the property checkers in `only`, or with all applicable ones if it is empty.
#[must_use]
pub fn check_with(plan: &Plan, record: &Record, only: &[String]) -> Results {
    let ctx = CheckContext::new(plan, record);
    let mut property: BTreeMap<String, Finding> = TABLE
        .par_iter()
        .filter(|(_, workloads, _)| {
            workloads.is_empty() || workloads.iter().any(|w| plan.includes(*w))
        })
        .filter(|(name, ..)| only.is_empty() || only.iter().any(|wanted| wanted == name))
        .map(|(name, _, check)| ((*name).to_owned(), check(&ctx)))
        .collect();
    let mut coverage = coverage::check(&ctx);
    for name in only.iter().filter(|name| !property.contains_key(*name)) {
        coverage.doubt(format!("checker {name} applies to no workload of this run"));
    }
    let mut lifecycle = lifecycle::check(&ctx);
    let mut availability = availability::check(&ctx);
    let stopped = plan.beyond_model && lifecycle.is_stopped();
    if availability::is_busy(&ctx) {
        let timed = property.values_mut().chain([&mut lifecycle, &mut availability]);
        timed.for_each(Finding::discount_timing);
    }
    // Beyond the fault model the cluster may stop, and then coverage cannot be required either.
    if stopped {
        let all = [&mut coverage, &mut lifecycle, &mut availability];
        property.values_mut().chain(all).for_each(Finding::ignore_outage);
        lifecycle.count("stopped for good", 1);
        // A harness failure still makes the run inconclusive.
        coverage.doubts.extend(coverage::harness(&ctx).map(str::to_owned));
    }
    let parts = property.values().chain([&coverage, &lifecycle, &availability]);
    Results {
        valid: parts.map(Finding::validity).max().unwrap_or(Validity::Unknown),
        recoveries: recoveries(&ctx),
        harness: coverage::harness(&ctx).map(str::to_owned),
        run: plan.run.clone(),
        seed: plan.seed,
        version: plan.version.clone(),
        property,
        coverage,
        lifecycle,
        availability,
    }
}

impl Results {
    /// All findings with their names.
    pub fn findings(&self) -> impl Iterator<Item = (&str, &Finding)> {
        let run = [
            ("coverage", &self.coverage),
            ("lifecycle", &self.lifecycle),
            ("availability", &self.availability),
        ];
        self.property.iter().map(|(name, finding)| (name.as_str(), finding)).chain(run)
    }

    /// How many anomalies of each kind there are.
    #[must_use]
    pub fn kinds(&self) -> BTreeMap<Kind, u64> {
        let mut kinds = BTreeMap::new();
        for (kind, found) in self.findings().flat_map(|(_, finding)| &finding.anomalies) {
            *kinds.entry(*kind).or_default() += found.count;
        }
        kinds
    }

    /// The anomalies that are kept as examples.
    pub fn examples(&self) -> impl Iterator<Item = &Anomaly> {
        let found = self.findings().flat_map(|(_, finding)| finding.anomalies.values());
        found.flat_map(|found| &found.examples)
    }

    /// The reasons why the run is inconclusive, each with its checker's name.
    pub fn doubts(&self) -> impl Iterator<Item = (&str, &str)> {
        self.findings().flat_map(|(name, f)| f.doubts.iter().map(move |doubt| (name, &**doubt)))
    }
}

impl fmt::Display for Results {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.run, self.valid)?;
        let kinds = self.kinds();
        for (kind, count) in &kinds {
            write!(f, "\n  {kind}: {count}")?;
        }
        for anomaly in self.examples().take(SHOWN) {
            write!(f, "\n    {}: {} {:?}", anomaly.kind, anomaly.what, anomaly.events)?;
        }
        for (name, doubt) in self.doubts() {
            write!(f, "\n  unknown ({name}): {doubt}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{CHECKERS, TABLE};

    #[test]
    fn the_names_are_those_of_the_table() {
        assert_eq!(CHECKERS, TABLE.iter().map(|(name, ..)| *name).collect::<Vec<_>>());
    }
}
