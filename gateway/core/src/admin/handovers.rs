//! The hand-overs of message groups, across all broker groups.

use proto::admin::{Error, ListHandoversRequest, ListHandoversResponse};

use super::{AdminFanout, calls, fanout::rejected, merge::Responses};
use crate::Caller;

impl AdminFanout {
    pub(super) async fn handovers(
        &self,
        caller: &Caller,
        request: ListHandoversRequest,
    ) -> Result<ListHandoversResponse, Error> {
        let groups = match request.topic.as_str() {
            "" if request.group.is_empty() => {
                return Err(rejected("name a topic or a consumer group".to_owned()));
            }
            "" => self.groups(caller).await?,
            topic => self.owners(caller, topic, "").await?,
        };
        let parts = self.call_each::<calls::ListHandovers>(caller, groups, request).await;
        let parts = Responses::of(parts, |part| part.error.take());
        let mut merged = ListHandoversResponse { error: parts.error(), ..Default::default() };
        for part in parts.succeeded {
            merged.held.extend(part.held);
            merged.backlogs.extend(part.backlogs);
            merged.unconfirmed.extend(part.unconfirmed);
        }
        Ok(merged)
    }
}
