//! Models deliveries to a consumer group as leases, each with a holder, a message and an interval.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::checker::{CheckContext, MS};
use crate::history::{Call, Key, Message, Op, Outcome, Response};

/// One delivery of one message.
#[derive(Debug)]
pub(crate) struct Lease<'a> {
    pub op: &'a Op,
    pub id: Message,
    pub key: Key,
    pub offset: Option<u64>,
    pub attempt: u32,
    /// Its position in the response.
    pub nth: usize,
    invisible: u64,
    /// Changes of the invisible duration, in invocation order.
    changes: Vec<&'a Op>,
    /// When its receive was retried with the same attempt id; `u64::MAX` if it was not.
    pub retried_at: u64,
}

impl Lease<'_> {
    pub(crate) fn attempt_id(&self) -> Option<&str> {
        match &self.op.call {
            Call::Receive { attempt_id, .. } => attempt_id.as_deref(),
            _ => None,
        }
    }

    /// The earliest time at which another consumer may get the message, as of `time`. A retry
    /// implies that the response was lost; if the retry's response is lost too, the server releases
    /// the messages of both.
    pub(crate) fn ends_earliest(&self, time: u64) -> u64 {
        self.expires_earliest(time).min(self.retried_at)
    }

    /// The earliest end of the invisible duration as of `time`, assuming the earliest possible
    /// delivery.
    pub(crate) fn expires_earliest(&self, time: u64) -> u64 {
        let mut end = self.op.began + self.invisible;
        for change in self.changes.iter().filter(|c| c.began < time) {
            let changed = change.began + invisible_of(change);
            end = if change.is_ok() { changed } else { end.min(changed) };
        }
        end
    }

    /// The latest end; `u64::MAX` if it is unknown.
    pub(crate) fn ends_latest(&self) -> u64 {
        let mut end = self.op.ended + self.invisible;
        for change in &self.changes {
            end = if change.is_ok() { change.ended + invisible_of(change) } else { u64::MAX };
        }
        end
    }
}

fn invisible_of(op: &Op) -> u64 {
    match &op.call {
        Call::Receive { invisible_ms, .. } | Call::ChangeInvisible { invisible_ms, .. } => {
            invisible_ms * MS
        }
        _ => 0,
    }
}

/// The deliveries to one consumer group, and its acks.
#[derive(Debug, Default)]
pub(crate) struct Deliveries<'a> {
    /// In the invocation order of their receives.
    pub leases: Vec<Lease<'a>>,
    /// Indexes into `leases`, in completion order.
    pub of_message: BTreeMap<Message, Vec<usize>>,
    /// Successful and indeterminate acks.
    pub acks: BTreeMap<Message, Vec<&'a Op>>,
    /// Failed acks.
    refused: BTreeMap<Message, Vec<&'a Op>>,
    /// Receives by topic, because a receive covers all of its queues.
    receives: BTreeMap<&'a str, Vec<&'a Op>>,
    /// Messages seen in the dead-letter queue, with the first read that showed them.
    pub dead: BTreeMap<Message, &'a Op>,
    pub read_dead: bool,
    /// Indexes into `leases`. A retried receive gets the same handles.
    by_handle: BTreeMap<u64, Vec<usize>>,
    /// The range of `leases` that the last receive with each attempt id returned.
    by_attempt: BTreeMap<&'a str, Range<usize>>,
}

impl<'a> Deliveries<'a> {
    /// The deliveries of every group in the plan or the history.
    pub(crate) fn of(ctx: &CheckContext<'a>) -> BTreeMap<&'a str, Self> {
        let mut groups: BTreeMap<&str, Self> =
            ctx.plan.groups.iter().map(|g| (g.name.as_str(), Self::default())).collect();
        for op in &ctx.record.ops {
            if let Call::Receive { group, .. }
            | Call::Ack { group, .. }
            | Call::ChangeInvisible { group, .. }
            | Call::DeadLetters { group } = &op.call
            {
                groups.entry(group).or_default().add(ctx, op);
            }
        }
        for group in groups.values_mut() {
            for positions in group.of_message.values_mut() {
                positions.sort_by_key(|position| group.leases[*position].op.ended);
            }
        }
        groups
    }

    fn add(&mut self, ctx: &CheckContext<'a>, op: &'a Op) {
        // The access point may have retried: the error may follow a first attempt that took effect.
        let maybe_retried = ctx.timeline.leader_was_hit(op);
        match (&op.call, &op.outcome) {
            (Call::Receive { key, attempt_id, .. }, outcome) => {
                self.receives.entry(ctx.plan.topic(*key)).or_default().push(op);
                let before = attempt_id.as_deref().and_then(|name| self.by_attempt.remove(name));
                self.leases[before.unwrap_or_default()]
                    .iter_mut()
                    .for_each(|lease| lease.retried_at = op.began);
                let Outcome::Ok(Response::Receive { deliveries, .. }) = outcome else { return };
                if let Some(name) = attempt_id {
                    let first = self.leases.len();
                    self.by_attempt.insert(name, first..first + deliveries.len());
                }
                for (nth, delivery) in deliveries.iter().enumerate() {
                    let position = self.leases.len();
                    self.by_handle.entry(delivery.handle).or_default().push(position);
                    self.of_message.entry(delivery.id).or_default().push(position);
                    self.leases.push(Lease {
                        op,
                        id: delivery.id,
                        key: delivery.key.unwrap_or(*key),
                        offset: delivery.offset,
                        attempt: delivery.attempt,
                        nth,
                        invisible: invisible_of(op),
                        changes: Vec::new(),
                        retried_at: u64::MAX,
                    });
                }
            }
            (Call::Ack { id, .. }, _) if maybe_retried || !op.is_failed() => {
                self.acks.entry(*id).or_default().push(op);
            }
            (Call::Ack { id, .. }, _) => self.refused.entry(*id).or_default().push(op),
            (Call::ChangeInvisible { handle, .. }, _) if maybe_retried || !op.is_failed() => {
                let positions = self.by_handle.get(handle).cloned().unwrap_or_default();
                positions.iter().for_each(|position| self.leases[*position].changes.push(op));
                if let Outcome::Ok(Response::ChangeInvisible { handle }) = &op.outcome {
                    self.by_handle.insert(*handle, positions);
                }
            }
            (Call::DeadLetters { .. }, Outcome::Ok(Response::DeadLetters { ids })) => {
                self.read_dead = true;
                for id in ids {
                    self.dead.entry(*id).or_insert(op);
                }
            }
            _ => {}
        }
    }

    /// The receives that may have returned messages of this queue, in invocation order.
    pub(crate) fn receives(&self, ctx: &CheckContext<'_>, key: Key) -> &[&'a Op] {
        self.receives.get(ctx.plan.topic(key)).map_or(&[], Vec::as_slice)
    }

    /// The deliveries of a message, in completion order.
    pub(crate) fn leases_of(&self, id: Message) -> impl Iterator<Item = &Lease<'a>> {
        self.of_message.get(&id).into_iter().flatten().map(|position| &self.leases[*position])
    }

    /// Whether the message may have been acked, or was dead-lettered.
    pub(crate) fn may_be_done(&self, id: Message) -> bool {
        self.acks.contains_key(&id) || self.dead.contains_key(&id)
    }

    /// The number of deliveries that completed after an ack of their message was invoked.
    pub(crate) fn after_ack_attempt(&self) -> usize {
        let after_ack_attempt = |(id, positions): (&Message, &Vec<usize>)| {
            let tried = [&self.acks, &self.refused].into_iter().filter_map(|acks| acks.get(id));
            let first = tried.flatten().map(|op| op.began).min().unwrap_or(u64::MAX);
            positions.iter().filter(|position| first < self.leases[**position].op.ended).count()
        };
        self.of_message.iter().map(after_ack_attempt).sum()
    }

    /// The first successful ack of the message.
    pub(crate) fn acked(&self, id: Message) -> Option<&'a Op> {
        let acks = self.acks.get(&id)?;
        acks.iter().copied().filter(|op| op.is_ok()).min_by_key(|op| op.ended)
    }

    /// The earliest moment at which an ack of the message may have taken effect.
    pub(crate) fn may_be_acked_from(&self, id: Message) -> u64 {
        let acks = self.acks.get(&id).into_iter().flatten();
        acks.map(|op| op.began).min().unwrap_or(u64::MAX)
    }
}
