//! The `namesrv` binary.

use std::{io::Write, process::ExitCode};

use anyhow::Context;
use clap::Parser;
use gateway::{LogLevel, layers, listener, logging};
use namesrv::{
    config::{Args, Settings},
    server::NameServer,
};
use tokio::signal::unix::{SignalKind, signal};
use tracing::info;

/// As in the broker: see docs/decisions/0008-an-allocator-of-its-own.md.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    gateway::exit_on_panic();
    proto::internal::build_info::set_commit(option_env!("RAFTMQ_COMMIT"));
    let args = Args::parse();
    match start(&args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // A failed write to stderr cannot be reported anywhere.
            writeln!(std::io::stderr(), "namesrv: {error:#}").unwrap_or(());
            ExitCode::FAILURE
        }
    }
}

fn start(args: &Args) -> anyhow::Result<()> {
    let (settings, warnings) = Settings::load(args, layers::environment())?;
    let (filter, as_json) = settings.tracing();
    let log =
        logging::start(filter, as_json).with_context(|| format!("tracing.filter = {filter:?}"))?;
    if !args.print_config {
        gateway::internal::build_info::log_start("namesrv");
    }
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    if args.print_config {
        let printed = std::io::stdout().write_all(settings.print().as_bytes());
        return printed.context("print the settings");
    }
    listener::raise_open_file_limit();
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(settings.workers())
        .enable_all()
        .build()
        .context("start the runtime")?
        .block_on(run(settings, log))
}

async fn run(settings: Settings, log: LogLevel) -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate()).context("listen for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("listen for SIGINT")?;
    let server = NameServer::open(settings).await?.logging(log);
    let metrics = server.metrics_address().map(tracing::field::display);
    info!(listen = ?server.addresses()?, metrics, "serving");
    server
        .run(async {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
        })
        .await?;
    info!("stopped");
    Ok(())
}
