//! An application that recalls a delayed message, and sends its key with a new time and body.

use anyhow::Result;
use proto::clock::wall_now;

use crate::operator::mixed::draft::{Draft, Kind};
use crate::operator::mixed::producer::Producer;

/// Shorter than the silence after which a consumer group counts as drained.
const DELAY_MS: u64 = 3_000;

pub(super) async fn replace_a_message(producer: &mut Producer<'_>) -> Result<Vec<Draft>> {
    let original = producer.draft(delayed());
    let handle = producer.send(&original).await?.recall_handle;

    // After a fault the message may be due already, or the recall may be indeterminate.
    if handle.is_empty() || producer.recall(original.id, &handle).await.is_err() {
        return Ok(vec![original]);
    }

    // A retry must neither revive the original nor take the key from its replacement.
    producer.send_once(&original).await;
    let replacement = producer.revise(&original, delayed());
    producer.send(&replacement).await?;

    // The replacement holds the key now.
    let repeat = producer.revise(&original, delayed());
    producer.send(&repeat).await?;
    Ok(vec![original, replacement])
}

fn delayed() -> Kind {
    Kind::Delayed { due_ms: wall_now().0 + DELAY_MS }
}
