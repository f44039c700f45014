//! Checks metadata: settings as registers, listings as sets, and routes for timely convergence.

use std::collections::BTreeMap;

use crate::checker::linearizability::{
    CasResult, Linearizable, RegisterCall, RegisterOp, linearizable,
};
use crate::checker::{CheckContext, Finding, Kind, MS};
use crate::history::{Call, Observation, Op, Outcome, Response};

pub(crate) fn check(ctx: &CheckContext<'_>) -> Finding {
    let mut finding = Finding::default();
    registers(ctx, &mut finding);
    sets(ctx, &mut finding);
    routes(ctx, &mut finding);
    finding
}

fn registers(ctx: &CheckContext<'_>, finding: &mut Finding) {
    let mut registers: BTreeMap<&str, Vec<(&Op, RegisterOp)>> = BTreeMap::new();
    for op in ctx.record.ops.iter().filter(|op| !op.is_failed()) {
        let (name, call) = match (&op.call, &op.outcome) {
            (Call::Write { register, value }, _) => (register, RegisterCall::Write(*value)),
            (Call::Cas { register, expected, value }, outcome) => {
                let done = match outcome {
                    Outcome::Ok(Response::Cas { done: true }) => CasResult::Done,
                    Outcome::Ok(_) => CasResult::Refused,
                    Outcome::Unknown(_) | Outcome::Failed(_) => CasResult::Unknown,
                };
                (register, RegisterCall::Cas { expected: *expected, value: *value, done })
            }
            (Call::Read { register }, Outcome::Ok(Response::Read { value })) => {
                (register, RegisterCall::Read(*value))
            }
            _ => continue,
        };
        let ended = op.effective_until();
        let step = RegisterOp { call, began: op.began, ended };
        registers.entry(name).or_default().push((op, step));
    }
    for (name, ops) in registers {
        finding.count("register operations", ops.len());
        let steps: Vec<RegisterOp> = ops.iter().map(|(_, step)| *step).collect();
        match linearizable(&steps) {
            Linearizable::Yes => {}
            Linearizable::No => {
                let shortest = shortest(&steps);
                let last = ops[..shortest].iter().rev().take(8).map(|(op, _)| *op);
                finding.add(Kind::NonLinearizable, last, || {
                    format!("the first {shortest} operations on {name} are not linearizable")
                });
            }
            Linearizable::GaveUp => {
                finding.doubt(format!("{name} has too many operations or orders to check"));
            }
        }
    }
}

/// The length of the shortest non-linearizable prefix.
fn shortest(steps: &[RegisterOp]) -> usize {
    let wrong = |len: &usize| linearizable(&prefix(steps, *len)) == Linearizable::No;
    (1..=steps.len()).find(wrong).unwrap_or(steps.len())
}

/// The first `len` operations, and the later writes that overlap them, as indeterminate.
fn prefix(steps: &[RegisterOp], len: usize) -> Vec<RegisterOp> {
    let (first, later) = steps.split_at(len);
    let until = first.iter().map(|step| step.ended).filter(|at| *at < u64::MAX).max().unwrap_or(0);
    let open = later.iter().filter(|step| step.began < until).filter_map(|step| {
        let call = match step.call {
            RegisterCall::Read(_) => return None,
            RegisterCall::Write(value) => RegisterCall::Write(value),
            RegisterCall::Cas { expected, value, .. } => {
                RegisterCall::Cas { expected, value, done: CasResult::Unknown }
            }
        };
        Some(RegisterOp { call, began: step.began, ended: u64::MAX })
    });
    first.iter().copied().chain(open).collect()
}

/// The operations on one element of a set.
#[derive(Default)]
struct Element<'a> {
    add: Option<&'a Op>,
    remove: Option<&'a Op>,
    /// The earliest completed listing that contains it.
    shown: Option<&'a Op>,
}

fn sets(ctx: &CheckContext<'_>, finding: &mut Finding) {
    let mut elements: BTreeMap<(&str, u64), Element<'_>> = BTreeMap::new();
    let mut listings: BTreeMap<&str, Vec<(&Op, &[u64])>> = BTreeMap::new();
    for op in &ctx.record.ops {
        match (&op.call, op.answer()) {
            (Call::Add { set, element }, _) => {
                elements.entry((set, *element)).or_default().add = Some(op);
            }
            (Call::Remove { set, element }, _) if !op.is_failed() => {
                elements.entry((set, *element)).or_default().remove = Some(op);
            }
            (Call::List { set }, Some(Response::List { elements: listed })) => {
                for element in listed {
                    let known = elements.entry((set, *element)).or_default();
                    if known.shown.is_none_or(|shown| op.ended < shown.ended) {
                        known.shown = Some(op);
                    }
                }
                listings.entry(set).or_default().push((op, listed));
            }
            _ => {}
        }
    }
    finding.count("listings", listings.values().map(Vec::len).sum());
    for ((set, element), known) in &elements {
        let none = Vec::new();
        let listings = listings.get(set).unwrap_or(&none);
        check_element(set, *element, known, listings, finding);
    }
}

fn check_element(
    set: &str,
    element: u64,
    known: &Element<'_>,
    listings: &[(&Op, &[u64])],
    finding: &mut Finding,
) {
    if let Some(shown) = known.shown {
        let added = known.add.filter(|add| !add.is_failed() && add.began <= shown.ended);
        if added.is_none() {
            let refused = known.add.filter(|add| add.is_failed());
            let kind = if refused.is_some() { Kind::AbortedRead } else { Kind::SetPhantom };
            finding.add(kind, refused.into_iter().chain([shown]), || {
                format!("{set} lists {element}, which was not added")
            });
            return;
        }
    }
    // It is definitely present once its add, or a listing that contains it, has completed.
    let since = known.add.filter(|add| add.is_ok());
    let since = [since, known.shown].into_iter().flatten().min_by_key(|op| op.ended);
    let until = known.remove.map_or(u64::MAX, |op| op.began);
    let gone = known.remove.filter(|op| op.is_ok());
    for (listing, listed) in listings {
        let shows = listed.contains(&element);
        let since = since.filter(|s| s.ended < listing.began && listing.ended < until);
        if let Some(since) = since.filter(|_| !shows) {
            finding.add(Kind::SetStale, [since, *listing], || {
                format!("{set} omits {element}, which had been present")
            });
            return;
        }
        if let Some(gone) = gone.filter(|gone| shows && gone.ended < listing.began) {
            finding.add(Kind::SetResurrected, [gone, *listing], || {
                format!("{set} lists {element}, which had been removed")
            });
            return;
        }
    }
}

/// A route may be stale for only `route_ms` after a leader change.
fn routes(ctx: &CheckContext<'_>, finding: &mut Finding) {
    let limit = ctx.plan.limits.route_ms * MS;
    let leaders: Vec<(u64, u64, &str)> = ctx
        .record
        .observations
        .iter()
        .filter_map(|seen| match &seen.what {
            Observation::Leader { node, .. } => Some((seen.time, seen.index, node.as_str())),
            _ => None,
        })
        .collect();
    for op in &ctx.record.ops {
        let (Call::Route { topic }, Some(Response::Route { leader: Some(named) })) =
            (&op.call, op.answer())
        else {
            continue;
        };
        finding.count("routes", 1);
        let Some((calm, _)) = ctx.timeline.calm(op.began, op.ended) else { continue };
        // The leader at the invocation, and the start of its leadership.
        let after = leaders.partition_point(|(time, ..)| *time <= op.began);
        let Some((_, index, leader)) = after.checked_sub(1).map(|last| leaders[last]) else {
            continue;
        };
        let since = leaders[..after]
            .iter()
            .rev()
            .take_while(|(_, _, node)| *node == leader)
            .map(|(time, ..)| *time)
            .min()
            .unwrap_or(0);
        let settled = since.max(calm).saturating_add(limit);
        if op.began < settled || ctx.timeline.leader_was_hit(op) {
            continue;
        }
        finding.count("routes that had to be right", 1);
        if named != leader {
            finding.add_at(Kind::StaleRoute, [index, op.index], || {
                format!("the route of {topic} names {named} long after {leader} became leader")
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortest_invalid_prefix_ends_with_the_stale_read() {
        let op = |call, began, ended| RegisterOp { call, began, ended };
        let steps = [
            op(RegisterCall::Write(1), 0, 10),
            // Reads a write that was invoked later and completed earlier.
            op(RegisterCall::Read(Some(2)), 20, 40),
            op(RegisterCall::Write(2), 25, 30),
            op(RegisterCall::Read(Some(1)), 50, 60),
            op(RegisterCall::Read(Some(2)), 70, 80),
        ];
        assert_eq!(shortest(&steps), 4);
    }
}
