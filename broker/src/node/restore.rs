//! `broker restore`: creates a replica of a new group from a backup, offline.

use std::{
    io::{self, IsTerminal as _, Write as _},
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use clap::Args;
use proto::BrokerName;
use raft::{NodeId, RestoreStep};

use super::data_dir::{self, DataDir};
use crate::node::config::{Peers, Size};

/// Interval between progress lines.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// Restores a backup into the data directory of one replica of a new group. Run it for each node of
/// --raft-peers, with the same backup and peer list; then start them.
#[derive(Debug, Clone, Args)]
pub struct Restore {
    /// The directory that `mqadmin backup` wrote.
    #[arg(long, value_name = "DIR")]
    from: PathBuf,
    /// Directory for the replica's log and state; must be missing or empty.
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// Name of the broker group; must match the backup.
    #[arg(long, value_name = "NAME")]
    broker_name: BrokerName,
    /// Node id of this replica within the new group.
    #[arg(long, value_name = "N")]
    node_id: u64,
    /// The voters of the new group, this node included: 1=HOST:PORT,2=HOST:PORT,3=HOST:PORT
    #[arg(long, value_name = "LIST")]
    raft_peers: Peers,
}

impl Restore {
    /// Restores the backup, and prints the next steps to standard output.
    ///
    /// # Errors
    /// The backup, the directory or the list of peers cannot be used.
    pub fn run(self) -> anyhow::Result<()> {
        let started = Instant::now();
        let peers = self.raft_peers.0.iter().map(|(id, at)| (NodeId(*id), at.clone())).collect();
        let data_dir = DataDir::lock(&self.data_dir)?;
        anyhow::ensure!(
            !data_dir.state().exists(),
            "{} already contains broker state: restore into an empty directory",
            self.data_dir.display()
        );
        // The backup may hold secret keys.
        data_dir::make_private(&self.data_dir)?;
        let node = NodeId(self.node_id);
        let name = self.broker_name.as_str();
        let config = raft::Config::new(node, name, peers, "", data_dir.raft());
        let mut progress = ProgressPrinter { at: started, enabled: io::stderr().is_terminal() };
        let restored = raft::restore(&self.from, &config, &mut |step| progress.print(step));
        let restored = restored.with_context(|| format!("restore {}", self.from.display()))?;
        let mut out = io::stdout().lock();
        writeln!(
            out,
            "restored up to entry {} as node {node} of {name}, group {}; took {:.1} s\n\
             start it with --node-id {node}, --broker-name {name}, --data-dir {}, --raft-peers as \
             above and --set log.segment_size={}",
            restored.last.index,
            restored.group,
            started.elapsed().as_secs_f64(),
            self.data_dir.display(),
            Size(restored.segment_size),
        )?;
        Ok(out.flush()?)
    }
}

/// Prints progress lines if standard error is a terminal.
struct ProgressPrinter {
    at: Instant,
    enabled: bool,
}

impl ProgressPrinter {
    fn print(&mut self, step: RestoreStep) {
        if !self.enabled || self.at.elapsed() < PROGRESS_INTERVAL {
            return;
        }
        self.at = Instant::now();
        let (what, done, total) = match step {
            RestoreStep::Checking { done, total } => ("checking", done, total),
            RestoreStep::Copying { done, total } => ("copying", done, total),
        };
        // The terminal may be gone.
        let _ = writeln!(io::stderr(), "{what}: {} of {} MiB", done >> 20, total >> 20);
    }
}
