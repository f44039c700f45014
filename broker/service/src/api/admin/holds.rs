//! The consumer groups that hold messages past their retention time.

use std::collections::BTreeMap;

use proto::admin::{GroupStats, RetentionHold};
use proto::{ConsumerGroup, Topic};

use crate::machine::dead_letter_topic;
use crate::operations::Broker;
use crate::operations::retention::Hold;

pub(super) fn of_topic(broker: &Broker, topic: &Topic) -> Vec<RetentionHold> {
    broker.retention.holds_of(topic).iter().map(to_wire).collect()
}

/// Looks only at the topics of these statistics, and at the consumer group's dead letters.
pub(super) fn of_group(
    broker: &Broker,
    group: &ConsumerGroup,
    stats: &GroupStats,
) -> Vec<RetentionHold> {
    let letters = dead_letter_topic(group);
    let lagging = stats.topics.iter().filter_map(|lag| lag.topic.parse::<Topic>().ok());
    let topics = lagging.filter(|topic| *topic != letters).chain([letters.clone()]);

    let holds = topics.flat_map(|topic| broker.retention.holds_of(&topic));
    holds.filter(|hold| hold.group == *group).map(|hold| to_wire(&hold)).collect()
}

/// The holds in one topic, or in all.
pub(super) fn by_group(
    broker: &Broker,
    topic: Option<&Topic>,
) -> BTreeMap<ConsumerGroup, Vec<RetentionHold>> {
    let holds = match topic {
        Some(topic) => broker.retention.holds_of(topic),
        None => broker.retention.holds(),
    };

    let mut by_group = BTreeMap::<_, Vec<_>>::new();
    for hold in holds {
        by_group.entry(hold.group.clone()).or_default().push(to_wire(&hold));
    }
    by_group
}

fn to_wire(hold: &Hold) -> RetentionHold {
    RetentionHold {
        topic: hold.topic.to_string(),
        group: hold.group.to_string(),
        is_dead_letters: hold.is_dead_letters,
        messages: hold.messages,
        bytes: hold.bytes,
        oldest_ms: hold.oldest.0,
        last_active_ms: hold.last_active.map(|time| time.0),
        has_members: hold.has_members,
    }
}
