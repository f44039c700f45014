//! Checks that a run had enough activity to be conclusive; otherwise it is `unknown`.

use std::collections::BTreeMap;

use crate::checker::{CheckContext, FaultInterval, Finding};
use crate::history::{Call, Observation, Op, Response};

pub(crate) fn check(ctx: &CheckContext<'_>) -> Finding {
    let mut finding = Finding::default();
    let wants = &ctx.plan.wants;
    operations(ctx, &mut finding);
    if let Some(what) = harness(ctx) {
        finding.doubt(format!("the harness failed: {what}"));
    }
    let mut need = |what: String, got: u64, want: u64| {
        if got < want {
            finding.doubt(format!("{what}: {got} of {want}"));
        }
        finding.counts.insert(what, got);
    };
    let mut installed: BTreeMap<&str, u64> = BTreeMap::new();
    for band in ctx.timeline.bands.iter().filter(|b| b.installed.is_some()) {
        *installed.entry(&band.class).or_default() += 1;
    }
    for (class, want) in &wants.faults {
        let got = installed.get(class.as_str()).copied().unwrap_or(0);
        need(format!("faults of class {class}"), got, *want);
    }
    for (class, got) in installed.iter().filter(|(class, _)| !wants.faults.contains_key(**class)) {
        need(format!("faults of class {class}"), *got, 0);
    }
    for (class, got) in &ctx.timeline.skipped {
        need(format!("faults without effect of class {class}"), *got, 0);
    }
    need("leader changes".into(), leader_changes(ctx, u64::MAX), 0);
    // The final reads transfer leadership too; those changes do not count.
    let settled = ctx.timeline.bands.iter().map(|band| band.settled);
    let settled = settled.filter(|at| *at < u64::MAX).max().unwrap_or(0);
    let changes = leader_changes(ctx, settled);
    need("leader changes under faults".into(), changes, wants.leader_changes);
    let lost = ctx.timeline.bands.iter().map(|b| b.lost_bytes).sum();
    need("bytes that power losses took".into(), lost, wants.lost_bytes);
    let cuts = ctx.timeline.bands.iter().filter(|b| 0 < b.lost_bytes);
    need("power cuts that took bytes".into(), cuts.map(|b| b.targets.len() as u64).sum(), 0);
    if let Some(longest) = ctx.timeline.bands.iter().map(|b| b.round_trip_ms).max()
        && 0 < longest
    {
        need("ms there and back while packets came late".into(), longest, 0);
    }
    for (what, want) in &wants.counts {
        need(what.replace('_', " "), counted(ctx, what), *want);
    }
    for what in seen_counts(ctx).filter(|what| !wants.counts.contains_key(*what)) {
        need(what.replace('_', " "), counted(ctx, what), 0);
    }
    let stale = reads_of_stale_leader(ctx);
    need("reads while an old leader was cut off".into(), stale, wants.reads_of_stale_leader);
    finding
}

/// The first failure of the harness.
pub(crate) fn harness<'a>(ctx: &CheckContext<'a>) -> Option<&'a str> {
    ctx.record.observations.iter().find_map(|seen| match &seen.what {
        Observation::Harness { what } => Some(what.as_str()),
        _ => None,
    })
}

fn operations(ctx: &CheckContext<'_>, finding: &mut Finding) {
    let mut ok: BTreeMap<&str, u64> = BTreeMap::new();
    for op in ctx.record.ops.iter().filter(|op| op.is_ok()) {
        *ok.entry(op.call.name()).or_default() += 1;
    }
    for (name, want) in &ctx.plan.wants.ok {
        let got = ok.get(name.as_str()).copied().unwrap_or(0);
        if got < *want {
            finding.doubt(format!("successful {name}: {got} of {want}"));
        }
    }
    if ctx.record.ops.is_empty() {
        finding.doubt("the history has no operations");
    }
    for (name, got) in ok {
        finding.counts.insert(format!("successful {name}"), got);
    }
    // Failed operations do not count, nor does `decide`, which sends no request.
    let done = ctx.record.ops.iter().filter(|op| op.is_ok() && op.call.name() != "decide");
    finding.count("operations", done.count());
}

/// The number of terms with an observed leader, after the first.
fn leader_changes(ctx: &CheckContext<'_>, until: u64) -> u64 {
    let mut terms: BTreeMap<u64, &str> = BTreeMap::new();
    for seen in ctx.record.observations.iter().filter(|seen| seen.time <= until) {
        if let Observation::Leader { node, term } = &seen.what {
            terms.entry(*term).or_insert(node);
        }
    }
    (terms.len() as u64).saturating_sub(1)
}

/// The names of all observed counters.
fn seen_counts<'a>(ctx: &'a CheckContext<'_>) -> impl Iterator<Item = &'a str> {
    ctx.record.observations.iter().filter_map(|seen| match &seen.what {
        Observation::Count { what, .. } => Some(what.as_str()),
        _ => None,
    })
}

fn counted(ctx: &CheckContext<'_>, of: &str) -> u64 {
    let counts = ctx.record.observations.iter().filter_map(|seen| match &seen.what {
        Observation::Count { what, count } if what == of => Some(*count),
        _ => None,
    });
    counts.max().unwrap_or(0)
}

/// Reads sent to a partitioned leader, including those that it refused.
fn reads_of_stale_leader(ctx: &CheckContext<'_>) -> u64 {
    let bands = ctx.timeline.bands.iter();
    let bands: Vec<&FaultInterval> =
        bands.filter(|b| b.leader && b.class.contains("stale-leader")).collect();
    let stale = |op: &&Op| {
        let Some(node) = &op.node else { return false };
        bands.iter().any(|band| {
            let installed = band.installed.unwrap_or(u64::MAX);
            let until = band.healed.unwrap_or(u64::MAX);
            band.targets.contains(node) && installed <= op.began && op.ended <= until
        })
    };
    let reads = ctx.record.ops.iter().filter(|op| {
        matches!(op.call, Call::MaxOffset { .. } | Call::Poll { .. } | Call::Query { .. })
            && !matches!(op.answer(), Some(Response::Poll { entries, .. }) if entries.is_empty())
    });
    reads.filter(stale).count() as u64
}
