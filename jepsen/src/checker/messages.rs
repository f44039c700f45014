//! Checks that every observed message was sent, is unchanged and has one position, and that each
//! position has one message.
//!
//! It covers all observations: acknowledgements, reads, deliveries and lookups.

use std::collections::{BTreeMap, BTreeSet};

use crate::checker::{CheckContext, Finding, Kind, MS, SendOutcome};
use crate::history::{Call, Delivery, Key, LITE, Message, Op, Response};

/// An observation of a message in a queue, with its offset if known.
pub(crate) struct Sighting<'a> {
    pub id: Message,
    pub key: Key,
    pub offset: Option<u64>,
    op: &'a Op,
    /// Whether it was read, and not only acknowledged.
    read: bool,
}

pub(crate) fn check(ctx: &CheckContext<'_>) -> Finding {
    let mut finding = Finding::default();
    let sightings = sightings(ctx, &mut finding);
    finding.count("sightings", sightings.len());
    finding.count("messages", ctx.sends.by_id.len());
    for fate in [SendOutcome::Done, SendOutcome::Unknown, SendOutcome::Failed] {
        let sent = ctx.sends.by_id.values().filter(|s| s.fate == fate).count();
        finding.count(
            match fate {
                SendOutcome::Done => "acknowledged",
                SendOutcome::Unknown => "of unknown fate",
                SendOutcome::Failed => "refused",
            },
            sent,
        );
    }
    origins(ctx, &sightings, &mut finding);
    let places = places(ctx, &sightings, &mut finding);
    gaps(ctx, &places, &mut finding);
    batches(ctx, &places, &mut finding);
    finding
}

fn sightings<'a>(ctx: &CheckContext<'a>, finding: &mut Finding) -> Vec<Sighting<'a>> {
    let mut all = Vec::new();
    for op in &ctx.record.ops {
        all.extend(seen_at(op));
        match op.answer() {
            Some(Response::Receive { deliveries, corrupt }) => {
                for delivery in deliveries.iter().filter(|delivery| delivery.attempt == 0) {
                    let what = || format!("{} was delivered as attempt 0", delivery.id);
                    finding.add(Kind::NoAttempt, [op], what);
                }
                corrupted(op, corrupt, finding);
            }
            Some(Response::Poll { corrupt, .. }) => corrupted(op, corrupt, finding),
            _ => {}
        }
    }
    all
}

/// The messages that an operation observed.
pub(crate) fn seen_at(op: &Op) -> Vec<Sighting<'_>> {
    let see = |id, key, offset, read| Sighting { id, key, offset, op, read };
    match (&op.call, op.answer()) {
        (Call::Send { ids, key, .. }, Some(Response::Send { offsets })) => {
            let places = ids.iter().zip(offsets);
            places.map(|(id, offset)| see(*id, *key, Some(*offset), false)).collect()
        }
        (Call::Poll { key, .. }, Some(Response::Poll { entries, .. })) => {
            entries.iter().map(|e| see(e.id, *key, Some(e.offset), true)).collect()
        }
        (Call::Receive { key, .. }, Some(Response::Receive { deliveries, .. })) => {
            let sighting = |d: &Delivery| see(d.id, d.key.unwrap_or(*key), d.offset, true);
            deliveries.iter().map(sighting).collect()
        }
        (Call::Lookup { key, id }, Some(Response::Lookup { offset: Some(offset) })) => {
            vec![see(*id, *key, Some(*offset), true)]
        }
        _ => Vec::new(),
    }
}

fn corrupted(op: &Op, corrupt: &[String], finding: &mut Finding) {
    for what in corrupt {
        finding.add(Kind::CorruptPayload, [op], || format!("corrupt body: {what}"));
    }
}

/// A message that was read must have been sent, and the send must not have failed.
fn origins(ctx: &CheckContext<'_>, sightings: &[Sighting<'_>], finding: &mut Finding) {
    let mut reported = BTreeSet::new();
    for seen in sightings.iter().filter(|s| s.read) {
        let id = seen.id;
        match ctx.sends.by_id.get(&id) {
            Some(sent) if sent.fate == SendOutcome::Failed && reported.insert(id) => {
                let ops = sent.ops(ctx.record).chain([seen.op]);
                finding.add(Kind::AbortedRead, ops, || {
                    format!("{id} was read, but its send definitely failed")
                });
            }
            Some(sent) if seen.op.ended < sent.began && reported.insert(id) => {
                let ops = sent.ops(ctx.record).chain([seen.op]);
                finding.add(Kind::Phantom, ops, || format!("{id} was read before it was sent"));
            }
            Some(sent) if sent.key != seen.key && reported.insert(id) => {
                let to = ctx.plan.queue(sent.key);
                let at = ctx.plan.queue(seen.key);
                let ops = sent.ops(ctx.record).chain([seen.op]);
                finding.add(Kind::Phantom, ops, || format!("{id} was sent to {to}, read in {at}"));
            }
            None if reported.insert(id) => {
                finding.add(Kind::Phantom, [seen.op], || format!("{id} was read, but never sent"));
            }
            _ => {}
        }
    }
}

/// The message at each offset, according to the first read of that offset.
type Places<'a> = BTreeMap<Sequence<'a>, BTreeMap<u64, Message>>;

/// An offset space: a queue, or one lite topic of a parent topic.
type Sequence<'a> = (Key, Option<&'a str>);

fn sequence<'a>(ctx: &'a CheckContext<'_>, key: Key, id: Message) -> Sequence<'a> {
    let is_lite =
        ctx.plan.keys.get(key as usize).is_some_and(|queue| queue.topic.starts_with(LITE));
    let sent = ctx.sends.by_id.get(&id).filter(|_| is_lite);
    (key, sent.and_then(|sent| sent.message_group.as_deref()))
}

fn places<'a>(
    ctx: &'a CheckContext<'_>,
    sightings: &[Sighting<'_>],
    finding: &mut Finding,
) -> Places<'a> {
    let mut places = Places::new();
    let mut first_holder: BTreeMap<(Sequence<'_>, u64), &Sighting<'_>> = BTreeMap::new();
    let mut first_place: BTreeMap<Message, &Sighting<'_>> = BTreeMap::new();
    let mut reported: BTreeSet<(Message, u64)> = BTreeSet::new();
    for seen in sightings {
        let Some(offset) = seen.offset else { continue };
        let id = seen.id;
        let key = seen.key;
        let sequence = sequence(ctx, key, id);
        if seen.read {
            places.entry(sequence).or_default().entry(offset).or_insert(id);
        }
        let holder = *first_holder.entry((sequence, offset)).or_insert(seen);
        if holder.id != id && reported.insert((id, offset)) {
            finding.add(Kind::InconsistentOffset, [holder.op, seen.op], || {
                let queue = ctx.plan.queue(key);
                format!("{queue}:{offset} held {} and then {id}", holder.id)
            });
        }
        let known = *first_place.entry(id).or_insert(seen);
        let other = known.offset.filter(|o| *o != offset);
        let Some(other) = other.filter(|_| reported.insert((id, offset))) else { continue };
        if known.read && seen.read {
            duplicate(ctx, finding, id, (known, other), (seen, offset));
        } else if !known.read && !seen.read {
            finding.add(Kind::OffsetMismatch, [known.op, seen.op], || {
                format!("{id} was acknowledged at {other} and again at {offset}")
            });
        } else {
            finding.add(Kind::OffsetMismatch, [known.op, seen.op], || {
                let (acked, found) = if known.read { (offset, other) } else { (other, offset) };
                format!("{id} was acknowledged at {acked}, but read at {found}")
            });
        }
    }
    twice_read(ctx, sightings, finding, &reported);
    places
}

/// Finds a message that was acknowledged at one offset and read at two, which a comparison with its
/// first observation misses.
fn twice_read(
    ctx: &CheckContext<'_>,
    sightings: &[Sighting<'_>],
    finding: &mut Finding,
    reported: &BTreeSet<(Message, u64)>,
) {
    let suspects: BTreeSet<Message> = reported.iter().map(|(id, _)| *id).collect();
    let mut first_read: BTreeMap<Message, &Sighting<'_>> = BTreeMap::new();
    let mut done: BTreeSet<(Message, u64)> = BTreeSet::new();
    for seen in sightings.iter().filter(|s| s.read && suspects.contains(&s.id)) {
        let Some(offset) = seen.offset else { continue };
        let known = *first_read.entry(seen.id).or_insert(seen);
        let other = known.offset.unwrap_or(offset);
        // `places` compared these reads only with the acknowledgement, and reported no duplicate.
        let acked = ctx.sends.by_id.get(&seen.id).is_some_and(|s| s.offset.is_some());
        if acked && other != offset && done.insert((seen.id, offset)) {
            duplicate(ctx, finding, seen.id, (known, other), (seen, offset));
        }
    }
}

fn duplicate(
    ctx: &CheckContext<'_>,
    finding: &mut Finding,
    id: Message,
    (first, at): (&Sighting<'_>, u64),
    (second, and): (&Sighting<'_>, u64),
) {
    let window = ctx.plan.limits.dedupe_window_ms * MS;
    let sent = ctx.sends.by_id.get(&id);
    let began: Vec<u64> =
        sent.into_iter().flat_map(|s| s.ops(ctx.record)).map(|op| op.began).collect();
    let span = began.iter().max().unwrap_or(&0) - began.iter().min().unwrap_or(&0);
    if window < span {
        finding.count("repeated beyond the window", 1);
        return;
    }
    let half = sent.is_some_and(|s| s.half);
    let kind = if half { Kind::DoubleCommit } else { Kind::Duplicate };
    let ops = sent.into_iter().flat_map(|s| s.ops(ctx.record)).chain([first.op, second.op]);
    finding.add(kind, ops, || {
        format!("{id} is at offsets {at} and {and} of {}", ctx.plan.queue(second.key))
    });
}

/// Offsets are dense: a queue that was read to its end has no gap.
fn gaps(ctx: &CheckContext<'_>, places: &Places<'_>, finding: &mut Finding) {
    for ((key, _), holders) in places {
        let all = ctx.plan.groups.iter().filter(|g| g.keys.contains(key));
        let drained = ctx.record.drained_key(*key)
            || all.clone().count() > 0 && all.clone().all(|g| ctx.record.drained_group(&g.name));
        if !drained {
            continue;
        }
        let min_offset = ctx.min_offset(*key);
        let mut next = min_offset;
        for offset in holders.range(min_offset..).map(|(offset, _)| *offset) {
            if next < offset {
                finding.add_at(Kind::Gap, [], || {
                    let queue = ctx.plan.queue(*key);
                    format!("{queue} has a gap at {next}..{offset}")
                });
            }
            next = offset + 1;
        }
        finding.count("offsets", holders.len());
    }
}

/// A batch is stored completely and contiguously, or not at all.
fn batches(ctx: &CheckContext<'_>, places: &Places<'_>, finding: &mut Finding) {
    let mut at: BTreeMap<Message, u64> = BTreeMap::new();
    for holders in places.values() {
        at.extend(holders.iter().map(|(offset, id)| (*id, *offset)));
    }
    for op in &ctx.record.ops {
        let Call::Send { ids, key, .. } = &op.call else { continue };
        if ids.len() < 2 || op.is_failed() {
            continue;
        }
        let offsets: Vec<u64> = ids.iter().filter_map(|id| at.get(id)).copied().collect();
        let complete = offsets.len() == ids.len() || !ctx.record.drained_key(*key);
        let contiguous = offsets.windows(2).all(|pair| pair[0] + 1 == pair[1]);
        let torn = !complete || !contiguous;
        if torn && !offsets.is_empty() {
            finding.add(Kind::BatchTorn, [op], || {
                let seen = offsets.len();
                let of = ids.len();
                format!("{seen} of a batch's {of} messages are at {offsets:?}")
            });
        }
        finding.count("batches", 1);
    }
}
