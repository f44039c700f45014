//! Deletes idle lite topics, and the expired messages of the others.

use std::time::Instant;

use proto::{QueueOffset, Timestamp, Topic, lite::FIRST_QUEUE};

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
    let bounds = bounds.unwrap_or_default();
    let idle_before = bounds.keep_since.max(idle_before.unwrap_or_default());
    let mut next = (count > 0).then_some(FIRST_QUEUE);
    let mut more = false;
    while let Some(from) = next {
        let expiry = view.read(|state| state.lite_expiry(topic, from, idle_before, bounds));
        if !expiry.to_delete.is_empty() {
            let ends: Vec<_> =
                expiry.to_delete.iter().map(|queue| (*queue, QueueOffset(u64::MAX))).collect();
            let eviction = cause.map(|cause| (Eviction::of(ops, topic, &ends), cause));
            let command =
                LiteCommand::Expire { topic: topic.clone(), queues: expiry.to_delete, idle_before };
            ops.replica.propose(&Command::Lite(command), Instant::now() + PROPOSAL_TIMEOUT).await?;
            if let Some((eviction, cause)) = eviction {
                eviction.report(ops, topic, cause);
            }
        }
        let mut ended = Vec::new();
        for (queue, since) in expiry.to_trim {
            let to =
                view.read(|state| state.older_than(topic, queue, since, MAX_MESSAGES_PER_COMMAND));
            ended.extend(to.map_err(|error| store(&error))?.map(|to| (queue, to)));
        }
        more |= !ended.is_empty();
        expire(ops, topic, ended, cause).await?;
        next = expiry.next;
        tokio::task::yield_now().await;
    }
    Ok(more)
}
