//! The response streams of gRPC polls. An access point takes a response from the leader whole, so
//! that a client which does not read holds up no connection that others share.

use std::sync::Arc;

use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use proto::v2::{
    self, PullMessageResponse, ReceiveMessageResponse, pull_message_response,
    receive_message_response,
};
use tonic::Status;

use crate::{PullStream, ReceiveStream, capacity::account::Account};

pub(crate) type Parts<T> = BoxStream<'static, Result<T, Status>>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// This node's broker, which has checked the node's budget.
    Local,
    Remote,
}

/// Reads a response to its end. Each part counts against the client's account until it is taken.
/// `None` if the account may not hold them. Only an error before the first part fails the call.
pub(super) async fn buffer<T: prost::Message + 'static>(
    mut parts: Parts<T>,
    account: &Arc<Account>,
    origin: Origin,
) -> Result<Option<Parts<T>>, Status> {
    let mut buffered = Vec::new();
    let mut own = 0;
    let mut error = None;
    while error.is_none() {
        match parts.next().await {
            None if buffered.is_empty() => return Err(Status::aborted("the response is empty")),
            None => break,
            Some(Err(status)) if buffered.is_empty() => return Err(status),
            Some(Err(status)) => error = Some(Err(status)),
            Some(Ok(part)) => {
                if account.is_congested(own)
                    || origin == Origin::Remote && account.is_exhausted(own)
                {
                    return Ok(None);
                }
                let bytes = part.encoded_len();
                own += bytes;
                buffered.push((part, account.charge(bytes)));
            }
        }
    }
    let parts = buffered.into_iter().map(|(part, _charge)| Ok(part));
    Ok(Some(stream::iter(parts.chain(error)).boxed()))
}

/// A PullMessage response without messages, which leaves the client at its offset.
pub(crate) fn empty_pull(status: impl Into<v2::Status>, offset: i64) -> PullStream {
    use pull_message_response::Content;
    let parts = [Content::Status(status.into()), Content::NextOffset(offset)];
    let parts = parts.map(|content| Ok(PullMessageResponse { content: Some(content) }));
    Box::pin(stream::iter(parts))
}

/// A ReceiveMessage response with only a status, and the timestamp that some clients require.
pub(crate) fn status_only(status: impl Into<v2::Status>) -> ReceiveStream {
    use receive_message_response::Content;
    let now = proto::clock::wall_now();
    let status = status.into();
    crate::status::refusals::log_status("ReceiveMessage", &status, None);

    let parts = [Content::Status(status), Content::DeliveryTimestamp(now.into())];
    let parts = parts.map(|content| Ok(ReceiveMessageResponse { content: Some(content) }));
    Box::pin(stream::iter(parts))
}
