//! Membership calls, which go to the leader of one broker group.

use proto::{
    BrokerName,
    admin::{
        ChangeMembershipRequest, ChangeMembershipResponse, Error, RaftStatusRequest,
        RaftStatusResponse,
    },
};

use super::{Fanout, calls, fanout::chosen};
use crate::{Caller, forward::retry::Retry};

impl Fanout {
    /// The change is idempotent, so it is retried on the next leader if the first one fails before
    /// it responds.
    pub(super) async fn change_members(
        &self,
        caller: &Caller,
        request: ChangeMembershipRequest,
    ) -> Result<ChangeMembershipResponse, Error> {
        let group = self.one_group(caller, &request.broker_name).await?;
        self.call::<calls::ChangeMembership>(caller, &group, Retry::Idempotent, request).await
    }

    pub(super) async fn raft_status_of(
        &self,
        caller: &Caller,
        request: RaftStatusRequest,
    ) -> Result<RaftStatusResponse, Error> {
        let group = self.one_group(caller, &request.broker_name).await?;
        self.call::<calls::RaftStatus>(caller, &group, Retry::Idempotent, request).await
    }

    pub(super) async fn one_group(&self, caller: &Caller, name: &str) -> Result<BrokerName, Error> {
        let groups = self.groups(caller).await?;
        let mut chosen = chosen(&groups, &[name.to_owned()])?;
        Ok(chosen.pop().expect("one name gives one group"))
    }
}
