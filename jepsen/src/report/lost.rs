//! The chart of message outcomes.

use std::collections::{BTreeMap, BTreeSet};

use crate::checker::{CheckContext, SendOutcome};
use crate::history::{Call, Key, Message, Response};

use super::chart::{Canvas, LEFT, pixel, put};
use super::html::escape;

/// Height of the row of one queue.
const ROW: f64 = 46.0;
/// The maximum number of rows.
const ROWS: usize = 24;

/// Labels and CSS classes by increasing severity; later ones are drawn on top.
const OUTCOMES: [(&str, &str); 5] = [
    ("acknowledged and seen", "good"),
    ("refused", "fail"),
    ("indeterminate, seen", "ok"),
    ("indeterminate, not seen", "doubtful"),
    ("acknowledged and never seen", "bad"),
];

pub(super) fn lost(ctx: &CheckContext<'_>, canvas: &Canvas) -> String {
    let seen = seen(ctx);
    let read = read(ctx);
    let mut unread = 0;
    let by_key = ctx.sends.by_key();
    let rows = by_key.len().min(ROWS);
    let top = canvas.top() + 14.0;
    let height = top + ROW * rows as f64 + 30.0;
    let mut body = String::new();
    let mut counts = [0u64; OUTCOMES.len()];
    let mut dots: BTreeMap<(usize, usize), BTreeSet<i64>> = BTreeMap::new();
    for (row, (key, sent)) in by_key.iter().take(ROWS).enumerate() {
        let y = top + ROW * row as f64;
        put(
            &mut body,
            format_args!(
                "<text x=\"{}\" y=\"{:.1}\">{}</text>\n",
                LEFT + 4.0,
                y,
                escape(&ctx.plan.queue(*key))
            ),
        );
        if !read.contains(key) && !sent.iter().any(|(id, _)| seen.contains(id)) {
            unread += sent.len();
            continue;
        }
        for (id, sent) in sent {
            let fate = match (sent.fate, seen.contains(id)) {
                (SendOutcome::Done, true) => 0,
                (SendOutcome::Failed, _) => 1,
                (SendOutcome::Unknown, true) => 2,
                (SendOutcome::Unknown, false) => 3,
                (SendOutcome::Done, false) => 4,
            };
            counts[fate] += 1;
            dots.entry((fate, row)).or_default().insert(pixel(canvas.x(sent.began)));
        }
    }
    for ((fate, row), xs) in &dots {
        let y = top + 6.0 + ROW * *row as f64 + 6.0 * *fate as f64;
        let mut path = String::new();
        for x in xs {
            put(&mut path, format_args!("M{x} {y:.0}v4"));
        }
        let class = OUTCOMES[*fate].1;
        put(&mut body, format_args!("<path class=\"dots {class}\" d=\"{path}\"/>\n"));
    }
    let mut legend = String::new();
    for ((name, class), count) in OUTCOMES.iter().zip(counts) {
        let colour = if *class == "doubtful" { "doubt" } else { class };
        put(
            &mut legend,
            format_args!("<i style=\"background:var(--{colour})\"></i>{name}: {count}"),
        );
    }
    if 0 < unread {
        put(&mut legend, format_args!("<i></i>in unread queues: {unread}"));
    }
    canvas.draw(height, &[], &body) + &format!("<p class=\"legend\">{legend}</p>")
}

/// The queues with at least one poll or receive.
fn read(ctx: &CheckContext<'_>) -> BTreeSet<Key> {
    let reads = ctx.record.ops.iter().map(|op| &op.call);
    let reads = reads.filter(|call| matches!(call, Call::Poll { .. } | Call::Receive { .. }));
    reads.filter_map(Call::key).collect()
}

/// All messages that were received or read.
fn seen(ctx: &CheckContext<'_>) -> BTreeSet<Message> {
    let mut seen = BTreeSet::new();
    for answer in ctx.record.ops.iter().filter_map(|op| op.answer()) {
        match answer {
            Response::Poll { entries, .. } => seen.extend(entries.iter().map(|e| e.id)),
            Response::Receive { deliveries, .. } => seen.extend(deliveries.iter().map(|d| d.id)),
            Response::DeadLetters { ids } => seen.extend(ids),
            _ => {}
        }
    }
    seen
}
