//! Checks max registers, in which a write below the current value has no effect. Any number of
//! writers may write the same value.
//!
//! A linearization exists if and only if, for each read, a write of its value had been invoked, and
//! no higher value had definitely been written or read by then.

use std::collections::BTreeMap;

use super::register::{UniqueWriteOp, Violation};

/// Checks that `ops` are linearizable. `None` is lower than every value.
pub fn max_register(ops: &[UniqueWriteOp]) -> Result<(), Violation> {
    // The earliest write of each value.
    let mut written: BTreeMap<u64, UniqueWriteOp> = BTreeMap::new();
    for op in ops.iter().filter(|op| op.write) {
        let Some(value) = op.value else { continue };
        let first = written.entry(value).or_insert(*op);
        if op.began < first.began {
            *first = *op;
        }
    }
    // The lower bound over time: the highest value of the operations completed so far.
    let mut ended: Vec<UniqueWriteOp> =
        ops.iter().copied().filter(|op| op.ended < u64::MAX).collect();
    ended.sort_unstable_by_key(|op| op.ended);
    let mut highest: Vec<UniqueWriteOp> = Vec::with_capacity(ended.len());
    for op in &ended {
        let last = highest.last().copied().unwrap_or(*op);
        highest.push(if last.value < op.value { *op } else { last });
    }
    for read in ops.iter().filter(|op| !op.write) {
        // A read takes effect no earlier than the write of its value.
        let since = match read.value {
            None => read.began,
            Some(value) => {
                let write =
                    written.get(&value).ok_or(Violation::NoWrite { read: read.id, value })?;
                if read.ended < write.began {
                    return Err(Violation::BeforeWrite { read: read.id, write: write.id });
                }
                read.began.max(write.began)
            }
        };
        let before = ended.partition_point(|op| op.ended < since);
        let known = before.checked_sub(1).map(|last| highest[last]);
        if let Some(known) = known.filter(|known| read.value < known.value) {
            return Err(Violation::Within { inner: vec![read.id], outer: vec![known.id] });
        }
    }
    Ok(())
}
