//! releaseRollout, and the part of consumerProgress that shows the messages which wait for the end of
//! a rollout.

use anyhow::Result;
use clap::Args;
use proto::admin::{GroupStats, ReleaseRolloutRequest, RolloutFilter, RolloutStatus};
use proto::{ConsumerGroup, Topic};
use serde_json::{Value, json};

use super::handovers::with_error;
use crate::admin::session::Session;
use crate::admin::ui::confirmation::Confirmation;
use crate::output::Report;

#[derive(Debug, Args)]
pub(crate) struct Release {
    #[arg(short = 't', long = "topic")]
    topic: Topic,
    #[arg(short = 'g', long = "groupName")]
    group: ConsumerGroup,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl Release {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let Self { topic, group, confirmation } = self;
        confirmation.get(&format!(
            "let each member of {group} skip the messages of {topic} that only others want"
        ))?;

        let request = ReleaseRolloutRequest { topic: topic.to_string(), group: group.to_string() };
        let response =
            session.call(request, |mut c, r| async move { c.release_rollout(r).await }).await?;

        let brokers = response.broker_names;
        let line = if brokers.is_empty() {
            format!("nothing was released: {group} has no ordered rollout in {topic}")
        } else {
            format!("{group} no longer waits in {topic} on {}", brokers.join(", "))
        };
        with_error(Report::new(json!({ "released": brokers })).line(line), response.error)
    }
}

/// A rollout on one broker group.
pub(super) struct Rollout {
    broker: String,
    status: RolloutStatus,
}

pub(super) fn list(parts: &[GroupStats], topic: Option<&Topic>) -> Vec<Rollout> {
    let mut rollouts = Vec::new();
    for part in parts {
        for status in &part.rollouts {
            if topic.is_none_or(|topic| topic.as_str() == status.topic) {
                rollouts.push(Rollout { broker: part.broker_name.clone(), status: status.clone() });
            }
        }
    }
    rollouts
}

impl Rollout {
    pub(super) fn json(&self) -> Value {
        let filter = |filter: &RolloutFilter| {
            json!({
                "expression": filter.expression,
                "retired_in_ms": filter.retired_in_ms,
                "blocking": filter.blocking,
                "released": filter.released,
            })
        };
        json!({
            "topic": self.status.topic,
            "broker": self.broker,
            "waiting": self.status.waiting,
            "ordered": self.status.ordered,
            "blocked_ms": self.status.blocked_ms,
            "filters": self.status.filters.iter().map(filter).collect::<Value>(),
        })
    }

    pub(super) fn lines(&self) -> Vec<String> {
        let Self { broker, status } = self;
        let RolloutStatus { topic, waiting, ordered, filters, .. } = status;
        let bound = if *ordered && *waiting > 0 { "up to " } else { "" };
        let mut lines = vec![format!(
            "rollout in {topic} on {broker}: {bound}{waiting} message(s) wait until all members have \
             the same filter"
        )];
        lines.extend(filters.iter().map(describe));
        lines
    }
}

fn describe(filter: &RolloutFilter) -> String {
    let note = match filter.retired_in_ms {
        Some(ms) => format!(" has no member, and is retired in {} s", ms.div_ceil(1000)),
        None if filter.released => " is released, so other members skip its messages".to_owned(),
        None => String::new(),
    };
    let awaited = if filter.blocking { "; the order waits for it" } else { "" };
    format!("  filter \"{}\"{note}{awaited}", filter.expression)
}
