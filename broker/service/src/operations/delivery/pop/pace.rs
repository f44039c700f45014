//! Larger responses for the push consumers that acknowledge quickly.
//!
//! A push consumer has one receive call in flight for each broker group, and each call waits for a
//! commit. That bounds its rate unless the responses grow. A slow member would only hoard the messages
//! that others could process.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use proto::v2::MessageType;
use proto::{ClientId, ConsumerGroup, Topic, limits::RECEIVE_BATCH};

use super::receive::{Delivery, PendingPop};
use crate::machine::Handle;
use crate::operations::delivery::DeliveryOps;
use crate::operations::delivery::plan::skipped::Skipped;
use crate::operations::messages::ReceiveRequest;
use crate::replica::Error;

/// A member keeps up if it has acknowledged this many of the messages that it got in [`WINDOW`].
const QUICK_ACKS: usize = 512;
const WINDOW: Duration = Duration::from_secs(1);
/// Maximum responses that are kept for one member; later ones are not counted.
const MAX_RESPONSES: usize = 64;

/// The recent full responses of each push consumer. Only the leader has them.
#[derive(Debug, Default)]
pub(crate) struct Paces(Mutex<HashMap<(ClientId, ConsumerGroup, Topic), VecDeque<Response>>>);

#[derive(Debug, Clone, Copy)]
struct Response {
    sent: Instant,
    messages: usize,
    /// Clients process a response in order, so its last message stands for all of them.
    last: Handle,
}

impl Paces {
    fn lock(
        &self,
    ) -> MutexGuard<'_, HashMap<(ClientId, ConsumerGroup, Topic), VecDeque<Response>>> {
        self.0.lock()
    }

    fn add(&self, poll: &ReceiveRequest, response: Response) {
        let mut members = self.lock();
        let responses = members.entry(poll.subscriber()).or_default();

        responses.retain(|earlier| response.sent < earlier.sent + WINDOW);
        if responses.len() < MAX_RESPONSES {
            responses.push_back(response);
        }
    }

    /// Oldest first.
    fn recent(&self, poll: &ReceiveRequest, now: Instant) -> Vec<Response> {
        let members = self.lock();
        let responses = members.get(&poll.subscriber()).into_iter().flatten();
        responses.filter(|response| now < response.sent + WINDOW).copied().collect()
    }

    pub(crate) fn expire(&self, now: Instant) {
        self.lock()
            .retain(|_, responses| responses.back().is_some_and(|last| now < last.sent + WINDOW));
    }
}

impl DeliveryOps {
    /// Like [`Self::find`]. A member that keeps up gets up to `asked` messages, unless it has to wait
    /// for them: the members then share what arrives.
    pub(crate) async fn find_at_pace(
        &self,
        poll: &ReceiveRequest,
        asked: usize,
    ) -> Result<Option<PendingPop>, Error> {
        let mut skipped = Skipped::default();
        skipped.larger_batch = (asked > poll.batch && self.keeps_up(poll)).then_some(asked);
        self.find(poll, skipped).await
    }

    /// Notes the response to a call that has asked for a larger batch.
    pub(crate) fn note_pace(&self, poll: &ReceiveRequest, delivery: &Delivery) {
        let messages = delivery.messages.len();
        if let Some(last) = delivery.messages.last().filter(|_| messages >= RECEIVE_BATCH) {
            let last = last.outgoing.handle;
            self.paces.add(poll, Response { sent: Instant::now(), messages, last });
        }
    }

    fn keeps_up(&self, poll: &ReceiveRequest) -> bool {
        let responses = self.paces.recent(poll, Instant::now());
        if responses.iter().map(|response| response.messages).sum::<usize>() < QUICK_ACKS {
            return false;
        }

        self.view.read(|state| {
            // A message of a higher priority would wait behind more messages at the client.
            let accepts = state.topic(&poll.topic).map(|topic| &topic.config().accepts);
            if accepts.is_none_or(|accepts| accepts.contains(&MessageType::Priority)) {
                return false;
            }

            let is_acked = |response: &&Response| {
                let Handle { queue, offset, .. } = response.last;
                state.held_delivery(&poll.group, &poll.topic, queue, offset).is_none()
            };
            let acked = responses.iter().filter(is_acked).map(|response| response.messages);
            acked.sum::<usize>() >= QUICK_ACKS
        })
    }
}
