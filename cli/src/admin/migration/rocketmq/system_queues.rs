//! The queues in which a RocketMQ broker keeps messages that are still to be delivered.

use anyhow::{Context, Result};
use proto::clock::wall_now;

use super::{
    broker::OldBroker,
    pop::{RETRY_PREFIX, REVIVE_PREFIX, retried_topic},
};

const HALF_TOPIC: &str = "RMQ_SYS_TRANS_HALF_TOPIC";
const HALF_GROUP: &str = "CID_RMQ_SYS_TRANS";
const REVIVE_GROUP: &str = "CID_RMQ_SYS_REVIVE_GROUP";
const SCHEDULE_TOPIC: &str = "SCHEDULE_TOPIC_XXXX";
const TIMER_TOPIC: &str = "rmq_sys_wheel_timer";
/// A timer counts as pending for this long after it is due, which covers the skew of clocks.
const TIMER_MARGIN_MS: u64 = 30_000;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Half,
    Delayed,
    Timer,
    Retry,
    Popped,
    PopRetry,
}

impl Kind {
    pub(super) fn plural(self) -> &'static str {
        match self {
            Self::Half => "half messages",
            Self::Delayed => "delayed messages or retries",
            Self::Timer => "timer messages",
            Self::Retry | Self::PopRetry => "retries",
            Self::Popped => "unacknowledged messages",
        }
    }
}

/// The messages of a system queue that are pending: from an offset, and due from a time on.
pub(super) struct SystemQueue<'a> {
    pub(super) kind: Kind,
    pub(super) topic: &'a str,
    pub(super) id: u32,
    pub(super) from: u64,
    pub(super) due_from: u64,
    /// The consumer group of a retry queue.
    pub(super) group: Option<&'a str>,
}

pub(super) async fn system_queues<'a>(broker: &'a OldBroker<'_>) -> Result<Vec<SystemQueue<'a>>> {
    let queue = |kind, topic: &'a str, id, from| SystemQueue {
        kind,
        topic,
        id,
        from,
        due_from: 0,
        group: None,
    };
    let runtime = broker.runtime().await?;
    let number = |key: &str| {
        let first = runtime.get(key).and_then(|value| value.split(',').next());
        first.and_then(|number| number.parse::<u64>().ok()).unwrap_or(0)
    };
    let checked = broker.committed(HALF_GROUP, HALF_TOPIC, 0).unwrap_or(0);
    let mut queues = vec![queue(Kind::Half, HALF_TOPIC, 0, checked)];
    let levels = broker.settings.get("messageDelayLevel");
    let levels = levels.with_context(|| format!("{} reports no messageDelayLevel", broker.name))?;
    for (id, _) in (0..).zip(levels.split_whitespace()) {
        // A level has no entry before its first delivery.
        let from = number(&format!("scheduleMessageOffset_{}", id + 1));
        queues.push(queue(Kind::Delayed, SCHEDULE_TOPIC, id, from));
    }
    if number("timerCongestNum") > 0
        || number("timerOffsetBehind") > 0
        || broker.is_enabled("timerRocksDBEnable")
    {
        let behind_ms = number("timerReadBehind").saturating_mul(1000);
        let due_from = wall_now().0.saturating_sub(behind_ms).saturating_sub(TIMER_MARGIN_MS);
        queues.push(SystemQueue { due_from, ..queue(Kind::Timer, TIMER_TOPIC, 0, 0) });
    }
    for (topic, config) in broker.topics() {
        let topic = topic.as_str();
        if topic.starts_with(REVIVE_PREFIX) {
            for id in 0..config.queues() {
                // This offset is that of the last checkpoint that was handled.
                let from = broker.committed(REVIVE_GROUP, topic, id).map_or(0, |last| last + 1);
                queues.push(queue(Kind::Popped, topic, id, from));
            }
        }
        for (kind, group) in retrying_groups(broker, topic) {
            for id in 0..config.queues() {
                let from = broker.committed(group, topic, id).unwrap_or(0);
                queues.push(SystemQueue { group: Some(group), ..queue(kind, topic, id, from) });
            }
        }
    }
    Ok(queues)
}

/// `%RETRY%a_b` has the retries of the group `a_b`, or those of the group `a` that pops the topic `b`.
fn retrying_groups<'a>(broker: &'a OldBroker<'_>, topic: &'a str) -> Vec<(Kind, &'a str)> {
    let Some(name) = topic.strip_prefix(RETRY_PREFIX) else { return Vec::new() };
    let readers = broker.readers(topic);
    let popping = readers.iter().filter(|group| retried_topic(topic, group).is_some());
    let mut groups: Vec<_> = popping.map(|group| (Kind::PopRetry, *group)).collect();
    if groups.is_empty() || readers.contains(&name) {
        groups.push((Kind::Retry, name));
    }
    groups
}
