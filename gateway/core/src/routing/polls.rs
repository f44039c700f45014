//! Long polls, which end early when this node releases its clients.

use std::time::Duration;

use crate::{
    Gateway,
    forward::{forwarder::ForwardContext, operation::Operation},
    status::Refusal,
};

/// How long the final attempt of a poll waits for a leader when this node stops.
const FINAL_ATTEMPT_TIMEOUT: Duration = Duration::from_millis(500);

impl Gateway {
    /// Waits for messages until this node releases its clients, which does not wait for every poll
    /// to end. An empty response must still be accurate, so the poll then makes a final attempt, which
    /// `at_once` modifies not to wait.
    pub(crate) async fn poll<O: Operation>(
        &self,
        context: &ForwardContext<'_>,
        mut request: O::Request,
        at_once: fn(&mut O::Request),
    ) -> Result<O::Response, Refusal> {
        let forwarder = &self.inner.forwarder;
        tokio::select! {
            biased;
            () = self.inner.released() => {}
            response = forwarder.call_by_ref::<O>(context, &request) => return response,
        }
        at_once(&mut request);
        let context = ForwardContext { hold: FINAL_ATTEMPT_TIMEOUT.min(context.hold), ..*context };
        forwarder.call::<O>(&context, request).await
    }
}
