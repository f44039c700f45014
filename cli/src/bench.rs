//! `mqbench`: generates load over the official protocol, and measures the results.
//!
//! Every measurement states its conditions: replicas, flush mode, requests in flight, messages per
//! request and message size.

use std::{net::SocketAddr, process::ExitCode};

use anyhow::Result;
use clap::{Parser, Subcommand};

use crate::{connect::Connector, output::Report, security::SecurityArgs, terminal};

mod bit_set;
mod ceiling;
mod cluster;
mod connection;
mod consume;
mod disk;
mod echo;
mod hop;
mod load;
mod measurement;
mod pacing;
mod produce;
mod produce_stream;
mod progress;
mod recorder;
mod round_trip;
mod scenario;
mod template;
mod units;

use load::LoadArgs;

/// A parsed command line.
#[derive(Debug, Parser)]
#[command(name = "mqbench", about = "Benchmarks a RaftMQ or RocketMQ 5 cluster.")]
#[command(version = proto::build_info::version_text())]
struct Invocation {
    /// Print JSON instead of tables.
    #[arg(long, global = true)]
    json: bool,

    #[command(flatten)]
    security: SecurityArgs,

    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Sends messages.
    Produce {
        #[command(flatten)]
        load: LoadArgs,
        #[command(flatten)]
        ceiling: ceiling::CeilingArgs,
        /// One message at a time, over one connection.
        #[arg(long, conflicts_with_all = ["rate", "in_flight", "connections", "batch"])]
        latency: bool,
    },
    /// Receives and acknowledges the backlog and new messages.
    Consume {
        #[command(flatten)]
        load: LoadArgs,
        #[command(flatten)]
        consume: consume::ConsumeArgs,
    },
    /// Sends, receives and acknowledges concurrently, until every sent message has arrived.
    Both {
        #[command(flatten)]
        load: LoadArgs,
        #[command(flatten)]
        consume: consume::ConsumeArgs,
    },
    /// Measures end-to-end latency: sends one message, and waits for a consumer to receive it
    /// before the next.
    SendToReceive {
        #[command(flatten)]
        load: LoadArgs,
        #[command(flatten)]
        round_trip: Box<round_trip::RoundTripArgs>,
    },
    /// Measures forwarding overhead: sends the same load to the leader and to another access point.
    Hop {
        #[command(flatten)]
        load: LoadArgs,
        #[command(flatten)]
        hop: hop::HopArgs,
    },
    /// Runs an echo server, which validates messages like a broker and stores nothing: the upper
    /// bound for throughput.
    Echo {
        /// Port 0 picks a free port; the address is printed.
        #[arg(long, default_value = "127.0.0.1:0")]
        listen: SocketAddr,
        /// Exits when standard input closes, that is, with the parent process.
        #[arg(long, hide = true)]
        as_child: bool,
    },
}

/// The `main` of `mqbench`. It starts the runtime here, so that the binary does not compile the
/// commands' futures again.
#[tokio::main]
pub async fn main() -> ExitCode {
    let invocation = Invocation::of_process();
    let as_json = invocation.as_json();
    terminal::finish("mqbench", invocation.run().await, as_json)
}

impl Invocation {
    /// Parses this process's arguments. Prints an error and exits if they are invalid.
    fn of_process() -> Self {
        Self::try_parse().unwrap_or_else(|error| terminal::exit_with_clap_error(&error))
    }

    /// Whether the output is JSON.
    fn as_json(&self) -> bool {
        self.json
    }

    /// Runs the command.
    async fn run(self) -> Result<Report> {
        run_with(self.command, &self.security.connector()?, self.json).await
    }
}

async fn run_with(command: Command, connector: &Connector, as_json: bool) -> Result<Report> {
    match command {
        Command::Produce { load, ceiling, latency } => {
            let load = if latency { load.one_at_a_time() } else { load };
            scenario::produce(connector, &load, &ceiling, as_json).await
        }
        Command::Consume { load, consume } => {
            scenario::consume(connector, &load, &consume, as_json).await
        }
        Command::Both { load, consume } => {
            scenario::both(connector, &load, &consume, as_json).await
        }
        Command::SendToReceive { load, round_trip } => {
            scenario::send_to_receive(connector, &load, &round_trip).await
        }
        Command::Hop { load, hop } => scenario::hop(connector, &load, &hop, as_json).await,
        Command::Echo { listen, as_child } => echo::serve_until_interrupted(listen, as_child).await,
    }
}
