//! Converts sends to appends for third-party checkers, one per message.

use std::collections::BTreeMap;

use crate::history::{Call, Message, Op, Outcome, Record};

/// The messages that an operation appends to its queue, now or later.
pub(super) fn appended(call: &Call) -> &[Message] {
    match call {
        Call::Send { ids, .. } => ids,
        Call::Prepare { tx, .. } => std::slice::from_ref(tx),
        _ => &[],
    }
}

/// The type of each append's completion (`ok`, `fail` or `info`), by the index of its invocation.
///
/// An indeterminate send is retried. All attempts count as one append, the first, which is `info`
/// unless it was acknowledged. Half messages and delayed messages are also `info`: they are
/// appended later, if at all.
pub(super) fn appends(record: &Record) -> BTreeMap<u64, &'static str> {
    let mut attempts: BTreeMap<&[Message], Vec<&Op>> = BTreeMap::new();
    for op in record.ops.iter().filter(|op| !appended(&op.call).is_empty()) {
        attempts.entry(appended(&op.call)).or_default().push(op);
    }
    let ended = attempts.into_values().map(|attempts| {
        let first = attempts[0];
        let at_once = matches!(first.call, Call::Send { deliver_at: None, .. });
        let kind = match &first.outcome {
            Outcome::Ok(_) if at_once => "ok",
            Outcome::Failed(_) if attempts.len() == 1 => "fail",
            _ => "info",
        };
        (first.index, kind)
    });
    ended.collect()
}
