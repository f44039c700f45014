//! The subcommands of the `jepsen` binary.

mod campaign;
mod check;
mod checkpoint;
mod ci;
mod doctor;
mod export;
mod gaps;
mod index;
mod operator;
mod run;
mod run_dir;
mod selftest;
mod serve;
mod shrink;
mod sim;
mod soak;
mod thresholds;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand, ValueEnum};

use crate::db::{TORN_DISK, serve_torn_disk};
use crate::exit::{HARNESS, USAGE};
use crate::net::{HOLD_PACKETS, Late, hold};

pub use doctor::{Ability, abilities};
pub use run_dir::RunDir;

/// Runs a broker cluster under faults, and checks the clients' history.
#[derive(Debug, Parser)]
#[command(name = "jepsen", version, about)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Starts a cluster in its own network namespace, injects faults while clients run, and checks
    /// the history.
    ///
    /// Exit code: 0 valid, 1 invalid, 2 unknown, 3 the harness itself failed, 64 usage.
    Run(crate::run::Options),
    /// The five-minute suite: five composite runs, simulations and injected bugs.
    Ci {
        #[command(flatten)]
        campaign: campaign::Campaign,
        /// Only three short runs at a low rate, without simulations and injected bugs.
        #[arg(long)]
        short: bool,
    },
    /// Changes queues and broker groups with mqadmin, and fills or slows one disk, while clients
    /// of both protocols run. Checks that no acknowledged message is lost or skipped.
    ///
    /// Exit code: 0 valid, 1 invalid, 2 unknown, 3 the harness itself failed, 64 usage.
    Operator(crate::operator::Options),
    /// Runs every workload under every fault package, once each.
    TestAll {
        #[command(flatten)]
        campaign: campaign::Campaign,
        #[command(flatten)]
        matrix: campaign::Matrix,
    },
    /// Repeats every fault and every scenario until the time is up.
    Soak {
        #[command(flatten)]
        campaign: campaign::Campaign,
        /// Duration in minutes.
        #[arg(long, default_value_t = 60)]
        time: u64,
        /// Resumes the interrupted soak in this store.
        #[arg(long, conflicts_with = "seed")]
        resume: bool,
    },
    /// Injects bugs into the brokers, one at a time, and verifies that each is detected.
    ///
    /// Exit code: 0 all were detected and nothing else was, 1 something was missed, 2 unknown, 3
    /// the harness itself failed, 64 usage.
    Selftest(selftest::Selftest),
    /// Runs groups in a deterministic simulation: the seed determines every event.
    ///
    /// Exit code: 0 valid, 1 invalid, 2 unknown, 3 the harness itself failed, 64 usage.
    Sim(sim::Simulation),
    /// Lists the faults.
    Nemeses,
    /// Checks recorded runs; writes results.json, report.html and the history slice of each
    /// anomaly.
    ///
    /// Exit code: 0 valid, 1 invalid, 2 unknown, 3 the recorded run is unreadable, 64 usage.
    Check {
        /// Directories with test.json and history.jsonl.
        #[arg(required = true)]
        dirs: Vec<PathBuf>,
        /// Only these property checkers, by name; writes nothing.
        #[arg(long, value_delimiter = ',')]
        checker: Vec<String>,
        /// Prints the results as JSON, one object per run.
        #[arg(long)]
        json: bool,
        /// Writes nothing.
        #[arg(long)]
        dry_run: bool,
    },
    /// Exports a history for an external checker.
    Export {
        dir: PathBuf,
        #[arg(long, value_enum)]
        format: Format,
        /// Output file [default: standard output].
        #[arg(long, short)]
        output: Option<PathBuf>,
    },
    /// Writes index.html for all checked runs below a directory.
    Index { store: PathBuf },
    /// Minimizes the fault schedule of an invalid run; writes shrunk.json beside its schedule, and
    /// prints how to replay it.
    Shrink(shrink::Shrink),
    /// Serves the reports of a run or a store over HTTP on loopback.
    Serve {
        dir: PathBuf,
        /// Port on 127.0.0.1 [default: any free port].
        #[arg(long, default_value_t = 0)]
        port: u16,
    },
    /// Delays packets on this machine; used internally by runs.
    #[command(name = HOLD_PACKETS, hide = true)]
    HoldPackets {
        /// Minimum and maximum delay, in microseconds.
        least: u64,
        most: u64,
    },
    /// Mounts a directory as a disk with torn writes; used internally by runs.
    #[command(name = TORN_DISK, hide = true)]
    TornDisk { below: PathBuf, at: PathBuf },
    /// Reports which faults this machine can inject.
    Doctor {
        #[arg(long)]
        json: bool,
        /// Removes the leftovers of killed runs.
        #[arg(long)]
        clean: bool,
        /// Directory in which runs created the nodes' disks.
        #[arg(long, default_value = "/dev/shm", requires = "clean")]
        disks: PathBuf,
    },
}

/// An export format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    /// A JSON array of operations.
    Porcupine,
    /// Events as EDN maps.
    Edn,
    /// Queues as lists: list-append transactions as JSON lines.
    Elle,
}

/// Parses the command line and runs the subcommand.
pub fn main() -> ExitCode {
    let args = match Args::try_parse() {
        Ok(args) => args,
        Err(error) => {
            // A failure to print cannot be reported.
            let _ = error.print();
            return ExitCode::from(if error.use_stderr() { USAGE } else { 0 });
        }
    };
    let done = match args.command {
        Command::Check { dirs, checker, json, dry_run } => {
            check::run(&dirs, &checker, json, dry_run)
        }
        Command::Run(options) => run::run(options),
        Command::Operator(options) => operator::run(&options),
        Command::Ci { campaign, short } => ci::ci(&campaign, short),
        Command::TestAll { campaign, matrix } => campaign::test_all(&campaign, &matrix),
        Command::Soak { campaign, time, resume } => soak::soak(&campaign, time, resume),
        Command::Selftest(args) => selftest::run(&args),
        Command::Sim(args) => sim::run(&args),
        Command::Nemeses => {
            for class in crate::nemesis::Class::ALL {
                println!("{:16}{}", class.name(), class.meaning().trim());
            }
            for scenario in crate::nemesis::Scenario::ALL {
                let name = scenario.proof();
                println!("{name:30}{}", scenario.meaning().trim());
            }
            Ok(0)
        }
        Command::Export { dir, format, output } => export::run(&dir, format, output.as_deref()),
        Command::Index { store } => index::run(&store),
        Command::Shrink(args) => shrink::run(&args),
        Command::Serve { dir, port } => serve::run(&dir, port),
        Command::HoldPackets { least, most } => {
            let [least, most] = [least, most].map(Duration::from_micros);
            hold(Late { least, most }).map(|()| 0)
        }
        Command::TornDisk { below, at } => serve_torn_disk(&below, &at).map(|()| 0),
        Command::Doctor { clean: true, disks, .. } => doctor::clean(&disks),
        Command::Doctor { json, .. } => doctor::run(json),
    };
    match done {
        Ok(code) => ExitCode::from(code),
        Err(error) => {
            eprintln!("jepsen: {error:#}");
            ExitCode::from(HARNESS)
        }
    }
}
