//! ReceiveMessage: returns a stream at once, long-polls inside it, and releases the messages that
//! the client does not read.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;

use futures::Stream;
use gateway_core::settings::PUSH_BATCH;
use gateway_core::status::refusals;
use gateway_core::{Caller, LeaderError, ReceiveStream, status::refusal};
use proto::clock::{self, wall_now};
use proto::v2::Language;
use proto::v2::receive_message_response::Content;
use proto::v2::{self, ReceiveMessageRequest, ReceiveMessageResponse};
use proto::{ConsumerGroup, QueueId, Topic, limits, tag_hash};
use tokio::sync::oneshot;
use tonic::Status;

use crate::api::adapter::BrokerAdapter;
use crate::api::status;
use crate::monitoring::Rpc;
use crate::operations::Broker;
use crate::operations::delivery::{
    Delivery, DeliveryBatch, Outgoing, ResponseOutcome, invisible_duration, polling_time,
};
use crate::operations::messages::ReceiveRequest;
use crate::replica::Error;

impl BrokerAdapter {
    pub(crate) fn receive(
        &self,
        caller: &Caller,
        request: ReceiveMessageRequest,
    ) -> Result<ReceiveStream, LeaderError> {
        if let Err(error) = self.broker.replica.leading() {
            return Err(status::leader_error(&error));
        }
        let start = Instant::now();
        let asked = grantable(&request).min(PUSH_BATCH);
        let poll = match parse(&self.broker, caller, request, start) {
            Ok(poll) => poll,
            Err(error) => {
                let status = status::of(&error);
                refusals::log_status("ReceiveMessage", &status, None);
                self.broker.replica.metrics.rpc_completed(
                    Rpc::Receive,
                    status.code,
                    start.elapsed(),
                );
                return Ok(Box::pin(ResponseStream::status_only(status)));
            }
        };
        self.broker.delivery.release_repeated_attempt(&poll);
        let (result, response) = oneshot::channel();
        tokio::spawn(serve(Arc::clone(&self.broker), poll, asked, caller.bulk_receive, result));
        Ok(Box::pin(ResponseStream { state: State::Waiting(response) }))
    }
}

/// A push consumer asks for all the room in its cache, and sleeps for a second if a response fills
/// that. So it gets at most half.
fn grantable(request: &ReceiveMessageRequest) -> usize {
    let asked = usize::try_from(request.batch_size).unwrap_or(0);
    if request.auto_renew { asked.div_ceil(2) } else { asked }
}

fn parse(
    broker: &Broker,
    caller: &Caller,
    request: ReceiveMessageRequest,
    now: Instant,
) -> Result<ReceiveRequest, Error> {
    let batch = grantable(&request);
    let client = caller.client_id.clone().ok_or(Error::NoClientId)?;
    let group = ConsumerGroup::from_resource(request.group.as_ref())?;
    let queue = request.message_queue.unwrap_or_default();
    let topic = Topic::from_resource(queue.topic.as_ref())?;
    let filter = broker.clients.filters.filter(request.filter_expression.as_ref())?;
    let asked = request.invisible_duration.as_ref().map(|d| clock::duration(d).unwrap_or_default());
    let invisible =
        invisible_duration(request.auto_renew, asked, broker.replica.tunables().invisible_min)?;
    let asked =
        request.long_polling_timeout.as_ref().map(|d| clock::duration(d).unwrap_or_default());
    let wait = polling_time(asked, caller.remaining(now))?;
    let is_bulk = caller.bulk_receive && !request.auto_renew;
    let most = if is_bulk { limits::BULK_RECEIVE_BATCH } else { limits::RECEIVE_BATCH };
    Ok(ReceiveRequest {
        client,
        group,
        topic,
        queue: QueueId::try_from(queue.id).ok(),
        filter,
        batch: batch.clamp(1, most),
        invisible,
        auto_renew: request.auto_renew,
        // Go's push consumer goes on with a batch while it retries one of its messages.
        reorders_batches: request.auto_renew && caller.language == Language::Golang,
        attempt_id: attempt_id(request.attempt_id.as_deref()),
        call: caller.call,
        wait_until: now + wait,
        deadline: caller.deadline,
    })
}

/// The id is an opaque string chosen by the client, so its hash serves equally well.
fn attempt_id(text: Option<&str>) -> Option<u64> {
    text.filter(|text| !text.is_empty()).map(tag_hash)
}

type Outcome = Result<Batch, Error>;

/// Waits for messages, pops them and passes them to the stream. Nothing is popped for a client that
/// disconnects while it waits.
async fn serve(
    broker: Arc<Broker>,
    poll: ReceiveRequest,
    asked: usize,
    crc32: bool,
    mut result: oneshot::Sender<Outcome>,
) {
    let start = Instant::now();
    let registration =
        broker.clients.current_filters.register(poll.subscriber(), poll.filter.clone());
    let asked = if poll.auto_renew { asked } else { poll.batch };
    let outcome = loop {
        let found = tokio::select! {
            () = result.closed() => return,
            found = broker.delivery.find_at_pace(&poll, asked) => found,
        };
        match found {
            Ok(None) => break Ok(Delivery::default()),
            Err(error) => break Err(error),
            Ok(Some(pending_pop)) => {
                let is_last = pending_pop.is_final_skip() && Instant::now() >= poll.wait_until;
                let taken = if crc32 {
                    broker.delivery.take_with_crc32(&poll, pending_pop).await
                } else {
                    broker.delivery.take(&poll, pending_pop).await
                };
                match taken {
                    // Other calls or the previous leader won these messages, but others may be
                    // available. So try again, even if the polling time has elapsed.
                    Ok(delivery) if delivery.messages.is_empty() && !is_last && poll.has_time() => {
                    }
                    other => break other,
                }
            }
        }
    };
    drop(registration);
    if let Some(delivery) = outcome.as_ref().ok().filter(|delivery| !delivery.messages.is_empty()) {
        if !poll.auto_renew {
            broker.delivery.note_simple_response(&poll, &delivery.messages);
        } else if asked > poll.batch {
            broker.delivery.note_pace(&poll, delivery);
        }
    }

    let status = match &outcome {
        Ok(delivery) if delivery.messages.is_empty() => status::no_new_message(),
        Ok(_) => status::ok(),
        Err(error) => status::of(error),
    };
    refusals::log_status("ReceiveMessage", &status, Some(poll.group.as_str()));
    broker.replica.metrics.rpc_completed(Rpc::Receive, status.code, start.elapsed());
    let outcome = outcome.map(|delivery| Batch::new(broker, &poll, delivery));
    // If the receiver is gone, dropping the batch releases its messages.
    let _ = result.send(outcome);
}

/// Messages being written to a client. If the access point gave the call an id, it reports the
/// outcome. Otherwise the messages are released if this is dropped before all are written.
struct Batch {
    broker: Arc<Broker>,
    rest: VecDeque<ReceiveMessageResponse>,
    unnamed: Option<DeliveryBatch>,
    written: usize,
    _delivery: Delivery,
}

impl Batch {
    fn new(broker: Arc<Broker>, poll: &ReceiveRequest, mut delivery: Delivery) -> Self {
        let messages = std::mem::take(&mut delivery.messages);
        let deliveries: Vec<Outgoing> = messages.iter().map(|message| message.outgoing).collect();
        let status = if messages.is_empty() { status::no_new_message() } else { status::ok() };
        let mut rest = VecDeque::with_capacity(messages.len() + 2);
        rest.push_back(item(Content::Status(status)));
        rest.extend(messages.into_iter().map(|m| item(Content::Message(m.message.bytes))));
        rest.push_back(item(Content::DeliveryTimestamp(wall_now().into())));
        let mut unnamed = None;
        if !deliveries.is_empty() {
            let delivery_batch = DeliveryBatch {
                group: poll.group.clone(),
                topic: poll.topic.clone(),
                client: poll.client.clone(),
                deliveries,
            };
            broker.delivery.remember_attempt(poll, &delivery_batch);
            match poll.call {
                Some(call) => broker.delivery.track_response(call, delivery_batch),
                None => unnamed = Some(delivery_batch),
            }
        }
        Batch { broker, rest, unnamed, written: 0, _delivery: delivery }
    }

    fn next(&mut self) -> Option<ReceiveMessageResponse> {
        let Some(next) = self.rest.pop_front() else {
            self.unnamed = None;
            return None;
        };
        self.written += usize::from(matches!(next.content, Some(Content::Message(_))));
        Some(next)
    }
}

impl Drop for Batch {
    fn drop(&mut self) {
        if let Some(delivery_batch) = self.unnamed.take() {
            self.broker.delivery.release_batch(
                delivery_batch,
                ResponseOutcome { passed: self.written, read: false },
            );
        }
    }
}

fn item(content: Content) -> ReceiveMessageResponse {
    ReceiveMessageResponse { content: Some(content) }
}

/// The response stream: status, messages, delivery timestamp.
struct ResponseStream {
    state: State,
}

enum State {
    Waiting(oneshot::Receiver<Outcome>),
    Writing(Box<Batch>),
    StatusOnly(VecDeque<ReceiveMessageResponse>),
    Done,
}

impl ResponseStream {
    fn status_only(status: v2::Status) -> Self {
        ResponseStream { state: State::only_status(status) }
    }
}

impl State {
    fn only_status(status: v2::Status) -> Self {
        let now = item(Content::DeliveryTimestamp(wall_now().into()));
        State::StatusOnly(VecDeque::from([item(Content::Status(status)), now]))
    }
}

impl Stream for ResponseStream {
    type Item = Result<ReceiveMessageResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            let next = match &mut self.state {
                State::Waiting(outcome) => match Pin::new(outcome).poll_outcome(context) {
                    Poll::Pending => return Poll::Pending,
                    Poll::Ready(Ok(batch)) => State::Writing(Box::new(batch)),
                    Poll::Ready(Err(error)) => match status::for_client(&error) {
                        Ok(status) => State::only_status(status),
                        // Nothing has been sent yet, so the gateway retries at the current leader.
                        Err(leader_error) => {
                            self.state = State::Done;
                            return Poll::Ready(Some(Err(refusal(&leader_error))));
                        }
                    },
                },
                State::Writing(batch) => match batch.next() {
                    Some(item) => return Poll::Ready(Some(Ok(item))),
                    None => State::Done,
                },
                State::StatusOnly(items) => match items.pop_front() {
                    Some(item) => return Poll::Ready(Some(Ok(item))),
                    None => State::Done,
                },
                State::Done => return Poll::Ready(None),
            };
            self.state = next;
        }
    }
}

trait PollOutcome {
    fn poll_outcome(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Outcome>;
}

impl PollOutcome for oneshot::Receiver<Outcome> {
    /// A dropped sender means that the server is stopping.
    fn poll_outcome(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Outcome> {
        self.poll(context).map(|result| result.unwrap_or(Err(Error::Stopped)))
    }
}
