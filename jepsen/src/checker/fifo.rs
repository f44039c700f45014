//! Checks FIFO order: a message group is delivered in sequence, and never past an unsettled
//! message.

use std::collections::{BTreeMap, BTreeSet};

use crate::checker::idle::Idle;
use crate::checker::leases::{Deliveries, Lease};
use crate::checker::queue::empty_while_ready;
use crate::checker::{CheckContext, Finding, Kind, SendOutcome};
use crate::history::{Key, Message};

/// One message of a message group.
struct Member {
    id: Message,
    acked: u64,
    /// The earliest time at which it may have been settled: acked, dead-lettered or expired.
    released: u64,
}

pub(crate) fn check(ctx: &CheckContext<'_>) -> Finding {
    let mut finding = Finding::default();
    for (name, deliveries) in Deliveries::of(ctx) {
        if !ctx.plan.group(name).is_some_and(|g| g.fifo) {
            continue;
        }
        let members = members(ctx, &deliveries);
        let mut leases: BTreeMap<(Key, &str), Vec<&Lease<'_>>> = BTreeMap::new();
        for lease in &deliveries.leases {
            let sent = ctx.sends.by_id.get(&lease.id);
            if let Some(group) = sent.and_then(|s| s.message_group.as_deref()) {
                leases.entry((lease.key, group)).or_default().push(lease);
            }
        }
        for ((key, group), mut leases) in leases {
            leases.sort_by_key(|g| (g.op.ended, g.op.index, g.nth));
            let empty = Vec::new();
            let sequence = Sequence::new(members.get(&(key, group)).unwrap_or(&empty));
            let of = format!("{group} in {}", ctx.plan.queue(key));
            finding.count("ordered deliveries", leases.len());
            in_order(&of, &sequence, &leases, &mut finding);
            one_owner(ctx, &of, &deliveries, &leases, &mut finding);
        }
        attempts(ctx, &deliveries, &mut finding);
        stuck(ctx, name, &deliveries, &members, &mut finding);
        finding.count("message groups", members.len());
    }
    finding
}

type Members<'a> = BTreeMap<(Key, &'a str), Vec<Member>>;

/// The messages of each message group whose offset is known, in offset order.
fn members<'a>(ctx: &'a CheckContext<'_>, deliveries: &Deliveries<'_>) -> Members<'a> {
    let mut placed: BTreeMap<(Key, &str), Vec<(u64, Member)>> = BTreeMap::new();
    for (id, sent) in &ctx.sends.by_id {
        let Some(group) = sent.message_group.as_deref() else { continue };
        let seen = deliveries.leases_of(*id).find_map(|g| g.offset);
        let Some(offset) = sent.offset.or(seen).filter(|_| sent.fate != SendOutcome::Failed) else {
            continue;
        };
        let dead = deliveries.dead.contains_key(id);
        // The time of dead-lettering is not observed, but is no earlier than the last delivery.
        let dead_lettered = deliveries.leases_of(*id).map(|g| g.op.began).max().filter(|_| dead);
        let released = dead_lettered.unwrap_or(u64::MAX).min(deliveries.may_be_acked_from(*id));
        let released = if dead && dead_lettered.is_none() { 0 } else { released };
        let released = released.min(ctx.retained_until(sent.key, offset));
        let member = Member { id: *id, acked: sent.acked, released };
        placed.entry((sent.key, group)).or_default().push((offset, member));
    }
    let sorted = placed.into_iter().map(|(group, mut members)| {
        members.sort_by_key(|(offset, _)| *offset);
        (group, members.into_iter().map(|(_, member)| member).collect())
    });
    sorted.collect()
}

/// The messages of one message group, indexed for repeated queries.
struct Sequence<'a> {
    members: &'a [Member],
    position: BTreeMap<Message, usize>,
    /// For each position, the earlier member that was released last.
    last_before: Vec<Option<usize>>,
}

impl<'a> Sequence<'a> {
    fn new(members: &'a [Member]) -> Self {
        let position = members.iter().enumerate().map(|(position, m)| (m.id, position)).collect();
        let mut last_before = Vec::with_capacity(members.len());
        let mut last: Option<usize> = None;
        for (position, member) in members.iter().enumerate() {
            last_before.push(last);
            if last.is_none_or(|l| members[l].released < member.released) {
                last = Some(position);
            }
        }
        Self { members, position, last_before }
    }

    /// A member in `from..place` that was definitely not released at `time`.
    fn held(&self, from: usize, position: usize, time: u64) -> Option<&'a Member> {
        let held = if from == 0 {
            self.last_before[position].map(|last| &self.members[last])
        } else {
            self.members.get(from..position)?.iter().max_by_key(|m| m.released)
        };
        held.filter(|member| time < member.released)
    }
}

fn in_order(of: &str, sequence: &Sequence<'_>, leases: &[&Lease<'_>], finding: &mut Finding) {
    let mut seen: BTreeMap<Message, ()> = BTreeMap::new();
    let mut before: Option<&Lease<'_>> = None;
    let mut highest: Option<(usize, &Lease<'_>)> = None;
    for lease in leases {
        let Some(position) = sequence.position.get(&lease.id).copied() else { continue };
        let first_time = seen.insert(lease.id, ()).is_none();
        let batch = before.filter(|b| b.op.index == lease.op.index);
        let after = batch.and_then(|b| sequence.position.get(&b.id)).map(|position| position + 1);
        before = Some(lease);
        if after.is_some_and(|after| position < after) {
            finding.add(Kind::FifoOrder, [lease.op], || {
                format!("one receive of {of} returned {} after a later message", lease.id)
            });
            continue;
        }
        if let Some(held) = sequence.held(after.unwrap_or(0), position, lease.op.ended) {
            let kind = if first_time { Kind::HolViolation } else { Kind::SkipRedelivery };
            finding.add(kind, [lease.op], || {
                format!("{} of {of} was delivered while {} was not acked", lease.id, held.id)
            });
        }
        if let Some((_, later)) =
            highest.filter(|(h, l)| first_time && position < *h && l.op.ended < lease.op.began)
        {
            finding.add(Kind::FifoOrder, [later.op, lease.op], || {
                format!("{} of {of} was first delivered after {}", lease.id, later.id)
            });
        }
        if first_time && highest.is_none_or(|(h, _)| h < position) {
            highest = Some((position, lease));
        }
    }
}

/// While one consumer definitely holds a message of the group, no other receives one.
fn one_owner(
    ctx: &CheckContext<'_>,
    of: &str,
    deliveries: &Deliveries<'_>,
    leases: &[&Lease<'_>],
    finding: &mut Finding,
) {
    // The longest-lasting lease. One that has ended when a delivery arrives does not count.
    let mut holder: Option<&Lease<'_>> = None;
    for lease in leases {
        if let Some(held) = holder {
            let arrived = lease.op.ended;
            let slack = ctx.clock_slack(held.op.began, arrived);
            let free = deliveries.may_be_acked_from(held.id) <= arrived;
            let holds = !free
                && held.op.ended < lease.op.began
                && arrived + slack < held.ends_earliest(arrived);
            if holds && held.op.process != lease.op.process && held.id != lease.id {
                finding.add(Kind::FifoDoubleOwner, [held.op, lease.op], || {
                    format!(
                        "{} of {of} was delivered while another consumer held {}",
                        lease.id, held.id
                    )
                });
            }
            if holds {
                continue;
            }
        }
        holder = Some(lease);
    }
}

/// A retry with the same attempt id gets the same messages or none, while they are invisible. After
/// a second retry whose predecessor got no response, the server may have released them.
fn attempts(ctx: &CheckContext<'_>, deliveries: &Deliveries<'_>, finding: &mut Finding) {
    let mut of_op: BTreeMap<u64, Vec<&Lease<'_>>> = BTreeMap::new();
    for lease in &deliveries.leases {
        of_op.entry(lease.op.index).or_default().push(lease);
    }
    let mut last: BTreeMap<&str, &[&Lease<'_>]> = BTreeMap::new();
    for leases in of_op.values() {
        let op = leases[0].op;
        let Some(attempt) = leases[0].attempt_id() else { continue };
        let before = last.insert(attempt, leases);
        let Some(before) = before.filter(|before| before[0].retried_at == op.began) else {
            continue;
        };
        finding.count("repeated receives", 1);
        let slack = ctx.clock_slack(before[0].op.began, op.ended);
        let lasts = |lease: &&Lease<'_>| op.ended + slack < lease.expires_earliest(op.ended);
        let ids = |leases: &[&Lease<'_>]| leases.iter().map(|g| g.id).collect::<BTreeSet<_>>();
        let same = ids(before) == ids(leases);
        if !same && before.iter().all(lasts) {
            finding.add(Kind::AttemptMismatch, [before[0].op, op], || {
                format!("attempt {attempt} got {} messages, and its retry others", before.len())
            });
        }
    }
}

/// The head of a message group is delivered once all earlier messages are settled.
fn stuck(
    ctx: &CheckContext<'_>,
    name: &str,
    deliveries: &Deliveries<'_>,
    members: &Members<'_>,
    finding: &mut Finding,
) {
    let mut idle: BTreeMap<Key, Idle<'_>> = BTreeMap::new();
    for ((key, group), members) in members {
        let idle = idle.entry(*key).or_insert_with(|| Idle::of(ctx, deliveries, *key));
        let mut free_from = 0;
        for member in members {
            let ready = member.acked.max(free_from);
            let confirmed = deliveries.acked(member.id).map_or(u64::MAX, |ack| ack.ended);
            free_from = free_from.max(confirmed);
            if deliveries.dead.contains_key(&member.id) || ready == u64::MAX {
                continue;
            }
            if let Some((op, last)) = empty_while_ready(ctx, deliveries, idle, member.id, ready) {
                finding.add(Kind::Stuck, last.into_iter().chain([op]), || {
                    format!(
                        "{} is the head of {group} for {name}, but a receive was empty",
                        member.id
                    )
                });
            }
        }
    }
}
