//! Checks linearizability without a search, for registers whose written values are unique.
//!
//! This is Gibbons and Korach's algorithm. All operations on one value (its write and the reads
//! that returned it) must be contiguous in any linearization. Let `first_end` be their earliest
//! completion and `last_begin` their latest invocation. If `first_end` is earlier, the value is
//! current at least from `first_end` to `last_begin` (a forward zone); otherwise all of them can
//! take effect at one instant (a backward zone). A linearization exists if and only if no read
//! completes before its write is invoked, no two forward zones overlap, and no backward zone lies
//! within a forward one. Checking that needs only a sort.

use std::collections::BTreeMap;

/// An operation on a register. `value` `None` is the state before any write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UniqueWriteOp {
    /// The caller's identifier for the operation.
    pub id: usize,
    pub write: bool,
    pub value: Option<u64>,
    pub began: u64,
    /// `u64::MAX` for an indeterminate write.
    pub ended: u64,
}

/// The reason why a history is not linearizable, with the ids of the operations involved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Violation {
    /// A read returned a value that was never written.
    NoWrite { read: usize, value: u64 },
    /// A read completed before the write of its value was invoked.
    BeforeWrite { read: usize, write: usize },
    /// Two values would both have to be current at once.
    Overlap { first: Vec<usize>, second: Vec<usize> },
    /// All operations on one value fall in an interval in which another value was current.
    Within { inner: Vec<usize>, outer: Vec<usize> },
}

impl Violation {
    /// The ids of the operations involved.
    #[must_use]
    pub fn ids(&self) -> Vec<usize> {
        match self {
            Self::NoWrite { read, .. } => vec![*read],
            Self::BeforeWrite { read, write } => vec![*write, *read],
            Self::Overlap { first, second } => [&first[..], second].concat(),
            Self::Within { inner, outer } => [&outer[..], inner].concat(),
        }
    }
}

/// The operations on one value.
struct Zone {
    /// The earliest completion and the latest invocation.
    extremes: (UniqueWriteOp, UniqueWriteOp),
    read: bool,
}

impl Zone {
    fn first_end(&self) -> u64 {
        self.extremes.0.ended
    }

    fn last_begin(&self) -> u64 {
        self.extremes.1.began
    }

    fn is_forward(&self) -> bool {
        self.first_end() < self.last_begin()
    }

    fn ids(&self) -> Vec<usize> {
        vec![self.extremes.0.id, self.extremes.1.id]
    }
}

/// Checks that `ops` are linearizable. They must not include failed writes; an indeterminate write
/// (`ended` is `u64::MAX`) need not have happened.
///
/// # Panics
/// If two writes have the same value, because the algorithm does not apply then.
pub fn zones(ops: &[UniqueWriteOp]) -> Result<(), Violation> {
    let mut writes: BTreeMap<Option<u64>, UniqueWriteOp> = BTreeMap::new();
    for op in ops.iter().filter(|op| op.write) {
        assert!(writes.insert(op.value, *op).is_none(), "{:?} is written twice", op.value);
    }
    let mut zones: BTreeMap<Option<u64>, Zone> = BTreeMap::new();
    for (value, write) in &writes {
        zones.insert(*value, Zone { extremes: (*write, *write), read: false });
    }
    for read in ops.iter().filter(|op| !op.write) {
        // The initial state counts as a write at time 0.
        let zone = match (zones.get_mut(&read.value), read.value) {
            (Some(zone), _) => zone,
            (None, Some(value)) => return Err(Violation::NoWrite { read: read.id, value }),
            (None, None) => {
                let initial = UniqueWriteOp { ended: 0, began: 0, write: true, ..*read };
                zones.entry(None).or_insert(Zone { extremes: (initial, *read), read: true })
            }
        };
        if let Some(write) = writes.get(&read.value).filter(|write| read.ended < write.began) {
            return Err(Violation::BeforeWrite { read: read.id, write: write.id });
        }
        let (first, last) = &mut zone.extremes;
        if read.ended < first.ended {
            *first = *read;
        }
        if last.began < read.began {
            *last = *read;
        }
        zone.read = true;
    }
    // An indeterminate write that was never read need not have happened.
    zones.retain(|_, zone| zone.read || zone.first_end() < u64::MAX);
    order_exists(zones.into_values().collect())
}

fn order_exists(zones: Vec<Zone>) -> Result<(), Violation> {
    let (mut forward, backward): (Vec<Zone>, Vec<Zone>) =
        zones.into_iter().partition(Zone::is_forward);
    forward.sort_by_key(Zone::first_end);
    for pair in forward.windows(2) {
        if pair[1].first_end() < pair[0].last_begin() {
            return Err(Violation::Overlap { first: pair[0].ids(), second: pair[1].ids() });
        }
    }
    for inner in &backward {
        // Forward zones do not overlap, so only the last that starts before it can contain it.
        let after = forward.partition_point(|zone| zone.first_end() < inner.last_begin());
        let Some(outer) = after.checked_sub(1).map(|position| &forward[position]) else { continue };
        if inner.first_end() < outer.last_begin() {
            return Err(Violation::Within { inner: inner.ids(), outer: outer.ids() });
        }
    }
    Ok(())
}
