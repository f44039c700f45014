//! The loads of `make bench-peers` over the SDK. It takes the commands of the Java clients, and
//! responds as they do: see `tests/clients/bench-load/src/main/java/Loop.java`.
//!
//! `bench_peers relay MILLISECONDS FROM=TO...` runs relays with that round trip instead.

#![allow(clippy::print_stdout, reason = "the benchmark reads standard output")]

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use raftmq_client::{ClientConfig, Message, Producer, PullConsumer, SimpleConsumer};
use serde_json::{Value, json};
use tests::port_mapping::PortMapping;
use tokio::task::JoinSet;
use tokio::time::sleep;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_secs(5);
/// Sends pause while the consumer is this many messages behind.
const MAX_LAG: u64 = 4096;
/// Messages in a receive call, and such calls in flight, while sends go on.
const ROUND_TRIP_RECEIVES: (usize, usize) = (1024, 2);

#[derive(Debug)]
struct Load {
    config: ClientConfig,
    topic: String,
    body: Bytes,
    batch: usize,
    in_flight: usize,
    duration: Duration,
    most: u64,
    sent: AtomicU64,
    received: AtomicU64,
    stopped: AtomicBool,
}

/// Each task returns the latencies of its sends.
type Tasks = JoinSet<Result<Vec<Duration>>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    cli::exit_on_panic();
    let name_server = std::env::args().nth(1).context("usage: bench_peers NAMESRV")?;
    if name_server == "relay" {
        return relay(std::env::args().skip(2)).await;
    }
    for line in std::io::stdin().lines() {
        let result = run(&name_server, &line?.split(' ').collect::<Vec<_>>()).await;
        println!("@ {}", result.unwrap_or_else(|error| json!({ "error": format!("{error:#}") })));
    }
    Ok(())
}

async fn relay(mut arguments: impl Iterator<Item = String>) -> Result<()> {
    let round_trip = Duration::from_millis(arguments.next().context("no round trip")?.parse()?);
    let mut relays = Vec::new();
    for pair in arguments {
        let (from, to) = pair.split_once('=').context("expected FROM=TO")?;
        relays.push(PortMapping::new(from.parse()?, to.parse()?).await);
    }
    relays.iter().for_each(|relay| relay.set_round_trip(round_trip));
    println!("relaying");
    std::future::pending().await
}

async fn run(name_server: &str, words: &[&str]) -> Result<Value> {
    let &[kind, topic, size, batch, in_flight, seconds, most] = words else {
        bail!("unknown command {words:?}");
    };
    let load = Arc::new(Load {
        config: ClientConfig::new(name_server)?,
        topic: topic.to_owned(),
        body: (0..size.parse::<usize>()?).map(|_| rand::random::<u8>()).collect(),
        batch: batch.parse()?,
        in_flight: in_flight.parse()?,
        duration: Duration::from_secs_f64(seconds.parse()?),
        most: most.parse()?,
        sent: AtomicU64::new(0),
        received: AtomicU64::new(0),
        stopped: AtomicBool::new(false),
    });
    let mut tasks = Tasks::new();
    let producer = load.producer().await?;
    let group = format!("group-{}", rand::random::<u32>());
    let counter = match kind {
        "produce" => {
            load.send(&producer, u64::MAX, &mut tasks);
            &load.sent
        }
        "round-trip" => {
            load.receive(&group, ROUND_TRIP_RECEIVES, &mut tasks).await?;
            load.send(&producer, MAX_LAG, &mut tasks);
            sleep(load.duration / 3).await;
            &load.received
        }
        "receive" => {
            load.receive(&group, (load.batch, load.in_flight), &mut tasks).await?;
            &load.received
        }
        "pull" => {
            tasks.spawn(Arc::clone(&load).pull(group));
            &load.received
        }
        _ => bail!("unknown load {kind}"),
    };
    let result = load.measure(counter, tasks).await;
    producer.close().await;
    result
}

impl Load {
    async fn producer(&self) -> Result<Producer> {
        Ok(Producer::builder(self.config.clone()).topic(&*self.topic).build().await?)
    }

    /// The clock starts at the first message.
    async fn measure(&self, counter: &AtomicU64, mut tasks: Tasks) -> Result<Value> {
        until(|| counter.load(Relaxed) > 0, &mut tasks).await?;
        println!("@ begin");
        let first = counter.load(Relaxed);
        let began = Instant::now();
        let is_over = || counter.load(Relaxed) >= self.most || began.elapsed() >= self.duration;
        until(is_over, &mut tasks).await?;
        let messages = counter.load(Relaxed) - first;
        let seconds = began.elapsed().as_secs_f64();
        println!("@ end");
        self.stopped.store(true, Relaxed);
        let mut latencies = Vec::new();
        // Long polls are cut off.
        let grace = Duration::from_millis(200);
        while let Ok(Some(ended)) = tokio::time::timeout(grace, tasks.join_next()).await {
            latencies.extend(ended??);
        }
        latencies.sort_unstable();
        let [p50_ms, p99_ms] = [50, 99].map(|percent: usize| {
            latencies
                .get(latencies.len() * percent / 100)
                .map_or(0.0, |latency| latency.as_secs_f64() * 1e3)
        });
        Ok(json!({ "messages": messages, "seconds": seconds, "p50_ms": p50_ms, "p99_ms": p99_ms }))
    }

    fn send(self: &Arc<Self>, producer: &Producer, max_lag: u64, tasks: &mut Tasks) {
        for _ in 0..self.in_flight {
            let load = Arc::clone(self);
            let producer = producer.clone();
            tasks.spawn(async move {
                let message = || Message::new(&*load.topic, load.body.clone());
                let mut latencies = Vec::new();
                while !load.stopped.load(Relaxed) {
                    let sent = load.sent.load(Relaxed);
                    if sent.saturating_sub(load.received.load(Relaxed)) > max_lag {
                        sleep(Duration::from_millis(1)).await;
                        continue;
                    }
                    let began = Instant::now();
                    match (load.batch, load.in_flight) {
                        (1, 1) => drop(producer.send(message()).await?),
                        // The asynchronous send, as with the other clients.
                        (1, _) => drop(producer.submit(message()).await?.await?),
                        (batch, _) => {
                            let messages = (0..batch).map(|_| message()).collect();
                            producer.send_batch(messages).await?;
                        }
                    }
                    latencies.push(began.elapsed());
                    load.sent.fetch_add(load.batch as u64, Relaxed);
                }
                Ok(latencies)
            });
        }
    }

    async fn receive(
        self: &Arc<Self>,
        group: &str,
        (batch, calls): (usize, usize),
        tasks: &mut Tasks,
    ) -> Result<()> {
        let builder = SimpleConsumer::builder(self.config.clone(), group).await_duration(POLL);
        let builder = builder.subscribe(&*self.topic, "*").max_batch(batch);
        let consumer = builder.build().await?;
        for _ in 0..calls {
            let load = Arc::clone(self);
            let consumer = consumer.clone();
            tasks.spawn(async move {
                while !load.stopped.load(Relaxed) {
                    let messages = consumer.receive(batch, TIMEOUT).await?;
                    consumer.ack_all(&messages).await.into_iter().try_for_each(|acked| acked)?;
                    load.received.fetch_add(messages.len() as u64, Relaxed);
                }
                Ok(Vec::new())
            });
        }
        Ok(())
    }

    async fn pull(self: Arc<Self>, group: String) -> Result<Vec<Duration>> {
        let builder = PullConsumer::builder(self.config.clone(), group).batch(self.batch);
        let consumer = builder.subscribe(&*self.topic, "*").auto_commit(true).build().await?;
        while !self.stopped.load(Relaxed) {
            self.received.fetch_add(consumer.poll(POLL).await?.len() as u64, Relaxed);
        }
        Ok(Vec::new())
    }
}

/// Fails with the first task that fails.
async fn until(condition: impl Fn() -> bool, tasks: &mut Tasks) -> Result<()> {
    let began = Instant::now();
    while !condition() {
        if let Some(ended) = tasks.try_join_next() {
            ended??;
        }
        ensure!(began.elapsed() < 2 * TIMEOUT, "messages do not arrive");
        sleep(Duration::from_millis(5)).await;
    }
    Ok(())
}
