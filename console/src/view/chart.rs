//! Line charts as inline SVG.

use std::{error::Error, time::Duration};

use minijinja::{Value, context};
use plotters::prelude::*;
use proto::ErrorChain;
use proto::{
    admin::TrafficSample,
    clock::{millis, wall_now},
};

use super::format;

/// The style sheet has the same colours for the legend.
const COLOURS: [RGBColor; 2] = [RGBColor(0x3b, 0x74, 0xe8), RGBColor(0x14, 0xa3, 0x7f)];
const HEIGHT: u32 = 170;
/// Seconds on the time axis while there are few samples.
const SHORTEST_SPAN: f64 = 60.0;
/// Seconds without a sample that interrupt a line.
const GAP: f64 = 15.0;
/// Seconds after which the legend no longer shows a value as current.
const STALE_AFTER: f64 = 70.0;

/// Seconds relative to now, and a value.
type Points = Vec<(f64, f64)>;
/// A line's name, and its value in a sample.
type Line = (&'static str, fn(&TrafficSample) -> f64);

pub(crate) const PRODUCED: Line = ("Produced", |sample| sample.produced_per_second);
pub(crate) const DELIVERED: Line = ("Delivered", |sample| sample.delivered_per_second);
pub(crate) const LAG: Line = ("Lag", |sample| sample.lag as f64);

/// A chart for the template: its `svg`, and its `legend` with the latest values.
pub(crate) fn chart(width: u32, history: &[TrafficSample], lines: &[Line]) -> Value {
    let now = wall_now().0;
    let x = |sample: &TrafficSample| -(now.saturating_sub(sample.time_ms) as f64) / 1000.0;
    let points =
        |(name, y): &Line| (*name, history.iter().map(|sample| (x(sample), y(sample))).collect());
    let lines: &[(&str, Points)] = &lines.iter().map(points).collect::<Vec<_>>();
    let mut svg = String::new();
    if let Err(error) = draw(&mut svg, width, now, lines) {
        tracing::error!(error = %ErrorChain(&*error), "failed to draw a console chart");
        svg.clear();
    }
    let legend = lines.iter().map(|(name, points)| {
        let latest = points.last().filter(|(x, _)| *x > -STALE_AFTER);
        context! { name => *name, latest => latest.map(|(_, value)| *value) }
    });
    // The SVG has only numbers in it, no text from users.
    context! { svg => Value::from_safe_string(svg), legend => legend.collect::<Value>() }
}

fn draw(
    svg: &mut String,
    width: u32,
    now: u64,
    lines: &[(&str, Points)],
) -> Result<(), Box<dyn Error>> {
    let points = || lines.iter().flat_map(|(_, points)| points.iter());
    let start = points().map(|(x, _)| *x).fold(-SHORTEST_SPAN, f64::min);
    let top = points().map(|(_, y)| *y).fold(1.0, f64::max) * 1.1;
    let area = SVGBackend::with_string(svg, (width, HEIGHT)).into_drawing_area();
    let mut chart = ChartBuilder::on(&area)
        .margin(8)
        .margin_right(26)
        .x_label_area_size(20)
        .y_label_area_size(42)
        .build_cartesian_2d(start..0.0, 0.0..top)?;
    let time =
        |x: &f64| format::time_of_day(now.saturating_sub(millis(Duration::from_secs_f64(x.abs()))));
    chart
        .configure_mesh()
        .disable_x_mesh()
        .max_light_lines(0)
        .x_labels(7)
        .y_labels(5)
        .x_label_formatter(&time)
        .y_label_formatter(&|y| format::rate(*y))
        .draw()?;
    for ((_, points), colour) in lines.iter().zip(COLOURS) {
        for part in points.chunk_by(|before, after| after.0 - before.0 < GAP) {
            chart.draw_series(LineSeries::new(part.iter().copied(), colour.stroke_width(2)))?;
        }
    }
    Ok(area.present()?)
}
