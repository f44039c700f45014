//! Deletes idle lite topics, and the expired messages of the others.

use std::time::Instant;

use proto::{QueueId, QueueOffset, Timestamp, Topic, lite::FIRST_QUEUE};

use super::RetentionOps;
use super::evictions::Eviction;
use super::expire::{MAX_MESSAGES_PER_COMMAND, PROPOSAL_TIMEOUT, expire};
use crate::machine::{Command, ExpiryBounds, LiteCommand};
use crate::monitoring::EvictionCause;
use crate::replica::Error;
use crate::replica::error::store;

/// `bounds` are those of the parent's retention, or of an eviction with a `cause`. Lite topics
/// without a send since `idle_before` expire too. Returns whether messages may be left to delete.
pub(super) async fn expire_all(
    ops: &RetentionOps,
    topic: &Topic,
    idle_before: Option<Timestamp>,
    bounds: Option<ExpiryBounds>,
    cause: Option<EvictionCause>,
) -> Result<bool, Error> {
    let view = &ops.view;
    let count = view.read(|state| state.lite_topic_count(topic));

    // A missing limit becomes time 0, which no message precedes. A lite topic whose last message is
    // older than the bounds counts as idle too.
    let bounds = bounds.unwrap_or_default();
    let delete_before = bounds.keep_since.max(idle_before.unwrap_or_default());

    // A scan locks the state, so it covers one page of lite topics at a time.
    let mut next_page = (count > 0).then_some(FIRST_QUEUE);
    let mut more = false;
    while let Some(from) = next_page {
        let expiry = view.read(|state| state.lite_expiry(topic, from, delete_before, bounds));
        if !expiry.to_delete.is_empty() {
            delete_idle(ops, topic, expiry.to_delete, delete_before, cause).await?;
        }

        // The lite topics that stay lose only their old messages.
        let mut ends = Vec::new();
        for (queue, since) in expiry.to_trim {
            let end = view
                .read(|state| state.older_than(topic, queue, since, MAX_MESSAGES_PER_COMMAND))
                .map_err(|error| store(&error))?;
            if let Some(end) = end {
                ends.push((queue, end));
            }
        }
        more |= !ends.is_empty();
        expire(ops, topic, ends, cause).await?;

        next_page = expiry.next;
        tokio::task::yield_now().await;
    }

    Ok(more)
}

/// Deletes whole lite topics. The command checks again that each is idle, so one that has received
/// a message meanwhile stays.
async fn delete_idle(
    ops: &RetentionOps,
    topic: &Topic,
    queues: Vec<QueueId>,
    idle_before: Timestamp,
    cause: Option<EvictionCause>,
) -> Result<(), Error> {
    // An eviction is measured while the messages still exist, and reported once they are gone.
    let ends: Vec<_> = queues.iter().map(|queue| (*queue, QueueOffset(u64::MAX))).collect();
    let eviction = cause.map(|cause| (Eviction::of(ops, topic, &ends), cause));

    let command = LiteCommand::Expire { topic: topic.clone(), queues, idle_before };
    ops.replica.propose(&Command::Lite(command), Instant::now() + PROPOSAL_TIMEOUT).await?;

    if let Some((eviction, cause)) = eviction {
        eviction.report(ops, topic, cause);
    }
    Ok(())
}
