//! Checks delayed messages: never early, rarely late, delivered once, and never if recalled.

use crate::checker::idle::Idle;
use crate::checker::leases::Deliveries;
use crate::checker::{CheckContext, Finding, Kind, MS, SendOutcome, Sent};
use crate::history::{Message, Op, Response};

pub(crate) fn check(ctx: &CheckContext<'_>) -> Finding {
    let mut finding = Finding::default();
    let delayed = ctx.sends.by_id.values().filter(|s| s.deliver_at.is_some()).count();
    finding.count("delayed messages", delayed);
    finding.count("recalls", ctx.sends.recalls.len());
    for (name, deliveries) in &Deliveries::of(ctx) {
        let Some(group) = ctx.plan.group(name) else { continue };
        let mut lateness = Vec::new();
        let by_key = ctx.sends.by_key();
        for key in &group.keys {
            let idle = Idle::of(ctx, deliveries, *key);
            for (id, sent) in by_key.get(key).into_iter().flatten() {
                let Some(at) = sent.deliver_at else { continue };
                let due = Due { id: *id, sent, at: since_start(ctx, at) };
                early(ctx, &due, name, deliveries, &mut finding);
                late(ctx, &due, name, deliveries, &idle, &mut lateness, &mut finding);
                recalled(ctx, &due, name, deliveries, &mut finding);
            }
        }
        tail(ctx, name, lateness, &mut finding);
    }
    finding
}

/// A delayed message and its due time, in ns since the start.
struct Due<'a> {
    id: Message,
    sent: &'a Sent,
    at: u64,
}

fn since_start(ctx: &CheckContext<'_>, wall_ms: u64) -> u64 {
    wall_ms.saturating_sub(ctx.plan.wall_start_ms) * MS
}

fn early(
    ctx: &CheckContext<'_>,
    due: &Due<'_>,
    name: &str,
    deliveries: &Deliveries<'_>,
    finding: &mut Finding,
) {
    // The due time and the completion are both on the controller's clock, from which the cluster's
    // may differ.
    let Some(first) = deliveries.leases_of(due.id).next() else { return };
    let skewed = ctx.timeline.skewed_ms(due.sent.began, first.op.ended);
    let slack = (ctx.plan.limits.clock_slack_ms + skewed) * MS;
    if first.op.ended + slack < due.at {
        finding.add(Kind::Early, due.sent.ops(ctx.record).chain([first.op]), || {
            let ms = (due.at - first.op.ended) / MS;
            format!("{} was delivered to {name} {ms} ms early", due.id)
        });
    }
}

/// The latest time by which a due message must be deliverable.
fn deadline(ctx: &CheckContext<'_>, due: &Due<'_>) -> u64 {
    let limits = &ctx.plan.limits;
    // A message that is sent after its due time is due at once.
    let at = due.at.max(due.sent.acked);
    let on_time = at.saturating_add(limits.delay_late_ms * MS);
    let mut from = at;
    loop {
        let ready = ctx.timeline.settled_at(from);
        let after_fault = match ready {
            u64::MAX => return u64::MAX,
            0 => 0,
            ready => ready.saturating_add(limits.delay_late_after_fault_ms * MS),
        };
        let end = on_time.max(after_fault);
        if ctx.timeline.calm(at.max(ready), end).is_some() {
            return end.saturating_add(ctx.clock_slack(at, end));
        }
        // Another fault began before the deadline.
        from = end;
    }
}

fn late(
    ctx: &CheckContext<'_>,
    due: &Due<'_>,
    name: &str,
    deliveries: &Deliveries<'_>,
    idle: &Idle<'_>,
    lateness: &mut Vec<u64>,
    finding: &mut Finding,
) {
    let maybe_recalled = ctx.sends.recalls.contains_key(&due.id);
    if due.sent.fate != SendOutcome::Done || maybe_recalled {
        return;
    }
    let deadline = deadline(ctx, due);
    let first = deliveries.leases_of(due.id).next();
    // Only a receive that was already waiting measures lateness; a later one measures its consumer.
    // The sample is also void if an indeterminate receive may have leased the message.
    let ready = due.at.max(due.sent.acked);
    let waited = first.filter(|g| g.op.began <= ready && !idle.hides(ready, g.op.ended));
    if let Some(lease) = waited {
        lateness.push(lease.op.ended.saturating_sub(ready));
    }
    let ops = |last: &'_ Op| -> Vec<u64> {
        due.sent.ops(ctx.record).map(|op| op.index).chain([last.index]).collect()
    };
    if let Some(lease) = waited.filter(|g| deadline < g.op.ended) {
        let waited_for = lease.op.ended - due.at;
        finding.add_at(Kind::Late, ops(lease.op), || {
            format!("{} was delivered to {name} {} ms late", due.id, waited_for / MS)
        });
        return;
    }
    let until = first.map_or(u64::MAX, |g| g.op.began).min(deliveries.may_be_acked_from(due.id));
    if let Some(empty) =
        idle.within(deadline, until).filter(|_| !deliveries.dead.contains_key(&due.id))
    {
        finding.add_at(Kind::Late, ops(empty), || {
            format!("{} was due, but a receive of {name} was empty", due.id)
        });
    }
}

/// Checks the p99 lateness of a run without faults.
fn tail(ctx: &CheckContext<'_>, name: &str, mut lateness: Vec<u64>, finding: &mut Finding) {
    lateness.sort_unstable();
    let Some(last) = lateness.len().checked_sub(1) else { return };
    let p99 = lateness[last * 99 / 100] / MS;
    finding.count(
        &format!("lateness of {name} in ms at the 99th percentile"),
        usize::try_from(p99).unwrap_or(usize::MAX),
    );
    let quiet = ctx.timeline.bands.is_empty();
    if quiet && 100 <= lateness.len() && ctx.plan.limits.delay_late_p99_ms < p99 {
        let worst = lateness[last] / MS;
        finding.add_at(Kind::Late, [], || {
            format!(
                "without faults, deliveries to {name} were {p99} ms late at p99, \
                 {worst} ms at most"
            )
        });
    }
}

fn recalled(
    ctx: &CheckContext<'_>,
    due: &Due<'_>,
    name: &str,
    deliveries: &Deliveries<'_>,
    finding: &mut Finding,
) {
    let recalls = ctx.sends.recalls.get(&due.id).into_iter().flatten();
    let done = recalls
        .map(|position| &ctx.record.ops[*position])
        .find(|op| op.answer() == Some(&Response::Recall { done: true }));
    if let (Some(recall), Some(first)) = (done, deliveries.leases_of(due.id).next()) {
        finding.add(Kind::RecalledButDelivered, [recall, first.op], || {
            format!("{} was delivered to {name} although its recall was acknowledged", due.id)
        });
    }
}
