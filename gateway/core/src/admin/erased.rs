//! Erases the types of an admin call, so that the retry loop is compiled once for all admin RPCs.
//!
//! Only for unary operations: of [`Operation`], it uses just `remote` and `mark_unconfirmed`.

use std::{any::Any, sync::Arc};

use futures::{FutureExt, TryFutureExt, future::BoxFuture};
use tonic::{Request, Status, transport::Channel};

use crate::{
    Caller, Local,
    forward::{channels::Lane, operation::Operation, retry::Failure},
};

type Attempt = BoxFuture<'static, Result<AnyResponse, Status>>;

/// Makes one attempt, with the metadata of the given request.
#[derive(Clone)]
pub(super) struct AnyRequest(Arc<dyn Fn(Channel, Request<()>) -> Attempt + Send + Sync>);

pub(super) struct AnyResponse {
    message: Box<dyn Any + Send>,
    /// An earlier attempt may have been applied.
    unconfirmed: bool,
}

pub(super) fn request<O: Operation>(message: O::Request) -> AnyRequest {
    AnyRequest(Arc::new(move |channel, request| {
        O::remote(channel, request.map(|()| message.clone()))
            .map_ok(|message| AnyResponse { message: Box::new(message), unconfirmed: false })
            .boxed()
    }))
}

/// `response` must belong to a [`request`] of the same operation.
pub(super) fn response<O: Operation>(response: AnyResponse) -> O::Response {
    let message = *response.message.downcast().expect("the response type of this operation");
    if response.unconfirmed { O::mark_unconfirmed(message) } else { message }
}

pub(super) struct AnyCall;

impl Operation for AnyCall {
    type Request = AnyRequest;
    type Response = AnyResponse;
    const LANE: Lane = Lane::Unary;

    fn mark_unconfirmed(response: AnyResponse) -> AnyResponse {
        AnyResponse { unconfirmed: true, ..response }
    }

    /// Never called: a fan-out uses a channel for every leader, this node included.
    async fn local(_: &dyn Local, _: &Caller, _: AnyRequest) -> Result<AnyResponse, Failure> {
        Err(Failure::NotDone { leader: None })
    }

    fn remote(
        channel: Channel,
        request: Request<AnyRequest>,
    ) -> impl Future<Output = Result<AnyResponse, Status>> + Send {
        let (metadata, extensions, AnyRequest(attempt)) = request.into_parts();
        attempt(channel, Request::from_parts(metadata, extensions, ()))
    }
}
