//! Reads half messages and delayed messages, which are in no queue yet.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use commitlog::position::LogOffset;
use gateway_core::run_blocking;
use proto::{Topic, v2};

use super::QueryOps;
use super::query::{MAX_RESULTS, RESPONSE_BYTES};
use crate::machine::TimerId;
use crate::replica::Error;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Pending {
    /// The number of a transaction.
    Half(u64),
    Timer(TimerId),
}

impl QueryOps {
    /// Each message with its body cut after `max_body` bytes, and the size of the whole body; `None`
    /// for one that is no longer pending. Ends early after reading [`RESPONSE_BYTES`].
    pub(crate) async fn read_pending(
        self: &Arc<Self>,
        topic: Topic,
        wanted: Vec<Pending>,
        max_body: usize,
        deadline: Instant,
    ) -> Result<Vec<Option<(v2::Message, usize)>>, Error> {
        if wanted.len() > MAX_RESULTS {
            return Err(Error::TooManyEntries { found: wanted.len(), max: MAX_RESULTS });
        }
        self.replica.catch_up(deadline).await?;
        let ops = Arc::clone(self);
        run_blocking(move || {
            let mut found = Vec::new();
            let mut bytes = 0;
            for pending in wanted {
                if bytes >= RESPONSE_BYTES {
                    break;
                }
                found.push(ops.pending_message(&topic, pending)?.map(|mut message| {
                    let whole = message.body.len();
                    bytes += whole as u64;
                    message.body = Bytes::copy_from_slice(&message.body[..whole.min(max_body)]);
                    (message, whole)
                }));
            }
            Ok(found)
        })
        .await
    }

    fn pending_message(
        &self,
        topic: &Topic,
        pending: Pending,
    ) -> Result<Option<v2::Message>, Error> {
        let Some(place) = self.place_of(topic, pending)? else { return Ok(None) };
        let read = |(position, len)| {
            self.messages.unqueued(topic, position, len).map(|(message, _)| message)
        };
        match read(place) {
            Ok(message) => Ok(Some(message)),
            // It may have been relocated or delivered meanwhile.
            Err(_) => self.place_of(topic, pending)?.map(read).transpose(),
        }
    }

    fn place_of(&self, topic: &Topic, pending: Pending) -> Result<Option<(LogOffset, u32)>, Error> {
        let place = match pending {
            Pending::Half(number) => {
                let half = self.view.transaction(number).filter(|half| half.topic == *topic);
                half.map(|half| (half.position, half.len))
            }
            Pending::Timer(id) => {
                let (_, page) = self.view.list_timers(topic, id, 1, 1)?;
                let timer = page.timers.into_iter().find(|timer| timer.timer == id);
                timer.map(|timer| (timer.position, timer.len))
            }
        };
        Ok(place.filter(|(position, _)| !self.view.is_lost(*position)))
    }
}
