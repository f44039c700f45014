//! Checks polls of a log: they are ordered, have no gaps, continue from the reader's position and
//! are never stale.

use std::collections::BTreeMap;

use crate::checker::{CheckContext, Finding, Kind, SendOutcome};
use crate::history::{Call, Entry, Key, Op, Response};

/// The messages of a full classic pull.
const FULL_BATCH: usize = 32;

pub(crate) fn check(ctx: &CheckContext<'_>) -> Finding {
    let mut finding = Finding::default();
    let acked = Acked::of(ctx);
    let is_classic = ctx.plan.command.replace('=', " ").contains("--protocol remoting");
    // Each reader's next offset in each queue.
    let mut readers: BTreeMap<(u64, Key), (u64, &Op)> = BTreeMap::new();
    for op in &ctx.record.ops {
        let (Call::Poll { key, from, .. }, Some(Response::Poll { entries, .. })) =
            (&op.call, op.answer())
        else {
            continue;
        };
        finding.count("polls", 1);
        finding.count("entries", entries.len());
        let dense = dense(ctx, op, *key, entries, &mut finding);
        if is_classic && entries.len() < FULL_BATCH {
            short_batch(ctx, op, *key, entries, &acked, &mut finding);
        }
        let reader = (op.process, *key);
        match (from, readers.get(&reader)) {
            (Some(from), _) => seek(ctx, op, *key, *from, entries, &acked, &mut finding),
            (None, Some((next, before))) => {
                continuation(ctx, (*before, op), *key, *next, entries, &mut finding);
            }
            (None, None) => {}
        }
        if let (Some(last), true) = (entries.last(), dense) {
            readers.insert(reader, (last.offset + 1, op));
        } else if let Some(from) = from {
            readers.insert(reader, (*from, op));
        }
    }
    finding
}

fn dense(
    ctx: &CheckContext<'_>,
    op: &Op,
    key: Key,
    entries: &[Entry],
    finding: &mut Finding,
) -> bool {
    let mut good = true;
    for pair in entries.windows(2) {
        let one = pair[0].offset;
        let two = pair[1].offset;
        let kind = if two <= one {
            Kind::IntNonmonotonicPoll
        } else if one + 1 < two {
            Kind::IntPollSkip
        } else {
            continue;
        };
        good = false;
        finding.add(kind, [op], || {
            format!("one poll of {} goes from offset {one} to {two}", ctx.plan.queue(key))
        });
    }
    good
}

/// A poll from an offset starts there, and is not empty if a message was acknowledged there.
fn seek(
    ctx: &CheckContext<'_>,
    op: &Op,
    key: Key,
    from: u64,
    entries: &[Entry],
    acked: &Acked<'_>,
    finding: &mut Finding,
) {
    match entries.first() {
        Some(first) if first.offset < from => {
            finding.add(Kind::NonmonotonicPoll, [op], || {
                let queue = ctx.plan.queue(key);
                format!("a poll of {queue} from {from} starts at {}", first.offset)
            });
        }
        Some(first) if from < first.offset => {
            // Messages below an observed min offset may have expired.
            if ctx.min_offset(key) <= from {
                finding.add(Kind::PollSkip, [op], || {
                    let queue = ctx.plan.queue(key);
                    format!("a poll of {queue} from {from} starts at {}", first.offset)
                });
            }
        }
        Some(_) => {}
        None => {
            if let Some(send) = acked.at_or_after(key, from, op.began) {
                finding.add(Kind::StalePoll, [send, op], || {
                    let queue = ctx.plan.queue(key);
                    format!("a poll of {queue} from {from} missed an acknowledged message")
                });
            }
        }
    }
}

/// Any replica may serve a classic pull, but only a full batch may end before an acknowledged
/// message.
fn short_batch(
    ctx: &CheckContext<'_>,
    op: &Op,
    key: Key,
    entries: &[Entry],
    acked: &Acked<'_>,
    finding: &mut Finding,
) {
    let Some(last) = entries.last() else { return };
    finding.count("short_batches", 1);
    if let Some(send) = acked.at_or_after(key, last.offset.saturating_add(1), op.began) {
        finding.add(Kind::StalePoll, [send, op], || {
            let queue = ctx.plan.queue(key);
            format!(
                "a short batch of {queue} ends at {}, before an acknowledged message",
                last.offset
            )
        });
    }
}

fn continuation(
    ctx: &CheckContext<'_>,
    (before, op): (&Op, &Op),
    key: Key,
    next: u64,
    entries: &[Entry],
    finding: &mut Finding,
) {
    let Some(first) = entries.first() else { return };
    let kind = if first.offset < next {
        Kind::NonmonotonicPoll
    } else if next < first.offset {
        Kind::PollSkip
    } else {
        return;
    };
    finding.add(kind, [before, op], || {
        let queue = ctx.plan.queue(key);
        format!("a reader of {queue} expected offset {next}, but got {}", first.offset)
    });
}

/// The acknowledged offsets of each queue, indexed by time.
struct Acked<'a> {
    /// In completion order, each with the highest offset so far.
    by_time: BTreeMap<Key, Vec<(u64, u64, &'a Op)>>,
}

impl<'a> Acked<'a> {
    fn of(ctx: &CheckContext<'a>) -> Self {
        let mut by_time: BTreeMap<Key, Vec<(u64, u64, &Op)>> = BTreeMap::new();
        for sent in ctx.sends.by_id.values().filter(|s| s.fate == SendOutcome::Done) {
            let op = sent.ops(ctx.record).find(|op| op.is_ok());
            if let (Some(offset), Some(op)) = (sent.offset, op) {
                by_time.entry(sent.key).or_default().push((sent.acked, offset, op));
            }
        }
        for acked in by_time.values_mut() {
            acked.sort_by_key(|(time, _, _)| *time);
            let mut highest: Option<(u64, &Op)> = None;
            for (_, offset, op) in acked {
                if let Some((high, by)) = highest.filter(|(high, _)| *offset < *high) {
                    *offset = high;
                    *op = by;
                }
                highest = Some((*offset, op));
            }
        }
        Self { by_time }
    }

    /// The acknowledgement, before `time`, of a message at `from` or above.
    fn at_or_after(&self, key: Key, from: u64, time: u64) -> Option<&'a Op> {
        let acked = self.by_time.get(&key)?;
        let before = acked.partition_point(|(at, _, _)| *at < time);
        let (_, highest, op) = acked.get(before.checked_sub(1)?)?;
        (from <= *highest).then_some(*op)
    }
}
