//! Proposes `Expire` for many queues, in bounded steps.

use std::time::{Duration, Instant};

use futures::{StreamExt as _, stream};
use proto::ErrorChain;
use proto::{QueueId, QueueOffset, Topic};
use tracing::debug;

use super::{RetentionOps, evictions::Eviction};
use crate::machine::base::level::EXPIRE_UNREAD;
use crate::machine::{Command, Expire, ExpireUnread, MAX_LISTED_GROUPS};
use crate::monitoring::EvictionCause;
use crate::replica::Error;

/// Maximum messages expired per command, which takes about a millisecond to apply.
pub(super) const MAX_MESSAGES_PER_COMMAND: u64 = 16_384;
/// Queues scanned per lock of the state, which blocks applying.
pub(super) const QUEUES_AT_A_TIME: u32 = 256;
/// Proposals in flight.
pub(super) const MAX_CONCURRENT: usize = 32;

pub(crate) const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Deletes the messages of each queue below its offset in `ends`. With a `cause`, a limit deletes
/// them, and those that are unread are counted.
pub(crate) async fn expire(
    ops: &RetentionOps,
    topic: &Topic,
    ends: Vec<(QueueId, QueueOffset)>,
    cause: Option<EvictionCause>,
) -> Result<(), Error> {
    // An eviction is measured before its proposal, while the messages still exist.
    let proposals = stream::iter(ends.into_iter().map(|(queue, to)| async move {
        let eviction = cause.map(|_| Eviction::of(ops, topic, queue, to));
        let command = command(ops, Expire { topic: topic.clone(), queue, to }, eviction.as_ref());
        ops.replica.propose(&command, Instant::now() + PROPOSAL_TIMEOUT).await.map(|_| eviction)
    }));
    let mut outcomes = proposals.buffer_unordered(MAX_CONCURRENT);

    let mut evicted = Eviction::default();
    let mut result = Ok(());
    while result.is_ok()
        && let Some(outcome) = outcomes.next().await
    {
        match outcome {
            Ok(eviction) => evicted.add(eviction.unwrap_or_default()),
            // The topic or the queue was deleted meanwhile.
            Err(error @ Error::Rejected(_)) => {
                debug!(%topic, error = %ErrorChain(&error), "nothing to expire");
            }
            Err(error) => result = Err(error),
        }
    }

    // The messages that were evicted before a failure are gone, so they are reported too.
    if let Some(cause) = cause {
        evicted.report(ops, topic, cause);
    }

    result
}

/// The command that also records the unread messages, if there are any.
fn command(ops: &RetentionOps, expire: Expire, eviction: Option<&Eviction>) -> Command {
    let unread = eviction.into_iter().flat_map(|eviction| eviction.unread.clone());
    let unread: Vec<_> = unread.take(MAX_LISTED_GROUPS).collect();

    if unread.is_empty() || ops.view.level() < EXPIRE_UNREAD {
        Command::Expire(expire)
    } else {
        Command::ExpireUnread(ExpireUnread { expire, unread })
    }
}
