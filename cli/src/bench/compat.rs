//! The released command line of `mqbench`.

use anyhow::Result;
use clap::Parser;

use super::{Command, run_with};
use crate::{connect::Connector, output::Report};

#[derive(Debug, Parser)]
#[command(name = "mqbench", about = "Benchmarks a RaftMQ or RocketMQ 5 cluster.")]
#[command(version = proto::build_info::version_text())]
pub struct Args {
    /// Print JSON instead of tables.
    #[arg(long, global = true)]
    pub json: bool,
    #[command(subcommand)]
    pub command: Command,
}

/// Runs one command, unsigned and in plaintext.
pub async fn run(args: Args) -> Result<Report> {
    run_with(args.command, &Connector::default(), args.json).await
}
