//! `make bench-clients`: our SDK and the official Rust client, in turn, against the same cluster.
//!
//! Each load runs in its own process, so that the CPU time is that of the client alone, and both
//! are measured by the same code. `BENCH_SECONDS` (default 5) sets how long each is measured in a
//! round.

#![allow(clippy::print_stdout, reason = "a benchmark talks to its user")]

// Written for the official client's program, which cannot depend on anything of ours.
#[path = "../../../clients/rust/src/load.rs"]
mod load;
mod ours;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use clap::Parser;
use serde::{Deserialize, Serialize};
use tests::{Cluster, official};

/// The clients take turns this often: a busy neighbour then slows both.
const ROUNDS: u32 = 3;

/// One load, with the arguments and targets for both clients.
struct Comparison {
    title: &'static str,
    official: &'static [&'static str],
    ours: &'static [&'static str],
    /// Our messages per second over theirs, at least.
    rate: Option<f64>,
    /// Our CPU time per message over theirs, at most.
    processor: Option<f64>,
}

const COMPARISONS: [Comparison; 3] = [
    Comparison {
        title: "a call for each message, 256 in flight",
        official: &["--in-flight", "256"],
        ours: &["--in-flight", "256", "--by", "send"],
        rate: Some(1.2),
        processor: None,
    },
    Comparison {
        title: "2,048 messages in flight, which our client batches by itself",
        official: &["--in-flight", "2048"],
        ours: &["--in-flight", "2048", "--by", "submit"],
        rate: Some(2.0),
        processor: Some(0.5),
    },
    Comparison {
        title: "batches of 64 made by the application, 32 in flight",
        official: &["--in-flight", "32", "--batch", "64"],
        ours: &["--in-flight", "32", "--batch", "64", "--by", "batch"],
        rate: None,
        processor: None,
    },
];

/// The measurements of one process, or the sum of several.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
struct Measured {
    messages: u64,
    took_ms: u64,
    processor_ms: u64,
}

impl Measured {
    fn add(&mut self, other: Self) {
        self.messages += other.messages;
        self.took_ms += other.took_ms;
        self.processor_ms += other.processor_ms;
    }

    #[expect(clippy::cast_precision_loss, reason = "figures for people")]
    fn per_second(&self) -> f64 {
        self.messages as f64 * 1e3 / self.took_ms.max(1) as f64
    }

    #[expect(clippy::cast_precision_loss, reason = "figures for people")]
    fn processor_us(&self) -> f64 {
        self.processor_ms as f64 * 1e3 / self.messages.max(1) as f64
    }
}

#[tokio::main]
async fn main() -> ExitCode {
    cli::exit_on_panic();
    // With arguments, this is the child process that runs a load.
    let ended = match std::env::args().len() {
        1 => compare().await,
        _ => ours::run(ours::Options::parse()).await,
    };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            println!("the benchmark failed: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn compare() -> Result<()> {
    let seconds = std::env::var("BENCH_SECONDS").ok().filter(|s| !s.is_empty());
    let seconds = seconds.unwrap_or_else(|| "5".to_owned());
    println!("building the official client, optimised");
    let official = tokio::task::spawn_blocking(official::fast_rust_client).await?;
    let ours = std::env::current_exe()?;
    let cluster = Cluster::of(3).start().await;
    println!("3 brokers of one group on this machine, sync flush, 8 queues, 1 KiB bodies");
    for (number, comparison) in COMPARISONS.iter().enumerate() {
        let topic = format!("bench-{number}");
        cluster.topic(&topic, 8).await;
        let mut theirs = Measured::default();
        let mut our = Measured::default();
        for _ in 0..ROUNDS {
            let (leader, _) = cluster.leader().await;
            let address = leader.addresses.client.to_string();
            let common =
                ["load", "--endpoints", &address, "--topic", &topic, "--seconds", &seconds];
            let arguments = |own: &[&'static str]| [&common[..], own].concat();
            theirs.add(measure(&official, &arguments(comparison.official)).await?);
            our.add(measure(&ours, &arguments(comparison.ours)).await?);
        }
        show(comparison, theirs, our);
    }
    cluster.finish().await;
    Ok(())
}

async fn measure(program: &PathBuf, arguments: &[&str]) -> Result<Measured> {
    let name = program.file_name().map_or(program.as_path(), Path::new).display();
    let output = tokio::process::Command::new(program).args(arguments).output().await;
    let output = output.with_context(|| format!("start {name}"))?;
    let text = String::from_utf8_lossy(&output.stdout);
    ensure!(output.status.success(), "{name}: {}", String::from_utf8_lossy(&output.stderr));
    // The library may print as well.
    let last = text.lines().rev().find_map(|line| serde_json::from_str(line).ok());
    last.with_context(|| format!("{name} reported nothing: {text}"))
}

fn show(comparison: &Comparison, theirs: Measured, our: Measured) {
    println!("\n== {}", comparison.title);
    println!("{:<20}{:>12}{:>24}", "", "messages/s", "CPU per message");
    for (name, measured) in [("official", theirs), ("raftmq-client", our)] {
        let rate = measured.per_second();
        let processor = measured.processor_us();
        println!("{name:<20}{rate:>12.0}{processor:>21.1} µs");
    }
    let rate = our.per_second() / theirs.per_second();
    let processor = our.processor_us() / theirs.processor_us();
    println!("{:<20}{rate:>11.2}x{processor:>23.2}x", "ratio");
    let check = |label: &str, target: String, met: bool| {
        println!("target: {label} {target}{}", if met { "" } else { ": missed" });
    };
    if let Some(least) = comparison.rate {
        check("messages/s", format!("{least}x"), rate >= least);
    }
    if let Some(most) = comparison.processor {
        check("CPU per message", format!("{most}x"), processor <= most);
    }
}
