//! The fault classes and their names.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use super::Need;

/// The target of a fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Target {
    /// The leader at the start of the fault.
    Leader,
    /// A follower.
    Follower,
    /// Any one node.
    One,
    /// Just enough random nodes that the others are not a majority.
    Majority,
    /// All nodes.
    All,
    /// The cluster as a whole, no particular node.
    Cluster,
    /// A NameServer.
    NameServer,
    /// All NameServers.
    NameServers,
}

/// The range of a fault's duration, in ms.
type Lasts = std::ops::Range<u64>;

macro_rules! classes {
    ($($(#[doc = $doc:literal])+ $class:ident = $name:literal, $package:literal, $need:expr, [$($target:ident),+], $lasts:expr;)*) => {
        /// A kind of fault.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum Class {
            $($(#[doc = $doc])+ #[serde(rename = $name)] $class,)*
        }

        impl Class {
            pub const ALL: &[Self] = &[$(Self::$class),*];

            /// The name in histories and in `--nemesis`.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $(Self::$class => $name),* }
            }

            /// The name of its group of related classes.
            #[must_use]
            pub fn package(self) -> &'static str {
                match self { $(Self::$class => $package),* }
            }

            /// The machine capability that it requires.
            #[must_use]
            pub fn need(self) -> Need {
                match self { $(Self::$class => $need),* }
            }

            /// Its possible targets. A repeated target is chosen more often.
            #[must_use]
            pub fn targets(self) -> &'static [Target] {
                match self { $(Self::$class => &[$(Target::$target),+]),* }
            }

            /// The range of its duration, in ms.
            #[must_use]
            pub fn lasts(self) -> Lasts {
                match self { $(Self::$class => $lasts),* }
            }

            /// A one-sentence description.
            #[must_use]
            pub fn meaning(self) -> &'static str {
                match self { $(Self::$class => concat!($($doc),+)),* }
            }
        }
    };
}

classes! {
    /// Kills a node with SIGKILL, and restarts it later.
    Kill = "kill", "kill", Need::Nothing, [Leader, Leader, Follower], 300..1_500;
    /// Kills all nodes at once.
    KillAll = "kill-all", "kill", Need::Nothing, [All], 100..600;
    /// Kills a leader that is held just before or after a command, unknown to any other process.
    Moment = "moment", "moment", Need::Build, [Leader], 300..1_500;
    /// Pauses a node with SIGSTOP, and resumes it later.
    Pause = "pause", "pause", Need::Nothing, [Leader, Leader, Follower], 500..3_500;
    /// Kills a majority at once.
    KillMost = "kill-majority", "majority", Need::Nothing, [Majority], 100..600;
    /// Pauses a majority.
    PauseMost = "pause-majority", "majority", Need::Nothing, [Majority], 500..3_000;
    /// Cuts the power of a majority at once. The other nodes keep their data.
    PowerMost = "power-majority", "majority", Need::OwnDisk, [Majority], 50..600;
    /// Cuts the power of a majority at once, with torn writes.
    TornMost = "torn-majority", "majority", Need::TornDisk, [Majority], 50..600;
    /// Stops a node with SIGTERM, and restarts it once it has exited.
    Restart = "restart", "restart", Need::Nothing, [Leader, Leader, Follower], 200..600;
    /// Restarts each node in turn on the new binary.
    Upgrade = "upgrade", "upgrade", Need::Nothing, [Cluster], 100..200;
    /// Restarts each node in turn with SIGTERM.
    Rolling = "restart-rolling", "restart", Need::Nothing, [Cluster], 100..200;
    /// Partitions the leader from the other nodes. Clients still reach it.
    PartLeader = "part-leader", "part", Need::Network, [Leader], 2_000..3_500;
    /// Partitions a follower from the other nodes.
    PartOne = "part-one", "part", Need::Network, [Follower], 500..2_500;
    /// Splits the nodes into two components, with the leader in the minority.
    PartHalves = "part-halves", "part", Need::Network, [Leader], 2_000..3_500;
    /// Drops a node's packets to its peers. It still receives theirs.
    PartOneWay = "part-one-way", "part", Need::Network, [Leader, Follower], 1_000..3_000;
    /// Lets each node reach only its neighbours in a ring.
    PartRing = "part-ring", "part", Need::Network, [Cluster], 1_500..3_000;
    /// Splits the nodes into two halves, with one bridge node that reaches both.
    PartBridge = "part-bridge", "part", Need::Network, [Cluster], 1_500..3_000;
    /// Partitions the leader from the clients only.
    PartClients = "part-clients", "part", Need::Network, [Leader], 1_000..2_500;
    /// Drops a share of all packets between nodes.
    Loss = "loss", "loss", Need::Network, [Cluster], 1_000..3_000;
    /// Delays a node's incoming packets.
    Delay = "delay", "delay", Need::Packets, [Leader, Follower], 1_000..3_000;
    /// Delays and reorders a node's incoming packets.
    Reorder = "reorder", "delay", Need::Packets, [Leader, Follower], 1_000..3_000;
    /// Duplicates a node's incoming packets.
    Duplicate = "duplicate", "delay", Need::Packets, [Leader, Follower], 1_000..3_000;
    /// Resets the connections to a node.
    Reset = "reset", "reset", Need::Network, [Leader, Follower], 200..800;
    /// Limits a node's incoming bandwidth.
    Bandwidth = "bandwidth", "bandwidth", Need::Shaping, [Leader, Follower], 1_000..3_000;
    /// Transfers leadership repeatedly.
    Transfer = "transfer", "transfer", Need::Nothing, [Cluster], 800..2_000;
    /// Kills a NameServer.
    NsKill = "ns-kill", "ns", Need::Nothing, [NameServer], 500..2_500;
    /// Kills all NameServers. Clients that are connected to brokers are unaffected.
    NsKillAll = "ns-kill-all", "ns", Need::Nothing, [NameServers], 500..2_500;
    /// Pauses a NameServer, and resumes it later.
    NsPause = "ns-pause", "ns", Need::Nothing, [NameServer], 500..2_500;
    /// Partitions a NameServer from the brokers, so that it serves stale routes to clients.
    NsPart = "ns-part", "ns", Need::Network, [NameServer], 1_000..3_500;
    /// Cuts a node's power, which loses its unsynced data.
    Power = "power", "power", Need::OwnDisk, [Leader, Leader, Follower], 100..600;
    /// Cuts the power of all nodes at once.
    PowerAll = "power-all", "power", Need::OwnDisk, [All], 50..400;
    /// Cuts a node's power and loses any part of its unsynced data: writes are torn and reordered.
    Torn = "torn", "torn", Need::TornDisk, [Leader, Leader, Follower], 100..600;
    /// Cuts the power of all nodes at once, with torn writes.
    TornAll = "torn-all", "torn", Need::TornDisk, [All], 50..400;
    /// Fills a node's disk to the last block.
    Full = "enospc", "enospc", Need::OwnDisk, [Leader, Follower], 800..2_000;
    /// Freezes a node's file system, so that writes block.
    Freeze = "fsfreeze", "freeze", Need::OwnDisk, [Leader, Follower], 500..4_000;
    /// Slows a node's disk with repeated short freezes.
    SlowDisk = "slow-disk", "slow", Need::OwnDisk, [Leader, Follower], 800..2_500;
    /// Fails one sync of the log with EIO.
    ErrorSync = "eio-sync", "eio", Need::Build, [Leader, Follower], 1_000..2_000;
    /// Fails one write to the log with EIO.
    ErrorWrite = "eio-write", "eio", Need::Build, [Leader, Follower], 1_000..2_000;
    /// Fails one read of the log with EIO.
    ErrorRead = "eio-read", "eio", Need::Build, [Leader, Follower], 1_000..2_000;
    /// Flips a bit in a log segment of a stopped node.
    FlipLog = "bitflip-log", "bitflip", Need::Nothing, [One], 100..600;
    /// Flips a bit in a state file of a stopped node.
    FlipState = "bitflip-state", "bitflip", Need::Nothing, [One], 100..600;
    /// Flips a bit in the snapshot of a stopped node.
    FlipSnapshot = "bitflip-snapshot", "bitflip", Need::Nothing, [One], 100..600;
    /// Flips a bit in one slot of a node's hard state (term and vote).
    FlipHardState = "bitflip-hardstate", "bitflip", Need::Nothing, [One], 100..600;
    /// Flips a bit in one copy of a node's identity file.
    FlipIdentity = "bitflip-identity", "bitflip", Need::Nothing, [One], 100..600;
    /// Truncates a log segment of a stopped node.
    TruncateLog = "truncate-log", "truncate", Need::Nothing, [One], 100..600;
    /// Truncates a state file of a stopped node.
    TruncateState = "truncate-state", "truncate", Need::Nothing, [One], 100..600;
    /// Truncates a snapshot file of a stopped node.
    TruncateSnapshot = "truncate-snapshot", "truncate", Need::Nothing, [One], 100..600;
    /// Truncates a stopped node's hard state, removing all or part of its second slot.
    TruncateHardState = "truncate-hardstate", "truncate", Need::Nothing, [One], 100..600;
    /// Truncates one copy of a stopped node's identity file.
    TruncateIdentity = "truncate-identity", "truncate", Need::Nothing, [One], 100..600;
    /// Demotes a voter to a learner, and promotes it again.
    Demote = "member-demote", "member", Need::Nothing, [Leader, Follower], 300..1_000;
    /// Removes a replica permanently, and adds a new one.
    Remove = "member-remove", "member", Need::Nothing, [Leader, Follower], 300..1_000;
    /// Wipes a replica's disk, and replaces it with a new replica.
    Replace = "member-replace", "member", Need::Nothing, [Leader, Follower], 300..1_000;
    /// Requests a backup from each node, which makes it take a snapshot.
    Backup = "backup", "backup", Need::Nothing, [Cluster], 100..300;
    /// Moves a node's wall clock forward or back.
    ClockBump = "clock-bump", "clock", Need::Clock, [Leader, Follower], 500..2_000;
    /// Moves a node's wall clock by days or years, both forward and back.
    ClockLeap = "clock-leap", "clock", Need::Clock, [Leader, Follower], 2_000..7_000;
    /// Moves a node's wall clock back and forth rapidly.
    ClockStrobe = "clock-strobe", "clock", Need::Clock, [Leader, Follower], 800..2_500;
    /// Makes a node's wall clock run fast.
    ClockDrift = "clock-drift", "clock", Need::Clock, [Leader, Follower], 1_000..3_000;
    /// Keeps all CPUs busy.
    Cpu = "cpu", "cpu", Need::Nothing, [Cluster], 800..2_000;
    /// Limits a node's memory to its current use: cached pages are evicted, and allocations stall.
    Memory = "memory", "memory", Need::Memory, [Leader, Follower], 800..2_500;
}

impl Class {
    /// The classes in the package named `word`, or else the class of that name.
    #[must_use]
    pub fn of(word: &str) -> Vec<Self> {
        let named = Self::ALL.iter().filter(|class| class.name() == word);
        let named: Vec<Self> = named.copied().collect();
        let exact = named.is_empty() || Self::ALL.iter().any(|c| c.package() == word);
        if exact {
            return Self::ALL.iter().filter(|class| class.package() == word).copied().collect();
        }
        named
    }

    /// Its [`Self::targets`] that are in `only`, or all of them if `only` is empty.
    #[must_use]
    pub fn targets_among(self, only: &[Target]) -> Vec<Target> {
        let all = self.targets().iter().copied();
        all.filter(|target| only.is_empty() || only.contains(target)).collect()
    }

    /// Whether it deliberately impairs a majority.
    #[must_use]
    pub fn takes_majority(self) -> bool {
        let all = matches!(self, Self::KillAll | Self::PowerAll | Self::TornAll);
        all || self.targets() == [Target::Majority]
    }

    /// Whether it partly impairs every node, so that no other fault may overlap it.
    #[must_use]
    pub fn is_everywhere(self) -> bool {
        matches!(
            self,
            Self::PartRing | Self::PartBridge | Self::Rolling | Self::Upgrade | Self::Loss
        )
    }

    /// Whether it needs five nodes to differ from other classes.
    #[must_use]
    pub fn needs_five(self) -> bool {
        matches!(self, Self::PartRing | Self::PartBridge)
    }
}

#[cfg(test)]
mod tests {
    use super::Class;

    #[test]
    fn a_name_selects_a_package_or_one_class() {
        assert_eq!(Class::of("kill"), [Class::Kill, Class::KillAll]);
        assert_eq!(Class::of("kill-all"), [Class::KillAll]);
        assert_eq!(Class::of("part-leader"), [Class::PartLeader]);
        assert_eq!(Class::of("part").len(), 7);
        assert_eq!(Class::of("nonsense"), []);
    }
}
