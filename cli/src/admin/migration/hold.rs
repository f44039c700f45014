//! Holds back the new messages of an ordered topic until the previous side is consumed.
//!
//! A hold is a lease: the command renews it, and the broker ends one that is not renewed.

use std::time::{Duration, Instant};

use anyhow::Result;
use proto::{
    admin::{TopicHost, TopicMove, TopicSpec},
    clock::{millis, wall_now},
    remoting::properties::{PRODUCER_GROUP, REAL_TOPIC, TIMER_OUT_MS, TRANSACTION},
};

use super::{
    drain::Cache,
    queues::Queues,
    rocketmq::pull::{Filter, Message, PULL_BATCH, Pull, SCAN_TIME},
    topic::{Side, Topic},
};
use crate::admin::session::specs;

/// Begins or renews the hold, if the record's stage has one. Returns whether it has.
pub(super) fn renew(record: &mut TopicMove, timeout_seconds: u32) -> bool {
    if record.is_in_hold_stage() {
        record.hold_timeout_seconds = timeout_seconds;
        record.hold_expired = false;
        record.hold_renewals = record.hold_renewals.wrapping_add(1);
    }
    record.is_in_hold_stage()
}

/// The end of the messages that must be consumed before the held ones.
///
/// Delayed messages do not move it. They have no order relative to later sends, and may keep
/// falling due for days.
#[derive(Default)]
pub(super) struct Barrier {
    queues: Queues,
    checked: Queues,
}

impl Barrier {
    /// Returns the side's queues as they were after the last send.
    pub(super) async fn advance(&mut self, topic: &Topic<'_>, side: Side) -> Result<Queues> {
        let now = topic.queues(side).await?;
        if self.may_have_sends(topic, side, &now).await {
            self.queues.clone_from(&now);
        }
        self.checked = now;
        Ok(self.queues.clone())
    }

    async fn may_have_sends(&self, topic: &Topic<'_>, side: Side, now: &Queues) -> bool {
        let filter = &Filter::default();
        for (queue, held) in now {
            let Some(mut offset) = self.checked.get(queue).map(|checked| checked.end) else {
                return true;
            };
            let (broker, queue_id) = queue;
            let until = Instant::now() + SCAN_TIME;
            while offset < held.end {
                let pull = Pull { offset, max: PULL_BATCH, filter };
                let Ok(batch) = topic.pull(side, broker, *queue_id, pull).await else {
                    return true;
                };
                if Instant::now() > until
                    || !batch.messages.iter().all(|message| was_delayed(message, topic.name))
                {
                    return true;
                }
                offset = batch.next;
            }
        }
        false
    }
}

fn was_delayed(message: &Message, topic: &str) -> bool {
    // A committed transaction has passed through a system queue too.
    let is_transaction =
        message.property(TRANSACTION).or(message.property(PRODUCER_GROUP)).is_some();
    match message.property(REAL_TOPIC) {
        Some(real) => real == topic && !is_transaction,
        None => message.property(TIMER_OUT_MS).is_some(),
    }
}

impl Topic<'_> {
    /// The consumers that are more than `max_lag` behind, so that a hold would not be short.
    pub(super) async fn slow_consumers(
        &self,
        side: Side,
        max_lag: Duration,
        cache: &mut Cache,
    ) -> Result<Vec<String>> {
        let from_ms = wall_now().0.saturating_sub(millis(max_lag));
        let mut waits = self.backlog(side, &self.queues(side).await?, Some(from_ms), cache).await?;
        if !waits.is_empty() {
            waits.push(format!(
                "nothing is held until all consumers are less than {} s behind; see --skipGroup \
                 and --ordered false",
                max_lag.as_secs()
            ));
        }
        Ok(waits)
    }

    /// Holds or releases the reads in RaftMQ. Held queues look empty to consumers.
    pub(super) async fn hold_reads(&self, hold: bool) -> Result<()> {
        let mut change = TopicSpec { topic: self.name.to_owned(), ..Default::default() };
        for host in self.hosts {
            if host.write_queues > 0 && hold != (host.read_queues == 0) {
                let changed = TopicHost {
                    broker_name: host.broker_name.clone(),
                    read_queues: Some(if hold { 0 } else { host.write_queues }),
                    write_queues: Some(host.write_queues),
                    ..Default::default()
                };
                change.hosts.push(changed);
            }
        }
        if change.hosts.is_empty() {
            return Ok(());
        }

        let mut request = specs::topic_request(change);
        request.hide_unread = hold;
        specs::alter(self.new.session, request).await?;
        Ok(())
    }
}
