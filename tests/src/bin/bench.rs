//! `make bench`: a cluster of two NameServers and three brokers on this machine, and `mqbench`
//! under every load whose results are documented.

#![allow(clippy::print_stdout, reason = "a benchmark talks to its user")]

use std::{
    process::{Command, ExitCode, Stdio},
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use futures::{StreamExt, TryStreamExt, stream};
use proto::{clock::wall_now, v2::MessageType};
use raftmq_client::{ClientConfig, Message, Producer, SimpleConsumer};
use tests::{Cluster, binaries};

/// Benchmarks a cluster on this machine, each load beside a ceiling from the same run.
#[derive(Debug, Parser)]
struct Args {
    /// How long each load is measured.
    #[arg(long, env = "BENCH_SECONDS", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
}

/// The loads: a title, and the arguments of `mqbench` besides the address and the duration.
const LOADS: [(&str, &[&str]); 8] = [
    ("unary sends, 256 in flight", &["produce", "--ceiling"]),
    ("one send at a time", &["produce", "--latency"]),
    (
        "streamed sends, one message each, 2,048 in flight",
        &["produce", "--streamed", "--in-flight", "2048", "--ceiling"],
    ),
    ("batches of 64, 32 in flight", &["produce", "--batch", "64", "--in-flight", "32"]),
    ("send, receive and ack at once, an ack for each", &["both", "--in-flight", "64"]),
    (
        "send, receive and ack at once, acks together",
        &["both", "--in-flight", "64", "--ack", "together"],
    ),
    ("send to receive, idle cluster", &["send-to-receive"]),
    ("the cost of the forwarding hop", &["hop"]),
];

#[tokio::main]
async fn main() -> ExitCode {
    cli::exit_on_panic();
    match run(&Args::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            println!("the benchmark failed: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run(args: &Args) -> Result<()> {
    let duration = format!("{}s", args.seconds);
    let cluster = Cluster::of(3).nameservers(2).start().await;
    println!("2 NameServers and 3 brokers of one group on this machine, sync flush, 8 queues\n");
    for (number, (title, arguments)) in LOADS.iter().enumerate() {
        let (leader, _) = cluster.leader().await;
        let topic = format!("bench-{number}");
        cluster.topic(&topic, 8).await;
        println!("== {title}");
        let mut command = Command::new(binaries::program("mqbench"));
        command.args(*arguments).args(["--topic", &topic]);
        command.args(["--endpoint", &leader.addresses.client.to_string()]);
        command.arg("--disk").arg(cluster.scratch.path());
        if arguments[0] == "hop" {
            let nameserver = cluster.nameservers[0].address.to_string();
            command.args(["--leader", &leader.addresses.client.to_string()]);
            command.args(["--access-point", &nameserver]);
        }
        if arguments[0] != "send-to-receive" {
            command.args(["--duration", &duration]);
        }
        let status = tokio::task::spawn_blocking(move || command.status()).await?;
        let status = status.context("start mqbench")?;
        ensure!(status.success(), "{title}: {status}");
        println!();
    }
    println!("{}\n", delays(&cluster).await?);
    let endpoint = cluster.nameservers[0].address.to_string();
    println!("{}\n", tokio::task::spawn_blocking(move || commands(&endpoint)).await??);
    for node in &cluster.nodes {
        println!("{node:?}: {} MiB resident after all that", node.memory()? >> 20);
    }
    cluster.finish().await;
    Ok(())
}

/// How long after their time delayed messages are received, by a consumer that waits for them.
async fn delays(cluster: &Cluster) -> Result<String> {
    const COUNT: u32 = 1_000;
    const FIRST: Duration = Duration::from_secs(3);
    const APART: Duration = Duration::from_millis(5);
    const INVISIBLE: Duration = Duration::from_secs(60);
    cluster.topic_of("bench-delays", 8, MessageType::Delay).await;
    let (leader, _) = cluster.leader().await;
    let config = ClientConfig::new(&leader.addresses.client.to_string())?;
    let producer = Producer::builder(config.clone()).topic("bench-delays").build().await?;
    let now = || SystemTime::UNIX_EPOCH + Duration::from_millis(wall_now().0);
    let first = now() + FIRST;
    let sends = (0..COUNT).map(|number| {
        producer.send(Message::new("bench-delays", "later").deliver_at(first + APART * number))
    });
    stream::iter(sends).buffer_unordered(64).try_collect::<Vec<_>>().await?;
    let consumer =
        SimpleConsumer::builder(config, "bench").subscribe("bench-delays", "*").build().await?;
    let mut late = Vec::new();
    while late.len() < COUNT as usize {
        ensure!(now() < first + INVISIBLE, "{} came", late.len());
        for message in consumer.receive(32, INVISIBLE).await? {
            let due = message.deliver_at().context("a delayed message without a time")?;
            late.push(now().duration_since(due).context("a message came early")?);
        }
    }
    late.sort_unstable();
    let p50 = late[late.len() / 2];
    let p99 = late[late.len() * 99 / 100];
    let most = late[late.len() - 1];
    Ok(format!(
        "== {COUNT} delayed messages, one each {APART:?}\n\
         received {p50:.1?} after their time at p50, {p99:.1?} at p99, {most:.1?} at most"
    ))
}

/// The duration of an `mqadmin` command, which scripts call in loops, compared with a process that
/// does nothing.
fn commands(endpoint: &str) -> Result<String> {
    const TIMES: usize = 101;
    let mut ours = Command::new(binaries::program("mqadmin"));
    ours.args(["topicList", "-n", endpoint]);
    let mut nothing = Command::new("true");
    let mut took = Vec::new();
    let mut floor = Vec::new();
    for _ in 0..TIMES {
        took.push(run_once(&mut ours)?);
        floor.push(run_once(&mut nothing)?);
    }
    took.sort_unstable();
    floor.sort_unstable();
    let took = took[TIMES / 2];
    let floor = floor[TIMES / 2];
    let ratio = took.as_secs_f64() / floor.as_secs_f64();
    Ok(format!(
        "== a command of mqadmin, median of {TIMES}\n\
         topicList {took:.1?}, a process that does nothing {floor:.1?}: {ratio:.1} times as long"
    ))
}

fn run_once(command: &mut Command) -> Result<Duration> {
    let start = Instant::now();
    let status = command.stdout(Stdio::null()).status()?;
    ensure!(status.success(), "{command:?}: {status}");
    Ok(start.elapsed())
}
