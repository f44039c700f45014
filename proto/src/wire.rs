//! Version negotiation for the protocols between our own processes.
//!
//! A field that peers may ignore needs no new version; a change that they must not ignore does. A
//! release keeps supporting the previous version, so that a cluster can be upgraded node by node.

use std::{
    fmt,
    sync::atomic::{AtomicU32, Ordering},
};

/// The oldest release that a replica accepts as a peer.
pub const MIN_PEER_RELEASE: &str = "0.1.5";
/// The feature level of [`MIN_PEER_RELEASE`]. The releases before it speak the same wire version, so
/// only the level tells them apart.
pub const MIN_PEER_LEVEL: u32 = 11;

/// The range of wire versions that a process supports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Versions {
    oldest: u32,
    newest: u32,
}

/// The versions that this release supports.
const RELEASE_VERSIONS: Versions = Versions { oldest: 1, newest: 1 };
/// Lets tests simulate another release; 0 if unset. Global, since the versions are a property of
/// the build.
static VERSION_OVERRIDE: AtomicU32 = AtomicU32::new(0);

/// The versions that this process supports.
#[must_use]
pub fn supported() -> Versions {
    match VERSION_OVERRIDE.load(Ordering::Relaxed) {
        0 => RELEASE_VERSIONS,
        version => Versions { oldest: version, newest: version },
    }
}

/// Simulates a release that supports only this version. For tests, before startup.
pub fn override_version(version: u32) {
    VERSION_OVERRIDE.store(version, Ordering::Relaxed);
}

/// Two processes have no version in common.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "it speaks wire versions {theirs}, and this release {ours}: upgrade by way of a release that \
     speaks both"
)]
pub struct Mismatch {
    /// The peer's versions.
    pub theirs: Versions,
    /// This process's versions.
    pub ours: Versions,
}

impl Versions {
    /// The range that a peer advertised; 0 means version 1.
    #[must_use]
    pub fn advertised(oldest: u32, newest: u32) -> Versions {
        let oldest = oldest.max(1);
        Versions { oldest, newest: newest.max(oldest) }
    }

    /// The oldest supported version.
    #[must_use]
    pub const fn oldest(self) -> u32 {
        self.oldest
    }

    /// The newest supported version.
    #[must_use]
    pub const fn newest(self) -> u32 {
        self.newest
    }

    /// The newest version that both support.
    ///
    /// # Errors
    /// There is no common version.
    pub fn negotiate(self, theirs: Versions) -> Result<u32, Mismatch> {
        let common = self.newest.min(theirs.newest);
        if common < self.oldest.max(theirs.oldest) {
            return Err(Mismatch { theirs, ours: self });
        }
        Ok(common)
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.oldest == self.newest {
            write!(f, "{}", self.newest)
        } else {
            write!(f, "{} to {}", self.oldest, self.newest)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_common_version_is_spoken() {
        let ours = Versions { oldest: 2, newest: 3 };
        assert_eq!(ours.negotiate(Versions::advertised(1, 2)), Ok(2));
        assert_eq!(ours.negotiate(Versions::advertised(3, 4)), Ok(3));
        assert_eq!(RELEASE_VERSIONS.negotiate(Versions::advertised(0, 0)), Ok(1));
    }

    #[test]
    fn without_a_common_version_both_are_named() {
        let ours = Versions { oldest: 2, newest: 3 };
        for theirs in [Versions::advertised(4, 5), Versions::advertised(0, 0)] {
            let text = ours.negotiate(theirs).unwrap_err().to_string();
            assert!(text.contains("2 to 3") && text.contains(&theirs.to_string()), "{text}");
            assert!(text.contains("upgrade"), "{text}");
        }
    }
}
