//! Tracks a receive response while it is streamed to the client.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures::Stream;
use prost::Message as _;
use proto::{
    BrokerName, ReceiptHandle,
    clock::wall_now,
    hop::CallId,
    session,
    v2::{self, ReceiveMessageResponse, receive_message_response::Content},
};
use tonic::Status;
use tracing::debug;

use crate::{ReceiveStream, forward::delivery_reports::DeliveryReports};

/// A receive call to a leader. Dropping it reports its outcome to that leader.
pub(crate) struct ReceiveCall {
    reports: Arc<DeliveryReports>,
    group: BrokerName,
    pub(crate) id: CallId,
    /// Number of messages passed to the client.
    passed: u32,
    /// The client has read the stream to its end.
    read: bool,
    /// There is nothing to report.
    settled: bool,
    auto_renew: bool,
}

impl ReceiveCall {
    pub(crate) fn begin(
        reports: &Arc<DeliveryReports>,
        group: &BrokerName,
        auto_renew: bool,
    ) -> Self {
        let reports = Arc::clone(reports);
        let group = group.clone();
        let id = reports.next_call_id();
        Self { reports, group, id, passed: 0, read: false, settled: false, auto_renew }
    }

    /// Skips the report: the call is known not to have been applied.
    pub(crate) fn skip_report(mut self) {
        self.settled = true;
    }
}

impl Drop for ReceiveCall {
    fn drop(&mut self) {
        let Self { id, passed, read, .. } = *self;
        if !self.settled {
            self.reports.push(
                &self.group,
                session::Answer { call: id.number, passed, read, delivery_id: None },
            );
        }
    }
}

/// The response stream that the client reads.
pub(crate) struct TrackedStream {
    call: ReceiveCall,
    parts: ReceiveStream,
    started: bool,
    truncated: bool,
    /// Of a response to a push consumer.
    delivery_id: Option<u64>,
}

impl TrackedStream {
    /// Wraps the response stream of `call`.
    pub(crate) fn new(call: ReceiveCall, parts: ReceiveStream) -> Self {
        Self { call, parts, started: false, truncated: false, delivery_id: None }
    }

    /// Ends the stream normally when the leader fails mid-response, since on an error clients would
    /// discard the messages received so far. The rest is redelivered.
    fn end_truncated(&mut self, status: &Status) -> ReceiveMessageResponse {
        debug!(call = self.call.id.number, %status, "response stream failed");
        self.truncated = true;
        self.parts = Box::pin(futures::stream::empty());
        ReceiveMessageResponse { content: Some(Content::DeliveryTimestamp(wall_now().into())) }
    }
}

fn delivery_id(message: &Bytes) -> Option<u64> {
    let handle = v2::Message::decode(message.clone()).ok()?.system_properties?.receipt_handle?;
    Some(handle.parse::<ReceiptHandle>().ok()?.delivery)
}

impl Stream for TrackedStream {
    type Item = Result<ReceiveMessageResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let part = std::task::ready!(self.parts.as_mut().poll_next(context));
        Poll::Ready(match part {
            Some(Err(status)) if self.started => Some(Ok(self.end_truncated(&status))),
            Some(part) => {
                self.started = true;
                if let Ok(ReceiveMessageResponse { content: Some(Content::Message(message)) }) =
                    &part
                {
                    if self.call.auto_renew && self.call.passed == 0 {
                        self.delivery_id = delivery_id(message);
                    }
                    self.call.passed += 1;
                }
                Some(part)
            }
            None => {
                self.call.read = true;
                if let Some(id) = self.delivery_id.take().filter(|_| !self.truncated) {
                    let report = session::Answer::of_delivery(id, self.call.passed);
                    self.call.reports.push(&self.call.group, report);
                }
                // A response without messages needs no report, unless it was truncated.
                self.call.settled = self.call.passed == 0 && !self.truncated;
                None
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, StreamExt, stream};
    use proto::v2;

    use super::*;

    fn part(content: Content) -> Result<ReceiveMessageResponse, Status> {
        Ok(ReceiveMessageResponse { content: Some(content) })
    }

    fn status() -> Result<ReceiveMessageResponse, Status> {
        part(Content::Status(v2::Status::default()))
    }

    fn message() -> Result<ReceiveMessageResponse, Status> {
        part(Content::Message(Bytes::new()))
    }

    /// The reports for a response with these parts, of which the client reads `taken`.
    fn reports_of(
        parts: Vec<Result<ReceiveMessageResponse, Status>>,
        taken: usize,
    ) -> Vec<session::Answer> {
        let reports = Arc::new(DeliveryReports::new(1));
        let group: BrokerName = "broker-a".parse().expect("valid");
        let mut response = TrackedStream::new(
            ReceiveCall::begin(&reports, &group, false),
            Box::pin(stream::iter(parts)),
        );
        for _ in 0..taken {
            response.next().now_or_never().expect("at once");
        }
        drop(response);
        reports.since(&group, 0, 9).0
    }

    fn report(passed: u32, read: bool) -> Vec<session::Answer> {
        vec![session::Answer { call: 0, passed, read, delivery_id: None }]
    }

    #[test]
    fn an_answer_is_read_when_its_end_was_asked_for() {
        let parts = || vec![status(), message(), message()];
        assert_eq!(reports_of(parts(), 4), report(2, true));
        assert_eq!(reports_of(parts(), 3), report(2, false));
        assert_eq!(reports_of(parts(), 2), report(1, false));
        assert_eq!(reports_of(parts(), 0), report(0, false), "it may have been on its way");
    }

    #[test]
    fn an_empty_answer_is_no_news() {
        assert_eq!(reports_of(vec![status()], 2), []);
    }

    #[test]
    fn what_broke_off_ends_with_what_came() {
        let broken = || Err(Status::unavailable("the leader dies"));
        assert_eq!(reports_of(vec![status(), message(), broken()], 4), report(1, true));
        assert_eq!(reports_of(vec![status(), broken()], 3), report(0, true));
        assert_eq!(reports_of(vec![broken()], 1), report(0, false));
    }
}
