//! Applies admin operations over gRPC.

use proto::admin::{AlterSpecRequest, Error, TopicSpec, message_count, operation::Kind};
use proto::admin::{ApplyOperationRequest, ApplyOperationResponse, QueueReset, RedriveDeadLetters};

use crate::rpc::Rpc;

/// Changes a topic or a consumer group, and returns the error of the response.
pub async fn alter(rpc: &Rpc, change: impl Into<AlterSpecRequest>) -> Option<Error> {
    rpc.admin().alter_spec(change.into()).await.expect("a response").into_inner().error
}

/// The change of an existing topic's retention.
#[must_use]
pub fn retention(topic: &str, ms: u64, bytes: u64) -> AlterSpecRequest {
    let change = TopicSpec {
        topic: topic.to_owned(),
        retention_ms: Some(ms),
        retention_bytes: Some(bytes),
        ..Default::default()
    };
    AlterSpecRequest { update_only: true, ..change.into() }
}

/// One call of an operation, which must get a response.
pub async fn try_apply(rpc: &Rpc, operation: Kind) -> ApplyOperationResponse {
    let response = rpc.admin().apply_operation(ApplyOperationRequest::from(operation)).await;
    response.expect("a response").into_inner()
}

/// The same for one that must succeed within that call.
pub async fn apply(rpc: &Rpc, operation: Kind) -> ApplyOperationResponse {
    let response = try_apply(rpc, operation).await;

    assert_eq!(response.error, None);
    assert!(response.outcomes.iter().all(|outcome| outcome.next.is_none()), "{response:?}");
    response
}

/// Redrives all dead letters to their consumer group, and returns their number.
pub async fn redrive(rpc: &Rpc, group: &str) -> u64 {
    let redrive = RedriveDeadLetters { group: group.to_owned(), ..Default::default() };
    resent(&apply(rpc, Kind::RedriveDeadLetters(redrive)).await)
}

#[must_use]
pub fn resent(response: &ApplyOperationResponse) -> u64 {
    let effects = response.outcomes.iter().flat_map(|outcome| &outcome.effects);
    effects.filter(|item| item.kind() == message_count::Kind::Resent).map(|item| item.count).sum()
}

#[must_use]
pub fn queues(response: ApplyOperationResponse) -> Vec<QueueReset> {
    response.outcomes.into_iter().flat_map(|outcome| outcome.queues).collect()
}
