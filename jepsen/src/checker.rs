//! The checkers: one per guarantee, each pure and near-linear.
//!
//! A checker turns a [`Record`] into a [`Finding`]. The result is `invalid` if the history has an
//! anomaly, `unknown` if it cannot rule one out (an unfinished drain, faults without effect, too
//! few operations), and `valid` otherwise. `unknown` never passes.
//!
//! Checkers resolve every ambiguity in the cluster's favour: an indeterminate operation may have
//! happened at any time, and times are compared by the bounds that clients observed. A reported
//! anomaly therefore holds under every interpretation of the history.

mod acl;
mod availability;
mod coverage;
mod delay;
mod fifo;
mod finding;
mod idle;
mod kind;
mod latency;
mod leaderships;
mod leases;
mod lifecycle;
mod linearizability;
mod log;
mod max_offset;
mod max_register;
mod messages;
mod meta;
mod offset;
mod poll;
mod queue;
mod readiness;
mod rebalance;
mod register;
mod replicas;
mod results;
mod sends;
mod slice;
mod standstill;
#[cfg(test)]
mod tests;
mod timeline;
mod txn;
mod units;

pub use availability::{Recovery, recoveries};
pub use finding::{Anomaly, AnomalyGroup, Finding, Validity};
pub use kind::Kind;
pub use linearizability::{CasResult, Linearizable, RegisterCall, RegisterOp, linearizable};
pub use max_register::max_register;
pub(crate) use messages::seen_at;
pub use register::{UniqueWriteOp, Violation, zones};
pub use results::{CHECKERS, Results, check, check_with};
pub use sends::{SendOutcome, Sends, Sent};
pub use slice::{Slice, slice};
pub use timeline::{FaultInterval, Timeline};
pub(crate) use units::MS;

use std::collections::BTreeMap;

use crate::history::{Call, Key, Plan, Record, Response};

/// The input of a checker.
#[derive(Debug)]
pub struct CheckContext<'a> {
    pub plan: &'a Plan,
    pub record: &'a Record,
    pub timeline: Timeline,
    pub sends: Sends,
    /// Each queue's observed min offsets, with the latest invocation time of each. Messages below a
    /// min offset may have expired.
    min_offsets: BTreeMap<Key, BTreeMap<u64, u64>>,
}

impl<'a> CheckContext<'a> {
    #[must_use]
    pub fn new(plan: &'a Plan, record: &'a Record) -> Self {
        let mut min_offsets: BTreeMap<Key, BTreeMap<u64, u64>> = BTreeMap::new();
        for op in &record.ops {
            if let (Call::MinOffset { key }, Some(Response::MinOffset { offset })) =
                (&op.call, op.answer())
            {
                let invoked = min_offsets.entry(*key).or_default().entry(*offset).or_default();
                *invoked = op.began.max(*invoked);
            }
        }
        Self { plan, record, timeline: Timeline::of(record), sends: Sends::of(record), min_offsets }
    }

    /// The highest observed min offset of a queue.
    fn min_offset(&self, key: Key) -> u64 {
        let seen = self.min_offsets.get(&key);
        seen.and_then(|seen| seen.last_key_value()).map_or(0, |(offset, _)| *offset)
    }

    /// The time until which a message was definitely retained, in ns; `u64::MAX` if no min offset
    /// shows that it expired.
    fn retained_until(&self, key: Key, offset: u64) -> u64 {
        if self.min_offset(key) <= offset {
            return u64::MAX;
        }
        let below = self.min_offsets.get(&key).and_then(|seen| seen.range(..=offset).next_back());
        below.map_or(0, |(_, invoked)| *invoked)
    }

    /// By how much the log time that passes in `from..to` may fall short of real time, in ns.
    fn clock_slack(&self, from: u64, to: u64) -> u64 {
        (self.plan.limits.clock_slack_ms + self.timeline.jumped_ms(from, to)) * MS
    }
}
