//! Checks a register's linearizability by search, for compare-and-set histories in which a value
//! does not identify its write.
//!
//! This is Wing and Gong's algorithm with Lowe's memoization: a depth-first search over orders that
//! skips a set of operations already tried with the same register value. The worst case is
//! exponential, so the search is bounded and gives up rather than guess.

use std::collections::HashSet;

/// The maximum number of operations in one search.
const OPS_MAX: usize = 256;
/// Configurations that one search visits before it gives up.
const STEPS_MAX: usize = 3_000_000;

/// A register operation with its result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RegisterCall {
    Write(u64),
    /// `None` before the first write.
    Read(Option<u64>),
    Cas {
        expected: u64,
        value: u64,
        done: CasResult,
    },
}

/// The result of a compare-and-set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CasResult {
    Done,
    Refused,
    Unknown,
}

/// A register operation with its invocation and completion times.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RegisterOp {
    pub call: RegisterCall,
    pub began: u64,
    /// `u64::MAX` for an indeterminate operation, which need not have happened.
    pub ended: u64,
}

/// The result of the search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Linearizable {
    Yes,
    No,
    /// Too many operations or too many orders.
    GaveUp,
}

type Set = [u64; OPS_MAX / 64];

fn has(set: &Set, position: usize) -> bool {
    set[position / 64] >> (position % 64) & 1 == 1
}

fn with(mut set: Set, position: usize) -> Set {
    set[position / 64] |= 1 << (position % 64);
    set
}

/// The register's state after `call`, or `None` if its result is impossible in `state`.
fn after(state: Option<u64>, call: RegisterCall) -> Option<Option<u64>> {
    match call {
        RegisterCall::Write(value) => Some(Some(value)),
        RegisterCall::Read(value) => (state == value).then_some(state),
        RegisterCall::Cas { expected, value, done } => {
            let matches = state == Some(expected);
            match done {
                CasResult::Done => matches.then_some(Some(value)),
                CasResult::Refused => (!matches).then_some(state),
                CasResult::Unknown => Some(if matches { Some(value) } else { state }),
            }
        }
    }
}

/// Whether some order of `ops` that respects real time explains their results.
#[must_use]
pub fn linearizable(ops: &[RegisterOp]) -> Linearizable {
    if OPS_MAX < ops.len() {
        return Linearizable::GaveUp;
    }
    let mut ops = ops.to_vec();
    ops.sort_by_key(|op| op.began);
    let mut tried: HashSet<(Set, Option<u64>)> = HashSet::new();
    let mut stack = vec![([0; OPS_MAX / 64], None)];
    while let Some((done, state)) = stack.pop() {
        if !tried.insert((done, state)) {
            continue;
        }
        if STEPS_MAX < tried.len() {
            return Linearizable::GaveUp;
        }
        let left = ops.iter().enumerate().filter(|(position, _)| !has(&done, *position));
        // The earliest completion must precede every operation invoked after it.
        let first_end = left.clone().map(|(_, op)| op.ended).min().unwrap_or(u64::MAX);
        if first_end == u64::MAX {
            return Linearizable::Yes;
        }
        for (position, op) in left.take_while(|(_, op)| op.began <= first_end) {
            if let Some(state) = after(state, op.call) {
                stack.push((with(done, position), state));
            }
        }
    }
    Linearizable::No
}
