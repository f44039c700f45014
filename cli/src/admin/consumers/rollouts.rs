//! releaseRollout, and the part of consumerProgress that shows the messages which wait for the end of
//! a rollout.

use anyhow::Result;
use clap::Args;
use proto::admin::{GroupStats, GroupTopic, RolloutFilter, operation::Kind};
use proto::{ConsumerGroup, Topic};
use serde::Serialize;

use super::handovers::Released;
use crate::admin::operation::{self, OperationFlags};
use crate::admin::session::Session;
use crate::output::Report;

#[derive(Debug, Args)]
pub(crate) struct Release {
    #[arg(short = 't', long = "topic")]
    topic: Topic,
    #[arg(short = 'g', long = "groupName")]
    group: ConsumerGroup,
    #[command(flatten)]
    flags: OperationFlags,
}

impl Release {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let Self { topic, group, flags } = self;
        let names = GroupTopic { group: group.to_string(), topic: topic.to_string() };
        let question = format!(
            "let each member of {group} skip the messages of {topic} that only others want"
        );
        let summary = flags.run(session, Kind::ReleaseRollout(names), |_| Some(question)).await?;

        let brokers = summary.brokers();
        let line = if brokers.is_empty() {
            format!("nothing was released: {group} has no ordered rollout in {topic}")
        } else if summary.is_plan() {
            format!("dry run: {group} would no longer wait in {topic} on {}", brokers.join(", "))
        } else {
            format!("{group} no longer waits in {topic} on {}", brokers.join(", "))
        };
        Ok(operation::report(&summary, Report::new(Released { released: &brokers }).line(line)))
    }
}

/// A rollout on one broker group.
#[derive(Serialize)]
pub(super) struct Rollout<'a> {
    topic: &'a str,
    broker: &'a str,
    waiting: u64,
    ordered: bool,
    blocked_ms: Option<u64>,
    filters: Vec<Filter<'a>>,
}

#[derive(Serialize)]
struct Filter<'a> {
    expression: &'a str,
    retired_in_ms: Option<u64>,
    blocking: bool,
    released: bool,
}

pub(super) fn list<'a>(parts: &'a [GroupStats], topic: Option<&Topic>) -> Vec<Rollout<'a>> {
    let filter = |filter: &'a RolloutFilter| Filter {
        expression: &filter.expression,
        retired_in_ms: filter.retired_in_ms,
        blocking: filter.blocking,
        released: filter.released,
    };

    let mut rollouts = Vec::new();
    for part in parts {
        rollouts.extend(part.rollouts.iter().map(|status| Rollout {
            topic: &status.topic,
            broker: &part.broker_name,
            waiting: status.waiting,
            ordered: status.ordered,
            blocked_ms: status.blocked_ms,
            filters: status.filters.iter().map(filter).collect(),
        }));
    }
    rollouts.retain(|rollout| topic.is_none_or(|topic| topic.as_str() == rollout.topic));
    rollouts
}

impl Rollout<'_> {
    pub(super) fn lines(&self) -> Vec<String> {
        let Self { topic, broker, waiting, ordered, filters, .. } = self;
        let bound = if *ordered && *waiting > 0 { "up to " } else { "" };
        let mut lines = vec![format!(
            "rollout in {topic} on {broker}: {bound}{waiting} message(s) wait until all members have \
             the same filter"
        )];
        lines.extend(filters.iter().map(describe));
        lines
    }
}

fn describe(filter: &Filter<'_>) -> String {
    let note = match filter.retired_in_ms {
        Some(ms) => format!(" has no member, and is retired in {} s", ms.div_ceil(1000)),
        None if filter.released => " is released, so other members skip its messages".to_owned(),
        None => String::new(),
    };
    let awaited = if filter.blocking { "; the order waits for it" } else { "" };
    format!("  filter \"{}\"{note}{awaited}", filter.expression)
}
