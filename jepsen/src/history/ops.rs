//! Operations: the invocations of a history, paired with their completions.

use std::collections::BTreeMap;
use std::fmt;

use crate::history::{Body, Call, Event, Failure, Fault, Observation, Process, Response};

/// The outcome of an operation, as known to its client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    Ok(Response),
    /// The operation did not happen and never will.
    Failed(Failure),
    /// Indeterminate: the operation may have happened, or may yet.
    Unknown(Failure),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Op {
    /// Index of the invocation.
    pub index: u64,
    /// Index of the completion, if there is one.
    pub completion: Option<u64>,
    pub process: u64,
    pub node: Option<String>,
    /// Before the first byte was sent, in ns.
    pub began: u64,
    /// When the client got a result or timed out, in ns; `u64::MAX` without a completion.
    pub ended: u64,
    pub call: Call,
    pub outcome: Outcome,
}

impl Op {
    /// Whether the operation definitely happened.
    #[must_use]
    pub fn is_ok(&self) -> bool {
        matches!(self.outcome, Outcome::Ok(_))
    }

    /// Whether the operation definitely did not happen.
    #[must_use]
    pub fn is_failed(&self) -> bool {
        matches!(self.outcome, Outcome::Failed(_))
    }

    /// The response of a successful operation.
    #[must_use]
    pub fn answer(&self) -> Option<&Response> {
        match &self.outcome {
            Outcome::Ok(answer) => Some(answer),
            Outcome::Failed(_) | Outcome::Unknown(_) => None,
        }
    }

    /// The latest time at which it may have taken effect: `ended` if it succeeded, else `u64::MAX`.
    #[must_use]
    pub fn effective_until(&self) -> u64 {
        match self.outcome {
            Outcome::Ok(_) => self.ended,
            Outcome::Failed(_) | Outcome::Unknown(_) => u64::MAX,
        }
    }
}

/// A fault or observation, with the index and time of its event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Timestamped<T> {
    pub index: u64,
    pub time: u64,
    pub what: T,
}

/// A run's history, in the form that the checkers use.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Record {
    /// In invocation order.
    pub ops: Vec<Op>,
    pub faults: Vec<Timestamped<Fault>>,
    pub observations: Vec<Timestamped<Observation>>,
    /// The time of the last event.
    pub end: u64,
}

/// A malformed history, such as one with a completion that has no invocation. This is a bug of the
/// recorder, not of the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unpaired {
    pub index: u64,
    pub what: &'static str,
}

impl fmt::Display for Unpaired {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "event {}: {}", self.index, self.what)
    }
}

impl std::error::Error for Unpaired {}

impl Record {
    /// Pairs invocations with their completions.
    pub fn of(events: impl IntoIterator<Item = Event>) -> Result<Self, Unpaired> {
        let mut record = Self::default();
        // The index in `ops` of each process's pending operation; `None` after an `info`.
        let mut in_flight: BTreeMap<u64, Option<usize>> = BTreeMap::new();
        for event in events {
            let unpaired = |what| Err(Unpaired { index: event.index, what });
            if event.time < record.end {
                return unpaired("time goes backwards");
            }
            record.end = event.time;
            match (event.process, event.body) {
                (Process::Client(process), Body::Invoke { call, node }) => {
                    if in_flight.insert(process, Some(record.ops.len())).is_some() {
                        return unpaired("an invocation during another one, or after an info");
                    }
                    record.ops.push(Op {
                        index: event.index,
                        completion: None,
                        process,
                        node,
                        began: event.time,
                        ended: u64::MAX,
                        call,
                        outcome: Outcome::Unknown(Failure::default()),
                    });
                }
                (Process::Client(process), body) => {
                    let Some(Some(position)) = in_flight.get(&process).copied() else {
                        return unpaired("a completion without an invocation");
                    };
                    let op = &mut record.ops[position];
                    let (name, outcome) = match body {
                        Body::Ok(answer) => (answer.name().to_owned(), Outcome::Ok(answer)),
                        Body::Fail { name, failure } => (name, Outcome::Failed(failure)),
                        Body::Info { name, failure } => (name, Outcome::Unknown(failure)),
                        Body::Invoke { .. } | Body::Fault(_) | Body::Observed(_) => {
                            return unpaired("not a client event");
                        }
                    };
                    if name != op.call.name() {
                        return unpaired("a completion of another operation");
                    }
                    if matches!(outcome, Outcome::Unknown(_)) {
                        in_flight.insert(process, None);
                    } else {
                        in_flight.remove(&process);
                    }
                    op.completion = Some(event.index);
                    op.ended = event.time;
                    op.outcome = outcome;
                }
                (Process::Nemesis | Process::Observer, Body::Fault(what)) => {
                    record.faults.push(Timestamped { index: event.index, time: event.time, what });
                }
                (Process::Nemesis | Process::Observer, Body::Observed(what)) => {
                    record.observations.push(Timestamped {
                        index: event.index,
                        time: event.time,
                        what,
                    });
                }
                (Process::Nemesis | Process::Observer, _) => {
                    return unpaired("only clients have operations");
                }
            }
        }
        Ok(record)
    }

    /// Whether a group was drained after the last fault.
    #[must_use]
    pub fn drained_group(&self, group: &str) -> bool {
        self.observations
            .iter()
            .any(|o| matches!(&o.what, Observation::DrainedGroup { group: g } if g == group))
    }

    /// Whether a queue was read to its end after the last fault.
    #[must_use]
    pub fn drained_key(&self, key: u32) -> bool {
        self.observations
            .iter()
            .any(|o| matches!(&o.what, Observation::DrainedKey { key: k } if *k == key))
    }
}
