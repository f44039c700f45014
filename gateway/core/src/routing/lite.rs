//! Routes changes of lite subscriptions. A lite topic is stored in the broker group that its name
//! hashes to, like a message group.

use futures::future::join_all;
use proto::{
    Topic,
    v2::{
        LiteSubscriptionAction as Action, SyncLiteSubscriptionRequest, SyncLiteSubscriptionResponse,
    },
};
use tonic::metadata::MetadataMap;

use crate::{
    Caller, Gateway,
    forward::operation::SyncLiteSubscription,
    routing::placement::fifo_queue,
    status::{self, Refusal},
};

impl Gateway {
    /// A partial change goes to the broker groups that store its lite topics, and so does not
    /// depend on the others. A complete set goes to all: after the placement has changed, older
    /// messages are in another group.
    pub(crate) async fn sync_lite(
        &self,
        caller: &Caller,
        metadata: &MetadataMap,
        request: SyncLiteSubscriptionRequest,
    ) -> Result<SyncLiteSubscriptionResponse, Refusal> {
        if caller.client_id.is_none() {
            return Err(Refusal::ClientIdRequired);
        }
        let route =
            self.topic(caller, &Topic::from_resource(request.topic.as_ref())?, false).await?;
        let partial = matches!(request.action(), Action::PartialAdd | Action::PartialRemove)
            && !request.lite_topic_set.is_empty();
        let calls = route.placement.iter().filter_map(|(group, _)| {
            let mut part = request.clone();
            part.lite_topic_set.retain(|name| !partial || fifo_queue(&route, name).0 == group);
            let needed = !partial || !part.lite_topic_set.is_empty();
            needed.then(|| {
                self.forward_idempotent::<SyncLiteSubscription>(caller, metadata, group, part)
            })
        });
        let ok = status::ok();
        for response in join_all(calls).await {
            let response = response?;
            if response.status.as_ref().is_none_or(|status| status.code != ok.code) {
                return Ok(response);
            }
        }
        Ok(SyncLiteSubscriptionResponse { status: Some(ok) })
    }
}
