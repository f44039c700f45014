//! Admin reads that the leader of a broker group with an earlier release does not have.

use std::marker::PhantomData;

use proto::admin::Error;
use tonic::{Code, Request, Status, transport::Channel};

use super::Fanout;
use crate::{
    Caller, Local,
    forward::{
        channels::Lane,
        operation::Operation,
        retry::{Failure, Retry},
    },
};

impl Fanout {
    /// Reads from the leader of one broker group. The response is empty if it lacks the call.
    pub(super) async fn call_if_known<O: Operation<Response: Default>>(
        &self,
        caller: &Caller,
        broker_name: &str,
        request: O::Request,
    ) -> Result<O::Response, Error> {
        let group = self.one_group(caller, broker_name).await?;
        self.call::<OrEmpty<O>>(caller, &group, Retry::Idempotent, request).await
    }
}

struct OrEmpty<O>(PhantomData<O>);

impl<O: Operation<Response: Default>> Operation for OrEmpty<O> {
    type Request = O::Request;
    type Response = O::Response;
    const LANE: Lane = O::LANE;

    async fn local(
        local: &dyn Local,
        caller: &Caller,
        request: Self::Request,
    ) -> Result<Self::Response, Failure> {
        O::local(local, caller, request).await
    }

    async fn remote(
        channel: Channel,
        request: Request<Self::Request>,
    ) -> Result<Self::Response, Status> {
        match O::remote(channel, request).await {
            Err(status) if status.code() == Code::Unimplemented => Ok(O::Response::default()),
            response => response,
        }
    }
}
