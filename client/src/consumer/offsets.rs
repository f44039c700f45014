//! The offset RPCs. All are idempotent: commits never decrease an offset.

use std::time::SystemTime;

use proto::{Timestamp, clock, v2};

use super::rpc::queue_to_wire;
use crate::{Error, client::Client, error::check, route::RoutedQueue};

/// The position at which to start reading a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum InitialOffset {
    /// The first retained message.
    #[default]
    First,
    /// The end of the queue: only new messages are read.
    Last,
    /// The first message stored at or after this time.
    Time(SystemTime),
}

/// The group's committed offset. Fails with OFFSET_NOT_FOUND if there is none.
pub(super) async fn get(client: &Client, group: &str, routed: &RoutedQueue) -> Result<i64, Error> {
    let wait = client.config.request_timeout;
    client
        .with_failover(client.addresses_for(routed), |address| async move {
            let request = v2::GetOffsetRequest {
                group: Some(client.config.resource(group)),
                message_queue: Some(queue_to_wire(client, routed)),
            };
            let response = client
                .unary(&address, request, wait, |mut rpc, request| async move {
                    rpc.get_offset(request).await
                })
                .await?;
            check(address.as_str(), response.status.as_ref())?;
            Ok(response.offset)
        })
        .await
}

/// Commits an offset: everything below it is consumed.
pub(super) async fn update(
    client: &Client,
    group: &str,
    routed: &RoutedQueue,
    offset: i64,
) -> Result<(), Error> {
    let wait = client.config.request_timeout;
    client
        .with_failover(client.addresses_for(routed), |address| async move {
            let request = v2::UpdateOffsetRequest {
                group: Some(client.config.resource(group)),
                message_queue: Some(queue_to_wire(client, routed)),
                offset,
            };
            let response = client
                .unary(&address, request, wait, |mut rpc, request| async move {
                    rpc.update_offset(request).await
                })
                .await?;
            check(address.as_str(), response.status.as_ref())
        })
        .await
}

/// Resolves an [`InitialOffset`] in a queue.
pub(super) async fn query(
    client: &Client,
    routed: &RoutedQueue,
    position: InitialOffset,
) -> Result<i64, Error> {
    let (policy, time) = match position {
        InitialOffset::First => (v2::QueryOffsetPolicy::Beginning, None),
        InitialOffset::Last => (v2::QueryOffsetPolicy::End, None),
        InitialOffset::Time(time) => {
            let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
            (v2::QueryOffsetPolicy::Timestamp, Some(Timestamp(clock::millis(since))))
        }
    };
    let wait = client.config.request_timeout;
    client
        .with_failover(client.addresses_for(routed), |address| async move {
            let request = v2::QueryOffsetRequest {
                message_queue: Some(queue_to_wire(client, routed)),
                query_offset_policy: policy.into(),
                timestamp: time.map(Into::into),
            };
            let response = client
                .unary(&address, request, wait, |mut rpc, request| async move {
                    rpc.query_offset(request).await
                })
                .await?;
            check(address.as_str(), response.status.as_ref())?;
            Ok(response.offset)
        })
        .await
}
