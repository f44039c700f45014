//! Sends a consumer back that commits offsets of another history, and does not pull.

use std::{sync::Arc, time::Duration};

use gateway_core::remoting::client_reset;
use proto::{Queue, QueueOffset};

use crate::{call::Call, cursor::CursorKey};

/// A client commits all its queues in a burst. It pauses for 10 s at each reset, so the queues of a
/// topic that are stuck within this time share one.
const COLLECT_TIME: Duration = Duration::from_millis(500);

/// Sends request 220 for the queue of `key`, unless the client pulls it meanwhile.
pub(super) fn send_back(call: &Call, key: &CursorKey, resume_at: QueueOffset) {
    let CursorKey { group, broker, queue } = key.clone();
    let batch = (group, broker, queue.topic);
    {
        let mut pending = call.connection.pending_resets();
        let offsets = pending.entry(batch.clone()).or_default();
        offsets.push((queue.id, resume_at));
        if offsets.len() > 1 {
            return;
        }
    }

    let connection = Arc::clone(&call.connection);
    let language = call.frame.language.clone();
    tokio::spawn(async move {
        tokio::time::sleep(COLLECT_TIME).await;
        let mut offsets = connection.pending_resets().remove(&batch).unwrap_or_default();

        let (group, broker, topic) = batch;
        offsets.retain(|(id, _)| {
            let queue = Queue { topic: topic.clone(), id: *id };
            let key = CursorKey { group: group.clone(), broker: broker.clone(), queue };
            connection.cursor(&key, |cursor| cursor.is_stuck())
        });
        if !offsets.is_empty() {
            connection.send(client_reset(&language, &group, &broker, &topic, &offsets).one_way());
        }
    });
}
