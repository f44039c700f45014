//! Checks queue semantics: every group receives every message, acks are never undone, a message is
//! leased to one consumer at a time, and unacked messages are redelivered.

use std::collections::BTreeSet;

use crate::checker::idle::{Idle, hidden_until};
use crate::checker::leases::{Deliveries, Lease};
use crate::checker::{CheckContext, Finding, Kind, MS, SendOutcome, Sent};
use crate::history::{Message, Op};

/// Up to this many deliveries of a message are compared pairwise; beyond it, only neighbours.
const PAIRWISE: usize = 64;

pub(crate) fn check(ctx: &CheckContext<'_>) -> Finding {
    let mut finding = Finding::default();
    let groups = Deliveries::of(ctx);
    let seen_by_any: BTreeSet<Message> =
        groups.values().flat_map(|d| d.of_message.keys()).copied().collect();
    let receives = |name: &str| !ctx.plan.group(name).is_some_and(|group| group.pulls);
    for (name, deliveries) in groups.iter().filter(|(name, _)| receives(name)) {
        finding.count("deliveries", deliveries.leases.len());
        let repeated = deliveries.leases.len() - deliveries.of_message.len();
        finding.count("deliveries beyond the first", repeated);
        finding.count("deliveries after an ack was tried", deliveries.after_ack_attempt());
        losses(ctx, name, deliveries, &seen_by_any, &mut finding);
        redeliveries(name, deliveries, &mut finding);
        double_leases(ctx, name, deliveries, &mut finding);
        dead_letters(ctx, name, deliveries, &mut finding);
        stuck(ctx, name, deliveries, &mut finding);
    }
    finding
}

/// Whether every group must receive the message.
fn is_due(ctx: &CheckContext<'_>, id: Message, sent: &Sent) -> bool {
    sent.fate == SendOutcome::Done && !sent.half && !ctx.sends.recalls.contains_key(&id)
}

fn losses(
    ctx: &CheckContext<'_>,
    name: &str,
    deliveries: &Deliveries<'_>,
    seen_by_any: &BTreeSet<Message>,
    finding: &mut Finding,
) {
    let Some(group) = ctx.plan.group(name) else { return };
    if !ctx.record.drained_group(name) {
        finding.doubt(format!("{name} was not drained, so losses cannot be checked"));
        return;
    }
    let has =
        |id: &Message| deliveries.of_message.contains_key(id) || deliveries.dead.contains_key(id);
    // With a limit on attempts, an unacked message may be in the dead-letter queue.
    let knows_dead = group.max_attempts.is_none() || deliveries.read_dead;
    if !knows_dead {
        finding.doubt(format!("the dead-letter queue of {name} was never read"));
    }
    for (id, sent) in &ctx.sends.by_id {
        if !group.keys.contains(&sent.key) {
            continue;
        }
        if has(id) {
            if knows_dead && !deliveries.may_be_done(*id) {
                let ops = deliveries.leases_of(*id).map(|lease| lease.op);
                finding.add(Kind::Forgotten, sent.ops(ctx.record).chain(ops), || {
                    format!("{id} was delivered to {name}, but never acked or redelivered")
                });
            }
            continue;
        }
        if is_due(ctx, *id, sent) {
            finding.add(Kind::LostWrite, sent.ops(ctx.record), || {
                let part = part(ctx, *id, |other| has(other));
                format!("{id} was acknowledged, but {name} never got it ({part} of its sender's)")
            });
        } else if seen_by_any.contains(id) {
            finding.add(Kind::Vanished, sent.ops(ctx.record), || {
                format!("{id} was delivered to another group, but never to {name}")
            });
        } else if sent.fate == SendOutcome::Unknown {
            finding.count("of unknown fate and absent", 1);
        }
    }
}

/// The position of a lost message relative to its sender's delivered messages.
fn part(ctx: &CheckContext<'_>, id: Message, arrived: impl Fn(&Message) -> bool) -> &'static str {
    let first = Message(id.sender() << 32);
    let last = Message(id.sender() << 32 | 0xffff_ffff);
    let before = ctx.sends.by_id.range(first..id).any(|(other, _)| arrived(other));
    let after = ctx.sends.by_id.range(id..=last).any(|(other, _)| arrived(other));
    match (before, after) {
        (false, _) => "prefix",
        (true, true) => "middle",
        (true, false) => "postfix",
    }
}

fn redeliveries(name: &str, deliveries: &Deliveries<'_>, finding: &mut Finding) {
    for id in deliveries.acks.keys() {
        let Some(ack) = deliveries.acked(*id) else { continue };
        for lease in deliveries.leases_of(*id).filter(|g| ack.ended < g.op.began) {
            finding.add(Kind::RedeliveryAfterAck, [ack, lease.op], || {
                format!("{id} was delivered to {name} by a receive that began after its ack")
            });
        }
    }
    for (id, read) in &deliveries.dead {
        for lease in deliveries.leases_of(*id).filter(|g| read.ended < g.op.began) {
            finding.add(Kind::RedeliveryAfterDeadLetter, [*read, lease.op], || {
                format!("{id} was delivered to {name} after it was dead-lettered")
            });
        }
    }
}

/// Whether `second` cannot have followed `first` without violating its lease.
fn conflicts(ctx: &CheckContext<'_>, first: &Lease<'_>, second: &Lease<'_>) -> bool {
    let delivered_by = second.op.ended;
    let impossible = delivered_by < first.op.began;
    let slack = ctx.clock_slack(first.op.began, delivered_by);
    impossible || delivered_by + slack < first.ends_earliest(delivered_by)
}

fn double_leases(
    ctx: &CheckContext<'_>,
    name: &str,
    deliveries: &Deliveries<'_>,
    finding: &mut Finding,
) {
    for (id, positions) in &deliveries.of_message {
        for (n, first) in positions.iter().enumerate() {
            let reach = if positions.len() <= PAIRWISE { positions.len() } else { n + 2 };
            for second in positions[n + 1..].iter().take(reach.saturating_sub(n + 1)) {
                let pair = (&deliveries.leases[*first], &deliveries.leases[*second]);
                if conflicts(ctx, pair.0, pair.1) && conflicts(ctx, pair.1, pair.0) {
                    finding.add(Kind::DoubleLease, [pair.0.op, pair.1.op], || {
                        format!("{id} was redelivered to {name} within its invisible duration")
                    });
                }
            }
        }
    }
}

fn dead_letters(
    ctx: &CheckContext<'_>,
    name: &str,
    deliveries: &Deliveries<'_>,
    finding: &mut Finding,
) {
    let Some(max) = ctx.plan.group(name).and_then(|g| g.max_attempts) else { return };
    let settle = ctx.plan.limits.redelivery_ms * MS;
    for (id, read) in &deliveries.dead {
        let key = ctx.sends.by_id.get(id).map(|s| s.key);
        let last = deliveries.leases_of(*id).max_by_key(|g| g.attempt);
        let known = last.map_or(0, |g| g.attempt);
        // An indeterminate receive after the last known delivery may have been another one, even if
        // it reached the server after its client timed out. So may a receive that the access point
        // retried.
        let after = last.map_or(0, |g| g.op.began);
        let receives = key.map_or(&[][..], |key| deliveries.receives(ctx, key)).iter();
        let hidden = receives.filter(|op| {
            let known = op.is_failed() || op.is_ok() && !ctx.timeline.leader_was_hit(op);
            !known && after < hidden_until(op, settle) && op.began < read.ended
        });
        if (known as usize) + hidden.count() < max as usize {
            let ops = deliveries.leases_of(*id).map(|g| g.op).chain([*read]);
            finding.add(Kind::DeadLetterEarly, ops, || {
                format!("{id} was dead-lettered for {name} after {known} of {max} deliveries")
            });
        }
    }
    for lease in deliveries.leases.iter().filter(|g| max < g.attempt) {
        finding.add(Kind::DeadLetterLate, [lease.op], || {
            format!("{} was delivered to {name} as attempt {} of {max}", lease.id, lease.attempt)
        });
    }
    finding.count("dead letters", deliveries.dead.len());
}

fn stuck(ctx: &CheckContext<'_>, name: &str, deliveries: &Deliveries<'_>, finding: &mut Finding) {
    let Some(group) = ctx.plan.group(name).filter(|g| !g.fifo) else { return };
    let by_key = ctx.sends.by_key();
    for key in &group.keys {
        let idle = Idle::of(ctx, deliveries, *key);
        finding.count("empty receives that count", idle.len());
        for (id, sent) in by_key.get(key).into_iter().flatten() {
            let due = is_due(ctx, *id, sent) && sent.deliver_at.is_none();
            if !due || deliveries.dead.contains_key(id) {
                continue;
            }
            if let Some((op, last)) = empty_while_ready(ctx, deliveries, &idle, *id, sent.acked) {
                // After its last attempt it is a dead letter, also if that queue was never read.
                let is_last = |lease: &Lease<'_>| {
                    Some(lease.attempt) == group.max_attempts && lease.op.ended < op.began
                };
                if deliveries.leases_of(*id).any(is_last) {
                    continue;
                }
                let ops = sent.ops(ctx.record).chain(last).chain([op]);
                finding.add(Kind::Stuck, ops, || {
                    format!("{id} was ready for {name}, but a receive was empty")
                });
            }
        }
    }
}

/// Finds an empty receive while the message had to be visible: after `ready`, and outside all of
/// its leases. Also returns the preceding delivery.
pub(crate) fn empty_while_ready<'a>(
    ctx: &CheckContext<'a>,
    deliveries: &Deliveries<'a>,
    idle: &Idle<'a>,
    id: Message,
    ready: u64,
) -> Option<(&'a Op, Option<&'a Op>)> {
    let slack = ctx.plan.limits.redelivery_ms * MS;
    let gone = deliveries.may_be_acked_from(id);
    let mut from = ready;
    let mut last = None;
    for lease in deliveries.leases_of(id) {
        // The delivery may have been made when its receive began.
        let to = lease.op.began.min(gone);
        if let Some(op) = idle.within(from.saturating_add(slack), to) {
            return Some((op, last));
        }
        from = from.max(lease.ends_latest());
        last = Some(lease.op);
    }
    idle.within(from.saturating_add(slack), gone).map(|op| (op, last))
}
