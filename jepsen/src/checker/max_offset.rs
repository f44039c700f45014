//! Checks a queue's max offset as a monotonic register. This is the most sensitive test for stale
//! reads, because it needs no search.
//!
//! Each result must lie between the sends acknowledged before its invocation and the sends invoked
//! before its completion, and results never decrease in real time.

use std::collections::BTreeMap;

use crate::checker::{CheckContext, Finding, Kind, SendOutcome};
use crate::history::{Call, Key, Op, Response};

/// The observations of one queue.
#[derive(Default)]
struct Bounds<'a> {
    /// Acknowledged sends: the completion time, and the max offset that it implies.
    acked: Vec<(u64, u64, &'a Op)>,
    /// The invocation time of each message that may exist.
    sent: Vec<u64>,
    max_offsets: Vec<(&'a Op, u64)>,
    min_offsets: Vec<(&'a Op, u64)>,
}

pub(crate) fn check(ctx: &CheckContext<'_>) -> Finding {
    let mut finding = Finding::default();
    for (key, mut bounds) in bounds(ctx) {
        bounds.acked.sort_by_key(|(time, _, _)| *time);
        bounds.sent.sort_unstable();
        finding.count("max offsets", bounds.max_offsets.len());
        finding.count("min offsets", bounds.min_offsets.len());
        not_stale(ctx, key, &bounds, &mut finding);
        not_beyond(ctx, key, &bounds, &mut finding);
        let stale = (Kind::StaleMaxOffset, "the max offset");
        monotonic(ctx, key, bounds.max_offsets.clone(), stale, &mut finding);
        let min = (Kind::MinOffset, "the min offset");
        monotonic(ctx, key, bounds.min_offsets.clone(), min, &mut finding);
        no_expiry(ctx, key, &bounds, &mut finding);
    }
    finding
}

fn bounds<'a>(ctx: &CheckContext<'a>) -> BTreeMap<Key, Bounds<'a>> {
    let mut bounds: BTreeMap<Key, Bounds<'_>> = BTreeMap::new();
    for op in &ctx.record.ops {
        let Some(key) = op.call.key() else { continue };
        match (&op.call, op.answer()) {
            (Call::MaxOffset { .. }, Some(Response::MaxOffset { offset })) => {
                bounds.entry(key).or_default().max_offsets.push((op, *offset));
            }
            (Call::MinOffset { .. }, Some(Response::MinOffset { offset })) => {
                bounds.entry(key).or_default().min_offsets.push((op, *offset));
            }
            _ => {}
        }
    }
    for sent in ctx.sends.by_id.values().filter(|s| s.fate != SendOutcome::Failed) {
        let Some(of) = bounds.get_mut(&sent.key) else { continue };
        of.sent.push(sent.began);
        let op = sent.ops(ctx.record).find(|op| op.is_ok());
        if let (Some(offset), Some(op)) = (sent.offset, op) {
            of.acked.push((sent.acked, offset + 1, op));
        }
    }
    bounds
}

fn not_stale(ctx: &CheckContext<'_>, key: Key, bounds: &Bounds<'_>, finding: &mut Finding) {
    let mut max_offsets = bounds.max_offsets.clone();
    max_offsets.sort_by_key(|(op, _)| op.began);
    let mut acked = bounds.acked.iter().peekable();
    // Offsets are dense, so the number of acknowledged messages is a lower bound too.
    let mut least = 0;
    let mut count = 0;
    let mut by = None;
    for (op, offset) in max_offsets {
        while let Some((_, end, send)) = acked.next_if(|(time, _, _)| *time < op.began) {
            count += 1;
            if least < *end {
                least = *end;
                by = Some(*send);
            }
        }
        let least = least.max(count);
        if offset < least {
            finding.add(Kind::StaleMaxOffset, by.into_iter().chain([op]), || {
                let queue = ctx.plan.queue(key);
                format!("the max offset of {queue} was {offset}, below the acknowledged {least}")
            });
        }
    }
}

fn not_beyond(ctx: &CheckContext<'_>, key: Key, bounds: &Bounds<'_>, finding: &mut Finding) {
    for (op, offset) in bounds.max_offsets.iter().chain(&bounds.min_offsets) {
        let most = bounds.sent.partition_point(|began| *began <= op.ended) as u64;
        if most < *offset {
            let is_min = matches!(op.call, Call::MinOffset { .. });
            let kind = if is_min { Kind::MinOffset } else { Kind::PhantomMaxOffset };
            finding.add(kind, [*op], || {
                let queue = ctx.plan.queue(key);
                format!("{queue} reported offset {offset}, but only {most} messages had been sent")
            });
        }
    }
}

/// Without expiry, the min offset is 0.
fn no_expiry(ctx: &CheckContext<'_>, key: Key, bounds: &Bounds<'_>, finding: &mut Finding) {
    for (op, offset) in
        bounds.min_offsets.iter().filter(|(_, begin)| !ctx.plan.expires && 0 < *begin)
    {
        finding.add(Kind::MinOffset, [*op], || {
            let queue = ctx.plan.queue(key);
            format!("the min offset of {queue} was {offset}, although no message expires")
        });
    }
}

fn monotonic(
    ctx: &CheckContext<'_>,
    key: Key,
    reads: Vec<(&Op, u64)>,
    (kind, what): (Kind, &str),
    finding: &mut Finding,
) {
    let mut ended = reads.clone();
    ended.sort_by_key(|(op, _)| op.ended);
    let mut began = reads;
    began.sort_by_key(|(op, _)| op.began);
    let mut ended = ended.into_iter().peekable();
    let mut highest: Option<(&Op, u64)> = None;
    for (op, offset) in began {
        while let Some(next) = ended.next_if(|(before, _)| before.ended < op.began) {
            highest = Some(highest.map_or(next, |h| if h.1 < next.1 { next } else { h }));
        }
        if let Some((before, above)) = highest.filter(|(_, above)| offset < *above) {
            finding.add(kind, [before, op], || {
                format!("{what} of {} went from {above} back to {offset}", ctx.plan.queue(key))
            });
        }
    }
}
