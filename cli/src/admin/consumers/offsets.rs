//! resetOffsetByTime, skipAccumulatedMessage.

use anyhow::{Context as _, Result, bail};
use clap::Args;
use proto::{
    BrokerName, ConsumerGroup, Topic,
    admin::{
        QueueReset, ResetOffsets,
        message_count::Kind::{Replayed, Retries, Skipped},
        operation::Kind,
        reset_offsets::To,
    },
};
use raftmq_admin::Summary;
use serde::Serialize;

use super::{
    consumer_group,
    retries::{Left, RetryCounts, RetryTotals, count_left, retries_of},
};
use crate::{
    admin::{
        operation::{self, OperationFlags},
        session::{Session, resolve},
        ui::time::{TimeArg, format_time_with_zone},
    },
    failure::Failure,
    output::{Report, Rows},
};

/// The flags that both commands have.
#[derive(Debug, Args)]
struct Options {
    /// Also skips the retries that classic consumers have left of this topic. Those of the group's
    /// other topics stay.
    #[arg(long = "skipRetries")]
    skip_retries: bool,
    #[command(flatten)]
    flags: OperationFlags,
}

#[derive(Debug, Args)]
pub(crate) struct Reset {
    #[arg(short = 'g', long = "group")]
    group: ConsumerGroup,
    #[arg(short = 't', long = "topic")]
    topic: Topic,
    /// To this time, such as now, -1h, 2026-01-02 or a time that mqadmin printed.
    #[arg(short = 's', long = "timestamp", allow_hyphen_values = true)]
    #[arg(required_unless_present = "offset")]
    timestamp: Option<TimeArg>,
    /// Only on this broker, given by name or address.
    #[arg(short = 'b', long = "broker")]
    broker: Option<String>,
    /// Only this queue.
    #[arg(short = 'q', long = "queue", conflicts_with = "skip_retries")]
    queue: Option<u32>,
    /// To this offset instead of a time.
    #[arg(short = 'o', long = "offset", requires = "queue", conflicts_with = "timestamp")]
    offset: Option<u64>,
    /// Accepted for compatibility with RocketMQ: offsets always move forward as well as back. Skips
    /// the confirmation.
    #[arg(short = 'f', long = "force", num_args = 0..=1, default_missing_value = "true")]
    force: Option<bool>,
    #[command(flatten)]
    options: Options,
}

impl Reset {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let to = match (self.offset, self.timestamp) {
            (Some(offset), _) => To::Offset(offset),
            (None, Some(TimeArg::Now) | None) => To::End(true),
            (None, Some(time)) => {
                time.check_reset()?;
                To::TimeMs(time.timestamp().0)
            }
        };
        let broker_name = match &self.broker {
            Some(broker) => broker_name(session, broker).await?,
            None => String::new(),
        };
        let reset = ResetOffsets {
            group: self.group.to_string(),
            topic: self.topic.to_string(),
            broker_name,
            queue_id: self.queue,
            to: Some(to),
        };
        let question =
            format!("reset the offsets of consumer group {} in {}", self.group, self.topic);
        let question = (self.force != Some(true)).then_some(question);
        self.options.reset(session, reset, question).await
    }
}

/// The name of one broker, which RocketMQ's tool gives by address.
async fn broker_name(session: &Session, broker: &str) -> Result<String> {
    if broker.parse::<BrokerName>().is_ok() {
        return Ok(broker.to_owned());
    }
    match resolve::broker_names(session, broker).await?.as_slice() {
        [name] => Ok(name.clone()),
        _ => bail!("-b takes one broker"),
    }
}

#[derive(Debug, Args)]
pub(crate) struct Skip {
    #[arg(short = 'g', long = "group")]
    group: ConsumerGroup,
    #[arg(short = 't', long = "topic")]
    topic: Topic,
    /// Skips the confirmation.
    #[arg(short = 'f', long = "force", num_args = 0..=1, default_missing_value = "true")]
    force: Option<bool>,
    #[command(flatten)]
    options: Options,
}

impl Skip {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let reset = ResetOffsets {
            group: self.group.to_string(),
            topic: self.topic.to_string(),
            to: Some(To::End(true)),
            ..Default::default()
        };
        let question = format!("skip the backlog of {} in {}", self.group, self.topic);
        let question = (self.force != Some(true)).then_some(question);
        self.options.reset(session, reset, question).await
    }
}

impl Options {
    /// There is no `question` if the reset is forced.
    async fn reset(
        &self,
        session: &Session,
        reset: ResetOffsets,
        question: Option<String>,
    ) -> Result<Report> {
        let operation = Kind::ResetOffsets(reset.clone());
        if self.flags.dry_run {
            let plan = operation::dry_run(session, operation).await?;
            let retries = self.plan_retries(session, &reset).await?;
            return Ok(report(&reset, &plan, &retries, None));
        }

        // A reset that will be refused must not cost the retries, so a skip needs the plan too.
        let question = question.filter(|_| !self.flags.confirmation.is_given());
        let mut plan = None;
        if question.is_some() || self.skip_retries {
            plan = Some(operation::plan(session, operation.clone()).await?);
        }
        if let Some((plan, question)) = plan.as_ref().zip(question) {
            let retries = self.plan_retries(session, &reset).await?.in_question();
            let effect = in_words(&reset, plan);
            self.flags
                .ask(plan, &format!("{question} to {}, which {effect}{retries}", target(&reset)))?;
        }

        // The retries go first. Afterwards, some could be of messages that arrived since the reset.
        let mut skipped = None;
        if self.skip_retries {
            let skip = operation::apply(session, retries_of(&reset)).await;
            let skip = skip.and_then(|skip| Failure::of(skip.error()).map(|()| skip));
            let skip =
                skip.context("the offsets were not reset, but some retries may be skipped")?;
            skipped = Some(skip.count(Retries, &reset.group));
        }

        let outcome = match plan {
            Some(plan) => operation::confirm(session, plan).await,
            None => operation::apply(session, operation).await,
        };
        let outcome = match skipped {
            Some(count) => {
                outcome.context(format!("{count} retries were skipped before the reset"))?
            }
            None => outcome?,
        };

        let warning = order_warning(session, &reset, &outcome).await;
        let retries =
            RetryCounts { skipped, left: count_left(session, &reset).await, is_plan: false };
        Ok(report(&reset, &outcome, &retries, warning))
    }

    /// Without `--skipRetries`, a failed count is only reported.
    async fn plan_retries(&self, session: &Session, reset: &ResetOffsets) -> Result<RetryCounts> {
        if !self.skip_retries {
            let left = count_left(session, reset).await;
            return Ok(RetryCounts { skipped: None, left, is_plan: true });
        }

        let plan = operation::dry_run(session, retries_of(reset)).await?;
        Failure::of(plan.error())?;
        let skipped = Some(plan.count(Retries, &reset.group));
        Ok(RetryCounts { skipped, left: Ok(Left::default()), is_plan: true })
    }
}

async fn order_warning(
    session: &Session,
    reset: &ResetOffsets,
    outcome: &Summary,
) -> Option<String> {
    outcome.queues().find(|queue| queue.ended > 0)?;
    let config = consumer_group::find(session, &reset.group.parse().ok()?).await.ok()??;

    config.fifo.then(|| format!("warning: ordered group {} held deliveries; its consumers may process old and replayed messages at the same time. Stop them before a reset to keep the order", reset.group))
}

fn target(reset: &ResetOffsets) -> String {
    match reset.to {
        Some(To::TimeMs(ms @ 1..)) => format_time_with_zone(ms),
        Some(To::Begin(_) | To::TimeMs(_)) => "the beginning".to_owned(),
        Some(To::Offset(offset)) => format!("offset {offset}"),
        Some(To::End(_)) | None => "the end".to_owned(),
    }
}

fn in_words(reset: &ResetOffsets, summary: &Summary) -> String {
    let [skipped, replayed] = [Skipped, Replayed].map(|kind| summary.count(kind, &reset.group));
    format!("skips {skipped} unread messages and replays {replayed}")
}

#[derive(Serialize)]
struct ResetOutcome<'a> {
    group: &'a str,
    topic: &'a str,
    queues: Vec<QueueOutcome>,
    warning: Option<&'a str>,
    dry_run: bool,
    time_ms: Option<u64>,
    skipped: u64,
    replayed: u64,
    retries: RetryTotals,
}

#[derive(Serialize)]
struct QueueOutcome {
    #[serde(flatten)]
    moved: MovedOffset,
    ended: u32,
    skipped: u64,
    replayed: u64,
}

#[derive(Serialize)]
pub(super) struct MovedOffset {
    broker: String,
    queue: u32,
    from: u64,
    to: u64,
}

impl MovedOffset {
    pub(super) fn of(reset: &QueueReset) -> Self {
        let broker = reset.broker_name.clone();
        Self { broker, queue: reset.queue_id, from: reset.from_offset, to: reset.to_offset }
    }
}

fn report(
    reset: &ResetOffsets,
    summary: &Summary,
    retries: &RetryCounts,
    warning: Option<String>,
) -> Report {
    let mut rows =
        Rows::new(["broker", "queue", "from", "to", "deliveries ended", "skipped", "replayed"]);
    let mut queues = Vec::new();
    for queue in summary.queues() {
        rows.push([
            queue.broker_name.clone(),
            queue.queue_id.to_string(),
            queue.from_offset.to_string(),
            queue.to_offset.to_string(),
            queue.ended.to_string(),
            queue.skipped.to_string(),
            queue.replayed.to_string(),
        ]);
        let QueueReset { ended, skipped, replayed, .. } = *queue;
        queues.push(QueueOutcome { moved: MovedOffset::of(queue), ended, skipped, replayed });
    }

    let json = ResetOutcome {
        group: &reset.group,
        topic: &reset.topic,
        queues,
        warning: warning.as_deref(),
        dry_run: summary.is_plan(),
        time_ms: if let Some(To::TimeMs(ms)) = reset.to { Some(ms) } else { None },
        skipped: summary.count(Skipped, &reset.group),
        replayed: summary.count(Replayed, &reset.group),
        retries: retries.totals(),
    };

    let mut line = format!("the reset to {} {}", target(reset), in_words(reset, summary));
    if summary.is_plan() {
        line = format!("dry run: {line}; nothing was changed");
    } else if summary.error().is_some() {
        line = format!("{line}; repeat it with -b for each broker group that is not done");
    }
    let report = Report::new(json).rows(rows).line(line);
    retries.add_to(operation::report(summary, warning.into_iter().fold(report, Report::line)))
}
