//! Consumers, which read every queue in their route unless they are assigned one.

mod members;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use proto::v2;
use tokio::time::sleep;

use super::client::{Client, identify, message_queue};
use super::failures::{Failures, MAX_RETRIES};
use super::history::{Event, History, Mode};
use super::ledger::Entry;
use super::stage::{Stage, Stages};
use crate::client::routed::{Pulled, retry_topic};
use crate::client::rpc::{duration, resource};
use crate::client::{Failure, body};
use crate::history::{Message, Queue};

/// Long enough that messages reach a new queue before the consumer does.
const ROUTE_LIFETIME: Duration = Duration::from_secs(8);
/// Between two passes over the queues.
const PAUSE: Duration = Duration::from_secs(1);
/// The same for broadcasting consumers, so that they lag behind the other groups.
const BROADCAST_PAUSE: Duration = Duration::from_secs(5);
const INVISIBLE: Duration = Duration::from_secs(4);
/// A group is drained after this long without a message or an error. It exceeds [`INVISIBLE`], so
/// that the messages of a lost response have been redelivered.
const QUIET: Duration = Duration::from_secs(7);
/// The same for a group that fails messages. It also covers a dead letter's redrive.
const QUIET_WITH_FAILURES: Duration = Duration::from_secs(15);
const RECEIVE_BATCH: i32 = 32;
/// Requests for one queue in one pass.
const MAX_BATCHES: usize = 64;

/// When a group reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Presence {
    /// From this stage on.
    From(Stage),
    /// At the start until it has a position, and again from [`Stage::Returned`] on.
    Offline,
}

#[derive(Debug)]
pub(super) struct Consumer<'a> {
    group: String,
    topic: &'static str,
    mode: Mode,
    client: Client,
    history: &'a History,
    /// The readable queues, and when they were requested.
    route: Option<(Vec<Queue>, Instant)>,
    /// Where the next pull of each queue starts.
    offsets: BTreeMap<Queue, u64>,
    committed: BTreeMap<Queue, u64>,
    /// The id of its queue, while other members have the rest.
    assigned: Option<u32>,
    /// The tag expression that it subscribes to.
    tag: Option<&'static str>,
    failures: Option<Failures>,
}

impl<'a> Consumer<'a> {
    pub(super) fn new(
        group: String,
        topic: &'static str,
        mode: Mode,
        nameserver: SocketAddr,
        history: &'a History,
    ) -> Self {
        history.record(Event::Consumer { group: group.clone(), topic, mode });
        let client = Client::new(mode.protocol(), nameserver, &group);
        Self::with_client(group, topic, mode, client, history)
    }

    fn with_client(
        group: String,
        topic: &'static str,
        mode: Mode,
        client: Client,
        history: &'a History,
    ) -> Self {
        Self {
            group,
            topic,
            mode,
            client,
            history,
            route: None,
            offsets: BTreeMap::new(),
            committed: BTreeMap::new(),
            assigned: None,
            tag: None,
            failures: None,
        }
    }

    /// Its whole consumer group wants only this tag.
    pub(super) fn with_filter(self, tag: &'static str) -> Self {
        self.history.record(Event::Ledger(Entry::Filter { group: self.group.clone(), tag }));
        self.subscribed_to(tag)
    }

    /// Sets the filter of this member alone, which excuses no missing message.
    pub(super) fn subscribed_to(mut self, tag: &'static str) -> Self {
        if let Client::Remoting(client) = &mut self.client {
            client.subscribe(tag);
        }
        Self { tag: Some(tag), ..self }
    }

    /// Fails some messages. Such a message counts as delivered only once it has been processed.
    pub(super) fn with_failures(self) -> Self {
        Self { failures: Some(Failures::default()), ..self }
    }

    /// Reads until the group is drained.
    pub(super) async fn run(mut self, presence: Presence, stages: &Stages) {
        if let Presence::From(stage) = presence {
            stages.reached(stage).await;
        }
        let quiet = if self.failures.is_some() { QUIET_WITH_FAILURES } else { QUIET };
        let mut has_started = false;
        let mut quiet_since = None;
        loop {
            let is_draining = stages.has_reached(Stage::Draining);
            if is_draining {
                self.route = None;
            }
            let began = Instant::now();
            let read = self.pass().await;
            // A pop that finds nothing stores no position.
            if !has_started && read.is_some_and(|count| count > 0 || !self.mode.pops()) {
                has_started = true;
                self.history.record(Event::Started { group: self.group.clone() });
                if presence == Presence::Offline {
                    self.disconnect();
                    stages.reached(Stage::Returned).await;
                }
            }
            if !is_draining || read != Some(0) {
                quiet_since = None;
            } else if began - *quiet_since.get_or_insert(began) > quiet {
                self.history.record(Event::Drained { group: self.group });
                return;
            }
            let lags = matches!(self.mode, Mode::Broadcast(_)) && !is_draining;
            sleep(if lags { BROADCAST_PAUSE } else { PAUSE }).await;
        }
    }

    /// Discards the state that a restart of the consumer's process would lose.
    fn disconnect(&mut self) {
        self.route = None;
        self.offsets.clear();
        self.committed.clear();
        if let Client::Remoting(client) = &mut self.client {
            client.disconnect();
        }
    }

    /// Reads each queue once. Returns the number of messages, or `None` if a request failed.
    async fn pass(&mut self) -> Option<usize> {
        if self.route.as_ref().is_none_or(|(_, since)| since.elapsed() > ROUTE_LIFETIME) {
            self.rebalance().await.ok()?;
        }
        let mut queues = self.route.as_ref()?.0.clone();
        if self.mode.pops() {
            // A receive covers all queues of its broker group.
            queues.dedup_by(|a, b| a.broker == b.broker);
        }
        let mut total = Some(0);
        for queue in &queues {
            let count = self.read(queue).await.ok();
            total = total.zip(count).map(|(total, count)| total + count);
        }
        total
    }

    async fn rebalance(&mut self) -> Result<(), Failure> {
        let since = Instant::now();
        let mut queues = self.client.route(self.topic).await?.readable;
        queues.retain(|queue| self.assigned.is_none_or(|id| id == queue.id));
        if self.failures.is_some() && self.mode.commits() {
            // The retry topic has one queue in each broker group.
            let first_queues = queues.iter().filter(|queue| queue.id == 0).cloned();
            let retries =
                first_queues.map(|queue| Queue { topic: retry_topic(&self.group), ..queue });
            queues.extend(retries.collect::<Vec<_>>());
        }

        if let Client::Remoting(client) = &mut self.client
            && self.mode != Mode::FinalRead
        {
            client.heartbeat(&self.group, self.topic, !self.mode.commits()).await?;
        }
        if self.mode.commits() {
            self.offsets.retain(|queue, _| queues.contains(queue));
        }
        self.route = Some((queues, since));
        Ok(())
    }

    async fn read(&mut self, queue: &Queue) -> Result<usize, Failure> {
        if let Client::Remoting(client) = &mut self.client
            && self.mode == (Mode::Orderly { locks: true })
        {
            client.lock(&self.group, queue).await?;
        }

        let mut total = 0;
        for _ in 0..MAX_BATCHES {
            let count =
                if self.mode.pops() { self.pop(queue).await? } else { self.pull(queue).await? };
            total += count;
            if count == 0 {
                break;
            }
        }
        Ok(total)
    }

    async fn pop(&mut self, queue: &Queue) -> Result<usize, Failure> {
        let Client::Grpc(rpc) = &self.client else { unreachable!("pops use gRPC") };
        let rpc = rpc.clone();
        let filter = |tag: &str| v2::FilterExpression {
            r#type: v2::FilterType::Tag.into(),
            expression: tag.to_owned(),
        };
        let request = v2::ReceiveMessageRequest {
            group: Some(resource(&self.group)),
            message_queue: Some(message_queue(queue)),
            filter_expression: self.tag.map(filter),
            batch_size: RECEIVE_BATCH,
            invisible_duration: Some(duration(INVISIBLE)),
            ..Default::default()
        };
        let mut received = rpc.receive(request, Duration::ZERO).await?;
        let count = received.len();

        // A failed message is not acknowledged, so it returns after its invisible duration.
        received.retain(|message| {
            let failed = body::message(&message.body).filter(|id| self.fails(*id));
            if let Some(id) = failed {
                self.record_failure(id);
            }
            failed.is_none()
        });

        let processed = self.deliver(None, identify(&received));
        let properties = received.into_iter().filter_map(|message| message.system_properties);
        let entries = properties.map(|properties| {
            let receipt_handle = properties.receipt_handle.unwrap_or_default();
            v2::AckMessageEntry {
                message_id: properties.message_id,
                receipt_handle,
                ..Default::default()
            }
        });
        if processed > 0 {
            // A message whose ack fails is redelivered.
            rpc.ack(&self.group, self.topic, entries.collect()).await?;
        }
        Ok(count)
    }

    async fn pull(&mut self, queue: &Queue) -> Result<usize, Failure> {
        let offset = match (self.offsets.get(queue), &mut self.client) {
            (Some(offset), _) => *offset,
            (None, Client::Remoting(client)) if self.mode.commits() => {
                client.initial_offset(&self.group, queue).await?
            }
            (None, _) => 0,
        };
        self.offsets.insert(queue.clone(), offset);
        let mut pulled = self.client.pull(&self.group, queue, offset).await?;
        let next = pulled.next;
        let failed = self.send_back_failures(queue, &mut pulled).await?;
        let count = failed + self.deliver(Some(queue.broker.clone()), pulled);
        self.offsets.insert(queue.clone(), next);
        if let Client::Remoting(client) = &mut self.client
            && self.mode.commits()
            && self.committed.get(queue) != Some(&next)
        {
            client.commit(&self.group, queue, next).await?;
            self.committed.insert(queue.clone(), next);
        }
        Ok(count)
    }

    /// Takes the messages that fail out of `pulled`, and returns their number.
    async fn send_back_failures(
        &mut self,
        queue: &Queue,
        pulled: &mut Pulled,
    ) -> Result<usize, Failure> {
        let failed: Vec<_> = pulled.messages.extract_if(.., |id| self.fails(*id)).collect();
        for id in &failed {
            let Client::Remoting(client) = &mut self.client else {
                unreachable!("gRPC consumers with failures pop")
            };
            client.send_back(&self.group, queue, pulled.tickets[id], MAX_RETRIES).await?;
            self.record_failure(*id);
        }
        Ok(failed.len())
    }

    fn fails(&self, id: Message) -> bool {
        self.failures.as_ref().is_some_and(|failures| failures.is_due(id))
    }

    fn record_failure(&mut self, id: Message) {
        let attempt = self.failures.get_or_insert_default().count(id);
        self.history.record(Event::Ledger(Entry::Failed {
            group: self.group.clone(),
            id,
            attempt,
        }));
    }

    fn deliver(&self, broker: Option<String>, Pulled { messages, corrupt, .. }: Pulled) -> usize {
        let count = messages.len() + corrupt;
        if count > 0 {
            let group = self.group.clone();
            self.history.record(Event::Delivered { group, broker, ids: messages, corrupt });
        }
        count
    }
}
