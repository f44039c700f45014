//! `updateTopic --localTime`: how long a topic's messages stay on the replicas.

use proto::{Topic, admin::TopicOptions, clock::millis, units::parse_duration};

use super::{
    queue_counts,
    retention::{FOREVER, in_words},
};
use crate::{admin::session::Session, failure::Failure};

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
    let mut options = TopicOptions::default();
    options.local_time_ms = Some(ms);
    options
}

pub(super) fn describe(ms: u64) -> String {
    match ms {
        0 => "with tier.url, messages stay local for the brokers' tier.local_time".to_owned(),
        FOREVER => "messages stay on the replicas".to_owned(),
        ms => format!("with tier.url, messages stay local for {}", in_words(ms)),
    }
}

/// Fails unless these brokers, or all without any, have stored the time. A node of an earlier
/// release drops it from the request.
pub(super) async fn check(
    session: &Session,
    topic: &Topic,
    brokers: &[String],
    ms: u64,
) -> Result<(), Failure> {
    let mut hosts = queue_counts::list(session, topic.as_str()).await?;
    hosts.retain(|it| brokers.is_empty() || brokers.contains(&it.broker_name));
    let mut stored =
        hosts.iter().map(|it| it.options.as_ref().map_or(0, TopicOptions::local_time_ms));
    if hosts.is_empty() && ms > 0 || stored.any(|it| it != ms) {
        return Err(Failure::Rejected(format!(
            "the topic was updated, but not its local time: {} runs an earlier release",
            session.address
        )));
    }
    Ok(())
}
