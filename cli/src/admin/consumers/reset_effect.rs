//! Counts the skipped and replayed messages of an offset reset.

use anyhow::{Result, bail};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use proto::{
    Topic,
    admin::{
        QueryMessagesRequest, QueueChoice, QueueInfo, QueueProgress, QueueReset,
        ResetOffsetsRequest, query_messages_request::By, reset_offsets_request::To,
    },
    v2::MessageType,
};

use crate::{
    admin::{messages::query::query, session::Session, topics::lookup},
    failure::Failure,
};

/// Queues whose offset at a time is looked up concurrently.
const CONCURRENCY: usize = 16;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Effect {
    /// Unconsumed messages that will not be delivered.
    pub(super) skipped: u64,
    /// Consumed messages that will be delivered again.
    pub(super) replayed: u64,
}

impl Effect {
    /// `progress` is that of all queues before the reset. Exact, unless the new offset lies among the
    /// messages in flight.
    pub(super) fn of(reset: &QueueReset, progress: &[QueueProgress]) -> Self {
        let QueueReset { from_offset: from, to_offset: to, .. } = *reset;
        let progress = progress_of(progress, &reset.broker_name, reset.queue_id);
        let (next, unacknowledged) =
            match progress.filter(|progress| progress.committed_offset == from) {
                Some(queue) => {
                    let undelivered = queue.max_offset.saturating_sub(queue.next_offset);
                    (queue.next_offset, (queue.ready + queue.lasting).saturating_sub(undelivered))
                }
                None => (from, 0),
            };
        // Messages that a rollout has set aside lie below `from`. Only a reset to the end skips them.
        let set_aside = unacknowledged.saturating_sub(next.saturating_sub(from));
        let unacknowledged = unacknowledged - set_aside;
        let is_end = progress.is_some_and(|queue| to >= queue.max_offset);

        let passed = unacknowledged.min(to.saturating_sub(from));
        Self {
            skipped: to.saturating_sub(next) + passed + if is_end { set_aside } else { 0 },
            replayed: next.saturating_sub(to).saturating_sub(unacknowledged - passed),
        }
    }

    pub(super) fn of_all(resets: &[QueueReset], progress: &[QueueProgress]) -> Self {
        resets.iter().map(|reset| Self::of(reset, progress)).fold(Self::default(), |a, b| Self {
            skipped: a.skipped + b.skipped,
            replayed: a.replayed + b.replayed,
        })
    }
}

fn progress_of<'a>(all: &'a [QueueProgress], broker: &str, id: u32) -> Option<&'a QueueProgress> {
    all.iter().find(|progress| progress.broker_name == broker && progress.queue_id == id)
}

/// What the reset would do now.
pub(super) async fn preview(
    session: &Session,
    request: &ResetOffsetsRequest,
    progress: &[QueueProgress],
) -> Result<Vec<QueueReset>> {
    let described = lookup::describe(session, &request.topic.parse::<Topic>()?).await?;
    if described.topic.is_some_and(|topic| lookup::has_type(&topic, MessageType::Lite)) {
        bail!(Failure::Rejected("the reset of a LITE topic cannot be previewed".into()));
    }
    let mut queues = described.queues;
    queues.retain(|queue| {
        (request.broker_name.is_empty() || queue.broker_name == request.broker_name)
            && request.queue_id.is_none_or(|id| id == queue.queue_id)
    });
    match (&queues[..], request.queue_id) {
        ([], _) => bail!(Failure::Rejected(format!("{} has no such queue", request.topic))),
        ([_, _, ..], Some(_)) => bail!(Failure::Rejected("a queue id needs a broker name".into())),
        _ => {}
    }
    let resets = queues.into_iter().map(|queue| async move {
        let before = progress_of(progress, &queue.broker_name, queue.queue_id);
        Ok(QueueReset {
            from_offset: before.map_or(queue.min_offset, |before| before.committed_offset),
            to_offset: new_offset(session, request, &queue).await?,
            ended: before.map_or(0, |before| before.in_flight.try_into().unwrap_or(u32::MAX)),
            queue_id: queue.queue_id,
            broker_name: queue.broker_name,
        })
    });
    stream::iter(resets).buffered(CONCURRENCY).try_collect().await
}

async fn new_offset(
    session: &Session,
    reset: &ResetOffsetsRequest,
    queue: &QueueInfo,
) -> Result<u64> {
    let QueueInfo { min_offset: min, max_offset: max, .. } = *queue;
    Ok(match reset.to {
        Some(To::Begin(_)) => min,
        Some(To::End(_)) | None => max,
        Some(To::Offset(offset)) if (min..=max).contains(&offset) => offset,
        Some(To::Offset(_)) => {
            bail!(Failure::Rejected(format!("the queue holds the offsets from {min} to {max}")))
        }
        Some(To::TimeMs(from_ms)) => {
            let request = QueryMessagesRequest {
                topic: reset.topic.clone(),
                broker_name: queue.broker_name.clone(),
                by: Some(By::Any(QueueChoice { queue_id: Some(queue.queue_id) })),
                from_ms,
                max: 1,
                ..Default::default()
            };
            query(session, request).await?.messages.first().map_or(max, |first| first.offset)
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acknowledged_messages_above_the_committed_offset_are_not_skipped() {
        // Of the offsets 10 to 49, one is in flight; 50 to 59 were not delivered.
        let progress = [QueueProgress {
            committed_offset: 10,
            next_offset: 50,
            max_offset: 60,
            ready: 10,
            lasting: 1,
            ..Default::default()
        }];
        for (to_offset, skipped, replayed) in [(60, 11, 0), (50, 1, 0), (10, 0, 39), (0, 0, 49)] {
            let reset = QueueReset { from_offset: 10, to_offset, ..Default::default() };
            assert_eq!(Effect::of(&reset, &progress), Effect { skipped, replayed });
        }
    }
}
