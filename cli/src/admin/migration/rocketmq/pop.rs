//! RocketMQ's records of popped messages, which is how gRPC consumers receive.
//!
//! A pop commits the group's offset at once, and stores a checkpoint. Checkpoints and acks wait as
//! timers until the invisible duration ends, and then meet in a revive queue. A message without an
//! ack is copied to a retry topic of its group and topic.

use anyhow::{Context, Result};
use proto::remoting::json;
use serde::Deserialize;

pub(super) const RETRY_PREFIX: &str = "%RETRY%";
pub(super) const REVIVE_PREFIX: &str = "rmq_sys_REVIVE_LOG_";
pub(super) const CHECKPOINT_TAG: &str = "ck";

/// One delivery of one message.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Delivery {
    pub(super) group: String,
    /// May be a retry topic.
    topic: String,
    queue: i32,
    offset: i64,
    pop_time: i64,
}

impl Delivery {
    pub(super) fn application_topic(&self) -> &str {
        retried_topic(&self.topic, &self.group).unwrap_or(&self.topic)
    }
}

/// The topic whose popped messages `group` retries in `retry_topic`, if any.
pub(super) fn retried_topic<'a>(retry_topic: &'a str, group: &str) -> Option<&'a str> {
    retry_topic.strip_prefix(RETRY_PREFIX)?.strip_prefix(group)?.strip_prefix(['_', '+'])
}

/// A checkpoint, an ack or a batch of acks. The names of fields depend on the release.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Body {
    #[serde(alias = "c", alias = "cId", alias = "CId")]
    consumer_group: String,
    #[serde(alias = "t")]
    topic: String,
    #[serde(alias = "q")]
    queue_id: i32,
    #[serde(alias = "pt")]
    pop_time: i64,
    #[serde(alias = "so")]
    start_offset: i64,
    #[serde(alias = "n")]
    num: Option<u8>,
    /// A bit for each message that was acknowledged before the checkpoint was stored.
    #[serde(default, alias = "bm")]
    bit_map: i32,
    #[serde(default, alias = "d")]
    queue_offset_diff: Vec<i64>,
    #[serde(alias = "ao")]
    ack_offset: Option<i64>,
    #[serde(alias = "aol")]
    ack_offset_list: Option<Vec<i64>>,
}

/// The deliveries that a checkpoint leaves open, or that an ack completes.
pub(super) fn deliveries(body: &[u8]) -> Result<Vec<Delivery>> {
    let body: Body = json::parse(body).context("a pop checkpoint has an unknown format")?;
    let offsets = match (body.ack_offset_list, body.ack_offset) {
        (Some(offsets), _) => offsets,
        (None, Some(offset)) => vec![offset],
        (None, None) => (0..body.num.context("a pop checkpoint has no count")?)
            .filter(|nth| body.bit_map.checked_shr((*nth).into()).unwrap_or(0) & 1 == 0)
            .map(|nth| body.queue_offset_diff.get(usize::from(nth)).copied().unwrap_or(nth.into()))
            .map(|distance| body.start_offset.saturating_add(distance))
            .collect(),
    };
    let delivery = |offset| Delivery {
        group: body.consumer_group.clone(),
        topic: body.topic.clone(),
        queue: body.queue_id,
        offset,
        pop_time: body.pop_time,
    };
    Ok(offsets.into_iter().map(delivery).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_of_acks_completes_the_open_deliveries_of_a_checkpoint() {
        let parse = |own: &str| {
            let body = format!(r#"{{"c":"a_b","t":"%RETRY%a_b+c_d","q":0,"pt":9,"so":5,{own}}}"#);
            deliveries(body.as_bytes())
        };
        let open = parse(r#""n":3,"bm":2,"d":[0,1,4]"#).unwrap();
        assert_eq!(open, parse(r#""ao":-1,"aol":[5,9]"#).unwrap());
        assert_eq!(open[0].application_topic(), "c_d");
        assert!(parse(r#""unknown":3"#).is_err());
    }
}
