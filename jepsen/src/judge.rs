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
mod grants;
mod idle;
mod kind;
mod latency;
mod lifecycle;
mod linearizability;
mod log;
mod max_offset;
mod messages;
mod meta;
mod offset;
mod poll;
mod queue;
mod readiness;
mod rebalance;
mod register;
mod reigns;
mod replicas;
mod rising;
mod sends;
mod slice;
mod standstill;
#[cfg(test)]
mod tests;
mod timeline;
mod txn;
mod units;
mod verdict;

pub use availability::{Recovery, recoveries};
pub use finding::{Anomaly, Finding, Found, Validity};
pub use kind::Kind;
pub use linearizability::{Answered, Linearizable, RegisterCall, RegisterOp, linearizable};
pub(crate) use messages::seen_at;
pub use register::{Unique, Wrong, zones};
pub use rising::rising;
pub use sends::{Fate, Sends, Sent};
pub use slice::{Slice, slice};
pub use timeline::{Band, Timeline};
pub(crate) use units::MS;
pub use verdict::{CHECKERS, Judgement, judge, judge_with};

use std::collections::BTreeMap;

use crate::history::{Answer, Call, Key, Plan, Record};

/// Everything that a checker may look at.
#[derive(Debug)]
pub struct Case<'a> {
    pub plan: &'a Plan,
    pub record: &'a Record,
    pub timeline: Timeline,
    pub sends: Sends,
    /// The beginnings of each queue that anyone was told, and when each was last asked for: what lies
    /// below may have expired.
    begins: BTreeMap<Key, BTreeMap<u64, u64>>,
}

impl<'a> Case<'a> {
    #[must_use]
    pub fn new(plan: &'a Plan, record: &'a Record) -> Self {
        let mut begins: BTreeMap<Key, BTreeMap<u64, u64>> = BTreeMap::new();
        for op in &record.ops {
            if let (Call::MinOffset { key }, Some(Answer::MinOffset { offset })) =
                (&op.call, op.answer())
            {
                let asked = begins.entry(*key).or_default().entry(*offset).or_default();
                *asked = op.began.max(*asked);
            }
        }
        Self { plan, record, timeline: Timeline::of(record), sends: Sends::of(record), begins }
    }

    /// The highest beginning of a queue that anyone was told.
    fn begin(&self, key: Key) -> u64 {
        let begins = self.begins.get(&key);
        begins.and_then(|begins| begins.last_key_value()).map_or(0, |(begin, _)| *begin)
    }

    /// Until when a message was certainly kept, in ns since the start; `u64::MAX` if nobody was told that it
    /// expired.
    fn kept_until(&self, key: Key, offset: u64) -> u64 {
        if self.begin(key) <= offset {
            return u64::MAX;
        }
        let below = self.begins.get(&key).and_then(|begins| begins.range(..=offset).next_back());
        below.map_or(0, |(_, asked)| *asked)
    }

    /// By how much a stretch of the log's time may be shorter than `from..to`, in ns.
    fn clock_slack(&self, from: u64, to: u64) -> u64 {
        (self.plan.limits.clock_slack_ms + self.timeline.jumped_ms(from, to)) * MS
    }
}
