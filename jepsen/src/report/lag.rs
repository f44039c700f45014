//! The chart of consumer group lag.

use std::collections::BTreeMap;

use crate::checker::{CheckContext, SendOutcome};
use crate::history::{Call, Message, Response};

use super::chart::{Canvas, linear, put};
use super::html::escape;

const HEIGHT: f64 = 220.0;
/// The maximum number of groups drawn; the first by name.
const GROUPS: usize = 6;
/// The maximum number of points per line.
const POINTS: usize = 400;

/// The lag after each change: times in ns, with message counts.
type Steps = Vec<(u64, i64)>;

pub(super) fn lag(ctx: &CheckContext<'_>, canvas: &Canvas) -> String {
    let lines: Vec<(&str, Steps)> = unseen(ctx).into_iter().take(GROUPS).collect();
    let most = lines.iter().flat_map(|(_, points)| points).map(|(_, n)| *n).max().unwrap_or(1);
    let (scale, ticks) = linear(canvas, most as f64, HEIGHT);
    let mut body = String::new();
    let mut legend = String::new();
    for (colour, (group, points)) in lines.iter().enumerate() {
        let every = points.len().div_ceil(POINTS).max(1);
        // Keep the maximum of each chunk, so that short spikes stay visible.
        let points: Vec<(f64, f64)> = points
            .chunks(every)
            .filter_map(|chunk| chunk.iter().max_by_key(|(_, n)| *n))
            .map(|(time, n)| (canvas.x(*time), canvas.y((*n).max(0) as f64, scale, HEIGHT)))
            .collect();
        let line = canvas.line(&points, "", group);
        body += &line.replacen("<path", &format!("<path stroke=\"var(--c{colour})\""), 1);
        put(
            &mut legend,
            format_args!("<i style=\"background:var(--c{colour})\"></i>{}", escape(group)),
        );
    }
    canvas.draw(HEIGHT, &ticks, &body) + &format!("<p class=\"legend\">{legend}</p>")
}

/// Per group, how many acknowledged messages it has not received, after each change.
fn unseen<'a>(ctx: &CheckContext<'a>) -> BTreeMap<&'a str, Steps> {
    let mut first: BTreeMap<&str, BTreeMap<Message, u64>> = BTreeMap::new();
    for op in &ctx.record.ops {
        if let (Call::Receive { group, .. }, Some(Response::Receive { deliveries, .. })) =
            (&op.call, op.answer())
        {
            let seen = first.entry(group).or_default();
            for delivery in deliveries {
                let at = seen.entry(delivery.id).or_insert(op.ended);
                *at = (*at).min(op.ended);
            }
        }
    }
    let lines = first.into_iter().map(|(group, seen)| {
        let keys = ctx.plan.group(group).map_or(&[][..], |group| &group.keys);
        let acked = ctx.sends.by_id.iter().filter(|(_, sent)| {
            let done = sent.fate == SendOutcome::Done && !sent.half && sent.deliver_at.is_none();
            done && keys.contains(&sent.key)
        });
        let mut steps = Steps::new();
        for (id, sent) in acked {
            steps.push((sent.acked, 1));
            steps.extend(seen.get(id).map(|at| (sent.acked.max(*at), -1)));
        }
        steps.sort_unstable();
        let mut lag = 0;
        for (_, step) in &mut steps {
            lag += *step;
            *step = lag;
        }
        (group, steps)
    });
    lines.collect()
}
