//! Receives messages and acknowledges them.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Result, bail};
use clap::{Args, ValueEnum};
use futures::future::join_all;
use parking_lot::Mutex;
use prost::Message as _;
use proto::{ConsumerGroup, Topic, clock, limits, v2};
use serde::Serialize;
use tokio::{sync::watch, task::JoinSet, time};

use super::{
    bit_set::BitSet,
    connection::{self, Client},
    recorder::{Latencies, Percentiles, Recorder, Summary, Window},
    template::Run,
    units,
};

/// Delay after a failed receive.
const BACKOFF: Duration = Duration::from_millis(50);

#[derive(Clone, Debug, Args)]
pub(crate) struct ConsumeArgs {
    #[arg(short = 'g', long, default_value = "mqbench")]
    pub group: ConsumerGroup,
    /// Concurrent ReceiveMessage calls.
    #[arg(long, default_value_t = 16)]
    pub receivers: usize,
    /// Messages per ReceiveMessage call.
    #[arg(long, default_value_t = limits::RECEIVE_BATCH)]
    pub receive_batch: usize,
    /// One AckMessage call per message, or one per received batch.
    #[arg(long, default_value = "each")]
    pub ack: Ack,
    /// Invisible duration of received messages.
    #[arg(long, value_parser = units::duration, default_value = "30s")]
    pub invisible: Duration,
    /// Long polling timeout.
    #[arg(long, value_parser = units::duration, default_value = "5s")]
    pub long_poll: Duration,
    /// How long to wait for missing messages after sending ends. Make it longer than --invisible,
    /// because a lost delivery is repeated only after that.
    #[arg(long, value_parser = units::duration, default_value = "60s")]
    pub drain: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Ack {
    Each,
    Together,
}

impl ConsumeArgs {
    pub(crate) fn check(&self) -> Result<()> {
        if self.receivers == 0 {
            bail!("--receivers must be at least 1");
        }
        if self.receive_batch == 0 || self.receive_batch > limits::RECEIVE_BATCH {
            bail!("--receive-batch must be between 1 and {}", limits::RECEIVE_BATCH);
        }
        if self.invisible < limits::INVISIBLE_MIN || self.invisible > limits::INVISIBLE_MAX {
            bail!("--invisible must be between 10s and 12h");
        }
        Ok(())
    }
}

/// The results of the receivers.
#[derive(Clone, Debug)]
pub(super) struct ConsumeStats {
    pub(super) receives: Summary,
    pub(super) acks: Summary,
    /// Latency from a send's scheduled time to its arrival, for messages of this run.
    pub(super) send_to_receive: Option<Percentiles>,
    /// Duplicate deliveries of this run's messages.
    pub(super) duplicates: u64,
}

/// The running receivers.
pub(super) struct Consumers {
    shared: Arc<Shared>,
    stop: watch::Sender<bool>,
    tasks: JoinSet<()>,
}

struct Shared {
    args: ConsumeArgs,
    topic: Topic,
    run: Run,
    window: Window,
    queues: Vec<v2::MessageQueue>,
    counters: Mutex<Counters>,
}

struct Counters {
    receives: Recorder,
    acks: Recorder,
    send_to_receive: Latencies,
    arrived: BitSet,
    duplicates: u64,
}

impl Consumers {
    pub(super) fn start(
        args: &ConsumeArgs,
        topic: &Topic,
        clients: &[Client],
        queues: Vec<v2::MessageQueue>,
        run: Run,
        window: Window,
    ) -> Self {
        assert!(!queues.is_empty(), "a route has a queue");
        let counters = Counters {
            receives: Recorder::new(window),
            acks: Recorder::new(window),
            send_to_receive: Latencies::new(),
            arrived: BitSet::default(),
            duplicates: 0,
        };
        let shared = Arc::new(Shared {
            args: args.clone(),
            topic: topic.clone(),
            run,
            window,
            queues,
            counters: Mutex::new(counters),
        });
        let (stop, stopped) = watch::channel(false);
        let mut tasks = JoinSet::new();
        for n in 0..args.receivers {
            let client = clients[n % clients.len()].clone();
            let receiver = Receiver { client, shared: Arc::clone(&shared), next_queue: n };
            tasks.spawn(receiver.run(stopped.clone()));
        }
        Self { shared, stop, tasks }
    }

    /// Messages received so far, of any run.
    pub(super) fn received(&self) -> u64 {
        self.shared.counters().receives.total()
    }

    /// How many of these messages have not arrived.
    pub(super) fn missing(&self, sent: &BitSet) -> u64 {
        sent.missing_from(&self.shared.counters().arrived)
    }

    /// Stops the receivers once they have acknowledged their messages.
    pub(super) async fn stop(mut self) -> Result<ConsumeStats> {
        self.stop.send_replace(true);
        while let Some(end) = self.tasks.join_next().await {
            end?;
        }
        let counters = self.shared.counters();
        Ok(ConsumeStats {
            receives: counters.receives.summary(),
            acks: counters.acks.summary(),
            send_to_receive: counters.send_to_receive.summary(),
            duplicates: counters.duplicates,
        })
    }
}

impl Shared {
    fn counters(&self) -> parking_lot::MutexGuard<'_, Counters> {
        self.counters.lock()
    }

    fn arrived(&self, message: &v2::Message, at: Instant) {
        let Some(stamp) = self.run.read(&message.body) else { return };
        let mut counters = self.counters();
        if !counters.arrived.insert(stamp.number) {
            counters.duplicates += 1;
        } else if self.window.from <= stamp.due && stamp.due < self.window.to {
            counters.send_to_receive.record(at.saturating_duration_since(stamp.due));
        }
    }
}

async fn wait_for_stop(mut stopped: watch::Receiver<bool>) {
    // A dropped sender also means stop.
    let _ = stopped.wait_for(|stop| *stop).await;
}

struct Receiver {
    client: Client,
    shared: Arc<Shared>,
    next_queue: usize,
}

impl Receiver {
    async fn run(mut self, stopped: watch::Receiver<bool>) {
        loop {
            let began = Instant::now();
            let arriving = AtomicBool::new(false);
            let messages = {
                let receiving = self.receive(&arriving);
                tokio::pin!(receiving);
                tokio::select! {
                    biased;
                    () = wait_for_stop(stopped.clone()) => {
                        // Finish a response that is arriving, or its messages would be redelivered.
                        if !arriving.load(Ordering::Relaxed) {
                            return;
                        }
                        receiving.await
                    }
                    messages = &mut receiving => messages,
                }
            };
            let ended = Instant::now();
            match messages {
                Ok(messages) if messages.is_empty() => {}
                Ok(messages) => {
                    self.shared.counters().receives.success(began, ended, messages.len() as u64);
                    self.acknowledge(&messages).await;
                }
                Err(what) => {
                    self.shared.counters().receives.failure(began, &what);
                    time::sleep(BACKOFF).await;
                }
            }
        }
    }

    /// Sets `arriving` at the first message of the response.
    async fn receive(&mut self, arriving: &AtomicBool) -> Result<Vec<v2::Message>, String> {
        let args = &self.shared.args;
        let queue = self.shared.queues[self.next_queue % self.shared.queues.len()].clone();
        self.next_queue += 1;
        let request = receive_request(args, queue);
        let timeout = args.long_poll + self.client.timeout();
        let request = self.client.request_with_timeout(request, timeout);
        let poll = receive(&mut self.client, request, |message| {
            arriving.store(true, Ordering::Relaxed);
            self.shared.arrived(message, Instant::now());
        });
        time::timeout(timeout + Duration::from_secs(1), poll)
            .await
            .unwrap_or_else(|_| Err("no answer".into()))
    }

    async fn acknowledge(&self, messages: &[v2::Message]) {
        let args = &self.shared.args;
        let entries: Vec<_> = messages.iter().map(entry).collect();
        let requests: Vec<Vec<_>> = match args.ack {
            Ack::Each => entries.into_iter().map(|entry| vec![entry]).collect(),
            Ack::Together => vec![entries],
        };
        let ack = async |entries: Vec<v2::AckMessageEntry>| {
            let began = Instant::now();
            let count = entries.len() as u64;
            let outcome = ack(&self.client, &args.group, &self.shared.topic, entries).await;
            let ended = Instant::now();
            let mut counters = self.shared.counters();
            match outcome {
                Ok(()) => counters.acks.success(began, ended, count),
                Err(what) => counters.acks.failure(began, &what),
            }
        };
        join_all(requests.into_iter().map(ack)).await;
    }
}

/// Builds a simple consumer's receive request.
pub(super) fn receive_request(
    args: &ConsumeArgs,
    queue: v2::MessageQueue,
) -> v2::ReceiveMessageRequest {
    v2::ReceiveMessageRequest {
        group: Some(args.group.to_resource()),
        message_queue: Some(queue),
        filter_expression: Some(v2::FilterExpression {
            r#type: v2::FilterType::Tag as i32,
            expression: "*".into(),
        }),
        batch_size: i32::try_from(args.receive_batch).expect("checked against the limit"),
        invisible_duration: Some(clock::to_wire(args.invisible)),
        auto_renew: false,
        long_polling_timeout: Some(clock::to_wire(args.long_poll)),
        attempt_id: None,
    }
}

/// Reads one response stream, and calls `seen` as each message arrives. An empty poll is not a
/// failure.
pub(super) async fn receive(
    client: &mut Client,
    request: tonic::Request<v2::ReceiveMessageRequest>,
    mut seen: impl FnMut(&v2::Message),
) -> Result<Vec<v2::Message>, String> {
    use v2::receive_message_response::Content;
    let response = client.rpc.receive_message(request).await;
    let mut stream = response.map_err(|status| connection::failure(&status))?.into_inner();
    let mut messages = Vec::new();
    let mut result = Err("answer without status".to_owned());
    loop {
        match stream.message().await {
            Ok(None) => break,
            Ok(Some(part)) => match part.content {
                Some(Content::Message(message)) => {
                    let message =
                        v2::Message::decode(message).map_err(|error| error.to_string())?;
                    seen(&message);
                    messages.push(message);
                }
                Some(Content::Status(status)) if is_empty_poll(&status) => result = Ok(()),
                Some(Content::Status(status)) => result = connection::check_status(Some(&status)),
                Some(Content::DeliveryTimestamp(_)) | None => {}
            },
            Err(status) => return Err(connection::failure(&status)),
        }
    }
    result.map(|()| messages)
}

fn is_empty_poll(status: &v2::Status) -> bool {
    status.code == v2::Code::MessageNotFound as i32
}

/// The acknowledgement entry of a message.
pub(super) fn entry(message: &v2::Message) -> v2::AckMessageEntry {
    let system = message.system_properties.as_ref();
    v2::AckMessageEntry {
        message_id: system.map(|system| system.message_id.clone()).unwrap_or_default(),
        receipt_handle: system.and_then(|s| s.receipt_handle.clone()).unwrap_or_default(),
        lite_topic: None,
    }
}

/// Acknowledges messages. The error is the name of the first failure.
pub(super) async fn ack(
    client: &Client,
    group: &ConsumerGroup,
    topic: &Topic,
    entries: Vec<v2::AckMessageEntry>,
) -> Result<(), String> {
    let request = client.request(v2::AckMessageRequest {
        group: Some(group.to_resource()),
        topic: Some(topic.to_resource()),
        entries,
    });
    let mut rpc = client.rpc.clone();
    let deadline = client.timeout() + Duration::from_secs(1);
    let response = match time::timeout(deadline, rpc.ack_message(request)).await {
        Ok(response) => response.map_err(|status| connection::failure(&status))?.into_inner(),
        Err(_) => return Err("no answer".into()),
    };
    connection::check_status(response.status.as_ref())?;
    response.entries.iter().try_for_each(|entry| connection::check_status(entry.status.as_ref()))
}
