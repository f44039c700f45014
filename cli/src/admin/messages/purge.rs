//! purgeMessages, discardDeadLetters.

use anyhow::{Context, Result};
use clap::Args;
use proto::{
    ConsumerGroup, Topic,
    admin::{PurgeMessagesRequest, PurgeMessagesResponse, error::Cause},
};
use serde_json::json;

use super::scan::dead_letter_topic;
use crate::{
    admin::{
        metadata::deletion::Deletion,
        session::Session,
        ui::{
            confirmation::Confirmation,
            progress,
            time::{TimeArg, format_time_with_zone},
        },
    },
    failure::{CausedFailure, Failure},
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
    options: Options,
}

#[derive(Debug, Args)]
pub(crate) struct Discard {
    #[arg(short = 'g', long = "groupName")]
    group: ConsumerGroup,
    /// Only those that became dead letters before this time.
    #[arg(short = 'e', long = "endTimestamp", visible_alias = "before", default_value = "now")]
    end: TimeArg,
    #[command(flatten)]
    options: Options,
}

#[derive(Debug, Args)]
struct Options {
    /// Counts the messages, and deletes none.
    #[arg(long = "dryRun", alias = "dry-run")]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl Purge {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let request = count_request(&self.topic, self.end);
        let mut counted = call(session, request.clone()).await?;
        Failure::of(counted.error.take())?;

        let report = self.options.purge(session, request, counted).await?;
        if self.options.dry_run {
            return Ok(report);
        }
        Ok(report.note(Deletion::Purge(self.topic.as_str()).remains(session).await))
    }
}

impl Discard {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let topic = dead_letter_topic(&self.group);
        let request = count_request(&topic, self.end);
        let mut counted = call(session, request.clone()).await?;

        match CausedFailure::of(counted.error.take()) {
            Ok(()) => self.options.purge(session, request, counted).await,
            // The topic is created with the first dead letter.
            Err(caused) if caused.is_rejected(Cause::TopicNotFound) => {
                let json = json!({ "topic": topic.as_str(), "messages": 0, "unread": 0 });
                Ok(Report::new(json).line(format!("{} has no dead letters", self.group)))
            }
            Err(caused) => Err(caused.failure.into()),
        }
    }
}

fn count_request(topic: &Topic, end: TimeArg) -> PurgeMessagesRequest {
    PurgeMessagesRequest { topic: topic.to_string(), before_ms: end.timestamp().0, dry_run: true }
}

impl Options {
    /// `counted` is the response to `request`, which is a dry run.
    async fn purge(
        &self,
        session: &Session,
        request: PurgeMessagesRequest,
        counted: PurgeMessagesResponse,
    ) -> Result<Report> {
        let topic = &request.topic;
        let what = |messages: u64, unread: u64| {
            let unread = if unread > 0 { format!(" ({unread} unread)") } else { String::new() };
            let before = format_time_with_zone(request.before_ms);
            format!("{messages} messages{unread} of {topic} that were stored before {before}")
        };
        let report = |messages: u64, unread: u64| {
            Report::new(json!({
                "topic": topic.as_str(), "before_ms": request.before_ms, "dry_run": self.dry_run,
                "messages": messages, "unread": unread,
            }))
        };
        let at_least = if counted.has_more { "at least " } else { "" };
        let found = format!("{at_least}{}", what(counted.messages, counted.unread));
        if self.dry_run {
            let line = format!("dry run: would delete {found}");
            return Ok(report(counted.messages, counted.unread).line(line));
        }
        if counted.messages > 0 || counted.has_more {
            self.confirmation.get(&format!("permanently delete {found}"))?;
        }

        let mut purge = request.clone();
        purge.dry_run = false;
        let bar = progress::bar("messages", counted.messages);
        let mut unread = 0;
        // It ends, because no message is stored with a time in the past.
        loop {
            let stopped =
                || format!("{} or more messages deleted (safe to repeat)", bar.position());
            let step = call(session, purge.clone()).await.with_context(stopped)?;
            bar.inc(step.messages);
            unread += step.unread;
            Failure::of(step.error).with_context(stopped)?;
            if !step.has_more {
                break;
            }
        }
        let deleted = bar.position();
        bar.finish_and_clear();
        Ok(report(deleted, unread).line(format!("deleted {}", what(deleted, unread))))
    }
}

async fn call(
    session: &Session,
    request: PurgeMessagesRequest,
) -> Result<PurgeMessagesResponse, Failure> {
    session.call(request, |mut c, r| async move { c.purge_messages(r).await }).await
}
