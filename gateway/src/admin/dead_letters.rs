//! Redrives and resends dead letters. A leader does either once for each, so a retry is safe.

use proto::admin::{
    Error, RedriveDeadLettersRequest, RedriveDeadLettersResponse, ResendDeadLettersRequest,
    ResendDeadLettersResponse,
};

use super::{Fanout, calls};
use crate::Caller;

impl Fanout {
    pub(super) async fn redrive_dead_letters(
        &self,
        caller: &Caller,
        request: RedriveDeadLettersRequest,
    ) -> Result<RedriveDeadLettersResponse, Error> {
        let responses =
            self.call_all::<calls::RedriveDeadLetters>(caller, request, |a| a.error.take()).await?;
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
            self.call_each_newer::<calls::ResendDeadLetters>(caller, group, request).await;
        let (_, response) = responses.remove(0);
        response
    }
}
