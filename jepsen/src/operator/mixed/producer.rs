//! A producer of either protocol, which records each of its requests in the ledger.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tokio::time::sleep;

use super::catalog::{QUEUES, Topic};
use super::draft::{Draft, Kind};
use crate::client::routed::Receipt;
use crate::client::rpc::DEADLINE;
use crate::client::{Failure, wire_resolution};
use crate::history::{Message, Queue, Resolution};
use crate::operator::client::Client;
use crate::operator::history::{Event, History, Outcome, Protocol};
use crate::operator::ledger::{Attempt, Entry};
use crate::operator::mqadmin::Mqadmin;

/// Longer than most changes take, so that many sends use an old route.
const ROUTE_LIFETIME: Duration = Duration::from_secs(10);
/// The pause before each send, which keeps the load light.
const SEND_PAUSE: Duration = Duration::from_millis(150);
/// How long a send is repeated.
const SEND_TIMEOUT: Duration = Duration::from_secs(90);

pub(super) struct Producer<'a> {
    pub(super) number: u32,
    pub(super) topic: Topic,
    pub(super) protocol: Protocol,
    pub(super) history: &'a History,
    client: Client,
    /// The writable queues, sorted.
    queues: Vec<Queue>,
    /// When the route was requested. A failure clears it.
    routed_at: Option<Instant>,
    requests: usize,
    drafts: u32,
}

impl<'a> Producer<'a> {
    pub(super) fn new(
        number: u32,
        topic: Topic,
        protocol: Protocol,
        mqadmin: &Mqadmin<'a>,
    ) -> Self {
        Self {
            number,
            topic,
            protocol,
            history: mqadmin.history,
            client: Client::new(protocol, mqadmin.nameserver, &format!("producer-{number}")),
            queues: Vec::new(),
            routed_at: None,
            requests: 0,
            drafts: 0,
        }
    }

    /// Its next message.
    pub(super) fn draft(&mut self, kind: Kind) -> Draft {
        self.drafts += 1;
        Draft::new(Message::new(self.number, self.drafts), kind)
    }

    /// A message with the key of `original`, and another id and body.
    pub(super) fn revise(&mut self, original: &Draft, kind: Kind) -> Draft {
        Draft { keys: original.keys.clone(), tag: original.tag, ..self.draft(kind) }
    }

    /// Sends the message again after each exception, until it is acknowledged.
    pub(super) async fn send(&mut self, draft: &Draft) -> Result<Receipt> {
        let since = Instant::now();
        loop {
            match self.attempt(draft).await {
                Ok(receipt) => return Ok(receipt),
                Err(failure) => ensure!(
                    since.elapsed() < SEND_TIMEOUT,
                    "{} accepted no send for {SEND_TIMEOUT:?}: {failure}",
                    self.topic.name
                ),
            }
        }
    }

    /// Sends `count` new messages, each until it is acknowledged.
    pub(super) async fn send_new(&mut self, kind: Kind, count: usize) -> Result<()> {
        for _ in 0..count {
            let draft = self.draft(kind);
            self.send(&draft).await?;
        }
        Ok(())
    }

    /// Sends the message, and leaves the outcome to the ledger.
    pub(super) async fn send_once(&mut self, draft: &Draft) {
        let _ = self.attempt(draft).await;
    }

    /// Records a send that has just ended.
    pub(super) fn record(&self, draft: &Draft, began_ms: u64, outcome: Outcome) {
        self.history.record(Event::Ledger(Entry::Send(Attempt {
            id: draft.id,
            topic: self.topic.name,
            key: draft.dedup_key(self.topic),
            tag: draft.tag,
            decision: draft.decision(),
            protocol: self.protocol,
            began_ms,
            ended_ms: self.history.now_ms(),
            outcome,
        })));
    }

    pub(super) async fn recall(&mut self, id: Message, handle: &str) -> Result<(), Failure> {
        let topic = self.topic.name;
        let queue = self.next_queue().await?;
        let result = match &mut self.client {
            Client::Grpc(rpc) => rpc.recall(topic, handle).await.map(drop),
            Client::Remoting(client) => client.recall(&queue, handle).await,
        };

        if !matches!(result, Err(Failure::NotDone { .. })) {
            let outcome = Outcome::of(&result);
            self.history.record(Event::Ledger(Entry::Recall { topic, id, outcome }));
        }
        result
    }

    pub(super) async fn end_transaction(
        &mut self,
        message_id: &str,
        transaction: &str,
        resolution: Resolution,
    ) -> Result<(), Failure> {
        let queue = self.next_queue().await?;
        match &mut self.client {
            Client::Grpc(rpc) => {
                rpc.end_transaction(&queue.topic, transaction, wire_resolution(resolution)).await
            }
            Client::Remoting(client) => {
                client.end_transaction(&queue, message_id, transaction, resolution).await
            }
        }
    }

    async fn attempt(&mut self, draft: &Draft) -> Result<Receipt, Failure> {
        sleep(SEND_PAUSE).await;
        let queue = if draft.kind == Kind::Ordered && self.protocol == Protocol::Remoting {
            self.selected_queue().await?
        } else {
            self.next_queue().await?
        };

        let began_ms = self.history.now_ms();
        let result = self.transmit(&queue, draft).await;
        self.record(draft, began_ms, Outcome::of(&result));

        if matches!(result, Err(Failure::NotDone { .. } | Failure::Unknown { .. })) {
            self.routed_at = None;
        }
        result
    }

    async fn transmit(&mut self, queue: &Queue, draft: &Draft) -> Result<Receipt, Failure> {
        match &mut self.client {
            Client::Grpc(rpc) => {
                let message = draft.grpc_message(self.topic, queue);
                let entry = rpc.send(&[message], DEADLINE).await?.remove(0);
                Ok(Receipt {
                    transaction: entry.transaction_id,
                    recall_handle: entry.recall_handle,
                })
            }
            Client::Remoting(client) => {
                let text = draft.classic_properties(self.topic);
                match draft.kind {
                    Kind::Half(_) => client.send_half(queue, text, draft.body()).await,
                    Kind::BatchWithoutIds => client.send_batch(queue, &text, &draft.body()).await,
                    _ => client.send_with(queue, &text, draft.body()).await,
                }
            }
        }
    }

    /// The queues take turns.
    async fn next_queue(&mut self) -> Result<Queue, Failure> {
        self.refresh_route().await?;
        if self.queues.is_empty() {
            return Err(self.discard_route());
        }

        self.requests += 1;
        Ok(self.queues[self.requests % self.queues.len()].clone())
    }

    /// A queue selector keeps the order only while the number of queues stays the same, so this one
    /// waits for the complete route.
    async fn selected_queue(&mut self) -> Result<Queue, Failure> {
        self.refresh_route().await?;
        if self.queues.len() != self.topic.brokers.len() * QUEUES as usize {
            return Err(self.discard_route());
        }

        Ok(self.queues[self.number as usize % self.queues.len()].clone())
    }

    async fn refresh_route(&mut self) -> Result<(), Failure> {
        if self.routed_at.is_none_or(|since| since.elapsed() > ROUTE_LIFETIME) {
            self.queues = self.client.route(self.topic.name).await?.writable;
            self.queues.sort();
            self.routed_at = Some(Instant::now());
        }
        Ok(())
    }

    fn discard_route(&mut self) -> Failure {
        self.routed_at = None;
        let message = format!("the route has {} writable queues", self.queues.len());
        Failure::NotDone { code: 0, message }
    }
}
