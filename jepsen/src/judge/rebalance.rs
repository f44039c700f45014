//! Checks rebalancing as members join and leave: every queue has a reader, an exclusive queue only
//! one, and a reassigned queue resumes at its committed offset.

use std::collections::{BTreeMap, BTreeSet};

use crate::history::{Answer, Call, Change, Group, Key, Op, Queue};
use crate::judge::{Case, Finding, Kind, MS};

/// What is counted where it is known who has what.
const ASKED: &str = "stretches in which all were asked";

pub(crate) fn check(case: &Case<'_>) -> Finding {
    let mut finding = Finding::default();
    let later = later(case);
    for group in case.plan.groups.iter().filter(|group| group.pulls) {
        let stretches = stretches(case, group);
        let assignments = assignments(case, group);
        for stretch in &stretches {
            owners(case, group, stretch, (&assignments, &later), &mut finding);
        }
        finding.count("stretches with settled members", stretches.len());
        if group.exclusive && !finding.counts.contains_key(ASKED) {
            finding.doubt(format!("nobody could tell who of {} has what", group.name));
        }
        consumed(case, group, &mut finding);
    }
    finding
}

/// A time in which a group had the same members and queues, and nothing was broken.
struct Stretch {
    from: u64,
    to: u64,
    members: BTreeSet<String>,
}

fn stretches(case: &Case<'_>, group: &Group) -> Vec<Stretch> {
    let (settle, silence) = (case.plan.limits.rebalance_ms * MS, case.plan.limits.silence_ms * MS);
    let mut members: BTreeSet<String> = BTreeSet::new();
    let mut stretches = Vec::new();
    // More queues are shared out anew, as the same ones are among other members.
    let mut changes: Vec<(&Op, Option<(&String, Change)>)> = Vec::new();
    // Who asks what to read says who it is, so it is in even if its joining had failed.
    let mut inside: BTreeSet<&String> = BTreeSet::new();
    for op in case.record.ops.iter().filter(|op| !op.is_failed()) {
        let (member, change) = match &op.call {
            Call::Member { group: of, member, change } if *of == group.name => (member, *change),
            Call::Assignment { group: of, member }
                if *of == group.name && !inside.contains(member) =>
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
            Change::Join => inside.insert(member),
            Change::Leave | Change::Crash => inside.remove(member),
        };
        changes.push((op, Some((member, change))));
    }
    // Until when those who are gone may still be counted on, unless they come back.
    let mut missed: BTreeMap<&String, u64> = BTreeMap::new();
    for (place, (op, change)) in changes.iter().enumerate() {
        if let Some((member, change)) = change {
            missed.remove(*member);
            if *change == Change::Join {
                members.insert((*member).clone());
            } else {
                members.remove(*member);
            }
            // A good-bye that may not have arrived is none.
            if *change == Change::Crash || *change == Change::Leave && !op.is_ok() {
                missed.insert(*member, op.ended.saturating_add(silence));
            }
        }
        let to = changes.get(place + 1).map_or(case.record.end, |(next, _)| next.began);
        if op.ended == u64::MAX || members.is_empty() {
            continue;
        }
        let missed = missed.values().copied().max().unwrap_or(0);
        // What is broken meanwhile begins it anew.
        for (calm, until) in case.timeline.calm_stretches() {
            let from = calm.max(op.ended).max(missed).saturating_add(settle);
            let to = until.min(to);
            if from < to {
                stretches.push(Stretch { from, to, members: members.clone() });
            }
        }
    }
    stretches
}

/// What a member was told to read.
type Assignment<'a> = (&'a Op, &'a str, &'a [Key]);

/// What the members of a group were told, by when they asked.
fn assignments<'a>(case: &Case<'a>, group: &Group) -> Vec<Assignment<'a>> {
    let assignments = case.record.ops.iter().filter_map(|op| match (&op.call, op.answer()) {
        (Call::Assignment { group: of, member }, Some(Answer::Assignment { keys }))
            if *of == group.name =>
        {
            Some((op, member.as_str(), keys.as_slice()))
        }
        _ => None,
    });
    assignments.collect()
}

/// What each member was told first in a stretch.
fn told<'a>(
    stretch: &Stretch,
    assignments: &[Assignment<'a>],
) -> BTreeMap<&'a str, (&'a Op, &'a [Key])> {
    let mut first = BTreeMap::new();
    let begin = assignments.partition_point(|(op, ..)| op.began < stretch.from);
    for (op, member, keys) in &assignments[begin..] {
        if stretch.to < op.began {
            break;
        }
        if op.ended <= stretch.to && stretch.members.contains(*member) {
            first.entry(*member).or_insert((*op, *keys));
        }
    }
    first
}

fn owners(
    case: &Case<'_>,
    group: &Group,
    stretch: &Stretch,
    (assignments, later): (&[Assignment<'_>], &BTreeMap<Key, u64>),
    finding: &mut Finding,
) {
    let first = told(stretch, assignments);
    if first.len() < stretch.members.len() {
        finding.count("stretches that nobody asked about", 1);
        return;
    }
    finding.count(ASKED, 1);
    let exists = |key: &&Key| later.get(key).is_none_or(|since| *since <= stretch.from);
    for key in group.keys.iter().filter(exists) {
        let owners: Vec<(&str, &Op)> = first
            .iter()
            .filter(|(_, (_, keys))| keys.contains(key))
            .map(|(member, (op, _))| (*member, *op))
            .collect();
        let queue = case.plan.queue(*key);
        match owners.as_slice() {
            [] => finding.add(Kind::Unowned, first.values().map(|(op, _)| *op), || {
                format!("{queue} has no reader in {}", group.name)
            }),
            [(one, first), (two, second), ..] if group.exclusive => {
                finding.add(Kind::DualOwner, [*first, *second], || {
                    format!("{queue} belongs to {one} and to {two} of {}", group.name)
                });
            }
            _ => {}
        }
    }
}

/// Since when each queue is certainly there, if it was not from the beginning; `u64::MAX` if it may not be.
fn later(case: &Case<'_>) -> BTreeMap<Key, u64> {
    let mut later = BTreeMap::new();
    for op in &case.record.ops {
        let Call::Extend { key, from, to } = &op.call else { continue };
        let new = |queue: &Queue| {
            queue.topic == case.plan.topic(*key) && (*from..*to).contains(&queue.id)
        };
        let since = if op.is_ok() { op.ended } else { u64::MAX };
        for (key, _) in (0..).zip(&case.plan.keys).filter(|(_, queue)| new(queue)) {
            let known = later.entry(key).or_insert(u64::MAX);
            *known = since.min(*known);
        }
    }
    later
}

/// What the members read together is the log, from its beginning, without a hole.
fn consumed(case: &Case<'_>, group: &Group, finding: &mut Finding) {
    let mut read: BTreeMap<Key, BTreeSet<u64>> = BTreeMap::new();
    for op in &case.record.ops {
        if let (Call::Poll { key, group: Some(of), .. }, Some(Answer::Poll { entries, .. })) =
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
                    let queue = case.plan.queue(key);
                    format!("{} never read {queue}:{next}..{offset}, and went on", group.name)
                });
            }
            next = offset + 1;
        }
    }
}
