//! Plans, confirms and applies an operation, and words its result.

use std::time::Duration;

use anyhow::Result;
use clap::Args;
use proto::admin::{Error, MessageCount, error::Fate, message_count, operation::Kind};
use raftmq_admin::{Summary, wording};
use serde::Serialize;

use super::{
    session::Session,
    ui::{confirmation::Confirmation, progress},
};
use crate::{failure::Failure, output::Report, terminal};

/// An operation makes no further call after this long. One with a low rate may take days.
const TIME_LIMIT: Duration = Duration::from_hours(24 * 30);
/// The same for a count that nobody has asked for, so that it delays no command for long.
pub(super) const UNASKED_TIME_LIMIT: Duration = Duration::from_secs(3);

/// The flags of every command that is an operation.
#[derive(Debug, Default, Args)]
pub(super) struct OperationFlags {
    /// Shows what it would do, and changes nothing.
    #[arg(long = "dryRun", alias = "dry-run")]
    pub(super) dry_run: bool,
    #[command(flatten)]
    pub(super) confirmation: Confirmation,
}

impl OperationFlags {
    /// The plan with `--dryRun`, and otherwise the outcome. Without `--yes` it first shows the plan,
    /// and asks the question that `ask` makes of it, if any.
    pub(super) async fn run(
        &self,
        session: &Session,
        operation: Kind,
        ask: impl FnOnce(&Summary) -> Option<String>,
    ) -> Result<Summary> {
        if self.dry_run || self.confirmation.is_given() {
            return Ok(self.run_unasked(session, operation).await?);
        }

        let plan = plan(session, operation).await?;
        if let Some(question) = ask(&plan) {
            self.ask(&plan, &question)?;
        }
        Ok(confirm(session, plan).await?)
    }

    pub(super) async fn run_unasked(
        &self,
        session: &Session,
        operation: Kind,
    ) -> Result<Summary, Failure> {
        if self.dry_run {
            return dry_run(session, operation).await;
        }
        apply(session, operation).await
    }

    pub(super) fn ask(&self, plan: &Summary, question: &str) -> Result<()> {
        let mut lines = plan_lines(plan);
        lines.extend(plan.error().map(|error| format!("left as it is: {}", error.message)));
        if self.confirmation.is_interactive() && !lines.is_empty() {
            terminal::show(&lines.into_iter().fold(Report::default(), Report::line).text());
        }

        self.confirmation.get(question)
    }
}

pub(super) async fn dry_run(session: &Session, operation: Kind) -> Result<Summary, Failure> {
    Ok(Box::pin(Summary::dry_run(session, operation, TIME_LIMIT)).await?)
}

pub(super) async fn plan(session: &Session, operation: Kind) -> Result<Summary, Failure> {
    Ok(Box::pin(Summary::plan(session, operation, TIME_LIMIT)).await?)
}

pub(super) async fn apply(session: &Session, operation: Kind) -> Result<Summary, Failure> {
    let counter = progress::counter("messages");
    let show = |sums: &Summary| counter.set_position(largest_effect(sums));

    let outcome = Box::pin(Summary::apply(session, operation, TIME_LIMIT, &show)).await;
    counter.finish_and_clear();
    Ok(outcome?)
}

pub(super) async fn confirm(session: &Session, plan: Summary) -> Result<Summary, Failure> {
    let bar = progress::bar("messages", largest_effect(&plan));
    let show = |sums: &Summary| bar.set_position(largest_effect(sums));

    let outcome = Box::pin(plan.confirm(session, TIME_LIMIT, &show)).await;
    bar.finish_and_clear();
    Ok(outcome?)
}

fn largest_effect(summary: &Summary) -> u64 {
    summary.effects().iter().map(|item| item.count).max().unwrap_or(0)
}

/// Adds what all operations report: a plan's counts, the messages that stay, and any failure.
pub(super) fn report(summary: &Summary, mut report: Report) -> Report {
    if summary.is_plan() {
        report = plan_lines(summary).into_iter().fold(report, Report::line);
    }

    let Some(error) = summary.error() else { return report };
    if error.fate() == Fate::Unknown {
        report = report.line("a broker group whose outcome is unknown may have done more");
    }

    let outcomes: Vec<_> = summary
        .outcomes()
        .map(|outcome| {
            let state = wording::outcome(outcome.error.as_ref().map(Error::fate)).to_string();
            let message = outcome.error.as_ref().map(|error| error.message.as_str());
            BrokerOutcome {
                broker: &outcome.broker_name,
                state: state.replace(' ', "_"),
                error: message,
            }
        })
        .collect();
    let outcomes = serde_json::to_value(outcomes).expect("an outcome has only strings");
    report.field("outcomes", outcomes).beside(Some(error))
}

#[derive(Serialize)]
struct BrokerOutcome<'a> {
    broker: &'a str,
    state: String,
    error: Option<&'a str>,
}

fn plan_lines(plan: &Summary) -> Vec<String> {
    let label = if wording::is_loss(&plan.operation) { "these would be lost" } else { "effect" };
    let at_least = if plan.is_incomplete() { "at least " } else { "" };

    let lists = [(label, plan.effects()), ("these would stay", plan.staying())];
    let lists = lists.into_iter().filter(|(_, items)| !items.is_empty());
    lists.map(|(label, items)| format!("{label}: {at_least}{}", describe(&items))).collect()
}

/// The note on the messages that an applied operation has left; `None` if there are none.
pub(super) fn staying_note(summary: &Summary) -> Option<String> {
    let staying = summary.staying();
    let has_dead_letters =
        staying.iter().any(|item| item.kind() == message_count::Kind::DeadLetters);
    let until = match &summary.operation {
        Kind::DeleteGroup(group) if has_dead_letters => {
            format!("; the dead letters stay until you run mqadmin discardDeadLetters -g {group}")
        }
        _ => String::new(),
    };

    (!staying.is_empty()).then(|| format!("these stay: {}{until}", describe(&staying)))
}

/// The same for a change that leaves the messages that `deletion` would.
pub(super) async fn staying_after(session: &Session, deletion: Kind) -> Option<String> {
    let plan = tokio::time::timeout(UNASKED_TIME_LIMIT, dry_run(session, deletion)).await;
    match plan {
        Ok(Ok(plan)) if plan.error().is_none() => staying_note(&plan),
        _ => {
            Some("these stay: any retries and dead letters (they could not be counted)".to_owned())
        }
    }
}

/// Adds the [`staying_note`] to the report of a redrive or a resend, which fails if it has left all messages.
pub(super) fn report_resent(summary: &Summary, mut resent: Report) -> Report {
    let has_left_all = summary.effects().is_empty() && summary.error().is_none();

    resent = match staying_note(summary).filter(|_| !summary.is_plan()) {
        Some(note) if has_left_all => resent.note(None).failing(note),
        note => resent.note(note),
    };
    report(summary, resent)
}

pub(super) fn describe(counts: &[MessageCount]) -> String {
    Vec::from_iter(counts.iter().map(|item| wording::count(item).to_string())).join(", ")
}
