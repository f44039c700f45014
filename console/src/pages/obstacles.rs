//! The obstacles that only a leader can see: refused requests, locks and unreadable objects.

use minijinja::{Value, context};
use proto::admin::{GroupStats, Obstacle};

/// The first obstacle of each kind and topic, with the number of the others.
pub(super) fn summarize(parts: &[GroupStats]) -> Value {
    let mut found: Vec<(&str, &Obstacle)> = Vec::new();
    for part in parts {
        let obstacles = part.diagnosis.iter().flat_map(|diagnosis| &diagnosis.obstacles);
        found.extend(obstacles.map(|obstacle| (part.broker_name.as_str(), obstacle)));
    }
    found.sort_by_key(|(broker, obstacle)| (obstacle.kind, &obstacle.topic, *broker));

    let alike =
        found.chunk_by(|(_, one), (_, other)| one.kind == other.kind && one.topic == other.topic);
    alike.map(row).collect()
}

fn row(alike: &[(&str, &Obstacle)]) -> Value {
    let (broker, obstacle) = alike[0];
    context! {
        kind => obstacle.kind().as_str_name(),
        broker,
        topic => &obstacle.topic,
        queue => obstacle.queue_id,
        offset => obstacle.offset,
        client => &obstacle.client,
        duration => obstacle.duration_ms,
        detail => &obstacle.detail,
        more => alike.len() - 1,
    }
}
