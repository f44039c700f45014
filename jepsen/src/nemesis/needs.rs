//! The machine capabilities that each fault requires.

/// A machine capability that a fault requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    Nothing,
    /// Firewall rules on the switch.
    Network,
    /// A file system per node, which requires root.
    OwnDisk,
    /// A FUSE file system.
    TornDisk,
    /// Queueing disciplines on the switch's ports.
    Shaping,
    /// libfaketime.
    Clock,
    /// NFQUEUE, which passes packets to user space.
    Packets,
    /// A cgroup and a file system per node.
    Memory,
    /// A broker built with fault injection, which release builds lack.
    Build,
}

impl Need {
    /// The names of the corresponding probes of `jepsen doctor`.
    pub(super) fn abilities(self) -> &'static [&'static str] {
        match self {
            Self::Nothing | Self::Build => &[],
            Self::Network => &["nftables"],
            Self::OwnDisk => &["root", "loop devices"],
            Self::TornDisk => &["FUSE"],
            Self::Shaping => &["traffic control"],
            Self::Clock => &["libfaketime"],
            Self::Packets => &["packet queues"],
            Self::Memory => &["root", "control groups", "loop devices"],
        }
    }
}
