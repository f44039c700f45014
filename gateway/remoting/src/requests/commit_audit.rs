//! Audits the offsets that tools commit, as Apache's `cloneGroupOffset` does.

use std::time::Duration;

use gateway_core::admin::audit::{Record, UNKNOWN};
use proto::admin::{Error, GroupProgressRequest, error::Fate};
use serde_json::{Value, json};
use tonic::Request;

use crate::{
    call::{Call, Outcome},
    cursor::CursorKey,
};

const OPERATION: &str = "UpdateConsumerOffset";
/// For reading the old offset. Clients wait 3 s for a commit.
const READ_TIMEOUT: Duration = Duration::from_millis(500);

/// Runs `commit`, which stores `offset`.
pub(super) async fn audited(
    call: &Call,
    key: &CursorKey,
    offset: u64,
    commit: impl Future<Output = Outcome>,
) -> Outcome {
    let CursorKey { group, broker, queue } = key;
    let at_queue = |offset: Value| json!({ broker.as_str(): { queue.id.0.to_string(): offset } });
    let old = committed(call, key).await.unwrap_or_else(|| UNKNOWN.into());
    let mut record =
        Record::of(&call.as_request(()), OPERATION, OPERATION, format!("Group:{group}"));
    record.request = Some(json!({ "topic": queue.topic.as_str(), "offset": offset }));
    record.old = Some(at_queue(old));
    let outcome = commit.await;
    let error = outcome.as_ref().err().map(|rejection| {
        let fate = if rejection.is_transient() { Fate::Unknown } else { Fate::Rejected };
        Error { fate: fate.into(), message: rejection.remark.clone(), ..Default::default() }
    });
    record.new = outcome.is_ok().then(|| at_queue(offset.into()));
    record.end(error.as_ref());
    outcome
}

/// Read through the admin service, because a classic offset query may move retries.
async fn committed(call: &Call, key: &CursorKey) -> Option<Value> {
    let CursorKey { group, broker, queue } = key;
    // The progress does not list the logical queues of a static topic.
    if call.frame.field("bname").is_some_and(|name| name != broker.as_str()) {
        return None;
    }
    let group = group.to_string();
    let topic = queue.topic.to_string();
    let mut request = Request::new(GroupProgressRequest { group, topic });
    request.set_timeout(READ_TIMEOUT);
    let progress = call.server.admin.group_progress(request).await.ok()?.into_inner();
    let mut queues = progress.queues.iter();
    match queues
        .find(|progress| progress.broker_name == broker.as_str() && progress.queue_id == queue.id.0)
    {
        Some(found) => Some(found.committed_offset.into()),
        None => {
            progress.error.is_none_or(|error| error.fate() == Fate::Rejected).then_some(Value::Null)
        }
    }
}
