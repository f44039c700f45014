//! The part of consumerProgress that says why a consumer group is not getting messages.

use proto::ConsumerGroup;
use proto::admin::{GroupStats, Obstacle, obstacle::Kind};
use proto::text::escaped;
use serde_json::{Value, json};

/// What the leaders have found.
pub(super) struct Obstacles {
    group: ConsumerGroup,
    /// Each with its broker group, by kind and topic.
    found: Vec<(String, Obstacle)>,
}

impl Obstacles {
    pub(super) fn of(group: &ConsumerGroup, parts: &[GroupStats], topic: Option<&str>) -> Self {
        let mut found = Vec::new();
        for part in parts {
            let broker = &part.broker_name;
            let obstacles = part.diagnosis.iter().flat_map(|diagnosis| &diagnosis.obstacles);
            found.extend(obstacles.map(|obstacle| (broker.clone(), obstacle.clone())));
        }

        let is_wanted = |named: &str| named.is_empty() || topic.is_none_or(|topic| topic == named);
        found.retain(|(_, obstacle)| is_wanted(&obstacle.topic));
        found.sort_by_key(|(broker, obstacle)| {
            (obstacle.kind, obstacle.topic.clone(), broker.clone())
        });
        Self { group: group.clone(), found }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    pub(super) fn json(&self) -> Value {
        let describe = |(broker, obstacle): &(String, Obstacle)| {
            let text = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
            let (reason, remedy) = explain(&self.group, obstacle);
            json!({
                "kind": obstacle.kind().as_str_name().to_lowercase(),
                "broker": broker,
                "topic": text(&obstacle.topic),
                "queue": obstacle.queue_id,
                "offset": obstacle.offset,
                "client": text(&obstacle.client),
                "reason": reason,
                "remedy": remedy,
            })
        };
        self.found.iter().map(describe).collect()
    }

    /// One entry for each kind and topic.
    pub(super) fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if !self.is_empty() {
            lines.push(format!("why {} is not getting messages:", self.group));
        }

        let is_alike = |(_, one): &(String, Obstacle), (_, other): &(String, Obstacle)| {
            one.kind == other.kind && one.topic == other.topic
        };
        for alike in self.found.chunk_by(is_alike) {
            let (broker, first) = &alike[0];
            let (reason, remedy) = explain(&self.group, first);
            let more = match alike.len() - 1 {
                0 => String::new(),
                count => format!(" (and {count} more like it)"),
            };
            lines.push(format!("  {}: {}{more}", place(broker, first), escaped(&reason)));
            lines.push(format!("    remedy: {}", escaped(&remedy)));
        }
        lines
    }
}

fn place(broker: &str, obstacle: &Obstacle) -> String {
    match (obstacle.topic.as_str(), obstacle.queue_id) {
        ("", _) => broker.to_owned(),
        (topic, None) => format!("{topic} on {broker}"),
        (topic, Some(queue)) => format!("{topic} on {broker}, queue {queue}"),
    }
}

/// Returns the reason and the remedy.
fn explain(group: &ConsumerGroup, obstacle: &Obstacle) -> (String, String) {
    let Obstacle { topic, messages, attempts, detail, .. } = obstacle;
    let client = if obstacle.client.is_empty() { "a client" } else { &obstacle.client };
    let offset = obstacle.offset();
    let seconds = obstacle.duration_ms() / 1000;

    match obstacle.kind() {
        Kind::Disabled => (
            "consumption is disabled for the consumer group".to_owned(),
            format!("mqadmin updateSubGroup -g {group} -s true"),
        ),
        Kind::MissingPermission => (
            format!("{client} is refused, because it needs {detail}"),
            "grant that permission with mqadmin updateAcl".to_owned(),
        ),
        Kind::NoMember => (
            format!("no connected member reads the topic, where {messages} message(s) wait"),
            "start a consumer; if one runs, check its address, keys, group name and subscription"
                .to_owned(),
        ),
        Kind::TopicNotReadable => (
            "the topic's permission forbids reads".to_owned(),
            format!("mqadmin updateTopicPerm -t {topic} -p 6"),
        ),
        Kind::Quota => (
            format!("{client} is slowed down by the quota of {detail}"),
            "raise or lift it with mqadmin updateQuota".to_owned(),
        ),
        Kind::UnreadableObject => (
            format!("offset {offset} cannot be read from tiered storage: {detail}"),
            "repair the store; mqadmin tierStatus lists the objects that are damaged".to_owned(),
        ),
        Kind::Handover if !detail.is_empty() => (
            format!("a hand-over holds new messages, because {detail} has not responded"),
            format!("bring it back, or give up the order: mqadmin releaseHandover -t {topic} -g {group}"),
        ),
        Kind::Handover => (
            format!(
                "a hand-over holds new messages until {messages} earlier one(s) are consumed; the last progress was {seconds} s ago"
            ),
            format!(
                "consume and commit the queues that handoverStatus lists, or give up the order: mqadmin releaseHandover -t {topic} -g {group}"
            ),
        ),
        Kind::Rollout if obstacle.duration_ms.is_some() => (
            format!("the order has been waiting for {seconds} s for a member with another filter"),
            format!(
                "finish the deploy, or skip the messages that only it wants: mqadmin releaseRollout -t {topic} -g {group}"
            ),
        ),
        Kind::Rollout => (
            format!("{messages} message(s) are set aside, because the members' filters differ"),
            "give all members the same filter".to_owned(),
        ),
        Kind::LockLapsed => (
            format!("{client} has not renewed its lock, and consumes nothing without it"),
            "check whether the process is paused or cut off, and restart it".to_owned(),
        ),
        Kind::LockHolderGone => (
            format!("{client} has the lock, but is no longer connected"),
            "wait: the lock lapses within a minute".to_owned(),
        ),
        Kind::InFlightLimit => (
            "the in-flight limit is reached, so nothing new is delivered".to_owned(),
            format!("fix the consumer that does not acknowledge; see mqadmin popInflight -g {group}"),
        ),
        Kind::StuckMessage if *attempts > 0 => (
            format!("offset {offset} went to {client} {seconds} s ago, on attempt {attempts}, and is not acknowledged"),
            "fix the handler; after its last attempt the message becomes a dead letter".to_owned(),
        ),
        Kind::StuckMessage => (
            format!("{client} pulled offset {offset} over {seconds} s ago, and has not committed it"),
            "fix or restart the consumer, whose handler may hang; one that never commits needs nothing".to_owned(),
        ),
        Kind::SentBack => (
            format!("{client} has an offset that may be from another history: {detail}"),
            "none, if the consumer goes on by itself; otherwise restart it without its stored offsets"
                .to_owned(),
        ),
        Kind::Unspecified => (
            "an obstacle that this mqadmin does not know".to_owned(),
            "use the mqadmin of the brokers' release".to_owned(),
        ),
    }
}
