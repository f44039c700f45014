//! One broker group's consensus: a log of commands stored in [`commitlog`], replicated with Raft,
//! and applied in the same order on every replica.
//!
//! ```text
//!  propose ─ batcher ─ openraft ─ log store ─ commitlog          (leader: one entry, one fsync, many commands)
//!                         │
//!                      network ═══ server ─ openraft ─ log store  (followers)
//!                         │
//!            committed ─ machine ─ StateMachine::apply ─ outcome  (every replica; the leader responds)
//! ```
//!
//! | module | subject |
//! |---|---|
//! | `replica` | [`Group`], startup, background tasks, status and health |
//! | `consensus` | openraft's types, the state machine adapter |
//! | `read` | linearizable reads |
//! | `proposal` | batching of commands into entries |
//! | `log` | log storage, reads, disk space and purging |
//! | `leadership` | role, failure detection, leadership transfer |
//! | `bootstrap` | forming or joining a group |
//! | `membership` | members, their addresses, membership changes |
//! | `standby` | replicas in a second region, failover and planned switch |
//! | `network` | gRPC and frame connections between replicas |
//! | `clock` | log time |
//! | `snapshot`, `repair`, `backup` | snapshots, scrub and repair, backup and restore |
//!
//! This is the only crate that depends on openraft. Invariants:
//!
//! - `purged <= applied <= committed <= last`, asserted where any of them moves.
//! - A proposal's outcome is sent after its entry is durable on a quorum and applied here.
//! - Commands apply in the order in which they were accepted; stamps never decrease.
//! - Removed data is below the floor of a committed state, and is covered by a snapshot.
//! - A node votes only with its vote on disk, and with every entry that it ever acknowledged.
//! - Every queue, buffer and wait is bounded ([`Limits`], [`Timing`]).
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod backup;
mod blocking;
mod bootstrap;
mod clock;
mod config;
pub mod connections;
mod consensus;
mod error;
pub mod inspect;
mod leadership;
mod log;
mod membership;
mod network;
mod platform;
mod proposal;
mod read;
mod repair;
mod replica;
mod runtimes;
mod snapshot;
mod standby;
mod state_machine;

pub use commitlog::position::{LogId, LogIndex, LogOffset, Term};
pub use commitlog::{BootId, DiskFault, GroupId, Spans};

pub use backup::from_commands::{CommandLog, stage_commands};
pub use backup::replay::replay_restored;
pub use backup::restore::{RestoreError, RestoreStep, RestoreSummary};
pub use backup::snapshot_files::SnapshotFiles;
pub use backup::staged::{StagedRestore, restore};
pub use backup::{Backup, BackupContents, BackupError, BackupOptions, BackupTarget};
pub use bootstrap::identity::stored_broker_name;
pub use bootstrap::node_id::{bootstrap_node_id, founder_id, join_as_standby, resolve_node_id};
pub use clock::LogClock;
pub use config::{Config, Flush, Limits, Secret, Timing};
pub use error::{Error, ProposeError, Refusal};
pub use leadership::drain::DrainError;
pub use leadership::transfer::TransferError;
pub use log::reader::{ReadError, Reader};
pub use membership::change::{
    Change, ChangeError, ChangeOutcome, ChangeRefusal, Lag, MemberProgress, Replication,
    WaitingNode,
};
pub use membership::node::{DiskSpace, Member, NodeId, Role, RoleKind};
pub use network::releases::Incompatibility;
pub use platform::{Platform, Port};
pub use proposal::Batching;
pub use read::barrier::ReadTicket;
pub use replica::empty::EmptyNode;
pub use replica::group::Group;
pub use replica::health::Health;
pub use replica::startup::Startup;
pub use replica::stats::MaintenanceStats;
pub use replica::status::Status;
pub use runtimes::Runtimes;
pub use snapshot::Error as SnapshotError;
pub use snapshot::progress::SnapshotProgress;
pub use standby::handle::{Regions, StoredRegions};
pub use standby::loss::MessageCount;
pub use standby::lost::LostEntries;
pub use state_machine::{
    Applied, ApplyError, Checkpoint, CheckpointError, Command, DiskSpaceCheck, Entry, Payload,
    Scrub, Sends, StateMachine,
};

/// The target of openraft's log. It logs an error for each call that a planned stop cuts off.
pub const CONSENSUS_LIBRARY: &str = "openraft";
