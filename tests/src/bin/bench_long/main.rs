//! `make bench-long`: a broker group with much data: restarts over a long log, an unconsumed
//! backlog, very many queues, a snapshot sent under load, several groups. Also first starts, idle
//! memory, the cost of synchronous flush, and a quiet year.
//!
//! Each scenario has its own cluster. At the end all measurements are printed as one Markdown
//! table, each beside its target; a scenario that does not fit on the disk is noted there and left
//! out. `--scale 0.01` makes everything a hundredth as large, for a smoke test in a minute.

#![allow(clippy::print_stdout, reason = "a benchmark talks to its user")]

mod backlog;
mod backup;
mod bound;
mod dedup;
mod empty;
mod flush;
mod groups;
mod growth;
mod lite;
mod load;
mod queues;
mod restart;
mod size;
mod snapshot;
mod table;
mod year;

use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, ValueEnum};

use self::size::Size;
use self::table::Table;

/// Benchmarks that need a long log.
#[derive(Debug, Parser)]
struct Args {
    /// The scenarios to run; all by default.
    scenarios: Vec<Scenario>,
    /// A fraction of the full sizes: 4 GiB of log, 10,000,000 messages of backlog, 1,000,000
    /// queues, a snapshot of 1 GiB, 100,000,000 small messages.
    #[arg(long, env = "BENCH_SCALE", default_value = "1")]
    scale: Size,
    /// How long each load is measured.
    #[arg(long, env = "BENCH_SECONDS", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Scenario {
    /// Restarts with a long log.
    Restart,
    /// An unconsumed backlog, and its drain.
    Backlog,
    /// Very many queues in one group.
    Queues,
    /// A snapshot that is sent to a replica under load.
    Snapshot,
    /// One, two and four broker groups.
    Groups,
    /// First starts, and idle memory.
    Empty,
    /// Asynchronous compared with synchronous flush.
    Flush,
    /// Ten times the messages.
    Growth,
    /// A million lite topics in one group.
    Lite,
    /// A topic that stores each key once.
    Dedup,
    /// A quiet broker group that ages by a year.
    Year,
    /// Continuous backup; only if named, as `make bench-backup` does in a network namespace.
    Backup,
}

/// The parameters of a scenario.
#[derive(Debug, Clone, Copy)]
struct Plan {
    size: Size,
    seconds: u64,
}

impl Plan {
    /// How long each load is measured, as `mqbench` takes it.
    fn duration(self) -> String {
        format!("{}s", self.seconds)
    }
}

#[tokio::main]
async fn main() -> ExitCode {
    cli::exit_on_panic();
    let args = Args::parse();
    let mut table = Table::new(args.scale);
    let ended = run(&args, &mut table).await;
    println!("\n{table}");
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            println!("the benchmark failed: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run(args: &Args, table: &mut Table) -> Result<()> {
    let plan = Plan { size: args.scale, seconds: args.seconds };
    let mut all = Scenario::value_variants().to_vec();
    all.retain(|scenario| *scenario != Scenario::Backup);
    for scenario in if args.scenarios.is_empty() { &all } else { &args.scenarios } {
        println!("== {scenario:?}");
        match scenario {
            Scenario::Restart => restart::run(plan, table).await?,
            Scenario::Backlog => backlog::run(plan, table).await?,
            Scenario::Queues => queues::run(plan, table).await?,
            Scenario::Snapshot => snapshot::run(plan, table).await?,
            Scenario::Groups => groups::run(plan, table).await?,
            Scenario::Empty => empty::run(table).await?,
            Scenario::Growth => growth::run(plan, table).await?,
            Scenario::Lite => lite::run(plan, table).await?,
            Scenario::Dedup => dedup::run(plan, table).await?,
            Scenario::Year => year::run(plan, table).await?,
            Scenario::Backup => backup::run(plan, table).await?,
            Scenario::Flush => flush::run(plan, table).await?,
        }
    }
    Ok(())
}
