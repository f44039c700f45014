//! Merges the traces of a message from all broker groups.

use proto::{
    admin::{Error, QueryTracesRequest, QueryTracesResponse},
    clock::wall_now,
    trace,
};

use super::{AdminFanout, calls, fanout::rejected};
use crate::Caller;

impl AdminFanout {
    /// Clients write their traces to any broker group, so all are asked. One that fails is a gap in
    /// the timeline.
    pub(super) async fn traces(
        &self,
        caller: &Caller,
        request: QueryTracesRequest,
    ) -> Result<QueryTracesResponse, Error> {
        if request.message_id.is_empty() == request.key.is_empty() {
            return Err(rejected("the request must have either a message id or a key".to_owned()));
        }

        let groups = self.groups(caller).await?;
        let topic = request.topic.clone();
        let responses = self.call_each::<calls::QueryTraces>(caller, groups, request).await;

        let mut parts = Vec::new();
        let mut failures = Vec::new();
        for (name, response) in responses {
            match response.and_then(|mut part| part.error.take().map_or(Ok(part), Err)) {
                Ok(part) => parts.push(part),
                Err(error) => failures.push((name, error)),
            }
        }

        if parts.is_empty()
            && let Some((_, error)) = failures.pop()
        {
            return Err(error);
        }

        let unknown = failures.into_iter().map(|(name, error)| {
            let cause = format!("its traces could not be read: {}", error.message);
            trace::gap_event(name.as_str(), wall_now().0, cause)
        });
        Ok(trace::merge(&topic, parts, unknown.collect()))
    }
}
