//! The arguments of `broker inspect` and `broker restore`.

use std::path::PathBuf;

use clap::Args;
use gateway_core::layers::path_flag;
use proto::{BrokerName, Timestamp};
use raftmq_backup::parse_time;

use super::Peers;

/// Prints the contents of a data directory. Exit code: 0 intact, 3 corruption found, 1 the
/// directory cannot be read.
#[derive(Debug, Clone, Args)]
pub struct Inspect {
    /// Data directory of a stopped broker.
    #[arg(value_parser = path_flag())]
    pub dir: PathBuf,
    /// Print JSON instead of text.
    #[arg(long)]
    pub json: bool,
    /// Verify all checksums.
    #[arg(long)]
    pub check: bool,
    /// List log entries starting at this index.
    #[arg(long, value_name = "INDEX")]
    pub from: Option<u64>,
    /// Maximum number of entries to list.
    #[arg(long, value_name = "N", default_value_t = 20)]
    pub limit: usize,
    /// Inspect even if a broker is using the directory. Concurrent writes may appear as corruption.
    #[arg(long)]
    pub force_read_only: bool,
}

/// Restores a backup into the data directory of one replica of a new group. Run it for each node of
/// --raft-peers, with the same backup and peer list; then start them.
#[derive(Debug, Clone, Args)]
pub struct Restore {
    /// The value of backup.url, or a directory that `mqadmin backup` wrote [default: restore.from,
    /// else backup.url].
    #[arg(long, value_name = "URL|DIR")]
    pub(crate) from: Option<PathBuf>,
    /// Directory for the replica's log and state; must be missing, empty, or that of an
    /// interrupted restore.
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Name of the broker group; must match the backup.
    #[arg(long, value_name = "NAME")]
    pub(crate) broker_name: Option<BrokerName>,
    /// Node id of this replica within the new group [default: that of its address].
    #[arg(long, value_name = "N")]
    pub(crate) node_id: Option<u64>,
    /// The voters of the new group, this node included: 1=HOST:PORT,2=HOST:PORT,3=HOST:PORT
    #[arg(long, value_name = "LIST")]
    pub(crate) raft_peers: Option<Peers>,
    /// The broker's settings, which supply the flags that are left out [env: RAFTMQ_CONFIG].
    #[arg(long, short = 'c', alias = "configFile", value_name = "FILE")]
    #[arg(value_parser = path_flag())]
    pub(crate) config: Option<PathBuf>,
    /// Any setting by its key, as for the broker.
    #[arg(long, value_name = "KEY=VALUE")]
    pub(crate) set: Vec<String>,
    #[command(flatten)]
    pub(crate) selection: Selection,
}

// A restore point of a continuous backup. A doc comment would replace the command's help.
#[derive(Debug, Clone, Default, PartialEq, clap::Args)]
pub struct Selection {
    /// Without a backup: rebuild the topics from the objects of tiered storage. --from is then the
    /// value of tier.url, and --backup-id one of its directories.
    #[arg(long)]
    pub(crate) from_tier: bool,
    /// Leave out everything after this time, such as 2026-01-02T10:00:00Z [default: the latest].
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub(crate) until: Option<Timestamp>,
    /// The backup, if `mqadmin listBackups` shows several for this broker name.
    #[arg(long, value_name = "ID")]
    pub(crate) backup_id: Option<String>,
    /// If objects are missing or corrupt, restore as much as the others allow, and list the lost
    /// messages.
    #[arg(long)]
    pub(crate) allow_partial: bool,
}
