//! The result of one checker.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::checker::Kind;
use crate::history::Op;

/// Anomalies of one kind that are kept as examples; the rest is counted.
const EXAMPLES: usize = 16;

/// Anomalies that depend on timing.
const TIMING_KINDS: &[Kind] = &[
    Kind::Stuck,
    Kind::Late,
    Kind::CheckAfterResolve,
    Kind::CheckMissing,
    Kind::Unowned,
    Kind::StaleRoute,
    Kind::Standstill,
    Kind::FalselyReady,
    Kind::NotReady,
];

/// Anomalies of a cluster that has stopped without giving a wrong response.
const OUTAGE_KINDS: &[Kind] = &[
    Kind::SlowRecovery,
    Kind::NotReady,
    Kind::Stranded,
    Kind::UnexpectedExit,
    Kind::MembersMissing,
];

/// The result of a check: Jepsen's `:valid?`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Validity {
    Valid,
    /// Inconclusive; never passes.
    Unknown,
    Invalid,
}

impl fmt::Display for Validity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Valid => "valid",
            Self::Unknown => "unknown",
            Self::Invalid => "invalid",
        })
    }
}

/// One violation of a guarantee.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Anomaly {
    pub kind: Kind,
    /// A one-sentence description.
    pub what: String,
    /// Indexes of the events that show it.
    pub events: Vec<u64>,
}

/// All anomalies of one kind.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnomalyGroup {
    pub count: u64,
    pub examples: Vec<Anomaly>,
}

/// The result of one checker.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub anomalies: BTreeMap<Kind, AnomalyGroup>,
    /// Reasons why the result is inconclusive.
    pub doubts: Vec<String>,
    /// Statistics: the amount checked, and legal events of interest.
    pub counts: BTreeMap<String, u64>,
}

impl Finding {
    /// Adds an anomaly that these operations show.
    pub(crate) fn add<'a>(
        &mut self,
        kind: Kind,
        ops: impl IntoIterator<Item = &'a Op>,
        what: impl FnOnce() -> String,
    ) {
        let events = ops.into_iter().flat_map(|op| [Some(op.index), op.completion]).flatten();
        self.add_at(kind, events, what);
    }

    /// Adds an anomaly that the events with these indexes show.
    pub(crate) fn add_at(
        &mut self,
        kind: Kind,
        events: impl IntoIterator<Item = u64>,
        what: impl FnOnce() -> String,
    ) {
        let found = self.anomalies.entry(kind).or_default();
        found.count += 1;
        if found.examples.len() < EXAMPLES {
            let mut events: Vec<u64> = events.into_iter().collect();
            events.sort_unstable();
            events.dedup();
            found.examples.push(Anomaly { kind, what: what(), events });
        }
    }

    pub(crate) fn doubt(&mut self, why: impl Into<String>) {
        self.doubts.push(why.into());
    }

    /// Makes timing anomalies inconclusive, because the machine was too busy.
    pub(crate) fn discount_timing(&mut self) {
        for kind in TIMING_KINDS {
            let found = self.anomalies.remove(kind).unwrap_or_default();
            for example in found.examples {
                self.doubt(format!("the machine was too busy to check timing: {}", example.what));
            }
        }
    }

    /// Whether the cluster never recovered.
    pub(crate) fn is_stopped(&self) -> bool {
        [Kind::NotReady, Kind::Stranded].iter().any(|kind| self.anomalies.contains_key(kind))
    }

    /// Drops the results that follow from a stopped cluster. Safety anomalies remain.
    pub(crate) fn ignore_outage(&mut self) {
        self.doubts.clear();
        let ignored = |kind: &Kind| OUTAGE_KINDS.contains(kind) || TIMING_KINDS.contains(kind);
        self.anomalies.retain(|kind, _| !ignored(kind));
    }

    pub(crate) fn count(&mut self, what: &str, count: usize) {
        *self.counts.entry(what.to_owned()).or_default() += count as u64;
    }

    #[must_use]
    pub fn validity(&self) -> Validity {
        if !self.anomalies.is_empty() {
            Validity::Invalid
        } else if !self.doubts.is_empty() {
            Validity::Unknown
        } else {
            Validity::Valid
        }
    }
}
