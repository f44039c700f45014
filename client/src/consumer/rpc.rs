//! The consumer RPCs, with their response statuses checked.

use std::time::Duration;

use proto::{clock, header, v2};
use tokio::time::timeout;
use tonic::metadata::MetadataValue;
use tracing::warn;

use crate::{
    Code, Error, FilterExpression, MessageView,
    address::Address,
    client::Client,
    error::check,
    route::{RoutedQueue, routed},
};

/// The parameters of a receive.
#[derive(Clone, Debug)]
pub(super) struct ReceiveRequest<'a> {
    pub(super) group: &'a str,
    pub(super) routed: &'a RoutedQueue,
    pub(super) filter: &'a FilterExpression,
    pub(super) batch: usize,
    /// With `None`, the server renews the invisible duration while the client is alive.
    pub(super) invisible: Option<Duration>,
    pub(super) poll: Duration,
    /// Unchanged in a retry, so that ordered messages whose response was lost are returned again.
    pub(super) attempt_id: &'a str,
}

/// The wire form of a queue.
pub(super) fn queue_to_wire(client: &Client, routed: &RoutedQueue) -> v2::MessageQueue {
    v2::MessageQueue {
        topic: Some(client.config.resource(routed.queue.topic())),
        id: routed.queue.id(),
        permission: v2::Permission::ReadWrite.into(),
        broker: Some(v2::Broker {
            name: routed.queue.broker_name().to_owned(),
            id: 0,
            endpoints: Some(routed.address.to_wire()),
        }),
        accept_message_types: Vec::new(),
    }
}

/// Receives messages of one queue or broker; none if the poll times out. Fails over to other
/// addresses.
pub(super) async fn receive(
    client: &Client,
    receive: &ReceiveRequest<'_>,
) -> Result<Vec<MessageView>, Error> {
    let addresses = client.addresses_for(receive.routed);
    client.with_failover(addresses, |address| receive_at(client, receive, address)).await
}

async fn receive_at(
    client: &Client,
    receive: &ReceiveRequest<'_>,
    address: Address,
) -> Result<Vec<MessageView>, Error> {
    use v2::receive_message_response::Content;
    let request = v2::ReceiveMessageRequest {
        group: Some(client.config.resource(receive.group)),
        message_queue: Some(queue_to_wire(client, receive.routed)),
        filter_expression: Some(receive.filter.to_wire()),
        batch_size: i32::try_from(receive.batch).unwrap_or(i32::MAX),
        invisible_duration: receive.invisible.map(clock::to_wire),
        auto_renew: receive.invisible.is_none(),
        long_polling_timeout: Some(clock::to_wire(receive.poll)),
        attempt_id: Some(receive.attempt_id.to_owned()),
    };
    let wait = receive.poll + client.config.request_timeout;
    let failed = |status| {
        client.record_failure(&address);
        Error::transport(address.as_str(), status)
    };
    let late = |_| {
        client.record_failure(&address);
        Error::Timeout { address: address.to_string(), waited: wait }
    };
    let mut rpc = client.pool.messaging(&address)?;
    let mut request = client.request(request, wait);
    request.metadata_mut().insert(header::BULK_RECEIVE, MetadataValue::from_static("1"));
    let response = rpc.receive_message(request);
    let mut parts = timeout(wait, response).await.map_err(late)?.map_err(failed)?.into_inner();
    let mut status = None;
    let mut messages = Vec::new();
    let broker = receive.routed.queue.broker_name();
    let collect = async {
        while let Some(part) = parts.message().await? {
            match part.content {
                Some(Content::Status(received)) => status = Some(received),
                Some(Content::Message(wire)) => {
                    match MessageView::decode(wire, broker, &address) {
                        Ok(message) => messages.push(message),
                        // It is redelivered until it is a dead letter, which can be inspected.
                        Err(error) => warn!(%error, "failed to decode a message"),
                    }
                }
                Some(Content::DeliveryTimestamp(_)) | None => {}
            }
        }
        Ok(())
    };
    match timeout(wait, collect).await {
        Ok(Ok(())) => {}
        // Keep the messages that arrived before the stream failed.
        Ok(Err(_)) | Err(_) if !messages.is_empty() => return Ok(messages),
        Ok(Err(status)) => return Err(failed(status)),
        Err(elapsed) => return Err(late(elapsed)),
    }
    let empty = i32::from(Code::MessageNotFound);
    if status.as_ref().is_none_or(|status| status.code != empty) {
        check(address.as_str(), status.as_ref())?;
    }
    Ok(messages)
}

/// The addresses for calls about a delivered message, based on the one that delivered it.
fn addresses_for_message(client: &Client, message: &MessageView) -> Vec<Address> {
    let routed = RoutedQueue { queue: message.queue().clone(), address: message.address.clone() };
    client.addresses_for(&routed)
}

/// Acknowledges messages of one topic and one broker. Returns one result for each.
pub(super) async fn ack(
    client: &Client,
    group: &str,
    messages: &[&MessageView],
) -> Vec<Result<(), Error>> {
    let Some(first) = messages.first() else { return Vec::new() };
    let wait = client.config.request_timeout;
    let response = client
        .with_failover(addresses_for_message(client, first), |address| async move {
            let request = v2::AckMessageRequest {
                group: Some(client.config.resource(group)),
                topic: Some(client.config.resource(first.topic())),
                entries: messages.iter().copied().map(entry).collect(),
            };
            let response = client
                .unary(&address, request, wait, |mut rpc, request| async move {
                    rpc.ack_message(request).await
                })
                .await?;
            if response.entries.len() != messages.len() {
                check(address.as_str(), response.status.as_ref())?;
                let missing = "an entry for each message";
                return Err(Error::Malformed { address: address.to_string(), missing });
            }
            let of =
                |entry: &v2::AckMessageResultEntry| check(address.as_str(), entry.status.as_ref());
            Ok(response.entries.iter().map(of).collect())
        })
        .await;
    response.unwrap_or_else(|error| messages.iter().map(|_| Err(error.clone())).collect())
}

fn entry(message: &MessageView) -> v2::AckMessageEntry {
    v2::AckMessageEntry {
        message_id: message.message_id().to_owned(),
        receipt_handle: message.receipt_handle().to_owned(),
        lite_topic: message.lite_topic().map(str::to_owned),
    }
}

/// Makes a message visible again `invisible` from now. Returns its new receipt handle.
pub(super) async fn change_invisible(
    client: &Client,
    group: &str,
    message: &MessageView,
    invisible: Duration,
) -> Result<String, Error> {
    let wait = client.config.request_timeout;
    client
        .with_failover(addresses_for_message(client, message), |address| async move {
            let request = v2::ChangeInvisibleDurationRequest {
                group: Some(client.config.resource(group)),
                topic: Some(client.config.resource(message.topic())),
                receipt_handle: message.receipt_handle().to_owned(),
                invisible_duration: Some(clock::to_wire(invisible)),
                message_id: message.message_id().to_owned(),
                ..Default::default()
            };
            let response = client
                .unary(&address, request, wait, |mut rpc, request| async move {
                    rpc.change_invisible_duration(request).await
                })
                .await?;
            check(address.as_str(), response.status.as_ref())?;
            Ok(response.receipt_handle)
        })
        .await
}

/// Moves a message to the dead-letter queue.
pub(super) async fn dead_letter(
    client: &Client,
    group: &str,
    message: &MessageView,
    attempt: u32,
    max_attempts: u32,
) -> Result<(), Error> {
    let wait = client.config.request_timeout;
    let number = |n: u32| i32::try_from(n).unwrap_or(i32::MAX);
    client
        .with_failover(addresses_for_message(client, message), |address| async move {
            let request = v2::ForwardMessageToDeadLetterQueueRequest {
                group: Some(client.config.resource(group)),
                topic: Some(client.config.resource(message.topic())),
                receipt_handle: message.receipt_handle().to_owned(),
                message_id: message.message_id().to_owned(),
                delivery_attempt: number(attempt),
                max_delivery_attempts: number(max_attempts),
                lite_topic: None,
            };
            let response = client
                .unary(&address, request, wait, |mut rpc, request| async move {
                    rpc.forward_message_to_dead_letter_queue(request).await
                })
                .await?;
            check(address.as_str(), response.status.as_ref())
        })
        .await
}

/// The queues assigned to this client. In an unordered group, one entry represents all queues of a
/// broker.
pub(super) async fn assignments(
    client: &Client,
    group: &str,
    topic: &str,
) -> Result<Vec<RoutedQueue>, Error> {
    let wait = client.config.request_timeout;
    // Prefer addresses that know this client: queue assignment requires a session.
    let mut addresses = client.sessions();
    for address in client.access_points() {
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    client
        .with_failover(addresses, |address| async move {
            let request = v2::QueryAssignmentRequest {
                topic: Some(client.config.resource(topic)),
                group: Some(client.config.resource(group)),
                endpoints: Some(address.to_wire()),
            };
            let response = client
                .unary(&address, request, wait, |mut rpc, request| async move {
                    rpc.query_assignment(request).await
                })
                .await?;
            check(address.as_str(), response.status.as_ref())?;
            let queues = response.assignments.iter().filter_map(|one| one.message_queue.as_ref());
            Ok(queues.filter_map(|queue| routed(topic, queue)).collect())
        })
        .await
}
