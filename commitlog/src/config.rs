//! Log settings and their validation.

use std::time::Duration;

use crate::layout::{FRAME_HEADER, SEGMENT_HEADER};

/// Segment sizes are multiples of this, and so of every page and sector size.
const SEGMENT_UNIT: u64 = 4096;
/// Positions inside a segment fit 32 bits.
const SEGMENT_SIZE_MAX: u64 = 2 << 30;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// Size of a segment file in bytes. Part of the format: equal on all replicas of a group and
    /// fixed for its lifetime. Default 256 MiB.
    pub segment_size: u64,
    /// Largest body of one entry in bytes. Default 16 MiB.
    pub max_body: u32,
    /// When an append completes. Default `Sync`.
    pub flush: Flush,
    /// Maximum bytes written before a sync, even if more is queued. Default 8 MiB.
    pub sync_group_bytes: u64,
    /// Bytes of the log's tail cached in memory. Unwritten entries are always cached, in addition
    /// to this limit. Default 16 MiB.
    pub tail_cache_bytes: u64,
    /// Number of preallocated spare segments. Default 1.
    pub spare_segments: u32,
    /// Fill spare segments with zeros instead of only allocating them. Syncs get cheaper on some
    /// file systems, but every byte is written twice. Default off.
    pub zero_fill: bool,
    /// The synced mark is persisted after at most this many bytes, and when the log is idle. Each
    /// time costs two extra syncs. Default 32 MiB.
    pub mark_every_bytes: u64,
    /// Truncate the log at corruption in the last segment, even in synced data; later entries are
    /// lost on this node. Only for a node that has recorded that it may lack acknowledged entries.
    /// Default off: corruption is an error.
    pub cut_damage: bool,
}

/// When an append completes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flush {
    /// Once it is durable. Many appends share one sync.
    Sync,
    /// Once it is in the page cache. It is synced in the background when `max_bytes` or `max_delay`
    /// is reached; a power failure may lose unsynced data. Membership entries, votes and purges are
    /// always synced.
    Async { max_bytes: u64, max_delay: Duration },
}

impl Flush {
    /// 32 MiB or 200 ms.
    pub const ASYNC: Self =
        Self::Async { max_bytes: 32 << 20, max_delay: Duration::from_millis(200) };
}

impl Default for Config {
    fn default() -> Self {
        Self {
            segment_size: 256 << 20,
            max_body: 16 << 20,
            flush: Flush::Sync,
            sync_group_bytes: 8 << 20,
            tail_cache_bytes: 16 << 20,
            spare_segments: 1,
            zero_fill: false,
            mark_every_bytes: 32 << 20,
            cut_damage: false,
        }
    }
}

/// An invalid or inconsistent configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidConfig {
    #[error(
        "segment_size {0} is not a multiple of {SEGMENT_UNIT}, or not between two units and {SEGMENT_SIZE_MAX}"
    )]
    SegmentSize(u64),
    #[error("max_body {max_body} does not fit a segment of {segment_size} bytes, at most {most}")]
    MaxBody { max_body: u32, segment_size: u64, most: u64 },
    #[error("{0} must not be 0")]
    Zero(&'static str),
}

impl Config {
    /// The defaults with segments of `segment_size` bytes and bodies that fit them.
    #[must_use]
    pub fn with_segment_size(segment_size: u64) -> Self {
        let most = Self::largest_body(segment_size);
        let default = Self::default();
        let max_body = u32::try_from(most).map_or(default.max_body, |m| m.min(default.max_body));
        Self { segment_size, max_body, ..default }
    }

    fn largest_body(segment_size: u64) -> u64 {
        segment_size.saturating_sub(SEGMENT_HEADER + FRAME_HEADER)
    }

    /// # Errors
    /// The first violated constraint.
    pub fn validate(&self) -> Result<(), InvalidConfig> {
        let size = self.segment_size;
        let sizes = 2 * SEGMENT_UNIT..=SEGMENT_SIZE_MAX;
        if !size.is_multiple_of(SEGMENT_UNIT) || !sizes.contains(&size) {
            return Err(InvalidConfig::SegmentSize(size));
        }
        let most = Self::largest_body(size);
        if u64::from(self.max_body) > most {
            return Err(InvalidConfig::MaxBody {
                max_body: self.max_body,
                segment_size: size,
                most,
            });
        }
        let nonzero = [
            ("sync_group_bytes", self.sync_group_bytes),
            ("mark_every_bytes", self.mark_every_bytes),
            ("spare_segments", u64::from(self.spare_segments)),
        ];
        match nonzero.iter().find(|(_, value)| *value == 0) {
            Some((name, _)) => Err(InvalidConfig::Zero(name)),
            None => Ok(()),
        }
    }

    /// Maximum bytes that can be written but unsynced at any time. Recovery relies on this: a valid
    /// frame further than this past a corrupt location proves that the location was synced.
    pub(crate) fn unsynced_bound(&self) -> u64 {
        let group = self.sync_group_bytes + u64::from(self.max_body) + 2 * FRAME_HEADER;
        match self.flush {
            Flush::Sync => group,
            Flush::Async { max_bytes, .. } => 2 * max_bytes + group,
        }
    }
}
