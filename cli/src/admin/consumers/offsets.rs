//! resetOffsetByTime, skipAccumulatedMessage.

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use clap::Args;
use proto::{
    BrokerName, ConsumerGroup, Topic,
    admin::{
        QueueProgress, QueueReset, ResetOffsetsRequest, ResetOffsetsResponse,
        reset_offsets_request::To,
    },
};
use serde_json::json;

use super::{
    consumer_group,
    reset_effect::{Effect, preview},
    retries::{Found, Retries, RetryOutcome},
};
use crate::{
    admin::{
        session::{Session, resolve},
        ui::{
            confirmation::Confirmation,
            time::{TimeArg, format_time_with_zone},
        },
    },
    failure::Failure,
    output::{Report, Rows},
};

/// The flags that both commands have.
#[derive(Debug, Clone, Copy, Args)]
struct Options {
    /// Also skips the retries that classic consumers have left of this topic. Those of the group's
    /// other topics stay.
    #[arg(long = "skipRetries")]
    skip_retries: bool,
    /// Shows how many messages it would skip or replay, and changes nothing.
    #[arg(long = "dryRun", alias = "dry-run")]
    dry_run: bool,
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
    #[command(flatten)]
    confirmation: Confirmation,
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
        let request = ResetOffsetsRequest {
            group: self.group.to_string(),
            topic: self.topic.to_string(),
            broker_name,
            queue_id: self.queue,
            to: Some(to),
        };
        let ask = (self.force != Some(true)).then_some(&self.confirmation);
        let question =
            format!("reset the offsets of consumer group {} in {}", self.group, self.topic);
        reset(session, request, self.options, ask.map(|ask| (ask, question))).await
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
    #[command(flatten)]
    confirmation: Confirmation,
}

impl Skip {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let request = ResetOffsetsRequest {
            group: self.group.to_string(),
            topic: self.topic.to_string(),
            to: Some(To::End(true)),
            ..Default::default()
        };
        let ask = (self.force != Some(true)).then_some(&self.confirmation);
        let question = format!("skip the backlog of {} in {}", self.group, self.topic);
        reset(session, request, self.options, ask.map(|ask| (ask, question))).await
    }
}

/// `ask` has the question, unless the reset is forced.
async fn reset(
    session: &Session,
    request: ResetOffsetsRequest,
    options: Options,
    ask: Option<(&Confirmation, String)>,
) -> Result<Report> {
    // A user may have the right to reset, but not to read the progress.
    let progress =
        consumer_group::queues(session, &request.group, Some(&request.topic.parse()?)).await;
    let config = consumer_group::find(session, &request.group.parse()?).await;
    let retries = Retries { session, reset: &request };
    if options.dry_run {
        let group = &request.group;
        let progress = progress?;
        ensure!(
            config?.is_some(),
            Failure::Rejected(format!("consumer group {group} does not exist"))
        );
        let queues = preview(session, &request, &progress).await?;
        let outcome = preview_retries(&retries, options).await?;
        return Ok(outcome.add_to(report(&request, &queues, &progress, None, true), true));
    }

    let progress = progress.unwrap_or_default();
    if let Some((ask, question)) = ask.filter(|(ask, _)| !ask.is_given()) {
        let of_retries = preview_retries(&retries, options).await?.in_question();
        let queues = preview(session, &request, &progress).await;
        let effect = queues
            .map(|resets| format!(", which {}", in_words(Effect::of_all(&resets, &progress))));
        let effect = effect.unwrap_or_default();
        ask.get(&format!("{question} to {}{effect}{of_retries}", target(&request)))?;
    } else if options.skip_retries {
        retries.preview_skip().await?;
    }

    // The retries go first. Afterwards, some could be of messages that arrived since the reset.
    let mut skipped = None;
    if options.skip_retries {
        // A reset that will be refused must not cost the retries.
        preview(session, &request, &progress).await?;
        let skip = retries.skip().await;
        skipped = Some(
            skip.context("the offsets were not reset, but some retries may be skipped")?.count,
        );
    }

    let response = send(session, &request).await.map_err(|failure| match skipped {
        Some(count) => {
            anyhow!(failure).context(format!("{count} retries were skipped before the reset"))
        }
        None => anyhow!(failure),
    })?;
    let outcome = RetryOutcome { skipped, left: retries.estimate().await };

    let ordered = config.is_ok_and(|config| config.is_some_and(|config| config.fifo));
    let warning = (ordered && response.queues.iter().any(|queue| queue.ended > 0)).then(|| format!("warning: ordered group {} held deliveries; its consumers may process old and replayed messages at the same time. Stop them before a reset to keep the order", request.group));
    Ok(outcome.add_to(report(&request, &response.queues, &progress, warning, false), false))
}

async fn send(
    session: &Session,
    request: &ResetOffsetsRequest,
) -> Result<ResetOffsetsResponse, Failure> {
    let mut response =
        session.call(request.clone(), |mut c, r| async move { c.reset_offsets(r).await }).await?;
    Failure::of(response.error.take()).map(|()| response)
}

/// Without `--skipRetries`, a failed count is only reported.
async fn preview_retries(retries: &Retries<'_>, options: Options) -> Result<RetryOutcome, Failure> {
    Ok(if options.skip_retries {
        let skipped = Some(retries.preview_skip().await?.count);
        RetryOutcome { skipped, left: Ok(Found::default()) }
    } else {
        RetryOutcome { skipped: None, left: retries.estimate().await }
    })
}

fn target(request: &ResetOffsetsRequest) -> String {
    match request.to {
        Some(To::TimeMs(ms @ 1..)) => format_time_with_zone(ms),
        Some(To::Begin(_) | To::TimeMs(_)) => "the beginning".to_owned(),
        Some(To::Offset(offset)) => format!("offset {offset}"),
        Some(To::End(_)) | None => "the end".to_owned(),
    }
}

fn in_words(Effect { skipped, replayed }: Effect) -> String {
    format!("skips {skipped} unread messages and replays {replayed}")
}

fn report(
    request: &ResetOffsetsRequest,
    queues: &[QueueReset],
    progress: &[QueueProgress],
    warning: Option<String>,
    dry_run: bool,
) -> Report {
    let mut rows =
        Rows::new(["broker", "queue", "from", "to", "deliveries ended", "skipped", "replayed"]);
    let mut json = Vec::new();
    for queue in queues {
        let Effect { skipped, replayed } = Effect::of(queue, progress);
        rows.push([
            queue.broker_name.clone(),
            queue.queue_id.to_string(),
            queue.from_offset.to_string(),
            queue.to_offset.to_string(),
            queue.ended.to_string(),
            skipped.to_string(),
            replayed.to_string(),
        ]);
        json.push(json!({
            "broker": queue.broker_name,
            "queue": queue.queue_id,
            "from": queue.from_offset,
            "to": queue.to_offset,
            "ended": queue.ended,
            "skipped": skipped,
            "replayed": replayed,
        }));
    }
    let effect = Effect::of_all(queues, progress);
    let time_ms = if let Some(To::TimeMs(ms)) = request.to { Some(ms) } else { None };
    let json = json!({
        "group": request.group, "topic": request.topic, "queues": json, "warning": warning,
        "dry_run": dry_run, "time_ms": time_ms, "skipped": effect.skipped, "replayed": effect.replayed,
    });
    let summary = format!("the reset to {} {}", target(request), in_words(effect));
    let summary =
        if dry_run { format!("dry run: {summary}; nothing was changed") } else { summary };
    warning.into_iter().fold(Report::new(json).rows(rows).line(summary), Report::line)
}
