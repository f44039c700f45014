//! The ids of the group, the node and the boot that a log belongs to.

use std::fmt;

/// Permanent id of a broker group, generated when the group is initialised.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub u128);

/// 32 hexadecimal digits.
impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// Identifies one boot of the operating system.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BootId(pub u128);

impl BootId {
    /// The running kernel's boot id; `None` if it is unavailable. Without it, every start is
    /// treated as following a power failure.
    #[must_use]
    pub fn current() -> Option<Self> {
        let text = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
        let digits: String = text.chars().filter(char::is_ascii_hexdigit).collect();
        u128::from_str_radix(&digits, 16).ok().map(Self)
    }
}

/// The node that opens the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    pub node_id: u64,
    /// `None` until the group is initialised; the id stored in the directory is then accepted.
    pub group_id: Option<GroupId>,
    /// See [`BootId::current`].
    pub boot_id: Option<BootId>,
}
