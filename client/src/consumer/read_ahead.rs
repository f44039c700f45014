//! A pull consumer's in-flight pulls. They continue between polls, to prefetch messages while the
//! application processes the previous batch.

use std::{collections::HashMap, future::pending, sync::Arc, time::Duration};

use tokio::{
    task::{AbortHandle, JoinSet},
    time::sleep,
};
use tracing::{debug, info};

use super::{
    positions::Reading,
    reader::{Pulled, Reader},
};
use crate::{Error, FilterExpression, MessageQueue, MessageView};

/// Maximum number of queues pulled concurrently.
const AT_ONCE: usize = 64;
/// Delay after a failed pull.
const PAUSE: Duration = Duration::from_millis(200);

/// At most one pull per queue.
#[derive(Default)]
pub(super) struct ReadAhead {
    pulls: JoinSet<(Reading, Result<Pulled, Error>)>,
    queues: HashMap<MessageQueue, UnderWay>,
}

struct UnderWay {
    /// The seek counter when the pull began. If it changes, the pull is stale.
    seeks: u64,
    filter: FilterExpression,
    task: AbortHandle,
}

impl UnderWay {
    fn is_of(&self, reading: &Reading) -> bool {
        self.seeks == reading.seeks && self.filter == reading.filter
    }
}

impl ReadAhead {
    /// Aborts stale pulls, and starts one, round-robin, for each active queue without one.
    pub(super) fn go_on(&mut self, reader: &Arc<Reader>) {
        let readings = reader.positions().in_turn();
        let wanted: HashMap<_, _> =
            readings.iter().map(|reading| (&reading.placed.queue, reading)).collect();
        self.queues.retain(|queue, under_way| {
            let stays = wanted.get(queue).is_some_and(|reading| under_way.is_of(reading));
            if !stays {
                under_way.task.abort();
            }
            stays
        });
        for reading in readings {
            if self.queues.len() >= AT_ONCE {
                return;
            }
            let queue = reading.placed.queue.clone();
            if !self.queues.contains_key(&queue) {
                let (seeks, filter) = (reading.seeks, reading.filter.clone());
                let task = self.pulls.spawn(pull(Arc::clone(reader), reading));
                self.queues.insert(queue, UnderWay { seeks, filter, task });
            }
        }
    }

    /// Returns the messages of the next pull to complete, which may be none. Never returns while no
    /// pull is in flight. Cancel safe.
    ///
    /// # Errors
    /// The application's offset store fails, or access is denied. Other failures are retried.
    pub(super) async fn next(&mut self, reader: &Reader) -> Result<Vec<MessageView>, Error> {
        let (reading, pulled) = match self.pulls.join_next_with_id().await {
            None => pending().await,
            Some(Ok((id, ended))) => {
                let queue = &ended.0.placed.queue;
                // It may have been aborted after it had completed.
                if self.queues.get(queue).is_none_or(|under_way| under_way.task.id() != id) {
                    return Ok(Vec::new());
                }
                self.queues.remove(queue);
                ended
            }
            Some(Err(error)) if error.is_cancelled() => return Ok(Vec::new()),
            Some(Err(error)) => std::panic::resume_unwind(error.into_panic()),
        };
        let queue = &reading.placed.queue;
        match pulled {
            Ok(pulled) if pulled.moved => {
                info!(%queue, offset = pulled.next, "the offset is out of range; continuing at this one");
                reader.positions().reset(queue, reading.seeks, pulled.next);
            }
            Ok(pulled) => {
                if reader.positions().advance(queue, reading.seeks, pulled.next) {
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

async fn pull(reader: Arc<Reader>, reading: Reading) -> (Reading, Result<Pulled, Error>) {
    let pulled = reader.pull(&reading).await;
    if pulled.is_err() {
        sleep(PAUSE).await;
    }
    (reading, pulled)
}
