//! The command line of an operator run.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

/// The longest `--time`, in seconds. The offline groups' backlog must fit the nodes' disks.
const MAX_TIME: u64 = 3_600;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Nemesis {
    /// Extends topics to a second broker group, shrinks, grows, closes and reopens queues, and
    /// retires that group.
    Queues,
    /// Fills or slows the disk of one replica at a time. Needs root.
    Disks,
    /// Changes the queues of topics that are ordered and deduplicated, and restarts broker groups.
    /// Runs alone.
    Placement,
    /// Switches to a standby region and back, and fails over twice. Runs alone.
    Regions,
    /// Mixes deduplication, transactions, recalls, purges, retries and order with changes and
    /// partitions, then adds typos, rolling deploys and a failover. Accounts for every acknowledged
    /// send. Runs alone.
    Mixed,
}

#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Nemeses to run, comma-separated.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "queues,disks")]
    nemesis: Vec<Nemesis>,
    /// Seconds after which no further round of changes and faults begins.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=MAX_TIME))]
    pub(super) time: u64,
    /// Seed of the changes and faults; chosen and printed if absent.
    #[arg(long)]
    pub(crate) seed: Option<u64>,
    /// A bug for the brokers to inject, such as B17. Needs broker-faults.
    #[arg(long)]
    pub(super) bug: Option<String>,
    /// Directory of `broker`, `namesrv` and `mqadmin` [default: that of this binary].
    #[arg(long)]
    pub(crate) bin: Option<PathBuf>,
    /// Directory for the results of runs.
    #[arg(long, default_value = "store")]
    pub(crate) store: PathBuf,
    /// Directory for the nodes' disks.
    #[arg(long, default_value = "/dev/shm")]
    pub(crate) disks: PathBuf,
}

impl Options {
    pub(crate) fn has(&self, nemesis: Nemesis) -> bool {
        self.nemesis.contains(&nemesis)
    }

    pub(super) fn has_one(&self) -> bool {
        self.nemesis.len() == 1
    }

    pub(crate) fn nemesis_names(&self) -> String {
        let values = self.nemesis.iter().filter_map(ValueEnum::to_possible_value);
        values.map(|value| value.get_name().to_owned()).collect::<Vec<_>>().join(",")
    }
}
