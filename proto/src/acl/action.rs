//! Sets of actions.

use super::InvalidAcl;

/// In the order of their bits, which nodes exchange.
const NAMES: [&str; 7] = ["Pub", "Sub", "Create", "Update", "Delete", "Get", "List"];

/// A set of RocketMQ's actions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Actions(pub(super) u32);

impl Actions {
    pub const PUB: Self = Self(1);
    pub const SUB: Self = Self(1 << 1);
    pub const CREATE: Self = Self(1 << 2);
    pub const UPDATE: Self = Self(1 << 3);
    pub const DELETE: Self = Self(1 << 4);
    pub const GET: Self = Self(1 << 5);
    pub const LIST: Self = Self(1 << 6);
    const ALL: Self = Self((1 << NAMES.len()) - 1);

    /// The union.
    #[must_use]
    pub const fn or(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub(super) fn parse(names: &[String]) -> Result<Self, InvalidAcl> {
        let expected = || format!("expected All, {}", NAMES.join(", "));
        if names.is_empty() {
            return Err(InvalidAcl(format!("a policy has no action: {}", expected())));
        }
        names.iter().try_fold(Self(0), |set, name| {
            let is = |known: &str| known.eq_ignore_ascii_case(name.trim());
            match NAMES.into_iter().position(is) {
                Some(bit) => Ok(set.or(Self(1 << bit))),
                None if is("All") => Ok(Self::ALL),
                None => Err(InvalidAcl(format!("invalid action {name:?}: {}", expected()))),
            }
        })
    }

    pub(super) fn names(self) -> Vec<&'static str> {
        if self == Self::ALL {
            return vec!["All"];
        }
        let named = NAMES.into_iter().enumerate().filter(|(bit, _)| self.0 & (1 << bit) != 0);
        named.map(|(_, name)| name).collect()
    }
}
