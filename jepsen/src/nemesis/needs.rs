//! The machine capabilities that each fault requires.

/// What a fault needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    Nothing,
    /// Rules in the switch.
    Network,
    /// A file system per node, which takes root.
    OwnDisk,
    /// A file system that is served by a program.
    TornDisk,
    /// Queues at the ports of the switch.
    Shaping,
    /// A library between a program and the clock.
    Clock,
    /// Packets that the kernel hands over.
    Packets,
    /// A control group per node, and a file system of its own.
    Memory,
    /// A broker that fails when it is told to, which a release build refuses.
    Build,
}

impl Need {
    /// The names of the abilities that `jepsen doctor` tries.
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
