//! End-to-end latency from a send to a waiting consumer, one message at a time.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Result, bail};
use clap::Args;
use proto::{SendMessageRequest, v2};
use tokio::{sync::mpsc, task::JoinSet, time};

use super::{
    connection::Client,
    consume::{self, ConsumeArgs},
    load::LoadArgs,
    produce,
    recorder::{Latencies, Percentiles},
    template::{Run, Stamp},
    units,
};

/// Number of initial samples that are discarded.
const WARM_UP: u64 = 10;
/// A message that takes longer counts as lost.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay after a failed poll.
const BACKOFF: Duration = Duration::from_millis(50);

#[derive(Clone, Debug, Args)]
pub(crate) struct RoundTripArgs {
    #[command(flatten)]
    pub consume: ConsumeArgs,
    /// Messages to send.
    #[arg(long, default_value_t = 200)]
    pub samples: u64,
    /// Pause after each arrival, so that the cluster is idle.
    #[arg(long, value_parser = units::duration, default_value = "20ms")]
    pub pause: Duration,
}

/// The measured latencies.
#[derive(Clone, Copy, Debug)]
pub(super) struct RoundTrips {
    /// From the send to its acknowledgement to the producer.
    pub(super) send: Percentiles,
    /// From the send to the consumer.
    pub(super) send_to_receive: Percentiles,
}

struct Arrival {
    number: u64,
    at: Instant,
}

pub(super) async fn run(
    load: &LoadArgs,
    args: &RoundTripArgs,
    sender: &Client,
    waiting: &Client,
    queues: &[v2::MessageQueue],
    run: Run,
) -> Result<RoundTrips> {
    let (arrived, mut arrivals) = mpsc::channel(1024);
    let args = Arc::new(args.clone());
    // One poll per broker: a poll of any queue returns the messages of all its queues.
    let mut brokers: Vec<&v2::MessageQueue> = queues.iter().collect();
    brokers.sort_by_key(|queue| broker_name(queue));
    brokers.dedup_by_key(|queue| broker_name(queue));
    waiting.subscribe(&args.consume.group, &load.topic).await?;
    let mut consumers = JoinSet::new();
    for queue in brokers {
        let client = waiting.clone();
        let topic = load.topic.clone();
        let args = Arc::clone(&args);
        let queue = queue.clone();
        let arrived = arrived.clone();
        consumers.spawn(async move {
            let consumer = Consumer { client, topic, args, queue, run };
            consumer.run(arrived).await;
        });
    }
    drop(arrived);
    // Dropping the `JoinSet` stops the consumers.
    measure(load, &args, sender, run, &mut arrivals).await
}

fn broker_name(queue: &v2::MessageQueue) -> String {
    queue.broker.as_ref().map(|broker| broker.name.clone()).unwrap_or_default()
}

async fn measure(
    load: &LoadArgs,
    args: &RoundTripArgs,
    sender: &Client,
    run: Run,
    arrivals: &mut mpsc::Receiver<Arrival>,
) -> Result<RoundTrips> {
    let template = produce::template(load, run, 0)?;
    let mut client = sender.clone();
    let mut sends = Latencies::new();
    let mut end_to_end = Latencies::new();
    for number in 0..WARM_UP + args.samples {
        let due = Instant::now();
        let messages = vec![template.message(Stamp { number, due })];
        let sent = produce::send(&mut client, SendMessageRequest { messages }).await;
        let acknowledged = due.elapsed();
        if let Err(code) = sent {
            bail!("message {number} was rejected: {code}");
        }
        // Before the first message, the consumers may have to drain the topic's backlog.
        let limit = if number == 0 { args.consume.drain } else { ARRIVAL_TIMEOUT };
        let Ok(at) = time::timeout(limit, arrival(arrivals, number)).await else {
            bail!(
                "message {number} was acknowledged and did not arrive within {} s; if group {} has \
                 a backlog (`mqadmin consumerProgress`), use another --topic or a longer --drain",
                limit.as_secs(),
                args.consume.group
            );
        };
        if number >= WARM_UP {
            sends.record(acknowledged);
            end_to_end.record(at?.saturating_duration_since(due));
        }
        time::sleep(args.pause).await;
    }
    match (sends.summary(), end_to_end.summary()) {
        (Some(send), Some(send_to_receive)) => Ok(RoundTrips { send, send_to_receive }),
        _ => bail!("--samples must be at least 1"),
    }
}

async fn arrival(arrivals: &mut mpsc::Receiver<Arrival>, number: u64) -> Result<Instant> {
    loop {
        match arrivals.recv().await {
            Some(arrival) if arrival.number == number => return Ok(arrival.at),
            // A duplicate of an earlier message.
            Some(_) => {}
            None => bail!("the consumers ended"),
        }
    }
}

struct Consumer {
    client: Client,
    topic: proto::Topic,
    args: Arc<RoundTripArgs>,
    queue: v2::MessageQueue,
    run: Run,
}

impl Consumer {
    async fn run(mut self, arrived: mpsc::Sender<Arrival>) {
        let consume = self.args.consume.clone();
        loop {
            let request = consume::receive_request(&consume, self.queue.clone());
            let timeout = consume.long_poll + self.client.timeout();
            let request = self.client.request_with_timeout(request, timeout);
            let run = self.run;
            let mut full = false;
            let received = consume::receive(&mut self.client, request, |message| {
                let at = Instant::now();
                if let Some(stamp) = run.read(&message.body) {
                    full |= arrived.try_send(Arrival { number: stamp.number, at }).is_err();
                }
            });
            let Ok(messages) = received.await else {
                time::sleep(BACKOFF).await;
                continue;
            };
            // Only one message is in flight at a time, so a full channel means that the run is
            // over.
            if full {
                return;
            }
            if !messages.is_empty() {
                let entries = messages.iter().map(consume::entry).collect();
                // An unacknowledged message is redelivered, and recognised by its number.
                let _ = consume::ack(&self.client, &consume.group, &self.topic, entries).await;
            }
        }
    }
}
