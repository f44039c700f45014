//! Messages that only look like repeats, beside real repeats that look different.

use anyhow::Result;

use crate::operator::history::Protocol;
use crate::operator::mixed::draft::{Draft, Kind};
use crate::operator::mixed::producer::Producer;

pub(super) async fn send_similar_keys(producer: &mut Producer<'_>) -> Result<Vec<Draft>> {
    // These are two messages, whose keys have the same words.
    let mut first = producer.draft(Kind::Normal);
    let mut second = producer.draft(Kind::Normal);
    first.keys = vec![format!("order {}", first.id), format!("line {}", second.id)];
    second.keys = vec![format!("order {}", second.id), format!("line {}", first.id)];

    // These repeat them: one has another body, and one has its keys in another order.
    let rebuilt = producer.revise(&second, Kind::Normal);
    let mut reordered = first.clone();
    reordered.keys.reverse();

    let drafts = vec![first, second, rebuilt, reordered];
    for draft in &drafts {
        producer.send(draft).await?;
    }
    Ok(drafts)
}

pub(super) async fn reuse_an_id(producer: &mut Producer<'_>) -> Result<Vec<Draft>> {
    let first = producer.draft(Kind::Normal);
    let second = Draft { message_id: first.message_id.clone(), ..producer.draft(Kind::Normal) };
    producer.send(&first).await?;
    producer.send(&second).await?;
    let mut drafts = vec![first, second];

    // A broker that accepts this batch cannot recognise its late retry.
    if producer.protocol == Protocol::Remoting {
        let batch = producer.draft(Kind::BatchWithoutIds);
        producer.send_once(&batch).await;
        drafts.push(batch);
    }
    Ok(drafts)
}
