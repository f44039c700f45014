//! Continuous backups of a broker group in object storage. See `docs/protocol/backup-format.md`.
//!
//! | module | subject |
//! |---|---|
//! | `store` | URLs, credentials and requests, also for tiered storage |
//! | `format` | the names and contents of objects |
//! | `upload` | the leader's work: the log's tail, generations and their expiry |
//! | `read` | restore points, verification and download |
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod error;
mod format;
mod read;
mod store;
mod time;
mod upload;

pub use error::Error;
pub use read::{
    backup::Backup,
    catalog::{broker_names, choose, list},
    download::{DownloadOptions, DownloadSize, DownloadTarget, Downloaded},
    verify::{Verified, verify_directory},
};
pub use store::{Store, url::StoreUrl};
pub use time::{format_time, parse_time};
pub use upload::{
    replica::{Replica, ReplicaError, Snapshot},
    session::Schedule,
    status::Status,
    uploader::upload,
};
