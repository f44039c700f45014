//! The `Change` RPC. A setting is written to all broker groups under one version.

use proto::{
    BrokerName,
    admin::{
        ChangeRequest, ChangeResponse, Error, LimitedKind, LiveSetting, Quota,
        change_request::Change,
    },
    clock,
};

use super::{
    AdminFanout, calls,
    fanout::{chosen, rejected},
    merge::Responses,
};
use crate::Caller;

/// A version higher than `known`.
pub(super) fn next_version(known: u64) -> u64 {
    clock::wall_now().0.max(known + 1)
}

impl AdminFanout {
    /// Applies a change. The target of a deletion is reported absent only if no group has it.
    pub(super) async fn apply_change(
        &self,
        caller: &Caller,
        request: ChangeRequest,
    ) -> Result<ChangeResponse, Error> {
        let change = request
            .change
            .ok_or_else(|| rejected("the change is missing or unknown".to_owned()))?;
        match change {
            Change::DeleteTopic(_) | Change::DeleteGroup(_) => {
                return self.delete(caller, change).await;
            }
            Change::RetireTopic(retire) => self.retire(caller, retire).await?,
            Change::PutLiveSetting(setting) => self.put_live_setting(caller, setting).await?,
            Change::PutQuota(quota) => self.put_quota(caller, quota).await?,
        }
        Ok(ChangeResponse::default())
    }

    /// A broker group that does not confirm the deletion keeps what it has, until it is repeated.
    async fn delete(&self, caller: &Caller, deletion: Change) -> Result<ChangeResponse, Error> {
        let request = ChangeRequest { change: Some(deletion) };
        let mut answers =
            self.call_each::<calls::Change>(caller, self.groups(caller).await?, request).await;
        answers.retain(|(_, answer)| !answer.as_ref().is_ok_and(|response| response.absent));

        let absent = answers.is_empty();
        let responses = Responses::of(answers, |response| response.error.take());
        Ok(ChangeResponse { error: responses.error_of_change(), absent })
    }

    /// The time is a high enough version, unless an access point whose clock is ahead has made the
    /// last change. A leader then rejects it, and only then are the stored quotas read.
    async fn put_quota(&self, caller: &Caller, mut quota: Quota) -> Result<(), Error> {
        check_effect(caller, &quota).map_err(rejected)?;

        quota.version = next_version(0);
        let mut responses = self.write_quota(caller, &quota).await?;

        if responses.has_rejection() {
            let stored = self.stored_quota_version(caller, &quota).await?;
            if stored > quota.version {
                quota.version = next_version(stored);
                responses = self.write_quota(caller, &quota).await?;
            }
        }

        responses.error_of_change().map_or(Ok(()), Err)
    }

    async fn write_quota(
        &self,
        caller: &Caller,
        quota: &Quota,
    ) -> Result<Responses<ChangeResponse>, Error> {
        let request = ChangeRequest { change: Some(Change::PutQuota(quota.clone())) };
        self.call_all::<calls::Change>(caller, request, |response| response.error.take()).await
    }

    /// The highest version among the broker groups that respond. It lists all their quotas.
    async fn stored_quota_version(&self, caller: &Caller, quota: &Quota) -> Result<u64, Error> {
        let lists = self.stored_quotas(caller, &self.groups(caller).await?).await;
        let known = lists.iter().flat_map(|(_, list)| list).flatten();
        let known = known.filter(|known| known.kind == quota.kind && known.name == quota.name);
        Ok(known.map(|known| known.version).max().unwrap_or(0))
    }

    /// Changes a live setting in one broker group or in all. Each leader validates it against its
    /// own configuration, so some may accept it and others reject it; the error names the latter.
    async fn put_live_setting(
        &self,
        caller: &Caller,
        mut setting: LiveSetting,
    ) -> Result<(), Error> {
        setting.version = next_version(0);
        let groups = self.groups(caller).await?;
        let named = [setting.broker_name.clone()];
        let named = if setting.broker_name.is_empty() { &[][..] } else { &named[..] };
        let groups = chosen(&groups, named)?;
        let request = ChangeRequest { change: Some(Change::PutLiveSetting(setting)) };
        let responses = self.call_each::<calls::Change>(caller, groups, request).await;
        let responses = Responses::of(responses, |response| response.error.take());
        responses.error_of_change().map_or(Ok(()), Err)
    }

    /// Applies one change in one broker group.
    pub(super) async fn change_at(
        &self,
        caller: &Caller,
        group: &BrokerName,
        request: ChangeRequest,
    ) -> Result<(), Error> {
        let response = self.call::<calls::Change>(caller, group, request).await;
        let responses =
            Responses::of(vec![(group.clone(), response)], |response| response.error.take());
        responses.error().map_or(Ok(()), Err)
    }
}

/// Refuses a quota that would limit nothing. Any quota may be lifted.
fn check_effect(caller: &Caller, quota: &Quota) -> Result<(), String> {
    let name = &quota.name;
    let access = caller.access.as_ref().filter(|access| access.tenant().is_some());

    match quota.kind() {
        _ if quota.messages_per_second == 0 && quota.bytes_per_second == 0 => Ok(()),
        LimitedKind::Client if name.contains('*') => Err(format!(
            "a client's quota takes one id, so {name} would limit nothing; to limit all clients of a \
             team, set the quota of its user"
        )),
        LimitedKind::User => match access {
            Some(access) if access.knows_user(name) => Ok(()),
            Some(_) => Err(format!("user {name} does not exist")),
            None => Err("the quota of a user needs auth.mode = enforce".to_owned()),
        },
        LimitedKind::Topic
        | LimitedKind::Group
        | LimitedKind::Client
        | LimitedKind::Unspecified => Ok(()),
    }
}
