//! `updateTopic --localTime`: how long a topic's messages stay on the replicas.

use proto::{admin::TopicOptions, clock::millis, units::parse_duration};

use super::retention::{FOREVER, in_words};

pub(super) fn parse(text: &str) -> Result<u64, String> {
    match text {
        "forever" => Ok(FOREVER),
        "0" => Ok(0),
        text => Some(millis(parse_duration(text)?))
            .filter(|ms| *ms >= 1000)
            .ok_or_else(|| "expected at least 1s, `forever` or 0".to_owned()),
    }
}

pub(super) fn options(ms: u64) -> TopicOptions {
    TopicOptions { local_time_ms: Some(ms), ..Default::default() }
}

pub(super) fn describe(ms: u64) -> String {
    match ms {
        0 => "with tier.url, messages stay local for the brokers' tier.local_time".to_owned(),
        FOREVER => "messages stay on the replicas".to_owned(),
        ms => format!("with tier.url, messages stay local for {}", in_words(ms)),
    }
}
