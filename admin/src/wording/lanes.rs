//! The rules and the states of lanes.

use std::collections::BTreeMap;

use proto::admin::{GroupStats, LaneSpec, LaneStatus, LaneTopic, lane_topic::State};
use proto::spec::format_duration;

use super::{Text, text};

/// One lane, on all broker groups.
#[derive(Debug, Clone)]
pub struct LaneReport {
    pub rule: Text,
    pub states: Vec<Text>,
}

pub fn lane(name: &str, spec: &LaneSpec) -> Text {
    let base = &spec.base;
    let fallback = &format_duration(spec.fallback_ms());
    match &spec.filter {
        Some(filter) => text(
            "lane {0} of {1} takes the messages that match {2}, until it has had no member for {3}",
            &[&name, base, filter, fallback],
        ),
        None => text(
            "lane {0} of {1} takes {2}% of the keys, until it has had no member for {3}",
            &[&name, base, &spec.percent(), fallback],
        ),
    }
}

/// The lanes of one consumer group, by name.
pub fn lanes(parts: &[GroupStats]) -> Vec<LaneReport> {
    let mut reports = BTreeMap::new();
    for part in parts {
        for status in &part.lanes {
            let report = reports
                .entry(&status.lane)
                .or_insert_with(|| LaneReport { rule: rule(status), states: Vec::new() });
            let broker = &part.broker_name;

            report.states.extend(status.topics.iter().map(|topic| state(broker, topic)));
            if status.retries > 0 {
                report.states.push(text("{0} retries wait on {1}", &[&status.retries, broker]));
            }
        }
    }

    for report in reports.values_mut().filter(|report| report.states.is_empty()) {
        report.states.push(text("closed: the base gets all messages", &[]));
    }
    reports.into_values().collect()
}

fn rule(status: &LaneStatus) -> Text {
    let spec = status.spec.clone().unwrap_or_default();
    if status.deleted {
        text("lane {0} of {1} was deleted", &[&status.lane, &spec.base])
    } else {
        lane(&status.lane, &spec)
    }
}

fn state(broker: &str, known: &LaneTopic) -> Text {
    let topic = &known.topic;
    match (known.state(), known.closes_in_ms) {
        (State::Open, None) => text("open in {0} on {1}", &[topic, &broker]),
        (State::Open, Some(ms)) => text(
            "open in {0} on {1}, but without a member; it closes in {2} s",
            &[topic, &broker, &ms.div_ceil(1000)],
        ),
        (State::Closing, _) => {
            text("closing in {0} on {1}: its unfinished messages go to the base", &[topic, &broker])
        }
        (State::Refused | State::Unspecified, _) => {
            text("closed in {0} on {1}: {2}", &[topic, &broker, &known.refusal])
        }
    }
}
