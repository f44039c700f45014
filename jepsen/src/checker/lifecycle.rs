//! Checks recovery: the cluster is ready in time with all its members, and no process exited
//! unexpectedly.

use std::collections::BTreeMap;

use crate::checker::{CheckContext, Finding, Kind, MS};
use crate::history::Observation;

pub(crate) fn check(ctx: &CheckContext<'_>) -> Finding {
    let mut finding = Finding::default();
    for seen in &ctx.record.observations {
        match &seen.what {
            Observation::Exit { node, expected: false, status } => {
                finding.add_at(Kind::UnexpectedExit, [seen.index], || {
                    format!("{node} exited unexpectedly: {status}")
                });
            }
            Observation::Stranded {} => {
                finding.add_at(Kind::Stranded, [seen.index], || {
                    "a majority waits for a state that no replica has".into()
                });
            }
            Observation::Unnoticed { node, what } => {
                finding.add_at(Kind::Unnoticed, [seen.index], || {
                    format!("{node} did not detect {what}")
                });
            }
            Observation::Panic { node, line } => {
                finding.add_at(Kind::Panic, [seen.index], || format!("{node}: {line}"));
            }
            _ => {}
        }
    }
    let Some(healed) = ctx.timeline.last_heal() else {
        finding.doubt("a fault was never healed");
        return finding;
    };
    ready(ctx, healed, &mut finding);
    members(ctx, healed, &mut finding);
    digests(ctx, healed, &mut finding);
    finding
}

fn ready(ctx: &CheckContext<'_>, healed: u64, finding: &mut Finding) {
    let ready = ctx
        .record
        .observations
        .iter()
        .find(|seen| healed <= seen.time && seen.what == Observation::Ready {});
    let limit = ctx.plan.limits.ready_ms;
    match ready {
        Some(seen) if limit * MS < seen.time - healed => {
            let took = (seen.time - healed) / MS;
            finding.add_at(Kind::NotReady, [seen.index], || {
                format!(
                    "the cluster was ready {took} ms after the last heal; the limit is {limit} ms"
                )
            });
        }
        Some(seen) => {
            finding.counts.insert("ms to ready".into(), (seen.time - healed) / MS);
        }
        None if healed + limit * MS < ctx.record.end => {
            finding.add_at(Kind::NotReady, [], || {
                format!("the cluster was not ready within {limit} ms of the last heal")
            });
        }
        None => finding.doubt("the history ends before the cluster was ready"),
    }
}

fn members(ctx: &CheckContext<'_>, healed: u64, finding: &mut Finding) {
    let last = ctx.record.observations.iter().rev().find_map(|seen| match &seen.what {
        Observation::Members { voters } if healed <= seen.time => Some((seen.index, voters)),
        _ => None,
    });
    let Some((index, voters)) = last else {
        finding.doubt("the voters were not observed after the last heal");
        return;
    };
    let missing: Vec<&String> =
        ctx.plan.nodes.iter().filter(|node| !voters.contains(node)).collect();
    if !missing.is_empty() {
        finding.add_at(Kind::MembersMissing, [index], || {
            format!("{missing:?} are not voters after the last heal")
        });
    }
    let unexpected: Vec<&String> =
        voters.iter().filter(|node| !ctx.plan.nodes.contains(node)).collect();
    if !unexpected.is_empty() {
        finding.add_at(Kind::Stranger, [index], || {
            format!("{unexpected:?} are unexpected voters after the last heal")
        });
    }
}

/// Every replica has reported a digest since the last heal. The `replicas` checker compares them.
fn digests(ctx: &CheckContext<'_>, healed: u64, finding: &mut Finding) {
    let mut applied: BTreeMap<&str, u64> = BTreeMap::new();
    for seen in ctx.record.observations.iter().filter(|seen| healed <= seen.time) {
        if let Observation::Digest { node, applied: at, .. } = &seen.what {
            applied.insert(node, *at);
        }
    }
    let unreported: Vec<&String> =
        ctx.plan.nodes.iter().filter(|node| !applied.contains_key(node.as_str())).collect();
    if !unreported.is_empty() {
        finding.doubt(format!("{unreported:?} reported no digest after the last heal"));
    }
    let least = applied.values().min();
    let most = applied.values().max();
    if least != most {
        finding.doubt(format!("replicas had applied different entries at the end: {applied:?}"));
    }
}
