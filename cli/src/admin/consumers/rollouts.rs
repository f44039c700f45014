//! releaseRollout, and the part of consumerProgress that shows the messages which wait for the end of
//! a rollout.

use anyhow::Result;
use clap::Args;
use proto::admin::{ListStatsRequest, ReleaseRolloutRequest, RolloutFilter, RolloutStatus};
use proto::{ConsumerGroup, Topic};
use serde_json::{Value, json};

use super::handovers::with_error;
use crate::admin::session::{Session, if_served};
use crate::admin::ui::confirmation::Confirmation;
use crate::failure::Failure;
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

        let mut request = ReleaseRolloutRequest::default();
        request.topic = topic.to_string();
        request.group = group.to_string();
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
    group: ConsumerGroup,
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
                rollouts.push(Rollout {
                    group: group.clone(),
                    broker: part.broker_name.clone(),
                    status,
                });
            }
        }
    }
    Ok(rollouts)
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
        let Self { group, broker, status } = self;
        let RolloutStatus { topic, waiting, ordered, filters, .. } = status;
        let bound = if *ordered && *waiting > 0 { "up to " } else { "" };
        let mut lines = vec![format!(
            "rollout in {topic} on {broker}: {bound}{waiting} message(s) wait until all members have \
             the same filter"
        )];
        lines.extend(filters.iter().map(describe));

        if let Some(blocked_ms) = status.blocked_ms {
            let blocking = filters.iter().filter(|filter| filter.blocking);
            let names = Vec::from_iter(blocking.map(|filter| format!("\"{}\"", filter.expression)));
            lines.push(format!(
                "  the order has been waiting for {} s for a member with filter {}",
                blocked_ms / 1000,
                names.join(" or ")
            ));
            lines.push(format!(
                "  to skip the messages that only it wants: mqadmin releaseRollout -t {topic} -g {group}"
            ));
        }
        lines
    }
}

fn describe(filter: &RolloutFilter) -> String {
    let note = match filter.retired_in_ms {
        Some(ms) => format!(" has no member, and is retired in {} s", ms.div_ceil(1000)),
        None if filter.released => " is released, so other members skip its messages".to_owned(),
        None => String::new(),
    };
    format!("  filter \"{}\"{note}", filter.expression)
}
