//! The part of consumerProgress that shows the messages which wait for the end of a rollout.

use proto::admin::{ListStatsRequest, RolloutFilter, RolloutStatus};
use proto::{ConsumerGroup, Topic};
use serde_json::{Value, json};

use crate::admin::session::{Session, if_served};
use crate::failure::Failure;

/// A rollout on one broker group.
pub(super) struct Rollout {
    broker: String,
    status: RolloutStatus,
}

/// Earlier releases have no rollouts.
pub(super) async fn list(
    session: &Session,
    group: &ConsumerGroup,
    topic: Option<&Topic>,
) -> Result<Vec<Rollout>, Failure> {
    let mut request = ListStatsRequest::default();
    request.group = group.to_string();
    request.with_groups = true;
    let call = session.call(request, |mut c, r| async move { if_served(c.list_stats(r).await) });
    let stats = call.await?.unwrap_or_default();
    Failure::of(stats.error)?;

    let mut rollouts = Vec::new();
    for part in stats.groups {
        for status in part.rollouts {
            if topic.is_none_or(|topic| topic.as_str() == status.topic) {
                rollouts.push(Rollout { broker: part.broker_name.clone(), status });
            }
        }
    }
    Ok(rollouts)
}

impl Rollout {
    pub(super) fn json(&self) -> Value {
        let filter = |filter: &RolloutFilter| {
            let RolloutFilter { expression, retired_in_ms, .. } = filter;
            json!({ "expression": expression, "retired_in_ms": retired_in_ms })
        };
        json!({
            "topic": self.status.topic,
            "broker": self.broker,
            "waiting": self.status.waiting,
            "ordered": self.status.ordered,
            "filters": self.status.filters.iter().map(filter).collect::<Value>(),
        })
    }

    pub(super) fn lines(&self) -> Vec<String> {
        let RolloutStatus { topic, waiting, ordered, filters, .. } = &self.status;
        let broker = &self.broker;
        let bound = if *ordered { "up to " } else { "" };
        let mut lines = vec![format!(
            "rollout in {topic} on {broker}: {bound}{waiting} message(s) wait until all members have \
             the same filter"
        )];

        for RolloutFilter { expression, retired_in_ms, .. } in filters {
            let seconds = retired_in_ms.map(|ms| ms.div_ceil(1000));
            let note =
                seconds.map(|seconds| format!(" has no member, and is retired in {seconds} s"));
            lines.push(format!("  filter \"{expression}\"{}", note.unwrap_or_default()));
        }
        lines
    }
}
