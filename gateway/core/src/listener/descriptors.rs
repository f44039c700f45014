//! The budget of file descriptors: clients never take those that storage and peers need.

use proto::ErrorChain;
use proto::limits::PEER_DESCRIPTOR_SHARE;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tracing::warn;

/// For the state store (256), log segments (64), the HTTP port (64) and short-lived files.
const RESERVED: u64 = 512;
/// Client connections that are allowed under any limit.
const MIN_CONNECTIONS: u64 = 16;

/// Raises the process's soft limit of open files to its hard limit.
pub fn raise_open_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }) {
        warn!(error = %ErrorChain(&error), "failed to raise the limit of open files");
    }
}

/// Caps `wanted` client connections at what the limit of open files allows.
pub(crate) fn connection_limit(wanted: usize) -> usize {
    let open_files = open_files();
    let free = open_files.saturating_sub(RESERVED + open_files / PEER_DESCRIPTOR_SHARE);
    let allowed = usize::try_from(free.max(MIN_CONNECTIONS)).unwrap_or(usize::MAX).min(wanted);
    if allowed < wanted {
        warn!(
            open_files,
            wanted,
            allowed,
            "the limit of open files reduces client connections; raise ulimit -n or LimitNOFILE"
        );
    }
    allowed
}

/// The connection limit of the Raft port.
pub(crate) fn peer_connection_limit() -> usize {
    usize::try_from(open_files() / PEER_DESCRIPTOR_SHARE).unwrap_or(usize::MAX)
}

fn open_files() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u32::MAX.into())
}
