//! Empty receives, which show that no message was ready for delivery.

use crate::checker::leases::Deliveries;
use crate::checker::{CheckContext, MS};
use crate::history::{Call, Op, Outcome, Response};

/// A group's conclusive empty receives on one queue: no fault was active, and no indeterminate
/// receive can have leased the messages.
#[derive(Debug, Default)]
pub(crate) struct Idle<'a> {
    /// In invocation order.
    empties: Vec<&'a Op>,
    /// For each index, the index of the earliest completion from there on.
    ends_first: Vec<usize>,
    /// For each indeterminate receive: its invocation time, and until when it or an earlier one may
    /// keep messages invisible.
    hidden: Vec<(u64, u64)>,
}

impl<'a> Idle<'a> {
    pub(crate) fn of(ctx: &CheckContext<'a>, deliveries: &Deliveries<'a>, key: u32) -> Self {
        let settle = ctx.plan.limits.redelivery_ms * MS;
        let mut empties: Vec<&Op> = Vec::new();
        let receives = deliveries.receives(ctx, key);
        for op in receives {
            let Outcome::Ok(Response::Receive { deliveries, corrupt }) = &op.outcome else {
                continue;
            };
            let calm = ctx.timeline.calm(op.began, op.ended);
            let settled = calm.is_some_and(|(from, _)| from == 0 || from + settle <= op.began);
            if deliveries.is_empty() && corrupt.is_empty() && settled {
                empties.push(op);
            }
        }
        let unknown = receives.iter().filter(|op| matches!(op.outcome, Outcome::Unknown(_)));
        let mut hidden: Vec<(u64, u64)> =
            unknown.map(|op| (op.began, hidden_until(op, settle))).collect();
        for position in 1..hidden.len() {
            hidden[position].1 = hidden[position].1.max(hidden[position - 1].1);
        }
        let mut idle = Self { empties: Vec::new(), ends_first: Vec::new(), hidden };
        empties.retain(|op| !idle.hides(op.began, op.ended));
        let mut ends_first: Vec<usize> = (0..empties.len()).collect();
        for position in (0..empties.len().saturating_sub(1)).rev() {
            if empties[ends_first[position + 1]].ended < empties[position].ended {
                ends_first[position] = ends_first[position + 1];
            }
        }
        idle.empties = empties;
        idle.ends_first = ends_first;
        idle
    }

    /// Whether an indeterminate receive may have kept a message invisible in `from..to`, even to
    /// receives that were invoked before it.
    pub(crate) fn hides(&self, from: u64, to: u64) -> bool {
        let before = self.hidden.partition_point(|(began, _)| *began < to);
        before.checked_sub(1).is_some_and(|last| from < self.hidden[last].1)
    }

    /// An empty receive within `from..to`.
    pub(crate) fn within(&self, from: u64, to: u64) -> Option<&'a Op> {
        let first = self.empties.partition_point(|op| op.began < from);
        let op = self.empties[*self.ends_first.get(first)?];
        (op.ended <= to).then_some(op)
    }

    pub(crate) fn len(&self) -> usize {
        self.empties.len()
    }
}

/// Until when an indeterminate receive may keep messages invisible.
pub(crate) fn hidden_until(op: &Op, settle: u64) -> u64 {
    let Call::Receive { invisible_ms, wait_ms, .. } = &op.call else { return 0 };
    op.ended.saturating_add((invisible_ms + wait_ms) * MS + settle)
}
