//! Converts the OpenMetrics text of `/metrics` to OTLP metrics with the same names.

use std::collections::BTreeMap;

use opentelemetry_proto::tonic::{
    common::v1::{AnyValue, KeyValue, any_value},
    metrics::v1::{
        AggregationTemporality, Gauge, Histogram, HistogramDataPoint, Metric, NumberDataPoint, Sum,
        metric::Data, number_data_point::Value,
    },
};

const CUMULATIVE: i32 = AggregationTemporality::Cumulative as i32;

/// One sample line.
struct Sample<'a> {
    name: &'a str,
    labels: Vec<(&'a str, String)>,
    value: f64,
}

/// The data points collected for one metric.
enum Kind {
    Counter(Vec<NumberDataPoint>),
    Gauge(Vec<NumberDataPoint>),
    Histogram(BTreeMap<String, Buckets>),
}

/// The histogram of one label set. Counts are cumulative, as in OpenMetrics.
#[derive(Default)]
struct Buckets {
    attributes: Vec<KeyValue>,
    counts: Vec<(f64, f64)>,
    sum: f64,
}

/// Converts all metrics in `text`.
pub(super) fn metrics(text: &str, started: u64, now: u64) -> Vec<Metric> {
    let mut found: Vec<(String, String, Kind)> = Vec::new();
    let mut help = BTreeMap::new();
    for line in text.lines() {
        if let Some(rest) = line.strip_prefix("# HELP ") {
            if let Some((name, text)) = rest.split_once(' ') {
                help.insert(name.to_owned(), text.to_owned());
            }
        } else if let Some(rest) = line.strip_prefix("# TYPE ") {
            let Some((name, kind)) = rest.split_once(' ') else { continue };
            let kind = match kind {
                "counter" => Kind::Counter(Vec::new()),
                "histogram" => Kind::Histogram(BTreeMap::new()),
                _ => Kind::Gauge(Vec::new()),
            };
            let description = help.get(name).cloned().unwrap_or_default();
            found.push((name.to_owned(), description, kind));
        } else if let (Some(sample), Some((name, _, kind))) = (sample(line), found.last_mut()) {
            add_sample(kind, name, sample, started, now);
        }
    }
    let metric = |(name, description, kind): (String, String, Kind)| Metric {
        name,
        description,
        data: Some(data(kind, started, now)),
        ..Metric::default()
    };
    found.into_iter().map(metric).collect()
}

fn add_sample(kind: &mut Kind, name: &str, sample: Sample<'_>, started: u64, now: u64) {
    let number = |sample: &Sample<'_>, start| NumberDataPoint {
        start_time_unix_nano: start,
        time_unix_nano: now,
        value: Some(Value::AsDouble(sample.value)),
        attributes: attributes(&sample.labels),
        ..NumberDataPoint::default()
    };
    match kind {
        Kind::Counter(points) => points.push(number(&sample, started)),
        Kind::Gauge(points) => points.push(number(&sample, 0)),
        Kind::Histogram(all) => {
            let part = sample.name.strip_prefix(name).unwrap_or_default();
            let (bound, labels): (Vec<_>, Vec<_>) =
                sample.labels.into_iter().partition(|(label, _)| *label == "le");
            let buckets = all.entry(format!("{labels:?}")).or_insert_with(|| Buckets {
                attributes: attributes(&labels),
                ..Buckets::default()
            });
            match (part, bound.first()) {
                ("_sum", _) => buckets.sum = sample.value,
                ("_bucket", Some((_, bound))) => {
                    let bound = bound.parse().unwrap_or(f64::INFINITY);
                    buckets.counts.push((bound, sample.value));
                }
                _ => {}
            }
        }
    }
}

pub(super) fn attribute(key: &str, value: &str) -> KeyValue {
    let value = AnyValue { value: Some(any_value::Value::StringValue(value.to_owned())) };
    KeyValue { key: key.to_owned(), value: Some(value), ..KeyValue::default() }
}

fn attributes(labels: &[(&str, String)]) -> Vec<KeyValue> {
    labels.iter().map(|(name, value)| attribute(name, value)).collect()
}

fn data(kind: Kind, started: u64, now: u64) -> Data {
    match kind {
        Kind::Gauge(data_points) => Data::Gauge(Gauge { data_points }),
        Kind::Counter(data_points) => {
            Data::Sum(Sum { data_points, aggregation_temporality: CUMULATIVE, is_monotonic: true })
        }
        Kind::Histogram(all) => {
            let data_points =
                all.into_values().map(|buckets| histogram(buckets, started, now)).collect();
            Data::Histogram(Histogram { data_points, aggregation_temporality: CUMULATIVE })
        }
    }
}

fn histogram(mut buckets: Buckets, started: u64, now: u64) -> HistogramDataPoint {
    buckets.counts.sort_by(|a, b| a.0.total_cmp(&b.0));
    let mut before = 0;
    let mut bucket_counts = Vec::with_capacity(buckets.counts.len());
    for (_, cumulative) in &buckets.counts {
        let cumulative = to_count(*cumulative);
        bucket_counts.push(cumulative.saturating_sub(before));
        before = cumulative;
    }
    let bounds = buckets.counts.iter().map(|(bound, _)| *bound);
    HistogramDataPoint {
        start_time_unix_nano: started,
        time_unix_nano: now,
        count: before,
        sum: Some(buckets.sum),
        bucket_counts,
        explicit_bounds: bounds.filter(|bound| bound.is_finite()).collect(),
        attributes: buckets.attributes,
        ..HistogramDataPoint::default()
    }
}

/// Converts a count that was parsed as a float.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "counts are whole, positive and far below 2^53"
)]
fn to_count(count: f64) -> u64 {
    count as u64
}

fn sample(line: &str) -> Option<Sample<'_>> {
    let (name, rest) = match line.find(['{', ' '])? {
        at if line[at..].starts_with('{') => (&line[..at], &line[at + 1..]),
        at => {
            let value = line[at..].split_whitespace().next()?.parse().ok()?;
            return Some(Sample { name: &line[..at], labels: Vec::new(), value });
        }
    };
    let (labels, rest) = labels(rest)?;
    let value = rest.split_whitespace().next()?.parse().ok()?;
    Some(Sample { name, labels, value })
}

/// Parses labels up to the closing brace, and returns them with the rest of the line.
fn labels(mut rest: &str) -> Option<(Vec<(&str, String)>, &str)> {
    let mut found = Vec::new();
    loop {
        rest = rest.strip_prefix(',').unwrap_or(rest);
        if let Some(after) = rest.strip_prefix('}') {
            return Some((found, after));
        }
        let (name, quoted) = rest.split_once("=\"")?;
        let (value, after) = unquoted(quoted)?;
        found.push((name, value));
        rest = after;
    }
}

/// Parses a label value up to the closing quote, and returns it with the rest of the line.
fn unquoted(text: &str) -> Option<(String, &str)> {
    let mut value = String::new();
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        match c {
            '"' => return Some((value, &text[at + 1..])),
            '\\' => match chars.next()?.1 {
                'n' => value.push('\n'),
                other => value.push(other),
            },
            other => value.push(other),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    const TEXT: &str = "\
# HELP a_calls Calls.
# TYPE a_calls counter
a_calls_total{rpc=\"send\",topic=\"a \\\"b\\\", {c}\"} 7
# HELP a_level How high.
# TYPE a_level gauge
a_level -3
# HELP a_seconds Time.
# TYPE a_seconds histogram
a_seconds_sum{rpc=\"send\"} 1.5
a_seconds_count{rpc=\"send\"} 6
a_seconds_bucket{le=\"0.5\",rpc=\"send\"} 2
a_seconds_bucket{le=\"1.0\",rpc=\"send\"} 5
a_seconds_bucket{le=\"+Inf\",rpc=\"send\"} 6
# EOF
";

    #[test]
    fn every_metric_is_pushed_under_its_name() {
        let all = metrics(TEXT, 5, 9);
        let names: Vec<&str> = all.iter().map(|metric| metric.name.as_str()).collect();
        assert_eq!(names, ["a_calls", "a_level", "a_seconds"]);
        assert_eq!(all[0].description, "Calls.");
        let Some(Data::Sum(sum)) = &all[0].data else { panic!("{all:?}") };
        assert!(sum.is_monotonic);
        let point = &sum.data_points[0];
        assert_eq!((point.value, point.start_time_unix_nano), (Some(Value::AsDouble(7.0)), 5));
        assert_eq!(point.attributes[1], attribute("topic", "a \"b\", {c}"));
        let Some(Data::Gauge(gauge)) = &all[1].data else { panic!("{all:?}") };
        assert_eq!(gauge.data_points[0].value, Some(Value::AsDouble(-3.0)));
        let Some(Data::Histogram(histogram)) = &all[2].data else { panic!("{all:?}") };
        let point = &histogram.data_points[0];
        assert_eq!((point.count, point.sum), (6, Some(1.5)));
        assert_eq!(point.bucket_counts, [2, 3, 1]);
        assert_eq!(point.explicit_bounds, [0.5, 1.0]);
        assert_eq!(point.attributes, [attribute("rpc", "send")]);
    }

    /// A zero value and an empty label are encoded, not left out.
    #[test]
    fn the_encoding_matches_the_golden_bytes() {
        let text = "# HELP c C.\n# TYPE c counter\nc_total{k=\"\"} 0\n# TYPE g gauge\ng -3\n\
            # TYPE h histogram\nh_sum 1.5\nh_bucket{le=\"0.5\"} 2\nh_bucket{le=\"+Inf\"} 6\n";
        let encoded = metrics(text, 5, 9).into_iter().map(|one| hex::encode(one.encode_to_vec()));
        let golden = [
            "0a01631202432e3a2a0a241105000000000000001909000000000000002100000000000000003a07\
             0a016b12020a0010021801",
            "0a01672a140a121909000000000000002100000000000008c0",
            "0a01684a440a40110500000000000000190900000000000000210600000000000000290000000000\
             00f83f3210020000000000000004000000000000003a08000000000000e03f1002",
        ];
        assert_eq!(encoded.collect::<Vec<_>>(), golden);
    }
}
