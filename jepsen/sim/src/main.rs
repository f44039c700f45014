//! One deterministic simulation of a broker group, in its own process, started by `jepsen sim`.
//!
//! Real replicas (consensus, log, state machine, leader tasks) and NameServers run on one thread
//! over a simulated network, disks and clocks, while a seed selects the faults. All randomness
//! derives from the seed: [`mad_turmoil`] intercepts calls to the operating system for randomness
//! and time. A seed therefore reproduces a run exactly, message for message.
#![cfg_attr(not(test), warn(clippy::unwrap_used))]
#![allow(clippy::print_stdout, reason = "the result goes to standard output")]

mod args;
mod backlog;
mod clients;
mod clocks;
mod consumers;
mod deliveries;
mod faults;
mod harness;
mod histories;
mod journal;
mod ledger;
mod machines;
mod messages;
mod name_servers;
mod node;
mod observed;
mod operator;
mod ordered;
mod plan;
mod platform;
mod quorums;
mod recorder;
mod regions;
mod replicas;
mod senders;
mod simulation;
mod startup;
mod world;

use std::process::ExitCode;

use clap::Parser as _;
use jepsen::exit::{HARNESS, USAGE};
use rand::SeedableRng as _;
use rand::rngs::StdRng;

use crate::args::Args;

/// All nodes run on one stack, and without optimisation their tasks are large.
const STACK_BYTES: usize = 64 << 20;

fn main() -> ExitCode {
    let args = match Args::try_parse() {
        Ok(args) => args,
        Err(error) => {
            // A failure to print cannot be reported.
            let _ = error.print();
            return ExitCode::from(if error.use_stderr() { USAGE } else { 0 });
        }
    };
    // Set up logging before seeding, so that the log level cannot change the run.
    let filter = tracing_subscriber::EnvFilter::from_default_env();
    let subscriber = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    subscriber.without_time().with_ansi(false).init();
    mad_turmoil::rand::set_rng(StdRng::seed_from_u64(args.seed));
    proto::clock::override_clock(clocks::now);
    let _clocks = mad_turmoil::time::SimClocksGuard::init();
    // A new thread, because this one's random state was already seeded by the operating system.
    let thread = std::thread::Builder::new().name("simulation".into()).stack_size(STACK_BYTES);
    let run = if args.histories { histories::run } else { simulation::run };
    let simulation = thread.spawn(move || run(&args));
    match simulation.expect("the operating system starts a thread").join() {
        Ok(code) => ExitCode::from(code),
        // The panic hook has handled it.
        Err(_panic) => ExitCode::from(HARNESS),
    }
}
