//! cloneGroupOffset.

use anyhow::{Result, bail};
use clap::Args;
use proto::{
    ConsumerGroup, Topic,
    admin::{ResetOffsets, operation::Kind, reset_offsets::To},
};
use serde::Serialize;

use super::{consumer_group, offsets::MovedOffset};
use crate::{
    admin::{operation, session::Session, ui::confirmation::Confirmation},
    failure::Failure,
    output::{Report, Rows},
};

#[derive(Debug, Args)]
pub(crate) struct Clone {
    /// Source consumer group.
    #[arg(short = 's', long = "srcGroup")]
    from: ConsumerGroup,
    /// Destination consumer group. It must exist (updateSubGroup).
    #[arg(short = 'd', long = "destGroup")]
    to: ConsumerGroup,
    #[arg(short = 't', long = "topic")]
    topic: Topic,
    /// Accepted for compatibility with RocketMQ.
    #[arg(short = 'o', long = "offline", num_args = 0..=1, default_missing_value = "true")]
    _offline: Option<bool>,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Serialize)]
struct Cloned<'a> {
    from_group: &'a str,
    group: &'a str,
    topic: &'a str,
    queues: Vec<MovedOffset>,
}

impl Clone {
    /// Copies each queue's committed offset, so the destination gets every message that the source
    /// has not finished, including those in flight.
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let Self { from, to, topic, confirmation, .. } = self;
        if from == to {
            bail!(Failure::Rejected(format!("{from} is both source and destination")));
        }
        let queues = consumer_group::queues(session, from.as_str(), Some(&topic)).await?;
        if queues.is_empty() {
            bail!(Failure::Rejected(format!(
                "consumer group {from} has consumed nothing of {topic}"
            )));
        }
        confirmation.get(&format!("copy offsets to consumer group {to} from {from} in {topic}"))?;

        let mut rows = Rows::new(["broker", "queue", "from", "to"]);
        let mut moved = Vec::new();
        for queue in queues {
            let reset = ResetOffsets {
                group: to.to_string(),
                topic: topic.to_string(),
                broker_name: queue.broker_name.clone(),
                queue_id: Some(queue.queue_id),
                to: Some(To::Offset(queue.committed_offset)),
            };
            for reset in operation::apply(session, Kind::ResetOffsets(reset)).await?.queues() {
                rows.push([
                    reset.broker_name.clone(),
                    reset.queue_id.to_string(),
                    reset.from_offset.to_string(),
                    reset.to_offset.to_string(),
                ]);
                moved.push(MovedOffset::of(reset));
            }
        }

        let json = Cloned {
            from_group: from.as_str(),
            group: to.as_str(),
            topic: topic.as_str(),
            queues: moved,
        };
        Ok(Report::new(json).rows(rows))
    }
}
