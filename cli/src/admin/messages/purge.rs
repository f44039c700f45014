//! purgeMessages, discardDeadLetters.

use anyhow::Result;
use clap::Args;
use proto::{
    ConsumerGroup, Topic,
    admin::{
        PurgeMessages,
        error::Cause,
        message_count::Kind::{Stored, UnreadBySlowest},
        operation::Kind,
    },
};
use raftmq_admin::Summary;
use serde::Serialize;

use super::scan::dead_letter_topic;
use crate::{
    admin::{
        operation::{self, OperationFlags, UNASKED_TIME_LIMIT},
        session::Session,
        ui::time::{TimeArg, format_time_with_zone},
    },
    output::Report,
};

#[derive(Debug, Args)]
pub(crate) struct Purge {
    #[arg(short = 't', long = "topic")]
    topic: Topic,
    /// Deletes the messages stored before this time, such as now, -1h, 2026-01-02 or a time that
    /// mqadmin printed.
    #[arg(short = 'e', long = "endTimestamp", visible_alias = "before")]
    end: TimeArg,
    #[command(flatten)]
    flags: OperationFlags,
}

#[derive(Debug, Args)]
pub(crate) struct Discard {
    #[arg(short = 'g', long = "groupName")]
    group: ConsumerGroup,
    /// Only those that became dead letters before this time.
    #[arg(short = 'e', long = "endTimestamp", visible_alias = "before", default_value = "now")]
    end: TimeArg,
    #[command(flatten)]
    flags: OperationFlags,
}

/// A consumer group without a dead letter topic has only the topic and the counts.
#[derive(Default, Serialize)]
struct Purged<'a> {
    topic: &'a str,
    messages: u64,
    unread: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    before_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    dry_run: Option<bool>,
}

impl Purge {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let (summary, report) = purge(session, &self.topic, self.end, &self.flags).await?;
        if summary.is_plan() {
            return Ok(report);
        }
        Ok(report.note(operation::staying_note(&summary)))
    }
}

impl Discard {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let topic = dead_letter_topic(&self.group);

        // The topic is created with the first dead letter.
        let nothing = Kind::PurgeMessages(PurgeMessages { topic: topic.to_string(), before_ms: 0 });
        let probe = if self.flags.dry_run {
            Box::pin(Summary::dry_run(session, nothing, UNASKED_TIME_LIMIT)).await
        } else {
            Box::pin(Summary::plan(session, nothing, UNASKED_TIME_LIMIT)).await
        };
        if probe.is_err_and(|error| error.cause() == Cause::TopicNotFound) {
            let purged = Purged { topic: topic.as_str(), ..Default::default() };
            return Ok(Report::new(purged).line(format!("{} has no dead letters", self.group)));
        }

        Ok(purge(session, &topic, self.end, &self.flags).await?.1)
    }
}

async fn purge(
    session: &Session,
    topic: &Topic,
    end: TimeArg,
    flags: &OperationFlags,
) -> Result<(Summary, Report)> {
    let before_ms = end.timestamp().0;
    let counts = |summary: &Summary| [Stored, UnreadBySlowest].map(|kind| summary.count(kind, ""));
    let in_words = |summary: &Summary| {
        let [messages, unread] = counts(summary);
        let at_least = if summary.is_plan() && summary.is_incomplete() { "at least " } else { "" };
        let unread = if unread > 0 { format!(" ({unread} unread)") } else { String::new() };
        let before = format_time_with_zone(before_ms);
        format!("{at_least}{messages} messages{unread} of {topic} that were stored before {before}")
    };

    let operation = Kind::PurgeMessages(PurgeMessages { topic: topic.to_string(), before_ms });
    let ask = |plan: &Summary| {
        let has_messages = !plan.effects().is_empty() || plan.is_incomplete();
        has_messages.then(|| format!("permanently delete {}", in_words(plan)))
    };
    let summary = flags.run(session, operation, ask).await?;

    let [messages, unread] = counts(&summary);
    let dry_run = Some(flags.dry_run);
    let purged =
        Purged { topic: topic.as_str(), messages, unread, before_ms: Some(before_ms), dry_run };
    let verb = if summary.is_plan() { "dry run: would delete" } else { "deleted" };
    let report = Report::new(purged).line(format!("{verb} {}", in_words(&summary)));
    let report = operation::report(&summary, report);
    Ok((summary, report))
}
