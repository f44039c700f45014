//! Makes a consumer group forget a topic, on all broker groups of the topic.

use proto::{
    BrokerName,
    admin::{Error, ForgetTopicRequest, ForgetTopicResponse, error::Fate},
};

use super::{AdminFanout, calls, merge::Responses};
use crate::Caller;

impl AdminFanout {
    /// Changes nothing unless every broker group has accepted a dry run.
    pub(super) async fn forget(
        &self,
        caller: &Caller,
        request: ForgetTopicRequest,
    ) -> Result<ForgetTopicResponse, Error> {
        let hosts = self.owners(caller, &request.topic, "").await?;

        let dry_run = ForgetTopicRequest { dry_run: true, ..request.clone() };
        let checked = self.forget_on(caller, hosts.clone(), dry_run).await;
        if let Some(error) = checked.error {
            let fate = if error.fate() == Fate::Rejected { Fate::Rejected } else { Fate::NotDone };
            let message = format!("nothing was changed anywhere: {}", error.message);
            return Err(Error { fate: fate.into(), message, cause: error.cause });
        }
        if request.dry_run {
            return Ok(checked);
        }

        Ok(self.forget_on(caller, hosts, request).await)
    }

    async fn forget_on(
        &self,
        caller: &Caller,
        hosts: Vec<BrokerName>,
        request: ForgetTopicRequest,
    ) -> ForgetTopicResponse {
        let parts = self.call_each::<calls::ForgetTopic>(caller, hosts, request).await;
        let parts = Responses::of(parts, |part| part.error.take());

        ForgetTopicResponse {
            error: parts.error(),
            unread: parts.succeeded.into_iter().flat_map(|part| part.unread).collect(),
        }
    }
}
