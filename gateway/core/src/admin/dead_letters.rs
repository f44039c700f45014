//! Redrives and resends dead letters.

use proto::admin::{
    Error, RedriveDeadLettersRequest, RedriveDeadLettersResponse, ResendDeadLettersRequest,
    ResendDeadLettersResponse,
};

use super::{AdminFanout, calls, merge::Responses};
use crate::Caller;

impl AdminFanout {
    pub(super) async fn redrive_dead_letters(
        &self,
        caller: &Caller,
        request: RedriveDeadLettersRequest,
    ) -> Result<RedriveDeadLettersResponse, Error> {
        let groups = self.groups(caller).await?;
        let responses = self.call_each::<calls::RedriveDeadLetters>(caller, groups, request).await;
        let responses = Responses::of(responses, |response| response.error.take());
        Ok(RedriveDeadLettersResponse {
            error: responses.error(),
            count: responses.succeeded.iter().map(|response| response.count).sum(),
            other_groups: responses.succeeded.iter().flat_map(|a| a.other_groups.clone()).collect(),
        })
    }

    pub(super) async fn resend_dead_letters(
        &self,
        caller: &Caller,
        request: ResendDeadLettersRequest,
    ) -> Result<ResendDeadLettersResponse, Error> {
        let group = vec![self.one_group(caller, &request.broker_name).await?];
        let mut responses =
            self.call_each::<calls::ResendDeadLetters>(caller, group, request).await;
        let (_, response) = responses.remove(0);
        response
    }
}
