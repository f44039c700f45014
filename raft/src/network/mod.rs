//! Communication between replicas, over gRPC and plain frames on the Raft port.

pub(crate) mod auth;
pub(crate) mod client;
mod commit_notices;
pub(crate) mod convert;
pub(crate) mod frames;
pub(crate) mod hello;
pub(crate) mod links;
mod liveness;
mod position_search;
pub(crate) mod presence;
mod purge_delay;
pub(crate) mod releases;
mod removal;
pub(crate) mod round_trips;
pub(crate) mod server;
pub(crate) mod term_acks;
pub(crate) mod watchers;

/// Maximum message size, far above the largest entry (`Limits::command_bytes`) plus the rest of its
/// request.
pub(crate) const MESSAGE_BYTES_MAX: usize = 128 << 20;

/// HTTP/2 flow-control windows: the defaults of 64 KiB would stop the pipeline at every entry.
pub(crate) const STREAM_WINDOW: u32 = 8 << 20;
pub(crate) const CONNECTION_WINDOW: u32 = 16 << 20;
/// Bytes of one HTTP/2 frame, each of which costs a system call; the default is 16 KiB.
pub(crate) const FRAME_BYTES: u32 = 256 << 10;

/// Keep-alive settings, which bound how soon an unresponsive connection is closed.
pub(crate) const KEEP_ALIVE_INTERVAL: std::time::Duration = std::time::Duration::from_secs(1);
pub(crate) const KEEP_ALIVE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);
/// For connections that may carry files: a ping can wait behind a full window on a slow link.
pub(crate) const TRANSFER_KEEP_ALIVE_TIMEOUT: std::time::Duration =
    std::time::Duration::from_secs(120);
