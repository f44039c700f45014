//! resetOffsetByTime, skipAccumulatedMessage.

use anyhow::{Result, bail};
use clap::Args;
use proto::{
    BrokerName, ConsumerGroup, Topic,
    admin::{ResetOffsetsRequest, reset_offsets_request::To},
};
use serde_json::json;

use super::consumer_group;
use crate::{
    admin::{
        session::{Session, resolve},
        ui::{confirmation::Confirmation, time::TimeArg},
    },
    failure::Failure,
    output::{Report, Rows},
};

#[derive(Debug, Args)]
pub struct Reset {
    #[arg(short = 'g', long = "group")]
    group: ConsumerGroup,
    #[arg(short = 't', long = "topic")]
    topic: Topic,
    /// now, milliseconds since 1970 or yyyy-MM-dd#HH:mm:ss:SSS (see --timeZone).
    #[arg(short = 's', long = "timestamp", allow_hyphen_values = true)]
    #[arg(required_unless_present = "offset")]
    timestamp: Option<TimeArg>,
    /// Only on this broker, given by name or address.
    #[arg(short = 'b', long = "broker")]
    broker: Option<String>,
    /// Only this queue.
    #[arg(short = 'q', long = "queue")]
    queue: Option<u32>,
    /// To this offset instead of a time.
    #[arg(short = 'o', long = "offset", requires = "queue", conflicts_with = "timestamp")]
    offset: Option<u64>,
    /// Accepted for compatibility with RocketMQ: offsets always move forward as well as back. Skips
    /// the confirmation.
    #[arg(short = 'f', long = "force", num_args = 0..=1, default_missing_value = "true")]
    force: Option<bool>,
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
        if self.force != Some(true) {
            self.confirmation.get(&format!(
                "reset the offsets of consumer group {} in {}",
                request.group, request.topic
            ))?;
        }
        reset(session, request).await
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
pub struct Skip {
    #[arg(short = 'g', long = "group")]
    group: ConsumerGroup,
    #[arg(short = 't', long = "topic")]
    topic: Topic,
    /// Skips the confirmation.
    #[arg(short = 'f', long = "force", num_args = 0..=1, default_missing_value = "true")]
    force: Option<bool>,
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
        if self.force != Some(true) {
            let (group, topic) = (&request.group, &request.topic);
            self.confirmation.get(&format!("skip the backlog of {group} in {topic}"))?;
        }
        reset(session, request).await
    }
}

async fn reset(session: &Session, request: ResetOffsetsRequest) -> Result<Report> {
    let (group, topic) = (request.group.clone(), request.topic.clone());
    let ordered = consumer_group::find(session, &group.parse()?)
        .await
        .is_ok_and(|config| config.is_some_and(|config| config.fifo));
    let response =
        session.call(request, |mut c, r| async move { c.reset_offsets(r).await }).await?;
    Failure::of(response.error)?;
    let mut rows = Rows::new(["broker", "queue", "from", "to", "deliveries ended"]);
    let mut json = Vec::new();
    for queue in &response.queues {
        rows.push([
            queue.broker_name.clone(),
            queue.queue_id.to_string(),
            queue.from_offset.to_string(),
            queue.to_offset.to_string(),
            queue.ended.to_string(),
        ]);
        json.push(json!({
            "broker": queue.broker_name,
            "queue": queue.queue_id,
            "from": queue.from_offset,
            "to": queue.to_offset,
            "ended": queue.ended,
        }));
    }
    let warning = (ordered && response.queues.iter().any(|queue| queue.ended > 0)).then(|| format!("warning: ordered group {group} held deliveries; its consumers may process old and replayed messages at the same time. Stop them before a reset to keep the order"));
    let json = json!({ "group": group, "topic": topic, "queues": json, "warning": warning });
    Ok(warning.into_iter().fold(Report::new(json).rows(rows), Report::line))
}
