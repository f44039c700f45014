//! Counts or skips the retries of classic consumers, on all broker groups of their retry topic.

use proto::{
    ConsumerGroup,
    admin::{Error, SkipRetriesRequest, SkipRetriesResponse},
    remoting,
};

use super::{AdminFanout, calls, fanout::rejected, merge::Responses};
use crate::{Caller, status::Refusal};

impl AdminFanout {
    pub(super) async fn skip_retries(
        &self,
        caller: &Caller,
        request: SkipRetriesRequest,
    ) -> Result<SkipRetriesResponse, Error> {
        let group: ConsumerGroup =
            request.group.parse().map_err(|error| Refusal::from(error).to_admin())?;
        if request.from.is_some() && request.broker_name.is_empty() {
            return Err(rejected("a cursor needs a broker name".to_owned()));
        }
        if !request.broker_name.is_empty() {
            return self
                .call_named::<calls::SkipRetries>(caller, request, |r| &r.broker_name)
                .await;
        }

        // A client may send a retry to a broker group that does not have the message's own topic.
        let hosts = self.current_hosts(caller, &remoting::retry_topic(&group)).await?;
        let hosts = hosts.unwrap_or_default();
        let parts = self.call_each::<calls::SkipRetries>(caller, hosts, request).await;
        let parts = Responses::of(parts, |part| part.error.take());

        Ok(SkipRetriesResponse {
            error: parts.error(),
            pages: parts.succeeded.into_iter().flat_map(|part| part.pages).collect(),
        })
    }
}
