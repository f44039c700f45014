//! The chart of the messages observed at each offset of a queue, with time running down and offsets
//! to the right.

use std::collections::BTreeMap;

use crate::checker::{Anomaly, CheckContext, seen_at};
use crate::history::{Key, Message, Op};

use super::chart::put;
use super::html::escape;

/// The numbers of offsets shown before the anomaly's offset, and from it on.
const BEFORE: u64 = 4;
const FROM: u64 = 10;
/// Operations shown.
const ROWS: usize = 24;

/// The priority of a row when there are more than [`ROWS`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// Part of the anomaly.
    Own,
    /// Disagrees with an earlier operation about the message at an offset.
    Differs,
    /// The distance in time from the anomaly, in ns.
    Distance(u64),
}

/// The table for one anomaly; empty if it involves no offsets.
pub(super) fn order(ctx: &CheckContext<'_>, anomaly: &Anomaly) -> String {
    let is_own = |op: &&Op| {
        let shows = |index: u64| anomaly.events.contains(&index);
        shows(op.index) || op.completion.is_some_and(shows)
    };
    let own: Vec<&Op> = ctx.record.ops.iter().filter(is_own).collect();
    let Some((key, offset)) = focus(&own) else { return String::new() };
    let columns = offset.saturating_sub(BEFORE)..offset + FROM;
    let began = own.iter().map(|op| op.began).min().unwrap_or(0);
    let ended = own.iter().map(|op| op.began).max().unwrap_or(0);
    let mut first: BTreeMap<u64, Message> = BTreeMap::new();
    let mut rows: Vec<(Rank, &Op, BTreeMap<u64, Message>)> = Vec::new();
    for op in &ctx.record.ops {
        let seen = seen_at(op).into_iter();
        let seen = seen.filter_map(|seen| Some((seen.key, seen.offset?, seen.id)));
        let here = seen.filter(|(of, at, _)| *of == key && columns.contains(at));
        let here: BTreeMap<u64, Message> = here.map(|(_, at, id)| (at, id)).collect();
        // The anomaly's own operations are shown even if they observed nothing here.
        if here.is_empty() && !is_own(&op) {
            continue;
        }
        let differs = here.iter().any(|(at, id)| first.entry(*at).or_insert(*id) != id);
        let rank = match () {
            () if is_own(&op) => Rank::Own,
            () if differs => Rank::Differs,
            () => Rank::Distance(distance(op.began, began, ended)),
        };
        rows.push((rank, op, here));
    }
    rows.sort_by_key(|(rank, op, _)| (*rank, op.index));
    rows.truncate(ROWS);
    rows.sort_by_key(|(_, op, _)| op.index);
    draw(&ctx.plan.queue(key), columns, &rows)
}

/// The queue and offset at which an anomaly's operations disagree, or else the first that the last
/// of them observed.
fn focus(own: &[&Op]) -> Option<(Key, u64)> {
    let mut at: BTreeMap<(Key, u64), Message> = BTreeMap::new();
    let mut place: BTreeMap<Message, (Key, u64)> = BTreeMap::new();
    let mut last = None;
    for op in own {
        let seen = seen_at(op);
        let places = seen.iter().filter_map(|seen| Some(((seen.key, seen.offset?), seen.id)));
        let mut places = places.peekable();
        last = places.peek().map(|(first, _)| *first).or(last);
        for (here, id) in places {
            let differs = *at.entry(here).or_insert(id) != id;
            if differs || *place.entry(id).or_insert(here) != here {
                return Some(here);
            }
        }
    }
    last
}

fn distance(time: u64, began: u64, ended: u64) -> u64 {
    began.saturating_sub(time).max(time.saturating_sub(ended))
}

fn draw(
    queue: &str,
    columns: std::ops::Range<u64>,
    rows: &[(Rank, &Op, BTreeMap<u64, Message>)],
) -> String {
    let mut html = format!(
        "<details><summary>messages by offset in {}</summary><div class=\"slice\">\
         <table class=\"mono\"><tr><th>ms</th><th></th><th></th>",
        escape(queue)
    );
    columns.clone().for_each(|offset| put(&mut html, format_args!("<th>{offset}</th>")));
    html.push_str("</tr>\n");
    let mut first: BTreeMap<u64, Message> = BTreeMap::new();
    for (rank, op, here) in rows {
        let class = if *rank == Rank::Own { " class=\"own\"" } else { "" };
        put(
            &mut html,
            format_args!(
                "<tr{class}><td>{}</td><td>{}</td><td>{}</td>",
                op.began / 1_000_000,
                op.call.name(),
                escape(op.node.as_deref().unwrap_or_default()),
            ),
        );
        for offset in columns.clone() {
            let Some(id) = here.get(&offset) else {
                html.push_str("<td></td>");
                continue;
            };
            let other = *first.entry(offset).or_insert(*id) != *id;
            let class = if other { " class=\"over\"" } else { "" };
            put(&mut html, format_args!("<td{class}>{id}</td>"));
        }
        html.push_str("</tr>\n");
    }
    html + "</table></div></details>\n"
}
