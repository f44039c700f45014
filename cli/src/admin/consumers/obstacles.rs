//! The part of consumerProgress that says what holds up the messages of a consumer group.

use proto::ConsumerGroup;
use proto::admin::GroupStats;
use proto::text::escaped;
use raftmq_admin::wording::{self, Finding};
use serde::Serialize;

/// What the leaders have found.
pub(super) struct Obstacles {
    group: ConsumerGroup,
    found: Vec<Finding>,
}

#[derive(Serialize)]
pub(super) struct Obstacle<'a> {
    kind: String,
    broker: &'a str,
    topic: Option<&'a String>,
    queue: Option<u32>,
    offset: Option<u64>,
    client: Option<&'a String>,
    reason: String,
    remedy: String,
}

impl Obstacles {
    pub(super) fn of(group: &ConsumerGroup, parts: &[GroupStats], topic: Option<&str>) -> Self {
        let is_wanted = |named: &str| named.is_empty() || topic.is_none_or(|topic| topic == named);

        let mut found = wording::findings(parts);
        found.retain(|finding| is_wanted(&finding.obstacle.topic));
        Self { group: group.clone(), found }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    pub(super) fn json(&self) -> Vec<Obstacle<'_>> {
        let all =
            self.found.iter().map(|Finding { broker_name, obstacle, reason, remedy }| Obstacle {
                kind: obstacle.kind().as_str_name().to_lowercase(),
                broker: broker_name,
                topic: Some(&obstacle.topic).filter(|topic| !topic.is_empty()),
                queue: obstacle.queue_id,
                offset: obstacle.offset,
                client: Some(&obstacle.client).filter(|client| !client.is_empty()),
                reason: reason.to_string(),
                remedy: remedy.to_string(),
            });
        all.collect()
    }

    /// One entry for each kind and topic.
    pub(super) fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if !self.is_empty() {
            lines.push(format!("what holds up the messages of {}:", self.group));
        }

        for alike in self.found.chunk_by(Finding::is_like) {
            let first = &alike[0];
            let more = match alike.len() - 1 {
                0 => String::new(),
                count => format!(" (and {count} more like it)"),
            };
            lines.push(format!("  {}: {}{more}", place(first), escaped(&first.reason.to_string())));
            lines.push(format!("    remedy: {}", escaped(&first.remedy.to_string())));
        }
        lines
    }
}

fn place(Finding { broker_name, obstacle, .. }: &Finding) -> String {
    match (obstacle.topic.as_str(), obstacle.queue_id) {
        ("", _) => broker_name.clone(),
        (topic, None) => format!("{topic} on {broker_name}"),
        (topic, Some(queue)) => format!("{topic} on {broker_name}, queue {queue}"),
    }
}
