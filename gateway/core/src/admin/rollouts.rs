//! The release of a rollout, on all broker groups of its topic.

use proto::admin::{Error, ReleaseRolloutRequest, ReleaseRolloutResponse};

use super::{AdminFanout, calls, merge::Responses};
use crate::Caller;

impl AdminFanout {
    pub(super) async fn release_rollout(
        &self,
        caller: &Caller,
        request: ReleaseRolloutRequest,
    ) -> Result<ReleaseRolloutResponse, Error> {
        let hosts = self.owners(caller, &request.topic, "").await?;
        let parts = self.call_each::<calls::ReleaseRollout>(caller, hosts, request).await;
        let parts = Responses::of(parts, |part| part.error.take());

        Ok(ReleaseRolloutResponse {
            error: parts.error_unless_known(),
            broker_names: parts.succeeded.into_iter().flat_map(|part| part.broker_names).collect(),
        })
    }
}
