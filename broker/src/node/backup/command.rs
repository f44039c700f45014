//! `broker restore`: creates a replica of a new group from a backup, offline.

use std::{
    io::{self, Write as _},
    path::PathBuf,
    time::Instant,
};

use anyhow::Context as _;
use clap::Args;
use proto::BrokerName;
use raft::NodeId;

use super::restore::{Note, Selection, restore};
use crate::node::{
    config::{Peers, Size},
    data_dir::{self, DataDir},
};

/// Restores a backup into the data directory of one replica of a new group. Run it for each node of
/// --raft-peers, with the same backup and peer list; then start them.
#[derive(Debug, Clone, Args)]
pub struct Restore {
    /// The value of backup.url, or a directory that `mqadmin backup` wrote.
    #[arg(long, value_name = "URL|DIR")]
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
    #[command(flatten)]
    selection: Selection,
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
        let restored = restore(&self.from, &self.selection, &config, &data_dir.state(), &print);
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

fn print(note: Note) {
    // The terminal may be gone.
    let _ = match note {
        Note::Progress(text) => writeln!(io::stderr(), "{text}"),
        Note::Warning(text) => writeln!(io::stderr(), "warning: {text}"),
    };
}
