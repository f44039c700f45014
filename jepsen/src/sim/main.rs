//! One deterministic simulation of a broker group, in its own process, started by `jepsen sim`.
//!
//! Real replicas (consensus, log, state machine, leader tasks) and NameServers run on one thread
//! over a simulated network, disks and clocks, while a seed selects the faults. All randomness
//! derives from the seed: [`mad_turmoil`] intercepts calls to the operating system for randomness
//! and time. A seed therefore reproduces a run exactly, message for message.
#![cfg_attr(not(test), warn(clippy::unwrap_used))]
#![allow(clippy::print_stdout, reason = "it talks to whoever started it")]

mod args;
mod clients;
mod clocks;
mod consumers;
mod deliveries;
mod faults;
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
const STACK: usize = 64 << 20;

fn main() -> ExitCode {
    let args = match Args::try_parse() {
        Ok(args) => args,
        Err(error) => {
            // What cannot be printed cannot be reported either.
            let _ = error.print();
            return ExitCode::from(if error.use_stderr() { USAGE } else { 0 });
        }
    };
    // Before chance follows from the seed, so that a run is the same however much it tells.
    let filter = tracing_subscriber::EnvFilter::from_default_env();
    let told = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    told.without_time().with_ansi(false).init();
    mad_turmoil::rand::set_rng(StdRng::seed_from_u64(args.seed));
    proto::clock::override_clock(clocks::show);
    let _clocks = mad_turmoil::time::SimClocksGuard::init();
    // Whatever this thread has drawn already came from the system.
    let thread = std::thread::Builder::new().name("simulation".into()).stack_size(STACK);
    let simulation = thread.spawn(move || simulation::run(&args));
    match simulation.expect("the operating system starts a thread").join() {
        Ok(code) => ExitCode::from(code),
        // The hook has told of it.
        Err(_panic) => ExitCode::from(HARNESS),
    }
}
