//! Audits the offsets that tools commit, as Apache's `cloneGroupOffset` does.

use gateway_core::admin::audit::{Record, UNKNOWN};
use proto::admin::{Error, error::Fate};
use proto::classic::OffsetBefore;
use serde_json::{Value, json};

use crate::{
    call::{Call, Outcome},
    cursor::CursorKey,
};

const OPERATION: &str = "UpdateConsumerOffset";

/// Runs `commit`, which stores `offset`, and records the former one if a leader has told it.
pub(super) async fn audited(
    call: &Call,
    key: &CursorKey,
    offset: u64,
    commit: impl Future<Output = (Outcome, Option<OffsetBefore>)>,
) -> Outcome {
    let CursorKey { group, broker, queue } = key;
    let at_queue = |offset: Value| json!({ broker.as_str(): { queue.id.0.to_string(): offset } });
    let mut record =
        Record::of(&call.as_request(()), OPERATION, OPERATION, format!("Group:{group}"));
    record.request = Some(json!({ "topic": queue.topic.as_str(), "offset": offset }));

    let (outcome, before) = commit.await;
    let error = outcome.as_ref().err().map(|rejection| {
        let fate = if rejection.is_transient() { Fate::Unknown } else { Fate::Rejected };
        Error { fate: fate.into(), message: rejection.remark.clone(), ..Default::default() }
    });

    let old = before.map_or_else(|| UNKNOWN.into(), |before| before.offset.into());
    record.old = Some(at_queue(old));
    record.new = outcome.is_ok().then(|| at_queue(offset.into()));
    record.end(error.as_ref());
    outcome
}
