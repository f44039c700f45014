//! Reserves disk space for entries before they are appended.
//!
//! openraft treats a failed append as fatal, which is right unless the disk is merely full. So the
//! leader's batcher and a follower's append stream claim space before they pass entries to Raft,
//! and reject the entries if there is none: nothing is proposed, no write is torn, reads continue,
//! and the next claim succeeds once space is freed. A claim also fails if the state has no space,
//! since the state may be on another disk and must hold all committed entries.

use std::sync::Arc;

use commitlog::{CommitLog, FRAME_HEADER};
use parking_lot::Mutex;

use crate::DiskSpaceCheck;

/// Space kept for entries that cannot be rejected: a new leader's blank entry and membership
/// changes.
const RESERVED_BYTES: u64 = 64 << 10;

/// A leader's entry must leave room for this many of its own size, up to [`MAX_HEADROOM`]. A log
/// filled by sends then still accepts the small commands that free it.
const HEADROOM_ENTRIES: u64 = 64;
const MAX_HEADROOM: u64 = 256 << 10;

/// The disk is full.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Full;

pub(crate) struct Space {
    log: Arc<CommitLog>,
    /// Checks the state's disk.
    room: DiskSpaceCheck,
    claimed: Mutex<Claimed>,
}

#[derive(Debug, Default)]
struct Claimed {
    bytes: u64,
    frames: u64,
    /// The last claim was rejected, and that was logged.
    logged: bool,
}

/// Space reserved for entries until this is dropped.
#[derive(Debug)]
pub(crate) struct Claim {
    space: Arc<Space>,
    bytes: u64,
    frames: u64,
}

impl std::fmt::Debug for Space {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Space").field("claimed", &self.claimed).finish_non_exhaustive()
    }
}

impl Space {
    pub(crate) fn new(log: Arc<CommitLog>, room: DiskSpaceCheck) -> Space {
        Space { log, room, claimed: Mutex::default() }
    }

    /// Claims space for `frames` entries whose bodies total `bytes`.
    pub(crate) fn claim(self: &Arc<Self>, bytes: usize, frames: usize) -> Result<Claim, Full> {
        self.claim_leaving(RESERVED_BYTES, bytes, frames)
    }

    /// Claims space for an entry that this node proposes.
    pub(crate) fn claim_proposal(self: &Arc<Self>, bytes: usize) -> Result<Claim, Full> {
        self.claim_leaving(
            RESERVED_BYTES + (bytes as u64 * HEADROOM_ENTRIES).min(MAX_HEADROOM),
            bytes,
            1,
        )
    }

    pub(crate) fn state_has_room(&self) -> bool {
        (self.room)()
    }

    fn claim_leaving(
        self: &Arc<Self>,
        reserved: u64,
        bytes: usize,
        frames: usize,
    ) -> Result<Claim, Full> {
        let frames = frames as u64;
        let bytes = bytes as u64 + frames * 2 * FRAME_HEADER;
        let mut claimed = self.claimed.lock();
        let all = claimed.bytes + bytes + reserved;
        let count = claimed.frames + frames + 1;
        // Any other error has failed the log: the append reports it, and the node stops.
        let log_is_full = matches!(self.log.reserve(all, count), Err(commitlog::Error::DiskFull));
        if log_is_full || !self.state_has_room() {
            if !std::mem::replace(&mut claimed.logged, true) {
                let of = if log_is_full { "log" } else { "state" };
                tracing::warn!(of, "no disk space: new entries are rejected");
            }
            return Err(Full);
        }
        if std::mem::take(&mut claimed.logged) {
            tracing::info!("disk space for new entries is available again");
        }
        claimed.bytes += bytes;
        claimed.frames += frames;
        Ok(Claim { space: self.clone(), bytes, frames })
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let mut claimed = self.space.claimed.lock();
        claimed.bytes -= self.bytes;
        claimed.frames -= self.frames;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;
    use commitlog::{Config, GroupId, Identity, SimDisk};

    /// A log whose disk has space for this many segments of 1 MiB.
    fn log(disk: &SimDisk, room: DiskSpaceCheck) -> Arc<Space> {
        let identity = Identity { node_id: 1, group_id: Some(GroupId(1)), boot_id: None };
        let config = Config { max_body: 256 << 10, ..Config::with_segment_size(1 << 20) };
        let (log, _) = CommitLog::open(config, disk.clone(), identity).unwrap();
        Arc::new(Space::new(Arc::new(log), room))
    }

    #[test]
    fn claims_end_where_the_disk_ends_and_begin_again_when_it_grows() {
        let disk = SimDisk::new();
        let space = log(&disk, Box::new(|| true));
        disk.set_capacity(Some(3 << 20));
        let mut claims = Vec::new();
        while let Ok(claim) = space.claim(100 << 10, 1) {
            claims.push(claim);
            assert!(claims.len() < 100, "the disk has three segments");
        }
        assert!(claims.len() >= 10, "{}", claims.len());
        drop(claims.pop());
        assert!(space.claim(100 << 10, 1).is_ok(), "what is given back can be claimed");
        let claim = space.claim(100 << 10, 1).unwrap();
        assert_eq!(space.claim(100 << 10, 1).err(), Some(Full));
        disk.set_capacity(None);
        assert!(space.claim(100 << 10, 1).is_ok());
        drop(claim);
    }

    #[test]
    fn a_log_that_sends_have_filled_takes_smaller_commands() {
        let disk = SimDisk::new();
        let space = log(&disk, Box::new(|| true));
        disk.set_capacity(Some(3 << 20));
        let fill = |bytes| -> Vec<Claim> {
            std::iter::from_fn(|| space.claim_proposal(bytes).ok()).take(10_000).collect()
        };
        let sends = fill(1024);
        let acks = fill(200);
        let deletions = fill(40);
        assert!((100..10_000).contains(&sends.len()), "{}", sends.len());
        assert!(acks.len() > 100 && deletions.len() > 10, "{} {}", acks.len(), deletions.len());
    }

    #[test]
    fn nothing_is_claimed_while_the_state_has_no_room() {
        let full = Arc::new(AtomicBool::new(true));
        let room = Arc::clone(&full);
        let space = log(&SimDisk::new(), Box::new(move || !room.load(Ordering::Relaxed)));
        assert_eq!(space.claim(10, 1).err(), Some(Full));
        full.store(false, Ordering::Relaxed);
        assert!(space.claim(10, 1).is_ok());
    }
}
