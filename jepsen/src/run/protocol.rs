//! The client protocol of a run.

use clap::ValueEnum;

/// The protocol of a run's clients.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Protocol {
    #[default]
    Grpc,
    /// The protocol of classic clients; for the workloads log, offset, fifo and txn.
    Remoting,
}
