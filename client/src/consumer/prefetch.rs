//! A pull consumer's in-flight pulls. They continue between polls, to prefetch messages while the
//! application processes the previous batch.

use std::{collections::HashMap, future::pending, sync::Arc, time::Duration};

use tokio::{
    task::{AbortHandle, JoinSet},
    time::sleep,
};
use tracing::{debug, info};

use super::{
    positions::QueueState,
    reader::{PullResult, Reader},
};
use crate::{Error, FilterExpression, MessageQueue, MessageView};

/// Maximum number of queues pulled concurrently.
const MAX_CONCURRENT_PULLS: usize = 64;
/// Delay after a failed pull.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// At most one pull per queue.
#[derive(Default)]
pub(super) struct Prefetcher {
    pulls: JoinSet<(QueueState, Result<PullResult, Error>)>,
    queues: HashMap<MessageQueue, InFlightPull>,
}

struct InFlightPull {
    /// The seek counter when the pull began. If it changes, the pull is stale.
    seeks: u64,
    filter: FilterExpression,
    task: AbortHandle,
}

impl InFlightPull {
    fn matches(&self, state: &QueueState) -> bool {
        self.seeks == state.seeks && self.filter == state.filter
    }
}

impl Prefetcher {
    /// Aborts stale pulls, and starts one, round-robin, for each active queue without one.
    pub(super) fn refill(&mut self, reader: &Arc<Reader>) {
        let states = reader.positions().round_robin();
        let wanted: HashMap<_, _> =
            states.iter().map(|state| (&state.routed.queue, state)).collect();
        self.queues.retain(|queue, in_flight| {
            let stays = wanted.get(queue).is_some_and(|state| in_flight.matches(state));
            if !stays {
                in_flight.task.abort();
            }
            stays
        });
        for state in states {
            if self.queues.len() >= MAX_CONCURRENT_PULLS {
                return;
            }
            let queue = state.routed.queue.clone();
            if !self.queues.contains_key(&queue) {
                let seeks = state.seeks;
                let filter = state.filter.clone();
                let task = self.pulls.spawn(pull(Arc::clone(reader), state));
                self.queues.insert(queue, InFlightPull { seeks, filter, task });
            }
        }
    }

    /// Returns the messages of the next pull to complete, which may be none. Never returns while no
    /// pull is in flight. Cancel safe.
    ///
    /// # Errors
    /// The application's offset store fails, or access is denied. Other failures are retried.
    pub(super) async fn next(&mut self, reader: &Reader) -> Result<Vec<MessageView>, Error> {
        let (state, pulled) = match self.pulls.join_next_with_id().await {
            None => pending().await,
            Some(Ok((id, ended))) => {
                let queue = &ended.0.routed.queue;
                // It may have been aborted after it had completed.
                if self.queues.get(queue).is_none_or(|in_flight| in_flight.task.id() != id) {
                    return Ok(Vec::new());
                }
                self.queues.remove(queue);
                ended
            }
            Some(Err(error)) if error.is_cancelled() => return Ok(Vec::new()),
            Some(Err(error)) => std::panic::resume_unwind(error.into_panic()),
        };
        let queue = &state.routed.queue;
        match pulled {
            Ok(pulled) if pulled.moved => {
                info!(%queue, offset = pulled.next, "the offset is out of range; continuing at this one");
                reader.positions().reset(queue, state.seeks, pulled.next);
            }
            Ok(pulled) => {
                if reader.positions().advance(queue, state.seeks, pulled.next) {
                    return Ok(pulled.messages);
                }
            }
            Err(error @ Error::Application { .. }) => return Err(error),
            Err(error) if error.is_access_denied() => return Err(error),
            Err(error) => debug!(%queue, %error, "pull failed"),
        }
        Ok(Vec::new())
    }
}

async fn pull(reader: Arc<Reader>, state: QueueState) -> (QueueState, Result<PullResult, Error>) {
    let pulled = reader.pull(&state).await;
    if pulled.is_err() {
        sleep(RETRY_DELAY).await;
    }
    (state, pulled)
}
