//! `make bench-acl`: unary sends to a cluster that enforces many policies, beside the same cluster
//! without access control.

#![allow(clippy::print_stdout, reason = "a benchmark talks to its user")]

use std::{net::SocketAddr, time::Duration};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use tests::{
    Cluster, binaries,
    process::run_to_end,
    security::{Secured, secret_key},
};

const USERS: usize = 1000;
const POLICIES_PER_USER: usize = 10;
/// The load is this user's, on this topic.
const USER: &str = "user-500";
const TOPIC: &str = "user-500-9-orders";

/// The cost of `auth.mode = enforce`, as a ratio of rates in one run.
#[derive(Debug, Parser)]
struct Args {
    /// How long each measurement takes.
    #[arg(long, env = "BENCH_SECONDS", default_value_t = 5)]
    seconds: u64,
    /// Pairs of measurements.
    #[arg(long, default_value_t = 7, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
}

#[tokio::main]
async fn main() -> Result<()> {
    cli::exit_on_panic();
    let args = Args::parse();
    let open = Cluster::of(3).start().await;
    open.topic(TOPIC, 8).await;
    // Plaintext between nodes, as in the open cluster.
    let secured = Secured::start(Cluster::of(3), &["tls.ca_file="]).await;
    secured.admin(&format!("updateTopic -t {TOPIC} -w 8")).await;
    for user in (0..USERS).map(|number| format!("user-{number}")) {
        let topics: Vec<String> =
            (0..POLICIES_PER_USER).map(|n| format!("Topic:{user}-{n}-*")).collect();
        secured.user(&user, &topics.iter().map(String::as_str).collect::<Vec<_>>()).await;
    }
    let file = secured.file("user.yml");
    std::fs::write(&file, format!("accessKey: {USER}\nsecretKey: {}\n", secret_key(USER)))?;
    let signed = format!("--credentials-file {}", file.display());
    println!(
        "{USERS} users, {} policies; unary sends of 1 KiB, 256 in flight",
        USERS * POLICIES_PER_USER
    );
    let mut ratios = Vec::new();
    for round in 0..args.rounds {
        let mut rates = [0.0; 2];
        let mut sides = [(0, &open, ""), (1, &secured.cluster, signed.as_str())];
        // Each side goes first in turn.
        sides.rotate_left(usize::from(round % 2));
        for (side, cluster, flags) in sides {
            let leader = cluster.leader().await.0.addresses.client;
            rates[side] = rate(cluster, leader, flags, args.seconds).await?;
        }
        let [off, enforce] = rates;
        println!("off {off:.0}/s, enforce {enforce:.0}/s: {:.3}", enforce / off);
        ratios.push(enforce / off);
    }
    ratios.sort_by(f64::total_cmp);
    println!("median: {:.3} of the rate without access control", ratios[ratios.len() / 2]);
    Ok(())
}

async fn rate(cluster: &Cluster, leader: SocketAddr, flags: &str, seconds: u64) -> Result<f64> {
    let line =
        format!("produce --endpoint {leader} --topic {TOPIC} --duration {seconds}s --json {flags}");
    let arguments: Vec<&str> = line.split_whitespace().collect();
    let program = binaries::program("mqbench");
    let budget = Duration::from_secs(seconds + 60);
    let (status, output) = run_to_end(&program, &arguments, cluster.scratch.path(), budget).await;
    ensure!(status.success(), "{line}: {output}");
    let report: serde_json::Value = serde_json::from_str(&output).context(output)?;
    let messages = report["figures"][0]["messages"].as_f64().context("no count of messages")?;
    Ok(messages / Duration::from_secs(seconds).as_secs_f64())
}
