//! Checks rebalancing as members join and leave: every queue has a reader, an exclusive queue only
//! one, and a reassigned queue resumes at its committed offset.

use std::collections::{BTreeMap, BTreeSet};

use crate::checker::{CheckContext, Finding, Kind, MS};
use crate::history::{Call, Change, Group, Key, Op, Queue, Response};

/// The counter of intervals in which every member's assignment is known.
const OBSERVED: &str = "stretches in which all were asked";

pub(crate) fn check(ctx: &CheckContext<'_>) -> Finding {
    let mut finding = Finding::default();
    let added_queues = added_queues(ctx);
    for group in ctx.plan.groups.iter().filter(|group| group.pulls) {
        let intervals = intervals(ctx, group);
        let assignments = assignments(ctx, group);
        for interval in &intervals {
            owners(ctx, group, interval, (&assignments, &added_queues), &mut finding);
        }
        finding.count("stretches with settled members", intervals.len());
        if group.exclusive && !finding.counts.contains_key(OBSERVED) {
            finding.doubt(format!("the queue assignment of {} was never observed", group.name));
        }
        consumed(ctx, group, &mut finding);
    }
    finding
}

/// An interval without faults in which a group's members and queues did not change.
struct Interval {
    from: u64,
    to: u64,
    members: BTreeSet<String>,
}

fn intervals(ctx: &CheckContext<'_>, group: &Group) -> Vec<Interval> {
    let settle = ctx.plan.limits.rebalance_ms * MS;
    let timeout = ctx.plan.limits.silence_ms * MS;
    let mut members: BTreeSet<String> = BTreeSet::new();
    let mut intervals = Vec::new();
    // Adding queues triggers a rebalance, as a membership change does.
    let mut changes: Vec<(&Op, Option<(&String, Change)>)> = Vec::new();
    // An assignment query registers its member, even if the join failed.
    let mut registered: BTreeSet<&String> = BTreeSet::new();
    for op in ctx.record.ops.iter().filter(|op| !op.is_failed()) {
        let (member, change) = match &op.call {
            Call::Member { group: of, member, change } if *of == group.name => (member, *change),
            Call::Assignment { group: of, member }
                if *of == group.name && !registered.contains(member) =>
            {
                (member, Change::Join)
            }
            Call::Extend { key, .. } if group.keys.contains(key) => {
                changes.push((op, None));
                continue;
            }
            _ => continue,
        };
        match change {
            Change::Join if op.ended == u64::MAX => false,
            Change::Join => registered.insert(member),
            Change::Leave | Change::Crash => registered.remove(member),
        };
        changes.push((op, Some((member, change))));
    }
    // Until when departed members may keep their queues, unless they rejoin.
    let mut lingering: BTreeMap<&String, u64> = BTreeMap::new();
    for (position, (op, change)) in changes.iter().enumerate() {
        if let Some((member, change)) = change {
            lingering.remove(*member);
            if *change == Change::Join {
                members.insert((*member).clone());
            } else {
                members.remove(*member);
            }
            // An indeterminate leave counts as a crash.
            if *change == Change::Crash || *change == Change::Leave && !op.is_ok() {
                lingering.insert(*member, op.ended.saturating_add(timeout));
            }
        }
        let to = changes.get(position + 1).map_or(ctx.record.end, |(next, _)| next.began);
        if op.ended == u64::MAX || members.is_empty() {
            continue;
        }
        let lingering = lingering.values().copied().max().unwrap_or(0);
        // A fault restarts the interval.
        for (calm, until) in ctx.timeline.calm_stretches() {
            let from = calm.max(op.ended).max(lingering).saturating_add(settle);
            let to = until.min(to);
            if from < to {
                intervals.push(Interval { from, to, members: members.clone() });
            }
        }
    }
    intervals
}

/// An assignment query, with its member and the assigned queues.
type Assignment<'a> = (&'a Op, &'a str, &'a [Key]);

/// A group's assignment queries, in invocation order.
fn assignments<'a>(ctx: &CheckContext<'a>, group: &Group) -> Vec<Assignment<'a>> {
    let assignments = ctx.record.ops.iter().filter_map(|op| match (&op.call, op.answer()) {
        (Call::Assignment { group: of, member }, Some(Response::Assignment { keys }))
            if *of == group.name =>
        {
            Some((op, member.as_str(), keys.as_slice()))
        }
        _ => None,
    });
    assignments.collect()
}

/// Each member's first assignment in an interval.
fn first_assignments<'a>(
    interval: &Interval,
    assignments: &[Assignment<'a>],
) -> BTreeMap<&'a str, (&'a Op, &'a [Key])> {
    let mut first = BTreeMap::new();
    let begin = assignments.partition_point(|(op, ..)| op.began < interval.from);
    for (op, member, keys) in &assignments[begin..] {
        if interval.to < op.began {
            break;
        }
        if op.ended <= interval.to && interval.members.contains(*member) {
            first.entry(*member).or_insert((*op, *keys));
        }
    }
    first
}

fn owners(
    ctx: &CheckContext<'_>,
    group: &Group,
    interval: &Interval,
    (assignments, added_queues): (&[Assignment<'_>], &BTreeMap<Key, u64>),
    finding: &mut Finding,
) {
    let first = first_assignments(interval, assignments);
    if first.len() < interval.members.len() {
        finding.count("stretches that nobody asked about", 1);
        return;
    }
    finding.count(OBSERVED, 1);
    let exists = |key: &&Key| added_queues.get(key).is_none_or(|since| *since <= interval.from);
    for key in group.keys.iter().filter(exists) {
        let owners: Vec<(&str, &Op)> = first
            .iter()
            .filter(|(_, (_, keys))| keys.contains(key))
            .map(|(member, (op, _))| (*member, *op))
            .collect();
        let queue = ctx.plan.queue(*key);
        match owners.as_slice() {
            [] => finding.add(Kind::Unowned, first.values().map(|(op, _)| *op), || {
                format!("{queue} has no reader in {}", group.name)
            }),
            [(one, first), (two, second), ..] if group.exclusive => {
                finding.add(Kind::DualOwner, [*first, *second], || {
                    format!("{queue} is assigned to both {one} and {two} of {}", group.name)
                });
            }
            _ => {}
        }
    }
}

/// The time from which each added queue definitely exists; `u64::MAX` if it may not exist.
fn added_queues(ctx: &CheckContext<'_>) -> BTreeMap<Key, u64> {
    let mut added_queues = BTreeMap::new();
    for op in &ctx.record.ops {
        let Call::Extend { key, from, to } = &op.call else { continue };
        let new =
            |queue: &Queue| queue.topic == ctx.plan.topic(*key) && (*from..*to).contains(&queue.id);
        let since = if op.is_ok() { op.ended } else { u64::MAX };
        for (key, _) in (0..).zip(&ctx.plan.keys).filter(|(_, queue)| new(queue)) {
            let known = added_queues.entry(key).or_insert(u64::MAX);
            *known = since.min(*known);
        }
    }
    added_queues
}

/// Together, the members read each queue from offset 0 without a gap.
fn consumed(ctx: &CheckContext<'_>, group: &Group, finding: &mut Finding) {
    let mut read: BTreeMap<Key, BTreeSet<u64>> = BTreeMap::new();
    for op in &ctx.record.ops {
        if let (Call::Poll { key, group: Some(of), .. }, Some(Response::Poll { entries, .. })) =
            (&op.call, op.answer())
            && *of == group.name
        {
            read.entry(*key).or_default().extend(entries.iter().map(|e| e.offset));
        }
    }
    for (key, offsets) in read {
        finding.count("offsets consumed", offsets.len());
        let mut next = 0;
        for offset in offsets {
            if next < offset {
                finding.add_at(Kind::LostWrite, [], || {
                    let queue = ctx.plan.queue(key);
                    format!("{} skipped {queue}:{next}..{offset}", group.name)
                });
            }
            next = offset + 1;
        }
    }
}
