//! Counts a topic's half messages, delayed messages and retries on a RocketMQ broker.
//!
//! RocketMQ keeps them in system queues that all topics share, and counts them only in total. So those
//! queues are pulled, without committing, and each message is attributed to its topic.

use std::{
    collections::BTreeMap,
    ops::Range,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use proto::{
    clock::wall_now,
    remoting::{
        Frame,
        properties::{self, REAL_TOPIC, RETRY_TOPIC, TIMER_OUT_MS},
        record,
    },
};

use super::broker::OldBroker;

const PULL_MESSAGE: i32 = 11;
/// In a pull's sysFlag: the request has its own subscription.
const WITH_SUBSCRIPTION: u32 = 4;
const PULL_BATCH: u32 = 32;
const HALF_TOPIC: &str = "RMQ_SYS_TRANS_HALF_TOPIC";
const HALF_GROUP: &str = "CID_RMQ_SYS_TRANS";
const SCHEDULE_TOPIC: &str = "SCHEDULE_TOPIC_XXXX";
const TIMER_TOPIC: &str = "rmq_sys_wheel_timer";
/// A timer counts as pending for this long after it is due, which covers the skew of clocks.
const TIMER_MARGIN_MS: u64 = 30_000;
/// How long one queue is pulled in each poll.
const SCAN_TIME: Duration = Duration::from_secs(2);

/// The part of one system queue that was pulled so far.
#[derive(Default)]
struct Scan {
    pulled: Range<u64>,
    /// The offset and the due time of each pending message, by topic.
    pending: BTreeMap<String, Vec<(u64, u64)>>,
    /// In this poll: the messages that are not pulled yet, and the reason.
    remainder: Option<(u64, String)>,
}

/// By broker address, system topic and queue id.
#[derive(Default)]
pub(crate) struct Scans(BTreeMap<(String, String, u32), Scan>);

/// The messages of a system queue that are pending: from an offset, and due from a time on.
struct SystemQueue {
    kind: &'static str,
    topic: String,
    id: u32,
    from: u64,
    due_from: u64,
}

impl Scans {
    pub(crate) fn begin_poll(&mut self) {
        self.0.values_mut().for_each(|scan| scan.remainder = None);
    }

    /// Describes what is pending for the topic and these consumer groups; empty if nothing is.
    pub(crate) async fn pending(
        &mut self,
        broker: &OldBroker<'_>,
        topic: &str,
        groups: &[&str],
    ) -> Result<Vec<String>> {
        let (mut counts, mut left, name) = (BTreeMap::<_, usize>::new(), Vec::new(), &broker.name);
        for queue in system_queues(broker, groups)? {
            let key = (broker.address.clone(), queue.topic.clone(), queue.id);
            let scan = self.0.entry(key).or_default();
            if scan.remainder.is_none() {
                scan.advance(broker, &queue).await?;
            }
            *counts.entry(queue.kind).or_default() += scan.pending.get(topic).map_or(0, Vec::len);
            if let Some((count @ 1.., reason)) = &scan.remainder {
                left.push(format!("{count} {} on {name} may belong to it: {reason}", queue.kind));
            }
        }
        counts.retain(|_, count| *count > 0);
        left.extend(counts.iter().map(|(kind, count)| format!("{count} {kind} on {name}")));
        if broker.is_enabled("transRocksDBEnable") {
            left.push(format!(
                "{name} keeps half messages in RocksDB, where they cannot be counted; see --force"
            ));
        }
        Ok(left)
    }
}

fn system_queues(broker: &OldBroker<'_>, groups: &[&str]) -> Result<Vec<SystemQueue>> {
    let queue = |kind, topic: &str, id, from| SystemQueue {
        kind,
        topic: topic.to_owned(),
        id,
        from,
        due_from: 0,
    };
    let number = |key: &str| {
        let first = broker.runtime.get(key).and_then(|value| value.split(',').next());
        first.and_then(|number| number.parse::<u64>().ok()).unwrap_or(0)
    };
    let mut queues =
        vec![queue("half messages", HALF_TOPIC, 0, broker.committed(HALF_GROUP, HALF_TOPIC, 0))];
    let levels = broker.settings.get("messageDelayLevel");
    let levels = levels.with_context(|| format!("{} reports no messageDelayLevel", broker.name))?;
    for (id, _) in (0..).zip(levels.split_whitespace()) {
        // A level has no entry before its first delivery.
        let from = number(&format!("scheduleMessageOffset_{}", id + 1));
        queues.push(queue("delayed messages or retries", SCHEDULE_TOPIC, id, from));
    }
    if number("timerCongestNum") > 0
        || number("timerOffsetBehind") > 0
        || broker.is_enabled("timerRocksDBEnable")
    {
        let behind_ms = number("timerReadBehind").saturating_mul(1000);
        let due_from = wall_now().0.saturating_sub(behind_ms).saturating_sub(TIMER_MARGIN_MS);
        queues.push(SystemQueue { due_from, ..queue("timer messages", TIMER_TOPIC, 0, 0) });
    }
    for group in groups {
        let topic = format!("%RETRY%{group}");
        for id in 0..broker.topics().get(&topic).map_or(0, |config| config.read_queue_nums) {
            queues.push(queue("retries", &topic, id, broker.committed(group, &topic, id)));
        }
    }
    Ok(queues)
}

impl Scan {
    async fn advance(&mut self, broker: &OldBroker<'_>, queue: &SystemQueue) -> Result<()> {
        let held = broker.range(&queue.topic, queue.id).await?;
        let from = queue.from.max(held.start);
        // Progress goes back when a broker restarts.
        if from < self.pulled.start {
            *self = Self::default();
        }
        self.pulled = from..self.pulled.end.max(from);
        let (until, mut reason) = (Instant::now() + SCAN_TIME, "not read yet".to_owned());
        while self.pulled.end < held.end && Instant::now() < until {
            if let Err(error) = self.pull(broker, queue).await {
                reason = format!("{error:#}");
                break;
            }
        }
        for messages in self.pending.values_mut() {
            messages.retain(|(offset, due)| *offset >= from && *due >= queue.due_from);
        }
        self.remainder = Some((held.end.saturating_sub(self.pulled.end), reason));
        Ok(())
    }

    async fn pull(&mut self, broker: &OldBroker<'_>, queue: &SystemQueue) -> Result<()> {
        let request = Frame::new(PULL_MESSAGE)
            .with("consumerGroup", "TOOLS_CONSUMER")
            .with("topic", &queue.topic)
            .with("queueId", queue.id)
            .with("queueOffset", self.pulled.end)
            .with("maxMsgNums", PULL_BATCH)
            .with("sysFlag", WITH_SUBSCRIPTION)
            .with("commitOffset", 0)
            .with("suspendTimeoutMillis", 0)
            .with("subscription", "*")
            .with("subVersion", 0)
            .with("expressionType", "TAG");
        let response = broker.client.call(&broker.address, request).await?;
        let mut records = &response.body[..];
        while !records.is_empty() {
            let (offset, text) =
                record::split_properties(&mut records).context("a pulled message is truncated")?;
            let text = String::from_utf8_lossy(text);
            let properties: BTreeMap<_, _> = properties::parse(&text).collect();
            let due =
                properties.get(TIMER_OUT_MS).and_then(|it| it.parse().ok()).unwrap_or(u64::MAX);
            // An application may send a retried message on to another topic, with its properties.
            let real = properties.get(REAL_TOPIC).filter(|it| !it.starts_with("%RETRY%"));
            if let Some(topic) = real.or(properties.get(RETRY_TOPIC)) {
                self.pending.entry((*topic).to_owned()).or_default().push((offset, due));
            }
            self.pulled.end = offset.max(self.pulled.end) + 1;
        }
        Ok(())
    }
}
