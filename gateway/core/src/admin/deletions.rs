//! Deletes a topic or a consumer group in every broker group.
//!
//! If one does not confirm that, the others record the deletion, and it catches up from them.

use std::time::{Duration, Instant};

use proto::{
    BrokerName,
    admin::{
        AlterSpecRequest, ChangeRequest, ChangeResponse, Error, LimitedKind, MissedDeletion,
        change_request::Change,
    },
};

use super::{Fanout, calls, merge::Responses, settings::next_version};
use crate::Caller;

/// The time that a frozen broker group must leave for the record, unless that is over a quarter.
const RECORD_TIME: Duration = Duration::from_secs(2);

impl Fanout {
    /// `change` is the deletion of `name`.
    pub(super) async fn delete(
        &self,
        caller: &Caller,
        kind: LimitedKind,
        name: &str,
        change: Change,
    ) -> Result<ChangeResponse, Error> {
        let mut deletion = MissedDeletion::default();
        deletion.kind = kind.into();
        name.clone_into(&mut deletion.name);
        deletion.version = next_version(0);

        let groups = self.groups(caller).await?;
        let mut hurried = caller.clone();
        if groups.len() > 1 {
            hurried.deadline -= RECORD_TIME.min(caller.remaining(Instant::now()) / 4);
        }

        let request = ChangeRequest { change: Some(change) };
        let responses = self.call_each::<calls::Change>(&hurried, groups, request).await;
        let mut confirmed = Vec::new();
        for (group, response) in &responses {
            if response.as_ref().is_ok_and(|response| response.error.is_none()) {
                confirmed.push(group.clone());
            }
        }

        let responses = Responses::of(responses, |response| response.error.take());
        let Some(mut error) = responses.error_unless_known() else {
            let absent = !responses.succeeded.is_empty()
                && responses.succeeded.iter().all(|response| response.absent);
            return Ok(ChangeResponse { error: None, absent });
        };

        if self.record_deletion(caller, confirmed, deletion).await {
            error.message.push_str(
                "; the other broker groups have made the deletion, and the rest follow when they return, unless it is in use there",
            );
        }
        Err(error)
    }

    /// Returns whether any of the broker groups has recorded it. Those below feature level 10 refuse.
    async fn record_deletion(
        &self,
        caller: &Caller,
        groups: Vec<BrokerName>,
        deletion: MissedDeletion,
    ) -> bool {
        let mut request = AlterSpecRequest::default();
        request.missed_deletion = Some(deletion);

        let responses = self.call_each::<calls::AlterSpec>(caller, groups, request).await;
        !Responses::of(responses, |response| response.error.take()).succeeded.is_empty()
    }
}
