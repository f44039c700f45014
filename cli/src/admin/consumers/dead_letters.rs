//! dlqRedrive.

use std::{collections::BTreeSet, num::NonZeroU32};

use anyhow::Result;
use clap::Args;
use proto::{
    ConsumerGroup, Topic,
    admin::{RedriveDeadLetters, message_count::Kind::Resent, operation::Kind},
};
use raftmq_admin::Summary;
use serde::Serialize;

use crate::{
    admin::{
        messages::{query::TimeRange, selection::Filters},
        operation::{self, OperationFlags},
        session::Session,
    },
    output::Report,
};

#[derive(Debug, Args)]
pub(crate) struct Redrive {
    /// Consumer group whose dead letters are redriven. No other receives them.
    #[arg(short = 'g', long = "groupName")]
    group: ConsumerGroup,
    /// Only those that were sent to this topic.
    #[arg(short = 't', long = "topic")]
    topic: Option<Topic>,
    #[command(flatten)]
    times: TimeRange,
    #[command(flatten)]
    filters: Filters,
    /// Maximum number of messages per broker group [default: all].
    #[arg(short = 'm', long = "maxCount", default_value_t = 0, hide_default_value = true)]
    max: u64,
    /// At most this many messages a second [default: no limit].
    #[arg(long)]
    rate: Option<NonZeroU32>,
    /// Delivers them to every consumer group of their topics, also to those that have consumed them.
    #[arg(long = "allGroups", conflicts_with = "_group_only")]
    all_groups: bool,
    /// Delivers them to this consumer group alone, which is the default.
    #[arg(long = "groupOnly")]
    _group_only: bool,
    #[command(flatten)]
    flags: OperationFlags,
}

#[derive(Serialize)]
struct Redriven<'a> {
    group: &'a str,
    count: u64,
    other_groups: &'a BTreeSet<String>,
    stranded: u64,
    dry_run: bool,
}

impl Redrive {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let group = self.group.as_str();
        let selection = self.times.selection(&self.filters);
        self.filters.check(&selection)?;

        let redrive = Kind::RedriveDeadLetters(RedriveDeadLetters {
            group: group.to_owned(),
            max: self.max,
            all_groups: self.all_groups,
            topic: self.topic.as_ref().map(Topic::to_string).unwrap_or_default(),
            selection: Some(selection),
            rate: self.rate.map_or(0, NonZeroU32::get),
        });
        let summary = if self.all_groups {
            let ask = |plan: &Summary| {
                let count = plan.count(Resent, group);
                Some(format!("redrive {count} dead letters of {group} to every consumer group"))
            };
            self.flags.run(session, redrive, ask).await?
        } else {
            self.flags.run_unasked(session, redrive).await?
        };

        let count = summary.count(Resent, group);
        let stranded = summary.staying().iter().map(|item| item.count).sum();
        let mut others = BTreeSet::from_iter(summary.effects().into_iter().map(|item| item.group));
        others.remove(group);
        let dry_run = summary.is_plan();
        let mut report =
            Report::new(Redriven { group, count, other_groups: &others, stranded, dry_run });

        if dry_run {
            let line = format!("dry run: would redrive {count} dead letters of {group}");
            return Ok(operation::report(&summary, report.line(line)));
        }
        report = report.line(format!("{count} dead letters of {group} redriven to their queues"));
        if !others.is_empty() {
            let others = Vec::from_iter(others).join(", ");
            report = report.line(format!("these groups receive them too: {others}"));
        }
        Ok(operation::report_resent(&summary, report))
    }
}
