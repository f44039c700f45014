//! Sends back the broadcasting consumers that cannot follow "offset moved".
//!
//! Older Java clients drop the queue at that response, and take it up again from their offset file,
//! which they have not updated. They then repeat the pull forever, or start at the queue's end. But
//! they continue wherever an empty response tells them to.

use gateway_core::local::pull::ClassicPull;
use proto::classic::Response;

use super::PullOps;

/// The version ordinal of Java 5.3.2, which is known to save a corrected offset.
const SAVES_CORRECTED_OFFSET: i32 = 477;

impl PullOps {
    pub(super) fn adapt_rewind(&self, request: &ClassicPull, response: &mut Response) {
        let ClassicPull { group, queue, reader, .. } = request;
        if !response.moved || response.offset() >= request.offset.0 {
            return;
        }

        let is_push_pull = self.is_push_consumer(request);
        let may_broadcast = reader.broadcasts
            || (reader.expects_heartbeat
                && response.committed == 0
                && self.view.read(|state| state.may_have_forked(&queue.topic, queue.id)));
        if !is_push_pull || !may_broadcast {
            return;
        }

        if let Some(client) = self.clients.classic.client_of(group, request.client.as_ref()) {
            response.moved = client.language != "JAVA" || client.version >= SAVES_CORRECTED_OFFSET;
        } else {
            // The client repeats the pull, until its heartbeat has said what it is.
            *response = Response { no_subscription: true, ..Response::default() };
        }
    }
}
