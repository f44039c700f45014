//! Long polls, which end early when this node stops.

use std::time::Duration;

use crate::{
    access_point::AccessPoint,
    forward::{forwarder::Passage, operation::Operation},
    status::Refusal,
};

/// How long the final attempt of a poll waits for a leader when this node stops.
const LAST_LOOK: Duration = Duration::from_millis(500);

impl AccessPoint {
    /// Waits for messages until this node stops, since its server does not wait for every poll to
    /// end. An empty response must still be accurate, so the poll then makes a final attempt, which
    /// `at_once` modifies not to wait.
    pub(crate) async fn poll<O: Operation>(
        &self,
        passage: &Passage<'_>,
        mut request: O::Request,
        at_once: fn(&mut O::Request),
    ) -> Result<O::Response, Refusal> {
        let forwarder = &self.inner.forwarder;
        let mut closing = self.inner.closing();
        let is_closing = *closing.borrow();
        if !is_closing {
            tokio::select! {
                answer = forwarder.call_by_ref::<O>(passage, &request) => return answer,
                _ = closing.wait_for(|closing| *closing) => {}
            }
        }
        at_once(&mut request);
        let passage = Passage { hold: LAST_LOOK.min(passage.hold), ..*passage };
        forwarder.call::<O>(&passage, request).await
    }
}
