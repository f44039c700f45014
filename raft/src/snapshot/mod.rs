//! Snapshots: a copy of the state as of one entry. Together with the log up to that entry, a
//! snapshot catches up a replica that needs purged entries.
//!
//! ```text
//!   checkpoint ─▶ building/ ─▶ <index>-<term>/ ══ send ══▶ incoming/ ─▶ assembled/ ─▶ installing/
//!                                   ▲                                                    │
//!                                   └──────────── log and state replaced ────────────────┘
//! ```
//!
//! A directory is renamed to its final name only once its contents are durable. `installing/` also
//! marks an installation in progress, which the next start finishes before anything else.

mod error;
pub(crate) mod files;
pub(crate) mod install;
pub(crate) mod manifest;
pub(crate) mod progress;
pub(crate) mod receive;
pub(crate) mod send;
pub(crate) mod staging;
pub(crate) mod store;

use std::path::PathBuf;
use std::sync::Arc;

pub use self::error::Error;
pub(crate) use self::error::failed;
use self::store::StoredSnapshot;

/// The snapshot data that openraft passes around.
#[derive(Debug, Clone)]
pub(crate) enum Snapshot {
    /// A snapshot in this node's store.
    Stored(Arc<StoredSnapshot>),
    /// A completely received snapshot, to be installed from this directory.
    Received(PathBuf),
}
