//! Configuration of a replica.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use commitlog::{BootId, DiskFault};

use crate::platform::System;
use crate::{Error, NodeId, Platform, Startup};

/// Below this rate a snapshot transfer would hardly ever complete.
pub(crate) const SNAPSHOT_RATE_MIN: u64 = 64 << 10;

/// Settings of one replica.
#[derive(Debug, Clone)]
pub struct Config {
    pub node_id: NodeId,
    /// Name of the broker group. Peers with another name are refused.
    pub broker_name: String,
    /// The initial voters and their Raft addresses (`host:port`), including this node. Must be the
    /// same on all of them. Once the group has formed, the replicated membership takes precedence.
    pub peers: BTreeMap<NodeId, String>,
    /// Raft addresses (`host:port`) of any members of an existing group that this node joins as a
    /// new replica. Requires `peers` to be empty. Once the node is added, the replicated membership
    /// takes precedence.
    pub join: Vec<String>,
    /// Listen address for peers, if it differs from this node's address in `peers`. Required with
    /// `join`.
    pub listen: Option<String>,
    /// Advertised Raft address, if it differs from the listen address. Only with `join`.
    pub raft_addr: Option<String>,
    /// This node's client address, advertised to its peers.
    pub client_addr: String,
    /// The client address of each listener, starting with `client_addr`. Advertised to peers.
    pub client_addrs: Vec<String>,
    /// Holds `identity`, `log/` and `snapshot/`. Created when missing, locked while in use.
    pub data_dir: PathBuf,
    pub flush: Flush,
    /// Identifies this boot of the operating system: unsynced writes survive a process exit, but
    /// not a reboot. Default: the kernel's boot id.
    pub boot_id: Option<BootId>,
    /// Shared by all replicas. Without one only peers on loopback addresses are accepted.
    pub secret: Option<Secret>,
    /// Bytes per segment file; fixed for the life of the group. Default 256 MiB.
    pub segment_size: u64,
    /// Rate limit of a snapshot transfer in bytes per second, so that it does not saturate the disk
    /// and the network. Default 50 MiB.
    pub snapshot_rate: u64,
    /// Bytes per second at which the scrubber reads stored data to detect corruption. Default 8
    /// MiB; with 0, corruption is detected only by ordinary reads.
    pub scrub_rate: u64,
    /// Minimum time between the starts of two scrub rounds. Default one day.
    pub scrub_interval: Duration,
    /// Network and disk access. Default: the operating system.
    pub platform: Arc<dyn Platform>,
    /// A fault injected into the log's disk, for tests.
    pub disk_fault: Option<DiskFault>,
    /// Whether leadership is transferred to this node once it has caught up. Default false.
    pub preferred_leader: bool,
    /// The highest feature level that this node's state machine supports; see
    /// [`Group::feature_level`](crate::Group::feature_level). Default: that of this release. Below
    /// [`proto::wire::MIN_PEER_LEVEL`] the node acts like an old release, and refuses no peer.
    pub feature_level: u32,
    /// Reports why startup is blocked, until [`Group::start`](crate::Group::start) returns.
    pub startup: Startup,
    pub timing: Timing,
    pub limits: Limits,
}

impl Config {
    /// A configuration with default settings.
    pub fn new(
        node_id: NodeId,
        broker_name: impl Into<String>,
        peers: BTreeMap<NodeId, String>,
        client_addr: impl Into<String>,
        data_dir: impl Into<PathBuf>,
    ) -> Config {
        Config {
            node_id,
            broker_name: broker_name.into(),
            peers,
            join: Vec::new(),
            listen: None,
            raft_addr: None,
            client_addr: client_addr.into(),
            client_addrs: Vec::new(),
            data_dir: data_dir.into(),
            flush: Flush::Sync,
            boot_id: BootId::current(),
            secret: None,
            segment_size: 256 << 20,
            snapshot_rate: 50 << 20,
            scrub_rate: 8 << 20,
            scrub_interval: Duration::from_hours(24),
            platform: Arc::new(System),
            disk_fault: None,
            preferred_leader: false,
            feature_level: proto::build_info::FEATURE_LEVEL,
            startup: Startup::default(),
            timing: Timing::default(),
            limits: Limits::default(),
        }
    }

    /// Validates the settings, and returns the listen address for peers.
    ///
    /// # Errors
    /// The peer list does not include this node, or settings contradict each other.
    pub fn validate(&self) -> Result<&str, Error> {
        let listen = match (self.join.is_empty(), self.peers.get(&self.node_id)) {
            (true, None) => return Err(Error::NotInPeers { node: self.node_id }),
            (false, Some(_)) => return Err(Error::JoinWithPeers),
            (true, Some(own)) => self.listen.as_ref().unwrap_or(own),
            (false, None) => self.listen.as_ref().ok_or(Error::JoinWithoutAddress)?,
        };
        let name = &self.broker_name;
        if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(Error::BrokerName { name: name.clone() });
        }
        self.timing.validate()?;
        self.limits.validate(self.segment_size)?;
        if self.snapshot_rate < SNAPSHOT_RATE_MIN {
            let rate = self.snapshot_rate;
            let min = SNAPSHOT_RATE_MIN;
            return Err(Error::SnapshotRate { rate, min });
        }
        Ok(listen)
    }

    /// This node's advertised Raft address.
    pub(crate) fn raft_addr(&self) -> &str {
        let listed = self.peers.get(&self.node_id).or(self.raft_addr.as_ref());
        listed.or(self.listen.as_ref()).map_or("", String::as_str)
    }
}

/// When an entry counts as stored on a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Flush {
    /// After fdatasync (group commit).
    #[default]
    Sync,
    /// After the write to the page cache, so a power cut may lose acknowledged entries. A node that
    /// restarts after one does not vote until it has caught up.
    Async,
}

/// The secret that the replicas of a group share.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Vec<u8>);

impl Secret {
    /// # Errors
    /// `bytes` is shorter than 16 bytes, which could be guessed.
    pub fn new(bytes: impl Into<Vec<u8>>) -> Result<Secret, Error> {
        const MIN_LEN: usize = 16;
        let bytes = bytes.into();
        if bytes.len() < MIN_LEN {
            return Err(Error::ShortSecret { bytes: bytes.len(), min: MIN_LEN });
        }
        Ok(Secret(bytes))
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// Timeouts and intervals of failure detection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Timing {
    /// Interval between a leader's heartbeats. Default 200 ms.
    pub heartbeat: Duration,
    /// A leader is replaced when its heartbeat is `election_min` overdue and it responds to no
    /// ping. If it does respond, a follower waits `election_max` plus a random time between the two.
    /// Defaults 600 ms and 1000 ms.
    pub election_min: Duration,
    pub election_max: Duration,
    /// A replication stream is reopened when a request makes no progress for this long. Default 5 s.
    pub append_deadline: Duration,
    /// How long a node that may have lost acknowledged entries (asynchronous flush and a power cut)
    /// waits for a leader before it votes again. Default 30 s.
    pub suspect_for: Duration,
    /// How long a shutdown may take to transfer leadership and complete in-flight proposals.
    /// Default 5 s.
    pub shutdown: Duration,
}

impl Default for Timing {
    fn default() -> Timing {
        Timing {
            heartbeat: Duration::from_millis(200),
            election_min: Duration::from_millis(600),
            election_max: Duration::from_millis(1000),
            append_deadline: Duration::from_secs(5),
            suspect_for: Duration::from_secs(30),
            shutdown: Duration::from_secs(5),
        }
    }
}

impl Timing {
    fn validate(&self) -> Result<(), Error> {
        let ordered = self.heartbeat < self.election_min && self.election_min < self.election_max;
        if !ordered || self.heartbeat < Duration::from_millis(1) {
            return Err(Error::Timing {
                heartbeat: self.heartbeat,
                election_min: self.election_min,
                election_max: self.election_max,
            });
        }
        Ok(())
    }
}

/// Limits on a replica's memory use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Limits {
    /// Commands are batched into an entry up to this many bytes. Default 512 KiB.
    pub entry_bytes: usize,
    /// Maximum size of a command. A large command gets its own entry. Default 8 MiB.
    pub command_bytes: usize,
    /// Maximum number of proposed, uncommitted entries; only one if they are small. Default 4.
    /// A round trip of 1 ms or more to the quorum raises it, up to the bytes of 24 full entries.
    pub entries_in_flight: usize,
    /// Maximum bytes of unacknowledged proposals; more fail with `Overloaded`. Default 64 MiB.
    pub unacked_bytes: usize,
    /// Maximum number of unacknowledged proposals; more fail with `Overloaded`. Default 65,536.
    pub unacked_commands: usize,
    /// No entry is proposed while this many bytes are committed but unapplied. Default 16 MiB.
    pub apply_lag_bytes: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            entry_bytes: 512 << 10,
            command_bytes: 8 << 20,
            entries_in_flight: 4,
            unacked_bytes: 64 << 20,
            unacked_commands: 65_536,
            apply_lag_bytes: 16 << 20,
        }
    }
}

impl Limits {
    /// Space that a segment needs besides the largest entry: the segment header, the frame header
    /// and the batch's length table.
    const SEGMENT_OVERHEAD: usize = 64 << 10;

    fn validate(&self, segment_size: u64) -> Result<(), Error> {
        let entry = self.command_bytes.max(self.entry_bytes) + Self::SEGMENT_OVERHEAD;
        if entry as u64 > segment_size {
            return Err(Error::SegmentTooSmall { segment_size, needed: entry as u64 });
        }
        let positive = self.entry_bytes > 0
            && self.command_bytes > 0
            && self.entries_in_flight > 0
            && self.unacked_commands > 0
            && self.apply_lag_bytes > 0;
        if !positive || self.unacked_bytes < self.command_bytes {
            return Err(Error::Limits {
                unacked_bytes: self.unacked_bytes,
                command_bytes: self.command_bytes,
            });
        }
        Ok(())
    }
}
