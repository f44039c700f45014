//! Checks queues as logs: acknowledged messages are read, offsets follow real-time order, and
//! lookups find the messages.

use std::collections::{BTreeMap, BTreeSet};

use crate::checker::{CheckContext, Finding, Kind, SendOutcome, Sent};
use crate::history::{Call, Key, Message, Op, Response};

pub(crate) fn check(ctx: &CheckContext<'_>) -> Finding {
    let mut finding = Finding::default();
    losses(ctx, &mut finding);
    order(ctx, &mut finding);
    lookups(ctx, &mut finding);
    finding
}

/// Whether a message is in its queue as soon as it is acknowledged.
fn is_plain(sent: &Sent) -> bool {
    !sent.half && sent.deliver_at.is_none()
}

fn losses(ctx: &CheckContext<'_>, finding: &mut Finding) {
    let mut read: BTreeMap<Key, BTreeSet<Message>> = BTreeMap::new();
    for op in &ctx.record.ops {
        if let (Call::Poll { key, .. }, Some(Response::Poll { entries, .. })) =
            (&op.call, op.answer())
        {
            read.entry(*key).or_default().extend(entries.iter().map(|e| e.id));
        }
    }
    for key in read.keys().filter(|key| !ctx.record.drained_key(**key)) {
        let queue = ctx.plan.queue(*key);
        finding.doubt(format!("{queue} was not read to its end, so losses cannot be checked"));
    }
    let expired = |sent: &Sent| {
        ctx.plan.expires && sent.offset.is_some_and(|offset| offset < ctx.min_offset(sent.key))
    };
    for (id, sent) in &ctx.sends.by_id {
        let Some(seen) = read.get(&sent.key) else { continue };
        if sent.fate != SendOutcome::Done || !is_plain(sent) || seen.contains(id) || expired(sent) {
            continue;
        }
        if ctx.record.drained_key(sent.key) {
            finding.add(Kind::LostWrite, sent.ops(ctx.record), || {
                let queue = ctx.plan.queue(sent.key);
                format!("{id} was acknowledged, but a read of {queue} to its end missed it")
            });
        }
    }
}

/// A message that was acknowledged before another was sent has the lower offset.
fn order(ctx: &CheckContext<'_>, finding: &mut Finding) {
    let mut by_key: BTreeMap<Key, Vec<(Message, &Sent, u64)>> = BTreeMap::new();
    for (id, sent) in &ctx.sends.by_id {
        if let Some(offset) = sent.offset.filter(|_| is_plain(sent)) {
            by_key.entry(sent.key).or_default().push((*id, sent, offset));
        }
    }
    for (key, mut sent) in by_key {
        let mut acked = sent.clone();
        acked.sort_by_key(|(_, s, _)| s.acked);
        sent.sort_by_key(|(_, s, _)| s.began);
        let mut acked = acked.into_iter().peekable();
        let mut highest: Option<(Message, &Sent, u64)> = None;
        for (id, later, offset) in sent {
            while let Some(next) = acked.next_if(|(_, s, _)| s.acked < later.began) {
                highest = Some(highest.map_or(next, |h| if h.2 < next.2 { next } else { h }));
            }
            let Some((before, earlier, above)) = highest.filter(|h| offset < h.2) else { continue };
            let one_sender = before.sender() == id.sender();
            let kind = if one_sender { Kind::NonmonotonicSend } else { Kind::RealtimeOrder };
            let ops = earlier.ops(ctx.record).chain(later.ops(ctx.record));
            finding.add(kind, ops, || {
                let queue = ctx.plan.queue(key);
                format!(
                    "{before} at {above} of {queue} was acknowledged before {id} was sent, \
                     which is at {offset}"
                )
            });
        }
    }
}

/// A lookup by id or key finds an acknowledged message.
fn lookups(ctx: &CheckContext<'_>, finding: &mut Finding) {
    let lookups = ctx.record.ops.iter().filter_map(|op| match (&op.call, op.answer()) {
        (Call::Lookup { id, .. }, Some(Response::Lookup { offset })) => Some((op, *id, *offset)),
        _ => None,
    });
    let mut count = 0;
    for (op, id, offset) in lookups {
        count += 1;
        let sent = ctx.sends.by_id.get(&id);
        let Some(sent) = sent.filter(|s| is_plain(s) && s.acked < op.began) else { continue };
        if offset.is_none() {
            let ops: Vec<&Op> = sent.ops(ctx.record).chain([op]).collect();
            finding.add(Kind::IndexLost, ops, || format!("{id} was acknowledged, but not found"));
        }
    }
    finding.count("look-ups", count);
}
