//! Counts the half messages, delayed messages, retries and unacknowledged messages in RocketMQ.
//!
//! RocketMQ keeps them in system queues that all topics share, and counts them only in total. So those
//! queues are pulled, without committing, and each message is attributed to its topic.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    ops::Range,
    time::Instant,
};

use anyhow::Result;
use proto::remoting::properties::{REAL_TOPIC, RETRY_TOPIC, TAGS, TIMER_OUT_MS};

use super::{
    broker::OldBroker,
    cluster::OldCluster,
    pop::{self, CHECKPOINT_TAG, Delivery, RETRY_PREFIX, REVIVE_PREFIX},
    pull::{Filter, Message, PULL_BATCH, Pull, SCAN_TIME},
    system_queues::{Kind, SystemQueue, system_queues},
};

/// The settings with which a broker keeps messages where no request counts them.
const HIDDEN_BY: [(&str, Kind); 2] =
    [("transRocksDBEnable", Kind::Half), ("popConsumerKVServiceEnable", Kind::Popped)];

/// Messages of one kind on one broker.
pub(crate) struct Pending {
    /// `None` if they may belong to any topic.
    pub(crate) topic: Option<String>,
    /// `None` if they are not for one consumer group.
    pub(crate) group: Option<String>,
    text: String,
}

impl fmt::Display for Pending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// The findings of one poll, on all brokers that are available.
#[derive(Default)]
pub(crate) struct Inventory {
    pub(crate) pending: Vec<Pending>,
    /// A scan has run out of time, and continues in the next poll.
    pub(crate) is_partial: bool,
    /// Topics, each with a consumer group that has popped it.
    popped: BTreeSet<(String, String)>,
    /// A request that failed, and may have hidden more of those.
    failure: Option<String>,
}

impl Inventory {
    /// Fails if that is unknown.
    pub(crate) fn has_popped(&self, topic: &str, group: &str) -> Result<bool, String> {
        if self.popped.contains(&(topic.to_owned(), group.to_owned())) {
            return Ok(true);
        }
        self.failure.clone().map_or(Ok(false), Err)
    }

    fn add_failure(&mut self, text: String) {
        self.failure = Some(text.clone());
        self.add_unknown(None, text);
    }

    fn add_unknown(&mut self, group: Option<&str>, text: String) {
        self.pending.push(Pending { topic: None, group: group.map(str::to_owned), text });
    }

    fn add_counts(&mut self, broker: &str, mut tally: Tally) {
        for delivery in std::mem::take(&mut tally.delivered) {
            let count = u64::from(!tally.acked.contains(&delivery));
            tally.add(Kind::Popped, delivery.application_topic(), Some(&delivery.group), count);
        }
        for ((kind, topic, group), count) in tally.counts {
            if let (Kind::Popped | Kind::PopRetry, Some(group)) = (kind, &group) {
                self.popped.insert((topic.clone(), group.clone()));
            }
            if count > 0 {
                let reader =
                    group.as_ref().map(|group| format!(" for group {group}")).unwrap_or_default();
                let text = format!("{count} {} on {broker}{reader}", kind.plural());
                self.pending.push(Pending { topic: Some(topic), group, text });
            }
        }
    }
}

/// The pending contents of one broker's system queues.
#[derive(Default)]
struct Tally {
    /// By kind, topic and consumer group.
    counts: BTreeMap<(Kind, String, Option<String>), u64>,
    delivered: BTreeSet<Delivery>,
    acked: BTreeSet<Delivery>,
}

impl Tally {
    fn add(&mut self, kind: Kind, topic: &str, group: Option<&str>, count: u64) {
        *self.counts.entry((kind, topic.to_owned(), group.map(str::to_owned))).or_default() +=
            count;
    }

    fn add_scan(&mut self, kind: Kind, scan: &Scan) {
        for (content, places) in &scan.pending {
            match content {
                Content::Message { topic, group } => {
                    self.add(kind, topic, group.as_deref(), places.len() as u64);
                }
                Content::Checkpoint(delivery) => self.delivered.extend([delivery.clone()]),
                Content::Ack(delivery) => self.acked.extend([delivery.clone()]),
            }
        }
    }
}

#[derive(Default)]
pub(crate) struct Scans {
    /// By broker address, system topic and queue id.
    queues: BTreeMap<(String, String, u32), Scan>,
    inventory: Option<Inventory>,
}

impl Scans {
    pub(crate) fn begin_poll(&mut self) {
        self.inventory = None;
    }

    /// Scans every broker, whatever its topics: a Java consumer whose send-back fails copies the
    /// message to the retry topic of any broker.
    pub(crate) async fn inventory(&mut self, old: &OldCluster<'_>) -> &Inventory {
        if self.inventory.is_none() {
            let mut found = Inventory::default();
            for broker in &old.brokers {
                if let Err(error) = self.scan(broker, &mut found).await {
                    found.add_failure(format!("{}: {error:#}", broker.name));
                }
            }
            self.inventory = Some(found);
        }
        self.inventory.get_or_insert_default()
    }

    async fn scan(&mut self, broker: &OldBroker<'_>, found: &mut Inventory) -> Result<()> {
        let name = &broker.name;
        let mut tally = Tally::default();
        let mut time_left = SCAN_TIME;
        for queue in system_queues(broker).await? {
            let held = broker.range(queue.topic, queue.id).await?;
            let wanted = queue.from.max(held.start)..held.end;
            if let Some(topic) =
                queue.group.and_then(|group| pop::retried_topic(queue.topic, group))
            {
                tally.add(queue.kind, topic, queue.group, wanted.end.saturating_sub(wanted.start));
                continue;
            }
            let key = (broker.address.clone(), queue.topic.to_owned(), queue.id);
            let scan = self.queues.entry(key).or_default();
            let began = Instant::now();
            let outcome = scan.advance(broker, &queue, wanted, began + time_left).await;
            time_left = time_left.saturating_sub(began.elapsed());
            tally.add_scan(queue.kind, scan);
            if let count @ 1.. = held.end.saturating_sub(scan.pulled.end) {
                found.is_partial |= outcome.is_ok();
                let may_hide_pops = outcome.is_err() && queue.group.is_none();
                let reason =
                    outcome.err().map_or("not read yet".to_owned(), |error| format!("{error:#}"));
                let text = format!(
                    "{count} messages in {} on {name} may be pending: {reason}",
                    queue.topic
                );
                if may_hide_pops {
                    found.add_failure(text);
                } else {
                    found.add_unknown(queue.group, text);
                }
            }
        }
        found.add_counts(name, tally);
        for (setting, kind) in HIDDEN_BY.iter().filter(|(setting, _)| broker.is_enabled(setting)) {
            let text = format!(
                "{name} keeps {} in RocksDB, where they cannot be counted; drain them and turn \
                 {setting} off, or see --force",
                kind.plural()
            );
            found.add_unknown(None, text);
        }
        Ok(())
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Content {
    Message { topic: String, group: Option<String> },
    Checkpoint(Delivery),
    Ack(Delivery),
}

fn contents(queue: &SystemQueue<'_>, message: &Message) -> Result<Vec<Content>> {
    // An application may send a message on to another topic, with its properties.
    let destination = match queue.kind {
        Kind::Half | Kind::Delayed | Kind::Timer => {
            message.property(REAL_TOPIC).unwrap_or(queue.topic)
        }
        Kind::Retry | Kind::Popped | Kind::PopRetry => queue.topic,
    };
    if destination.starts_with(REVIVE_PREFIX) {
        let is_checkpoint = message.property(TAGS) == Some(CHECKPOINT_TAG);
        let content = if is_checkpoint { Content::Checkpoint } else { Content::Ack };
        return Ok(pop::deliveries(&message.body)?.into_iter().map(content).collect());
    }
    let group = destination.strip_prefix(RETRY_PREFIX);
    let topic = group.and(message.property(RETRY_TOPIC)).unwrap_or(destination);
    Ok(vec![Content::Message { topic: topic.to_owned(), group: group.map(str::to_owned) }])
}

/// The part of one system queue that was pulled so far.
#[derive(Default)]
struct Scan {
    pulled: Range<u64>,
    /// The offset and the due time of each pending message.
    pending: BTreeMap<Content, Vec<(u64, u64)>>,
}

impl Scan {
    /// Pulls at least once, so that a long queue does not keep the others from being read.
    async fn advance(
        &mut self,
        broker: &OldBroker<'_>,
        queue: &SystemQueue<'_>,
        wanted: Range<u64>,
        until: Instant,
    ) -> Result<()> {
        // Progress goes back when a broker restarts.
        if wanted.start < self.pulled.start {
            *self = Self::default();
        }
        self.pulled = wanted.start..self.pulled.end.max(wanted.start);
        self.pending.retain(|_, places| {
            places.retain(|(offset, due)| *offset >= wanted.start && *due >= queue.due_from);
            !places.is_empty()
        });
        while self.pulled.end < wanted.end {
            let pull =
                Pull { offset: self.pulled.end, max: PULL_BATCH, filter: &Filter::default() };
            let request = pull.request(queue.topic, queue.id);
            let batch =
                pull.parse(broker.client.call_unchecked(&broker.address, request).await?)?;
            for message in &batch.messages {
                let due = message
                    .property(TIMER_OUT_MS)
                    .and_then(|value| value.parse().ok())
                    .unwrap_or(u64::MAX);
                if due >= queue.due_from {
                    for content in contents(queue, message)? {
                        self.pending.entry(content).or_default().push((message.offset, due));
                    }
                }
                self.pulled.end = message.offset.saturating_add(1);
            }
            self.pulled.end = batch.next;
            if Instant::now() >= until {
                break;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_scan_does_not_show_that_a_group_never_popped() {
        let mut found = Inventory::default();
        let mut tally = Tally::default();
        tally.add(Kind::Popped, "orders", Some("billing"), 1);
        found.add_counts("old-a", tally);
        assert_eq!(found.has_popped("orders", "audit"), Ok(false));
        found.add_failure("old-b: timed out".into());
        assert_eq!(found.has_popped("orders", "audit"), Err("old-b: timed out".into()));
        assert_eq!(found.has_popped("orders", "billing"), Ok(true));
    }
}
