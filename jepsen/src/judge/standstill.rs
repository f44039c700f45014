//! Detects sends that keep failing after all faults have healed.

use crate::history::{Call, Op};
use crate::judge::{Case, Finding, Kind, MS};

/// Attempts that lie further apart are not one stretch: nobody knows what was between them.
const PAUSE: u64 = 2_000 * MS;

/// Attempts without any success in between, from the beginning of the first to the end of the last.
#[derive(Debug, Clone, Copy)]
struct Stretch<'a> {
    first: &'a Op,
    last: &'a Op,
    until: u64,
}

/// Adds the stretches that are longer than allowed, of all clients together, or else of those that asked
/// one node: a client may know no other.
pub(super) fn check(case: &Case<'_>, finding: &mut Finding) {
    if add(case, None, finding) {
        return;
    }
    for node in &case.plan.nodes {
        add(case, Some(node), finding);
    }
}

/// Adds one stretch at the most for each time of calm; whether there was any.
fn add(case: &Case<'_>, node: Option<&str>, finding: &mut Finding) -> bool {
    let sends = case.record.ops.iter().filter(|op| node.is_none() || op.node.as_deref() == node);
    let sends = sends.filter(|op| matches!(op.call, Call::Send { .. } | Call::Prepare { .. }));
    let (done, mut failed): (Vec<&Op>, Vec<&Op>) = sends.partition(|op| op.is_ok());
    let mut done: Vec<u64> = done.iter().map(|op| op.ended).collect();
    done.sort_unstable();
    // What was never answered tells nothing of when it failed.
    failed.retain(|op| op.ended != u64::MAX);
    failed.sort_by_key(|op| op.began);
    let limit = case.plan.limits.standstill_ms;
    let mut found = false;
    for (from, to) in case.timeline.calm_stretches() {
        let first = failed.partition_point(|op| op.began < from);
        let calm = failed[first..].iter().take_while(|op| op.began < to);
        let mut longest: Option<Stretch<'_>> = None;
        let mut now: Option<Stretch<'_>> = None;
        for op in calm.filter(|op| op.ended <= to) {
            let goes_on = now.filter(|now| {
                op.began <= now.until + PAUSE && !any_within(&done, now.first.began, op.ended)
            });
            let stretch = match goes_on {
                Some(now) => Stretch { last: op, until: now.until.max(op.ended), ..now },
                // One that hangs while others succeed begins nothing.
                None if any_within(&done, op.began, op.ended) => {
                    now = None;
                    continue;
                }
                None => Stretch { first: op, last: op, until: op.ended },
            };
            now = Some(stretch);
            if longest.is_none_or(|longest| length(longest) < length(stretch)) {
                longest = Some(stretch);
            }
        }
        if let Some(longest) = longest.filter(|longest| limit * MS < length(*longest)) {
            found = true;
            finding.add(Kind::Standstill, [longest.first, longest.last], || {
                let (ms, place) = (length(longest) / MS, node.unwrap_or("any node"));
                format!("no send at {place} for {ms} ms without any fault, {limit} are allowed")
            });
        }
    }
    found
}

fn length(stretch: Stretch<'_>) -> u64 {
    stretch.until - stretch.first.began
}

fn any_within(sorted: &[u64], from: u64, to: u64) -> bool {
    sorted.get(sorted.partition_point(|at| *at < from)).is_some_and(|at| *at <= to)
}
