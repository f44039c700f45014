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
//! | `consensus` | openraft's types, the state machine adapter, linearizable reads |
//! | `proposal` | batching of commands into entries |
//! | `log` | log storage, reads, disk space and purging |
//! | `leadership` | role, failure detection, leadership transfer |
//! | `bootstrap` | forming or joining a group |
//! | `membership` | members, their addresses, membership changes |
//! | `network` | the gRPC client and server between replicas |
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
mod batch;
mod batcher;
mod bootstrap;
mod catch_up;
mod change;
mod clock;
mod clock_monitor;
mod compat;
mod config;
pub mod connections;
mod consensus;
mod contacts;
mod detector;
mod drain;
mod error;
mod failure;
mod group;
mod health;
pub mod inspect;
mod local;
mod log_reader;
mod log_store;
mod log_view;
mod machine;
mod membership;
mod network;
mod node;
mod parts;
mod platform;
mod preference;
mod proposals;
mod purge;
mod read_barrier;
mod reader;
mod repair;
mod reserve;
mod restore;
mod role;
mod roster;
mod snapshot;
mod space;
mod stall_monitor;
mod startup;
mod state_machine;
mod status;
mod suspect;
mod transfer;
mod types;
mod upkeep;
mod vote;
mod watermarks;

pub use commitlog::position::{LogId, LogIndex, LogOffset, Term};
pub use commitlog::{BootId, DiskFault, GroupId};

pub use backup::{Backup, BackupContents, BackupError, BackupOptions, BackupTarget};
pub use change::{
    Change, ChangeError, ChangeOutcome, ChangeRefusal, Lag, MemberProgress, Replication,
    WaitingNode,
};
pub use clock::LogClock;
pub use compat::*;
pub use config::{Config, Flush, Limits, Secret, Timing};
pub use drain::DrainError;
pub use error::{ApplyError, CheckpointError, Error, ProposeError, Refusal};
pub use group::Group;
pub use health::Health;
pub use node::{DiskSpace, Member, NodeId, Role, RoleKind};
pub use platform::{Platform, Port};
pub use reader::{ReadError, Reader};
pub use restore::{RestoreError, RestoreStep, RestoreSummary, restore};
pub use snapshot::Error as SnapshotError;
pub use snapshot::under_way::SnapshotProgress;
pub use startup::Startup;
pub use state_machine::{
    Applied, Checkpoint, Command, DiskSpaceCheck, Entry, Payload, Scrub, StateMachine,
};
pub use status::Status;
pub use transfer::TransferError;
pub use upkeep::MaintenanceStats;
