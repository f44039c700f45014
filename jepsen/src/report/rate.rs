//! The charts of throughput.

use std::collections::BTreeMap;

use crate::checker::CheckContext;
use crate::history::Outcome;

use super::chart::{COLOURS, Canvas, linear};
use super::html::escape;

const HEIGHT: f64 = 220.0;
const SECOND: u64 = 1_000_000_000;

/// Completions in each second.
type Bins = BTreeMap<u64, u64>;

pub(super) fn by_outcome(ctx: &CheckContext<'_>, canvas: &Canvas) -> String {
    let bins = bins(ctx, |outcome, _| {
        Some(match outcome {
            Outcome::Ok(_) => "ok",
            Outcome::Failed(_) => "fail",
            Outcome::Unknown(_) => "info",
        })
    });
    let lines: Vec<(&str, &str, Bins)> =
        bins.into_iter().map(|(outcome, bins)| (outcome, outcome, bins)).collect();
    draw(canvas, &lines)
}

/// Successful operations of the most frequent types, one for each colour.
pub(super) fn by_kind(ctx: &CheckContext<'_>, canvas: &Canvas) -> String {
    const NAMES: [&str; COLOURS] = ["c0", "c1", "c2", "c3", "c4", "c5"];
    let bins = bins(ctx, |outcome, kind| matches!(outcome, Outcome::Ok(_)).then_some(kind));
    let mut kinds: Vec<(&str, Bins)> = bins.into_iter().collect();
    kinds.sort_by_key(|(_, bins)| std::cmp::Reverse(bins.values().sum::<u64>()));
    let lines = NAMES.into_iter().zip(kinds);
    let lines: Vec<_> = lines.map(|(colour, (kind, bins))| (kind, colour, bins)).collect();
    draw(canvas, &lines)
}

fn bins<'a>(
    ctx: &'a CheckContext<'_>,
    group: impl Fn(&Outcome, &'static str) -> Option<&'a str>,
) -> BTreeMap<&'a str, Bins> {
    let mut all: BTreeMap<&str, Bins> = BTreeMap::new();
    for op in ctx.record.ops.iter().filter(|op| op.ended < u64::MAX) {
        if let Some(name) = group(&op.outcome, op.call.name()) {
            *all.entry(name).or_default().entry(op.ended / SECOND).or_default() += 1;
        }
    }
    all
}

/// Draws each `(name, colour, bins)` as a line.
fn draw(canvas: &Canvas, lines: &[(&str, &str, Bins)]) -> String {
    let seconds = canvas.end() / SECOND + 1;
    let most = lines.iter().flat_map(|(_, _, bins)| bins.values()).max().copied().unwrap_or(1);
    let (scale, ticks) = linear(canvas, most as f64, HEIGHT);
    let mut body = String::new();
    let mut legend = String::new();
    for (name, colour, bins) in lines {
        let points: Vec<(f64, f64)> = (0..seconds)
            .map(|second| {
                let count = bins.get(&second).copied().unwrap_or(0) as f64;
                (canvas.x(second * SECOND + SECOND / 2), canvas.y(count, scale, HEIGHT))
            })
            .collect();
        body += &canvas.line(&points, colour, name);
        legend += &format!("<i style=\"background:var(--{colour})\"></i>{}", escape(name));
    }
    canvas.draw(HEIGHT, &ticks, &body) + &format!("<p class=\"legend\">{legend}</p>")
}
