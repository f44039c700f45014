//! Admin calls that the leader of a broker group with an earlier release does not have.

use std::marker::PhantomData;

use proto::legacy::refusal::Cause;
use proto::{BrokerName, admin::Error};
use tonic::{Code, Request, Status, transport::Channel};

use super::{
    AdminFanout,
    calls::Call,
    fanout::{chosen, rejected},
};
use crate::{
    Caller, Local,
    forward::{channels::Lane, operation::Operation, retry::Failure},
};

fn too_old() -> String {
    format!("its leader {} without this feature", Cause::EarlierRelease)
}

impl AdminFanout {
    /// Reads from the leader of one broker group. The response is empty if it lacks the call.
    pub(super) async fn call_if_known<O: Call<Response: Default>>(
        &self,
        caller: &Caller,
        request: O::Request,
        broker_name: fn(&O::Request) -> &str,
    ) -> Result<O::Response, Error> {
        let group = self.one_group(caller, broker_name(&request)).await?;
        let response = self.call::<IfKnown<O>>(caller, &group, request).await;
        response.map(Option::unwrap_or_default)
    }

    /// Calls the leader of the named broker group, or of the only one. A leader that lacks the call
    /// rejects it.
    pub(super) async fn call_newer<O: Call>(
        &self,
        caller: &Caller,
        request: O::Request,
        broker_name: fn(&O::Request) -> &str,
    ) -> Result<O::Response, Error> {
        let broker_name = broker_name(&request);
        let named = (!broker_name.is_empty()).then(|| broker_name.to_owned());
        let [group] = &chosen(&self.groups(caller).await?, named.as_slice())?[..] else {
            return Err(rejected("there are several broker groups; name one".to_owned()));
        };
        self.call_newer_at::<O>(caller, group, request).await
    }

    /// Like [`Self::call`]. A leader that lacks the call rejects it.
    pub(super) async fn call_newer_at<O: Call>(
        &self,
        caller: &Caller,
        group: &BrokerName,
        request: O::Request,
    ) -> Result<O::Response, Error> {
        let response = self.call::<IfKnown<O>>(caller, group, request).await?;
        response.ok_or_else(|| rejected(format!("{group}: {}", too_old())))
    }

    /// Like [`Self::call_each`]. A leader that lacks the call rejects it.
    pub(super) async fn call_each_newer<O: Call>(
        &self,
        caller: &Caller,
        groups: Vec<BrokerName>,
        request: O::Request,
    ) -> Vec<(BrokerName, Result<O::Response, Error>)> {
        let refusal = || rejected(too_old());
        let responses = self.call_each::<IfKnown<O>>(caller, groups, request).await.into_iter();
        responses
            .map(|(name, result)| (name, result.and_then(|response| response.ok_or_else(refusal))))
            .collect()
    }
}

/// Its response is `None` if the leader lacks the call.
pub(super) struct IfKnown<O>(PhantomData<O>);

impl<O: Call> Call for IfKnown<O> {
    fn is_idempotent(request: &Self::Request) -> bool {
        O::is_idempotent(request)
    }
}

impl<O: Operation> Operation for IfKnown<O> {
    type Request = O::Request;
    type Response = Option<O::Response>;
    const LANE: Lane = O::LANE;

    fn mark_unconfirmed(response: Self::Response) -> Self::Response {
        response.map(O::mark_unconfirmed)
    }

    async fn local(
        local: &dyn Local,
        caller: &Caller,
        request: Self::Request,
    ) -> Result<Self::Response, Failure> {
        O::local(local, caller, request).await.map(Some)
    }

    async fn remote(
        channel: Channel,
        request: Request<Self::Request>,
    ) -> Result<Self::Response, Status> {
        match O::remote(channel, request).await {
            Err(status) if status.code() == Code::Unimplemented => Ok(None),
            response => response.map(Some),
        }
    }
}
