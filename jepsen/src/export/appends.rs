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

/// How each append ended, by the index of its request: `ok`, `fail`, or `info` where that is not known.
///
/// Who does not know whether a message is stored sends it again. That is one append, the first
/// attempt, and it may have happened unless it was confirmed. So may that of a half message, and of
/// one that is delayed: they come when their time has come, if at all.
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
