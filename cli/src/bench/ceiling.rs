//! The echo server that a benchmark compares with. Like a broker, it runs in its own process.

use std::{env, process::Stdio, time::Duration};

use anyhow::{Context, Result, bail};
use clap::Args;
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::{Child, Command},
    time,
};

const START_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Args)]
pub(crate) struct CeilingArgs {
    /// Also send the same load to an echo server, which stores nothing, and print the ratio.
    #[arg(long)]
    pub ceiling: bool,
    /// Address of a running echo server (`mqbench echo`), instead of starting one.
    #[arg(long, value_name = "HOST:PORT")]
    pub ceiling_at: Option<String>,
}

/// An echo server. If it was started here, dropping this stops it.
pub(super) struct Ceiling {
    pub(super) address: String,
    _child: Option<Child>,
}

impl Ceiling {
    /// `None` unless a flag requests the comparison.
    pub(super) async fn find(args: &CeilingArgs) -> Result<Option<Self>> {
        match &args.ceiling_at {
            Some(address) => Ok(Some(Self { address: address.clone(), _child: None })),
            None if args.ceiling => start().await.context("start an echo").map(Some),
            None => Ok(None),
        }
    }
}

async fn start() -> Result<Ceiling> {
    let mut child = Command::new(env::current_exe()?)
        .args(["echo", "--listen", "127.0.0.1:0", "--as-child"])
        // The pipe closes however this process ends, and the child then exits.
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let out = child.stdout.take().context("its output is piped")?;
    let mut lines = BufReader::new(out).lines();
    let line = time::timeout(START_TIMEOUT, lines.next_line()).await;
    let line = line.context("it did not start in time")??.unwrap_or_default();
    let Some(address) = line.strip_prefix("listening on ") else {
        bail!("it printed {line:?} instead of its address");
    };
    Ok(Ceiling { address: address.to_owned(), _child: Some(child) })
}
