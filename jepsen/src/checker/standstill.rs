//! Detects sends that keep failing after all faults have healed.

use crate::checker::{CheckContext, Finding, Kind, MS};
use crate::history::{Call, Op};

/// A longer pause between attempts ends an interval, because the cluster may have served then.
const PAUSE: u64 = 2_000 * MS;

/// Failed attempts without a success between them, from the first invocation to the last
/// completion.
#[derive(Debug, Clone, Copy)]
struct Interval<'a> {
    first: &'a Op,
    last: &'a Op,
    until: u64,
}

/// Reports intervals over the limit for the whole cluster, or else for each node, because a client
/// may know only one.
pub(super) fn check(ctx: &CheckContext<'_>, finding: &mut Finding) {
    if add(ctx, None, finding) {
        return;
    }
    for node in &ctx.plan.nodes {
        add(ctx, Some(node), finding);
    }
}

/// Reports at most one interval per fault-free period, and returns whether there was any.
fn add(ctx: &CheckContext<'_>, node: Option<&str>, finding: &mut Finding) -> bool {
    let sends = ctx.record.ops.iter().filter(|op| node.is_none() || op.node.as_deref() == node);
    let sends = sends.filter(|op| matches!(op.call, Call::Send { .. } | Call::Prepare { .. }));
    let (done, mut failed): (Vec<&Op>, Vec<&Op>) = sends.partition(|op| op.is_ok());
    let mut done: Vec<u64> = done.iter().map(|op| op.ended).collect();
    done.sort_unstable();
    // An operation without a completion has no failure time.
    failed.retain(|op| op.ended != u64::MAX);
    failed.sort_by_key(|op| op.began);
    let limit = ctx.plan.limits.standstill_ms;
    let mut found = false;
    for (from, to) in ctx.timeline.calm_stretches() {
        let first = failed.partition_point(|op| op.began < from);
        let calm = failed[first..].iter().take_while(|op| op.began < to);
        let mut longest: Option<Interval<'_>> = None;
        let mut now: Option<Interval<'_>> = None;
        for op in calm.filter(|op| op.ended <= to) {
            let continued = now.filter(|now| {
                op.began <= now.until + PAUSE && !any_within(&done, now.first.began, op.ended)
            });
            let interval = match continued {
                Some(now) => Interval { last: op, until: now.until.max(op.ended), ..now },
                // An attempt that hangs while others succeed does not start an interval.
                None if any_within(&done, op.began, op.ended) => {
                    now = None;
                    continue;
                }
                None => Interval { first: op, last: op, until: op.ended },
            };
            now = Some(interval);
            if longest.is_none_or(|longest| length(longest) < length(interval)) {
                longest = Some(interval);
            }
        }
        if let Some(longest) = longest.filter(|longest| limit * MS < length(*longest)) {
            found = true;
            finding.add(Kind::Standstill, [longest.first, longest.last], || {
                let ms = length(longest) / MS;
                let target = node.unwrap_or("any node");
                format!("no send to {target} succeeded for {ms} ms without a fault (limit {limit})")
            });
        }
    }
    found
}

fn length(interval: Interval<'_>) -> u64 {
    interval.until - interval.first.began
}

fn any_within(sorted: &[u64], from: u64, to: u64) -> bool {
    sorted.get(sorted.partition_point(|at| *at < from)).is_some_and(|at| *at <= to)
}
