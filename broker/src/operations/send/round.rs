//! Proposes the classic sends of a round together, in their order.

use std::time::Instant;

use futures::future::{BoxFuture, maybe_done};
use futures::{FutureExt, poll};
use proto::hop_rpc::RoundSend;
use proto::{ClientId, classic};

use super::classic::Destination;
use super::{SendOps, outcome::SendOutcome, plain::PlainSend};

/// No further plain message is added to a command of this many, or of this size.
const COMMAND_MESSAGES: usize = 4096;
const COMMAND_BYTES: usize = 256 << 10;

/// Independent sends to one queue, each with its client.
pub(crate) struct QueueSends {
    pub(crate) destination: Destination,
    pub(crate) sends: Vec<(Option<ClientId>, RoundSend)>,
}

/// The sends of one command.
enum Step {
    Plain { sends: Vec<PlainSend>, bytes: usize },
    Other { client: Option<ClientId>, send: classic::Send },
}

impl SendOps {
    /// Stores each send atomically. The first poll fixes their order in the log. Returns their
    /// outcomes in that order.
    pub(crate) async fn store_classic(
        &self,
        mut queues: Vec<QueueSends>,
        deadline: Instant,
    ) -> Vec<SendOutcome> {
        self.clients.classic_traffic.sent();
        let mut outcomes = Vec::with_capacity(queues.iter().map(|queue| queue.sends.len()).sum());
        let mut proposals = Vec::with_capacity(queues.len());
        for QueueSends { destination, sends } in &mut queues {
            for step in self.steps(std::mem::take(sends)) {
                proposals.push(maybe_done(self.run_step(destination, step, deadline)));
            }
        }
        // No step waits before it proposes. `join_all` may yield before it has polled each of many.
        let propose = async {
            for proposal in &mut proposals {
                _ = poll!(proposal);
            }
        };
        self.replica.group.together(propose).await;
        for mut proposal in proposals {
            (&mut proposal).await;
            outcomes.extend(std::pin::Pin::new(&mut proposal).take_output().into_iter().flatten());
        }
        outcomes
    }

    /// Consecutive plain sends share a command.
    fn steps(&self, sends: Vec<(Option<ClientId>, RoundSend)>) -> Vec<Step> {
        let max_body = self.replica.classic_settings.max_message_size as u64;
        let mut steps = Vec::new();
        for (client, RoundSend { send, plain, .. }) in sends {
            let mut send = send.unwrap_or_default();
            // The checks of other sends report a body that is too large.
            let plain = plain.filter(|it| it.body_bytes <= max_body && send.messages.len() == 1);
            let Some(summary) = plain else {
                steps.push(Step::Other { client, send });
                continue;
            };
            let next = PlainSend::new(client, &send.nonce, send.messages.remove(0), summary);
            let size = next.message.bytes.len();
            match steps.last_mut() {
                Some(Step::Plain { sends, bytes })
                    if sends.len() < COMMAND_MESSAGES && *bytes < COMMAND_BYTES =>
                {
                    sends.push(next);
                    *bytes += size;
                }
                Some(_) | None => steps.push(Step::Plain { sends: vec![next], bytes: size }),
            }
        }
        steps
    }

    fn run_step<'a>(
        &'a self,
        destination: &'a Destination,
        step: Step,
        deadline: Instant,
    ) -> BoxFuture<'a, Vec<SendOutcome>> {
        let queue = &destination.queue;
        match step {
            Step::Plain { sends, .. } => match &destination.keyed {
                Some(keyed) => self.append_plain_once(queue, keyed, sends, deadline).boxed(),
                None => self.append_plain(queue, sends, deadline).boxed(),
            },
            Step::Other { client, send } => async move {
                vec![self.classic_send(client.as_ref(), destination, send, deadline).await]
            }
            .boxed(),
        }
    }
}
